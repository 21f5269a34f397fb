//! Hosts on this machine. Each has its own network, mounts and processes, which all end with its first one.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use nix::unistd::Pid;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::stories::World;
use crate::{clock, leftovers, runner};

/// How long nodes may take to boot and to elect, on a busy machine.
pub const SERVES_WITHIN: Duration = Duration::from_secs(60);

/// Why hosts cannot be made here, if they cannot. `programs` are needed as well.
pub fn obstacle(programs: &[&str]) -> Option<&'static str> {
    let common = ["unshare", "nsenter", "ovs-vswitchd", "socat", "redis-cli"];
    if !nix::unistd::geteuid().is_root() {
        Some("needs root")
    } else if !common.iter().chain(programs).all(|program| is_installed(program)) {
        Some("needs libvirt, Open vSwitch, systemd and socat (scripts/setup --hosts)")
    } else {
        None
    }
}

pub fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(program).exists())
}

/// The output of a command that must succeed.
pub fn succeed(command: &mut Command) -> anyhow::Result<String> {
    let Output { status, stdout, stderr } = command.stdin(Stdio::null()).output()?;
    let [stdout, stderr] = [stdout, stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
    ensure!(status.success(), "{command:?} failed ({status}): {stdout}{stderr}");
    Ok(stdout)
}

/// An export, beside the log of its story.
pub struct Export {
    pub cluster: Cluster,
    tool: &'static str,
    /// The folder of the story.
    pub scene: PathBuf,
}

impl Export {
    pub fn new(world: &mut World, tool: &'static str) -> anyhow::Result<Export> {
        let scene = std::path::absolute(runner::folder_of(world.story))?;
        Ok(Export { cluster: world.cluster()?, tool, scene })
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.scene.join("export").join(file)
    }

    /// Runs `export` with these options, and returns its report.
    pub fn run(&self, options: &[&str]) -> anyhow::Result<Value> {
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
    pub fn boot(&self, name: char) -> anyhow::Result<Host> {
        let (folder, number) = (self.scene.join(name.to_string()), name as u8 - b'a' + 1);
        let mut unshare = Command::new("unshare")
            .args([
                "--net",
                "--mount",
                "--pid",
                "--mount-proc",
                "--kill-child",
                "tests/vm/hosts/boot",
            ])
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
        let first =
            succeed(Command::new("ps").args(["-o", "pid=", "--ppid", &unshare.id().to_string()]))?;
        let (script, first) = (self.installed("host"), Pid::from_raw(first.trim().parse()?));
        Ok(Host { name, unshare, first, script, files: self.path(&format!("hosts/{name}")) })
    }
}

/// A running host. Dropping it is a power failure.
pub struct Host {
    name: char,
    unshare: Child,
    first: Pid,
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

    pub fn run(&self, line: &str) -> anyhow::Result<String> {
        println!("{}$ {line}", self.name);
        succeed(&mut self.command(line))
    }

    /// Runs a command of the installed script.
    pub fn script(&self, words: &str) -> anyhow::Result<String> {
        self.run(&format!("{} {words}", self.script))
    }

    pub fn install(&self) -> anyhow::Result<String> {
        succeed(self.command("\"$0/host\" install").arg(&self.files))
    }

    /// Joins two hosts by a veth pair, with the MTU of Ethernet.
    pub fn connect(&self, other: &Host) -> anyhow::Result<()> {
        // A new name, because the pair of a host that has died may not be gone yet.
        let (name, [one, two]) = (format!("to{}", other.first), [self, other].map(|it| it.first));
        let line =
            format!("link add name {name} netns {one} type veth peer name {name} netns {two}");
        succeed(Command::new("ip").args(line.split(' ')))?;
        for host in [self, other] {
            host.run(&format!(
                "ip link set {name} arp off up && ovs-vsctl add-port underlay {name}"
            ))?;
        }
        Ok(())
    }

    /// The reply of the node at this address to a command.
    pub fn redis(&self, address: &str, words: &[&str]) -> anyhow::Result<String> {
        let mut command = self.command("exec timeout 10 redis-cli -e -h \"$0\" \"$@\"");
        Ok(succeed(command.arg(address).args(words))?.trim_end().into())
    }

    /// Repeats a command until a node gives this reply.
    pub fn expect(&self, node: u16, words: &[&str], reply: &str) -> anyhow::Result<()> {
        let what = format!("node {node} answers {} from host {}", words[..2].join(" "), self.name);
        clock::wait(&what, SERVES_WITHIN, || {
            Ok(self.redis(&format!("10.77.0.{node}"), words)? == reply)
        })
    }

    /// A node's report, for the owner of the token.
    pub fn report(&self, node: u16, path: &str) -> anyhow::Result<Value> {
        let field = "<(sed 's/^/Authorization: Bearer /' \"$0/../../state/http-token\")";
        let line = format!("curl -sf --noproxy '*' -m 10 -H @{field} http://10.77.0.{node}{path}");
        Ok(serde_json::from_str(&succeed(self.command(&line).arg(&self.files))?)?)
    }

    pub fn raft(&self, node: u16) -> anyhow::Result<Value> {
        self.report(node, "/v1/raft/status")
    }

    pub fn wait_until_all_are_ready(&self) -> anyhow::Result<()> {
        clock::wait("all nodes are ready", SERVES_WITHIN, || self.script("status").map(|_| true))
    }

    /// Makes a node the leader. The hosts must have all nodes between them.
    pub fn make_leader(hosts: &[&Host], node: u16) -> anyhow::Result<()> {
        clock::wait(&format!("node {node} leads"), SERVES_WITHIN, || {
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

/// Copies a disk without filling its holes.
pub fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    succeed(Command::new("cp").arg("--sparse=always").args([from, to])).map(drop)
}
