//! The driver of a cluster. It uses what users have: `scripts/cluster`, and the ports of the nodes.

mod conditions;
mod containers;
mod mesh;
mod requests;

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api::description::Description;
use api::transport::Credentials;
use hostkit::image;
use launcher::creation::Options;
use launcher::ports::etcd_ports;
use launcher::{secrets, state};
use nix::unistd::Pid;
use serde_json::Value;

use crate::{ELECTION_WITHIN, TIMEOUT, program, wait};

pub use conditions::Condition;
pub use mesh::MeshApi;

/// The distances from the Redis port of each node to its other ports.
const HTTP_OFFSET: u16 = 1_000;
const MESH_OFFSET: u16 = 2_000;

/// The memory and the disk in MiB that tests and benchmarks use, unless the options name others. Small
/// machines reach their limits soon, and the figures of all releases stay comparable.
pub fn small_machine(options: &Options) -> (u32, u32) {
    let memory_mib = options.memory_mib.unwrap_or(64);
    (memory_mib, options.disk_mib.unwrap_or(memory_mib.saturating_mul(2).max(256)))
}

/// A cluster, which need not run or exist yet. Dropping it stops nothing.
#[derive(Clone)]
pub struct Cluster {
    /// The value of `--name`.
    pub name: String,
    /// The value of `--port-base`.
    pub port_base: u16,
    /// The checkout.
    root: PathBuf,
    /// The directory that contains the cluster's folder.
    state: PathBuf,
    is_benchmark: bool,
    page_timeout: Duration,
    request_timeout: Duration,
}

impl Cluster {
    /// A cluster of a test, which runs in the checkout and whose environment selects the directory `state`.
    /// Commands and their output are printed.
    pub fn for_test(name: String, port_base: u16, state: &str) -> Cluster {
        let (root, state) = (PathBuf::new(), state.into());
        let (page_timeout, request_timeout) = (Duration::from_secs(3), TIMEOUT);
        Cluster { name, port_base, root, state, is_benchmark: false, page_timeout, request_timeout }
    }

    /// A cluster that a benchmark has created. Nothing is printed, and the timeouts allow for overload.
    pub fn for_benchmark(description: &Description) -> Result<Cluster> {
        Ok(Cluster {
            name: description.name.clone(),
            port_base: description.port_base,
            root: image::root()?,
            state: state::in_checkout(&description.name)?.path().with_file_name(""),
            is_benchmark: true,
            page_timeout: Duration::from_secs(15),
            request_timeout: Duration::from_secs(60),
        })
    }

    /// Another cluster in the same directory, such as the one that `restore` creates.
    pub fn sibling(&self, name: &str) -> Cluster {
        Cluster { name: name.into(), ..self.clone() }
    }

    /// The directory of the cluster's files.
    pub fn folder(&self) -> PathBuf {
        self.state.join(&self.name)
    }

    /// What HTTP clients show to the nodes. A benchmark is the owner of its cluster, and a test is anonymous.
    fn credentials(&self) -> Credentials {
        if self.is_benchmark {
            secrets::credentials(&self.folder())
        } else {
            Credentials::default()
        }
    }

    /// What a node has written to its serial port.
    pub fn serial_log(&self, node: u16) -> Result<String> {
        let bytes = fs::read(self.folder().join(format!("node-{node}/serial.log")))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Tells the switch to accept any MAC address on a node's port, as it does for machines that are started
    /// by hand.
    pub fn unpin(&self, node: u16) -> Result<()> {
        let mut switch = UnixStream::connect(self.folder().join("switch.sock"))?;
        writeln!(switch, "{{\"op\":\"unpin\",\"port\":\"{node}\"}}")?;
        let mut answer = String::new();
        BufReader::new(switch).read_line(&mut answer)?;
        ensure!(answer.contains("\"ok\":true"), "the switch says {answer}");
        Ok(())
    }

    /// The file of a node's disk.
    pub fn disk(&self, node: u16) -> PathBuf {
        self.folder().join(format!("node-{node}/disk.img"))
    }

    /// The host's port for a node's Redis port.
    pub fn resp_port(&self, node: u16) -> u16 {
        self.port_base + node
    }

    /// The host's port for a node's HTTP port.
    pub fn http_port(&self, node: u16) -> u16 {
        self.port_base + HTTP_OFFSET + node
    }

    /// The host's port for a node's etcd port. Ask after `up`, which avoids ports that are taken.
    pub fn etcd_port(&self, node: u16) -> u16 {
        let usual = etcd_ports::default_base(self.port_base) + node;
        etcd_ports::recorded(&self.folder(), node).unwrap_or(usual)
    }

    /// The host's port for a node's proxy.
    pub fn mesh_port(&self, node: u16) -> u16 {
        self.port_base + MESH_OFFSET + node
    }

    /// A call of `scripts/cluster` with these arguments, not yet started.
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(self.root.join("scripts/cluster"));
        if self.is_benchmark {
            command.arg("--state").arg(&self.state);
        } else {
            println!("$ scripts/cluster {}", words.join(" "));
        }
        command.args(["--name", &self.name]).args(words).stdin(Stdio::null());
        command
    }

    /// Runs a command that may fail.
    pub fn attempt(&self, words: &[&str]) -> Result<Output> {
        let output = self.command(words).output().context("scripts/cluster")?;
        if !self.is_benchmark {
            print!("{}", program::text(&output));
        }
        Ok(output)
    }

