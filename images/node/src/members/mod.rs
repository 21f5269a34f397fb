//! Cluster membership, as far as it is not part of consensus: how a node joins, how members admit it, and how
//! a member is removed.
//!
//! A node that wants a change sends a request to the leader, directly or through any member, and repeats it
//! until the change appears in its own log. So replies need not be stored, and a lost message only costs a
//! quarter of a second. The leader adds a joining node as a learner, and promotes learners that have caught
//! up to voters.

mod joining;
mod message;
mod removal;
mod storage;

use alloc::collections::{BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::{Instant, LogIndex, NodeId};
use raft::{Change, ChangeError, RaftNode};

use crate::journal::Level;
use crate::settings::Beginning;
use joining::Joining;
use kv::machine::Settings;
pub use message::{Delay, Message, Reason, Request, Verdict, Wish};
use removal::Removal;
pub use removal::RemovalError;
use storage::{Step, Storage};

/// The role of a node in the cluster, as far as it knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// A voter.
    Voter,
    /// It receives the log, and becomes a voter when it has caught up.
    Learner,
    /// It is not a member yet.
    Joining,
    /// It was removed permanently.
    Removed,
    /// The members refuse it, because it has lost state.
    Rejected,
}

impl Standing {
    /// The name in reports.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Standing::Voter => "voter",
            Standing::Learner => "learner",
            Standing::Joining => "joining",
            Standing::Removed => "removed",
            Standing::Rejected => "rejected",
        }
    }
}

/// Outputs of the membership service.
#[derive(Debug)]
pub(crate) enum Output {
    /// Send this message once.
    Send { to: NodeId, message: Message },
    /// Propose these settings for the cluster, as an entry of the log.
    Agree(Settings),
    /// The result of a removal that was requested at this node.
    RemovalEnded { node: NodeId, result: Result<(), RemovalError> },
    /// A message for the node's log.
    Note(Level, String),
    /// This node can never become a member, for this reason.
    Stop(String),
}

/// The membership service; see the module documentation.
#[derive(Debug)]
pub(crate) struct Members {
    id: NodeId,
    /// Set if the node is configured to join.
    joining: Option<Joining>,
    /// A removal that was requested at this node.
    removal: Option<Removal>,
    /// A member has reported that this node was removed. This is only believed while no leader is known.
    is_told_removed: bool,
    /// Whether the removal of this node has been logged.
    is_removal_noted: bool,
    storage: Storage,
    /// The ID of the next request.
    next_number: u64,
    outputs: VecDeque<Output>,
}

impl Members {
    /// `epoch` is the number of starts of this node; it makes request IDs unique across restarts. `storage`
    /// is what this node can store.
    pub(crate) fn new(
        id: NodeId,
        beginning: &Beginning,
        storage: Settings,
        epoch: u64,
        now: Instant,
    ) -> Members {
        let joining = match beginning {
            Beginning::Founds(_) => None,
            Beginning::Joins(member) => Some(Joining::new(id, *member, now)),
        };
        Members {
            id,
            joining,
            removal: None,
            is_told_removed: false,
            is_removal_noted: false,
            storage: Storage::new(id, storage, now),
            next_number: epoch << 32,
            outputs: VecDeque::new(),
        }
    }

    /// The role of this node.
    pub(crate) fn standing(&self, raft: &RaftNode) -> Standing {
        let current = raft.configuration();
        // The remaining members may never tell this node that its removal is committed.
        let seems_removed = self.is_told_removed || current.retired.contains(&self.id);
        let is_final = raft.final_configuration().retired.contains(&self.id);
        if is_final || (seems_removed && raft.leader().is_none()) {
            Standing::Removed
        } else if current.is_voter(self.id) {
            Standing::Voter
        } else if current.learners.contains(&self.id) {
            Standing::Learner
        } else {
            Standing::Joining
        }
    }

