//! A cluster of services on a simulated log that gives the guarantees of consensus, and no others. A proposed
//! entry may be committed late, or never if the leader changes. Messages between services may be lost,
//! delayed, reordered or duplicated. Read-index rounds may fail.

pub mod history;
pub mod journal;

use std::collections::{BTreeMap, VecDeque};

use base::{Duration, Instant, LogIndex, NodeId, Prng, Term};
use bytes::Bytes;
use kv::command::{ServiceCommand, Spec};
use kv::machine::{PREFIX_BYTES, Settings, SnapshotPart, States, VERSION};
use kv::service::{ClientId, ClientMemory, Question};
use kv::testing::{Fixture, Output};
use kv::{Command, Reply};
use sessions::{Completion, Config, Proposal, ProposalError, Ticket};

use journal::{JOURNAL, Journal};

/// Prefixes of log entries: for the store, and for the settings of the cluster. Entries of the first release
/// begin with 1 or 2 instead.
const STORE: [u8; PREFIX_BYTES] = *b"stor";
const SETTINGS: [u8; PREFIX_BYTES] = *b"sett";

/// Maximum memory for the clients of a node, in bytes.
const CLIENT_MEMORY: ClientMemory =
    ClientMemory { buffers: 16 << 20, values: 16 << 20, ..ClientMemory::DEFAULT };

/// Injected faults: their probability per event in percent, and the maximum delay of messages.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    pub message_lost: u64,
    pub message_doubled: u64,
    pub message_delay_max_ms: u64,
    pub proposal_refused: u64,
    pub read_failed: u64,
    /// Probability per millisecond that a node applies nothing.
    pub apply_lag: u64,
    /// Probability per millisecond that nothing is committed.
    pub commit_lag: u64,
}

pub struct Node {
    pub service: Fixture,
    /// The state of another state machine on the same log.
    pub journal: Journal,
    /// Results of the journal's commands and reads.
    completions: Vec<(Ticket<u64>, Completion)>,
    /// The list that each of the journal's reads returned.
    pub found: BTreeMap<Ticket<u64>, Vec<usize>>,
    pub epoch: u64,
    /// Number of applied entries.
    pub applied: usize,
    /// Whether the node receives entries, messages, and leader changes.
    pub connected: bool,
    /// The replies to each client.
    pub replies: BTreeMap<ClientId, VecDeque<Reply>>,
    /// Commands that were passed to another service, which does not exist here.
    pub asked: Vec<(Question, ServiceCommand)>,
    pub closed: Vec<ClientId>,
}

struct Message {
    at: Instant,
    from: NodeId,
    to: NodeId,
    bytes: Bytes,
}

pub struct Cluster {
    pub nodes: Vec<Node>,
    pub now: Instant,
    pub faults: Faults,
    pub log_full: bool,
    pub prng: Prng,
    /// The committed entries. `None` is a leader's no-op.
    pub log: Vec<Option<Bytes>>,
    /// Entries that the leader has appended, but that are not committed.
    tail: VecDeque<Option<Bytes>>,
    leader: Option<NodeId>,
    term: Term,
    messages: Vec<Message>,
    /// Results of read-index rounds that are due later: the time, the node, the context, and the commit index
    /// unless the round fails.
    answers: Vec<(Instant, NodeId, u64, Option<LogIndex>)>,
    /// The fingerprint of the state after each entry, on the first node that applied it.
    digests: BTreeMap<u64, u64>,
    pub reads_failed: u64,
    pub messages_lost: u64,
    pub entries_lost: u64,
    pub snapshots: u64,
}

/// A cluster that node 1 leads, with client 1 on each node.
pub fn led(count: u16) -> Cluster {
    let mut cluster = Cluster::new(count, 7);
    cluster.elect(Some(1));
    (1..=count).for_each(|number| cluster.open(number, 1));
    cluster
}

/// Three such nodes that have agreed on the new formats.
pub fn upgraded() -> Cluster {
    let mut cluster = led(3);
    cluster.enable_formats();
    cluster.run(1);
    cluster
}

pub fn id(number: u16) -> NodeId {
    NodeId::new(number).unwrap()
}

/// The commands of another service.
static OTHERS: &[&Spec] = &[
    &Spec::of_service("other.add", 2, acl::Area::Mesh.change(), "other", "adds"),
    &Spec::of_service("other.get", 2, acl::Area::Mesh.read(), "other", "gets"),
];

pub fn command(line: &str) -> Command {
    let words: Vec<Bytes> =
        line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
    Command::parse_among(&words, OTHERS).unwrap_or_else(|error| panic!("{line}: {error:?}"))
}

