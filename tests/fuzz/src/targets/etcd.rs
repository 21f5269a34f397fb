//! Clients of etcd's gateway, at a node that leads alone.

use acl::Transport;
use base::{Duration, Instant, LogIndex, Term};
use etcd::{Facts, Host, Member, Server};
use kv::machine::{Decision, PREFIX_BYTES, Settings};
use kv::service::ClientId;
use kv::testing::{Fixture, Output};
use sessions::Config;

const LINES_MAX: usize = 64;
const PREFIX: [u8; PREFIX_BYTES] = *b"etcd";

struct Alone;

impl Host for Alone {
    fn facts(&self) -> Facts {
        let (node, token) = (crate::node(1), None);
        Facts {
            cluster: 1,
            node,
            leader: Some(node),
            term: 1,
            token,
            needs_user: false,
            sole_login: None,
            version: etcd::Version::default(),
        }
    }

    fn members(&self) -> Vec<Member> {
        Vec::new()
    }

    fn note_login(&mut self, _: Transport, _: acl::Login) {}

    fn note_refusal(&mut self, _: acl::Refusal) {}
}

struct World {
    kv: Fixture,
    server: Server,
    now: Instant,
    /// What each client has not sent yet.
    clients: Vec<Vec<u8>>,
}

impl World {
    fn step(&mut self) {
        let (kv, server, now) = (&mut self.kv, &mut self.server, self.now);
        kv.handle_timeout(now);
        while let Some(output) = kv.poll_output(now) {
            match output {
                Output::Log(sessions::Output::Propose { payload, .. }) => {
                    let execute = |_, _, _: &_| Decision::Execute(etcd::execute);
                    kv.handle_applied_named(
                        kv.applied().next(),
                        &payload.slice(PREFIX_BYTES..),
                        now,
                        execute,
                    );
                }
                Output::Log(sessions::Output::ReadIndex { context }) => {
                    kv.handle_read_ready(context, kv.applied(), now)
                }
                _ => {}
            }
        }
        while let Some((ticket, completion)) = kv.coordinator.poll_completion() {
            server.handle_completion(ticket, completion, &kv.service, &mut kv.coordinator, now);
        }
        server.work(&mut kv.service, &mut Alone, &mut kv.coordinator, now);
        while let Some(client) = self.server.poll_touched() {
            self.exchange(client);
        }
    }

    fn exchange(&mut self, client: ClientId) {
        let (unsent, now) = (&mut self.clients[client.0 as usize], self.now);
        self.server.exchange(client, &mut self.kv, &mut Alone, now, &mut |connection, _| {
            let (taken, sent) = (connection.receive(unsent, now), connection.output().len());
            unsent.drain(..taken);
            connection.advance_output(sent);
            taken + sent > 0
        });
    }

    fn post(&mut self, path: &[u8], body: &[u8]) {
        let rest = format!(" HTTP/1.1\r\nHost: a\r\nContent-Length: {}\r\n\r\n", body.len());
        let client = ClientId(self.clients.len() as u64);
        self.clients.push([b"POST /v3/", path, rest.as_bytes(), body].concat());
        self.server.open(client, Transport::default(), &mut self.kv, self.now);
        self.exchange(client);
    }

    fn wait(&mut self, seconds: u64) {
        for _ in 0..8 * seconds {
            self.now += Duration::from_millis(125);
            self.step();
        }
    }
}

/// A line has the path and the body of a new client, or the letter of one that leaves. An empty one waits.
pub(super) fn run(bytes: &[u8]) {
    let (id, now) = (crate::node(1), Instant::ORIGIN);
    let mut kv = Fixture::new(Config { id, epoch: 1 }, 0, now);
    kv.handle_leader(Some(id), Term(1), now);
    kv.handle_settings(LogIndex(1), Settings { version: etcd::VERSION, store_bytes: 8 << 10 }, now);
    kv.coordinator.add_machine(PREFIX);
    let mut world = World { kv, server: Server::new(PREFIX), now, clients: Vec::new() };
    for line in bytes.split(|it| *it == b'\n').take(LINES_MAX) {
        match line.split_at(line.iter().position(|it| *it == b' ').unwrap_or(0)) {
            ([], []) => world.wait(1),
            ([], [letter, ..]) => {
                let client = ClientId(letter.wrapping_sub(b'a').into());
                world.server.close(client, &mut world.kv, world.now);
            }
            (path, body) => world.post(path, body),
        }
        world.step();
    }
    for client in 0..world.clients.len() as u64 {
        world.server.close(ClientId(client), &mut world.kv, world.now);
    }
    world.wait(6);
    world.kv.check_invariants();
    assert_eq!((world.server.counts().open_calls, world.kv.client_bytes()), (0, 0));
    assert_eq!(world.server.poll_timeout(), None);
}
