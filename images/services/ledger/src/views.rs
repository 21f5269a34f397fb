//! Reports about the ledger, for the shell, HTTP and Redis.

use base::{Instant, NodeId, limits};
use bft::{Sequence, VoterSet};
use service::Response;
use shell::{Listing, Record, Report, Value};

use super::LedgerService;
use super::epochs::names;
use super::responses::NO_REPLICA;

/// The available reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum View {
    Status,
    Views,
    Consensus,
    Checkpoints,
}

impl LedgerService {
    pub(super) fn show_view(&self, view: View, now: Instant) -> Response {
        let report = match view {
            View::Status => Some(Report::Record(
                self.show_status().with("seconds_left", self.seconds_left(now)),
            )),
            View::Views => self.show_views().map(Report::Record),
            View::Consensus => self.show_consensus().map(Report::Listing),
            View::Checkpoints => self.show_checkpoints().map(Report::Listing),
        };
        report.map_or(NO_REPLICA, Response::Report)
    }

    /// `bft status`, and `/v1/ledger`.
    pub(super) fn show_status(&self) -> Record {
        let quorums = self.quorums();
        let signed = self.signed.store.status();
        let entries = self.entries.store.status();
        let (waiting, under_way) = self.depth();
        let bft = self.bft().map(bft::BftNode::status);
        let replica = self.replica.as_ref();
        let ledger = self.ledger();
        let full = self.replica.as_ref().and_then(|replica| replica.full);
        let number = |of: fn(&bft::Status) -> u64| bft.as_ref().map(of);
        Record::default()
            .with("id", self.id.get())
            .with("state", self.state())
            .with("reason", self.reason.as_deref().or(full).map(Value::text))
            .with("replicas", quorums.replicas() as u64)
            .with("epoch", self.keyring.epoch())
            .with("members", Value::text(names(self.keyring.nodes())))
            .with("liars", quorums.faulty() as u64)
            .with("quorum", quorums.quorum() as u64)
            .with("fast_quorum", quorums.fast_quorum() as u64)
            .with("view", number(|status| status.view.0))
            .with("primary", bft.as_ref().map(|status| status.primary.get()))
            .with("number", ledger.map(|ledger| ledger.applied().0))
            .with("decided_fast", number(|status| status.counters.decided_fast))
            .with("low_watermark", number(|status| status.low.0))
            .with("high_watermark", number(|status| status.high.0))
            .with("entries", ledger.map(ledger::Ledger::length))
            .with("client_keys", ledger.map(|ledger| ledger.clients() as u64))
            .with("client_keys_max", limits::LEDGER_CLIENTS_MAX as u64)
            .with("next_expiry", ledger.map(ledger::Ledger::next_expiry))
            .with("stored", replica.map(|it| Value::text(it.history.durable())))
            .with("inherited", ledger.map(ledger::Ledger::inherited))
            .with("pruned", replica.map(|it| it.history.pruned_entries()))
            .with(
                "archive",
                replica.and_then(|it| Some(Value::text(&it.history.pruned()?.prefix.place))),
            )
            .with(
                "pruning",
                replica.and_then(|it| Some(Value::text(it.survey.as_ref()?.describe()))),
            )
            .with("witnesses", self.witnessing.describe().map(Value::text))
            .with("missing_blocks", replica.map(super::Participant::missing_blocks))
            .with("damaged_records", replica.map(|it| it.history.catalog.damaged().len() as u64))
            .with("fetched_blocks", replica.map(|it| it.repair.fetched))
            .with("group", Value::text(self.keyring.founding_group()))
            .with("head", ledger.map(|ledger| Value::text(ledger.head())))
            .with("waiting", (waiting + under_way) as u64)
            .with("signed", number(|status| status.counters.signed))
            .with("verified", number(|status| status.counters.verified))
            .with("bad_signatures", number(|status| status.counters.bad_signatures))
            .with("proven_liars", self.bft().map(|bft| self.names(bft.evidence().proven)))
            .with(
                "bad_signatures_from",
                self.bft().map(|bft| self.names(bft.evidence().bad_signatures)),
            )
            .with("disk_bytes_used", entries.body_bytes_used)
            .with("disk_bytes", entries.body_bytes)
            .with("disk_bytes_free", self.free_bytes())
            .with("signed_bytes_used", signed.body_bytes_used)
            .with("signed_bytes", signed.body_bytes)
            .with("entries_left", self.entries_left())
    }

    /// The IDs of these replicas, or null if there are none.
    fn names(&self, replicas: VoterSet) -> Value {
        let text = names(replicas.iter().filter_map(|slot| self.keyring.member(slot)));
        if text.is_empty() { Value::Null } else { Value::text(text) }
    }

    /// The state of this replica in a few words.
    fn state(&self) -> &'static str {
        if self.replica.as_ref().is_some_and(|replica| replica.full.is_some()) {
            return "full: it only serves what it has";
        }
        let Some(status) = self.bft().map(bft::BftNode::status) else {
            return match &self.replica {
                None if self.reason.is_some() => "off",
                None => "reading its disk",
                Some(_) if self.is_member() => "catching up",
                Some(_) if self.is_standby() => "standby",
                Some(_) => "following",
            };
        };
        match (status.is_abstaining, status.is_behind, status.is_active) {
            (true, _, _) => "abstaining: its signature log is damaged",
            (false, true, _) => "catching up",
            (false, false, false) => "changing views",
            (false, false, true) if status.primary == self.id => "primary",
            (false, false, true) => "backup",
        }
    }

    /// `bft views`.
    fn show_views(&self) -> Option<Record> {
        let status = self.bft()?.status();
        let next = status.view.next().primary(self.keyring.size());
        Some(
            Record::default()
                .with("view", status.view.0)
                .with("has_begun", status.is_active)
                .with("primary", status.primary.get())
                .with("next_primary", self.keyring.member(next).map(NodeId::get))
                .with("left", status.counters.views_left)
                .with("entered", status.counters.views_entered),
        )
    }

    /// `bft consensus`: the sequence numbers in the window, and the phase of each.
    fn show_consensus(&self) -> Option<Listing> {
        let bft = self.bft()?;
        let status = bft.status();
        let mut numbers = Listing::new(&["number", "phase", "executed", "view", "signers"]);
        for number in (status.low.0 + 1..=status.high.0).map(Sequence) {
            let Some(phase) = bft.log().phase(number, status.view) else { continue };
            let proof = bft.log().certificate(number);
            numbers.push([
                number.0.into(),
                Value::text(phase),
                (number <= status.executed).into(),
                proof.map(|proof| proof.view.0).into(),
                proof.map(|proof| proof.signers.len() as u64).into(),
            ]);
        }
        Some(numbers)
    }

    /// `bft checkpoints`: the checkpoints kept for state transfer.
    fn show_checkpoints(&self) -> Option<Listing> {
        let replica = self.replica.as_ref()?;
        let low = self.bft()?.status().low;
        let listing = Listing::of(&replica.copies)
            .column("number", |(number, _)| number.0)
            .column("stable", |(number, _)| **number <= low)
            .column("bytes", |(_, copy)| copy.len())
            .column("digest", |(_, copy)| Value::text(crypto::Digest::of(copy)))
            .build();
        Some(listing)
    }
}
