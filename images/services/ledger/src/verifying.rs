//! `bft verify`: verifies the whole chain on this node's disk again, one record at a time in the background.

use alloc::collections::VecDeque;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::ops::Range;

use base::{Duration, Instant, limits};
use ledger::{Fault, Verifier};
use service::Response;
use shell::{Record, Report, Value};
use store::Record as Stored;

use super::LedgerService;
use super::responses::NO_REPLICA;
use super::storage::Purpose;

const EVERY: Duration = Duration::from_millis(limits::LEDGER_VERIFY_EVERY_MS);

/// State of a verification.
#[derive(Debug)]
pub(super) struct Verification {
    verifier: Verifier,
    /// The records that are left of those that the log had at the start.
    order: VecDeque<Range<u64>>,
    done: u64,
    total: u64,
    fault: Option<Fault>,
    /// When to read the next record; `None` while a read is pending, and at the end.
    due: Option<Instant>,
}

impl Verification {
    fn is_over(&self) -> bool {
        self.fault.is_some() || self.order.is_empty()
    }
}

impl LedgerService {
    /// Starts a verification unless one is running; if one has finished, only if `is_anew`. Shows the
    /// progress.
    pub(super) fn verify(&mut self, is_anew: bool, now: Instant) -> Response {
        self.begin_verification(is_anew, now);
        let shown = self.show_verification().map(Report::Record);
        shown.map_or(NO_REPLICA, Response::Report)
    }

    fn begin_verification(&mut self, is_anew: bool, now: Instant) {
        let Some(replica) = &mut self.replica else { return };
        if replica.verification.as_ref().is_some_and(|one| !one.is_over() || !is_anew) {
            return;
        }
        let order = replica.history.catalog.order();
        replica.verification = Some(Verification {
            verifier: Verifier::new(self.membership.founders.clone()),
            done: 0,
            total: order.iter().map(|it| it.end - it.start).sum(),
            order: order.into(),
            fault: None,
            due: Some(now),
        });
    }

    /// Begins a running verification again, because its records may be gone.
    pub(super) fn restart_verification(&mut self, now: Instant) {
        if self
            .replica
            .as_mut()
            .and_then(|it| it.verification.take_if(|it| !it.is_over()))
            .is_some()
        {
            self.begin_verification(true, now);
        }
    }

    pub(super) fn verification_due(&self) -> Option<Instant> {
        self.replica.as_ref()?.verification.as_ref()?.due
    }

    /// Reads the next record if it is due.
    pub(super) fn verify_on(&mut self, now: Instant) {
        let Some(replica) = &mut self.replica else { return };
        let Some(one) = replica.verification.as_mut().filter(|one| one.due <= Some(now)) else {
            return;
        };
        if one.due.take().is_none() || one.is_over() {
            return;
        }
        let next = one.order[0].start;
        if next > self.entries.store.status().durable_last.0 {
            one.due = Some(now + EVERY);
        } else {
            self.read_entries(next..next + 1, Purpose::Verification(next));
        }
    }

    /// Verifies the record that was read; there is none if it is damaged.
    pub(super) fn take_verified(&mut self, record: u64, records: Vec<Stored>, now: Instant) {
        let Some(one) = self.replica.as_mut().and_then(|replica| replica.verification.as_mut())
        else {
            return;
        };
        // The read of a verification that has begun again.
        if one.due.is_some() || one.order.front().is_none_or(|it| it.start != record) {
            return;
        }
        let verified = match records.first() {
            Some(record) => one.verifier.take(record.kind, &record.payload),
            None => Err(one.verifier.damaged()),
        };
        one.fault = verified.err();
        if one.fault.is_none() {
            one.done += 1;
            one.order[0].start += 1;
            one.order.pop_front_if(|records| records.is_empty());
        }
        if !one.is_over() {
            one.due = Some(now + EVERY);
        }
    }

    /// The report of `bft verify`.
    pub(super) fn show_verification(&self) -> Option<Record> {
        let one = self.replica.as_ref()?.verification.as_ref()?;
        let state = match (one.fault, one.is_over()) {
            (Some(_), _) => "failed",
            (None, true) => "verified",
            (None, false) => "running",
        };
        let ledger = one.verifier.ledger();
        Some(
            Record::default()
                .with("state", state)
                .with("records", one.done)
                .with("of", one.total)
                .with("blocks", ledger.applied().0)
                .with("entries", ledger.length())
                .with("checkpoints", one.verifier.checkpoints())
                .with("absent", one.verifier.absent())
                .with("head", Value::text(ledger.head()))
                .with("fault", one.fault.map(|fault| Value::text(fault.to_string()))),
        )
    }
}
