//! A Linux router with dnsmasq, a subnet for each machine, and a laptop that knows nothing but the token.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Program, program, wait};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use runner::needs::require;
use serde_json::{Value, json};

use super::World;
use super::guest::{BOOTS_WITHIN, Guest};
use super::lone::IMAGE;
use super::paths::{Namespace, ip, require_bridges};

const SUBNETS: u16 = 4;

/// Machine N is in subnet N, and has the name `nodeN.test`.
pub struct Site {
    /// The machines that run, by the numbers of their nodes.
    pub guests: BTreeMap<u16, Guest>,
    dnsmasq: Program,
    /// The last byte of each machine's address.
    hosts: BTreeMap<u16, u8>,
    router: Namespace,
    laptop: Namespace,
    /// Where its files are.
    pub folder: PathBuf,
}

impl Site {
    /// Creates the networks, without any machine.
    pub fn new(world: &mut World) -> Result<Site> {
        require_bridges()?;
        require(program::is_installed("dnsmasq"), "dnsmasq (scripts/setup --hosts)")?;
        let cluster = world.cluster()?;
        let folder = cluster.folder();
        fs::create_dir_all(&folder)?;
        let router = Namespace::make(format!("{}-router", cluster.name))?;
        let laptop = Namespace::make(format!("{}-laptop", cluster.name))?;
        ip(&router.1, &format!("link add far type veth peer name eth netns {}", laptop.1))?;
        ip(&router.1, "address add 198.51.100.1/24 dev far; link set far up; link set lo up")?;
        ip(
            &laptop.1,
            "address add 198.51.100.2/24 dev eth; link set eth up; route add default via 198.51.100.1",
        )?;
        router.0.within(|| Ok(fs::write("/proc/sys/net/ipv4/ip_forward", "1")?))?;
        let mut command = Command::new("dnsmasq");
        let options = "--no-daemon --conf-file=/dev/null --no-resolv --no-hosts --no-ping --domain=test \
            --local=/test/ --dhcp-authoritative --dhcp-leasefile=leases --dhcp-hostsfile=hosts \
            --dhcp-optsfile=options --dhcp-option=option:T1,5";
        command.args(options.split_whitespace()).current_dir(&folder);
        for net in 1..=SUBNETS {
            let device = format!("tuntap add net{net} mode tap; link set net{net} mtu 1400 up");
            ip(&router.1, &format!("{device}; address add 10.{net}.0.1/24 dev net{net}"))?;
            command.arg(format!("--dhcp-range=set:net{net},10.{net}.0.0,static,255.255.255.0,1h"));
        }
        // Only the first machine is told the MTU.
        command
            .arg("--dhcp-option=tag:net1,26,1400")
            .stderr(fs::File::create(folder.join("dnsmasq.log"))?);
        let hosts = BTreeMap::from_iter((1..=SUBNETS).map(|node| (node, 10)));
        fs::write(folder.join("hosts"), hosts_file(&hosts))?;
        fs::write(folder.join("options"), "")?;
        let dnsmasq = Program(router.0.within(|| Ok(command.spawn()?))?);
        Ok(Site { guests: BTreeMap::new(), dnsmasq, hosts, router, laptop, folder })
    }

    /// The IP address of a node.
    pub fn address(&self, node: u16) -> String {
        format!("10.{node}.0.{}", self.hosts[&node])
    }

    /// A machine gets another address when it starts or renews its lease, which it does every five seconds.
    pub fn renumber(&mut self, node: u16, last_byte: u8) -> Result<()> {
        self.hosts.insert(node, last_byte);
        fs::write(self.folder.join("hosts"), hosts_file(&self.hosts))?;
        self.reload()
    }

    /// Replaces the further options of leases, which are lines as dnsmasq reads them.
    pub fn set_options(&self, lines: &[&str]) -> Result<()> {
        fs::write(self.folder.join("options"), lines.join("\n") + "\n")?;
        self.reload()
    }

    fn reload(&self) -> Result<()> {
        Ok(kill(Pid::from_raw(self.dnsmasq.0.id().try_into()?), Signal::SIGHUP)?)
    }

    /// The path of a file in its folder.
    pub fn path(&self, name: &str) -> String {
        self.folder.join(name).to_string_lossy().into_owned()
    }

    /// Exports a new cluster to the folder `export`.
    pub fn export(&self, nodes: &[u16], options: &[&str]) -> Result<()> {
        let mut command = Command::new("scripts/cluster");
        command.args([
            "--state",
            &self.path("owner"),
            "export",
            "cloud",
            &self.path("export"),
            "--image",
            IMAGE,
        ]);
        command.args(options).args(nodes.iter().map(|node| format!("--node=node{node}.test")));
        program::run(&mut command).map(|text| print!("{text}"))
    }

