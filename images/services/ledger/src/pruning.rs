//! Drops the first blocks of the ledger after a quorum has decided that.
//!
//! A replica that has not computed the prefix itself gets it from a peer, who sends it in place of any block
//! that it has dropped. That is also how a new replica begins, and how one goes on that was away for long.

use alloc::format;
use alloc::sync::Arc;

use base::codec::Codec;
use base::{Duration, Instant, LogIndex, NodeId};
use ledger::{Archived, Exchange, PruneRequest, Pruned};
use log::Level;
use service::Effect;

use crate::LedgerService;
use crate::deciding::UNKNOWN_OUTCOME;
use crate::repair::NO_ROOM;

const ASK_EVERY: Duration = Duration::from_millis(250);
/// Nobody has the prefix if all that have computed it were restarted. Then the owner has to ask again.
const ROUNDS_MAX: usize = 3;

/// The state of the pruning at this node.
#[derive(Debug, Default)]
pub(crate) struct Pruner {
    /// The decision that this node has yet to follow, and how many peers it has asked for the prefix.
    decided: Option<(PruneRequest, usize)>,
    asked: Option<NodeId>,
    pub(crate) due: Option<Instant>,
    /// The log can be compacted when this write is durable.
    pub(crate) ticket: Option<u64>,
}

impl Pruner {
    /// A block has this request.
    pub(crate) fn note_decided(&mut self, request: PruneRequest, now: Instant) {
        if self.decided.as_ref().is_none_or(|(_, asked)| *asked > 0) {
            self.decided = Some((request, 0));
            self.due = Some(now);
        }
    }
}

impl LedgerService {
    /// Goes on after a start, given the last decision in the log.
    pub(crate) fn resume_pruning(&mut self, decided: Option<PruneRequest>, now: Instant) {
        let Some(replica) = &mut self.replica else { return };
        decided.into_iter().for_each(|request| replica.pruner.note_decided(request, now));
        if let Some(pruned) = replica.history.pruned() {
            replica.prover.prune(&pruned.prefix);
            replica.pruner.ticket = Some(0);
            self.free_pruned();
        }
    }

    /// Takes the next step if it is due.
    pub(crate) fn prune_on(&mut self, now: Instant) {
        if self.replica.as_mut().and_then(|it| it.pruner.due.take_if(|due| *due <= now)).is_some() {
            self.follow_decision(now);
        }
    }

    #[cold]
    fn follow_decision(&mut self, now: Instant) -> Option<()> {
        let replica = self.replica.as_mut()?;
        let first = replica.history.catalog.pruned() + 1;
        let (request, asked) = replica.pruner.decided.take().filter(|it| it.0.block >= first)?;
        if let Some(prefix) = replica.survey.as_ref().and_then(|it| it.prefix(request.digest)) {
            let pruned = Pruned { prefix: prefix.clone(), endorsement: request.endorsement };
            return self.adopt(pruned, now);
        }
        let mut peers = self.keyring.nodes();
        peers.retain(|peer| *peer != self.id);
        let peer = *peers.iter().cycle().take(ROUNDS_MAX * peers.len()).nth(asked)?;
        replica.pruner.decided = Some((request, asked + 1));
        replica.pruner.asked = Some(peer);
        replica.pruner.due = Some(now + ASK_EVERY + self.round_trip.times(4));
        self.send(peer, &Exchange::AskBlocks { first, count: 1 });
        Some(())
    }

    /// Takes what a peer has sent in place of blocks, if it was asked for any.
    pub(crate) fn take_pruned(&mut self, from: NodeId, block: u64, record: &[u8], now: Instant) {
        let Some(replica) = &mut self.replica else { return };
        let is_repair = replica.repair.is_waiting_for(from);
        let is_asked = replica.pruner.asked.take_if(|peer| *peer == from).is_some() || is_repair;
        if !is_asked || block <= replica.history.catalog.pruned() {
            return;
        }
        let is_adopted =
            Pruned::from_bytes(record).ok().and_then(|it| self.adopt(it, now)).is_some();
        if let Some(replica) = self.replica.as_mut().filter(|_| is_repair) {
            replica.repair.end_request(is_adopted, now);
        }
    }

    /// Verifies a prefix, and replaces the blocks with it.
    #[cold]
    fn adopt(&mut self, pruned: Pruned, now: Instant) -> Option<()> {
        let replica =
            self.replica.as_ref().filter(|it| it.full.is_none() && it.handover.is_none())?;
        let (block, entries) = (pruned.prefix.block, pruned.prefix.entries);
        let is_ahead = block > replica.ledger.applied().0;
        // Consensus then begins anew, and repeats the votes in memory without waiting for the disk.
        if block <= replica.history.catalog.pruned()
            || is_ahead && self.signed.durable() < self.signed.issued()
        {
            return None;
        }
        pruned.open(&self.membership.founders)?;
        let pruned = Arc::new(pruned);
        self.store_pruned(pruned.clone())?;
        let replica = self.replica.as_mut()?;
        replica.history.prune(&mut replica.ledger, pruned.clone(), &self.membership.founders)?;
        replica.prover.prune(&pruned.prefix);
        replica.prover.note_entries(now);
        replica.survey = None;
        replica.reads.has_news = true;
        replica.repair.wake(now);
        if is_ahead {
            let lost = replica.gateway.forget_in_flight();
            self.outputs.extend(lost.map(|writer| Effect::Respond(writer.id, UNKNOWN_OUTCOME)));
            self.end_epoch(now);
            self.end_polls(now);
        }
        self.restart_verification(now);
        self.log(Level::Info, format!("the entries up to {entries} are pruned"));
        Some(())
    }

    /// Appends the record that replaces the first blocks, if there is room.
    pub(crate) fn store_pruned(&mut self, pruned: Arc<Pruned>) -> Option<()> {
        if self.entries.room() < pruned.to_bytes().len() as u64 {
            self.outputs.push_back(Effect::Exhausted("ledger", NO_ROOM.into()));
            return None;
        }
        self.archive(&Archived::Pruned(pruned)).then_some(())?;
        self.replica.as_mut()?.pruner.ticket = Some(self.entries.issued());
        Some(())
    }

    /// Frees the records of the pruned blocks, once what replaces them is durable.
    pub(crate) fn free_pruned(&mut self) -> Option<()> {
        let replica = self.replica.as_mut()?;
        replica.pruner.ticket.take_if(|ticket| *ticket <= self.entries.durable())?;
        let first = replica.history.catalog.first_needed()?;
        if first > self.entries.store.status().first_index.0 {
            self.entries.store.compact(LogIndex(first)).ok()?;
            replica.history.catalog.forget_before(first);
            // The space is free after the next write, which a full ledger would not make.
            let _ = self.entries.append(alloc::vec::Vec::new());
        }
        Some(())
    }
}