    /// Whether this node still has to ask for admission. An uncommitted entry that admits it is not enough:
    /// the leader that wrote it may have failed, and no other node may know of it.
    fn must_ask(&self, raft: &RaftNode) -> bool {
        let is_in = raft.final_configuration().contains(self.id);
        self.joining.is_some() && !is_in && self.standing(raft) != Standing::Removed
    }

    /// A description of why this node is not a member yet.
    pub(crate) fn trouble(&self, raft: &RaftNode) -> Option<String> {
        let joining = self.joining.as_ref()?;
        match self.standing(raft) {
            Standing::Joining => Some(joining.trouble()),
            Standing::Voter | Standing::Learner | Standing::Removed | Standing::Rejected => None,
        }
    }

    /// Nodes that this one communicates with, in addition to the members that consensus knows.
    pub(crate) fn contacts(&self, raft: &RaftNode) -> BTreeSet<NodeId> {
        match &self.joining {
            Some(joining) if self.must_ask(raft) => joining.contacts().clone(),
            Some(_) | None => BTreeSet::new(),
        }
    }

    /// Increases when [`Members::contacts`] may have changed for reasons other than consensus.
    pub(crate) fn contacts_version(&self) -> u64 {
        self.joining.as_ref().map_or(0, Joining::version)
    }

    /// Starts the removal of a member. It is retried for a few seconds; the result is reported as an output.
    ///
    /// # Errors
    /// If the removal cannot be requested from this node.
    pub(crate) fn remove(
        &mut self,
        node: NodeId,
        raft: &mut RaftNode,
        now: Instant,
    ) -> Result<(), RemovalError> {
        if self.removal.is_some() {
            return Err(RemovalError::Busy);
        }
        if !raft.configuration().contains(self.id) {
            return Err(RemovalError::NotAMember);
        }
        self.next_number += 1;
        let number = self.next_number;
        self.removal = Some(Removal::new(node, number, now));
        self.ask(raft, now);
        Ok(())
    }

    /// Handles a message from another node.
    pub(crate) fn handle_message(
        &mut self,
        from: NodeId,
        message: Message,
        raft: &mut RaftNode,
        now: Instant,
    ) {
        match message {
            Message::Ask(request) => self.take_request(from, request, raft),
            Message::Answer { asker, number, verdict, members } if asker == self.id => {
                self.take_answer(from, number, (verdict, members), raft, now);
            }
            Message::Answer { asker, .. } => {
                // The request was forwarded by this node. Its sender is a member, or a node that wants to
                // join.
                if raft.configuration().contains(from) {
                    self.outputs.push_back(Output::Send { to: asker, message });
                }
            }
            Message::Removed => self.is_told_removed |= raft.configuration().contains(from),
            Message::Storage(settings) => self.storage.take(from, settings, now),
        }
    }

    /// Handles a request for a change, which only the leader can decide.
    fn take_request(&mut self, from: NodeId, request: Request, raft: &mut RaftNode) {
        let is_member = |id: NodeId, raft: &RaftNode| raft.configuration().contains(id);
        let is_own = from == request.asker;
        let may_ask = match request.wish {
            Wish::Join(_) => true,
            Wish::Remove(_) => is_member(request.asker, raft),
        };
        if !may_ask || (!is_own && !is_member(from, raft)) {
            return;
        }
        let verdict = match raft.leader() {
            Some(leader) if leader == self.id => decide(request, raft),
            Some(leader) if is_own && leader != from => {
                let message = Message::Ask(request);
                return self.outputs.push_back(Output::Send { to: leader, message });
            }
            Some(_) | None => Verdict::NotYet(Delay::NoLeader),
        };
        let Request { asker, number, .. } = request;
        let members = raft.configuration().members().collect();
        let message = Message::Answer { asker, number, verdict, members };
        self.outputs.push_back(Output::Send { to: from, message });
    }

