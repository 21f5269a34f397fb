//! etcd's protocol: moves bytes between sockets and the server of the crate `etcd`, and tells that server
//! about the node.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;

use acl::{Login, Refusal, Transport};
use base::{ClusterId, Instant, NodeId};
use etcd::{Facts, Host, Member, Server};
use kv::KvService;
use kv::service::ClientId;
use net::host::{ConnectionId, HostStack};
use raft::{NamedCommand, RaftNode};
use sessions::{Completion, Coordinator, Ticket};
use traffic::EtcdTraffic;

use super::insecure::InsecureClients;
use super::protocol::{Context, NodeContext, Protocol};
use super::{Clients, ConnectionKey, http, stack_mut};
use crate::machines::ETCD;
use crate::memory::MemoryPlan;
use crate::settings::{ETCD_PORT, RESP_PORT};
use crate::web::Gate;

/// What all etcd clients share.
#[derive(Debug)]
pub(super) struct EtcdServer {
    /// `None` until the first client connects, so that other nodes spend neither memory nor time on etcd.
    running: Option<Box<Running>>,
    /// Whether the node is shutting down. The first client may connect after that has begun.
    is_draining: bool,
}

/// The server, and what the node keeps for it.
#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) server: Server,
    pub(crate) traffic: EtcdTraffic,
    /// The clients whose sockets have news.
    touched: Vec<ClientId>,
    /// Whether calls have used up the time of this iteration.
    is_paused: bool,
}

impl Clients {
    /// The server of etcd's API, if a client has ever connected to it.
    pub(crate) fn etcd(&self) -> Option<&Running> {
        self.protocols.etcd.running.as_deref()
    }

    #[inline]
    pub(crate) fn etcd_mut(&mut self) -> Option<&mut Running> {
        self.protocols.etcd.running.as_deref_mut()
    }
}

impl EtcdServer {
    /// The statistics, or `None` before the first client.
    pub(super) fn counts(&self) -> Option<etcd::Counts> {
        self.running.as_ref().map(|running| running.server.counts())
    }

    /// Replies to etcd and to Redis clients share a queue of the NIC. Returns a function that tells how many
    /// frames a port may produce, given the room in the port's queue.
    #[inline]
    pub(super) fn queue_share(&self) -> impl Fn(u16, usize) -> usize + use<> {
        let has_clients =
            self.running.as_ref().is_some_and(|it| it.server.counts().connections > 0);
        move |port, frames| match port {
            ETCD_PORT => frames / 2,
            RESP_PORT if has_clients => frames.div_ceil(2),
            _ => frames,
        }
    }
}

impl Protocol for EtcdServer {
    const NAME: &'static str = "etcd";
    const PORT: u16 = ETCD_PORT;

    /// The server keeps the state of its connections itself.
    type Connection = ();

    fn new(_: &MemoryPlan) -> EtcdServer {
        EtcdServer { running: None, is_draining: false }
    }

    fn open(&mut self, _: SocketAddr, context: Context<'_>) {
        let running = self.running.get_or_insert_with(|| {
            let mut server = Server::new(NamedCommand::header(ETCD));
            if self.is_draining {
                server.drain();
            }
            let traffic = EtcdTraffic::default();
            Box::new(Running { server, traffic, touched: Vec::new(), is_paused: false })
        });
        running.server.open(context.client, context.transport(), context.kv, context.now);
    }

    fn reject(&mut self, stack: &mut HostStack, id: ConnectionId, _: Instant) {
        http::send_rejection(stack, id);
    }

    fn handle_encrypted(&mut self, client: ClientId, peer: Transport, _: &mut KvService) {
        if let Some(running) = &mut self.running {
            running.server.set_peer(client, peer);
        }
    }

    /// Only remembers the client: its bytes move in [`Protocol::work`], which knows the state of consensus.
    #[inline]
    fn serve(&mut self, (): &mut (), context: Context<'_>) -> bool {
        if let Some(running) = &mut self.running {
            running.touched.push(context.client);
        }
        false
    }

    fn close(
        &mut self,
        (): (),
        client: ClientId,
        _: ConnectionKey,
        kv: &mut KvService,
        now: Instant,
    ) {
        if let Some(running) = &mut self.running {
            running.server.close(client, kv, now);
        }
    }

    fn drain(&mut self) {
        self.is_draining = true;
        if let Some(running) = &mut self.running {
            running.server.drain();
        }
    }

