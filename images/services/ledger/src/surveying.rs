//! The owner's consent to pruning. A replica that has it executes the blocks again to summarize them, signs
//! that summary for others, and proposes the decision to prune.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::codec::Codec;
use base::{Duration, Instant, NodeId, limits};
use crypto::Digest;
use ledger::{Archived, Exchange, Prefix, PruneRequest, Replay, Subject};
use service::Response;
use store::Record;

use crate::LedgerService;
use crate::collection::Collection;
use crate::disk_log::VERIFIED;
use crate::storage::Purpose;

/// A consent lasts so long after the owner has last given it.
const CONSENT: Duration = Duration::from_secs(30);
const TICK: Duration = Duration::from_micros(100);
const REPEAT_EVERY: Duration = Duration::from_millis(limits::BFT_RESEND_EVERY_MS);
/// The primary collects signatures. The others begin one after the other, from so many repetitions on.
const BACKUP_REPETITIONS: u64 = 5;
/// One step ends when it has executed so much.
const STEP_BYTES: usize = 8 * 1024;

/// What the owner has verified in an archive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Order {
    /// The last block to drop, and the head after it.
    pub(crate) block: u64,
    pub(crate) head: Digest,
    pub(crate) place: String,
}

/// The work on an order.
#[derive(Debug)]
pub(crate) struct Survey {
    order: Order,
    until: Instant,
    pub(crate) due: Instant,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Executing { replay: Box<Replay>, records: VecDeque<Record> },
    Signing(Box<Summary>),
    Refused(&'static str),
}

#[derive(Debug)]
struct Summary {
    prefix: Prefix,
    digest: Digest,
    since: Instant,
    /// Whether a witness has yet to cosign the entries, for which it needs a proof from them.
    needs_witness: bool,
    /// `None` until the prefix has all epochs.
    collection: Option<Collection>,
}

impl Survey {
    /// The progress, for `bft status`.
    pub(crate) fn describe(&self) -> String {
        match &self.stage {
            Stage::Executing { replay, .. } => {
                format!("checking block {} of {}", replay.ledger.applied(), self.order.block)
            }
            Stage::Signing(it) if it.needs_witness => {
                "waiting for a witness to cosign the entries".into()
            }
            Stage::Signing(_) => "waiting for a quorum".into(),
            Stage::Refused(reason) => format!("refused: {reason}"),
        }
    }

    /// The prefix that this replica has computed, if it has this digest.
    pub(crate) fn prefix(&self, digest: Digest) -> Option<&Prefix> {
        let Stage::Signing(summary) = &self.stage else { return None };
        (summary.collection.is_some() && summary.digest == digest).then_some(&summary.prefix)
    }

    pub(crate) fn collection(&mut self) -> Option<&mut Collection> {
        let Stage::Signing(summary) = &mut self.stage else { return None };
        summary.collection.as_mut()
    }

    pub(crate) fn take_records(&mut self, read: Vec<Record>, now: Instant) {
        if let Stage::Executing { records, .. } = &mut self.stage
            && !read.is_empty()
        {
            *records = read.into();
            self.due = now;
        }
    }
}

impl LedgerService {
    /// Takes the owner's consent, or prolongs it.
    pub(crate) fn order_pruning(&mut self, order: Order, now: Instant) -> Option<Response> {
        if !self.may_consent() {
            let text = "the ledger cannot be pruned until the upgrade is finished";
            return Some(Response::Declined(text.into()));
        }
        let replica = self.replica.as_mut()?;
        let founders = &self.membership.founders;
        match &mut replica.survey {
            Some(survey) if survey.order == order => survey.until = now + CONSENT,
            _ if order.block <= replica.history.catalog.pruned() => {}
            survey => {
                let replay = match replica.history.pruned() {
                    Some(pruned) => pruned.prefix.replay(founders)?,
                    None => Replay::new(founders.clone()),
                };
                let stage = Stage::Executing { replay: Box::new(replay), records: VecDeque::new() };
                *survey = Some(Survey { order, until: now + CONSENT, due: now, stage });
            }
        }
        Some(self.show_status().into())
    }

    /// Signs a prefix that this replica has computed, too.
    pub(crate) fn approve_pruning(&mut self, to: NodeId, digest: Digest) {
        if self.replica.as_ref().and_then(|it| it.survey.as_ref()?.prefix(digest)).is_some() {
            self.send_signature(to, Subject::Pruning(digest));
        }
    }

