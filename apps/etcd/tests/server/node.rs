//! A node with a fake log, and a replica that has no more memory than it must.

use std::ops::Range;

use acl::Transport;
use base::{Duration, Instant, LogIndex, NodeId, Term};
use bytes::Bytes;
use etcd::{Facts, Host, Member, Server};
use kv::KvMachine;
use kv::machine::{Decision, Outcome, PREFIX_BYTES, RESERVE_BYTES, Settings, SnapshotPart};
use kv::service::ClientId;
use kv::testing::{Fixture, Output};
use serde_json::json;
use sessions::Config;

use crate::client::Client;
use crate::{MIB, key, text};

const PREFIX: [u8; PREFIX_BYTES] = *b"etcd";
const REDIS: ClientId = ClientId(1 << 20);
const STORE_BYTES: usize = 16 * MIB;

pub struct EtcdHost {
    pub facts: Facts,
    pub refusals: usize,
}

impl Host for EtcdHost {
    fn facts(&self) -> Facts {
        self.facts
    }

    fn members(&self) -> Vec<Member> {
        let member =
            |id, is_learner| Member { id: NodeId::new(id).unwrap(), url: None, is_learner };
        vec![member(1, false), member(2, false), member(3, true)]
    }

    fn note_login(&mut self, _: Transport, _: acl::Login) {}

    fn note_refusal(&mut self, _: acl::Refusal) {
        self.refusals += 1;
    }
}

pub struct Node {
    pub kv: Fixture,
    pub server: Server,
    pub host: EtcdHost,
    pub replica: KvMachine,
    pub now: Instant,
    /// All proposals.
    pub log: Vec<Bytes>,
    /// How many entries of `log` are committed.
    committed: usize,
    pub commits: bool,
    /// Whether the node applies committed entries. The replica always does.
    pub applies: bool,
    pub confirms: bool,
    /// Whether the node frees memory and goes on deleting by itself.
    pub reclaims: bool,
    reads: Vec<u64>,
    pub clients: Vec<Client>,
    redis: Option<kv::Connection>,
    /// Whether the next calls use the JSON gateway.
    pub is_json: bool,
    pub field: Option<(&'static str, String)>,
}

fn decide(_: u64, _: LogIndex, _: &Bytes) -> Decision {
    Decision::Execute(etcd::execute)
}

pub fn apply(machine: &mut KvMachine, entry: &Bytes) {
    while machine.can_reclaim() {
        machine.reclaim();
    }
    assert!(machine.can_apply());
    let index = machine.applied().next();
    let payload = &entry.slice(PREFIX_BYTES..);
    if entry.starts_with(&PREFIX) {
        machine.apply_named(index, payload, decide);
    } else if let Outcome::Executed(answer) = machine.apply(index, payload).outcome {
        machine.release(answer);
    }
    while machine.is_deleting() {
        machine.reclaim();
    }
}

impl Node {
    /// A node whose keys are ordered.
    pub fn new() -> Node {
        Node::ordered(etcd::VERSION)
    }

    /// Like [`Node::new`], with the limits of version 12.
    pub fn wide() -> Node {
        Node::ordered(kv::machine::APPLICATIONS_VERSION)
    }

    fn ordered(version: u32) -> Node {
        let mut node = Node::with_version(version);
        node.check(etcdapi::Method::Range, json!({"key": "a"}), json!({"header": {"revision": 1}}));
        node
    }