    #[inline]
    fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let at = self.running.as_ref()?.server.poll_timeout()?;
        Some(at.max(now))
    }

    /// Calls that have paused for heartbeats are due at once, and may go on now.
    #[inline]
    fn handle_timeout(&mut self) {
        if let Some(running) = &mut self.running {
            running.is_paused = false;
        }
    }

    #[inline]
    fn needs_work(&self) -> bool {
        self.running.is_some()
    }

    #[inline]
    fn work(&mut self, node: &mut NodeContext<'_>) -> bool {
        let Some(Running { server, traffic, touched, is_paused }) = self.running.as_deref_mut()
        else {
            return false;
        };
        let now = node.now;
        let host = &mut EtcdHost {
            cluster: node.cluster,
            raft: node.raft,
            gate: node.gate,
            insecure: node.insecure,
            refusals: node.refusals,
            now,
        };
        let mut exchange =
            |server: &mut Server, client, kv: &mut KvService, host: &mut dyn Host| {
                let Some(&socket) = node.sockets.get(&client) else { return };
                let Some(stack) = stack_mut(node.stacks, socket.nic) else { return };
                server.exchange(client, kv, host, now, &mut |connection, may_receive| {
                    transfer(stack, socket.id, connection, may_receive, traffic, now)
                });
            };
        for client in touched.drain(..) {
            exchange(server, client, node.kv, host);
        }
        let has_worked = !*is_paused && server.work(node.kv, host, node.coordinator, now);
        *is_paused |= has_worked && server.poll_timeout().is_some_and(|at| at <= now);
        while let Some(client) = server.poll_touched() {
            exchange(server, client, node.kv, host);
        }
        has_worked || node.kv.has_output()
    }

    #[inline]
    fn owns(ticket: Ticket<u64>) -> bool {
        Server::owns(ticket)
    }

    #[inline]
    fn handle_completion(
        &mut self,
        ticket: Ticket<u64>,
        completion: Completion,
        kv: &KvService,
        coordinator: &mut Coordinator,
        now: Instant,
    ) {
        if let Some(running) = &mut self.running {
            running.server.handle_completion(ticket, completion, kv, coordinator, now);
        }
    }
}

/// Moves bytes in both directions between a socket and its connection. Returns whether any have moved.
fn transfer(
    stack: &mut HostStack,
    id: ConnectionId,
    connection: &mut grpc::Connection,
    may_receive: bool,
    traffic: &mut EtcdTraffic,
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
        // On HTTP/1, input behind a watch or a lock may never be read, so this cannot wait for the last byte.
        if stack.has_peer_closed(id) {
            connection.handle_end_of_input();
        }
        if connection.is_finished() {
            stack.close(id);
        }
    }
    traffic.received_bytes += taken as u64;
    traffic.sent_bytes += sent as u64;
    taken + sent > 0
}

/// The node, as the server sees it.
struct EtcdHost<'a> {
    cluster: ClusterId,
    raft: &'a RaftNode,
    gate: &'a Gate,
    insecure: &'a mut InsecureClients,
    refusals: &'a mut Vec<Refusal>,
    now: Instant,
}

impl EtcdHost<'_> {
    /// Where etcd clients reach a member, if that is known.
    fn url_of(&self, member: NodeId) -> Option<String> {
        let (_, http_url) = self.gate.nodes().iter().find(|(id, _)| *id == member)?;
        self.gate.access.etcd_url(member, http_url, self.gate.policy.is_locked())
    }
}

impl Host for EtcdHost<'_> {
    fn facts(&self) -> Facts {
        Facts {
            cluster: self.cluster.0.max(1),
            node: self.gate.own,
            leader: self.raft.leader(),
            term: self.raft.term().0,
            token: self.gate.access.token,
            needs_user: self.gate.access.is_closed,
            sole_login: self.gate.sole_login,
            version: self.gate.access.etcd_version,
        }
    }

    fn members(&self) -> Vec<Member> {
        let raft::Configuration { voters, learners, .. } = self.raft.configuration();
        let member = |id| Member { id, url: self.url_of(id), is_learner: !voters.contains(&id) };
        voters.iter().chain(learners).copied().map(member).collect()
    }

    fn note_login(&mut self, peer: Transport, login: Login) {
        self.insecure.note(EtcdServer::NAME, peer, login, self.now);
    }

    fn note_refusal(&mut self, refusal: Refusal) {
        if self.refusals.len() < acl::REFUSALS_MAX {
            self.refusals.push(refusal);
        }
    }
}

