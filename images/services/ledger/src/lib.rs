//! This node's replica of the ledger: Byzantine consensus, the state machine, and the disk partitions of
//! both.
//!
//! There are two logs on the disk. The signature log holds what consensus must remember across a restart
//! ([`bft::Record`]); records up to a stable checkpoint are obsolete, and their space is reused (`renewal`).
//! The entry log holds every decision with its certificate, checkpoint certificates, and states that were
//! fetched from other replicas ([`ledger::Archived`]). It is append-only and never truncated. At startup both
//! are read; the ledger and the index of its entries are rebuilt from the decisions.
//!
//! A replica votes for a checkpoint only when all entries up to it are durable on its own disk. So everything
//! that a stable checkpoint allows replicas to discard is on the disks of a quorum.
//!
//! When the disk is full, new entries are refused, and existing ones can still be read. Enough space is
//! reserved for everything that honest nodes may have in flight. If malicious nodes have used that up, or the
//! signature log is full, the replica stops taking part and only serves existing entries.
//!
//! Missing and damaged blocks are fetched from other replicas (`repair`). A log that cannot be opened at all
//! disables the ledger on this node and nothing else, and `bft status` shows the reason.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod appending;
#[cfg(feature = "adversary")]
mod byzantine;
mod command;
mod deciding;
mod definition;
mod disk_log;
mod history;
mod inbox;
mod loading;
mod metrics;
mod peers;
mod proof;
mod reading;
mod region;
mod renewal;
mod repair;
mod signing;
mod spans;
mod storage;
#[cfg(test)]
mod tests;
mod verifying;
mod views;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::{ClusterId, Instant, LiteMap, NodeId, limits};
use bft::{BftNode, FaultBound, Message, Quorums, Sequence};
use block::BlockCompletion;
use bytes::Bytes;
use crypto::{Digest, Keyring, SigningKey};
use ledger::{Author, Exchange, Gateway, Ledger};
use log::Level;
use pool::Pool;
use service::{Effect, Event, Identity, Request, RequestId, Response, Service};
use telemetry::Page;

use command::Command;
pub use definition::DEFINITION;
use disk_log::Log;
use history::History;
use inbox::Inbox;
use loading::Loading;
pub use proof::entry_proof;
pub use region::{Part, Region};
use signing::Signing;
pub use signing::encode as signed_record;
use verifying::Verification;

/// Record kinds in the signature log.
mod kind {
    /// A [`bft::Record`].
    pub(super) const SIGNED: u8 = 1;
    /// No content: all records before this one are obsolete.
    pub(super) const AGAIN: u8 = 2;
}

/// Space reserved for each member: everything that it may have in flight, each request as a decision of its
/// own with its certificate. With less free space new entries are refused, because those in flight must still
/// be recorded.
const ROOM_PER_MEMBER_BYTES: u64 =
    (limits::LEDGER_REQUESTS_IN_FLIGHT_MAX * (limits::BFT_REQUEST_MAX_BYTES + 4096)
        + limits::LEDGER_SIGNED_IN_FLIGHT_MAX * (limits::LEDGER_ENTRY_MAX_BYTES + 4096)) as u64;
/// On a small disk, the reserved space is at most one Nth of it.
const ROOM_MIN_SHARE: u64 = 8;

/// The ledger service of a node.
#[derive(Debug)]
pub(crate) struct LedgerService {
    id: NodeId,
    keyring: Keyring,
    quorums: Quorums,
    /// The signature log and the entry log.
    signed: Log,
    entries: Log,
    seed: u64,
    /// The keys, until the disk has been read.
    keys: Option<[SigningKey; 2]>,
    loading: Option<Loading>,
    replica: Option<Participant>,
    /// Why the ledger is disabled on this node.
    reason: Option<String>,
    /// Whether the node waits for admission. A ledger of one would not need the others to sign something.
    is_held: bool,
    messages_refused: u64,
    inbox: Inbox,
    /// The reads of the entry log that are in progress.
    purposes: LiteMap<u64, storage::Purpose>,
    /// Whether the room in the signature log must be computed again.
    have_logs_changed: bool,
    /// The number of warnings about space that were due so far.
    warnings: usize,
    /// The last message that was sent, and its encoding.
    encoded: Option<(Message, Bytes)>,
    #[cfg(feature = "adversary")]
    byzantine: byzantine::Byzantine,
    observation: spans::Observation,
    outputs: VecDeque<Effect>,
}