    fn take_answer(
        &mut self,
        from: NodeId,
        number: u64,
        (verdict, members): (Verdict, Vec<NodeId>),
        raft: &RaftNode,
        now: Instant,
    ) {
        if let Some(removal) = self.removal.take_if(|removal| removal.number() == number) {
            return match removal.take_verdict(verdict) {
                Ok(removal) => self.removal = Some(removal),
                Err((node, error)) => {
                    self.outputs.push_back(Output::RemovalEnded { node, result: Err(error) });
                }
            };
        }
        let is_outside = self.standing(raft) == Standing::Joining;
        let (must_ask, has_log) = (self.must_ask(raft), raft.last_index() > LogIndex(0));
        let Some(joining) = self.joining.as_mut().filter(|_| must_ask) else { return };
        if !joining.contacts().contains(&from) || joining.number() != number {
            return;
        }
        match verdict {
            // The reply is outdated: the leader has admitted this node and sent it a log in the meantime.
            Verdict::Refused(Reason::InUse) if has_log => {}
            Verdict::Refused(Reason::Retired) if has_log => self.is_told_removed = true,
            Verdict::Refused(Reason::Retired) => {
                let text = format!("node {} cannot join: {}", self.id, Reason::Retired);
                self.outputs.push_back(Output::Stop(text));
            }
            verdict => {
                let news = joining.take_verdict(from, verdict, members, now);
                if let Some(text) = news.filter(|_| is_outside) {
                    self.outputs.push_back(Output::Note(Level::Warn, text));
                }
            }
        }
    }

    /// Tells a removed node, which behaves as if it were still a member, that it was removed.
    pub(crate) fn tell_removed(&mut self, to: NodeId) {
        self.outputs.push_back(Output::Send { to, message: Message::Removed });
    }

    /// Called when the deadline of [`Members::poll_timeout`] has passed.
    pub(crate) fn handle_timeout(&mut self, raft: &mut RaftNode, now: Instant) {
        self.ask(raft, now);
    }

    /// When to call [`Members::handle_timeout`].
    pub(crate) fn poll_timeout(&self, raft: &RaftNode) -> Option<Instant> {
        let joining = self.joining.as_ref().map(Joining::ask_at);
        let joining = joining.filter(|_| self.must_ask(raft));
        let removal = self.removal.as_ref().map(Removal::due);
        Instant::earliest([joining, removal, self.storage.poll_timeout()])
    }

    /// Sends requests that are due, and gives up on those that have timed out.
    fn ask(&mut self, raft: &mut RaftNode, now: Instant) {
        if let Some(removal) = self.removal.take() {
            self.pursue(removal, raft, now);
        }
        let must_ask = self.must_ask(raft);
        let Some(joining) = self.joining.as_mut().filter(|_| must_ask) else { return };
        if now < joining.ask_at() {
            return;
        }
        self.next_number += 1;
        let number = self.next_number;
        joining.learn_of(raft.configuration().members());
        let (to, news) = joining.ask(number, now);
        let wish = Wish::Join(raft.last_index());
        let message = Message::Ask(Request { asker: self.id, number, wish });
        self.outputs.push_back(Output::Send { to, message });
        if let Some(text) = news {
            self.outputs.push_back(Output::Note(Level::Warn, text));
        }
    }

    fn pursue(&mut self, mut removal: Removal, raft: &mut RaftNode, now: Instant) {
        let node = removal.node();
        if raft.final_configuration().retired.contains(&node) {
            return self.outputs.push_back(Output::RemovalEnded { node, result: Ok(()) });
        }
        if removal.is_late(now) {
            let result = Err(removal.late());
            return self.outputs.push_back(Output::RemovalEnded { node, result });
        }
        if now < removal.ask_at() {
            self.removal = Some(removal);
            return;
        }
        removal.note_asked(now);
        let request =
            Request { asker: self.id, number: removal.number(), wish: Wish::Remove(node) };
        let verdict = match raft.leader() {
            Some(leader) if leader == self.id => decide(request, raft),
            Some(to) => {
                self.outputs.push_back(Output::Send { to, message: Message::Ask(request) });
                self.removal = Some(removal);
                return;
            }
            None => Verdict::NotYet(Delay::NoLeader),
        };
        match removal.take_verdict(verdict) {
            Ok(removal) => self.removal = Some(removal),
            Err((node, error)) => {
                self.outputs.push_back(Output::RemovalEnded { node, result: Err(error) });
            }
        }
    }

