//! The metrics of the ledger.

use telemetry::Page;

use super::LedgerService;

/// Adds the ledger's metrics to the page.
pub(super) fn write(service: &LedgerService, page: &mut Page) {
    let is_on = u8::from(service.reason().is_none());
    page.gauge("coterie_bft_is_on", "Whether the ledger replica is running.", is_on);
    let (waiting, under_way) = service.depth();
    let help = "Entries from clients of this node that are not appended yet.";
    page.gauge("coterie_ledger_waiting", help, waiting + under_way);
    let refused = service.messages_refused();
    page.counter("coterie_bft_messages_refused_total", "Malformed messages.", refused);
    let help = "Messages dropped because too many from their sender were queued.";
    page.counter("coterie_bft_messages_dropped_total", help, service.messages_dropped());
    let Some(replica) = &service.replica else { return };
    page.gauge("coterie_ledger_entries", "Ledger entries.", replica.ledger.length());
    page.gauge(
        "coterie_ledger_pruned_entries",
        "Entries that are only in an archive.",
        replica.history.pruned_entries(),
    );
    let help = "Checkpoints that a witness has refused because it was shown another ledger.";
    page.counter("coterie_ledger_forks_total", help, service.witnessing.forks);
    let help = "Keys with which clients have signed entries.";
    page.gauge("coterie_ledger_client_keys", help, replica.ledger.clients());
    let lookup = replica.prover.lookup.as_ref().map_or(0, ledger::Lookup::bytes);
    page.gauge("coterie_ledger_lookup_bytes", "Memory of the index for searches.", lookup);
    page.gauge("coterie_ledger_free_bytes", "Space for new entries.", service.free_bytes());
    page.gauge(
        "coterie_ledger_missing_blocks",
        "Blocks that this disk lacks.",
        replica.missing_blocks(),
    );
    let damaged = replica.history.catalog.damaged().len();
    page.gauge("coterie_ledger_damaged_records", "Records that wait for their repair.", damaged);
    let help = "Missing blocks fetched from other nodes.";
    page.counter("coterie_ledger_fetched_blocks_total", help, replica.repair.fetched);
    page.gauge("coterie_ledger_epoch", "Changes of the replicas so far.", service.keyring.epoch());
    page.gauge("coterie_ledger_replicas", "Replicas of the ledger.", service.keyring.size());
    let Some(status) = replica.bft.as_ref().map(bft::BftNode::status) else { return };
    let counters = status.counters;
    page.gauge("coterie_bft_view", "Current view.", status.view);
    page.gauge(
        "coterie_bft_executed",
        "Sequence number of the last executed batch.",
        status.executed,
    );
    let help = "Batches decided on the fast path.";
    page.counter("coterie_bft_decided_fast_total", help, counters.decided_fast);
    page.gauge("coterie_bft_stable", "Sequence number of the stable checkpoint.", status.low);
    let help =
        "Whether this replica abstains from signing because its record of signatures is damaged.";
    page.gauge("coterie_bft_is_abstaining", help, u8::from(status.is_abstaining));
    page.counter("coterie_bft_signed_total", "Statements signed.", counters.signed);
    page.counter("coterie_bft_verified_total", "Signatures verified.", counters.verified);
    let help = "Invalid signatures received.";
    page.counter("coterie_bft_bad_signatures_total", help, counters.bad_signatures);
    page.counter("coterie_bft_views_left_total", "View changes started.", counters.views_left);
    page.counter(
        "coterie_bft_muted_total",
        "Messages ignored from peers proven faulty.",
        counters.muted,
    );
}
