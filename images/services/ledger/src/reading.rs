//! Reads entries. A read waits while its block is being decided or repaired.
//!
//! Before a position is called empty, the node asks the others for their *frontier*: the highest block that
//! they may have helped to decide. Once it has executed as far as those of a quorum, it has every entry that
//! was acknowledged before the read, because an honest member of that quorum has voted for it. A replica that
//! names a frontier that is too high is simply not part of this quorum.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use base::{Duration, Instant, LiteMap, NodeId, limits};
use crypto::Digest;
use ledger::{AppendError, Author, Decision, Exchange, Request, chain};
use service::{Effect, ErrorCode, RequestId, Response, ServiceError};

use crate::LedgerService;
use crate::appending::{NOT_READY, receipt, refusal};
use crate::history::Run;
use crate::proof::entry_proof;
use crate::storage::Purpose;

const WAIT: Duration = Duration::from_millis(limits::LEDGER_READ_WITHIN_MS);
const ASK_EVERY: Duration = Duration::from_millis(limits::BFT_RESEND_EVERY_MS);

const NOT_HERE: Response = Response::error(
    ErrorCode::Busy,
    "this node is still fetching that entry from the others; try again, or ask another node",
);
const NO_ENTRY: Response = Response::Nothing("there is no entry at this position yet");

/// What is wanted.
#[derive(Clone, Debug)]
pub(crate) enum Query {
    Entry {
        position: u64,
        with_proof: bool,
    },
    /// The outcome of a signed append.
    Receipt(Box<Claim>),
}

/// What a client has signed.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    pub(crate) author: Author,
    pub(crate) serial: u64,
    pub(crate) entry: Digest,
}

/// Who wants it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Requester {
    Client(RequestId),
    /// Another node, with its request number.
    Node(NodeId, u64),
}

/// A read in progress.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    pub(crate) requester: Requester,
    pub(crate) query: Query,
    pub(crate) deadline: Instant,
    /// The first round of frontiers that begins after the read.
    pub(crate) round: u64,
}

/// The reads that wait, and the rounds of frontiers.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    waiting: Vec<Read>,
    /// Whether they may have an answer now.
    pub(crate) has_news: bool,
    /// The last round that was begun, and the last one that a quorum has confirmed.
    round: u64,
    confirmed: u64,
    frontiers: LiteMap<NodeId, u64>,
    /// When to ask again, while a round is in progress.
    ask_at: Option<Instant>,
}

impl Reads {
    /// `epoch` counts the node's starts, so that answers to an earlier one are not taken.
    pub(crate) fn new(epoch: u64) -> Reads {
        Reads { round: epoch << 32, ..Reads::default() }
    }

    pub(crate) fn are_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        self.waiting.iter().map(|read| read.deadline).chain(self.ask_at).min()
    }

    pub(crate) fn note_frontier(&mut self, from: NodeId, round: u64, block: u64) {
        if round == self.round && self.frontiers.get(&from).is_none_or(|known| block < *known) {
            self.frontiers.insert(from, block);
            self.has_news = true;
        }
    }
}

impl LedgerService {
    /// Starts a read for a client of this node.
    pub(crate) fn read(&mut self, id: RequestId, query: Query, now: Instant) {
        let requester = Requester::Client(id);
        let Some(replica) = &self.replica else { return self.tell(requester, NOT_READY) };
        self.attempt(
            Read { requester, query, deadline: now + WAIT, round: replica.reads.round + 1 },
            now,
        );
    }

    /// Answers a read, asks the disk, or lets it wait.
    pub(crate) fn attempt(&mut self, read: Read, now: Instant) {
        let Some(replica) = &mut self.replica else { return };
        let (history, length) = (&replica.history, replica.ledger.length());
        let run = match &read.query {
            Query::Entry { position, .. } => history.find(*position),
            Query::Receipt(claim) => history.find_signed(claim.author, claim.serial),
        };
        if let Some((run, records)) =
            run.and_then(|run| Some((run, history.catalog.find(run.block)?)))
        {
            let decision = history.recent.get(&records.start).cloned();
            let record = records.start..records.start + 1;
            if decision.is_some() || !self.read_entries(record, Purpose::Entry(read.clone(), run)) {
                self.answer(&read, run, decision);
            }
            return;
        }
        let (reads, is_beyond) = (&mut replica.reads, read.is_beyond(length));
        let response = match &read.query {
            Query::Entry { position: 0, .. } => NO_ENTRY,
            _ if is_beyond && read.round <= reads.confirmed => NO_ENTRY,
            Query::Receipt(claim) if run.is_none() && !history.has_gaps() => {
                let unfit = replica.ledger.judge(claim.author, claim.serial).err();
                refusal(unfit.map_or(AppendError::Signature, AppendError::Unfit))
            }
            _ if now < read.deadline && reads.waiting.len() < limits::LEDGER_WAITING_MAX => {
                reads.has_news |= reads.ask_at.is_none();
                return reads.waiting.push(read);
            }
            _ if is_beyond => Response::Error(ServiceError::of(
                ErrorCode::Busy,
                format!(
                    "this node is at position {length}, and may be behind; try again, or ask another node"
                ),
            )),
            _ => NOT_HERE,
        };
        self.tell(read.requester, response);
    }