    pub fn with_version(version: u32) -> Node {
        let id = NodeId::new(1).unwrap();
        let now = Instant::ORIGIN;
        let facts = Facts {
            cluster: 7,
            node: id,
            leader: None,
            term: 0,
            token: None,
            needs_user: false,
            sole_login: None,
            version: etcd::Version::default(),
        };
        let mut node = Node {
            kv: Fixture::new(Config { id, epoch: 1 }, 0, now),
            server: Server::new(PREFIX),
            host: EtcdHost { facts, refusals: 0 },
            replica: KvMachine::with_memory(STORE_BYTES + RESERVE_BYTES).unwrap(),
            now,
            log: Vec::new(),
            committed: 0,
            commits: true,
            applies: true,
            confirms: true,
            reclaims: true,
            reads: Vec::new(),
            clients: Vec::new(),
            redis: None,
            is_json: false,
            field: None,
        };
        let settings = Settings { version, store_bytes: STORE_BYTES as u64 };
        node.kv.handle_settings(LogIndex(1), settings, now);
        node.replica.apply_settings(LogIndex(1), settings);
        node.kv.coordinator.add_machine(PREFIX);
        node.redis =
            Some(kv::Connection::open(REDIS, ([127, 0, 0, 1], 1).into(), &mut node.kv, now));
        node.set_leader(true);
        node.connect(false);
        node
    }

    pub fn set_leader(&mut self, has_leader: bool) {
        let facts = &mut self.host.facts;
        facts.leader = has_leader.then_some(facts.node);
        facts.term += 1;
        self.confirms = has_leader;
        self.kv.handle_leader(facts.leader, Term(facts.term), self.now);
    }

    pub fn connect(&mut self, is_encrypted: bool) {
        let peer = Transport { is_encrypted, ..Transport::default() };
        self.server.open(ClientId(self.clients.len() as u64), peer, &mut self.kv, self.now);
        self.clients.push(Client::new());
        self.run();
    }

    pub fn close(&mut self, client: usize) {
        self.server.close(ClientId(client as u64), &mut self.kv, self.now);
    }

    /// Changes both stores between two entries.
    pub fn on_both(&mut self, change: impl Fn(&mut KvMachine)) {
        change(self.kv.machine_mut());
        change(&mut self.replica);
    }

    /// Changes both stores as one entry would, which is faster than many requests.
    pub fn entry(&mut self, change: impl Fn(&mut KvMachine)) {
        self.on_both(|machine| {
            machine.skip(machine.applied().next());
            change(machine);
            // This ends the revision.
            machine.set_ceiling(u64::MAX);
        });
    }

    /// Puts keys in one revision.
    pub fn fill(&mut self, numbers: Range<usize>, value_bytes: usize, lease: u64) {
        let value = text(value_bytes);
        let value = keyspace::Part::Bytes(value.as_bytes());
        self.entry(|machine| {
            numbers.clone().for_each(|it| machine.put_leased(key(it).as_bytes(), value, lease))
        });
    }

    /// Loses the proposals that are not committed and come before position `end`.
    pub fn drop_proposals(&mut self, end: usize) {
        self.log.drain(self.committed..end);
    }

    pub fn revision(&self) -> u64 {
        self.replica.keyspace().revisions().current
    }

    /// Sends inline commands. Returns all that the client gets, with spaces for line ends.
    pub fn redis(&mut self, lines: &str) -> String {
        let mut connection = self.redis.take().unwrap();
        let mut out = String::new();
        self.kv.receive(&mut connection, format!("{lines}\n").as_bytes(), self.now);
        self.run();
        while let bytes @ [_, ..] = connection.transmit(usize::MAX, &mut self.kv, self.now) {
            out += &String::from_utf8_lossy(bytes);
            let count = bytes.len();
            connection.sent(count);
        }
        self.redis = Some(connection);
        out.trim_end().replace("\r\n", " ")
    }

    /// Gives the node a snapshot of the replica, while it serves.
    pub fn install_snapshot(&mut self) {
        self.replica.begin_snapshot(b"", &Default::default());
        self.kv.machine_mut().begin_restore();
        while let SnapshotPart::Bytes(part) = self.replica.snapshot_part(4_000) {
            self.run();
            self.kv.machine_mut().restore(&part).unwrap();
        }
        self.kv.finish_restore(self.now).unwrap();
        self.kv.set_policy(self.replica.policy().clone(), self.now);
        self.applies = true;
    }

