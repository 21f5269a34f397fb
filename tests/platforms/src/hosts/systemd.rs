//! The command lines of systemd's units on three hosts. systemd itself only verifies the units: it would
//! need the control groups of the machine.

use std::fs::{self, File};
use std::process::Child;

use anyhow::{Context, Result, ensure};
use harness::{program, wait};
use runner::World;

use super::rig::{self, Export, Host, SERVES_WITHIN};

const OPTIONS: &str = "--move --host a=192.0.2.1 --host b=192.0.2.2 --host c=192.0.2.3 --accel tcg \
    --mtu 1330 --http token --client-bridge clients --client-net 198.51.100.10/24 \
    --trace 5% --disk-dir";
/// It has what is special in units, in shells and in QEMU's options.
const DISKS: &str = "/var/lib/it's 100%, $HOME \"x\" -y";

/// A local cluster moves to three hosts, loses a disk, and replaces the node.
pub fn moves(world: &mut World) -> Result<()> {
    rig::require_hosts(&["systemd-analyze", "systemctl"])?;
    let export = Export::new(world, "systemd")?;
    move_cluster(&export)?;
    let hosts = [export.boot('a')?, export.boot('b')?, export.boot('c')?];
    let ([a, b, c], mut units) = (&hosts, Vec::new());
    a.connect(b)?;
    a.connect(c)?;
    for (host, node) in hosts.iter().zip(1..) {
        host.run("ip link add name clients up type bridge mcast_snooping 0")?;
        host.run("ip address add 198.51.100.1/24 dev clients")?;
        program::run(host.command("mkdir \"$0\"").arg(DISKS))?;
        host.install()?;
        units.push(Unit::start(&export, host, node)?);
    }
    b.expect(3, &["get", "local"], "data")?;
    ensure!(a.redis("198.51.100.11", &["ping"])? == "PONG", "node 1 lacks its NIC for clients");
    let page =
        |path: &str| a.run(&format!("curl -s --noproxy '*' -m 10 http://198.51.100.11{path}"));
    ensure!(page("/v1/raft/status")?.contains("needs the cluster's token"), "--http token is lost");
    ensure!(a.report(1, "/v1/console")?["nodes"][0]["url"] == "http://198.51.100.11");
    for address in ["198.51.100.11", "10.77.0.1"] {
        ensure!(with_tls(a, address, "/readyz")?.contains("healthy"));
    }
    has_no_loop(a)?;
    has_shell(&export, a)?;
    a.wait_until_all_are_ready()?;
    Host::make_leader(&[a, b, c], 3)?;

    let mut third = units.pop().context("no unit")?;
    c.run("kill $(cat /run/node-3.pid)")?;
    let (status, log) = third.end()?;
    ensure!(
        status == Some(0) && log.contains("transferring leadership"),
        "{status:?} after SIGTERM: {log}"
    );
    program::run(
        c.command("truncate -s 0 \"$0\"/*.img && truncate -s 32M \"$0\"/*.img").arg(DISKS),
    )?;
    let (status, log) = Unit::start(&export, c, 3)?.end()?;
    ensure!(status == Some(37) && log.contains("empty"), "{status:?} with an empty disk: {log}");

    wait::until("node 3 is removed", SERVES_WITHIN, || {
        a.script("sh 1 'raft remove 3'").map(|_| true)
    })?;
    export.run(&["--remove", "3", "--add", "c"])?;
    ensure!(c.install()?.contains("node 3 no longer runs here"));
    units.push(Unit::start(&export, c, 4)?);
    wait::until("node 4 votes", SERVES_WITHIN, || Ok(b.raft(4)?["membership"] == "voter"))?;
    a.expect(4, &["get", "local"], "data")?;
    c.script("uninstall")?;
    let left = c.run("ls -R /etc/systemd/system /sys/class/net")?;
    ensure!(!left.contains("coterie-"), "units are left: {left}");
    Ok(())
}

