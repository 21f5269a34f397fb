//! Abstention: a replica whose signing record is damaged does not know what it has signed.
//!
//! Its earlier messages may still be in flight, so anything that it signs now could contradict them, which
//! would make it Byzantine. So it signs nothing, follows the decisions of the others, and asks a quorum for
//! the position of the group. It has only voted on sequence numbers in the window above a checkpoint of its
//! own. That checkpoint was executed by a quorum, so one honest replica in every quorum can prove a position
//! at least as late. If B is the latest number that was proven to it, it has not voted beyond B + L. And it
//! has moved to a view only after a quorum had left, or entered, the previous one: so it is at most one view
//! ahead of the latest view that a quorum reports.
//!
//! It signs again when the stable checkpoint is past B + L, in a view that it cannot have left: the current
//! one if the record of views is intact, otherwise one after the bound, for which it may have to wait for a
//! view change. Until then it counts as one of the f faulty replicas. A Byzantine replica that reports a late
//! view prolongs the wait, but cannot make it sign too early.

use alloc::sync::Arc;

use base::LiteMap;

use crate::certificate::QuorumCertificate;
use crate::message::Message;
use crate::numbers::{PhaseState, Sequence, ViewNumber};
use crate::output::Event;
use crate::state::BftNode;

/// Bounds on what this replica may have signed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Abstention {
    /// The latest view that it moved to, if the record of that is intact.
    pub(crate) view: Option<ViewNumber>,
    /// The positions reported by the others: their view, and the latest sequence number that they proved.
    pub(crate) heard: LiteMap<usize, (ViewNumber, Sequence)>,
}

impl Abstention {
    /// The first view in which it may sign, and the last number that it may have signed: known once a quorum
    /// has reported.
    fn bounds(&self, quorum: usize, window: u64) -> Option<(ViewNumber, Sequence)> {
        if self.heard.len() < quorum {
            return None;
        }
        let proven = self.heard.values().map(|(_, sequence)| *sequence).max()?;
        let spoken_of = self.heard.values().map(|(view, _)| *view).max()?;
        // It may have moved to the view after that, and must not vote before the next one.
        let view = self.view.unwrap_or(spoken_of.next().next());
        Some((view, proven.plus(window)))
    }
}

impl BftNode {
    /// Whether this replica may sign anything, which is the case if its signing record is intact.
    pub(crate) fn may_sign(&self) -> bool {
        self.abstention.is_none()
    }

    pub(crate) fn abstain(&mut self, view: Option<ViewNumber>) {
        self.abstention = Some(Abstention { view, ..Abstention::default() });
        self.note(Event::Abstaining);
    }

    pub(crate) fn ask_positions(&mut self) {
        let quorum = self.quorum();
        if self.abstention.as_ref().is_some_and(|abstention| abstention.heard.len() < quorum) {
            self.send_to_others(&Message::AskPosition);
        }
    }

    pub(crate) fn handle_ask_position(&mut self, from: usize) {
        if !self.guard.may_answer(from) {
            return;
        }
        let decided = self.log.certificate(self.executed).filter(|_| self.executed.0 > 0);
        let certificate = decided.or(self.stable.as_ref()).cloned();
        self.send(from, Message::Position { view: self.view, certificate });
        // It does not know the start of its window either.
        if let Some(stable) = self.stable.clone() {
            self.send(from, Message::Certificate(stable));
        }
    }

    pub(crate) fn handle_position(
        &mut self,
        from: usize,
        view: ViewNumber,
        certificate: Option<Arc<QuorumCertificate>>,
    ) {
        if self.abstention.is_none() {
            return;
        }
        let sequence = match certificate {
            None => self.config.base,
            Some(proof) => {
                let is_settled =
                    proof.phase == PhaseState::Checkpoint || proof.is_decision(self.config.quorums);
                if !is_settled || !self.is_proven(from, &proof) {
                    return;
                }
                proof.sequence
            }
        };
        if let Some(abstention) = &mut self.abstention {
            abstention.heard.insert(from, (view, sequence));
        }
        self.consider_signing();
    }

    /// Resumes signing when nothing can contradict what it may have signed.
    pub(crate) fn consider_signing(&mut self) {
        let Some(abstention) = &self.abstention else { return };
        let Some((view, sequence)) = abstention.bounds(self.quorum(), self.config.window) else {
            return;
        };
        let low = self.log.low();
        if low >= sequence && self.view >= view && self.is_active() {
            self.abstention = None;
            self.note(Event::SigningAgain { sequence: low });
        }
    }
}