    /// Attempts the waiting reads again if there is news. Returns whether it has done so.
    pub(crate) fn continue_reads(&mut self, now: Instant) -> bool {
        let Some(replica) = &mut self.replica else { return false };
        let (reads, applied) = (&mut replica.reads, replica.ledger.applied().0);
        if !core::mem::take(&mut reads.has_news) || !reads.are_waiting() {
            return false;
        }
        if reads.frontiers.values().filter(|block| **block <= applied).count()
            >= self.quorums.quorum()
        {
            (reads.confirmed, reads.ask_at) = (reads.round, None);
        }
        core::mem::take(&mut reads.waiting).into_iter().for_each(|read| self.attempt(read, now));
        self.ask_for_frontiers(now);
        true
    }

    fn ask_for_frontiers(&mut self, now: Instant) {
        let own = self.frontier();
        let Some(replica) = &mut self.replica else { return };
        let reads = &mut replica.reads;
        let is_needed = reads.waiting.iter().any(|read| read.is_beyond(replica.ledger.length()));
        reads.has_news = false;
        match reads.ask_at {
            _ if !is_needed => return reads.ask_at = None,
            Some(at) if at > now => return,
            Some(_) => {}
            None => (reads.round, reads.frontiers) = (reads.round + 1, LiteMap::new()),
        }
        let round = reads.round;
        reads.ask_at = Some(now + ASK_EVERY);
        own.into_iter().for_each(|block| reads.note_frontier(self.id, round, block));
        for slot in 0..self.keyring.size() {
            if let Some(peer) = self.keyring.member(slot).filter(|peer| *peer != self.id) {
                self.send(peer, &Exchange::AskFrontier { round });
            }
        }
    }

    /// This replica's frontier, unless it may have forgotten votes.
    pub(crate) fn frontier(&self) -> Option<u64> {
        Some(self.bft().filter(|_| !self.is_held)?.frontier()?.0)
    }

    /// Answers a read with its block.
    pub(crate) fn answer(&mut self, read: &Read, run: Run, decision: Option<Decision>) {
        let shown = decision.and_then(|decision| self.show(&read.query, run, &decision));
        self.tell(read.requester, shown.unwrap_or(NOT_HERE));
    }

    fn tell(&mut self, requester: Requester, response: Response) {
        match (requester, response) {
            (Requester::Client(id), response) => {
                self.outputs.push_back(Effect::Respond(id, response))
            }
            (Requester::Node(to, number), Response::Data(text) | Response::Json(text)) => {
                self.send(to, &Exchange::Entry { number, text: Some(text) });
            }
            (Requester::Node(to, number), _) => {
                self.send(to, &Exchange::Entry { number, text: None })
            }
        }
    }

    fn show(&self, query: &Query, run: Run, decision: &Decision) -> Option<Response> {
        let request = Request::read(decision.batch.requests().get(run.index as usize)?).ok()?;
        let (position, with_proof) = match query {
            Query::Entry { position, with_proof } => (*position, *with_proof),
            Query::Receipt(claim) => return claim.outcome(&request, run, decision),
        };
        let at = usize::try_from(position - run.first).ok()?;
        if !with_proof {
            return Some(Response::Data(request.entries.get(at)?.clone()));
        }
        let mut head = run.head;
        for (index, entry) in request.entries.iter().enumerate().take(at + 1).skip(1) {
            head = chain(head, run.first + index as u64, request.author, entry);
        }
        let text =
            entry_proof(&self.keyring, decision, (run.index as usize, at), (position, head))?;
        Some(Response::Json(text.into()))
    }
}

impl Read {
    fn is_beyond(&self, length: u64) -> bool {
        matches!(self.query, Query::Entry { position, .. } if position > length)
    }
}

impl Claim {
    fn outcome(&self, request: &Request, run: Run, decision: &Decision) -> Option<Response> {
        if (request.author, request.serial) != (self.author, self.serial) {
            return None;
        }
        if Digest::of(request.entries.first()?) == self.entry {
            return Some(receipt(run.first, run.head, decision));
        }
        let text =
            format!("another entry of this client with this sequence is at position {}", run.first);
        Some(Response::Error(ServiceError::of(ErrorCode::Repeated, text)))
    }
}
