//! The ledger: four nodes agree on its entries, even if one of them fails or all lose power.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::leftovers;
use harness::{Cluster, tcp, wait};
use serde_json::Value;

use super::World;

const NODES: [u16; 4] = [1, 2, 3, 4];
/// How long the ledger may be unavailable after a failure.
const AGAIN_WITHIN: Duration = Duration::from_secs(15);

/// Entries are appended, read and proven through every node. The primary is killed, and later all nodes are.
/// No entry may be lost or moved to another position.
pub fn survives(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "4"])?;
    let mut entries = Vec::new();
    for node in NODES {
        let entry = format!("from node {node}");
        append(&cluster, node, &entry, &mut entries)?;
        // Without a retry: it has been acknowledged.
        NODES
            .iter()
            .try_for_each(|other| cluster.json(*other, &format!("/v1/ledger/{node}")).map(drop))?;
    }
    let posted = tcp::exchange(
        cluster.http_port(2),
        b"POST /v1/ledger HTTP/1.1\r\nContent-Length: 6\r\nConnection: close\r\n\r\nposted",
        "\"seq\":5",
    )?;
    ensure!(posted.contains("200 OK") && posted.contains("\"view\":0"), "{posted}");
    let empty = b"POST /v1/ledger HTTP/1.1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
    tcp::exchange(cluster.http_port(3), empty, "\"seq\":6")?;
    entries.extend(["posted".into(), String::new()]);
    check(&cluster, &NODES, &entries)?;

    // Node 1 is the primary of view 0.
    cluster.control("kill", 1)?;
    append_again(&cluster, 2, "without the primary", &mut entries)?;
    check(&cluster, &[2, 3, 4], &entries)?;
    cluster.control("start", 1)?;
    append_again(&cluster, 1, "the primary is back", &mut entries)?;
    check(&cluster, &NODES, &entries)?;

    let pids: Vec<_> = cluster.machines()?.iter().map(|(_, pid)| *pid).collect();
    ensure!(pids.len() == 4, "four machines should run");
    leftovers::kill_all(&pids)?;
    cluster.control_each("start", &NODES)?;
    append_again(&cluster, 3, "after the power failure", &mut entries)?;
    check(&cluster, &NODES, &entries)?;
    fast_path_returns(&cluster, &mut entries)?;
    searches(&cluster)?;
    refusals(&cluster)
}

/// Entries are found by their digest and by their time. A query that is not understood is no answer.
fn searches(cluster: &Cluster) -> Result<()> {
    let digest = crypto::Digest::of(b"posted");
    let found = cluster.json(1, &format!("/v1/ledger?digest={digest}"))?["entries"][0].take();
    ensure!(found["seq"] == 5, "{found}");
    let page = cluster.json(4, &format!("/v1/ledger?since={}&from=5&limit=2", found["time_ms"]))?;
    ensure!(page["entries"][0] == found && page["next"] == 7, "{page}");
    for (query, expected) in [
        (format!("digest={digest}&from=6"), 404),
        (format!("digest={digest}&since=1"), 400),
        (format!("digest={digest}0"), 400),
        (format!("hash={digest}"), 400),
        ("digest=".into(), 400),
        ("since=yesterday".into(), 400),
        ("since=1&wait=1".into(), 400),
    ] {
        let (status, text) = cluster.page(2, &format!("/v1/ledger?{query}"))?;
        ensure!(status == expected, "{query}: {status} {text}");
    }
    Ok(())
}

/// The fast path needs prompt votes of all four, which a node that has just started may not give.
fn fast_path_returns(cluster: &Cluster, entries: &mut Vec<String>) -> Result<()> {
    wait::until("a decision takes the fast path", AGAIN_WITHIN, || {
        append(cluster, 2, "with all four", entries)?;
        let status = cluster.shell_json(2, "bft status")?;
        Ok(status["decided_fast"].as_u64() > Some(0))
    })
}

/// Appends an entry, which must get the next position.
fn append(cluster: &Cluster, node: u16, entry: &str, entries: &mut Vec<String>) -> Result<()> {
    let position = cluster.append(node, entry)?;
    entries.push(entry.into());
    ensure!(position == entries.len() as u64, "'{entry}' is at {position}");
    Ok(())
}

/// Appends an entry, and retries until the nodes agree again. Attempts without a response may have been
/// executed, too.
fn append_again(
    cluster: &Cluster,
    node: u16,
    entry: &str,
    entries: &mut Vec<String>,
) -> Result<()> {
    // The positions in between contain earlier attempts.
    entries.resize(cluster.append_retrying(node, entry)?.try_into()?, entry.into());
    Ok(())
}

/// Checks that these nodes have these entries at their positions, with the same digests and the votes of a
/// quorum.
fn check(cluster: &Cluster, nodes: &[u16], entries: &[String]) -> Result<()> {
    for (entry, position) in entries.iter().zip(1..) {
        let mut digests = Vec::new();
        for node in nodes {
            let proof = proof(cluster, *node, position)?;
            ensure!(proof["entry"] == entry.as_str(), "node {node}, {position}: {proof}");
            // A decision needs all four votes of the first phase, or three of the second.
            let certificate = &proof["certificate"];
            let signers = certificate["signers"].as_array().map_or(0, Vec::len);
            let is_proof = match certificate["phase"].as_str() {
                Some("prepare") => signers == 4,
                Some("commit") => signers == 3,
                _ => false,
            };
            ensure!(is_proof, "node {node}, {position}: {certificate}");
            digests.push(proof["digest"].clone());
            let read: String =
                redis::cmd("LEDGER.GET").arg(position).query(&mut cluster.redis(*node)?)?;
            ensure!(read == *entry, "node {node}, {position}: '{read}'");
        }
        ensure!(digests.windows(2).all(|two| two[0] == two[1]), "{position}: {digests:?}");
    }
    Ok(())
}

/// A node's proof of the entry at a position. Waits if the node is behind.
fn proof(cluster: &Cluster, node: u16, position: u64) -> Result<Value> {
    wait::retry("a proof", AGAIN_WITHIN, || cluster.json(node, &format!("/v1/ledger/{position}")))
}

/// Invalid requests are refused with a reason, and do no harm.
fn refusals(cluster: &Cluster) -> Result<()> {
    let (status, text) = cluster.page(3, "/v1/ledger/1000")?;
    ensure!(status == 404 && text.contains("no entry"), "{status} {text}");
    let (status, text) = cluster.page(3, "/v1/ledger/x")?;
    ensure!(status == 400, "{status} {text}");
    let status = cluster.shell_json(2, "bft status")?;
    ensure!(status["quorum"] == 3 && status["bad_signatures"] == 0, "{status}");
    // Only the image of the test 'liars' contains Byzantine behaviours.
    cluster.fails(&["sh", "2", "bft adversary silent"], &[])?;
    cluster.shell(2, "bft views")?;
    cluster.shell(2, "bft consensus")?;
    cluster.shell(2, "bft checkpoints")?;
    Ok(())
}
