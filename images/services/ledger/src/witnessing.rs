//! Asks the witnesses to cosign this replica's checkpoints, in rounds.
//!
//! Each replica does so on its own. A witness only cosigns what extends all that any replica has shown it. So
//! if one of them has shown it a fork, all the others are refused, and report that.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::{Duration, Instant};
use ledger::{Checkpoint, Leaves, Tree};
use net::http::Reply;
use service::{Effect, NetworkEffect, NetworkEvent, StreamId, Ticket};

use crate::LedgerService;
use crate::tiles::{Gather, Recipient};
use crate::witness::{Submission, Witness};

const ROUND_EVERY: Duration = Duration::from_secs(5);
const STEP_EVERY: Duration = Duration::from_millis(250);
/// The signatures on an unchanged head are renewed after this time.
const RENEW_AFTER: Duration = Duration::from_secs(300);
/// A checkpoint with all signatures is served for so long in place of later ones that lack some.
const PREFER_FOR: Duration = Duration::from_secs(30);
/// Other replicas may move a witness on between two requests of a round.
const REQUESTS_MAX: u8 = 4;
/// A witness may be ahead of this replica for so many rounds, because another replica was.
const AHEAD_ROUNDS_MAX: u8 = 2;

/// The dealings with one witness.
#[derive(Debug)]
struct Contact {
    witness: Witness,
    /// The latest size that it has cosigned, as far as this node knows.
    size: u64,
    stage: Stage,
    /// The requests in this round, and the rounds in a row in which it was ahead.
    requests: u8,
    ahead: u8,
    problem: Option<String>,
}

#[derive(Debug)]
enum Stage {
    Idle,
    /// The leaves around this size are being read.
    Proving(u64),
    Sending(Submission),
}

#[derive(Debug)]
struct Round {
    size: u64,
    checkpoint: Checkpoint,
    /// The leaves at its end.
    tail: Leaves,
    since: Instant,
}

/// The witnesses, and the checkpoints that they sign.
#[derive(Debug, Default)]
pub(crate) struct Witnessing {
    contacts: Vec<Contact>,
    round: Option<Round>,
    published: Option<Round>,
    /// Whether the next round waits for the tree to reach the length that the ledger had a moment ago.
    is_waiting: bool,
    tickets: u64,
    pub(crate) due: Option<Instant>,
    /// How often a witness has found this replica's ledger to contradict what it has seen before.
    pub(crate) forks: u64,
}

impl Witnessing {
    pub(crate) fn new(witnesses: Vec<Witness>) -> Witnessing {
        let contact = |witness| Contact {
            witness,
            size: 0,
            stage: Stage::Idle,
            requests: 0,
            ahead: 0,
            problem: None,
        };
        let due = witnesses.first().map(|_| Instant::ORIGIN);
        Witnessing {
            contacts: witnesses.into_iter().map(contact).collect(),
            due,
            ..Witnessing::default()
        }
    }

    pub(crate) fn has_witnesses(&self) -> bool {
        !self.contacts.is_empty()
    }

    /// The checkpoint to serve.
    pub(crate) fn published(&self) -> Option<&Checkpoint> {
        self.published.as_ref().map(|round| &round.checkpoint)
    }

    /// Whether a witness could no longer get a proof if so many entries were pruned.
    pub(crate) fn need(&self, entries: u64) -> bool {
        self.contacts.iter().any(|contact| contact.size < entries)
    }

    /// For `bft status`.
    pub(crate) fn describe(&self) -> Option<String> {
        let states =
            self.contacts.iter().map(|Contact { witness, size, problem, .. }| match problem {
                Some(problem) => format!("{}: {problem}", witness.key.name),
                None => format!("{}: has cosigned {size} entries", witness.key.name),
            });
        states.reduce(|all, one| format!("{all}; {one}"))
    }

    fn find(&mut self, is_it: impl Fn(&Submission) -> bool) -> Option<(usize, &mut Submission)> {
        self.contacts.iter_mut().enumerate().find_map(|(index, contact)| match &mut contact.stage {
            Stage::Sending(submission) if is_it(submission) => Some((index, submission)),
            _ => None,
        })
    }

    fn is_complete(&self, round: &Round) -> bool {
        round.checkpoint.cosignatures() == self.contacts.len()
    }