    /// Time stops only where somebody has asked for that.
    pub fn wait(&mut self, millis: u64) {
        let end = self.now + Duration::from_millis(millis);
        self.run();
        while let Some(at) = self.timeout().filter(|at| *at <= end) {
            self.now = at;
            self.run();
        }
        self.now = end;
    }

    fn timeout(&self) -> Option<Instant> {
        Instant::earliest([self.kv.poll_timeout(), self.server.poll_timeout()])
    }

    pub fn run(&mut self) {
        assert!((0..100_000).any(|_| !self.step()), "the node never rests");
    }

    /// Returns whether there is more to do.
    pub fn step(&mut self) -> bool {
        let mut has_moved = self.step_log();
        for client in 0..self.clients.len() {
            has_moved |= self.clients[client].step() && self.exchange(ClientId(client as u64));
        }
        has_moved |= self.server.work(
            &mut self.kv.service,
            &mut self.host,
            &mut self.kv.coordinator,
            self.now,
        );
        while let Some(client) = self.server.poll_touched() {
            has_moved |= self.exchange(client);
        }
        has_moved || self.timeout().is_some_and(|at| at <= self.now)
    }

    fn exchange(&mut self, id: ClientId) -> bool {
        let client = &mut self.clients[id.0 as usize];
        let now = self.now;
        let transfer = &mut |server: &mut _, may_receive| client.transfer(server, may_receive, now);
        self.server.exchange(id, &mut self.kv, &mut self.host, now, transfer);
        true
    }

    fn step_log(&mut self) -> bool {
        let now = self.now;
        let before = self.committed;
        self.kv.handle_timeout(now);
        while let Some(output) = self.kv.poll_output(now) {
            match output {
                Output::Log(sessions::Output::Propose { payload, .. }) => self.log.push(payload),
                Output::Log(sessions::Output::ReadIndex { context }) => self.reads.push(context),
                Output::Service(kv::service::Output::Abort { client }) if client != REDIS => {
                    self.clients[client.0 as usize].is_aborted = true;
                    self.close(client.0 as usize);
                }
                _ => {}
            }
        }
        while let Some(entry) = self.log.get(self.committed).filter(|_| self.commits)
            && !self.kv.machine().is_deleting()
        {
            self.committed += 1;
            apply(&mut self.replica, entry);
            let index = self.replica.applied();
            let payload = &entry.slice(PREFIX_BYTES..);
            match (self.applies, entry.starts_with(&PREFIX)) {
                (true, true) => self.kv.handle_applied_named(index, payload, now, decide),
                (true, false) => self.kv.handle_applied(index, payload, now),
                (false, _) => {}
            }
        }
        let was_deleting = self.reclaims && self.kv.machine().is_deleting();
        while self.reclaims && self.kv.reclaim() {}
        if was_deleting {
            self.kv.service.advance(&mut self.kv.coordinator, now);
        }
        let read = self.reads.pop_if(|_| self.confirms);
        if let Some(context) = read {
            self.kv.handle_read_ready(context, self.replica.applied(), now);
        }
        while let Some((ticket, completion)) = self.kv.coordinator.poll_completion() {
            self.server.handle_completion(
                ticket,
                completion,
                &self.kv.service,
                &mut self.kv.coordinator,
                now,
            );
        }
        self.committed > before || read.is_some() || was_deleting
    }
}

/// Every test ends with equal replicas, and leaves nothing behind.
impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        (0..self.clients.len()).for_each(|client| self.close(client));
        self.kv.close(REDIS, self.now);
        self.wait(6_000);
        assert_eq!((self.server.counts().open_calls, self.kv.client_bytes()), (0, 0));
        assert_eq!(self.server.poll_timeout(), None, "no interest is left");
        while self.kv.reclaim() {}
        self.kv.check_invariants();
        assert_eq!(self.kv.machine().digest(), self.replica.digest());
    }
}