    /// Runs a command and returns its output.
    pub fn run(&self, words: &[&str]) -> Result<String> {
        let output = self.attempt(words)?;
        let printed = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "'{}' failed: {}", words.join(" "), printed.trim());
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs a command with `--json`, and parses its output.
    pub fn run_json(&self, words: &[&str]) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&[words, &["--json"]].concat())?)?)
    }

    /// Runs a command that must fail with all these texts on standard error, which it returns.
    pub fn fails(&self, words: &[&str], texts: &[&str]) -> Result<String> {
        self.check_errors(words, false, texts)
    }

    /// Runs a command that must succeed with all these texts on standard error, which it returns.
    pub fn warns(&self, words: &[&str], texts: &[&str]) -> Result<String> {
        self.check_errors(words, true, texts)
    }

    fn check_errors(&self, words: &[&str], succeeds: bool, texts: &[&str]) -> Result<String> {
        let Output { status, stderr, .. } = self.attempt(words)?;
        let errors = String::from_utf8(stderr)?;
        ensure!(status.success() == succeeds, "{words:?} has an unexpected {status}: {errors}");
        ensure!(texts.iter().all(|it| errors.contains(it)), "{words:?} lacks {texts:?}: {errors}");
        Ok(errors)
    }

    /// Runs a command that must succeed with all these texts on standard output.
    pub fn prints(&self, words: &[&str], texts: &[&str]) -> Result<()> {
        let output = self.run(words)?;
        ensure!(texts.iter().all(|it| output.contains(it)), "{words:?} lacks {texts:?}: {output}");
        Ok(())
    }

    /// Runs a line in the shell of a node, and returns its output.
    pub fn shell(&self, node: u16, line: &str) -> Result<String> {
        self.run(&["sh", &node.to_string(), line])
    }

    /// Runs a line with `--json` in the shell of a node, and returns its parsed output.
    pub fn shell_json(&self, node: u16, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.shell(node, &format!("{line} --json"))?)?)
    }

    /// Boots the cluster, and waits until it serves. New nodes get the sizes of [`small_machine`].
    pub fn up(&self, options: &[&str]) -> Result<String> {
        let sizes = self.small_sizes(options)?;
        let sizes = sizes.iter().map(String::as_str);
        self.up_as_user(&Vec::from_iter(options.iter().copied().chain(sizes)))
    }

    /// Boots the cluster with the sizes that users get, and waits until it serves.
    pub fn up_as_user(&self, options: &[&str]) -> Result<String> {
        self.run(&[&["up", "--port-base", &self.port_base.to_string()], options].concat())
    }

    /// Creates the cluster from a backup, and waits until it serves. Returns the report.
    pub fn restore(&self, file: &str) -> Result<String> {
        self.run(&["restore", file, "--port-base", &self.port_base.to_string()])
    }

    /// The options for those sizes of a new cluster that `options` leave open.
    fn small_sizes(&self, options: &[&str]) -> Result<Vec<String>> {
        if self.folder().join(state::DESCRIPTION).exists() {
            return Ok(Vec::new());
        }
        let value = |name| options.windows(2).find(|pair| pair[0] == name).map(|pair| pair[1]);
        let mib = |name| value(name).map(str::parse::<u32>).transpose();
        let given = Options {
            memory_mib: mib("--memory")?,
            disk_mib: mib("--disk-size")?,
            ..Options::default()
        };
        let (memory_mib, disk_mib) = small_machine(&given);
        let memory = given.memory_mib.is_none().then(|| format!("--memory={memory_mib}"));
        let disk = given.disk_mib.is_none().then(|| format!("--disk-size={disk_mib}"));
        Ok(memory.into_iter().chain(disk).collect())
    }

    /// Starts to boot the cluster, in its own process group as a shell would.
    pub fn begin_up(&self) -> Result<Child> {
        let mut command = self.command(&["up", "--port-base", &self.port_base.to_string()]);
        command.args(self.small_sizes(&[])?);
        command.process_group(0).spawn().context("scripts/cluster")
    }

    /// Runs a command such as `kill` or `start` on a node.
    pub fn control(&self, command: &str, node: u16) -> Result<()> {
        self.run(&[command, &node.to_string()]).map(drop)
    }

    /// Runs a command such as `kill` or `start` on these nodes, one after another.
    pub fn control_each(&self, command: &str, nodes: &[u16]) -> Result<()> {
        nodes.iter().try_for_each(|node| self.control(command, *node))
    }

    /// Partitions a node from the others.
    pub fn partition(&self, node: u16, others: &[u16]) -> Result<()> {
        let others: Vec<_> = others.iter().map(u16::to_string).collect();
        self.run(&["partition", &format!("{node}|{}", others.join(","))]).map(drop)
    }

    /// The output of `status --json`.
    pub fn status(&self) -> Result<Value> {
        program::json(&mut self.command(&["status", "--json"]))
    }

    /// The running machines, with the numbers of their nodes.
    pub fn machines(&self) -> Result<Vec<(u16, Pid)>> {
        let status = self.status()?;
        let nodes = status["nodes"].as_array().context("no nodes")?;
        let machine = |node: &Value| {
            let (id, pid) = (node["id"].as_u64()?, node["pid"].as_i64()?);
            Some((u16::try_from(id).ok()?, Pid::from_raw(i32::try_from(pid).ok()?)))
        };
        Ok(nodes.iter().filter_map(machine).collect())
    }

    /// The process of a node's machine, which must be running.
    pub fn pid(&self, node: u16) -> Result<Pid> {
        let found = self.machines()?.into_iter().find(|(id, _)| *id == node);
        Ok(found.with_context(|| format!("node {node} does not run"))?.1)
    }

    /// Waits until there is a leader other than `not`, and returns it.
    pub fn leader(&self, not: Option<u16>) -> Result<u16> {
        wait::retry("a leader", ELECTION_WITHIN, || {
            let known = self.status()?["leader"].as_u64().and_then(|id| u16::try_from(id).ok());
            known.filter(|id| Some(*id) != not).context("none is elected")
        })
    }
}
