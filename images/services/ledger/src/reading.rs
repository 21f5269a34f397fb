//! Reads entries. A read waits while its block is being decided or repaired.
//!
//! Before a position is called empty, the node asks the others for their *frontier*: the highest block that
//! they may have helped to decide. Once it has executed as far as those of a quorum, it has every entry that
//! was acknowledged before the read, because an honest member of that quorum has voted for it. A replica that
//! names a frontier that is too high is simply not part of this quorum.

use alloc::format;
use alloc::vec::Vec;

use base::{Duration, Instant, LiteMap, NodeId, limits};
use crypto::Digest;
use ledger::{AppendError, Decision, Exchange, Ledger, Request, Stale, Unfit};
use service::{Effect, ErrorCode, RequestId, Response, ServiceError};

use crate::compact::{Draft, Shown, empty_page, members_proof};
use crate::history::History;
use crate::proof::{EntryPlace, entry_proof};
use crate::query::{Claim, Query, Read, Requester};
use crate::responses::{NO_SEAT, NOT_HERE, NOT_READY, gone, receipt, refusal};
use crate::storage::Purpose;
use crate::{LedgerService, Participant};

const WAIT: Duration = Duration::from_millis(limits::LEDGER_READ_WITHIN_MS);
/// Over a distance, a read waits longer by so many round trips.
const WAIT_ROUND_TRIPS: u64 = 4;
const ASK_EVERY: Duration = Duration::from_millis(limits::BFT_RESEND_EVERY_MS);

const NOT_SIGNED: Response =
    Response::Nothing("there is no entry of this client with this sequence");
const MAY_BE_PRUNED: &str = "if that entry was appended, it is pruned";
const NO_ENTRY: Response = Response::Nothing("there is no entry at this position yet");

/// What a read waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lack {
    /// Later entries, or the confirmation that there are none.
    Entries,
    Block,
    Certificate,
    Consent,
    /// Hashes of the tree, or the first round of the witnesses.
    Tree,
    /// The read's turn among the proofs.
    Turn,
}

/// A read that cannot go on.
#[derive(Debug)]
struct Waiting {
    read: Read,
    lack: Lack,
}

