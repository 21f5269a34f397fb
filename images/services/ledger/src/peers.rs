//! Dispatches the messages of other nodes, and sends them blocks.

use alloc::vec::Vec;

use base::codec::Codec;
use base::{Instant, NodeId, limits};
use bft::{BftNode, HashedRequest, Message};
use bytes::Bytes;
use crypto::Keyring;
use ledger::{Author, Change, Consent, Exchange, PruneRequest, Request, Subject};
use service::{Delivery, Effect, SigningEffect};
use store::Record;

use crate::LedgerService;
use crate::query::{Query, Read, Requester};
use crate::storage::Purpose;

/// Handles a request from another replica, either its own or a forwarded one. Returns false if it is invalid.
/// Requests without a valid signature are never ordered, because a decision takes up disk space on every node
/// forever.
fn take_request(
    bft: &mut BftNode,
    from: NodeId,
    request: Bytes,
    keyring: &Keyring,
    now: Instant,
) -> bool {
    // A known request need not be verified again.
    let hashed = HashedRequest::new(request.clone());
    if bft.knows_request(&hashed) {
        return true;
    }
    let requester = match Request::read(&request).map(|request| request.author) {
        Ok(Author::Gateway(gateway)) => gateway,
        Ok(Author::Client(_) | Author::Once { .. }) | Err(_) => from,
    };
    // Nor is it verified if there is no room for it.
    if !bft.has_room_for(requester) {
        return false;
    }
    let (is_good, signatures) = if let Some(change) = Change::read(&request) {
        (change.verify(keyring).is_some(), change.endorsement.signatures().len())
    } else if let Some(consent) = Consent::read(&request) {
        (consent.verify(keyring), consent.0.signatures().len())
    } else if let Some(pruning) = PruneRequest::read(&request) {
        (pruning.verify(keyring), pruning.endorsement.signatures().len())
    } else {
        (Request::open(&request, keyring).is_some(), 1)
    };
    for _ in 0..signatures {
        bft.note_verified(from, is_good);
    }
    if is_good {
        bft.handle_request_of(requester, from, hashed, now);
    }
    is_good
}

impl LedgerService {
    pub(crate) fn send(&mut self, to: NodeId, message: &Exchange) {
        self.outputs.push_back(Effect::Send(to, Delivery::Prompt, message.encode()));
    }

    pub(crate) fn send_to_all(&mut self, nodes: Vec<NodeId>, message: &Exchange) {
        let others = nodes.into_iter().filter(|node| *node != self.id);
        let content = message.encode();
        self.outputs.extend(others.map(|to| Effect::Send(to, Delivery::Prompt, content.clone())));
    }

    pub(crate) fn handle_message(&mut self, from: NodeId, content: Bytes) {
        self.gone.remove(&from);
        if self.bft().is_some_and(|bft| bft.is_muted(from)) {
            self.outputs.push_back(Effect::Signing(SigningEffect::Throttle(from)));
        } else if self.replica.is_some() {
            #[cfg(feature = "adversary")]
            self.byzantine.hear(&content);
            self.inbox.push(from, content);
        }
    }

    pub(crate) fn handle_peer_unreachable(&mut self, peer: NodeId, now: Instant) {
        self.gone.insert(peer);
        if let Some(bft) = self.active() {
            bft.handle_peer_unreachable(peer, now);
        }
    }

    /// Processes the next queued message, if the budget of this iteration allows another signature check.
    /// Returns false if it does not, or if the queue is empty.
    pub(crate) fn look_at_next(&mut self, now: Instant) -> bool {
        let is_between = self.replica.as_ref().is_none_or(|replica| replica.handover.is_some());
        if is_between || self.active().is_some_and(|bft| bft.is_busy() || bft.is_spent()) {
            return false;
        }
        let Some((from, content)) = self.inbox.pop() else { return false };
        match Exchange::decode(&content) {
            Ok(Exchange::Consensus { epoch, message }) if epoch == self.keyring.epoch() => {
                self.handle_consensus(from, &message, now);
            }
            Ok(message) if self.may_answer(from, &message, now) => {
                self.handle_exchange(from, message, now)
            }
            Ok(_) => {}
            Err(_) => self.messages_refused += 1,
        }
        true
    }

