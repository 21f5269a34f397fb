//! Ledger entries that are each signed with a new key, and an expiry.

use anyhow::{Context, Result, ensure};
use crypto::{Digest, SigningKey, Statement};
use harness::threads;
use hex::FromHex;
use hostkit::{clock, interrupt};

use crate::Arguments;
use crate::figures::Figures;
use crate::machines::Testbed;

const CLIENTS: u64 = 25;
/// The clients take a new expiry after so many entries each.
const ROUND_ENTRIES: u64 = 40;
/// One in so many requests is sent again at the end.
const REPLAY_EVERY: usize = 20;

/// All figures of `scripts/bench signers`.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let rounds = args.choose(8, 100);
    let keys = rounds * CLIENTS * ROUND_ENTRIES;
    let cluster = crate::containers::boot(&args.image()?, 3, 256)?;
    figures.condition(
        "signers",
        format!(
            "{keys} keys sign one entry each, from {CLIENTS} clients at three nodes of 256 MiB; one request \
             in {REPLAY_EVERY} is repeated at the end; the heap is that of node 2, from the first quarter on"
        ),
    );
    let (started, mut sent, mut heap) = (clock::now(), Vec::new(), 0);
    for round in 0..rounds {
        interrupt::check()?;
        if round == rounds / 4 {
            heap = cluster.metric(2, "coterie_heap_bytes")?;
        }
        sent.extend(append(&cluster, round)?.into_iter().step_by(REPLAY_EVERY));
    }
    figures.add("signers_per_s", keys as f64 / started.elapsed().as_secs_f64(), "/s");
    let growth = cluster.metric(2, "coterie_heap_bytes")? as f64 - heap as f64;
    figures.add("signers_heap_per_entry", growth / (keys - keys / 4) as f64, "bytes");

    let mut connection = cluster.redis(3)?;
    for (request, position) in &sent {
        let (again, _, _): (u64, String, u64) = request.query(&mut connection)?;
        ensure!(again == *position, "the entry at {position} is appended again at {again}");
    }
    let status = cluster.json(3, "/v1/ledger")?;
    ensure!(status["entries"] == keys && status["client_keys"] == 0, "{status}");
    figures.add("signers_accepted", keys as f64, "");
    figures.add("signers_replays_refused", sent.len() as f64, "");
    Ok(())
}

/// Appends the entries of one round. Returns each request with its position.
fn append(cluster: &Testbed, round: u64) -> Result<Vec<(redis::Cmd, u64)>> {
    let status = cluster.json(1, "/v1/ledger")?;
    let group = status["group"]
        .as_str()
        .and_then(|it| FromHex::from_hex(it).ok())
        .map(Digest)
        .context("no group")?;
    let expiry = status["next_expiry"].as_u64().context("no expiry")?;
    let of_clients = threads::map(0..CLIENTS, |client| {
        let mut connection = cluster.redis(1 + client as u16 % 3)?;
        let append = |at| {
            let entry = format!("build {round}.{client}.{at}");
            let digest = Digest::of(entry.as_bytes());
            let key = SigningKey::take(&mut digest.0.clone());
            let protocol = *b"cot-led\x01";
            let statement =
                Statement { protocol, group, phase: 6, view: 0, sequence: expiry, digest };
            let mut request = redis::cmd("LEDGER.APPEND");
            request.arg(entry).arg(hex::encode(key.verifying_key().to_bytes()));
            request.arg("EXPIRY").arg(expiry).arg(hex::encode(key.sign(&statement).0));
            let (position, _, _): (u64, String, u64) = request.query(&mut connection)?;
            Ok((request, position))
        };
        (0..ROUND_ENTRIES).map(append).collect::<Result<Vec<_>>>()
    })?;
    Ok(of_clients.concat())
}
