//! Founding: empty disks must not begin a second history under the identity of a cluster that exists.
//!
//! Only a member with a record can reject an empty disk, and that member may be off. So a founder that has
//! never taken part can be made to wait without a time limit. It says so to the other founders, and its wait
//! ends in one of two ways:
//!
//! - All other founders say the same, so none of them has any data. Members that have joined later may have
//!   some, which only the operator knows. So the operator's command can be required as well.
//! - A member that is past the founding has checked this start, and vouches for it.

use alloc::vec::Vec;
use core::fmt;

use base::{Instant, NodeId, Term};
use net::links::Life;

use super::{Admission, AdmissionState, Message, Output, Stage};

/// What it takes to found a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Founding {
    /// A majority of the founders runs. This is safe if empty disks are only formatted at the first start.
    Majority,
    /// All founders run, and have empty disks.
    Unanimous,
    /// All founders run and have empty disks, and an operator gives the command.
    OnCommand,
}

/// Why a founder with an empty disk does not take part yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Unfounded {
    /// These founders have not said that their disks are empty too. Invariant: there is at least one.
    Awaits(Vec<NodeId>),
    /// Only the operator's command is missing.
    Ready,
}

impl fmt::Display for Unfounded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unfounded::Awaits(nodes) => {
                let plural = if nodes.len() > 1 { "s" } else { "" };
                write!(f, "its disk is empty, so it waits for node{plural}")?;
                for (place, node) in nodes.iter().enumerate() {
                    write!(f, "{} {node}", if place > 0 { "," } else { "" })?;
                }
                f.write_str(". A cluster only begins when all its first nodes run with empty disks")
            }
            Unfounded::Ready => f.write_str(
                "all first nodes have empty disks. If this cluster has never run, give the shell command \
                 'raft found'. Otherwise that would create a second, empty cluster with the same identity",
            ),
        }
    }
}

/// How far this start has come with the founding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FoundingStage {
    /// The start does not have to wait for the founding.
    Exempt,
    /// The start waits for the other founders, and perhaps for the command.
    Waiting { needs_command: bool },
    /// The start has waited, and the cluster is founded.
    Founded,
}

impl Admission {
    /// Makes this start wait for the founding, if the rule says so and the disk has never taken part.
    #[must_use]
    pub(crate) fn with_founding(mut self, rule: Founding) -> Admission {
        let is_new = self.own.raft.term == Term(0) && self.state == AdmissionState::Pending;
        if is_new && rule != Founding::Majority {
            self.founding = FoundingStage::Waiting { needs_command: rule == Founding::OnCommand };
        }
        self
    }

    /// Why this start waits for the founding, if it does.
    pub fn unfounded(&self) -> Option<Unfounded> {
        if !self.awaits_founding() {
            return None;
        }
        let missing = self.contacts.iter().filter(|(_, it)| it.is_member && !it.is_unfounded);
        let missing = Vec::from_iter(missing.map(|(id, _)| *id));
        Some(if missing.is_empty() { Unfounded::Ready } else { Unfounded::Awaits(missing) })
    }

    /// The operator's command. It does nothing if the cluster is founded already.
    ///
    /// # Errors
    /// If other founders are missing. The command is not remembered then.
    pub(crate) fn found(&mut self, now: Instant) -> Result<(), Unfounded> {
        match self.unfounded() {
            Some(Unfounded::Ready) => self.finish_founding(now),
            Some(missing) => return Err(missing),
            None => {}
        }
        Ok(())
    }

    pub(super) fn awaits_founding(&self) -> bool {
        matches!(self.founding, FoundingStage::Waiting { .. })
            && self.state == AdmissionState::Pending
    }

    /// Tells the other founders that this start waits, unless it need not any longer.
    pub(super) fn pursue_founding(&mut self, now: Instant) {
        if self.founding == (FoundingStage::Waiting { needs_command: false })
            && self.unfounded() == Some(Unfounded::Ready)
        {
            return self.finish_founding(now);
        }
        for (id, _) in self.contacts.iter().filter(|(_, contact)| contact.is_member) {
            self.outputs
                .push_back(Output::Send { to: *id, message: Message::Unfounded(self.own.life) });
        }
    }

    /// A start of a peer waits for the founding. It only counts if this node has accepted its hello.
    pub(super) fn take_unfounded(&mut self, from: NodeId, life: Life) {
        let is_accepted = self.notes.records.get(&from).is_some_and(|record| record.life == life);
        let is_founded = self.founding == FoundingStage::Founded || self.own.raft.term > Term(0);
        let awaits_founding = self.awaits_founding();
        // A removed founder is no member. Several of them would be a majority of the members that they know.
        let Some(contact) = self.contacts.get_mut(&from).filter(|it| it.is_member && is_accepted)
        else {
            return;
        };
        if awaits_founding {
            contact.is_unfounded = true;
        } else if is_founded && self.state == AdmissionState::Granted {
            self.outputs.push_back(Output::Send { to: from, message: Message::Founded(life) });
        }
    }

    /// A member vouches for a start of this node.
    pub(super) fn take_founded(&mut self, life: Life, now: Instant) {
        if life == self.own.life && self.awaits_founding() {
            self.finish_founding(now);
        }
    }

    fn finish_founding(&mut self, now: Instant) {
        self.founding = FoundingStage::Founded;
        if self.stage == Stage::Known {
            self.decide(now);
        }
    }
}