    /// Reacts to the state of consensus: learners may have caught up, a removal may have been committed, and
    /// this node may have been admitted or removed.
    pub(crate) fn look(&mut self, raft: &mut RaftNode, now: Instant) {
        while let Some(step) = self.storage.step(raft, now) {
            self.outputs.push_back(match step {
                Step::Tell(to, own) => Output::Send { to, message: Message::Storage(own) },
                Step::Agree(settings) => Output::Agree(settings),
            });
        }
        if let Some(learner) = raft.promotable(now) {
            // This should succeed. If not, it is retried after further input.
            let _ = raft.change_membership(&[Change::Promote(learner)]);
        }
        if let Some(node) = self.removal.as_ref().map(Removal::node)
            && raft.final_configuration().retired.contains(&node)
        {
            self.removal = None;
            self.outputs.push_back(Output::RemovalEnded { node, result: Ok(()) });
        }
        if !self.is_removal_noted && self.standing(raft) == Standing::Removed {
            self.is_removal_noted = true;
            let text = "this node was removed from the cluster";
            self.outputs.push_back(Output::Note(Level::Warn, text.into()));
        }
    }

    /// Sets the storage settings that the cluster has agreed on, as far as this node has applied the log.
    pub(crate) fn set_agreed(&mut self, settings: Settings) {
        self.storage.set_agreed(settings);
    }

    /// The next output.
    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }
}

/// The leader's decision about a request.
fn decide(request: Request, raft: &mut RaftNode) -> Verdict {
    let result = match request.wish {
        Wish::Join(last) => decide_join(request.asker, last, raft),
        Wish::Remove(node) => decide_removal(node, raft),
    };
    result.err().unwrap_or(Verdict::Accepted)
}

fn decide_join(node: NodeId, last: LogIndex, raft: &mut RaftNode) -> Result<(), Verdict> {
    let current = raft.configuration();
    if raft.final_configuration().retired.contains(&node) {
        return Err(Verdict::Refused(Reason::Retired));
    }
    // The member has a non-empty log, but this node reports an empty one. So they are two different nodes, or
    // the node has lost its disk.
    let has_log = current.is_voter(node) || raft.match_index(node) > Some(LogIndex(0));
    match current.contains(node) {
        true if last == LogIndex(0) && has_log => Err(Verdict::Refused(Reason::InUse)),
        true => Ok(()),
        false => change(Change::AddLearner(node), raft),
    }
}

fn decide_removal(node: NodeId, raft: &mut RaftNode) -> Result<(), Verdict> {
    if raft.configuration().retired.contains(&node) {
        return Ok(());
    }
    change(Change::Remove(node), raft)
}

fn change(change: Change, raft: &mut RaftNode) -> Result<(), Verdict> {
    let error = match raft.change_membership(&[change]) {
        Ok(_) => return Ok(()),
        Err(error) => error,
    };
    Err(match error {
        ChangeError::NotLeader { .. } => Verdict::NotYet(Delay::NoLeader),
        ChangeError::Transferring { .. } | ChangeError::TooEarly => {
            Verdict::NotYet(Delay::LeaderBusy)
        }
        ChangeError::InProgress
        | ChangeError::Nothing
        | ChangeError::NotCaughtUp(_)
        | ChangeError::AlreadyMember(_) => Verdict::NotYet(Delay::OtherChange),
        ChangeError::Unknown(_) => Verdict::Refused(Reason::Unknown),
        ChangeError::UsedBefore(_) => Verdict::Refused(Reason::Retired),
        ChangeError::LastVoter => Verdict::Refused(Reason::LastVoter),
        ChangeError::TooMany => Verdict::Refused(Reason::Full),
    })
}

#[cfg(test)]
mod tests;
