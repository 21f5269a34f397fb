//! A cluster that is only controlled through `scripts/cluster`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use anyhow::Context;
use nix::unistd::Pid;
use redis::Connection;
use serde_json::Value;

use crate::leftovers::CLUSTERS;
use crate::{client, clock};

/// The ports for stories, in blocks. They are below the ephemeral ports, and do not overlap with the defaults
/// of `scripts/cluster`.
const PORT_FIRST: u16 = 20_000;
const PORT_BLOCKS: u16 = 40;
/// The distance between the HTTP port and the RESP port of each node.
const HTTP_ABOVE: u16 = 1_000;
/// The same for its mesh port.
const MESH_ABOVE: u16 = 2_000;
/// No story has more nodes.
const NODES_MAX: u16 = 6;
/// The timeout for elections, on a busy host that also translates the machines' code.
pub const ELECTION_WITHIN: Duration = Duration::from_secs(15);

/// The environment variable with the number that distinguishes stories which run at the same time.
pub const LANE: &str = "COTERIE_TEST_LANE";

/// A cluster with its own name and ports.
pub struct Cluster {
    pub name: String,
    pub port_base: u16,
}

impl Cluster {
    /// Chooses free ports. Does not boot anything yet.
    ///
    /// # Errors
    /// If no ports are free.
    pub fn new(name: String) -> anyhow::Result<Cluster> {
        let process = u16::try_from(std::process::id() % u32::from(PORT_BLOCKS))?;
        let blocks = (0..PORT_BLOCKS).map(|turn| (process + turn) % PORT_BLOCKS);
        // Another story may be about to use ports that are still free.
        let lane: u16 = std::env::var(LANE).map_or(Ok(0), |lane| lane.parse())?;
        let blocks = blocks.filter(|block| block % crate::runner::LANES == lane);
        let mut bases =
            blocks.map(|block| PORT_FIRST + block / 10 * 3 * HTTP_ABOVE + block % 10 * 100);
        let port_base = bases.find(|base| are_free(*base)).context("no block of ports is free")?;
        Ok(Cluster { name, port_base })
    }

    /// The directory of the cluster's files.
    pub fn folder(&self) -> PathBuf {
        PathBuf::from(CLUSTERS).join(&self.name)
    }

    /// Tells the switch to accept any MAC address on a node's port, as it does for machines that are started
    /// by hand.
    pub fn unpin(&self, place: u16) -> anyhow::Result<()> {
        let mut switch = UnixStream::connect(self.folder().join("switch.sock"))?;
        writeln!(switch, "{{\"op\":\"unpin\",\"port\":\"{place}\"}}")?;
        let mut answer = String::new();
        BufReader::new(switch).read_line(&mut answer)?;
        anyhow::ensure!(answer.contains("\"ok\":true"), "the switch says {answer}");
        Ok(())
    }

    pub fn disk(&self, node: u16) -> PathBuf {
        self.folder().join(format!("node-{node}/disk.img"))
    }

    pub fn resp_port(&self, node: u16) -> u16 {
        self.port_base + node
    }

    pub fn http_port(&self, node: u16) -> u16 {
        self.port_base + HTTP_ABOVE + node
    }

    pub fn mesh_port(&self, node: u16) -> u16 {
        self.port_base + MESH_ABOVE + node
    }

    /// A call of `scripts/cluster` with these arguments, not yet started.
    pub fn command(&self, words: &[&str]) -> Command {
        println!("$ scripts/cluster {}", words.join(" "));
        let mut command = Command::new("scripts/cluster");
        command.args(["--name", &self.name]).args(words).stdin(Stdio::null());
        command
    }

