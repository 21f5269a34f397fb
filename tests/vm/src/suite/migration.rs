//! Containers that move between machines. These tests need the guests.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use harness::{Cluster, TIMEOUT, tcp, wait};
use serde_json::json;

use super::{World, require_guests};

/// Longer than a lease.
pub(super) const WITHIN: Duration = Duration::from_secs(30);
/// The program's memory takes long enough to copy that a machine can be killed meanwhile.
const FILLED_KIB: &str = "8192";

/// A connection to `churn.wasm`, which must stay the same program, and lose nothing.
pub(super) struct Stream {
    socket: BufReader<TcpStream>,
    instance: Option<u64>,
    asked: u64,
}

impl Stream {
    /// Connects through a node, and asks once.
    pub(super) fn open(cluster: &Cluster, node: u16, service: &str) -> Result<Stream> {
        wait::retry(&format!("{service} answers"), WITHIN, || {
            let socket = tcp::connect(cluster.mesh_port(node), TIMEOUT)?;
            let mut stream = Stream { socket: BufReader::new(socket), instance: None, asked: 0 };
            stream.send(&format!("CONNECT {service}:80 HTTP/1.1\r\nHost: {service}\r\n\r\n"))?;
            stream.read_head()?;
            stream.ask_around(|| Ok(()))?;
            Ok(stream)
        })
    }

    /// The random number that the program has chosen at its start.
    pub(super) fn instance(&self) -> Option<u64> {
        self.instance
    }

    /// Sends half of a request, and the rest after `meanwhile`. The program checks all of its memory for it.
    pub(super) fn ask_around<T>(&mut self, meanwhile: impl FnOnce() -> Result<T>) -> Result<T> {
        self.asked += 1;
        self.send(&format!("GET /1/{}/verify HT", self.asked))?;
        let result = meanwhile()?;
        self.send("TP/1.1\r\n\r\n")?;
        self.read_head()?;
        let line = self.read_line()?;
        let found = line.split_whitespace().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        let [instance, _, number, previous, damaged] = found[..] else { bail!("{line}") };
        let is_next = number == self.asked && (self.instance.is_none() || previous + 1 == number);
        let is_same = *self.instance.get_or_insert(instance) == instance;
        ensure!(is_next && is_same && damaged == 0, "request {} gets {line}", self.asked);
        Ok(result)
    }

    fn send(&mut self, text: &str) -> Result<()> {
        Ok(self.socket.get_mut().write_all(text.as_bytes())?)
    }

    fn read_line(&mut self) -> Result<String> {
        let mut line = String::new();
        ensure!(self.socket.read_line(&mut line)? > 0, "the connection has ended");
        Ok(line)
    }

    fn read_head(&mut self) -> Result<()> {
        let status = self.read_line()?;
        ensure!(status.starts_with("HTTP/1.1 200"), "{status}");
        while self.read_line()? != "\r\n" {}
        Ok(())
    }
}

/// The nodes of a container's replicas, once all of them are ready.
pub(super) fn nodes_of(cluster: &Cluster, node: u16, name: &str) -> Result<Vec<u16>> {
    let status = wait::retry(&format!("{name} is ready"), WITHIN, || {
        let status = cluster.container(node, name)?;
        ensure!(status["containers"][0]["condition"] == "ready", "{status}");
        Ok(status)
    })?;
    let replicas = status["replicas"].as_array().into_iter().flatten();
    Ok(replicas.filter_map(|replica| replica["node"].as_u64()?.try_into().ok()).collect())
}

/// A program moves in the middle of a request. Its connection outlives a target and a source that die.
pub fn moves(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&["--memory", "128", "--trace", "100%"])?;
    cluster.run_guest("churn", "web", "--replicas 0")?;
    let resources = json!({ "cpu_millis": 500, "memory_bytes": 12 << 20 });
    let web = json!({ "image": "web", "arguments": [FILLED_KIB, "20"], "resources": resources });
    cluster.put_container("web", &web)?;
    let home = nodes_of(cluster, 1, "web")?[0];
    let (away, entry) = (home % 3 + 1, (home + 1) % 3 + 1);
    let mut stream = Stream::open(cluster, entry, "web")?;

    stream.ask_around(|| cluster.run(&["migrate", "web", "--to", &away.to_string()]))?;
    ensure!(nodes_of(cluster, entry, "web")? == [away], "it has not moved");
    check_trace(cluster)?;

    stream
        .ask_around(|| kill_in_migration(cluster, entry, home, home))
        .context("a killed target")?;
    ensure!(nodes_of(cluster, entry, "web")? == [away], "it has not stayed");

    stream
        .ask_around(|| {
            cluster.run(&["migrate", "web", "--to", &home.to_string()])?;
            restart(cluster, away)
        })
        .context("a source that is killed after the commit")?;

    kill_in_migration(cluster, entry, away, home).context("a killed source")?;
    ensure!(stream.ask_around(|| Ok(())).is_err(), "the program has outlived its machine");
    let successor = Stream::open(cluster, entry, "web")?;
    ensure!(successor.instance != stream.instance, "a copy of the program has gone on");
    Ok(())
}

fn check_trace(cluster: &Cluster) -> Result<()> {
    wait::until("the migration is a trace with its pause", WITHIN, || {
        let list = cluster.run(&["trace"])?;
        let line =
            list.lines().find(|line| line.contains("migration")).context("none is listed")?;
        Ok(cluster.run(&["trace", &line[..32]])?.contains("migration pause"))
    })
}

/// Kills a machine as soon as the log has a migration to `target`, which must fail then.
fn kill_in_migration(cluster: &Cluster, witness: u16, target: u16, victim: u16) -> Result<()> {
    let pid = cluster.pid(victim)?;
    std::thread::scope(|scope| {
        let request = scope.spawn(|| cluster.migrate(witness, "web", target));
        while !is_migrating(cluster, witness)? {
            ensure!(!request.is_finished(), "the migration has ended before the kill");
        }
        nix::sys::signal::kill(pid, nix::sys::signal::SIGKILL)?;
        wait::retry("the machine starts again", WITHIN, || cluster.control("start", victim))?;
        let report = request.join().expect("a request does not panic");
        ensure!(report.is_err(), "the migration has succeeded: {report:?}");
        Ok(())
    })?;
    wait_for_lease(cluster, victim)
}

fn is_migrating(cluster: &Cluster, node: u16) -> Result<bool> {
    let all = cluster.json(node, "/v1/schedule/migrations")?;
    Ok(all["in_progress"][0].is_object())
}

fn restart(cluster: &Cluster, node: u16) -> Result<()> {
    cluster.control("kill", node)?;
    cluster.control("start", node)?;
    wait_for_lease(cluster, node)
}

pub(super) fn wait_for_lease(cluster: &Cluster, node: u16) -> Result<()> {
    wait::until(&format!("node {node} has a lease"), WITHIN, || cluster.has_lease(node))
}
