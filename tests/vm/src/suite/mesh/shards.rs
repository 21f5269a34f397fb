//! The mesh on several processors of a node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use harness::backend::Backend;
use harness::http::Pace;
use harness::shards::{CONNECTIONS, SERVICE, Spread, column, connect, first_processor_us, load};
use harness::{Cluster, qmp, wait};
use hostkit::clock;

use super::registry::register;
use crate::suite::{World, require_root};

const TWO_SHARDS: [&str; 4] = ["--cpus", "2", "--shards", "2"];
const STALL: Duration = Duration::from_secs(5);

/// Registers a fast instance of the service.
fn serve_orders(cluster: &Cluster) -> Result<Backend> {
    let backend = Backend::fixed(cluster.spare_port(0))?;
    cluster.allow(0)?;
    register(cluster, 1, SERVICE, "a", backend.port)?;
    Ok(backend)
}

/// Each of two shards serves about half of the requests, and no frame is lost or reordered.
fn spread(world: &mut World, options: &[&str]) -> Result<Spread> {
    let cluster = &world.boot(&[&["--nodes", "1"], &TWO_SHARDS[..], options].concat())?;
    let _backend = serve_orders(cluster)?;
    let spread = Spread::measure(cluster)?;
    println!("{spread:.4?}");
    ensure!((0.35..=0.65).contains(&spread.of_worker), "the shards are uneven: {spread:?}");
    ensure!(spread.disturbed < 1.0, "frames are lost or reordered: {spread:?}");
    let flows = cluster.shell_json(1, "netio flows 1000")?["flows"].take();
    let of_worker = column(&flows, "processor").iter().sum::<f64>();
    ensure!(
        of_worker >= CONNECTIONS as f64,
        "the worker has only {of_worker} of the flows: {flows}"
    );
    Ok(spread)
}

/// The switch sends each flow to the queue that answers it. With an older QEMU, the NIC has only one queue.
pub fn on_the_switch(world: &mut World) -> Result<()> {
    let Spread { crossed, has_queue, .. } = spread(world, &[])?;
    ensure!(crossed < 0.01 || !has_queue, "{crossed} of the frames have crossed processors");
    Ok(())
}

/// QEMU's own NIC spreads the flows by the node's hash and table.
pub fn with_rss(world: &mut World) -> Result<()> {
    require_root()?;
    let Spread { crossed, has_queue, .. } = spread(world, &["--net", "bridge"])?;
    ensure!(has_queue && crossed < 0.01, "{crossed} of the frames have crossed processors");
    Ok(())
}

/// A NIC on virtio-mmio has one queue pair, so the first processor passes the frames on.
pub fn with_one_queue(world: &mut World) -> Result<()> {
    let Spread { crossed, has_queue, .. } = spread(world, &["--machine", "microvm"])?;
    ensure!(!has_queue && crossed > 0.3, "only {crossed} of the frames have crossed processors");
    Ok(())
}

/// Beside four shards, the first processor has at most a fifth of its work for each request.
pub fn relieve_the_first(world: &mut World) -> Result<()> {
    let cluster = &world.boot(&["--nodes", "1", "--memory", "256"])?;
    let _backend = serve_orders(cluster)?;
    let alone = first_processor_us(cluster)?;
    cluster.run(&["down"])?;
    cluster.up(&["--cpus", "5", "--shards", "4"])?;
    let beside = first_processor_us(cluster)?;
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
        qmp::Debugger::attach(cluster, leader)?.with_first_processor_alone(|| {
            let started = clock::now();
            while started.elapsed() < STALL {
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

/// Stops a busy shard again and again, until it is caught with the heap's lock. The first processor then goes
/// on storing, and serving its own shard. None of the requests fails.
pub fn stall_with_heap(world: &mut World) -> Result<()> {
    let cluster = &world.boot(&[&["--nodes", "1"], &TWO_SHARDS[..]].concat())?;
    let _backend = serve_orders(cluster)?;
    let (mut clients, is_over) = (connect(cluster, 1)?, AtomicBool::new(false));
    std::thread::scope(|scope| {
        let goes_on = |_: &_| !is_over.load(Ordering::Relaxed);
        let requests = scope.spawn(move || clients.run(Pace::Closed, goes_on)?.without_failures());
        let result = catch_with_heap(cluster);
        is_over.store(true, Ordering::Relaxed);
        result.and(requests.join().expect("it does not panic").map(drop))
    })
}

fn catch_with_heap(cluster: &Cluster) -> Result<()> {
    /// The first processor waits twice as long for the lock.
    const SUSPICIOUS: Duration = Duration::from_millis(10);
    /// The node has updated its metrics of the heap after this time.
    const COUNTED: Duration = Duration::from_millis(1_100);
    let (mut debugger, mut store) = (qmp::Debugger::attach(cluster, 1)?, cluster.redis(1)?);
    let bypassed = || cluster.metric(1, "coterie_heap_standby_allocations_total");
    let started = clock::now();
    for stops in (1..).take_while(|_| started.elapsed() < Duration::from_secs(150)) {
        let is_caught = debugger.with_first_processor_alone(|| {
            let stopped = clock::now();
            redis::cmd("GET").arg("a").exec(&mut store)?;
            if stopped.elapsed() < SUSPICIOUS {
                return Ok(false);
            }
            let mut write_until = |end| {
                while stopped.elapsed() < end {
                    let sent = clock::now();
                    redis::cmd("INCR").arg("a").exec(&mut store)?;
                    ensure!(sent.elapsed().as_secs() < 1, "a write took {:?}", sent.elapsed());
                    wait::sleep(Duration::from_millis(20))?;
                }
                bypassed()
            };
            let before = bypassed()?;
            let during = write_until(COUNTED)?;
            Ok(during > before && write_until(STALL)? > during)
        })?;
        if is_caught {
            println!("the shard had the lock at stop {stops}");
            return Ok(());
        }
        wait::sleep(Duration::from_millis(5))?;
    }
    bail!("the shard was never caught with the lock")
}