    /// Runs a command that may fail.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn attempt(&self, words: &[&str]) -> anyhow::Result<Output> {
        let output = self.command(words).output().context("scripts/cluster")?;
        print!("{}", String::from_utf8_lossy(&output.stdout));
        print!("{}", String::from_utf8_lossy(&output.stderr));
        Ok(output)
    }

    /// Runs a command and returns its output.
    ///
    /// # Errors
    /// If it fails.
    pub fn run(&self, words: &[&str]) -> anyhow::Result<String> {
        let output = self.attempt(words)?;
        let said = String::from_utf8_lossy(&output.stderr);
        anyhow::ensure!(output.status.success(), "'{}' failed: {}", words.join(" "), said.trim());
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs a command that must fail, and returns its error messages.
    ///
    /// # Errors
    /// If it succeeds.
    pub fn run_in_vain(&self, words: &[&str]) -> anyhow::Result<String> {
        let output = self.attempt(words)?;
        anyhow::ensure!(
            !output.status.success(),
            "'{}' succeeded, but should have failed",
            words.join(" ")
        );
        Ok(String::from_utf8(output.stderr)?)
    }

    /// The arguments that boot the cluster.
    pub fn up_words<'a>(options: &[&'a str], port_base: &'a str) -> Vec<&'a str> {
        [&["up", "--port-base", port_base], options].concat()
    }

    /// Boots the cluster, and waits until it serves.
    ///
    /// # Errors
    /// If that fails.
    pub fn up(&self, options: &[&str]) -> anyhow::Result<String> {
        self.run(&Cluster::up_words(options, &self.port_base.to_string()))
    }

    /// Starts to boot the cluster, in its own process group as a shell would.
    ///
    /// # Errors
    /// If the script cannot be started.
    pub fn begin_up(&self, options: &[&str]) -> anyhow::Result<Child> {
        use std::os::unix::process::CommandExt;
        let base = self.port_base.to_string();
        let mut command = self.command(&Cluster::up_words(options, &base));
        command.process_group(0).spawn().context("scripts/cluster")
    }

    /// Runs a command of `scripts/cluster` on a node.
    ///
    /// # Errors
    /// If it fails.
    pub fn order(&self, order: &str, node: u16) -> anyhow::Result<()> {
        self.run(&[order, &node.to_string()]).map(drop)
    }

    /// Partitions a node from the others.
    ///
    /// # Errors
    /// If the command fails.
    pub fn part(&self, node: u16, others: &[u16]) -> anyhow::Result<()> {
        let others: Vec<_> = others.iter().map(u16::to_string).collect();
        self.run(&["partition", &format!("{node}|{}", others.join(","))]).map(drop)
    }

    /// The output of `status --json`.
    ///
    /// # Errors
    /// If the command fails.
    pub fn status(&self) -> anyhow::Result<Value> {
        let output = self.command(&["status", "--json"]).output()?;
        anyhow::ensure!(output.status.success(), "'status --json' failed");
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// The running machines, with the numbers of their nodes.
    ///
    /// # Errors
    /// If the status is not available.
    pub fn machines(&self) -> anyhow::Result<Vec<(u16, Pid)>> {
        let status = self.status()?;
        let nodes = status["nodes"].as_array().context("no nodes")?;
        let machine = |node: &Value| {
            let (id, pid) = (node["id"].as_u64()?, node["pid"].as_i64()?);
            Some((u16::try_from(id).ok()?, Pid::from_raw(i32::try_from(pid).ok()?)))
        };
        Ok(nodes.iter().filter_map(machine).collect())
    }

    /// Waits until there is a leader other than `not`, and returns it.
    ///
    /// # Errors
    /// On a timeout.
    pub fn leader(&self, not: Option<u16>) -> anyhow::Result<u16> {
        let mut leader = None;
        clock::wait("a leader", ELECTION_WITHIN, || {
            let known = self.status()?["leader"].as_u64();
            leader = known.and_then(|id| u16::try_from(id).ok()).filter(|id| Some(*id) != not);
            Ok(leader.is_some())
        })?;
        leader.context("no leader")
    }

    /// A node's Raft status.
    ///
    /// # Errors
    /// If the node does not respond.
    pub fn raft(&self, node: u16) -> anyhow::Result<Value> {
        client::json(self.http_port(node), "/v1/raft/status")
    }

    /// Waits until a node follows `leader` and has applied everything that is committed there.
    ///
    /// # Errors
    /// On a timeout.
    pub fn wait_until_follows(&self, node: u16, leader: u16) -> anyhow::Result<()> {
        let what = format!("node {node} follows node {leader} and has caught up");
        clock::wait(&what, ELECTION_WITHIN, || {
            let (theirs, own) = (self.raft(leader)?, self.raft(node)?);
            let committed = theirs["commit_index"].as_u64().context("no commit index")?;
            Ok(own["role"] == "follower"
                && own["leader"].as_u64() == Some(u64::from(leader))
                && own["term"] == theirs["term"]
                && own["last_applied"].as_u64() >= Some(committed))
        })
    }

    /// A Redis connection to a node.
    ///
    /// # Errors
    /// If the connection fails.
    pub fn redis(&self, node: u16) -> anyhow::Result<Connection> {
        client::redis(self.resp_port(node)).with_context(|| format!("node {node}"))
    }

    /// Writes through a node. Retries until the write succeeds, because elections may take long on a busy
    /// host.
    ///
    /// # Errors
    /// On a timeout.
    pub fn write(&self, node: u16, key: &str, value: &str) -> anyhow::Result<()> {
        clock::wait(&format!("SET {key} through node {node}"), ELECTION_WITHIN, || {
            client::set(&mut self.redis(node)?, key, value).map(|()| true)
        })
    }

    /// Checks that all these nodes return this value.
    ///
    /// # Errors
    /// If one returns another value.
    pub fn expect(&self, nodes: &[u16], key: &str, value: &str) -> anyhow::Result<()> {
        for node in nodes {
            let found = client::get(&mut self.redis(*node)?, key)?;
            anyhow::ensure!(
                found.as_deref() == Some(value),
                "node {node} says that {key} is {found:?}, not '{value}'"
            );
        }
        Ok(())
    }
}

fn are_free(base: u16) -> bool {
    let ports = (1..=NODES_MAX)
        .flat_map(|node| [0, HTTP_ABOVE, MESH_ABOVE].map(|above| base + above + node));
    ports.into_iter().all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok())
}
