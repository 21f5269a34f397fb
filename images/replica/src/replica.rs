//! This node's replica of the log: Raft, its store on the disk, and the links to other nodes.

mod admitting;
mod compaction;
mod comparing;
mod encryption;
mod loading;
mod logging;
mod members;
mod neighbours;
mod receiving;
mod repairing;
mod restoring;
mod routing;
mod same_number;
mod snapshots;
mod tracing;

use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use base::{Instant, LogIndex, NodeId};
use block::{BlockCompletion, BlockRequest, Operation};
use bytes::Bytes;
use log::Level;
use net::links::{Arrival, Disposition, Links, Urgency};
use pool::{Frame, Pool};
use raft::{Encoder, FetchId, LogEntry, Payload, RaftNode, ReadError, Ticket, TransferError};
use store::{Record, Store};
use telemetry::Step;
use wire::{FrameError, ServiceId};

use crate::Config;
use crate::admission::{Admission, AdmissionState};
use crate::budget::Budget;
use crate::members::{Members, RemovalError};
use comparing::Comparing;
use loading::Loading;
use repairing::Scrubber;
pub use restoring::{Progress, RestoreError, Restoring, Then};
use same_number::SameNumber;
pub use snapshots::{SnapshotCounts, Snapshots};
use tracing::Tracing;

/// Outputs of the replica.
#[derive(Debug)]
#[allow(missing_docs, reason = "each variant explains its fields")]
pub enum LogOutput {
    /// Submit this request to the disk.
    Disk(BlockRequest),
    /// The disk has been read. `epoch` is the number of starts of this node.
    Ready { epoch: u64 },
    /// Restore the state of the services from a snapshot.
    Restore(Restoring),
    /// Abandon the snapshot that is being taken.
    SnapshotAbandoned,
    /// Apply these committed entries, and then call [`ReplicatedLog::applied`].
    Apply(Vec<LogEntry>),
    /// A read may be served once `index` has been applied.
    ReadReady { context: u64, index: LogIndex },
    /// A read has failed and must be retried.
    ReadFailed { context: u64 },
    /// Whether this node may take part in consensus from now on.
    AdmissionState(AdmissionState),
    /// There is a new leader, or none.
    LeaderChanged,
    /// All nodes that this one communicates with from now on.
    Contacts(BTreeSet<NodeId>),
    /// A message from the key-value service of a peer.
    Message { from: NodeId, content: Bytes },
    /// A message from another node to a service on this node.
    ServiceMessage { to: ServiceId, from: NodeId, content: Bytes },
    /// See [`Links::poll_round_trip`].
    RoundTrip(base::Duration),
    /// The switch reports that this node is gone.
    Unreachable(NodeId),
    /// The node has another link key on its disk, with this key for secrets.
    Key(alloc::boxed::Box<crypto::SealingKey>),
    /// A message for the node's log.
    Log(Level, &'static str, String),
    /// A line of the Raft trace.
    Trace(String),
    /// The result of a member's removal.
    RemovalEnded(NodeId, Result<(), RemovalError>),
    /// The disk has failed. This is the last output.
    Failed(String),
    /// This node cannot be a member in its current configuration. This is the last output.
    Refused(String),
    /// The node must restart, for this reason. This is the last output.
    Restart(String),
}

/// The replica.
#[derive(Debug)]
pub struct ReplicatedLog {
    config: Config,
    packets: Pool,
    store: Store,
    /// Set while the contents of the disk are being loaded.
    loading: Option<Loading>,
    /// Exists once everything is loaded.
    member: Option<Member>,
    snapshots: Snapshots,
    scrubber: Scrubber,
    started: Instant,
    /// Whether the log is almost full.
    is_log_spared: bool,
    /// Number of bytes of the newest snapshot that the services have received.
    state_read: u64,
    outputs: VecDeque<LogOutput>,
    messages_refused: u64,
    tracing: Tracing,
    same_number: SameNumber,
    comparing: Comparing,
    keys: encryption::Keys,
}

/// The parts that exist only after the disk has been read.
#[derive(Debug)]
pub struct Member {
    /// Consensus.
    pub raft: RaftNode,
    /// The links to other nodes.
    pub links: Links,
    /// Adds and removes members.
    pub members: Members,
    /// Decides whether this start may take part.
    pub admission: Admission,
    /// The version of the contacts for which links were set up.
    linked: Option<members::ContactsVersion>,
    encoder: Encoder,
    leader: Option<NodeId>,
}

impl Member {
    fn note_delay(&mut self, delay: base::Duration, now: Instant) {
        self.raft.note_delay(delay, now);
        self.links.note_delay(delay, now);
    }
}

impl ReplicatedLog {
    /// Creates the log, which starts to read its disk.
    pub fn new(config: Config, store: Store, packets: Pool, started: Instant) -> ReplicatedLog {
        let outputs = VecDeque::new();
        ReplicatedLog {
            config,
            packets,
            store,
            loading: None,
            member: None,
            snapshots: Snapshots::default(),
            scrubber: Scrubber::new(started),
            started,
            is_log_spared: false,
            state_read: 0,
            outputs,
            messages_refused: 0,
            tracing: Tracing::default(),
            same_number: SameNumber::default(),
            comparing: Comparing::default(),
            keys: encryption::Keys::default(),
        }
    }

