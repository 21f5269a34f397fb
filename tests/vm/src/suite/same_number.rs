//! Two machines with the same node number, a common mistake when machines are started by hand.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::machine::Machine;
use harness::{Cluster, ELECTION_WITHIN, wait};
use hostkit::clock;

use super::World;

/// The gateway cannot tell two machines with one address apart; QEMU's user network reaches each.
const OPTIONS: &[&str] = &["--nodes", "5", "--clients", "user"];
/// The number that is used twice, and the node that the second machine replaces.
const NUMBER: u16 = 1;
const REPLACED: u16 = 5;
/// The other nodes, which are a majority.
const OTHERS: [u16; 3] = [2, 3, 4];
/// How long both machines run.
const TOGETHER: Duration = Duration::from_secs(3);

/// A machine with an empty disk uses the number of a node that has existed for longer.
pub fn impostor(world: &mut World) -> Result<()> {
    let cluster = world.boot(OPTIONS)?;
    // The real node has started twice, and its peers know that.
    cluster.control("kill", NUMBER)?;
    cluster.control("start", NUMBER)?;
    cluster.write(OTHERS[0], "count", "0")?;
    wait_until_healthy(&cluster)?;
    meet(&cluster, "stale", &OTHERS)
}

/// Both machines have started equally often, so only their random nonces differ.
pub fn twin(world: &mut World) -> Result<()> {
    let cluster = world.boot(OPTIONS)?;
    let mut leader = cluster.leader(None)?;
    while !OTHERS.contains(&leader) {
        let order = format!("raft transfer {}", OTHERS[0]);
        cluster.shell(leader, &order)?;
        leader = cluster.leader(Some(leader))?;
    }
    cluster.write(OTHERS[0], "count", "0")?;
    wait_until_healthy(&cluster)?;
    // Only a node that receives messages from the first machine can detect the second one. Followers send
    // each other few messages.
    meet(&cluster, "twin", &[leader])?;
    let printed = cluster.raft(leader)?["same_number"].clone();
    let text = format!("has the number {NUMBER}");
    let is_reported = printed.as_str().is_some_and(|printed| printed.contains(&text));
    ensure!(is_reported, "the leader shows {printed} of two machines with one number");
    Ok(())
}

/// Runs both machines for a while. The witnesses must refuse the second one's frames for this cause.
fn meet(cluster: &Cluster, cause: &str, witnesses: &[u16]) -> Result<()> {
    let mut impostor = Machine::renumbered(cluster, REPLACED, NUMBER)?;
    // The second machine also takes part in the ledger, with the keys of that number.
    impostor.replace(&format!("keys/node-{REPLACED}"), &format!("keys/node-{NUMBER}"))?;
    cluster.control("kill", REPLACED)?;
    cluster.leader(Some(REPLACED))?;
    [NUMBER, REPLACED].iter().try_for_each(|node| cluster.unpin(*node))?;

    let mut child = impostor.start()?;
    let count = count_meanwhile(cluster)?;
    is_noticed(cluster, cause, witnesses)?;
    child.kill()?;
    child.wait()?;
    // The first machine has lost nothing, and is healthy again.
    wait_until_healthy(cluster)?;
    cluster.expect(&[NUMBER, 2, 3, 4], "count", &count.to_string())
}

/// Increments a counter through another node, and returns its value. No write may be lost or refused.
fn count_meanwhile(cluster: &Cluster) -> Result<u64> {
    let mut bystander = cluster.redis(OTHERS[0])?;
    let started = clock::now();
    let mut count = 0;
    while started.elapsed() < TOGETHER {
        let value: u64 = redis::cmd("INCR").arg("count").query(&mut bystander)?;
        count += 1;
        ensure!(value == count, "increment {count} has led to {value}");
    }
    println!("{count} writes were acknowledged meanwhile");
    Ok(count)
}

/// Waits until the peers refuse the second machine's frames, and until that machine logs why.
fn is_noticed(cluster: &Cluster, cause: &str, witnesses: &[u16]) -> Result<()> {
    for &node in witnesses {
        let refused = format!("coterie_link_frames_refused_total{{cause=\"{cause}\"}}");
        wait::until(&format!("node {node} refuses frames"), ELECTION_WITHIN, || {
            Ok(cluster.metric(node, &refused)? > 0)
        })?;
    }
    let superseded = "coterie_link_frames_refused_total{cause=\"superseded\"}";
    wait::until("the second machine says what is wrong", ELECTION_WITHIN, || {
        let counted = cluster.metric(REPLACED, superseded)?;
        let log = cluster.run(&["logs", &REPLACED.to_string()])?;
        Ok(counted > 0 && log.contains("another machine has its number"))
    })
}

fn wait_until_healthy(cluster: &Cluster) -> Result<()> {
    wait::until("the node that had the number first is healthy", ELECTION_WITHIN, || {
        Ok(cluster.page(NUMBER, "/healthz")?.0 == 200)
    })
}
