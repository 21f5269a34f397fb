//! Tests writes and reads from end to end with a minimal setup: two nodes, a log, and a state machine that
//! adds numbers. (`apps/kv/tests` simulates the loss of messages, entries and nodes.)

use base::codec::{Reader, Writer};
use base::{Duration, Instant, LogIndex, NodeId, Term, limits};
use bytes::Bytes;
use sessions::{
    Config, Coordinator, Draft, Ended, Entry, Output, Proposal, ProposalError, Reply, Requester,
    Sessions, Ticket, Verdict, Work, WriteError,
};

const STREAM: u64 = 7;

fn id(number: u16) -> NodeId {
    NodeId::new(number).unwrap()
}

struct Node {
    coordinator: Coordinator,
    sessions: Sessions,
    sum: i64,
    done: Vec<(u64, Result<Reply, WriteError>)>,
}

impl Node {
    fn new(number: u16, now: Instant) -> Node {
        let mut coordinator = Coordinator::new(Config { id: id(number), epoch: 1 }, 0, now);
        coordinator.handle_leader(Some(id(1)), Term(1), now);
        Node { coordinator, sessions: Sessions::default(), sum: 0, done: Vec::new() }
    }

    /// Submits a write that adds a number.
    fn add(&mut self, number: u8, now: Instant) {
        let ticket = Ticket { stream: STREAM, number: u64::from(number) };
        let deadline = now + Duration::from_secs(3);
        let draft = Draft::from(&[number][..]);
        self.coordinator.submit_write(ticket, draft, deadline, now);
    }

    /// Returns the entries to propose and the messages to send. Records the writes that have ended.
    fn drain(&mut self, now: Instant) -> (Vec<(Bytes, Proposal)>, Vec<Bytes>) {
        let (mut payloads, mut messages) = (Vec::new(), Vec::new());
        while let Some(output) = self.coordinator.poll_output(now) {
            match output {
                Output::Propose { payload, proposal, .. } => payloads.push((payload, proposal)),
                Output::Forward { bytes, .. } => messages.push(bytes.into()),
                Output::ReadIndex { .. } => panic!("these nodes only write"),
            }
        }
        while let Some(Ended { ticket, result }) = self.coordinator.poll_ended() {
            self.done.push((ticket.number, result));
        }
        self.coordinator.check_invariants();
        (payloads, messages)
    }

    fn hear(&mut self, from: u16, message: &Bytes, now: Instant) {
        self.coordinator.handle_forward(id(from), message, &self.sessions, |_| true, now);
        assert_eq!(self.coordinator.counters().malformed_messages, 0);
    }

    fn apply(&mut self, payload: &Bytes, now: Instant) {
        let entry = Entry::decode(payload).unwrap();
        self.sessions.advance_clock(entry.stamp());
        let Entry::Request { request, .. } = entry else { return };
        let result = match self.sessions.check(&request) {
            Verdict::Execute => {
                self.sum += i64::from(request.command[0]);
                let reply = Reply::Integer(self.sum);
                self.sessions.record(request.id, reply.size_bytes(), || reply.clone());
                Ok(reply)
            }
            Verdict::Repeated(reply) => Ok(reply),
            Verdict::Forgotten => Err(WriteError::ReplyLost),
            Verdict::OutOfOrder => {
                return self.coordinator.handle_out_of_order(request.id, now);
            }
        };
        if let Some(Requester::Default(ticket)) = self.coordinator.handle_settled(request.id, now) {
            self.done.push((ticket.number, result));
        }
    }
}

fn nodes() -> (Node, Node, Instant) {
    let now = Instant::from_millis(1);
    (Node::new(1, now), Node::new(2, now), now)
}

#[test]
fn a_forwarded_write_is_executed_once_however_often_it_is_sent() {
    let (mut leader, mut follower, mut now) = nodes();
    follower.add(5, now);
    let (_, first) = follower.drain(now);
    // The leader does not respond in time, so the write is sent again. It is proposed in two terms.
    now += Duration::from_millis(limits::KV_RETRY_AFTER_MS);
    let (_, second) = follower.drain(now);
    assert_eq!((first.len(), &first), (1, &second));
    let mut log = Vec::new();
    for term in 2..4 {
        leader.coordinator.handle_leader(Some(id(1)), Term(term), now);
        leader.hear(2, &first[0], now);
        leader.hear(2, &second[0], now);
        log.extend(leader.drain(now).0);
    }
    assert_eq!(log.len(), 2, "one entry in each term");
    for (payload, _) in &log {
        leader.apply(payload, now);
        follower.apply(payload, now);
    }
    assert_eq!((leader.sum, follower.sum), (5, 5));
    assert_eq!(follower.done, [(5, Ok(Reply::Integer(5)))]);
    assert_eq!(follower.coordinator.poll_timeout(), None);
}

