//! A request to a component cannot hurt its neighbours.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::traffic::Load;
use harness::{Cluster, resp, threads, wait};
use hostkit::clock;

use super::{ensure_no_restart, expect_answer};
use crate::suite::migration::{WITHIN, nodes_of};

/// The recipe for Rust has started this container, with 50 instances.
const POOL: &str = "faults";

/// Runs on the cluster on which the recipe for Rust was followed, which has compiled `program`.
pub(super) fn check(cluster: &Cluster, program: &str) -> Result<()> {
    requests_wait_together(cluster)?;
    expect_answer(cluster, POOL, &format!("/call/{POOL}"), "done\n")?;
    calls_follow_rules(cluster)?;
    faults_hurt_nobody(cluster)?;
    cluster.run(&["rm", POOL])?;
    cluster.run(&["run", program, "--name", "single", "--replicas", "3"])?;
    one_instance_survives_too(cluster)?;
    an_update_that_only_fails_is_rolled_back(cluster, program)?;
    values_are_whole(cluster, program)
}

/// Sends so many requests at once, and returns how long they have all taken.
fn in_parallel(cluster: &Cluster, service: &str, path: &str, count: usize) -> Result<Duration> {
    let started = clock::now();
    thread::scope(|scope| {
        let ask = |_| scope.spawn(|| expect_answer(cluster, service, path, "done\n"));
        let threads: Vec<_> = (0..count).map(ask).collect();
        threads.into_iter().try_for_each(|it| it.join().expect("a client does not panic"))
    })?;
    Ok(started.elapsed())
}

fn requests_wait_together(cluster: &Cluster) -> Result<()> {
    let took = in_parallel(cluster, POOL, "/wait", 50)?;
    println!("50 parallel requests that each wait 1 s have taken {took:?}");
    ensure!(took <= Duration::from_millis(2_500), "they have taken {took:?}");
    Ok(())
}

/// The language test has started `back`.
fn calls_follow_rules(cluster: &Cluster) -> Result<()> {
    let table = serde_json::json!({ "rules": [{ "rewrite": { "path": "/say/rewritten" } }] });
    cluster.mesh(1).put("routes/back", table)?;
    wait::retry("the rule applies", WITHIN, || {
        expect_answer(cluster, POOL, "/call/back", "rewritten")
    })
}

/// Sends a request, and leaves the response to the caller.
fn open(cluster: &Cluster, path: &str) -> Result<BufReader<TcpStream>> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, cluster.mesh_port(1)))?;
    stream.set_read_timeout(Some(WITHIN))?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {POOL}\r\n\r\n")?;
    Ok(BufReader::new(stream))
}

fn expect_panic(cluster: &Cluster, service: &str) -> Result<()> {
    let reply = cluster.proxy(2, service, "/panic")?;
    ensure!(reply.status == 500 && reply.failure.is_none(), "a panic gives {reply}");
    Ok(())
}

/// A panic each second, a request that never ends and 20 open streams, and a migration in the middle.
fn faults_hurt_nobody(cluster: &Cluster) -> Result<()> {
    let streams = (0..20).map(|_| open(cluster, "/events")).collect::<Result<Vec<_>>>()?;
    let _endless = open(cluster, "/loop")?;
    let target = nodes_of(cluster, 1, POOL)?[0] % 3 + 1;
    let load = Load::run(cluster, "GET", POOL, |load| {
        for second in 0..6 {
            expect_panic(cluster, POOL)?;
            if second == 3 {
                cluster.run(&["migrate", POOL, "--to", &target.to_string()])?;
            }
            load.wait_for(10)?;
            wait::sleep(Duration::from_secs(1))?;
        }
        Ok(())
    })?;
    load.ensure_no_failure()?;
    let snapshot = cluster.run_json(&["snapshot", POOL])?;
    ensure!(snapshot["verified"] == true, "{snapshot}");
    for stream in streams {
        let mut lines = stream.lines().map_while(Result::ok);
        ensure!(lines.any(|line| line == "data: 8"), "a stream has ended");
    }
    ensure_no_restart(cluster, POOL)
}

fn an_update_that_only_fails_is_rolled_back(cluster: &Cluster, program: &str) -> Result<()> {
    let client = |(), stop: &threads::Stop| {
        while !stop.is_set() {
            cluster.proxy(1, "single", "/panic")?;
        }
        Ok(())
    };
    let update = ["run", program, "--name", "single", "--env", "VERSION=2"];
    threads::during([()], client, || cluster.fails(&update, &["was rolled back", "trapped"]))
        .map(drop)
}

fn one_instance_survives_too(cluster: &Cluster) -> Result<()> {
    let load = Load::run(cluster, "GET", "single", |load| {
        (0..6).try_for_each(|_| load.wait_for(10).and_then(|()| expect_panic(cluster, "single")))
    })?;
    load.ensure_no_failure()?;
    ensure_no_restart(cluster, "single")?;
    in_parallel(cluster, "single", "/wait", 6)?;
    cluster.warns(&["ps"], &["'single' have waited for an instance"]).map(drop)
}

/// A write that is too large leaves the old value.
fn values_are_whole(cluster: &Cluster, program: &str) -> Result<()> {
    cluster.run(&["rm", "single"])?;
    cluster.run(&["run", program, "--name", "writer"])?;
    const MOST: usize = 1 << 20;
    for (length, expected) in
        [(200_000, 200_000), (MOST, MOST), (100, 100), (1_200_000, 100), (MOST, MOST)]
    {
        let reply = cluster.proxy(1, "writer", &format!("/store/{length}"))?;
        ensure!((reply.status == 200) == (length == expected), "{length} bytes give {reply}");
        let stored = resp::get(&mut cluster.redis(1)?, "value")?.map(|value| value.len());
        ensure!(stored == Some(expected), "after {length} bytes, the key has {stored:?}");
    }
    Ok(())
}
