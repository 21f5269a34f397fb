//! Finding entries in a large ledger, by their digest and by their time.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base::Prng;
use crypto::Digest;
use harness::http::Client;
use harness::wait;
use hostkit::{clock, interrupt};

use crate::Arguments;
use crate::figures::{Figures, median, percentile};
use crate::machines::{self, Testbed};

const BATCH: u64 = 500;
const SEARCHES: usize = 200;
const INDEXED_WITHIN: Duration = Duration::from_secs(600);

/// All figures of `scripts/bench lookup`.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let entries = args.choose(20_000, 1_000_000);
    let (cluster, _) = machines::timed_start(3)?;
    figures.condition("ledger", format!("{entries} entries, three nodes of 64 MiB"));
    figures.condition("searches", format!("{SEARCHES} of each kind at random, with their proofs"));
    fill(&cluster, entries)?;
    let client = Client::new(cluster.http_port(2), harness::TIMEOUT);
    let started = clock::now();
    wait::retry("the index", INDEXED_WITHIN, || client.get(&by_digest(entries))?.ok())?;
    figures.add("lookup_first_s", started.elapsed().as_secs_f64(), "s");

    let mut prng = Prng::new(1);
    let (mut present, mut absent, mut by_time) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..SEARCHES {
        let position = prng.between(1, entries);
        let page = timed(&mut present, || client.get(&by_digest(position))?.json())?;
        let entry = &page["entries"][0];
        ensure!(entry["seq"] == position, "entry {position} is found at {entry}");
        let reply = timed(&mut absent, || client.get(&by_digest(entries + position)))?;
        ensure!(reply.status == 404, "an entry that was not appended: {reply}");
        let time = entry["time_ms"].as_u64().context("the entry has no time")?;
        let path = format!("/v1/ledger?since={time}&limit=1");
        let first = timed(&mut by_time, || client.get(&path)?.json())?["entries"][0].take();
        let is_right =
            first["time_ms"].as_u64() >= Some(time) && first["seq"].as_u64() <= Some(position);
        ensure!(is_right, "the first entry since {time} is not {first}");
    }
    for (name, spans) in [("digest", present), ("absent", absent), ("time", by_time)] {
        figures.add(&format!("lookup_{name}_p50_ms"), median(&spans), "ms");
        figures.add(&format!("lookup_{name}_p99_ms"), percentile(&spans, 99.0), "ms").at_most(50.0);
    }
    let bytes = cluster.metric(2, "coterie_ledger_lookup_bytes")?;
    figures.add("lookup_index_kib", bytes as f64 / 1024.0, "KiB");
    Ok(())
}

fn content(position: u64) -> String {
    format!("entry {position}")
}

fn by_digest(position: u64) -> String {
    format!("/v1/ledger?digest={}", Digest::of(content(position).as_bytes()))
}

fn fill(cluster: &Testbed, entries: u64) -> Result<()> {
    let mut connection = cluster.redis(1)?;
    for first in (1..=entries).step_by(BATCH as usize) {
        interrupt::check()?;
        let mut batch = redis::pipe();
        for position in first..first + BATCH {
            batch.cmd("LEDGER.APPEND").arg(content(position));
        }
        batch.exec(&mut connection)?;
    }
    Ok(())
}

fn timed<T>(spans_ms: &mut Vec<f64>, request: impl FnOnce() -> Result<T>) -> Result<T> {
    let sent = clock::now();
    let reply = request()?;
    spans_ms.push(sent.elapsed().as_secs_f64() * 1_000.0);
    Ok(reply)
}
