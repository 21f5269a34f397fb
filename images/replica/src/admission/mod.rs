//! Admission: a node that has lost state must never vote, so each start is checked before it takes part.
//!
//! Every member keeps a [`Record`] of each peer on its disk: the peer's latest start, and what it has voted
//! for, acknowledged and signed (`recording`). Every disk keeps a [`History`] of its own starts, and of what
//! each of them has found. A node that starts is muted, and shows its history to all members (`hello`).
//! One whose record is not contained in it rejects the node, which notes that on its disk and stays muted for
//! ever. Otherwise it takes part when all members have answered, or when it has waited long enough for those
//! that do not. Each member ignores a start that it has not checked itself, so these still get their say.
//!
//! A founder with an empty disk may have to wait for more than that (`founding`).

mod evidence;
mod founding;
mod hello;
mod message;
mod notes;
mod recording;
#[cfg(test)]
mod tests;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use base::{Duration, Instant, NodeId};
use net::links::Life;
use raft::{Configuration, Promise};

use evidence::UNREADABLE;
pub use evidence::{History, Record, STARTS_MAX, first_start_of_next_generation};
use founding::FoundingStage;
pub use founding::{Founding, Unfounded};
use hello::HELLO_INTERVAL;
pub use message::{Fingerprint, Hello, Message};
pub use notes::{PeerProgress, Verdict};

/// How long a start usually waits for members that do not answer.
pub const ADMISSION_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a start may take part in consensus.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AdmissionState {
    /// The start waits for the answers of the members.
    Pending,
    /// The start may take part.
    Granted,
    /// The disk is rejected, and no start from it may ever take part.
    Denied,
}

/// Outputs of the admission service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Output {
    /// Send this message.
    Send { to: NodeId, message: Message },
    /// Write these notes by `deadline`, and then call [`Admission::handle_durable`].
    Keep { notes: Vec<u8>, deadline: Instant },
    /// Accept frames only from this start of the peer; without a `life`, from any start.
    Expect { peer: NodeId, life: Option<Life> },
    /// Whether this start may take part has changed.
    AdmissionState(AdmissionState),
    /// An error for the node's log.
    Error(String),
    /// The node must stop for this reason, which is durable.
    Stop(Verdict),
}

/// How far this start has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// The start waits for the length of the signature log.
    Reading,
    /// The start is being added to the history on the disk. No peer may have a record of it before that.
    Writing,
    /// The start is on the disk, so it sends and answers hellos.
    Known,
}

/// A node that this one communicates with.
#[derive(Clone, Copy, Debug, Default)]
struct Contact {
    /// Whether this start waits for the contact's answer.
    is_member: bool,
    /// Whether the contact has accepted a hello of this start.
    has_answered: bool,
    /// The contact's last start that was greeted in return.
    greeted_back: Option<Life>,
    /// What the contact was last told about this node.
    told: Option<Record>,
    /// The contact's last start that was rejected here.
    rejected: Option<Life>,
    /// Whether the contact has said that it waits for the founding.
    is_unfounded: bool,
}

/// The admission service.
#[derive(Debug)]
pub struct Admission {
    /// What the disk has, or will have after the next write.
    notes: PeerProgress,
    /// This start, and how far it has come.
    own: Record,
    stage: Stage,
    founding: FoundingStage,
    /// Invariant: `Denied` if, and only if, the notes have a verdict.
    state: AdmissionState,
    contacts: BTreeMap<NodeId, Contact>,
    /// Rounds of hellos without news after which silent members count as unreachable. They are counted
    /// rather than timed, so that a pause of the machine does not use them up.
    admission_timeout: u64,
    /// The rounds that remain of `admission_timeout`; `None` until another node was heard.
    rounds_left: Option<u64>,
    /// When the next round of hellos is due.
    hello_at: Option<Instant>,
    hello_interval: Duration,
    /// When to tell the next peer of this node's progress, and to write changed records.
    record_at: Option<Instant>,
    /// The peer that was told last. Peers take turns in the order of their numbers.
    last_told: Option<NodeId>,
    /// Whether the notes have changed since they were last passed to the store.
    are_records_changed: bool,
    /// Whether something waits for the notes to be durable.
    awaits_disk: bool,
    rejections: u64,
    outputs: VecDeque<Output>,
}

impl Admission {
    /// The service of a start that has found these notes and this promise on its disk. It waits for silent
    /// members for `admission_timeout`. [`Admission::handle_signed`] must follow.
    pub(crate) fn new(
        notes: PeerProgress,
        life: Life,
        found: Promise,
        admission_timeout: Duration,
    ) -> Admission {
        let state =
            if notes.verdict.is_some() { AdmissionState::Denied } else { AdmissionState::Pending };
        let mut admission = Admission {
            notes,
            own: Record { life, raft: found, signed: 0 },
            stage: Stage::Reading,
            founding: FoundingStage::Exempt,
            state,
            contacts: BTreeMap::new(),
            admission_timeout: admission_timeout.as_millis().div_ceil(HELLO_INTERVAL.as_millis()),
            rounds_left: None,
            hello_at: None,
            hello_interval: HELLO_INTERVAL,
            record_at: None,
            last_told: None,
            are_records_changed: false,
            awaits_disk: false,
            rejections: 0,
            outputs: VecDeque::from([Output::AdmissionState(state)]),
        };
        if let Some(verdict @ Verdict::Lost { .. }) = admission.notes.verdict {
            admission.outputs.push_back(Output::Error(alloc::format!("{verdict}")));
        }
        admission.expect_all();
        admission
    }

