//! This node's replica of the ledger: Byzantine consensus, the state machine, and the disk partitions of
//! both.
//!
//! There are two logs on the disk. The signature log holds what consensus must remember across a restart
//! ([`bft::Record`]); records up to a stable checkpoint are obsolete, and their space is reused (`renewal`).
//! The entry log holds every decision with its certificate, checkpoint certificates, and states that were
//! fetched from other replicas ([`ledger::Archived`]). It only loses what the owner has pruned. At startup
//! both are read; the ledger and the index of its entries are rebuilt from the decisions.
//!
//! A replica votes for a checkpoint only when all entries up to it are durable on its own disk. So everything
//! that a stable checkpoint allows replicas to discard is on the disks of a quorum.
//!
//! When the disk is full, new entries are refused, and existing ones can still be read. Enough space is
//! reserved for everything that honest nodes may have in flight. If malicious nodes have used that up, or the
//! signature log is full, the replica stops taking part and only serves existing entries.
//!
//! The replicas change with the cluster (`membership`, `epochs`). Third parties get `compact` proofs, which
//! `certifying` and `proving` make on request. The owner can archive blocks (`exporting`), and have them
//! dropped (`surveying`, `pruning`).
//!
//! Monitors read it as a transparency log (`tiles`), and witnesses cosign it (`witnessing`).
//!
//! Missing and damaged blocks are fetched from other replicas (`repair`). A log that cannot be opened at all
//! disables the ledger on this node and nothing else, and `bft status` shows the reason.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod appending;
#[cfg(feature = "adversary")]
mod byzantine;
mod calls;
mod certifying;
mod collection;
mod command;
mod compact;
mod consenting;
mod deciding;
mod definition;
mod disk_log;
mod epochs;
mod events;
mod exporting;
mod forecast;
mod gathering;
mod history;
mod inbox;
mod lineage;
mod loading;
mod membership;
mod metrics;
mod owner;
mod peers;
mod polling;
mod positions;
mod proof;
mod proving;
mod pruning;
mod query;
mod reading;
mod region;
mod renewal;
mod repair;
mod responses;
mod searching;
mod signing;
mod spans;
mod storage;
mod surveying;
#[cfg(test)]
mod tests;
mod tiles;
mod verifying;
mod views;
mod witness;
mod witnessing;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::{ClusterId, LiteMap, NodeId, limits};
use bft::{BftNode, Dates, Message, Quorums, Sequence};
use bytes::Bytes;
use crypto::{Keyring, SigningKey};
use ledger::{Gateway, Ledger};
use log::Level;
use service::{Effect, Identity, SigningEffect};

pub use calls::{Append, Appended};
pub use compact::{changes_proof, compact_entry};
pub use consenting::EXPIRY_VERSION;
pub use definition::DEFINITION;
use disk_log::Log;
use history::History;
use inbox::Inbox;
use loading::Loading;
pub use membership::VERSION;
pub use proof::{EntryPlace, entry_proof};
use region::Volumes;
pub use region::{Part, Region};
use signing::Signing;
pub use signing::{encode as signed_record, marked_epoch};
use verifying::Verification;

/// The ledger service of a node.
#[derive(Debug)]
pub(crate) struct LedgerService {
    id: NodeId,
    key: SigningKey,
    /// The replicas, as far as this node has executed.
    keyring: Keyring,
    membership: membership::Reconfiguration,
    /// The peers that were reported gone, and have been silent since.
    gone: BTreeSet<NodeId>,
    dates: Dates,
    /// The round trip to the farthest node.
    round_trip: base::Duration,
    /// The long polls, by their deadlines.
    polls: Vec<polling::Poll>,
    /// The signature log and the entry log.
    signed: Log,
    entries: Log,
    seed: u64,
    /// The memory for the index of searches.
    lookup_bytes_max: usize,
    loading: Option<Loading>,
    replica: Option<Participant>,
    /// Why the ledger is disabled on this node.
    reason: Option<String>,
    /// Whether the node waits for admission. A ledger of one would not need the others to sign something.
    is_held: bool,
    messages_refused: u64,
    inbox: Inbox,
    gathering: gathering::Gathering,
    witnessing: witnessing::Witnessing,
    /// The reads of the entry log that are in progress.
    purposes: LiteMap<u64, storage::Purpose>,
    /// Whether the room in the signature log must be computed again.
    have_logs_changed: bool,
    /// The number of warnings about space that were due so far.
    warnings: usize,
    /// The number of warnings about the keys of clients that were due so far.
    key_warnings: usize,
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
    /// `None` while this node only follows, and during a handover.
    bft: Option<BftNode>,
    handover: Option<epochs::Handover>,
    certifier: certifying::Certifier,
    consenting: Option<consenting::Consenting>,
    prover: proving::Prover,
    survey: Option<surveying::Survey>,
    pruner: pruning::Pruner,
    pace: forecast::Pace,
    ledger: Ledger,
    gateway: Gateway<appending::Writer>,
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
    /// The records that consensus has not been told are durable, in the order of their writes.
    tickets: VecDeque<storage::PendingPersist>,
    /// The checkpoints that consensus has not been told about, in the order of their writes.
    checkpoints: VecDeque<storage::PendingCheckpoint>,
    /// A write did not fit on the disk: this replica no longer takes part, and only serves existing entries.
    full: Option<&'static str>,
    /// The last equivocation that was logged, so that each is logged once.
    equivocated: Option<(NodeId, Sequence)>,
}

