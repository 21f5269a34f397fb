//! Redis clients with their default settings, connected to a follower while the leader is killed.
//!
//! The programs that use other languages are in `tests/vm/clients`.

use std::io::{BufRead, BufReader, read_to_string};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use anyhow::{Context, Result, bail, ensure};
use harness::{Cluster, ELECTION_WITHIN, Program, resp, wait};
use hostkit::clock;
use redis::Commands;

use super::{SKIPPED, World};

/// A client counts as working after this many replies.
const REPLIES: u64 = 20;
/// Requests for each command of `redis-benchmark`. Its default of 100,000 takes minutes without KVM.
const BENCHMARK_REQUESTS: &str = "10000";

/// A cluster of three nodes, with its first leader and the follower that the client uses.
struct Fixture {
    cluster: Cluster,
    leader: u16,
    follower: u16,
}

impl Fixture {
    fn boot(world: &mut World) -> Result<Fixture> {
        let cluster = world.boot(&[])?;
        let leader = cluster.leader(None)?;
        Ok(Fixture { cluster, leader, follower: leader % 3 + 1 })
    }

    fn port(&self) -> String {
        self.cluster.resp_port(self.follower).to_string()
    }

    fn read(&self, key: &str) -> Result<u64> {
        let value = resp::get(&mut self.cluster.redis(self.follower)?, key)?;
        Ok(value.with_context(|| format!("there is no key {key}"))?.parse()?)
    }

    /// Kills the leader. The client, which has counted to 1, must see every further number, and no error.
    /// Returns the last number.
    fn fail_over(&self, replies: &Receiver<String>) -> Result<u64> {
        self.cluster.control("kill", self.leader)?;
        let last = self.read("count")? + REPLIES;
        for number in 2..=last {
            let reply = replies.recv_timeout(ELECTION_WITHIN).context("the client has stopped")?;
            ensure!(reply == number.to_string(), "INCR number {number} got '{reply}'");
        }
        Ok(last)
    }

    /// Restarts the client's node. The client may see errors and lose a reply, but must continue to count.
    fn restart(&self, replies: &Receiver<String>, mut last: u64) -> Result<()> {
        self.cluster.control("kill", self.follower)?;
        self.cluster.control("start", self.follower)?;
        self.cluster.write(self.follower, "restarted", "yes")?;
        let (goal, started) = (self.read("count")? + REPLIES, clock::now());
        while last < goal {
            let reply = replies.recv_timeout(ELECTION_WITHIN).context("the client has stopped")?;
            ensure!(started.elapsed() < ELECTION_WITHIN, "the client still gets '{reply}'");
            if let Ok(number) = reply.parse() {
                ensure!(number > last, "the count went from {last} to {number}");
                last = number;
            }
        }
        Ok(())
    }
}

/// Runs the program of a library, which reconnects.
fn library(world: &mut World, name: &str, needs: &'static str) -> Result<()> {
    let fixture = Fixture::boot(world)?;
    let mut command = Command::new("tests/vm/clients/run");
    let mut program =
        Program(command.args([name, &fixture.port()]).stdout(Stdio::piped()).spawn()?);
    let output = program.0.stdout.take().context("its output")?;
    let mut lines = BufReader::new(output).lines().map_while(Result::ok);
    let Some(first) = lines.next() else {
        let status = program.0.wait()?;
        ensure!(status.code() == Some(SKIPPED), "{name} has failed: {status}");
        bail!(runner::Skip(needs));
    };
    ensure!(first == "1", "the first INCR got '{first}'");
    let (sender, replies) = mpsc::channel();
    thread::spawn(move || lines.try_for_each(|line| sender.send(line)));
    let last = fixture.fail_over(&replies)?;
    fixture.restart(&replies, last)?;
    Ok(())
}

/// The client `redis-py` in a failover and a restart.
pub fn redis_py(world: &mut World) -> Result<()> {
    library(world, "redis-py", "pip: run scripts/setup --clients")
}

/// The client `node-redis` in a failover and a restart.
pub fn node_redis(world: &mut World) -> Result<()> {
    library(world, "node-redis", "Node.js 20 or later")
}

/// The client `ioredis` in a failover and a restart.
pub fn ioredis(world: &mut World) -> Result<()> {
    library(world, "ioredis", "Node.js 20 or later")
}

/// The client `hiredis` in a failover and a restart.
pub fn hiredis(world: &mut World) -> Result<()> {
    library(world, "hiredis", "hiredis: run scripts/setup --clients")
}

/// The crate `redis`, whose connections do not reconnect.
pub fn redis_rs(world: &mut World) -> Result<()> {
    let fixture = Fixture::boot(world)?;
    let url = format!("redis://127.0.0.1:{}/", fixture.port());
    let mut connection = redis::Client::open(url)?.get_connection()?;
    let (first,): (u64,) = redis::transaction(&mut connection, &["count"], |connection, pipe| {
        pipe.incr("count", 1).query(connection)
    })?;
    ensure!(first == 1, "the first INCR got {first}");
    let (sender, replies) = mpsc::channel();
    let increment = move || connection.incr("count", 1).unwrap_or_else(|error| error.to_string());
    thread::spawn(move || std::iter::repeat_with(increment).try_for_each(|line| sender.send(line)));
    fixture.fail_over(&replies)?;
    Ok(())
}

/// `redis-benchmark` ends without an error or a warning, and each of its `INCR`s is executed once.
pub fn benchmark(world: &mut World) -> Result<()> {
    const COUNTER: &str = "counter:__rand_int__";
    let fixture = Fixture::boot(world)?;
    let requests = std::env::var("REDIS_BENCHMARK_REQUESTS").unwrap_or(BENCHMARK_REQUESTS.into());
    let mut command = Command::new("redis-benchmark");
    command.args(["-p", &fixture.port(), "-t", "set,get,incr,mset", "-n", &requests]);
    let mut program = Program(command.stderr(Stdio::piped()).spawn()?);
    wait::until("the first INCR", 12 * ELECTION_WITHIN, || {
        Ok(program.0.try_wait()?.is_some() || fixture.read(COUNTER)? > 0)
    })?;
    fixture.cluster.control("kill", fixture.leader)?;
    let was_running = program.0.try_wait()?.is_none();
    let printed = read_to_string(program.0.stderr.take().context("its messages")?)?;
    ensure!(program.0.wait()?.success() && printed.is_empty(), "redis-benchmark says '{printed}'");
    let count = fixture.read(COUNTER)?;
    ensure!(count.to_string() == requests, "{requests} INCRs have counted to {count}");
    ensure!(was_running, "it ended before the failover: raise REDIS_BENCHMARK_REQUESTS");
    Ok(())
}