    /// The node has this many durable records of what it has signed; `None` if it cannot sign. The
    /// first call tells what this start has found.
    pub(crate) fn handle_signed(&mut self, signed: Option<u64>, now: Instant) {
        if self.stage == Stage::Reading {
            let start = Record { signed: signed.unwrap_or(UNREADABLE), ..self.own };
            self.notes.history.push(start);
            self.own = Record::of_start(start);
            self.stage = Stage::Writing;
            self.keep_now(now);
        } else if let Some(signed) = signed {
            self.own.signed = signed;
            self.note_progress(now);
        }
    }

    /// Whether [`Admission::handle_durable`] is awaited. Valid when there are no more outputs.
    pub(crate) fn awaits_disk(&self) -> bool {
        self.awaits_disk
    }

    /// The latest notes are durable.
    pub(crate) fn handle_durable(&mut self, now: Instant) {
        self.awaits_disk = false;
        if let Some(verdict @ Verdict::Diverged(_)) = self.notes.verdict {
            self.outputs.push_back(Output::Stop(verdict));
        } else if self.stage == Stage::Writing {
            self.stage = Stage::Known;
            self.send_hellos(false, now);
        }
    }

    /// These are the other nodes that this one communicates with, and the members as far as it knows.
    pub(crate) fn set_contacts(
        &mut self,
        contacts: &BTreeSet<NodeId>,
        members: &Configuration,
        now: Instant,
    ) {
        self.contacts.retain(|id, _| contacts.contains(id));
        for id in contacts {
            self.contacts.entry(*id).or_default().is_member = members.contains(*id);
        }
        self.forget_removed(members);
        self.schedule_hellos(now);
    }

    /// The cluster has left the first release behind for good.
    pub(crate) fn set_strict(&mut self, now: Instant) {
        if !core::mem::replace(&mut self.notes.is_strict, true) {
            self.expect_all();
            self.are_records_changed = true;
            self.note_progress(now);
        }
    }

    /// Handles a message. The caller must handle the messages that compare entries.
    pub(crate) fn handle_message(&mut self, from: NodeId, message: Message, now: Instant) {
        match message {
            _ if self.stage != Stage::Known => {}
            Message::Hello(hello) => self.take_hello(from, &hello, now),
            Message::Rejection { to, record } if to == self.own.life => {
                self.take_rejection(from, record, now);
            }
            Message::Progress(record) => self.take_progress(from, record, now),
            Message::Unfounded(life) => self.take_unfounded(from, life),
            Message::Founded(life) => self.take_founded(life, now),
            Message::Rejection { .. } | Message::Assumed(_) | Message::Differs(_) => {}
        }
    }

    /// Rejects this node's disk for good, unless it is already.
    pub(crate) fn condemn(&mut self, verdict: Verdict, now: Instant) {
        if self.notes.verdict.is_some() {
            return;
        }
        self.notes.verdict = Some(verdict);
        self.state = AdmissionState::Denied;
        self.outputs.push_back(Output::AdmissionState(AdmissionState::Denied));
        self.keep_now(now);
        if let Verdict::Lost { .. } = verdict {
            self.outputs.push_back(Output::Error(alloc::format!("{verdict}")));
            // All members get the evidence, so that they reject another copy of the same disk as well.
            self.contacts.values_mut().for_each(|contact| contact.has_answered = false);
            self.send_hellos(false, now);
        }
    }

    /// Handles deadlines. `promise` is what Raft has made durable; `has_heard` is whether any frame of
    /// another node has arrived in this start.
    pub(crate) fn handle_timeout(&mut self, promise: Promise, has_heard: bool, now: Instant) {
        if self.hello_at.is_some_and(|at| at <= now) {
            self.send_hellos(has_heard, now);
        }
        if self.record_at.is_some_and(|at| at <= now) {
            self.own.raft = self.own.raft.join(promise);
            self.record(now);
        }
    }

    /// When to call [`Admission::handle_timeout`].
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        Instant::earliest([self.hello_at, self.record_at])
    }

    /// The next output.
    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Whether this start may take part.
    pub fn state(&self) -> AdmissionState {
        self.state
    }

    /// Why this node is rejected, if it is.
    pub fn verdict(&self) -> Option<Verdict> {
        self.notes.verdict
    }

    /// The members that have not answered this start.
    pub fn silent(&self) -> impl Iterator<Item = NodeId> {
        let is_silent = |contact: &Contact| contact.is_member && !contact.has_answered;
        self.contacts.iter().filter(move |(_, contact)| is_silent(contact)).map(|(id, _)| *id)
    }

    /// Whether the peer is known to understand the messages of this service.
    pub(crate) fn is_understood_by(&self, peer: NodeId) -> bool {
        self.notes.is_strict && self.notes.records.contains_key(&peer)
    }

    /// Number of starts of other nodes that were found to have lost state.
    pub fn rejections(&self) -> u64 {
        self.rejections
    }

    /// By how much all intervals are stretched. Each member has a message for every other one, so a large
    /// cluster would be busy with little else.
    fn pace(&self) -> u64 {
        const MEMBERS_AT_FULL_PACE: usize = 8;
        self.contacts.len().div_ceil(MEMBERS_AT_FULL_PACE).max(1) as u64
    }

    fn keep_now(&mut self, now: Instant) {
        self.awaits_disk = true;
        self.are_records_changed = false;
        self.outputs.push_back(Output::Keep { notes: self.notes.encode(), deadline: now });
    }

    fn expect_all(&mut self) {
        for (id, record) in self.notes.records.iter().filter(|_| self.notes.is_strict) {
            self.outputs.push_back(Output::Expect { peer: *id, life: Some(record.life) });
        }
    }
}