    /// The node's part in the cluster, once the disk has been read.
    pub fn member(&self) -> Option<&Member> {
        self.member.as_ref()
    }

    /// The node's records on the disk.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Number of malformed messages from peers.
    pub fn messages_refused(&self) -> u64 {
        self.messages_refused
    }

    /// Handles a received frame; returns it if it does not belong to a link.
    pub fn handle_frame(&mut self, frame: Frame, now: Instant) -> Option<Frame> {
        let Some(member) = &mut self.member else { return Some(frame) };
        let disposition = member.links.handle_frame(frame, now);
        if let Disposition::Refused(_) = disposition
            && let Some(peer) = member.links.take_unexpected()
        {
            member.admission.handle_unexpected(peer, now);
        }
        match disposition {
            Disposition::Foreign(frame) => Some(frame),
            Disposition::Refused(FrameError::Superseded) => {
                self.note_superseded();
                None
            }
            Disposition::Refused(FrameError::Twin) => {
                self.note_twins(now);
                None
            }
            Disposition::Taken | Disposition::Refused(_) => None,
        }
    }

    /// Handles the end of a disk request.
    pub fn handle_completion(&mut self, completion: BlockCompletion, now: Instant) {
        let is_flush = completion.operation == Operation::Flush;
        self.store.handle_completion(completion, now);
        // Compaction frees room only once it is durable, and a full log has no later write that would notice.
        if is_flush {
            self.note_room();
        }
    }

    /// See [`RaftNode::note_disk_progress`].
    pub fn note_disk_progress(&mut self, now: Instant) {
        if let Some(member) = &mut self.member {
            member.raft.note_disk_progress(now);
        }
    }

    /// See [`RaftNode::note_delay`] and [`Links::note_delay`].
    pub fn note_delay(&mut self, delay: base::Duration, now: Instant) {
        if let Some(member) = &mut self.member {
            member.note_delay(delay, now);
        }
    }

    /// Handles the deadlines that have passed.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.store.handle_timeout(now);
        self.scrub(now);
        self.give_up_damaged(now);
        if let Some(member) = &mut self.member {
            member.links.handle_timeout(now);
            if let Some(due) = member.raft.poll_timeout().filter(|due| *due <= now) {
                member.note_delay(now.since(due), now);
                member.raft.handle_timeout(now);
            }
            if member.members.poll_timeout(&member.raft).is_some_and(|at| at <= now) {
                member.members.handle_timeout(&mut member.raft, now);
            }
            if member.admission.poll_timeout().is_some_and(|at| at <= now) {
                let has_heard = member.links.counters().received > 0;
                member.admission.handle_timeout(member.raft.promise(), has_heard, now);
            }
        }
    }

