//! Every write takes effect exactly once, in the order of its client, and every read sees what was
//! acknowledged before it. This holds when messages are lost, delayed, duplicated or rejected, when leaders
//! change, and when nodes restart.
//!
//! Each client owns a key and appends numbered tokens to it, several at a time, with reads in between. The
//! value of the key is therefore the history of its client. Some runs also have clients of another state
//! machine.

use std::collections::VecDeque;

use crate::harness::history::{Fate, Transport, acknowledged, check_history};
use crate::harness::journal::JournalClient;
use crate::harness::{Cluster, Faults, text};
use base::{Prng, limits};
use kv::Reply;

/// A client, its pending commands, and what it knows about its writes.
#[derive(Default)]
struct Writer {
    node: u16,
    client: u64,
    key: String,
    waiting: VecDeque<Step>,
    fates: Vec<Fate>,
    /// The client's node has restarted, so no replies will arrive.
    is_gone: bool,
    transport: Transport,
    /// A client of another node that reads the same key, and the tokens that were acknowledged before each of
    /// its reads.
    reader: (u16, u64),
    reading: VecDeque<Vec<usize>>,
}

#[derive(Debug)]
enum Step {
    Append(usize),
    /// A read, and the tokens that were acknowledged when it was sent.
    Get(Vec<usize>),
}

impl Writer {
    fn new(node: u16, client: u64, transport: Transport) -> Writer {
        let (key, reader) = (format!("key-{client}"), (node % 3 + 1, client + 100));
        Writer { node, client, key, transport, reader, ..Writer::default() }
    }

    /// Reads the key on another node. If that node has restarted, no replies arrive.
    fn read_elsewhere(&mut self, cluster: &mut Cluster, prng: &mut Prng) {
        let (node, client) = self.reader;
        while let Some(reply) = cluster.reply(node, client) {
            let known = self.reading.pop_front().expect("there is one reply for each command");
            self.hear(&Step::Get(known), &reply);
        }
        if self.reading.len() < 3
            && prng.chance(1, 6)
            && cluster.submit(node, client, &format!("GET {}", self.key))
        {
            self.reading.push_back(acknowledged(&self.fates));
        }
    }

    fn take_replies(&mut self, cluster: &mut Cluster) {
        while let Some(reply) = cluster.reply(self.node, self.client) {
            let step = self.waiting.pop_front().expect("there is one reply for each command");
            self.hear(&step, &reply);
        }
    }

    fn act(&mut self, cluster: &mut Cluster, prng: &mut Prng) {
        self.take_replies(cluster);
        if self.is_gone || self.waiting.len() >= 6 || !prng.chance(1, 3) {
            return;
        }
        if prng.chance(1, 4) {
            let known = acknowledged(&self.fates);
            if cluster.submit(self.node, self.client, &format!("GET {}", self.key)) {
                self.waiting.push_back(Step::Get(known));
            }
        } else {
            let line = format!("APPEND {} {},", self.key, self.fates.len());
            if cluster.submit(self.node, self.client, &line) {
                self.waiting.push_back(Step::Append(self.fates.len()));
                self.fates.push(Fate::Unknown);
            }
        }
    }

    fn hear(&mut self, step: &Step, reply: &Reply) {
        match (step, reply) {
            (Step::Append(token), Reply::Integer(_)) => self.fates[*token] = Fate::Acknowledged,
            (Step::Append(token), Reply::Error(_)) => {
                let reply = text(reply);
                assert!(
                    ["CLUSTERDOWN no ", "TIMEOUT no "].iter().any(|code| reply.starts_with(code)),
                    "{reply}"
                );
                if reply.ends_with("was not executed") && self.transport == Transport::AtMostOnce {
                    self.fates[*token] = Fate::NotExecuted;
                }
            }
            (Step::Get(known), Reply::Bulk(_) | Reply::Nil) => {
                let seen = tokens(reply);
                let missing = known.iter().find(|token| !seen.contains(token));
                assert_eq!(missing, None, "a read of {} sees what was acknowledged", self.key);
            }
            (Step::Get(_), Reply::Error(_)) => {}
            (step, reply) => panic!("{reply:?} is no answer to {step:?}"),
        }
    }
}

fn tokens(reply: &Reply) -> Vec<usize> {
    let value = if *reply == Reply::Nil { String::new() } else { text(reply) };
    value.split(',').filter(|token| !token.is_empty()).map(|token| token.parse().unwrap()).collect()
}

fn faults(prng: &mut Prng, transport: Transport) -> Faults {
    Faults {
        message_lost: prng.below(30),
        message_doubled: match transport {
            Transport::AtMostOnce => 0,
            Transport::Doubling => prng.below(30),
        },
        message_delay_max_ms: prng.below(40),
        proposal_refused: prng.below(30),
        read_failed: prng.below(40),
        apply_lag: prng.below(90),
        commit_lag: prng.below(90),
    }
}

