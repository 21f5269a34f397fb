//! Packet generators on simulated networks.

mod commands;
mod groups;
mod senders;
mod tcp;
mod workers;

use base::{Duration, Instant};
use net::device::FrameDevice;
use pktgen::Worker;
use pktgen::tcp::{Ending, Outcome, Tcp, WINDOW_BYTES};
use pktgen::trial::Plan;
use pktgen::worker::Seed;
use pool::{PAGE_BYTES, Pool};

const SEED: Seed = Seed { run: 0, hash_key: [1, 2] };

/// The pools for packets and templates, and a stack without offloads.
fn parts(mac: [u8; 6], now: Instant) -> (Pool, Pool, Tcp) {
    let pool = Pool::on_heap(256, PAGE_BYTES);
    let device = FrameDevice::new(pool.clone(), 1500, None);
    (pool, Pool::on_heap(256, PAGE_BYTES), Tcp::new(mac, device, 1, now))
}

fn worker(mac: [u8; 6], run: u32, now: Instant) -> Worker {
    let (pool, templates, tcp) = parts(mac, now);
    Worker::new(mac, pool, templates, tcp, Seed { run, ..SEED })
}

fn plan(to: [u8; 6], millis: u64, per_second: Option<u64>, flows: u16) -> Plan {
    let duration = Duration::from_millis(millis);
    Plan { to, size: 64, duration, per_second, flows, first_flow: 0, lane: 0 }
}

/// All data that was sent by TCP has arrived, at its position.
#[track_caller]
fn assert_whole(outcome: &Outcome) {
    let Ending::Reported(report) = outcome.ending else { panic!("{outcome:?}") };
    assert!(report.bytes > 4 * WINDOW_BYTES as u64 && report.span_ns > 0);
    assert_eq!((report.bytes, report.misplaced), (outcome.sent, 0));
}