/// The participant in consensus, which exists once the disk has been read.
#[derive(Debug)]
struct Participant {
    bft: BftNode,
    ledger: Ledger,
    gateway: Gateway<appending::Writer>,
    /// Signs the requests of the gateway.
    key: SigningKey,
    /// Snapshots of the state at checkpoints.
    copies: BTreeMap<Sequence, Bytes>,
    /// A state transfer in progress.
    incoming: Vec<u8>,
    history: History,
    reads: reading::Reads,
    repair: repair::Repair,
    verification: Option<Verification>,
    /// What a restart must find in the signature log.
    signing: Signing,
    renewal: Option<renewal::Renewal>,
    damage: Damage,
    /// Tickets for consensus, reported when these writes to the signature log are durable …
    tickets: VecDeque<(u64, bft::Ticket)>,
    /// … and checkpoints, reported when these writes to the entry log are.
    checkpoints: VecDeque<(u64, Sequence, Digest)>,
    /// A write did not fit on the disk: this replica no longer takes part, and only serves existing entries.
    full: Option<&'static str>,
    /// The last equivocation that was logged, so that each is logged once.
    equivocated: Option<(NodeId, Sequence)>,
}

impl Participant {
    /// Handles a request from another node, either its own or a forwarded one. Returns false if it is
    /// invalid. Requests without a valid signature are never ordered, because a decision takes up disk space
    /// on every node forever.
    fn take_request(
        &mut self,
        from: NodeId,
        request: Bytes,
        keyring: &Keyring,
        now: Instant,
    ) -> bool {
        // A known request need not be verified again.
        if self.bft.knows_request(&request) {
            return true;
        }
        let requester = match ledger::Request::read(&request).map(|request| request.author) {
            Ok(Author::Gateway(gateway)) => gateway,
            Ok(Author::Client(_)) => from,
            Err(_) => {
                self.bft.note_verified(from, false);
                return false;
            }
        };
        // Nor is it verified if there is no room for it.
        if !self.bft.has_room_for(requester) {
            return false;
        }
        let is_good = ledger::Request::open(&request, keyring).is_some();
        self.bft.note_verified(from, is_good);
        if is_good {
            self.bft.handle_request_of(requester, from, request, now);
        }
        is_good
    }
}

/// State of the signature log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Damage {
    /// It is intact.
    None,
    /// Records were lost. It must not be rewritten, because the result would look intact.
    Abstaining,
    /// The lost records are obsolete by now, or still in memory, so it can be rewritten.
    Settled,
}

impl LedgerService {
    /// Creates a replica, which starts to read its partitions. The buffers in `blocks` are used for its disk
    /// requests only.
    ///
    /// # Errors
    /// Returns the reason if the ledger cannot run on this node.
    pub(crate) fn new(
        (id, cluster): (NodeId, ClusterId),
        identity: Identity,
        (region, [blocks, entry_blocks], may_format): (Region, [Pool; 2], bool),
        seed: u64,
    ) -> Result<LedgerService, String> {
        #[cfg(feature = "adversary")]
        let byzantine =
            byzantine::Byzantine::new((id, &identity.keyring), identity.adversary_key, seed);
        let Identity { keys, keyring, .. } = identity;
        let quorums = Quorums::of(keyring.size(), FaultBound::Quarter);
        let quorums = quorums.map_err(|error| format!("{error}"))?;
        let [signed, entries] = region.parts();
        let signed = Log::new((id, cluster), signed, blocks, may_format)?;
        let entries = Log::new((id, cluster), entries, entry_blocks, may_format)?;
        Ok(LedgerService {
            id,
            keyring,
            quorums,
            signed,
            entries,
            seed,
            keys: Some(keys),
            loading: None,
            replica: None,
            reason: None,
            is_held: false,
            messages_refused: 0,
            inbox: Inbox::default(),
            purposes: LiteMap::new(),
            have_logs_changed: false,
            warnings: 0,
            encoded: None,
            #[cfg(feature = "adversary")]
            byzantine,
            observation: Default::default(),
            outputs: VecDeque::new(),
        })
    }

