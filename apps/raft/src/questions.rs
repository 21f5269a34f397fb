//! Read index requests of a follower to its leader. All reads that arrive while a request is pending share
//! the next one.
//!
//! The ID of a request is that of its first read, which was never used before. So a delayed answer is never
//! mistaken for that to another request (pitfall 24).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::limits::{READ_CONFIRM_WITHIN_MS, READS_WAITING_MAX};
use base::{Duration, Instant, LogIndex, NodeId};

use crate::errors::ReadError;
use crate::message::Message;
use crate::node::RaftNode;
use crate::output::Output;

/// Reads that share a request to the leader.
#[derive(Clone, Debug)]
struct Batch {
    /// The ID of the first read.
    context: u64,
    reads: Vec<u64>,
    asked: Instant,
}

/// Pending reads of a follower's caller.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingReads {
    /// Reads that are not part of a request yet.
    waiting: Vec<u64>,
    /// Pending requests, in the order in which they were sent.
    batches: VecDeque<Batch>,
}

impl PendingReads {
    fn len(&self) -> usize {
        self.waiting.len() + self.batches.iter().map(|batch| batch.reads.len()).sum::<usize>()
    }

    /// Removes and returns all reads, in the order in which they arrived.
    pub(crate) fn take(&mut self) -> Vec<u64> {
        let mut reads: Vec<u64> = self.batches.drain(..).flat_map(|batch| batch.reads).collect();
        reads.append(&mut self.waiting);
        reads
    }
}

impl RaftNode {
    pub(crate) fn wait_for_leader(&mut self, context: u64) -> Result<(), ReadError> {
        if self.reads.len() >= READS_WAITING_MAX {
            return Err(ReadError::Busy);
        }
        self.reads.waiting.push(context);
        Ok(())
    }

    /// A request that is not answered in this time may be lost, and the next one does not wait for it.
    fn question_due(&self) -> Option<Instant> {
        let newest = self.reads.batches.back()?;
        Some(newest.asked + self.config.heartbeat)
    }

    /// Sends a request for all waiting reads to the leader, unless one is pending.
    pub(crate) fn prepare_questions(&mut self, leader: NodeId) {
        let Some(&context) = self.reads.waiting.first() else { return };
        let is_under_way = self.question_due().is_some_and(|due| self.now < due);
        if is_under_way {
            return;
        }
        let reads = core::mem::take(&mut self.reads.waiting);
        self.reads.batches.push_back(Batch { context, reads, asked: self.now });
        self.send(leader, Message::ReadIndex { term: self.hard_state.term, context });
    }

    /// A request takes one round trip, and up to two more for the leader's rounds of heartbeats.
    fn question_timeout(&self) -> Duration {
        Duration::from_millis(READ_CONFIRM_WITHIN_MS) + self.round_trip.times(4)
    }

    /// When the next request must be sent, or a pending one times out.
    pub(crate) fn questions_due(&self) -> Option<Instant> {
        let timeout = self.question_timeout();
        let given_up = self.reads.batches.front().map(|oldest| oldest.asked + timeout);
        let next = self.question_due().filter(|_| !self.reads.waiting.is_empty());
        given_up.into_iter().chain(next).min()
    }

    /// Fails the requests that were not answered in time.
    pub(crate) fn expire_questions(&mut self, now: Instant) {
        let timeout = self.question_timeout();
        let is_old = |batch: &mut Batch| now.since(batch.asked) >= timeout;
        while let Some(batch) = self.reads.batches.pop_front_if(is_old) {
            let failed = batch.reads.into_iter().map(|context| Output::ReadFailed { context });
            self.outputs.extend(failed);
        }
    }

    pub(crate) fn handle_read_index_reply(&mut self, context: u64, index: Option<LogIndex>) {
        // Answers to requests that were answered already, or timed out, are ignored.
        let asked = self.reads.batches.iter().position(|batch| batch.context == context);
        let Some(batch) = asked.and_then(|position| self.reads.batches.remove(position)) else {
            return;
        };
        for context in batch.reads {
            self.outputs.push_back(match index {
                Some(index) => Output::ReadReady { context, index },
                None => Output::ReadFailed { context },
            });
        }
    }
}
