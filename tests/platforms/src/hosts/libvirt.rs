//! libvirt's QEMU driver on two hosts, one of which dies.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::{program, wait};
use runner::World;

use super::rig::{self, Export, Host, SERVES_WITHIN};

const OPTIONS: &str = "--host a=192.0.2.1,east --host b=192.0.2.2,west --accel tcg --disk-size 32";

/// The host with the leader loses power, and the other one keeps writing.
pub fn host_dies(world: &mut World) -> Result<()> {
    rig::require_hosts(&["libvirtd", "virsh", "virt-xml-validate", "xmllint"])?;
    let export = Export::new(world, "libvirt")?;
    let report = export.run(&OPTIONS.split(' ').collect::<Vec<_>>())?;
    ensure!(report["warnings"][0] == "the loss of host a (nodes 1, 3) would cost the majority");
    validate(&export)?;
    let first_disk = export.directory.join("node-2.img");
    program::copy_disk(&export.path("hosts/b/node-2.img"), &first_disk)?;
    let (a, b) = (export.boot('a')?, export.boot('b')?);
    a.connect(&b)?;
    for host in [&a, &b] {
        host.run("tests/vm/hosts/libvirtd")?;
        host.install()?;
        host.script("start")?;
    }
    a.wait_until_all_are_ready()?;
    Host::make_leader(&[&a, &b], 2)?;
    // Full packets cross the tunnel in both directions, between nodes and between client and node.
    let value = "0123456789".repeat(5_000);
    b.expect(1, &["set", "large", &value], "OK")?;
    a.expect(2, &["get", "large"], &value)?;
    wait::until("the ledger takes an entry", SERVES_WITHIN, || {
        a.redis("10.77.0.2", &["ledger.append", "signed"]).map(|_| true)
    })?;
    ensure!(b.script("sh 2 'no such command'").is_err(), "the shell's status is lost");

    drop(b);
    for number in 1..=10 {
        a.expect(1, &["set", &format!("key-{number}"), "without b"], "OK")?;
    }
    a.expect(3, &["get", "large"], &value)?;
    let refusal = a.script("restart 1").err().map(|error| error.to_string()).unwrap_or_default();
    ensure!(
        refusal.contains("node 2 is not ready"),
        "a restart would cost the majority: {refusal}"
    );

    // What the unit of the network and libvirt do at a boot.
    let b = export.boot('b')?;
    a.connect(&b)?;
    b.script("network")?;
    b.run("tests/vm/hosts/libvirtd")?;
    b.expect(2, &["get", "key-10"], "without b")?;
    is_upgraded(&export, &b)?;
    old_disk_is_kept_out(&export, &b, &first_disk)?;
    a.expect(1, &["set", "last", "write"], "OK")?;
    // Options that the test does not boot.
    let others = "--accel kvm --reads lease --packed --ring-size 1024 --client-bridge br0 \
        --client-net 198.51.100.0/24";
    export.run(&others.split(' ').collect::<Vec<_>>())?;
    validate(&export)
}

fn validate(export: &Export) -> Result<()> {
    for (host, node) in [('a', 1), ('b', 2), ('a', 3)] {
        let domain = export.path(&format!("hosts/{host}/{}.xml", export.machine(node)));
        program::run(Command::new("virt-xml-validate").arg(domain).arg("domain"))?;
    }
    Ok(())
}

/// The node gets another image and more memory, and holds back new formats until it is told otherwise.
fn is_upgraded(export: &Export, b: &Host) -> Result<()> {
    let image = export.directory.join("image");
    fs::write(&image, [fs::read("target/coterie-node")?, b"another".into()].concat())?;
    export.run(&["--memory", "96", "--image", &image.to_string_lossy()])?;
    b.install()?;
    b.script("restart")?;
    program::run(
        b.command(&format!("cmp \"$0\" {}", export.installed("coterie-node"))).arg(image),
    )?;
    ensure!(b.run(&format!("virsh dominfo {}", export.machine(2)))?.contains("98304 KiB"));
    let held = b.script("sh 2 'raft formats'")?;
    b.script("enable")?;
    ensure!(
        b.script("sh 2 'raft formats'")? != held,
        "the node has not held anything back: {held}"
    );
    Ok(())
}

/// The disk of node 2 is lost, and somebody still has the one that the export made.
fn old_disk_is_kept_out(export: &Export, b: &Host, first_disk: &std::path::Path) -> Result<()> {
    let disk = export.installed("node-2/disk.img");
    b.script("stop")?;
    b.run(&format!("rm {disk}"))?;
    ensure!(export.run(&[])?["nodes"][1]["disk"].is_null(), "a second disk was made");
    program::copy_disk(first_disk, &b.files.join("node-2.img"))?;
    let refusal = b.install().err().map(|error| error.to_string()).unwrap_or_default();
    ensure!(refusal.contains("an old copy") && refusal.contains("node 2 has no disk"), "{refusal}");
    program::run(b.command(&format!("cp \"$0\" {disk}")).arg(first_disk))?;
    b.script("start")?;
    wait::until("node 2 is rejected", SERVES_WITHIN, || Ok(b.raft(2)?["health"] == "rejected"))
}