    pub(crate) fn bft(&self) -> Option<&BftNode> {
        self.replica.as_ref().map(|replica| &replica.bft)
    }

    pub(crate) fn ledger(&self) -> Option<&Ledger> {
        self.replica.as_ref().map(|replica| &replica.ledger)
    }

    pub(crate) fn reason(&self) -> Option<&str> {
        self.reason.as_deref()
    }

    pub(crate) fn messages_refused(&self) -> u64 {
        self.messages_refused
    }

    /// Number of messages dropped because too many from their sender were queued.
    pub(crate) fn messages_dropped(&self) -> u64 {
        self.inbox.dropped()
    }

    /// Number of entries from clients of this node that are queued, and that are in flight.
    pub(crate) fn depth(&self) -> (usize, usize) {
        self.replica.as_ref().map_or((0, 0), |replica| replica.gateway.depth())
    }

    /// Processes the next queued message, if the budget of this iteration allows another signature check.
    /// Returns false if it does not, or if the queue is empty.
    fn look_at_next(&mut self, now: Instant) -> bool {
        let Some(replica) = &mut self.replica else { return false };
        if replica.full.is_none() && (replica.bft.is_busy() || replica.bft.is_spent()) {
            return false;
        }
        let Some((from, content)) = self.inbox.pop() else { return false };
        if Exchange::is_one(&content) {
            match Exchange::decode(&content) {
                Ok(message) => self.handle_exchange(from, message, now),
                Err(_) => self.messages_refused += 1,
            }
            return true;
        }
        match Message::decode(&content) {
            _ if replica.full.is_some() => {}
            Ok(Message::Request(request)) => {
                let is_taken = replica.take_request(from, request, &self.keyring, now);
                self.messages_refused += u64::from(!is_taken);
            }
            Ok(message) => replica.bft.handle_message(from, message, now),
            Err(_) => self.messages_refused += 1,
        }
        true
    }

    /// Disables the ledger on this node. Pending requests time out.
    fn stop(&mut self, reason: String) {
        self.log(Level::Error, format!("{reason}: the ledger is disabled on this node"));
        (self.replica, self.loading, self.keys) = (None, None, None);
        self.reason = Some(reason);
        self.outputs.push_back(Effect::Signed(None));
    }

    fn log(&mut self, level: Level, text: String) {
        self.outputs.push_back(Effect::Log(level, text));
    }

    fn handle_message(&mut self, from: NodeId, content: Bytes) {
        let Some(replica) = &self.replica else {
            return;
        };
        if replica.bft.is_muted(from) {
            return; // So is whoever is no member.
        }
        #[cfg(feature = "adversary")]
        self.byzantine.hear(&content);
        self.inbox.push(from, content);
    }

    fn handle_peer_unreachable(&mut self, peer: NodeId, now: Instant) {
        if let Some(replica) = self.replica.as_mut().filter(|replica| replica.full.is_none()) {
            replica.bft.handle_peer_unreachable(peer, now);
        }
    }

