//! Dispatches the messages of other replicas that are not part of consensus, and sends them blocks.

use alloc::vec::Vec;

use base::{Instant, NodeId, limits};
use ledger::Exchange;
use service::{Delivery, Effect};
use store::Record;

use crate::LedgerService;
use crate::reading::{Query, Read, Requester};
use crate::storage::Purpose;

impl LedgerService {
    pub(crate) fn send(&mut self, to: NodeId, message: &Exchange) {
        self.outputs.push_back(Effect::Send(to, Delivery::Prompt, message.encode()));
    }

    pub(crate) fn handle_exchange(&mut self, from: NodeId, message: Exchange, now: Instant) {
        let Some(replica) = &mut self.replica else { return };
        let needs_disk = matches!(message, Exchange::AskEntry { .. } | Exchange::AskBlocks { .. });
        if needs_disk && !replica.bft.may_answer(from, now) {
            return;
        }
        match message {
            Exchange::AskEntry { number, position, with_proof } => {
                let (requester, query) =
                    (Requester::Node(from, number), Query::Entry { position, with_proof });
                self.attempt(Read { requester, query, deadline: now, round: u64::MAX }, now);
            }
            Exchange::Entry { .. } => {}
            Exchange::AskBlocks { first, count } => self.read_blocks(from, first, count),
            Exchange::Blocks { first, blocks } => self.take_blocks(from, first, &blocks, now),
            Exchange::AskFrontier { round } => {
                if let Some(block) = self.frontier() {
                    self.send(from, &Exchange::Frontier { round, block });
                }
            }
            Exchange::Frontier { round, block } => replica.reads.note_frontier(from, round, block),
        }
    }

    /// Each peer has one read at a time.
    fn read_blocks(&mut self, peer: NodeId, first: u64, count: u8) {
        let Some(replica) = &self.replica else { return };
        let is_its = |purpose: &Purpose| matches!(purpose, Purpose::Blocks(to, _) if *to == peer);
        let is_free = !self.purposes.values().any(is_its);
        let count = u64::from(count.clamp(1, limits::LEDGER_FETCH_MAX_BLOCKS));
        let found = replica.history.catalog.find(first).filter(|_| is_free);
        let records = found.map(|it| it.start..it.end.min(it.start + count));
        if !records.is_some_and(|it| self.read_entries(it, Purpose::Blocks(peer, first))) {
            self.send_blocks(peer, first, Vec::new());
        }
    }

    pub(crate) fn send_blocks(&mut self, peer: NodeId, first: u64, records: Vec<Record>) {
        let blocks = records.into_iter().map(|record| record.payload).collect();
        self.send(peer, &Exchange::Blocks { first, blocks });
    }
}