impl Participant {
    /// Consensus, if this node takes part in it.
    fn active(&mut self) -> Option<&mut BftNode> {
        self.bft.as_mut().filter(|_| self.full.is_none())
    }
}

/// State of the signature log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Damage {
    /// The log is intact.
    None,
    /// Records of epochs up to this one were lost. The log must not be rewritten, or it would look intact.
    Abstaining { up_to: u64 },
    /// The lost records are obsolete by now, or still in memory, so it can be rewritten.
    Settled,
}

impl LedgerService {
    /// Creates a replica, which starts to read its partitions.
    ///
    /// # Errors
    /// Returns the reason if the ledger cannot run on this node.
    pub(crate) fn new(
        id: NodeId,
        cluster: ClusterId,
        identity: Identity,
        Volumes { region, signed_blocks, entry_blocks, may_format }: Volumes,
        seed: u64,
    ) -> Result<LedgerService, String> {
        #[cfg(feature = "adversary")]
        let byzantine =
            byzantine::Byzantine::new(id, &identity.keyring, identity.key.clone(), seed);
        let Identity { key, invitation, keyring } = identity;
        let membership =
            membership::Reconfiguration::new(keyring.clone(), invitation.clone().into());
        if !membership.is_invited(id, key.verifying_key().to_bytes(), &invitation) {
            return Err(format!("the file with the keys has no valid invitation for node {id}"));
        }
        let [signed, entries] = region.parts();
        let signed = Log::new(id, cluster, signed, signed_blocks, may_format)?;
        let entries = Log::new(id, cluster, entries, entry_blocks, may_format)?;
        Ok(LedgerService {
            id,
            keyring,
            key,
            membership,
            gone: BTreeSet::new(),
            dates: Dates::default(),
            round_trip: base::Duration::ZERO,
            polls: Vec::new(),
            signed,
            entries,
            seed,
            lookup_bytes_max: limits::LEDGER_LOOKUP_BYTES,
            loading: None,
            replica: None,
            reason: None,
            is_held: false,
            messages_refused: 0,
            inbox: Inbox::default(),
            gathering: Default::default(),
            witnessing: Default::default(),
            purposes: LiteMap::new(),
            have_logs_changed: false,
            warnings: 0,
            key_warnings: 0,
            encoded: None,
            #[cfg(feature = "adversary")]
            byzantine,
            observation: Default::default(),
            outputs: VecDeque::new(),
        })
    }

    pub(crate) fn bft(&self) -> Option<&BftNode> {
        self.replica.as_ref()?.bft.as_ref()
    }

    pub(crate) fn quorums(&self) -> Quorums {
        ledger::quorums(&self.keyring)
    }

    fn active(&mut self) -> Option<&mut BftNode> {
        self.replica.as_mut()?.active()
    }

    fn set_dates(&mut self, dates: Dates) {
        self.dates = dates;
        if let Some(bft) = self.active() {
            bft.set_dates(dates);
        }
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

    /// Disables the ledger on this node. Pending appends time out.
    fn stop(&mut self, reason: String) {
        self.log(Level::Error, format!("{reason}: the ledger is disabled on this node"));
        self.loading = None;
        self.reason = Some(reason);
        // Long polls have no timeout of their own.
        let mut readers = Vec::from_iter(self.polls.drain(..).map(|poll| poll.id));
        if let Some(replica) = self.replica.take() {
            readers.extend(replica.reads.clients().chain(replica.prover.clients()));
        }
        self.outputs
            .extend(readers.into_iter().map(|id| Effect::Respond(id, responses::NO_REPLICA)));
        self.outputs.push_back(Effect::Signing(SigningEffect::Signed(None)));
    }

    fn log(&mut self, level: Level, text: String) {
        self.outputs.push_back(Effect::Log(level, text));
    }
}