    fn handle_completion(
        &mut self,
        completion: BlockCompletion,
        now: Instant,
    ) -> Result<(), BlockCompletion> {
        self.have_logs_changed |= self.replica.as_ref().is_some_and(|it| it.renewal.is_some());
        let rest = self.signed.handle_completion(completion, now);
        rest.or_else(|completion| self.entries.handle_completion(completion, now))
    }
}

impl Service for LedgerService {
    fn handle_request(&mut self, id: RequestId, request: Request, now: Instant) {
        match Command::parse(request) {
            Ok(command) => self.execute_command(id, command, now),
            Err(error) => self.outputs.push_back(Effect::Respond(id, Response::Error(error))),
        }
    }

    fn handle_event(&mut self, event: Event<'_>, now: Instant) {
        match event {
            Event::Message(from, content) => self.handle_message(from, content),
            Event::Disk(completion) => _ = self.handle_completion(completion, now),
            Event::Unreachable(peer) => self.handle_peer_unreachable(peer, now),
            Event::Admitted(is_admitted) => self.is_held = !is_admitted,
            Event::Rejected => {
                self.is_held = true;
                self.stop("this node has lost state".into());
            }
            _ => {}
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.signed.handle_timeout(now);
        self.entries.handle_timeout(now);
        #[cfg(feature = "adversary")]
        self.send_due_forgeries(now);
        self.verify_on(now);
        self.repair_on(now);
        if let Some(Participant { reads, .. }) = &mut self.replica {
            reads.has_news |= reads.due().is_some_and(|due| due <= now);
        }
        if let Some(replica) = &mut self.replica
            && replica.full.is_none()
            && replica.bft.poll_timeout().is_some_and(|at| at <= now)
        {
            replica.bft.handle_timeout(now);
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let replica = self.replica.as_ref().filter(|replica| replica.full.is_none());
        let bft = replica.and_then(|replica| replica.bft.poll_timeout());
        #[cfg(feature = "adversary")]
        let bft = Instant::earliest([bft, self.byzantine.deadline()]);
        let stores = [&self.signed, &self.entries].map(Log::poll_timeout);
        let reads = self.replica.as_ref().and_then(|replica| replica.reads.due());
        let others =
            [self.verification_due(), reads, replica.and_then(|replica| replica.repair.due())];
        Instant::earliest([Instant::earliest(stores), bft, Instant::earliest(others)])
    }

    fn poll_effect(&mut self, now: Instant) -> Option<Effect> {
        loop {
            if let Some(output) = self.outputs.pop_front() {
                return Some(output);
            }
            if let Some(output) = self.signed.store.poll_output() {
                self.take_from_signed(output, now);
                continue;
            }
            if let Some(output) = self.entries.store.poll_output() {
                self.take_from_entries(output, now);
                continue;
            }
            let replica = self.replica.as_mut()?;
            if let Some(output) =
                replica.full.is_none().then(|| replica.bft.poll_output()).flatten()
            {
                self.take_from_bft(output, now);
            } else if !(self.make_room()
                || self.look_at_next(now)
                || self.propose(now)
                || self.continue_reads(now))
            {
                return self.outputs.pop_front();
            }
        }
    }

    fn memory_bytes(&self) -> usize {
        let states = self.replica.as_ref().map_or(0, |replica| {
            replica.incoming.capacity() + replica.copies.values().map(Bytes::len).sum::<usize>()
        });
        let sent = self.encoded.as_ref().map_or(0, |(_, bytes)| bytes.len());
        self.inbox.bytes() + states + sent
    }

    fn check_invariants(&self) {
        if !service::CHECKS_INVARIANTS {
            return;
        }
        self.signed.check_invariants();
        self.entries.check_invariants();
        self.inbox.check_invariants();
        if let Some(replica) = &self.replica {
            replica.bft.check_invariants();
            assert!(replica.ledger.applied() <= replica.bft.executed());
        }
    }

    fn write_metrics(&self, page: &mut Page, _: Instant) {
        metrics::write(self, page);
    }
}
