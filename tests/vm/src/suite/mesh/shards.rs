//! The mesh on several processors of a node.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::backend::Backend;
use harness::http::{Generator, Pace, Tally};
use harness::{Cluster, qmp, wait};
use hostkit::clock;
use serde_json::Value;

use super::registry::register;
use crate::suite::{World, require_root};

const CONNECTIONS: usize = 64;
const TWO_SHARDS: [&str; 4] = ["--cpus", "2", "--shards", "2"];
/// A shard has reported its figures after this time.
const REPORTED: Duration = Duration::from_millis(1_200);

/// Registers a fast instance of the service `orders`.
fn serve_orders(cluster: &Cluster) -> Result<Backend> {
    let backend = Backend::fixed(cluster.spare_port(0))?;
    cluster.allow(0)?;
    register(cluster, 1, "orders", "a", backend.port)?;
    Ok(backend)
}

fn connect(cluster: &Cluster, node: u16) -> Result<Generator> {
    Generator::connect(cluster.mesh_port(node), CONNECTIONS, "GET", "orders")
}

fn load(clients: &mut Generator, seconds: u64) -> Result<Tally> {
    clients.run(Pace::Closed, |tally| tally.elapsed.as_secs() < seconds)?.without_failures()
}

/// One column of a table that has a row for each processor.
fn column(rows: &Value, name: &str) -> Vec<f64> {
    rows.as_array()
        .into_iter()
        .flatten()
        .map(|row| row[name].as_f64().unwrap_or_default())
        .collect()
}

/// Each of two shards serves about half of the requests, and no frame is lost or reordered. Returns the share
/// of the frames that have crossed processors, and whether the worker has a queue.
fn spread(world: &mut World, options: &[&str]) -> Result<(f64, bool)> {
    let cluster = &world.boot(&[&["--nodes", "1"], &TWO_SHARDS[..], options].concat())?;
    let _backend = serve_orders(cluster)?;
    let mut clients = connect(cluster, 1)?;
    let mut sent = 0;
    while sent < 10_000 {
        sent += load(&mut clients, 1)?.sent;
    }
    wait::sleep(REPORTED)?;
    let requests = column(&cluster.shell_json(1, "mesh status")?["shards"], "requests");
    let processors = cluster.shell_json(1, "netio status")?["processors"].take();
    let sum = |name| column(&processors, name).iter().sum::<f64>();
    let crossed = sum("passed") / sum("received");
    println!(
        "the shards have served {requests:?} requests; {:.2} % of the frames have crossed",
        100.0 * crossed
    );
    ensure!(
        requests.iter().sum::<f64>() as usize == sent,
        "{sent} requests are counted as {requests:?}"
    );
    ensure!(
        (0.35..=0.65).contains(&(requests[1] / sent as f64)),
        "the shards have served {requests:?}"
    );
    ensure!(
        sum("out_of_order") + sum("dropped") < 1.0,
        "frames are lost or reordered: {processors}"
    );
    let flows = cluster.shell_json(1, "netio flows 1000")?["flows"].take();
    let of_worker = column(&flows, "processor").iter().sum::<f64>();
    ensure!(
        of_worker >= CONNECTIONS as f64,
        "the worker has only {of_worker} of the flows: {flows}"
    );
    Ok((crossed, processors[1]["queue"] == 1))
}

/// The switch sends each flow to the queue that answers it. With an older QEMU, the NIC has only one queue.
pub fn on_the_switch(world: &mut World) -> Result<()> {
    let (crossed, has_queue) = spread(world, &[])?;
    ensure!(crossed < 0.01 || !has_queue, "{crossed} of the frames have crossed processors");
    Ok(())
}

/// QEMU's own NIC spreads the flows by the node's hash and table.
pub fn with_rss(world: &mut World) -> Result<()> {
    require_root()?;
    let (crossed, has_queue) = spread(world, &["--net", "bridge"])?;
    ensure!(has_queue && crossed < 0.01, "{crossed} of the frames have crossed processors");
    Ok(())
}

/// A NIC on virtio-mmio has one queue pair, so the first processor passes the frames on.
pub fn with_one_queue(world: &mut World) -> Result<()> {
    let (crossed, has_queue) = spread(world, &["--machine", "microvm"])?;
    ensure!(!has_queue && crossed > 0.3, "only {crossed} of the frames have crossed processors");
    Ok(())
}

/// Beside four shards, the first processor has at most a fifth of its work for each request.
pub fn relieve_the_first(world: &mut World) -> Result<()> {
    let cluster = &world.boot(&["--nodes", "1", "--memory", "256"])?;
    let _backend = serve_orders(cluster)?;
    // The median of three, after the emulator has translated the code.
    let micros_per_request = || {
        let mut clients = connect(cluster, 1)?;
        load(&mut clients, 2)?;
        let measure = |_| {
            let before = qmp::first_processor_time(cluster, 1)?;
            let requests = load(&mut clients, 3)?.sent as f64;
            Ok((qmp::first_processor_time(cluster, 1)? - before).as_secs_f64() * 1e6 / requests)
        };
        let mut all = (0..3).map(measure).collect::<Result<Vec<f64>>>()?;
        all.sort_by(f64::total_cmp);
        anyhow::Ok(all[1])
    };
    let alone = micros_per_request()?;
    cluster.run(&["down"])?;
    cluster.up(&["--cpus", "5", "--shards", "4"])?;
    let beside = micros_per_request()?;
    println!(
        "a request takes the first processor {alone:.1} us alone, and {beside:.1} us beside four shards"
    );
    ensure!(beside <= 0.2 * alone, "a request takes it {beside:.1} us instead of {alone:.1} us");
    Ok(())
}

/// While the leader's shard stands still with requests for it, the leader leads and serves new clients of the
/// store. None of the requests fails.
pub fn stall(world: &mut World) -> Result<()> {
    let cluster = &world.boot(&TWO_SHARDS)?;
    let _backend = serve_orders(cluster)?;
    let leader = cluster.leader(None)?;
    cluster.mesh(leader).get("services/orders")?;
    let mut clients = connect(cluster, leader)?;
    let term = cluster.raft(leader)?["term"].take();
    let write = || anyhow::Ok(redis::cmd("INCR").arg("a").exec(&mut cluster.redis(leader)?)?);
    std::thread::scope(|scope| {
        let requests = scope.spawn(|| load(&mut clients, 8));
        wait::sleep(Duration::from_secs(1))?;
        qmp::with_first_processor_alone(cluster, leader, || {
            let started = clock::now();
            while started.elapsed() < Duration::from_secs(5) {
                write()?;
                wait::sleep(Duration::from_millis(20))?;
            }
            Ok(())
        })?;
        let slowest =
            requests.join().expect("it does not panic")?.latencies_ms.into_iter().reduce(f64::max);
        ensure!(slowest > Some(4_000.0), "the shard has not stood still: {slowest:?} ms");
        Ok(())
    })?;
    ensure!(cluster.raft(leader)?["term"] == term, "there was an election");
    Ok(())
}