    /// Ends the round if all witnesses have answered, and returns whether it has.
    fn finish_round(&mut self, now: Instant) -> bool {
        let is_over = self.contacts.iter().all(|contact| matches!(contact.stage, Stage::Idle));
        let Some(round) = self.round.take_if(|_| is_over) else { return false };
        let is_better = |it: &Round| self.is_complete(it) && now.since(it.since) < PREFER_FOR;
        if self.is_complete(&round) || !self.published.as_ref().is_some_and(is_better) {
            self.published = Some(round);
        }
        true
    }
}

impl LedgerService {
    /// Takes the next step if it is due.
    pub(crate) fn witness_on(&mut self, now: Instant) {
        if self.witnessing.due.is_some_and(|due| due <= now) {
            self.witnessing.due = Some(now + self.witness_step(now).unwrap_or(STEP_EVERY));
        }
    }

    #[cold]
    fn witness_step(&mut self, now: Instant) -> Option<Duration> {
        while let Some((index, _)) = self.witnessing.find(|it| it.deadline <= now) {
            self.end_submission(index, Err("it does not answer"), now);
        }
        let is_member = self.is_member() && !self.is_held;
        let (replica, it) = (self.replica.as_mut()?, &mut self.witnessing);
        let length = replica.ledger.length();
        if it.finish_round(now) {
            replica.reads.has_news = true;
            return Some(ROUND_EVERY);
        } else if it.round.is_some() || !is_member {
            return None;
        }
        let is_fresh = |last: &Round| last.size == length && now.since(last.since) < RENEW_AFTER;
        if it.published.as_ref().is_some_and(|last| it.is_complete(last) && is_fresh(last)) {
            return Some(ROUND_EVERY);
        }
        // Under load, the tree is always a little behind.
        let is_built = replica.prover.has_built_all();
        replica.prover.build_up_to(length, now);
        let size = replica.prover.tree.size();
        let head =
            replica.prover.tree.current().filter(|_| size == length || is_built && it.is_waiting);
        it.is_waiting = head.is_none();
        let (root, tail) = head?;
        let checkpoint = Checkpoint::sign(size, root, &self.key, &self.keyring);
        it.round = Some(Round { size, checkpoint, tail, since: now });
        for index in 0..it.contacts.len() {
            self.witnessing.contacts[index].requests = 0;
            self.begin_proof(index, now);
        }
        None
    }

    /// Has the leaves read that the proof for a witness needs.
    fn begin_proof(&mut self, index: usize, now: Instant) -> Option<()> {
        let size = self.witnessing.round.as_ref()?.size;
        let contact = &mut self.witnessing.contacts[index];
        // A witness answers any other size with its own.
        let old = if contact.size <= size { contact.size } else { 0 };
        contact.stage = Stage::Proving(old);
        contact.requests += 1;
        let replica = self.replica.as_mut()?;
        let around = if old == 0 || old == size { 1..1 } else { Tree::tiles_of(&(old..old + 1)) };
        let first = around.start.max(replica.history.pruned_entries() + 1);
        replica
            .prover
            .gather(Gather::new(Recipient::Witness(index), first..around.end.min(size + 1)), now);
        Some(())
    }

    /// Sends the checkpoint to a witness, with the leaves that were read for its proof.
    pub(crate) fn submit(&mut self, index: usize, mut leaves: Leaves, now: Instant) -> Option<()> {
        let it = &mut self.witnessing;
        let (round, contact) = (it.round.as_ref()?, &mut it.contacts[index]);
        let Stage::Proving(old) = contact.stage else { return None };
        leaves.extend(&round.tail);
        let Some(proof) = self.replica.as_ref()?.prover.tree.prove_growth(old, round.size, &leaves)
        else {
            self.settle(
                index,
                Some(format!("this node lacks the entries for a proof from {old}")),
                now,
            );
            return None;
        };
        it.tickets += 1;
        let (url, ticket) = (&contact.witness.url, Ticket(it.tickets));
        self.outputs.push_back(Effect::Network(NetworkEffect::Connect(ticket, url.address.into())));
        let body = round.checkpoint.request(old, &proof);
        contact.stage = Stage::Sending(Submission::new(url, old, &body, ticket, now));
        Some(())
    }

