//! Metrics of the store.

use kv::service::Status;
use telemetry::Page;

pub(super) fn write(page: &mut Page, status: &Status) {
    page.gauge("coterie_kv_keys", "Keys.", status.keys);
    page.gauge("coterie_kv_keys_with_deadline", "Keys with an expiry time.", status.deadlines);
    page.gauge("coterie_kv_memory_bytes", "Memory used by keys and values.", status.memory_bytes);
    page.gauge("coterie_kv_writes_in_flight", "Writes in progress.", status.writes);
    page.gauge("coterie_kv_reads_waiting", "Reads waiting for confirmation.", status.reads);
    let (counters, machine) = (status.counters, status.machine);
    page.counter("coterie_kv_commands_total", "Commands received.", counters.commands);
    let help = "Requests that were not valid commands.";
    page.counter("coterie_kv_requests_refused_total", help, counters.refused);
    page.counter("coterie_kv_reads_total", "Reads answered.", counters.reads);
    page.counter("coterie_kv_writes_total", "Writes executed.", machine.executed);
    let help = "Retried writes that had been executed before.";
    page.counter("coterie_kv_writes_repeated_total", help, machine.repeated);
    page.counter("coterie_kv_expired_total", "Expired keys removed.", machine.expired);
    let help = "Writes rejected with OOM.";
    page.counter("coterie_kv_out_of_memory_total", help, machine.out_of_memory);
    let help = "Commands that timed out.";
    page.counter("coterie_kv_timed_out_total", help, counters.timed_out);
    let help = "Clients disconnected because clients used too much memory.";
    page.counter("coterie_kv_clients_evicted_total", help, counters.evicted);
}