#[test]
fn large_writes_are_repeated_later_but_in_time() {
    for (kib, count, after_ms) in [(100, 1, 350), (100, 2, 450), (1_024, 1, 1_250)] {
        let (_, mut follower, now) = nodes();
        for number in 0..count {
            let (ticket, deadline) =
                (Ticket { stream: STREAM, number }, now + Duration::from_secs(3));
            let draft = Draft::from(&vec![0; kib * 1024][..]);
            follower.coordinator.submit_write(ticket, draft, deadline, now);
        }
        let sent = [0, after_ms - 1, after_ms]
            .map(|ms| follower.drain(now + Duration::from_millis(ms)).1.len() as u64);
        assert_eq!(sent, [count, 0, count]);
    }
}

#[test]
fn a_refused_write_is_retried_or_ends_with_the_reason() {
    let (mut leader, _, mut now) = nodes();
    leader.add(1, now);
    let (mut log, _) = leader.drain(now);
    let (_, proposal) = log.pop().unwrap();
    leader.coordinator.handle_propose_failed(proposal, ProposalError::Busy, now);
    assert!(leader.drain(now).0.is_empty(), "not at once");
    now += Duration::from_millis(limits::KV_REFUSED_RETRY_AFTER_MS);
    let (mut log, _) = leader.drain(now);
    let (_, again) = log.pop().unwrap();
    assert_eq!(again, proposal, "under the same sequence");
    leader.coordinator.handle_propose_failed(again, ProposalError::LogFull, now);
    leader.drain(now);
    assert_eq!(leader.done, [(1, Err(WriteError::LogFull))]);
}

#[test]
fn a_snapshot_answers_what_it_knows_to_be_executed() {
    let (mut leader, mut follower, now) = nodes();
    follower.add(5, now);
    let (_, messages) = follower.drain(now);
    leader.hear(2, &messages[0], now);
    let (log, _) = leader.drain(now);
    leader.apply(&log[0].0, now);

    let mut bytes = Vec::new();
    leader.sessions.encode_clock(&mut Writer::new(&mut bytes));
    for (origin, session) in leader.sessions.iter() {
        let mut writer = Writer::new(&mut bytes);
        writer.node_id(origin);
        session.encode(&mut writer);
    }
    let mut reader = Reader::new(&bytes);
    follower.sessions.decode_clock(&mut reader).unwrap();
    follower.sessions.decode_session(&mut reader).unwrap();
    reader.finish().unwrap();
    assert_eq!(follower.sessions.fingerprint(), leader.sessions.fingerprint());
    follower.coordinator.handle_snapshot(&follower.sessions, now);
    assert_eq!(follower.drain(now), (vec![], vec![]));
    assert_eq!(follower.done, [(5, Ok(Reply::Integer(5)))]);
    // Each session may only occur once.
    assert!(follower.sessions.decode_session(&mut Reader::new(&bytes[16..])).is_err());
}

#[test]
fn a_read_waits_until_its_index_is_applied() {
    let (_, mut node, now) = nodes();
    let ticket = Ticket { stream: STREAM, number: 1 };
    node.coordinator.submit_read(ticket);
    let Some(Output::ReadIndex { context }) = node.coordinator.poll_output(now) else { panic!() };
    node.coordinator.handle_read_ready(context, LogIndex(3));
    let released = [2, 3].map(|applied| {
        let mut tickets = Vec::new();
        node.coordinator.release_reads(LogIndex(applied), false, now, |it| tickets.push(it));
        tickets
    });
    assert_eq!(released, [vec![], vec![ticket]]);
}

/// Otherwise every further try of a client would time out behind its previous one.
#[test]
fn a_write_waits_behind_an_abandoned_one_that_is_committed_late() {
    let (mut leader, _, _) = nodes();
    let at = Instant::from_millis;
    leader.add(1, at(1_000));
    let (first, _) = leader.drain(at(1_000));
    leader.drain(at(4_000));
    assert_eq!(leader.done, [(1, Err(WriteError::Unknown))]);
    leader.add(2, at(4_000));
    let (second, _) = leader.drain(at(4_000));

    // The disk takes two seconds for each entry.
    leader.apply(&first[0].0, at(5_500));
    assert_eq!(
        leader.coordinator.patience().failed(Work::Write),
        Some(at(4_000)),
        "the warning stays"
    );
    leader.drain(at(7_000));
    leader.apply(&second[0].0, at(7_500));
    assert_eq!(leader.done[1..], [(2, Ok(Reply::Integer(3)))]);
}