    fn handle_consensus(&mut self, from: NodeId, content: &Bytes, now: Instant) {
        let bft = self.replica.as_mut().and_then(|replica| replica.active());
        let Some(bft) = bft.filter(|_| self.keyring.slot(from).is_some()) else { return };
        match Message::decode(content) {
            Ok(Message::Request(request)) => {
                self.messages_refused +=
                    u64::from(!take_request(bft, from, request, &self.keyring, now));
            }
            Ok(message) => bft.handle_message(from, message, now),
            Err(_) => self.messages_refused += 1,
        }
    }

    /// Limits the messages that cost a read or a signature. Only blocks are served outside of the group.
    fn may_answer(&mut self, from: NodeId, message: &Exchange, now: Instant) -> bool {
        let bft = self.replica.as_mut().and_then(|replica| replica.bft.as_mut());
        let bft = bft.filter(|_| self.keyring.slot(from).is_some());
        match *message {
            Exchange::AskTreeHead { epoch, .. }
            | Exchange::AskApproval { epoch, .. }
            | Exchange::Signature { epoch, .. }
                if epoch != self.keyring.epoch() =>
            {
                false
            }
            Exchange::AskEntry { .. }
            | Exchange::AskTreeHead { .. }
            | Exchange::AskApproval { .. } => bft.is_some_and(|bft| bft.may_answer(from, now)),
            Exchange::AskBlocks { .. } => bft.is_none_or(|bft| bft.may_answer(from, now)),
            _ => true,
        }
    }

    #[inline(never)]
    fn handle_exchange(&mut self, from: NodeId, message: Exchange, now: Instant) {
        let Some(replica) = &mut self.replica else { return };
        let applied = replica.ledger.applied().0;
        match message {
            Exchange::AskEntry { number, position, with_proof } => {
                let requester = Requester::Node { node: from, number };
                let query = Query::Entry { position, with_proof };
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
            Exchange::Consensus { epoch, .. } if epoch < self.keyring.epoch() => {
                let block = replica.ledger.base().0;
                self.send(from, &Exchange::Progress { block });
            }
            Exchange::Consensus { .. } => {
                replica.repair.note_progress(from, applied + 1, applied, now);
                self.inbox.keep_early(from, message.encode());
            }
            Exchange::Following { block, key, invitation } => {
                self.send(from, &Exchange::Progress { block: applied });
                self.take_candidate(from, block, key, &invitation, now);
            }
            Exchange::Progress { block } => replica.repair.note_progress(from, block, applied, now),
            Exchange::AskTreeHead { size, .. } => {
                let reach = replica.ledger.length() + limits::LEDGER_WAITING_MAX as u64;
                replica.prover.build_up_to(size.min(reach), now);
                replica.certifier.note_asked(from, size, now);
            }
            Exchange::AskApproval { digest, .. }
                if digest == Subject::Expiries.statement(&self.keyring).digest =>
            {
                self.consent(from)
            }
            Exchange::AskApproval { digest, .. } => {
                self.approve(from, digest);
                self.approve_pruning(from, digest);
            }
            Exchange::Pruned { block, record } => self.take_pruned(from, block, &record, now),
            Exchange::Signature { digest, signature, .. } => {
                self.take_signature(from, digest, signature, now)
            }
        }
    }

    /// Reads the blocks that a peer has asked for. Each peer has one read at a time.
    fn read_blocks(&mut self, peer: NodeId, first: u64, count: u8) {
        let Some(replica) = &self.replica else { return };
        if let Some(pruned) = replica.history.pruned().filter(|it| first <= it.prefix.block) {
            let message =
                Exchange::Pruned { block: pruned.prefix.block, record: pruned.to_bytes().into() };
            return self.send(peer, &message);
        }
        let is_its =
            |purpose: &Purpose| matches!(purpose, Purpose::Blocks { peer: to, .. } if *to == peer);
        let is_free = !self.purposes.values().any(is_its);
        let count = u64::from(count.clamp(1, limits::LEDGER_FETCH_MAX_BLOCKS));
        let found = replica.history.catalog.find(first).filter(|_| is_free);
        let records = found.map(|it| it.start..it.end.min(it.start + count));
        if !records.is_some_and(|it| self.read_entries(it, Purpose::Blocks { peer, first })) {
            self.send_blocks(peer, first, Vec::new());
        }
    }

    pub(crate) fn send_blocks(&mut self, peer: NodeId, first: u64, records: Vec<Record>) {
        let blocks = records.into_iter().map(|record| record.payload).collect();
        self.send(peer, &Exchange::Blocks { first, blocks });
    }
}
