//! Containers that move between machines. These tests need the guests.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::mesh::rig::{Rig, agent, fetch};
use super::{Ending, World};
use crate::{client, clock};

pub(super) const CHURN: &str = "target/guests/churn.wasm";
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
    pub(super) fn open(rig: &Rig, node: u16, service: &str) -> anyhow::Result<Stream> {
        let mut opened = None;
        clock::wait(&format!("{service} answers"), WITHIN, || {
            let socket = TcpStream::connect(("127.0.0.1", rig.cluster.mesh_port(node)))?;
            socket.set_read_timeout(Some(client::TIMEOUT))?;
            let mut stream = Stream { socket: BufReader::new(socket), instance: None, asked: 0 };
            stream.send(&format!("CONNECT {service}:80 HTTP/1.1\r\nHost: {service}\r\n\r\n"))?;
            stream.read_head()?;
            stream.ask_around(|| Ok(()))?;
            opened = Some(stream);
            Ok(true)
        })?;
        opened.context("no connection")
    }

    /// The random number that the program has chosen at its start.
    pub(super) fn instance(&self) -> Option<u64> {
        self.instance
    }

    /// Sends half of a request, and the rest after `meanwhile`. The program checks all of its memory for it.
    pub(super) fn ask_around<T>(
        &mut self,
        meanwhile: impl FnOnce() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        self.asked += 1;
        self.send(&format!("GET /1/{}/verify HT", self.asked))?;
        let result = meanwhile()?;
        self.send("TP/1.1\r\n\r\n")?;
        self.read_head()?;
        let line = self.read_line()?;
        let found = line.split_whitespace().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        let [instance, _, number, previous, damaged] = found[..] else { anyhow::bail!("{line}") };
        let is_next = number == self.asked && (self.instance.is_none() || previous + 1 == number);
        let is_same = *self.instance.get_or_insert(instance) == instance;
        ensure!(is_next && is_same && damaged == 0, "request {} gets {line}", self.asked);
        Ok(result)
    }

    fn send(&mut self, text: &str) -> anyhow::Result<()> {
        Ok(self.socket.get_mut().write_all(text.as_bytes())?)
    }

    fn read_line(&mut self) -> anyhow::Result<String> {
        let mut line = String::new();
        ensure!(self.socket.read_line(&mut line)? > 0, "the connection has ended");
        Ok(line)
    }

    fn read_head(&mut self) -> anyhow::Result<()> {
        let status = self.read_line()?;
        ensure!(status.starts_with("HTTP/1.1 200"), "{status}");
        while self.read_line()? != "\r\n" {}
        Ok(())
    }
}

/// Sends a request to the HTTP port of a node.
pub(super) fn call(
    rig: &Rig,
    node: u16,
    method: &str,
    path: &str,
    body: &Value,
) -> anyhow::Result<Value> {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    fetch(&agent(), method, rig.cluster.http_port(node), "node", path, &body)?.json()
}

/// The nodes of a container's replicas, once all of them are ready.
pub(super) fn nodes_of(rig: &Rig, node: u16, name: &str) -> anyhow::Result<Vec<u16>> {
    let mut status = Value::Null;
    clock::wait(&format!("{name} is ready"), WITHIN, || {
        status =
            client::json(rig.cluster.http_port(node), &format!("/v1/containers/{name}/status"))?;
        ensure!(status["containers"][0]["condition"] == "ready", "{status}");
        Ok(true)
    })?;
    let replicas = status["replicas"].as_array().into_iter().flatten();
    Ok(replicas.filter_map(|replica| replica["node"].as_u64()?.try_into().ok()).collect())
}