/// Runs one seed, with this many clients of another state machine. Returns the numbers of lost entries, lost
/// messages, failed reads, repeated writes, and restored snapshots.
fn run(seed: u64, transport: Transport, journals: u64) -> [u64; 5] {
    let mut prng = Prng::new(seed);
    let mut cluster = Cluster::new(3, seed ^ 0x5eed);
    cluster.faults = faults(&mut prng, transport);
    cluster.elect(Some(1));
    let mut writers: Vec<Writer> = Vec::new();
    for client in 1..=9 {
        let node = u16::try_from(client % 3).unwrap() + 1;
        cluster.open(node, client);
        let writer = Writer::new(node, client, transport);
        cluster.open(writer.reader.0, writer.reader.1);
        writers.push(writer);
    }
    if journals > 0 {
        cluster.enable_formats();
    }
    let node = |stream: u64| u16::try_from(stream % 3).unwrap() + 1;
    let client = |stream| JournalClient::new(node(stream), stream, transport);
    let mut journals: Vec<JournalClient> = (0..journals).map(client).collect();
    for _ in 0..700 {
        for writer in &mut writers {
            writer.act(&mut cluster, &mut prng);
            writer.read_elsewhere(&mut cluster, &mut prng);
        }
        for client in &mut journals {
            client.act(&mut cluster, &mut prng);
        }
        cluster.run(prng.between(1, 8));
        if let Some(restarted) = disturb(&mut cluster, &mut prng, transport) {
            for writer in writers.iter_mut().filter(|writer| writer.node == restarted) {
                writer.is_gone = true;
            }
            for client in journals.iter_mut().filter(|client| client.node == restarted) {
                client.is_gone = true;
            }
        }
    }
    // Without faults, all pending commands complete.
    cluster.faults = Faults::default();
    for number in 1..=3 {
        cluster.connect(number, true);
    }
    cluster.elect(Some(2));
    cluster.run(limits::KV_ANSWER_WITHIN_MS + 100);
    for writer in &mut writers {
        writer.take_replies(&mut cluster);
        assert!(writer.is_gone || writer.waiting.is_empty(), "every command is answered");
    }
    for client in &mut journals {
        client.hear(&mut cluster);
        client.check(&mut cluster);
    }
    cluster.open(2, 1_000);
    for writer in &writers {
        let value = cluster.ask(2, 1_000, &format!("GET {}", writer.key));
        check_history(&writer.key, &writer.fates, &tokens(&value));
    }
    let repeated = cluster.node(2).service.status().machine.repeated;
    let Cluster { entries_lost, messages_lost, reads_failed, snapshots, .. } = cluster;
    [entries_lost, messages_lost, reads_failed, repeated, snapshots]
}

/// Injects random faults. Returns the node that was restarted, if any.
fn disturb(cluster: &mut Cluster, prng: &mut Prng, transport: Transport) -> Option<u16> {
    let number = u16::try_from(prng.between(1, 3)).unwrap();
    if prng.chance(1, 40) {
        cluster.elect(Some(number));
    }
    if prng.chance(1, 80) {
        cluster.elect(None);
    }
    if prng.chance(1, 60) {
        cluster.connect(number, false);
    }
    if prng.chance(1, 15) {
        cluster.connect(number, true);
    }
    let restarts = prng.chance(1, 350);
    if restarts {
        cluster.restart(number);
    }
    if prng.chance(1, 12) {
        cluster.catch_up(number);
    }
    if prng.chance(1, 50) {
        cluster.faults = faults(prng, transport);
    }
    // Nothing is committed until all commands have timed out. The appended entries may still be committed
    // later.
    if prng.chance(1, 500) {
        cluster.faults.commit_lag = 100;
        cluster.run(limits::KV_ANSWER_WITHIN_MS + 10);
        cluster.faults.commit_lag = 0;
    }
    restarts.then_some(number)
}

/// Runs many seeds, and checks that there were enough faults for a meaningful test.
fn run_seeds(seeds: u64, transport: Transport, journals: u64) {
    let mut totals = [0; 5];
    for seed in 0..seeds {
        let counts = std::panic::catch_unwind(|| run(seed, transport, journals))
            .unwrap_or_else(|_| panic!("seed {seed} fails"));
        for (total, count) in totals.iter_mut().zip(counts) {
            *total += count;
        }
    }
    let [entries, messages, reads, repeated, snapshots] = totals;
    assert!(entries > 100, "only {entries} entries were lost");
    assert!(messages > 1_000, "only {messages} messages were lost");
    assert!(reads > 100, "only {reads} reads failed");
    assert!(repeated > 100, "only {repeated} writes were repeated");
    assert!(snapshots > 100, "only {snapshots} snapshots took the place of a log");
}

#[test]
fn with_messages_lost_and_late() {
    run_seeds(60, Transport::AtMostOnce, 0);
}

#[test]
fn with_messages_doubled_too() {
    run_seeds(60, Transport::Doubling, 0);
}

#[test]
fn with_another_state_machine() {
    run_seeds(30, Transport::AtMostOnce, 6);
}

#[test]
fn with_another_state_machine_and_messages_doubled() {
    run_seeds(30, Transport::Doubling, 6);
}