    /// Handles a pause of the machine or a jump of its clock. Returns false if it is irrelevant because the
    /// disk has not been read yet.
    pub fn handle_time_jump(&mut self, now: Instant) -> bool {
        if let Some(member) = &mut self.member {
            member.raft.handle_time_jump(now);
        }
        self.member.is_some()
    }

    /// When to call [`Self::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        let member = self.member.as_ref();
        let raft = member.and_then(|member| member.raft.poll_timeout());
        let links = member.and_then(|member| member.links.poll_timeout());
        let members = member.and_then(|member| member.members.poll_timeout(&member.raft));
        let scrub = member.and_then(|_| self.scrubber.poll_timeout());
        let admission = member.and_then(|member| member.admission.poll_timeout());
        Instant::earliest([raft, links, members, admission, self.store.poll_timeout(), scrub])
    }

    /// Starts a linearizable read, whose result is an output with this context.
    ///
    /// # Errors
    /// If no leader is known, or Raft refuses it.
    pub fn read_index(&mut self, context: u64, now: Instant) -> Result<(), ReadError> {
        self.config.probe.get().read_step(Step::ReadAsked, self.config.raft.id, context);
        match &mut self.member {
            Some(member) => member.raft.read_index(context, now),
            None => Err(ReadError::NoLeader),
        }
    }

    /// Asks the leader how far it has committed.
    pub fn probe_leader(&mut self) {
        if let Some(member) = &mut self.member {
            member.raft.probe_leader();
        }
    }

    /// How much of the snapshot on the disk the services have been given.
    pub fn restored_bytes(&self) -> u64 {
        self.state_read
    }

    /// Transfers leadership to `to`, or to the best follower, and returns the target.
    pub fn hand_over(&mut self, to: Option<NodeId>, now: Instant) -> Result<NodeId, TransferError> {
        match &mut self.member {
            Some(member) => member.raft.transfer_leadership(to, now),
            None => Err(TransferError::NotLeader { leader: None }),
        }
    }

    /// Everything up to `index` has been applied.
    pub fn applied(&mut self, index: LogIndex) {
        if let Some(member) = &mut self.member {
            member.raft.handle_applied(index);
        }
    }

    /// The next frame to send. If there is no room for bulk frames, only an urgent one.
    pub fn poll_transmit(
        &mut self,
        has_room_for_bulk: bool,
        now: Instant,
    ) -> Option<(Urgency, Frame)> {
        let links = &mut self.member.as_mut()?.links;
        if has_room_for_bulk { links.poll_transmit(now) } else { links.poll_urgent(now) }
    }

    /// Whether a frame waits for a buffer or for room. Valid after [`ReplicatedLog::poll_transmit`] has
    /// returned `None`.
    pub fn is_starved(&self) -> bool {
        self.member.as_ref().is_some_and(|member| member.links.is_starved())
    }

    /// The next output, after processing everything that happens within the replica.
    pub fn poll_output(&mut self, now: Instant) -> Option<LogOutput> {
        let mut budget = Budget::default();
        loop {
            budget.spend();
            self.trace_step(now);
            if let Some(output) = self.outputs.pop_front() {
                return Some(output);
            }
            if let Some(output) = self.store.poll_output() {
                self.take_from_store(output, now);
                continue;
            }
            let member = self.member.as_mut()?;
            // It comes first: a node that is rejected must not handle another message.
            if let Some(output) = member.admission.poll_output() {
                self.take_from_admission(output, now);
            } else if member.admission.awaits_disk() && self.store.are_notes_durable() {
                member.admission.handle_durable(now);
                self.use_written_key(now);
            } else if let Some(arrival) = member.links.poll_arrival() {
                match arrival {
                    Arrival::Message(message) => self.take_message(message, now),
                    Arrival::Unreachable(peer) => {
                        member.raft.handle_peer_unreachable(peer, now);
                        self.outputs.push_back(LogOutput::Unreachable(peer));
                    }
                }
            } else if let Some(output) = member.raft.poll_output() {
                self.take_from_raft(output, now);
            } else if let Some((peer, mtu)) = member.links.poll_mtu() {
                let text = alloc::format!("the path to node {peer} has an MTU of {mtu}");
                self.outputs.push_back(LogOutput::Log(log::Level::Warn, "net", text));
            } else if let Some(round_trip) = member.links.poll_round_trip(now) {
                member.raft.set_round_trip(round_trip);
                self.outputs.push_back(LogOutput::RoundTrip(round_trip));
            } else if !self.advance_members(now) {
                self.forget_sent();
                self.take_trace();
                return self.outputs.pop_front();
            }
        }
    }

    /// Frees the encoding of the last message, which no further peer needs.
    fn forget_sent(&mut self) {
        if let Some(member) = &mut self.member {
            member.encoder.forget();
        }
    }

    #[inline(never)]
    fn take_from_store(&mut self, output: store::Output, now: Instant) {
        match output {
            store::Output::Request(request) => {
                if request.operation == block::Operation::Flush {
                    self.config.probe.get().flushing();
                }
                self.outputs.push_back(LogOutput::Disk(request));
            }
            store::Output::Recovered(recovered) => self.load(recovered, now),
            store::Output::Persisted(ticket) => {
                self.snapshots.ticket_durable = ticket;
                self.config.probe.get().durable(ticket);
                if let Some(member) = &mut self.member {
                    member.raft.handle_persisted(Ticket(ticket), now);
                    member.admission.note_progress(now);
                }
                self.go_on_installing(now);
            }
            store::Output::Read(id, records) => {
                if !self.load_record(id, &records, now)
                    && !self.take_compared(id, records.first(), now)
                {
                    self.take_records(id, records);
                }
            }
            store::Output::Damaged(damage) => self.take_damage(damage, now),
            store::Output::Repaired(index) => self.note_repaired(index),
            store::Output::NotRepaired(index) => self.note_not_repaired(index, now),
            store::Output::Scrubbed(next) => self.scrubber.note_done(next),
            store::Output::SnapshotStored { meta, offset } => {
                self.snapshot_stored(&meta, offset, now);
            }
            store::Output::SnapshotDurable(meta) => self.snapshot_durable(&meta, now),
            store::Output::SnapshotRead { id, meta, offset, total_bytes, bytes } => {
                self.snapshot_read(id, &meta, offset, total_bytes, bytes);
            }
            store::Output::SnapshotDamaged { id, meta, offset } => {
                self.snapshot_damaged(id, &meta, offset, now);
            }
            store::Output::Failed(failure) => self.fail(alloc::format!("{failure}")),
        }
    }

    fn fail(&mut self, reason: String) {
        self.member = None;
        self.outputs.push_back(LogOutput::Failed(reason));
    }

    #[inline(never)]
    fn take_records(&mut self, id: u64, records: Vec<Record>) {
        let entry = |record: Record| {
            let payload = Payload::from_parts(record.kind, record.payload).ok()?;
            Some(LogEntry { index: record.index, term: record.term, payload })
        };
        let entries: Option<Vec<LogEntry>> = records.into_iter().map(entry).collect();
        match (entries, &mut self.member) {
            (Some(entries), Some(member)) => member.raft.handle_fetched(FetchId(id), entries),
            (Some(_), None) => {}
            (None, _) => self.fail("an entry on the disk has an unknown type".into()),
        }
    }

    /// Checks the invariants of all parts.
    ///
    /// # Panics
    /// If one is violated, which is a bug.
    pub fn check_invariants(&self) {
        self.store.check_invariants();
        if let Some(member) = &self.member {
            member.raft.check_invariants();
            member.links.check_invariants();
        }
    }
}
