//! The write latency of clients that write at a steady rate, whatever the cluster does.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use redis::Connection;

use super::figures::percentile;
use super::load;
use launcher::clock;

const TIMEOUT: Duration = Duration::from_secs(30);
/// The time between two steady writes.
const EVERY: Duration = Duration::from_millis(5);
/// They take turns: one connection alone would queue writes as soon as one of them takes longer than that.
const CLIENTS: u32 = 16;

/// The load, for the conditions of a benchmark.
pub(super) fn describe() -> String {
    format!("a write of 100 bytes every {} ms on {CLIENTS} connections in turn", EVERY.as_millis())
}

/// Clients write at a steady rate during an event. Returns its result, and the 99th percentile of the write
/// latency in milliseconds.
pub(super) fn during<T>(
    port: u16,
    event: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<(T, f64)> {
    let connections = (0..CLIENTS).map(|_| load::open(port, TIMEOUT));
    let connections = connections.collect::<anyhow::Result<Vec<_>>>()?;
    let is_over = AtomicBool::new(false);
    let start = clock::now();
    std::thread::scope(|scope| {
        let write = |(client, connection)| {
            let is_over = &is_over;
            scope.spawn(move || write_steadily(connection, start + EVERY * client, is_over))
        };
        let clients: Vec<_> = (0..).zip(connections).map(write).collect();
        let result = event();
        is_over.store(true, Ordering::Relaxed);
        let mut latencies = Vec::new();
        for client in clients {
            latencies.extend(client.join().expect("writing does not panic")?);
        }
        Ok((result?, percentile(&mut latencies, 99.0)))
    })
}

/// Writes at its turns until it is over. Returns the latencies in milliseconds, each from the scheduled time.
fn write_steadily(
    mut connection: Connection,
    first: Instant,
    is_over: &AtomicBool,
) -> anyhow::Result<Vec<f64>> {
    let mut latencies = Vec::new();
    let mut due = first;
    while !is_over.load(Ordering::Relaxed) {
        std::thread::sleep(due.saturating_duration_since(clock::now()));
        redis::cmd("SET").arg("steady").arg(&[b's'; 100][..]).query::<()>(&mut connection)?;
        latencies.push((clock::now() - due).as_secs_f64() * 1_000.0);
        due += EVERY * CLIENTS;
    }
    Ok(latencies)
}