impl Node {
    fn apply(&mut self, index: LogIndex, payload: &Bytes, now: Instant) {
        let Some(prefix) = payload.first_chunk::<PREFIX_BYTES>() else {
            return self.service.handle_applied(index, payload, now);
        };
        let content = payload.slice(PREFIX_BYTES..);
        match *prefix {
            STORE => self.service.handle_applied(index, &content, now),
            JOURNAL => {
                let execute = |time_ms, at, command: &Bytes| {
                    assert_eq!(at, index, "the index is that of the entry");
                    self.journal.execute(time_ms, at, command)
                };
                self.service.handle_applied_named(index, &content, now, execute);
            }
            SETTINGS => {
                let settings = Settings::decode(&content).expect("settings are well-formed");
                self.service.handle_settings(index, settings, now);
            }
            _ => self.service.handle_applied(index, payload, now),
        }
    }
}

impl Cluster {
    /// Creates nodes 1 to `count`, without a leader.
    pub fn new(count: u16, seed: u64) -> Cluster {
        let now = Instant::from_millis(1);
        let mut cluster = Cluster {
            nodes: Vec::new(),
            now,
            faults: Faults::default(),
            log_full: false,
            prng: Prng::new(seed),
            log: Vec::new(),
            tail: VecDeque::new(),
            leader: None,
            term: Term(0),
            messages: Vec::new(),
            answers: Vec::new(),
            digests: BTreeMap::new(),
            reads_failed: 0,
            messages_lost: 0,
            entries_lost: 0,
            snapshots: 0,
        };
        cluster.nodes = (1..=count).map(|number| cluster.boot(id(number), 1)).collect();
        cluster
    }

    fn boot(&mut self, id: NodeId, epoch: u64) -> Node {
        // The wall clocks of nodes differ by up to a minute.
        let wall_ms = 1_700_000_000_000 + self.prng.below(60_000);
        let mut service =
            Fixture::with_memory(Config { id, epoch }, CLIENT_MEMORY, wall_ms, self.now);
        service.coordinator.set_prefix(STORE);
        service.coordinator.add_machine(JOURNAL);
        Node {
            service,
            journal: Journal::default(),
            completions: Vec::new(),
            found: BTreeMap::new(),
            epoch,
            applied: 0,
            connected: true,
            replies: BTreeMap::new(),
            asked: Vec::new(),
            closed: Vec::new(),
        }
    }

    /// Commits settings with the formats that other state machines need.
    pub fn enable_formats(&mut self) {
        let settings = Settings { version: VERSION, store_bytes: 16 << 20 };
        let payload = [&SETTINGS[..], &settings.encode()].concat();
        self.log.push(Some(payload.into()));
    }

    /// Removes and returns the results for a stream of the journal.
    pub fn completions(&mut self, number: u16, stream: u64) -> Vec<(Ticket<u64>, Completion)> {
        let is_wanted = |(ticket, _): &mut (Ticket<u64>, _)| ticket.stream == stream;
        self.node(number).completions.extract_if(.., is_wanted).collect()
    }

    pub fn node(&mut self, number: u16) -> &mut Node {
        &mut self.nodes[usize::from(number) - 1]
    }

    /// Calls a service at the current time, and executes all outputs.
    pub fn call<T>(&mut self, number: u16, call: impl FnOnce(&mut Fixture, Instant) -> T) -> T {
        let now = self.now;
        let result = call(&mut self.node(number).service, now);
        self.drain();
        result
    }

    /// Restarts a node. It loses everything in memory, and applies the log from the start.
    pub fn restart(&mut self, number: u16) {
        let epoch = self.node(number).epoch + 1;
        *self.node(number) = self.boot(id(number), epoch);
        if self.leader == Some(id(number)) {
            self.elect(None);
        }
        let (leader, term, now) = (self.leader, self.term, self.now);
        self.node(number).service.handle_leader(leader, term, now);
    }

    /// Restores a node from a snapshot of the most advanced one, which replaces the entries up to there.
    pub fn catch_up(&mut self, number: u16) {
        let donor = (0..self.nodes.len()).max_by_key(|at| self.nodes[*at].applied).unwrap_or(0);
        let (applied, now) = (self.nodes[donor].applied, self.now);
        if !self.node(number).connected || self.node(number).applied >= applied {
            return;
        }
        let [donor, node] = self.nodes.get_disjoint_mut([donor, usize::from(number) - 1]).unwrap();
        let (source, target) = (donor.service.machine_mut(), node.service.machine_mut());
        source.begin_snapshot(&[], &States::new());
        target.begin_restore();
        while let SnapshotPart::Bytes(part) = source.snapshot_part(100) {
            target.restore(&part).expect("a snapshot is well-formed");
        }
        node.applied = applied;
        node.journal = donor.journal.clone();
        node.service.finish_restore(now).expect("a snapshot is whole");
        node.service.set_policy(Default::default(), now);
        self.snapshots += 1;
        self.drain();
    }