    /// Gives a machine a new disk from an export, with the seed of this node.
    pub fn install(&self, machine: u16, export: &str, node: u16) -> Result<()> {
        let (from, to) = (self.folder.join(export), self.folder.join(format!("machine-{machine}")));
        fs::create_dir_all(&to)?;
        fs::copy(from.join("coterie.qcow2"), to.join("disk.qcow2"))?;
        Ok(fs::copy(from.join(format!("node-{node}/seed.img")), to.join("seed.img")).map(drop)?)
    }

    /// Copies the disk of a machine at one moment, as a hypervisor's backup does.
    pub fn copy_disk(&self, node: u16) -> Result<()> {
        let folder = self.folder.join(format!("machine-{node}"));
        let monitor = |command| {
            self.guests.get(&node).map(|it| it.monitor()?.execute(command, json!({}))).transpose()
        };
        monitor("stop")?;
        fs::copy(folder.join("disk.qcow2"), folder.join("copy.qcow2"))?;
        monitor("cont").map(drop)
    }

    /// Gives a machine that is off the copy of its disk.
    pub fn roll_back(&self, node: u16) -> Result<()> {
        let folder = self.folder.join(format!("machine-{node}"));
        Ok(fs::rename(folder.join("copy.qcow2"), folder.join("disk.qcow2"))?)
    }

    /// Starts a machine with a firmware and a controller, after killing it if it runs.
    pub fn start(&mut self, node: u16, (firmware, controller): (&str, &str)) -> Result<()> {
        self.guests.remove(&node);
        let options = format!(
            "{firmware} -drive file=disk.qcow2,if=none,id=disk {controller} \
             -drive file=seed.img,format=raw,if=virtio,readonly=on \
             -netdev tap,id=net,ifname=net{node},script=no,downscript=no \
             -device virtio-net-pci,netdev=net,mac=52:54:00:12:34:0{node}"
        );
        let folder = self.folder.join(format!("machine-{node}"));
        self.guests.insert(node, self.router.0.within(|| Guest::start(&folder, &options))?);
        Ok(())
    }

    /// Runs a function on the laptop.
    pub fn on_laptop<T: Send>(&self, function: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        self.laptop.0.within(function)
    }

    /// A command for the cluster, which begins without any state. It is to be run on the laptop.
    pub fn command(&self, words: &[&str]) -> Command {
        println!("$ coterie --endpoint … {}", words.join(" "));
        let _ = fs::remove_dir_all(self.folder.join("laptop"));
        let endpoints = Vec::from_iter(self.guests.keys().map(|node| self.address(*node)));
        let mut command = Command::new("scripts/cluster");
        command.args([
            "--state",
            &self.path("laptop"),
            "--token-file",
            &self.path("export/http-token"),
        ]);
        let authority = self.folder.join("ca.pem");
        command.env("COTERIE_CA", if authority.exists() { authority } else { PathBuf::new() });
        command.args(["--endpoint", &endpoints.join(",")]).args(words).stdin(Stdio::null());
        command
    }

    /// Runs a command on the laptop that may fail.
    pub fn attempt(&self, words: &[&str]) -> Result<Output> {
        let output = self.on_laptop(|| Ok(self.command(words).output()?))?;
        print!("{}", program::text(&output));
        Ok(output)
    }

    /// Runs a command that must succeed, or must fail, and print this text.
    pub fn expect(&self, words: &[&str], is_success: bool, text: &str) -> Result<String> {
        let output = self.attempt(words)?;
        let is_expected =
            output.status.success() == is_success && program::text(&output).contains(text);
        ensure!(
            is_expected,
            "'{}' has ended with {}, or not printed '{text}'",
            words.join(" "),
            output.status
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Waits until these nodes are the members, and all are healthy. Returns the status.
    pub fn await_health(&self, nodes: &[u16]) -> Result<Value> {
        wait::retry("all are healthy", BOOTS_WITHIN, || {
            wait::sleep(Duration::from_millis(500))?;
            let status = self
                .on_laptop(|| program::json(&mut self.command(&["status", "--json", "--check"])))?;
            let healthy = status["nodes"].as_array().context("no nodes")?.iter();
            let healthy = Vec::from_iter(
                healthy.map(|it| (it["health"] == "healthy").then(|| it["id"].clone())),
            );
            ensure!(Value::from(healthy) == Value::from(nodes), "{status}");
            ensure!(
                status["ledger"]["running"].as_array().is_some_and(|it| it.len() == nodes.len()),
                "{status}"
            );
            Ok(status)
        })
    }
}

fn hosts_file(hosts: &BTreeMap<u16, u8>) -> String {
    hosts
        .iter()
        .map(|(node, last)| format!("52:54:00:12:34:0{node},10.{node}.0.{last},node{node}\n"))
        .collect()
}