/// `export --secure` writes a cluster that is locked when it first boots.
pub fn locked(world: &mut World) -> Result<()> {
    rig::require_hosts(&["systemd-analyze", "systemctl"])?;
    let export = Export::new(world, "systemd")?;
    export.run(&["--secure", "--nodes", "1", "--host", "a=192.0.2.1", "--accel", "tcg"])?;
    let host = export.boot('a')?;
    host.install()?;
    let _unit = Unit::start(&export, &host, 1)?;
    host.wait_until_all_are_ready()?;
    let refusal = host.redis("10.77.0.1", &["set", "a", "b"]).err().context("it is open")?;
    ensure!(refusal.to_string().contains("connect with TLS"), "{refusal}");
    ensure!(with_tls(&host, "10.77.0.1", "/v1/kv/a")?.contains("token"));
    Ok(())
}

/// Gets a page from node 1, whose certificate must be valid for the address.
fn with_tls(host: &Host, address: &str, path: &str) -> Result<String> {
    host.script("sh 1 'security ca' > /run/ca.pem")?;
    host.run(&format!(
        "curl -sS --noproxy '*' -m 10 --cacert /run/ca.pem https://{address}:80{path}"
    ))
}

fn move_cluster(export: &Export) -> Result<()> {
    let (cluster, options) =
        (&export.cluster, OPTIONS.split(' ').chain([DISKS]).collect::<Vec<_>>());
    cluster.up(&["--disk-size", "32"])?;
    cluster.write(1, "local", "data")?;
    let refusal = export.run(&options).err().context("a running cluster has moved")?;
    ensure!(refusal.to_string().contains("before moving it"), "{refusal}");
    cluster.run(&["down"])?;
    ensure!(export.run(&["--move"]).is_err() && cluster.disk(1).exists(), "moved without hosts");
    export.run(&options)?;
    ensure!(!cluster.folder().exists(), "the nodes could run twice");
    Ok(())
}

/// Types a command on a terminal until it is answered, and detaches.
fn has_shell(export: &Export, host: &Host) -> Result<()> {
    let keys =
        r"until grep -qs 'commit index' /run/screen; do printf 'raft status\r'; sleep 0.5; done";
    let shell =
        format!("timeout 60 script -qfec '{} shell 1' /run/screen", export.installed("host"));
    host.run(&format!(r"({keys}; printf '\035') | {shell}")).map(drop)
}

/// A broadcast goes into both tunnels, unless it has come out of one.
fn has_no_loop(host: &Host) -> Result<()> {
    let bridge = host.run("ovs-vsctl list-br | grep ^cot")?.trim().to_owned();
    for (port, tunnels) in [("LOCAL".into(), 2), (format!("{bridge}h253"), 0)] {
        let flow = format!("in_port={port},dl_dst=ff:ff:ff:ff:ff:ff");
        let trace = host.run(&format!("ovs-appctl ofproto/trace {bridge} {flow}"))?;
        ensure!(trace.matches("output to native tunnel").count() == tunnels, "{trace}");
    }
    Ok(())
}

/// The process of a unit, and its output.
struct Unit(Child, std::path::PathBuf);

impl Unit {
    fn start(export: &Export, host: &Host, node: u16) -> Result<Unit> {
        let file = format!("/etc/systemd/system/{}.service", export.machine(node));
        let complaints = host.run(&format!("systemd-analyze verify {file} 2>&1"))?;
        ensure!(!complaints.contains("coterie"), "{complaints}");
        let text = host.run(&format!("cat {file}"))?.replace("\\\n", "");
        let line =
            text.lines().find_map(|line| line.strip_prefix("ExecStart=")).context("no command")?;
        // Except for these, the shell reads the quotes of a unit as systemd does.
        let line = line.replace("%%", "%").replace("$$", "\\$");
        let log = export.directory.join(format!("node-{node}.log"));
        let output = File::create(&log)?;
        let mut command = host.command(&format!("echo $$ >/run/node-{node}.pid && exec {line}"));
        Ok(Unit(command.stdout(output.try_clone()?).stderr(output).spawn()?, log))
    }

    fn end(&mut self) -> Result<(Option<i32>, String)> {
        let status = wait::exit("the unit ends", SERVES_WITHIN, &mut self.0)?;
        Ok((status.code(), String::from_utf8_lossy(&fs::read(&self.1)?).into()))
    }
}