#[cfg(test)]
mod tests {
    use service::Stop;

    use super::*;
    use crate::tests::world::{World, statuses};

    const STATUS: &[u8] =
        b"POST /v3/maintenance/status HTTP/1.1\r\nHost: node\r\nContent-Length: 2\r\n\r\n{}";

    #[test]
    fn a_first_client_that_connects_during_the_shutdown_is_sent_away() {
        let mut world = World::start();
        // A write that cannot finish keeps the node running for as long as a shutdown may take.
        world.is_disk_stalled = true;
        assert_eq!(world.redis("SET a 1"), "");
        let now = world.now();
        world.node.handle_button(Stop::PowerOff, now);

        let client = world.connect_many(ETCD_PORT, 1)[0];
        world.machine.send(client, STATUS);
        world.pass_ms(100);
        assert_eq!(world.machine.readable(client), 0, "the request is not served");
        assert!(world.is_closed(client));
    }

    fn get(world: &mut World, path: &str, fields: &str) -> String {
        let client = world.connect_many(ETCD_PORT, 1)[0];
        world.send(client, &format!("GET {path} HTTP/1.1\r\nHost: node\r\n{fields}\r\n"))
    }

    #[test]
    fn a_setting_changes_the_version() {
        let page = get(&mut World::start(), "/version", "");
        assert!(page.ends_with(r#"{"etcdserver":"3.5.26","etcdcluster":"3.5.0"}"#), "{page}");

        let mut world = World::with("coterie.etcd_version=3.6.5");
        let page = get(&mut world, "/version", "");
        assert!(page.ends_with(r#"{"etcdserver":"3.6.5","etcdcluster":"3.6.0"}"#), "{page}");
        let client = world.connect_many(ETCD_PORT, 1);
        assert!(world.send_bytes(&client, STATUS)[0].contains(r#""version":"3.6.5""#));
    }

    #[test]
    fn the_metrics_are_current_and_documented() {
        let mut world = World::start();
        let client = world.connect_many(ETCD_PORT, 1);
        world.send_bytes(&client, STATUS);
        world.redis("SET a 1");
        let page = get(&mut world, "/metrics", "");
        let status =
            r#"grpc_method="Status",grpc_service="etcdserverpb.Maintenance",grpc_type="unary""#;
        for line in [
            "etcd_server_has_leader 1",
            "etcd_server_leader_changes_seen_total 1",
            "etcd_debugging_mvcc_keys_total 1",
            &format!(r#"grpc_server_handled_total{{grpc_code="OK",{status}}} 1"#),
            &format!("grpc_server_handling_seconds_count{{{status}}} 1"),
        ] {
            assert!(page.lines().any(|it| it == line), "{line} is not in {page}");
        }
        assert!(!page.contains("etcd_disk_wal_fsync_duration_seconds_count 0"));
        let manual = include_str!("../../../../docs/reference/metrics.md");
        for name in page.lines().filter_map(|it| it.strip_prefix("# TYPE ")?.split(' ').next()) {
            assert!(manual.contains(&format!("| `{name}` |")), "{name}");
        }
    }

    #[test]
    fn the_metrics_need_a_user_where_the_http_port_does() {
        let hash = crypto::Digest::of(b"secret");
        let mut world = World::with(&format!("coterie.http=token coterie.token_sha256={hash}"));
        for (fields, status) in [
            ("", "401"),
            ("Authorization: Bearer wrong\r\n", "401"),
            ("Authorization: Bearer secret\r\n", "200"),
            ("Authorization: Bearer secret\r\nUser-Agent: Mozilla/5.0\r\n", "403"),
        ] {
            assert_eq!(statuses(&get(&mut world, "/metrics", fields)), [status], "{fields}");
        }
        assert_eq!(statuses(&get(&mut world, "/health", "")), ["200"]);
    }

    #[test]
    fn scrapes_beyond_the_limit_are_refused_and_none_is_forgotten() {
        let mut world = World::start();
        let clients = world.connect_many(ETCD_PORT, 100);
        let pages = world.send_all(&clients, "GET /metrics HTTP/1.1\r\nHost: node\r\n\r\n");
        let count = |status| pages.iter().filter(|it| statuses(it) == [status]).count();
        assert!(count("200") >= 16 && count("200") + count("429") == 100, "{pages:?}");
    }
}
