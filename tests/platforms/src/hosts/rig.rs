//! Hosts on this machine. Each has its own network, mounts and processes, which all end with its first one.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::leftovers;
use harness::{Cluster, program, wait};
use nix::unistd::Pid;
use runner::World;
use runner::needs::{require, require_root};
use serde_json::Value;

/// How long nodes may take to boot and to elect, on a busy machine.
pub const SERVES_WITHIN: Duration = Duration::from_secs(60);

/// Skips the test unless hosts can be made here, and these programs are installed.
pub fn require_hosts(programs: &[&str]) -> Result<()> {
    require_root()?;
    let common = ["unshare", "nsenter", "ovs-vswitchd", "socat", "redis-cli"];
    let has_all = common.iter().chain(programs).all(|name| program::is_installed(name));
    require(has_all, "libvirt, Open vSwitch, systemd and socat (scripts/setup --hosts)")
}

/// An export, beside the log of its test.
pub struct Export {
    pub cluster: Cluster,
    tool: &'static str,
    /// The folder of the test.
    pub directory: PathBuf,
}

impl Export {
    pub fn new(world: &mut World, tool: &'static str) -> Result<Export> {
        let directory = std::path::absolute(&world.folder)?;
        Ok(Export { cluster: world.cluster()?, tool, directory })
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.directory.join("export").join(file)
    }

    /// Runs `export` with these options, and returns its report.
    pub fn run(&self, options: &[&str]) -> Result<Value> {
        let folder = self.path("");
        let words = ["export", self.tool, folder.to_str().context("not UTF-8")?, "--json"];
        Ok(serde_json::from_str(&self.cluster.run(&[&words, options].concat())?)?)
    }

    /// The name of a node's domain, unit or job.
    pub fn machine(&self, node: u16) -> String {
        format!("coterie-{}-node-{node}", self.cluster.name)
    }

    /// A file in the cluster's folder on a host.
    pub fn installed(&self, file: &str) -> String {
        format!("/var/lib/coterie/{}/{file}", self.cluster.name)
    }

    /// Boots the host with this name: a has the address 192.0.2.1, b the next, and so on.
    pub fn boot(&self, name: char) -> Result<Host> {
        let (folder, number) = (self.directory.join(name.to_string()), name as u8 - b'a' + 1);
        let mut unshare = Command::new("unshare")
            .args(["--net", "--mount", "--pid", "--mount-proc", "--kill-child"])
            .arg("tests/vm/hosts/boot")
            .arg(&folder)
            .arg(format!("192.0.2.{number}"))
            .stdout(Stdio::piped())
            .stderr(File::create(folder.with_extension("log"))?)
            .spawn()?;
        let mut line = String::new();
        BufReader::new(unshare.stdout.take().context("no output")?).read_line(&mut line)?;
        ensure!(
            line == "booted\n",
            "host {name}: {}",
            fs::read_to_string(folder.with_extension("log"))?
        );
        let first = program::run(Command::new("ps").args([
            "-o",
            "pid=",
            "--ppid",
            &unshare.id().to_string(),
        ]))?;
        let (script, first) = (self.installed("host"), Pid::from_raw(first.trim().parse()?));
        Ok(Host { name, unshare, first, script, files: self.path(&format!("hosts/{name}")) })
    }
}

/// A running host. Dropping it is a power failure.
pub struct Host {
    name: char,
    unshare: Child,
    /// Its first process.
    pub first: Pid,
    /// The installed script.
    script: String,
    /// Its folder in the export.
    pub files: PathBuf,
}

impl Host {
    /// A shell command on the host, not yet started.
    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--mount", "--pid", "--wd", "--target", &self.first.to_string()]);
        command.args(["bash", "-c", line]);
        command
    }

    pub fn run(&self, line: &str) -> Result<String> {
        println!("{}$ {line}", self.name);
        program::run(&mut self.command(line))
    }

    /// Runs a command of the installed script.
    pub fn script(&self, words: &str) -> Result<String> {
        self.run(&format!("{} {words}", self.script))
    }

    pub fn install(&self) -> Result<String> {
        program::run(self.command("\"$0/host\" install").arg(&self.files))
    }

    /// Joins two hosts by a veth pair, with the MTU of Ethernet.
    pub fn connect(&self, other: &Host) -> Result<()> {
        // A new name, because the pair of a host that has died may not be gone yet.
        let (name, [one, two]) = (format!("to{}", other.first), [self, other].map(|it| it.first));
        let line =
            format!("link add name {name} netns {one} type veth peer name {name} netns {two}");
        program::run(Command::new("ip").args(line.split(' ')))?;
        for host in [self, other] {
            host.run(&format!(
                "ip link set {name} arp off up && ovs-vsctl add-port underlay {name}"
            ))?;
        }
        Ok(())
    }

    /// The reply of the node at this address to a command.
    pub fn redis(&self, address: &str, words: &[&str]) -> Result<String> {
        let mut command = self.command("exec timeout 10 redis-cli -e -h \"$0\" \"$@\"");
        Ok(program::run(command.arg(address).args(words))?.trim_end().into())
    }

    /// Repeats a command until a node gives this reply.
    pub fn expect(&self, node: u16, words: &[&str], reply: &str) -> Result<()> {
        let what = format!("node {node} answers {} from host {}", words[..2].join(" "), self.name);
        wait::until(&what, SERVES_WITHIN, || {
            Ok(self.redis(&format!("10.77.0.{node}"), words)? == reply)
        })
    }

    /// A node's report, for the owner of the token.
    pub fn report(&self, node: u16, path: &str) -> Result<Value> {
        let field = "<(sed 's/^/Authorization: Bearer /' \"$0/../../state/http-token\")";
        let line = format!("curl -sf --noproxy '*' -m 10 -H @{field} http://10.77.0.{node}{path}");
        Ok(serde_json::from_str(&program::run(self.command(&line).arg(&self.files))?)?)
    }

    pub fn raft(&self, node: u16) -> Result<Value> {
        self.report(node, "/v1/raft/status")
    }

    pub fn wait_until_all_are_ready(&self) -> Result<()> {
        wait::until("all nodes are ready", SERVES_WITHIN, || self.script("status").map(|_| true))
    }

    /// Makes a node the leader. The hosts must have all nodes between them.
    pub fn make_leader(hosts: &[&Host], node: u16) -> Result<()> {
        wait::until(&format!("node {node} leads"), SERVES_WITHIN, || {
            let leader = hosts[0].raft(node)?["leader"].as_u64().context("no leader")?;
            let transfer = format!("sh {leader} 'raft transfer {node}'");
            if leader != u64::from(node) {
                hosts.iter().find_map(|host| host.script(&transfer).ok()).context("no transfer")?;
            }
            Ok(leader == u64::from(node))
        })
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // Its first process exits after all others. If that fails, the runner ends them.
        let _ = leftovers::kill_all(&[self.first]);
        let _ = self.unshare.wait();
    }
}
