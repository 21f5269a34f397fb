//! Connections to the port for etcd clients: moves bytes between their sockets and the server.

use alloc::boxed::Box;
use alloc::vec::Vec;

use acl::{Login, Refusal};
use base::{ClusterId, Instant};
use etcd::{Facts, Host, Member, Server};
use kv::KvService;
use kv::service::ClientId;
use net::host::{ConnectionId, HostStack};
use raft::{NamedCommand, RaftNode};

use super::exposure::Exposure;
use super::{Clients, ConnectionKey, stack_mut};
use crate::machines::ETCD;
use crate::web::{Gate, Transport};

/// Only a node that has had an etcd client has this.
#[derive(Debug)]
pub(super) struct Etcd {
    pub(super) server: Server,
    /// The clients whose sockets have news.
    pub(super) touched: Vec<ClientId>,
    /// Whether calls have used up the time of this iteration.
    is_paused: bool,
}

struct Surroundings<'a> {
    cluster: ClusterId,
    raft: &'a RaftNode,
    gate: &'a Gate,
    exposure: &'a mut Exposure,
    refusals: &'a mut Vec<Refusal>,
    now: Instant,
}

impl Host for Surroundings<'_> {
    fn facts(&self) -> Facts {
        Facts {
            cluster: self.cluster.0.max(1),
            node: self.gate.own,
            leader: self.raft.leader(),
            term: self.raft.term().0,
            token: self.gate.access.token,
            needs_user: self.gate.access.is_closed,
            is_owner_only: self.gate.is_owner_only,
        }
    }

    fn members(&self) -> Vec<Member> {
        let raft::Configuration { voters, learners, .. } = self.raft.configuration();
        let member =
            |id| Member { id, url: self.gate.etcd_url(id), is_learner: !voters.contains(&id) };
        voters.iter().chain(learners).copied().map(member).collect()
    }

    fn note_login(&mut self, peer: Transport, login: Login) {
        self.exposure.note("etcd", peer, login, self.now);
    }

    fn note_refusal(&mut self, refusal: Refusal) {
        if self.refusals.len() < acl::REFUSALS_MAX {
            self.refusals.push(refusal);
        }
    }
}

impl Clients {
    pub(super) fn open_etcd(
        &mut self,
        id: ClientId,
        socket: ConnectionKey,
        kv: &mut KvService,
        now: Instant,
    ) {
        let peer = self.transport(socket);
        let new = || {
            Box::new(Etcd {
                server: Server::new(NamedCommand::header(ETCD)),
                touched: Vec::new(),
                is_paused: false,
            })
        };
        self.etcd.get_or_insert_with(new).server.open(id, peer, kv, now);
    }

    #[inline]
    pub(crate) fn etcd_server(&mut self) -> Option<&mut Server> {
        self.etcd.as_mut().map(|etcd| &mut etcd.server)
    }

    #[inline]
    pub(crate) fn resume_etcd(&mut self) {
        self.etcd.iter_mut().for_each(|etcd| etcd.is_paused = false);
    }

    /// Follows [`Clients::work`]. Returns whether the store may have something to do.
    #[inline(never)]
    pub(crate) fn serve_etcd(
        &mut self,
        kv: &mut KvService,
        (cluster, raft): (ClusterId, &RaftNode),
        refusals: &mut Vec<Refusal>,
        now: Instant,
    ) -> bool {
        let Some(Etcd { server, touched, is_paused }) = self.etcd.as_deref_mut() else {
            return false;
        };
        let (gate, exposure) = (&self.pages.gate, &mut self.exposure);
        let host = &mut Surroundings { cluster, raft, gate, exposure, refusals, now };
        let mut exchange =
            |server: &mut Server, client, others: (&mut KvService, &mut dyn Host)| {
                let Some(&(nic, id)) = self.keys.get(&client) else { return };
                let Some(stack) = stack_mut(&mut self.stacks, nic) else { return };
                server.exchange(client, others, now, &mut |connection, may_receive| {
                    transfer((stack, id), connection, may_receive, now)
                });
            };
        touched.drain(..).for_each(|client| exchange(server, client, (kv, host)));
        let has_worked = !*is_paused && server.work(kv, host, now);
        *is_paused |= has_worked && server.poll_timeout().is_some_and(|at| at <= now);
        while let Some(client) = server.poll_touched() {
            exchange(server, client, (kv, host));
        }
        has_worked || kv.has_output()
    }
}

/// Returns whether bytes have moved.
fn transfer(
    (stack, id): (&mut HostStack, ConnectionId),
    connection: &mut grpc::Connection,
    may_receive: bool,
    now: Instant,
) -> bool {
    let mut taken = 0;
    if may_receive && stack.readable(id) > 0 {
        stack.receive(id, |bytes| {
            taken = connection.receive(bytes, now);
            taken
        });
    }
    let sent = stack.send(id, connection.output());
    if sent > 0 {
        connection.advance_output(sent);
    } else if taken == 0 {
        // What follows a watch or a lock on HTTP/1 may never be read.
        if stack.has_peer_closed(id) {
            connection.handle_end_of_input();
        }
        if connection.is_finished() {
            stack.close(id);
        }
    }
    taken + sent > 0
}