/// The reads that wait, and the rounds of frontiers.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    waiting: Vec<Waiting>,
    /// Whether a waiting read may have an answer now.
    pub(crate) has_news: bool,
    /// The last round that was begun.
    round: u64,
    /// The last round that a quorum has confirmed. Invariant: at most `round`.
    confirmed: u64,
    /// The answers to the current round.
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

    /// The tree has grown.
    pub(crate) fn note_hashed(&mut self) {
        self.has_news |= self.waiting.iter().any(|it| it.lack == Lack::Tree);
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        self.waiting.iter().map(|it| it.read.deadline).chain(self.ask_at).min()
    }

    pub(crate) fn clients(&self) -> impl Iterator<Item = RequestId> {
        self.waiting.iter().filter_map(|it| it.read.client())
    }

    /// The epoch has ended: another quorum has to answer.
    pub(crate) fn forget_frontiers(&mut self) {
        self.frontiers = LiteMap::new();
        self.ask_at = None;
        self.has_news = true;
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
            Read {
                requester,
                query,
                deadline: now + WAIT + self.round_trip.times(WAIT_ROUND_TRIPS),
                round: replica.reads.round + 1,
            },
            now,
        );
    }

    /// Answers a read, asks the disk, or lets it wait.
    pub(crate) fn attempt(&mut self, mut read: Read, now: Instant) {
        let (Some(lack), Some(replica)) = (self.serve(&mut read, now), &mut self.replica) else {
            return;
        };
        let reads = &mut replica.reads;
        if now < read.deadline && reads.waiting.len() < limits::LEDGER_WAITING_MAX {
            reads.has_news |= lack == Lack::Entries && reads.ask_at.is_none();
            return reads.waiting.push(Waiting { read, lack });
        }
        let length = replica.ledger.length();
        let hashed = replica.prover.tree.size();
        let text = match lack {
            Lack::Block => return self.tell(read.requester, NOT_HERE),
            Lack::Entries => format!("this node is at position {length}, and may be behind"),
            Lack::Certificate => format!(
                "no quorum has signed the proof yet; {hashed} of {length} entries are indexed"
            ),
            Lack::Tree => {
                format!("the checkpoint is not ready; {hashed} of {length} entries are indexed")
            }
            Lack::Consent => {
                "no quorum has enabled expiries yet: the entry was not appended".into()
            }
            Lack::Turn => "too many proofs are in progress".into(),
        };
        self.give_up(read.requester, &text);
    }

    /// Answers a read that cannot be finished in time.
    pub(crate) fn give_up(&mut self, requester: Requester, reason: &str) {
        let text = format!("{reason}; try again, or ask another node");
        self.tell(requester, Response::Error(ServiceError::of(ErrorCode::Busy, text)));
    }

    /// Answers a read, or passes it on. Otherwise returns what it lacks.
    fn serve(&mut self, read: &mut Read, now: Instant) -> Option<Lack> {
        let Participant { history, ledger, reads, prover, .. } = self.replica.as_ref()?;
        let length = ledger.length();
        let prefix = history.pruned().map(|it| &it.prefix);
        let is_current = read.round <= reads.confirmed;
        let response = match read.query {
            Query::Entry { position: 0, .. } => NO_ENTRY,
            Query::Entry { position: from, .. }
            | Query::Page { from, .. }
            | Query::Consistency { from, .. }
                if let Some(prefix) = prefix.filter(|it| from <= it.entries) =>
            {
                gone("that position is pruned", prefix)
            }
            Query::Entry { position, .. } if position <= length => {
                return self.read_block(read, position);
            }
            Query::Receipt(ref claim) => {
                match history.positions.find_signed(claim.author, claim.serial) {
                    Some(run) => return self.read_block(read, run.first),
                    None if history.has_gaps() => return Some(Lack::Block),
                    None => claim.refusal(ledger, history),
                }
            }
            _ if !self.is_member() => NO_SEAT,
            Query::Append(ref signed) if ledger.accepts_expiries() => {
                self.append_signed(read.client()?, (**signed).clone(), now)?
            }
            Query::Append(_) => {
                self.seek_consent(now);
                return Some(Lack::Consent);
            }
            Query::Find { author, serial } if ledger.judge(author, serial).is_err() => {
                match history.positions.find_signed(author, serial) {
                    Some(run) => return self.prove(read, Shown::Entries, [run.first; 2], now),
                    None if history.has_gaps() => return Some(Lack::Block),
                    None => prefix.map_or(NOT_SIGNED, |it| gone(MAY_BE_PRUNED, it)),
                }
            }
            // A page that reaches the head has all entries that were acknowledged before.
            Query::Page { from, limit }
                if from <= length && (is_current || from + limit <= length + 1) =>
            {
                return self.prove(read, Shown::Entries, [from, length.min(from + limit - 1)], now);
            }
            Query::Consistency { from, to }
                if to.unwrap_or(from) <= length && (is_current || to.is_some()) =>
            {
                return self.prove(read, Shown::Ends, [from, to.unwrap_or(length)], now);
            }
            Query::Members => match history.lineage.all() {
                Some(epochs) => Response::Json(
                    members_proof(epochs, ledger.predecessors(), &self.membership.founders).into(),
                ),
                None => return Some(Lack::Block),
            },
            Query::Tile(_) if prover.gathers.len() >= limits::LEDGER_WAITING_MAX => {
                return Some(Lack::Turn);
            }
            Query::Tile(tile) if tile.positions().end <= length + 1 => {
                return self.show_tile(read.client()?, tile, now).is_none().then_some(Lack::Tree);
            }
            _ if !is_current => return Some(Lack::Entries),
            Query::Checkpoint(ref mut size) => {
                let size = *size.get_or_insert(length);
                let Some(response) = self.show_checkpoint(size, now) else {
                    return Some(Lack::Tree);
                };
                response
            }
            Query::Search(_) if prover.searches.len() >= limits::LEDGER_WAITING_MAX => {
                return Some(Lack::Turn);
            }
            Query::Search(search) => {
                self.begin_search(read.clone(), search, now);
                return None;
            }
            Query::Page { from, .. } => empty_page(from),
            Query::Find { .. } => NOT_SIGNED,
            Query::Entry { .. } | Query::Consistency { .. } | Query::Tile(_) => NO_ENTRY,
        };
        self.tell(read.requester, response);
        None
    }

    /// Answers with the block of a position, now or when it has been read.
    fn read_block(&mut self, read: &Read, position: u64) -> Option<Lack> {
        if let Some(response) = self.show(&read.query, position, &[]) {
            self.tell(read.requester, response);
            return None;
        }
        let history = &self.replica.as_ref()?.history;
        let own = history.positions.find(position).and_then(|run| history.catalog.find(run.block));
        let needs_head = !matches!(read.query, Query::Entry { with_proof: false, .. });
        let first = if needs_head { history.records_for(position) } else { own.clone() };
        let records = first
            .zip(own)
            .map(|(it, own)| it.start..if it.end == own.end { own.start + 1 } else { it.end });
        let is_begun = records.is_some_and(|it| {
            self.read_entries(it, Purpose::Entry { read: read.clone(), position })
        });
        (!is_begun).then_some(Lack::Block)
    }

    /// Begins a compact proof once there is a certificate for it.
    fn prove(
        &mut self,
        read: &mut Read,
        shown: Shown,
        [from, last]: [u64; 2],
        now: Instant,
    ) -> Option<Lack> {
        let replica = self.replica.as_mut()?;
        // Its end must not move on while it waits.
        read.query = match shown {
            Shown::Entries => Query::Page { from, limit: last + 1 - from },
            Shown::Ends => Query::Consistency { from, to: Some(last) },
        };
        let Some(certificate) = replica.certifier.latest.clone().filter(|it| it.size >= last)
        else {
            replica.certifier.begin(replica.ledger.length(), now);
            return Some(Lack::Certificate);
        };
        if replica.prover.drafts.len() >= limits::LEDGER_WAITING_MAX {
            return Some(Lack::Turn);
        }
        let floor = (replica.history.pruned_entries(), replica.history.pruned_head());
        replica
            .prover
            .begin(Draft::new(read.client()?, shown, [from, last], certificate, floor), now);
        None
    }

    /// Attempts the waiting reads again if there is news. Returns whether it has done so.
    pub(crate) fn continue_reads(&mut self, now: Instant) -> bool {
        let Some(replica) = &mut self.replica else { return false };
        let reads = &mut replica.reads;
        let applied = replica.ledger.applied().0;
        if !core::mem::take(&mut reads.has_news) || !reads.are_waiting() {
            return false;
        }
        let reached = reads
            .frontiers
            .iter()
            .filter(|(node, block)| **block <= applied && self.keyring.slot(**node).is_some());
        if reached.count() >= ledger::quorums(&self.keyring).quorum() {
            reads.confirmed = reads.round;
            reads.ask_at = None;
        }
        for Waiting { read, .. } in core::mem::take(&mut reads.waiting) {
            self.attempt(read, now);
        }
        self.ask_for_frontiers(now);
        true
    }

    fn ask_for_frontiers(&mut self, now: Instant) {
        let own = self.frontier();
        let Some(replica) = &mut self.replica else { return };
        let reads = &mut replica.reads;
        let is_needed = reads.waiting.iter().any(|it| it.lack == Lack::Entries);
        reads.has_news = false;
        match reads.ask_at {
            _ if !is_needed => {
                reads.ask_at = None;
                return;
            }
            Some(at) if at > now => return,
            Some(_) => {}
            None => {
                reads.round += 1;
                reads.frontiers = LiteMap::new();
            }
        }
        let round = reads.round;
        reads.ask_at = Some(now + ASK_EVERY);
        if let Some(block) = own {
            reads.note_frontier(self.id, round, block);
        }
        self.send_to_all(self.keyring.nodes(), &Exchange::AskFrontier { round });
    }

    /// This replica's frontier, unless it may have forgotten votes.
    pub(crate) fn frontier(&self) -> Option<u64> {
        Some(self.bft().filter(|_| !self.is_held)?.frontier()?.0)
    }

    /// Blocks were read for an entry. More may be needed, or one was damaged.
    pub(crate) fn continue_read(
        &mut self,
        read: Read,
        position: u64,
        blocks: &[Decision],
        now: Instant,
    ) {
        match self.show(&read.query, position, blocks) {
            Some(response) => self.tell(read.requester, response),
            None if now >= read.deadline + WAIT => self.tell(read.requester, NOT_HERE),
            None => self.attempt(read, now),
        }
    }

    pub(crate) fn tell(&mut self, requester: Requester, response: Response) {
        match (requester, response) {
            (Requester::Client(id), response) => {
                self.outputs.push_back(Effect::Respond(id, response))
            }
            (Requester::Node { node: to, number }, Response::Data(text) | Response::Json(text)) => {
                self.send(to, &Exchange::Entry { number, text: Some(text) });
            }
            (Requester::Node { node: to, number }, _) => {
                self.send(to, &Exchange::Entry { number, text: None })
            }
        }
    }

    /// The answer about an entry, unless it takes more than these blocks.
    fn show(&mut self, query: &Query, position: u64, blocks: &[Decision]) -> Option<Response> {
        let history = &mut self.replica.as_mut()?.history;
        let run = history.positions.find(position)?;
        let at = (position - run.first) as usize;
        let request =
            |decision: &Decision| Request::read(decision.batch.requests().get(run.index)?).ok();
        if let Query::Entry { with_proof: false, .. } = query {
            return request(history.block(run.block, blocks)?)?
                .entries
                .get(at)
                .cloned()
                .map(Response::Data);
        }
        let head = history.entries(position, blocks)?.get(at)?.head;
        let decision = history.block(run.block, blocks)?.clone();
        let place = EntryPlace { request: run.index, entry: at, position, head };
        let response = match query {
            Query::Receipt(claim) => claim.outcome(&request(&decision)?, position, head, &decision),
            _ => history
                .keyring(run.block, &self.membership.founders, &self.keyring)
                .and_then(|keyring| entry_proof(keyring, &decision, place))
                .map(|text| Response::Json(text.into())),
        };
        response.or(Some(NOT_HERE))
    }
}

impl Claim {
    /// The response to a signed append whose entry this node does not have.
    fn refusal(&self, ledger: &Ledger, history: &History) -> Response {
        match (ledger.judge(self.author, self.serial), history.pruned()) {
            (Err(Unfit::Stale(Stale::Expired)), Some(it))
                if history.may_have_pruned(self.serial) =>
            {
                gone(MAY_BE_PRUNED, &it.prefix)
            }
            (verdict, _) => {
                refusal(verdict.err().map_or(AppendError::Signature, AppendError::Unfit))
            }
        }
    }

    /// The response to a signed append, whose request is at this position. `None` if the request is another
    /// client's.
    fn outcome(
        &self,
        request: &Request,
        position: u64,
        head: Digest,
        decision: &Decision,
    ) -> Option<Response> {
        if request.author != self.author || request.serial != self.serial {
            return None;
        }
        if Digest::of(request.entries.first()?) == self.entry {
            return Some(receipt(position, head, decision));
        }
        let text =
            format!("another entry of this client with this sequence is at position {position}");
        Some(Response::Error(ServiceError::of(ErrorCode::Repeated, text)))
    }
}