    pub(crate) fn handle_connected(
        &mut self,
        ticket: Ticket,
        stream: Option<StreamId>,
        now: Instant,
    ) {
        self.outputs.extend(stream.map(NetworkEffect::Serve).map(Effect::Network));
        match self.witnessing.find(|it| it.ticket == ticket) {
            Some((_, submission)) if stream.is_some() => submission.stream = stream,
            Some((index, _)) => self.end_submission(index, Err("it cannot be reached"), now),
            None => {}
        }
    }

    pub(crate) fn handle_network(&mut self, event: NetworkEvent<'_>, now: Instant) {
        let ended = match event {
            NetworkEvent::Ready(mut stream) => {
                let found = self.witnessing.find(|it| it.stream == Some(stream.id()));
                let Some((index, submission)) = found else { return stream.abort() };
                let Some(result) = submission.serve(&mut stream) else { return };
                stream.abort();
                Some((index, submission, result))
            }
            NetworkEvent::Closed(id) => {
                let found = self.witnessing.find(|it| it.stream == Some(id));
                found.map(|(index, submission)| {
                    (index, submission, Err("it has closed the connection"))
                })
            }
            _ => None,
        };
        if let Some((index, submission, result)) = ended {
            submission.stream = None;
            self.end_submission(index, result, now);
        }
    }

    fn end_submission(&mut self, index: usize, result: Result<Reply, &'static str>, now: Instant) {
        let stage = core::mem::replace(&mut self.witnessing.contacts[index].stage, Stage::Idle);
        let Stage::Sending(Submission { old, stream, .. }) = stage else { return };
        // A connection that is still open is reset when it is served.
        self.outputs.extend(stream.map(NetworkEffect::Serve).map(Effect::Network));
        match result {
            Ok(reply) => _ = self.handle_reply(index, old, &reply, now),
            Err(problem) => self.settle(index, Some(problem.into()), now),
        }
    }

    /// Takes the response of a witness to a proof from the size `old`.
    pub(crate) fn handle_reply(
        &mut self,
        index: usize,
        old: u64,
        reply: &Reply,
        now: Instant,
    ) -> Option<()> {
        let it = &mut self.witnessing;
        let (round, contact) = (it.round.as_mut()?, &mut it.contacts[index]);
        let its_size =
            service::parse::<u64>(reply.body.trim_ascii_end()).filter(|size| *size != old);
        let problem = match (reply.status, its_size) {
            (200, _) if round.checkpoint.add_cosignature(&contact.witness.key, &reply.body) => {
                contact.size = round.size;
                contact.ahead = 0;
                None
            }
            (200, _) => {
                Some("its response has no valid signature of the key in the setting".into())
            }
            (409, Some(size)) if size > round.size => {
                contact.size = size;
                contact.ahead = contact.ahead.saturating_add(1);
                let text =
                    || format!("it has cosigned {size} entries, but this node has {}", round.size);
                (contact.ahead > AHEAD_ROUNDS_MAX).then(text)
            }
            (409, Some(size)) => {
                contact.size = size;
                if contact.requests < REQUESTS_MAX {
                    return self.begin_proof(index, now);
                }
                None
            }
            (409 | 422, _) => {
                it.forks += 1;
                Some(format!(
                    "it was shown a FORK: its first {old} entries are not those of this node"
                ))
            }
            (403, _) => Some("it does not know this node's key; see /v1/ledger/tlog/keys".into()),
            (404, _) => Some("it does not know this ledger, or its URL is wrong".into()),
            (status, _) => Some(format!("it answers with status {status}")),
        };
        self.settle(index, problem, now);
        Some(())
    }

    /// Ends the round for one witness.
    fn settle(&mut self, index: usize, problem: Option<String>, now: Instant) {
        let contact = &mut self.witnessing.contacts[index];
        if let Some(problem) = &problem {
            let text = format!(
                "the witness {} does not cosign the ledger: {problem}",
                contact.witness.key.name
            );
            self.outputs.push_back(Effect::Exhausted("ledger_witness", text.into()));
        }
        contact.problem = problem;
        contact.stage = Stage::Idle;
        self.witnessing.due = Some(now);
    }
}
