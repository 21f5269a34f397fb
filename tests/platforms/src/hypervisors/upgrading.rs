//! Machines that have booted the disk of release 0.3.0 are upgraded over HTTP.

use std::fs;

use anyhow::{Result, ensure};
use harness::NODES;
use runner::needs::require_guests;

use super::World;
use super::guest::{BIOS, BLK};
use super::lone::IMAGE;
use super::recovery::{await_status, check, fill, rebuild, run};
use super::site::Site;

const OLD_IMAGE: &str = "target/peers/coterie-c5d094d";
const OLD_DISK: &str = "target/peers/coterie-c5d094d.qcow2";

/// The upgrade is held, rolled back and finished. Then the tools for a bad day work on the old disks.
pub fn from_released_disk(world: &mut World) -> Result<()> {
    super::guest::require_uefi()?;
    require_guests()?;
    let mut site = Site::new(world)?;
    export_released(&site)?;
    rebuild(&mut site, "prod", &NODES)?;
    run(&site, "--context prod status --wait", true, "")?;
    fill(&site)?;
    for (line, is_success, text) in [
        ("backup before", true, "wrote and verified"),
        ("restore before --in-place --yes", false, "upgrade it first"),
        ("upgrade --image new --hold", true, "not finished"),
        ("upgrade --rollback", true, "old image again"),
        ("upgrade --image new", true, "upgraded"),
        ("token rotate", true, "still valid"),
        ("token retire", true, "is retired"),
        ("settings set --node 1 zone=a", true, "changed"),
        ("logs 1 --previous", true, "The run ended"),
        ("restore before --in-place --yes", true, "restored and verified"),
    ] {
        run(&site, &format!("--context prod {line}"), is_success, text)?;
    }
    await_status(&site, "prod", "healthy", NODES.len())?;
    check(&site, "prod")
}

/// An upgrade changes nothing while a machine is too small, and works once its owner has enlarged it.
pub fn too_small(world: &mut World) -> Result<()> {
    super::guest::require_grub()?;
    let mut site = Site::new(world)?;
    export_released(&site)?;
    let start =
        |site: &mut Site, node, mib: u32| site.start(node, (&format!("{BIOS} -m {mib}"), BLK));
    for (node, mib) in [(1, 48), (2, 48), (3, 32)] {
        site.install(node, "prod", node)?;
        start(&mut site, node, mib)?;
    }
    run(&site, "--context prod status --wait", true, "")?;
    run(&site, "--context prod sh 3 'kv set key value'", true, "")?;
    let upgrade = "--context prod upgrade --image new";
    let printed = run(&site, upgrade, false, "the memory of node 3 is too small")?;
    ensure!(printed.contains("at least 48 MiB") && !printed.contains("writing"), "{printed}");
    start(&mut site, 3, 48)?;
    run(&site, "--context prod status --wait", true, "")?;
    run(&site, upgrade, true, "upgraded")?;
    run(&site, "--context prod sh 3 'kv get key'", true, "value").map(drop)
}

/// Creates the export `prod` with the released disk, and the images `old` and `new`.
fn export_released(site: &Site) -> Result<()> {
    fs::copy(OLD_IMAGE, site.path("old"))?;
    fs::copy(IMAGE, site.path("new"))?;
    let nodes = NODES.map(|node| format!("--node={}", site.address(node))).join(" ");
    run(site, &format!("export cloud prod --image old {nodes}"), true, "")?;
    Ok(fs::copy(OLD_DISK, site.path("prod/coterie.qcow2")).map(drop)?)
}