    /// Starts a new term. Of the uncommitted entries, a random number survives, from the first one on.
    pub fn elect(&mut self, leader: Option<u16>) {
        let kept = usize::try_from(self.prng.below(self.tail.len() as u64 + 1)).unwrap();
        self.entries_lost += (self.tail.len() - kept) as u64;
        self.log.extend(self.tail.drain(..).take(kept));
        self.leader = leader.map(id);
        self.term = self.term.next();
        if self.leader.is_some() {
            self.log.push(None);
        }
        for node in &mut self.nodes {
            if node.connected {
                node.service.handle_leader(self.leader, self.term, self.now);
            }
        }
        self.drain();
    }

    /// Disconnects a node from the leader, the log and other nodes, or reconnects it.
    pub fn connect(&mut self, number: u16, connected: bool) {
        let (leader, term) = (self.leader.filter(|_| connected), self.term);
        self.node(number).connected = connected;
        self.call(number, |service, now| service.handle_leader(leader, term, now));
    }

    pub fn open(&mut self, number: u16, client: u64) {
        let now = self.now;
        self.node(number).service.open_internal(ClientId(client), now);
    }

    /// Submits a command. Returns whether it was accepted.
    pub fn submit(&mut self, number: u16, client: u64, line: &str) -> bool {
        self.call(number, |service, now| service.submit(ClientId(client), command(line), now))
            .is_ok()
    }

    pub fn reply(&mut self, number: u16, client: u64) -> Option<Reply> {
        self.node(number).replies.get_mut(&ClientId(client))?.pop_front()
    }

    /// Submits commands, all of which must be accepted.
    pub fn pipeline(&mut self, number: u16, client: u64, lines: &[&str]) {
        lines.iter().for_each(|line| assert!(self.submit(number, client, line), "{line}"));
    }

    /// Takes all replies to client 1 of a node.
    pub fn replies(&mut self, number: u16) -> Vec<Reply> {
        std::iter::from_fn(|| self.reply(number, 1)).collect()
    }

    pub fn reply_texts(&mut self, number: u16) -> Vec<String> {
        self.replies(number).iter().map(text).collect()
    }

    /// Submits a command, and advances the time until there is a reply.
    pub fn ask(&mut self, number: u16, client: u64, line: &str) -> Reply {
        assert!(self.submit(number, client, line), "the client may send {line}");
        for _ in 0..4_000 {
            if let Some(reply) = self.reply(number, client) {
                return reply;
            }
            self.run(1);
        }
        panic!("no answer to {line}");
    }