/// A program moves in the middle of a request. Its connection outlives a target and a source that die.
pub fn moves(world: &mut World) -> anyhow::Result<Ending> {
    if !Path::new(CHURN).exists() {
        return Ok(Ending::Skipped("needs tests/guests/build"));
    }
    let rig = Rig { cluster: world.boot(&["--memory", "128", "--trace", "100%"])? };
    let cluster = &rig.cluster;
    cluster.run(&["run", CHURN, "--name", "web", "--replicas", "0"])?;
    let resources = json!({ "cpu_millis": 500, "memory_bytes": 12 << 20 });
    let web = json!({ "image": "web", "arguments": [FILLED_KIB, "20"], "resources": resources });
    call(&rig, 1, "PUT", "/v1/containers/web", &web)?;
    let home = nodes_of(&rig, 1, "web")?[0];
    let (away, anchor) = (home % 3 + 1, (home + 1) % 3 + 1);
    let mut stream = Stream::open(&rig, anchor, "web")?;

    stream.ask_around(|| cluster.run(&["migrate", "web", "--to", &away.to_string()]))?;
    ensure!(nodes_of(&rig, anchor, "web")? == [away], "it has not moved");
    check_trace(&rig)?;

    stream.ask_around(|| kill_in_migration(&rig, anchor, home, home)).context("a killed target")?;
    ensure!(nodes_of(&rig, anchor, "web")? == [away], "it has not stayed");

    stream
        .ask_around(|| {
            cluster.run(&["migrate", "web", "--to", &home.to_string()])?;
            restart(&rig, away)
        })
        .context("a source that is killed after the commit")?;

    kill_in_migration(&rig, anchor, away, home).context("a killed source")?;
    ensure!(stream.ask_around(|| Ok(())).is_err(), "the program has outlived its machine");
    let successor = Stream::open(&rig, anchor, "web")?;
    ensure!(successor.instance != stream.instance, "a copy of the program has gone on");
    Ok(Ending::Good)
}

fn check_trace(rig: &Rig) -> anyhow::Result<()> {
    clock::wait("the migration is a trace with its pause", WITHIN, || {
        let list = rig.cluster.run(&["trace"])?;
        let line =
            list.lines().find(|line| line.contains("migration")).context("none is listed")?;
        Ok(rig.cluster.run(&["trace", &line[..32]])?.contains("migration pause"))
    })
}

/// Kills a machine as soon as the log has a migration to `target`, which must fail then.
fn kill_in_migration(rig: &Rig, witness: u16, target: u16, victim: u16) -> anyhow::Result<()> {
    let machines = rig.cluster.machines()?;
    let (_, pid) = machines.iter().find(|(node, _)| *node == victim).context("no machine")?;
    let path = format!("/v1/containers/web/migrate?node={target}");
    std::thread::scope(|scope| {
        let request = scope.spawn(|| call(rig, witness, "POST", &path, &Value::Null));
        while !is_migrating(rig, witness)? {
            ensure!(!request.is_finished(), "the migration has ended before the kill");
        }
        nix::sys::signal::kill(*pid, nix::sys::signal::SIGKILL)?;
        clock::wait("the machine starts again", WITHIN, || {
            rig.cluster.order("start", victim).map(|()| true)
        })?;
        let report = request.join().expect("a request does not panic");
        ensure!(report.is_err(), "the migration has succeeded: {report:?}");
        Ok(())
    })?;
    wait_for_lease(rig, victim)
}

fn is_migrating(rig: &Rig, node: u16) -> anyhow::Result<bool> {
    let all = client::json(rig.cluster.http_port(node), "/v1/schedule/migrations")?;
    Ok(all["in_progress"][0].is_object())
}

fn restart(rig: &Rig, node: u16) -> anyhow::Result<()> {
    rig.cluster.order("kill", node)?;
    rig.cluster.order("start", node)?;
    wait_for_lease(rig, node)
}

pub(super) fn wait_for_lease(rig: &Rig, node: u16) -> anyhow::Result<()> {
    clock::wait(&format!("node {node} has a lease"), WITHIN, || {
        Ok(client::json(rig.cluster.http_port(node), "/v1/schedule")?["lease_left_ms"].as_u64()
            > Some(0))
    })
}
