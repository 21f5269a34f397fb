//! Each epoch has its own instance of consensus.
//!
//! A node that executes a change drops its instance at once. It starts the next one, and lets go of its old
//! votes, when that block is durable. So the block survives either as a decision or as votes. Nodes that have
//! missed it notice the later epoch in messages, and fetch it like any other block (`repair`). A node without
//! an instance *follows* in the same way: one that joins verifies the whole ledger from the first block on.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use base::{Instant, NodeId};
use bft::{BftNode, Config, FaultBound, Record, Restored, SigningRecord};
use crypto::Digest;
use ledger::Exchange;
use log::Level;
use service::{Effect, ErrorCode, Response, SigningEffect};

use crate::signing::{Form, Signing};
use crate::{Damage, LedgerService};

const LEFT: Response = Response::error(
    ErrorCode::Busy,
    "this node has left the ledger: the entry was not appended; try another node",
);

/// The time between two epochs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Handover {
    /// The write to the entry log that ends the old epoch.
    ticket: u64,
    /// Whether this node was the primary. If so, the others may not have the last decisions yet.
    was_primary: bool,
}

/// Node numbers, separated by spaces.
pub(crate) fn names(nodes: impl IntoIterator<Item = NodeId>) -> String {
    Vec::from_iter(nodes.into_iter().map(|node| node.to_string())).join(" ")
}

impl LedgerService {
    /// Whether this node is a replica, as far as it has executed.
    pub(crate) fn is_member(&self) -> bool {
        self.keyring.slot(self.id).is_some()
    }

    /// Ends the epoch, because the block that was just executed and written has a change.
    #[cold]
    pub(crate) fn end_epoch(&mut self, now: Instant) {
        let Some(replica) = &mut self.replica else { return };
        let was_primary = replica.bft.take().is_some_and(|bft| bft.status().primary == self.id);
        replica.handover = Some(Handover { ticket: self.entries.issued(), was_primary });
        replica.tickets.clear();
        replica.checkpoints.clear();
        replica.copies.clear();
        replica.gateway.give_all_back();
        replica.reads.forget_frontiers();
        replica.certifier.forget();
        replica.consenting = None;
        self.membership.forget_change();
        self.keyring = replica.ledger.keyring().clone();
        self.encoded = None;
        if self.keyring.slot(self.id).is_none() {
            self.outputs.extend(
                replica.gateway.forget_all().map(|writer| Effect::Respond(writer.id, LEFT)),
            );
        }
        self.finish_handover(now);
    }

    /// Begins the next epoch if the last block of the old one is durable.
    pub(crate) fn finish_handover(&mut self, now: Instant) {
        let Some(replica) = &mut self.replica else { return };
        let Some(handover) = replica.handover.take_if(|it| it.ticket <= self.entries.durable())
        else {
            return;
        };
        let progress = Exchange::Progress { block: replica.ledger.applied().0 };
        if handover.was_primary {
            self.send_to_all(self.keyring.nodes(), &progress);
        }
        self.begin_epoch(Vec::new(), now);
    }

    /// Takes part in the ledger's epoch if this node may. `decided` are certificates from before a restart.
    #[cold]
    pub(crate) fn begin_epoch(&mut self, decided: Vec<Record>, now: Instant) {
        if let epoch @ 1.. = self.keyring.epoch() {
            self.log(
                Level::Info,
                format!("epoch {epoch}: the replicas are {}", names(self.keyring.nodes())),
            );
            #[cfg(feature = "adversary")]
            self.byzantine.regroup(self.id, &self.keyring, self.key.clone());
            self.outputs.push_back(Effect::Signing(SigningEffect::Signers(self.keyring.nodes())));
        }
        self.membership.wake(now);
        let (Some(record), Some(replica)) = (self.signing_record(decided), &mut self.replica)
        else {
            return;
        };
        let restored = Restored { applied: replica.ledger.applied(), record };
        let bft =
            Config::new(self.id, self.keyring.clone(), FaultBound::Quarter).and_then(|config| {
                let config = Config { base: replica.ledger.base(), ..config };
                BftNode::restore(config, self.key.clone(), restored, self.seed, now)
            });
        let bft = match bft {
            Ok(bft) => replica.bft.insert(bft),
            Err(error) => return self.stop(format!("{error}")),
        };
        // The node may have crashed after writing the entries, but before reporting the checkpoint.
        for (sequence, copy) in &replica.copies {
            bft.handle_checkpoint(*sequence, Digest::of(copy));
        }
        bft.set_room(0);
        bft.set_dates(self.dates);
        bft.set_round_trip(self.round_trip);
        for peer in &self.gone {
            bft.handle_peer_unreachable(*peer, now);
        }
        self.have_logs_changed = true;
        self.inbox.begin_epoch(&self.keyring);
    }

    /// What this node has signed in the ledger's epoch; `None` if it must not take part in that.
    fn signing_record(&mut self, decided: Vec<Record>) -> Option<SigningRecord> {
        let epoch = self.keyring.epoch();
        let is_member = self.is_member() && !self.ledger()?.is_inheriting();
        // If a damaged block holds it back, it may have discarded its votes of this epoch long ago.
        let replica = self.replica.as_mut().filter(|it| is_member && it.signing.epoch <= epoch)?;
        if matches!(replica.damage, Damage::Abstaining { up_to } if epoch <= up_to) {
            if epoch > 0 {
                replica.signing = Signing::of_epoch(epoch);
            }
            return Some(SigningRecord::Damaged { view: None });
        }
        if replica.signing.epoch < epoch {
            replica.signing = Signing::of_epoch(epoch);
            replica.damage = Damage::Settled;
            if self.signed.append(replica.signing.encode(Form::Whole)).is_err() {
                self.fill_up("the signature log is full");
                return None;
            }
        }
        Some(SigningRecord::Intact(replica.signing.records().into_iter().chain(decided).collect()))
    }
}