    /// Advances the time by this many milliseconds.
    pub fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.now += Duration::from_millis(1);
            self.deliver();
            if !self.prng.chance(self.faults.commit_lag, 100) {
                self.log.extend(self.tail.drain(..));
            }
            for at in 0..self.nodes.len() {
                self.step(at);
            }
            self.drain();
        }
    }

    fn step(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if node.connected && !self.prng.chance(self.faults.apply_lag, 100) {
            while node.applied < self.log.len() {
                node.applied += 1;
                let index = LogIndex(node.applied as u64);
                match &self.log[node.applied - 1] {
                    Some(payload) => node.apply(index, payload, self.now),
                    None => node.service.handle_skipped(index, self.now),
                }
                let digest = node.service.machine().digest();
                let first = *self.digests.entry(index.0).or_insert(digest);
                assert_eq!(first, digest, "all nodes agree on the state at {index}");
            }
        }
        // A service is due again immediately if it has more work than one call may do.
        for _ in 0..1_000 {
            if self.nodes[at].service.poll_timeout().is_none_or(|due| due > self.now) {
                return;
            }
            self.nodes[at].service.handle_timeout(self.now);
            self.drain();
        }
        panic!("a service is always due: {:?}", self.nodes[at].service.status());
    }

    fn deliver(&mut self) {
        let now = self.now;
        let due: Vec<_> = self.messages.extract_if(.., |message| message.at <= now).collect();
        for Message { from, to, bytes, .. } in due {
            if self.node(to.get()).connected {
                self.call(to.get(), |service, now| service.handle_forward(from, &bytes, now));
            }
        }
        let due: Vec<_> = self.answers.extract_if(.., |(at, ..)| *at <= now).collect();
        for (_, to, context, index) in due {
            self.call(to.get(), |service, now| match index {
                Some(index) => service.handle_read_ready(context, index, now),
                None => service.handle_read_failed(context, now),
            });
        }
    }

    /// Executes all outputs of all services.
    pub fn drain(&mut self) {
        for at in 0..self.nodes.len() {
            while let Some(output) = self.nodes[at].service.poll_output(self.now) {
                self.handle(at, output);
            }
            let node = &mut self.nodes[at];
            while let Some(completion) = node.service.coordinator.poll_completion() {
                if let (ticket, Completion::Readable) = completion {
                    node.found.insert(ticket, node.journal.read(ticket));
                }
                node.completions.push(completion);
            }
            self.nodes[at].service.check_invariants();
        }
    }

    fn handle(&mut self, at: usize, output: Output) {
        let from = id(u16::try_from(at + 1).unwrap());
        match output {
            Output::Log(sessions::Output::Propose { payload, proposal, .. }) => {
                self.propose(at, payload, proposal)
            }
            Output::Log(sessions::Output::Forward { to, bytes }) => {
                self.send(from, to, Bytes::from(bytes))
            }
            Output::Log(sessions::Output::ReadIndex { context }) => self.answer(from, context),
            Output::Service(kv::service::Output::Reply { client, reply }) => {
                self.nodes[at].replies.entry(client).or_default().push_back(reply);
            }
            Output::Service(kv::service::Output::Call { question, command, .. }) => {
                self.nodes[at].asked.push((question, command))
            }
            Output::Service(kv::service::Output::Broadcast { bytes }) => {
                let others = (1..=self.nodes.len() as u16).filter(|other| id(*other) != from);
                others.for_each(|other| self.send(from, id(other), bytes.clone()));
            }
            Output::Service(kv::service::Output::Send { to, bytes }) => self.send(from, to, bytes),
            // Only subscribers have connections, and their tests fetch the messages.
            Output::Service(kv::service::Output::Ready { .. }) => {}
            Output::Service(kv::service::Output::Close { client }) => {
                self.nodes[at].closed.push(client)
            }
            Output::Service(kv::service::Output::Abort { .. }) => {}
        }
    }

    fn propose(&mut self, at: usize, payload: Bytes, proposal: Proposal) {
        let leads =
            self.leader == Some(id(u16::try_from(at + 1).unwrap())) && self.nodes[at].connected;
        let refusal = if !leads {
            Some(ProposalError::NotLeader)
        } else if self.log_full {
            Some(ProposalError::LogFull)
        } else if self.prng.chance(self.faults.proposal_refused, 100) {
            Some(ProposalError::Busy)
        } else {
            None
        };
        match refusal {
            Some(refusal) => {
                self.nodes[at].service.handle_propose_failed(proposal, refusal, self.now);
            }
            None => self.tail.push_back(Some(payload)),
        }
    }

    fn send(&mut self, from: NodeId, to: NodeId, bytes: Bytes) {
        let copies = if self.prng.chance(self.faults.message_lost, 100) {
            self.messages_lost += 1;
            0
        } else {
            1 + u64::from(self.prng.chance(self.faults.message_doubled, 100))
        };
        for _ in 0..copies {
            let delay =
                Duration::from_millis(self.prng.below(self.faults.message_delay_max_ms + 1));
            let at = self.now + delay;
            if self.node(from.get()).connected {
                self.messages.push(Message { at, from, to, bytes: bytes.clone() });
            }
        }
    }

    /// Determines the commit index for a read-index round. The result may arrive late.
    fn answer(&mut self, from: NodeId, context: u64) {
        let delay =
            Duration::from_millis(1 + self.prng.below(self.faults.message_delay_max_ms + 1));
        let reachable = self.leader.is_some() && self.node(from.get()).connected;
        let index = LogIndex(self.log.len() as u64);
        let fails = !reachable || self.prng.chance(self.faults.read_failed, 100);
        self.reads_failed += u64::from(fails);
        self.answers.push((self.now + delay, from, context, (!fails).then_some(index)));
    }
}

pub fn text(reply: &Reply) -> String {
    match reply {
        Reply::Error(text) | Reply::Bulk(text) => String::from_utf8_lossy(text).into_owned(),
        other => format!("{other:?}"),
    }
}