    /// Takes the next step if it is due.
    pub(crate) fn survey_on(&mut self, now: Instant) {
        let survey = self.replica.as_mut().and_then(|it| it.survey.take_if(|it| it.due <= now));
        let Some(mut survey) = survey.filter(|it| now < it.until) else { return };
        let has_more = match &mut survey.stage {
            Stage::Executing { replay, .. } if replay.ledger.applied().0 == survey.order.block => {
                survey.stage = summarize(replay, &survey.order, now);
                true
            }
            Stage::Executing { replay, records } => {
                self.execute_again(replay, records, survey.order.block)
            }
            Stage::Signing(summary) => {
                self.pursue_pruning(summary, now);
                false
            }
            Stage::Refused(_) => false,
        };
        survey.due = now + if has_more { TICK } else { REPEAT_EVERY };
        if let Some(replica) = &mut self.replica {
            replica.survey = Some(survey);
        }
    }

    /// Executes some records up to the block `last`. If there are none, asks the disk, and returns false.
    #[cold]
    fn execute_again(
        &mut self,
        replay: &mut Replay,
        records: &mut VecDeque<Record>,
        last: u64,
    ) -> bool {
        if records.is_empty() {
            let next = replay.ledger.applied().0 + 1;
            let is_reading = self.purposes.values().any(|it| matches!(it, Purpose::Survey));
            // A later block may turn out to be void.
            let replica = self.replica.as_ref().filter(|it| next <= it.ledger.applied().0);
            if let Some(found) = replica.and_then(|it| it.history.catalog.find(next))
                && !is_reading
            {
                self.read_entries(found, Purpose::Survey);
            }
            return false;
        }
        let mut bytes = 0;
        while let Some(record) = records.pop_front_if(|_| bytes < STEP_BYTES) {
            bytes += record.payload.len();
            let next = replay.ledger.applied().0 + 1;
            if let Ok(Archived::Decision { decision, is_clean }) =
                Archived::decode(record.kind, &record.payload)
                && decision.number() == next
                && next <= last
            {
                replay.take(&decision, is_clean || record.term == VERIFIED);
            }
        }
        true
    }

    /// Proposes the decision if a quorum has signed the prefix, or else asks for signatures.
    #[cold]
    fn pursue_pruning(&mut self, summary: &mut Summary, now: Instant) -> Option<()> {
        let replica = self.replica.as_mut().filter(|_| !self.is_held)?;
        let Summary { prefix, digest, since, needs_witness, collection } = summary;
        let bft = replica.bft.as_mut().filter(|_| replica.full.is_none())?;
        let epochs = replica.history.lineage.all()?;
        // Consensus may still need the blocks after its stable checkpoint, and proofs need an entry.
        if prefix.block > bft.log().low().0 || prefix.entries >= replica.ledger.length() {
            return None;
        }
        *needs_witness = self.witnessing.need(prefix.entries);
        if *needs_witness {
            return None;
        } else if collection.is_none() || prefix.epochs.len() != epochs.len() {
            prefix.epochs = epochs.to_vec();
            *digest = prefix.digest();
            let subject = Subject::Pruning(*digest);
            let fits = prefix.to_bytes().len() <= limits::LEDGER_PREFIX_MAX_BYTES;
            *collection = fits.then(|| Collection::new(subject, &self.keyring, self.id, &self.key));
        }
        let collection = collection.as_ref()?;
        let turn =
            *since + REPEAT_EVERY.times(BACKUP_REPETITIONS + self.keyring.slot(self.id)? as u64);
        if collection.is_complete(&self.keyring) {
            let endorsement = collection.endorsement.clone();
            let request = PruneRequest { block: prefix.block, digest: *digest, endorsement };
            // It is pending already, or is proposed again.
            let _ = bft.propose(request.seal(), now);
        } else if bft.status().primary == self.id || now >= turn {
            let message = Exchange::AskApproval { epoch: self.keyring.epoch(), digest: *digest };
            self.send_to_all(collection.missing(&self.keyring), &message);
        }
        Some(())
    }
}

fn summarize(replay: &Replay, order: &Order, now: Instant) -> Stage {
    if replay.ledger.head() != order.head {
        return Stage::Refused("the archive has another head than this node");
    }
    let prefix = replay.summarize(order.place.clone());
    Stage::Signing(Box::new(Summary {
        prefix,
        digest: Digest::default(),
        since: now,
        needs_witness: false,
        collection: None,
    }))
}
