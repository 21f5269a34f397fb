//! The ledger as a transparency log, checked with Go's implementation of notes, trees and tiles.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, program, wait};

use super::World;

const ROUNDS_WITHIN: Duration = Duration::from_secs(40);

fn tlog(cluster: &Cluster, command: &str, node: u16) -> Command {
    let mut tlog = Command::new("target/clients/tlog");
    tlog.arg(command).arg(format!("http://127.0.0.1:{}/v1/ledger/tlog", cluster.http_port(node)));
    tlog
}

/// Verifies the leaves from an index on at a node, and returns the size of its checkpoint.
fn monitor(cluster: &Cluster, node: u16, first: u64, witness: Option<&str>) -> Result<u64> {
    Ok(program::run(tlog(cluster, "monitor", node).arg(first.to_string()).args(witness))?
        .trim()
        .parse()?)
}

fn append(cluster: &Cluster, blocks: u64, entries: u64) -> Result<u64> {
    let mut connection = cluster.redis(1)?;
    for _ in 0..blocks {
        let mut batch = redis::pipe();
        (0..entries).for_each(|at| _ = batch.cmd("LEDGER.APPEND").arg(at));
        batch.exec(&mut connection)?;
    }
    cluster.append(1, "the last one")
}

fn expect_cosigned(cluster: &Cluster, key: &str, first: u64, size: u64) -> Result<()> {
    (1..=3).try_for_each(|node| {
        wait::retry("the witness cosigns", ROUNDS_WITHIN, || {
            ensure!(monitor(cluster, node, first, Some(key))? == size, "the checkpoint is old");
            Ok(())
        })
    })
}

fn expect_report(cluster: &Cluster, words: &str) -> Result<()> {
    (1..=3).try_for_each(|node| {
        let is_reported =
            || Ok(cluster.json(node, "/v1/ledger")?["witnesses"].to_string().contains(words));
        wait::until(words, ROUNDS_WITHIN, is_reported)
    })
}

/// A monitor follows the tiles and a witness cosigns, also after a pruning. Then a stolen key forks the log.
pub fn witnessed(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    ensure!(monitor(&cluster, 2, 0, None)? == 0);
    for (blocks, entries) in [(0, 0), (1, 254), (3, 170), (300, 220)] {
        let size = append(&cluster, blocks, entries)?;
        ensure!(monitor(&cluster, 2, 0, None)? == size);
    }
    for (tile, expected) in
        [("0/x001/000", 404), ("2/000.p/2", 404), ("0/0", 404), ("2/000.p/1", 200)]
    {
        let reply = harness::tcp::exchange(
            cluster.http_port(3),
            format!("HEAD /v1/ledger/tlog/tile/{tile} HTTP/1.1\r\nConnection: close\r\n\r\n")
                .as_bytes(),
            "\r\n\r\n",
        )?;
        ensure!(reply.starts_with(&format!("HTTP/1.1 {expected}")), "{tile}: {reply}");
    }

    let port = cluster.allow(0)?.to_string();
    let mut serve = tlog(&cluster, "witness", 1);
    let mut witness = serve.arg(&port).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let key = BufReader::new(witness.stdout.take().context("no output")?)
        .lines()
        .next()
        .context("no key")??;
    cluster.run(&["settings", "set", &format!("witnesses={key}@http://host:{port}/w1")])?;
    cluster.append_retrying(1, "after the restarts")?;
    for entries in [5, 70] {
        let size = append(&cluster, 40, entries)?;
        expect_cosigned(&cluster, &key, size, size)?;
    }
    cluster.run(&[
        "archive",
        &cluster.folder().join("archive").display().to_string(),
        "--prune",
    ])?;
    let pruned = cluster.json(1, "/v1/ledger")?["pruned"].as_u64().context("no status")?;
    ensure!(pruned > 65_536 && cluster.page(2, "/v1/ledger/tlog/tile/entries/000")?.0 == 410);
    expect_cosigned(&cluster, &key, pruned, append(&cluster, 1, 9)?)?;

    program::run(tlog(&cluster, "fork", 1).arg(&port).arg(cluster.folder().join("keys/node-1")))?;
    for _ in 0..2 {
        // The fork first has the same size as the ledger, and then a smaller one.
        let before: u64 = cluster.sample(2, "coterie_ledger_forks_total")?;
        append(&cluster, 0, 0)?;
        let has_more = || Ok(cluster.sample::<u64>(2, "coterie_ledger_forks_total")? > before + 1);
        wait::until("the witness refuses", ROUNDS_WITHIN, has_more)?;
        expect_report(&cluster, "FORK")?;
    }
    ensure!(
        cluster.page(3, "/healthz")?.1.contains("FORK"),
        "the health of the node hides the fork"
    );
    // It ends with its input.
    ensure!(witness.wait()?.success());
    expect_report(&cluster, "cannot be reached")?;
    cluster.run(&["add"])?;
    let is_asking = || Ok(cluster.shell(4, "bft status")?.contains("cannot be reached"));
    wait::until("a new node asks the witness", ROUNDS_WITHIN, is_asking)?;
    append(&cluster, 1, 1).map(drop)
}
