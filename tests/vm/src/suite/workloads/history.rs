//! Rollbacks, and the room that the images of previous revisions take.

use std::fs;

use anyhow::{Context, Result, ensure};
use harness::traffic::Load;
use harness::{Cluster, wait};

use super::{expect_answer, worker};
use crate::suite::migration::WITHIN;
use crate::suite::{NODES, World, require_guests};

/// Deploys a version with an image of its own, which has a file of this size.
fn deploy(world: &World, cluster: &Cluster, version: usize, file_bytes: usize) -> Result<()> {
    let folder = world.folder.join("files");
    fs::create_dir_all(&folder)?;
    fs::write(folder.join("padding"), version.to_string().repeat(file_bytes))?;
    let options = format!("--replicas 2 --env VERSION={version} --files {}", folder.display());
    cluster.run(&worker("web", &options))?;
    expect_version(cluster, version)
}

fn expect_version(cluster: &Cluster, version: usize) -> Result<()> {
    wait::retry("only the new version answers", WITHIN, || {
        (0..6).try_for_each(|_| expect_answer(cluster, "web", "/", &version.to_string()))
    })
}

/// The numbers of the revisions, each with whether its image is kept.
fn history(cluster: &Cluster) -> Result<Vec<(u64, bool)>> {
    let report = cluster.run_json(&["history", "web"])?;
    let rows = report["revisions"].as_array().context("no revisions")?.iter();
    Ok(rows.filter_map(|row| row["revision"].as_u64().zip(row["image_kept"].as_bool())).collect())
}

/// An update that was accepted can be undone without a failed request, also after a power failure.
pub fn rolls_back(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&[])?;
    deploy(world, cluster, 1, 1)?;
    cluster.fails(&["rollback", "web"], &["no previous revision", "history web"])?;
    cluster.fails(&["rollback", "nobody"], &["no container 'nobody'"])?;
    (2..=3).try_for_each(|version| deploy(world, cluster, version, 1))?;
    let forecast = cluster.http(2).call("POST", "/v1/containers/web/rollback?dry_run=true", "")?;
    ensure!(forecast["result"] == "updating", "{forecast}");
    let load = Load::run(cluster, "GET", "web", |_| {
        cluster.prints(&["rollback", "web"], &["environment.VERSION", "is running"])?;
        expect_version(cluster, 2)
    })?;
    load.ensure_no_failure()?;

    cluster.control_each("kill", &NODES)?;
    cluster.up(&[])?;
    let found = history(cluster)?;
    ensure!(found == [(4, true), (3, true), (1, true)], "{found:?}");
    cluster.fails(&["rollback", "web", "--to", "2"], &["revision 2 is not in"])?;
    cluster.run(&["rollback", "web", "--to", "1"])?;
    expect_version(cluster, 1)?;
    cluster.run(&["rm", "web"])?;
    wait::until("the images are gone", WITHIN, || {
        Ok(cluster.run_json(&["images"])?["images"][0].is_null())
    })
}

/// On disks with room for three images, updates go on, and the latest images stay.
pub fn gives_way(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&[])?;
    cluster.run(&worker("web", "--replicas 0"))?;
    let free = cluster.json(1, "/v1/schedule")?["disk_free_bytes"].as_u64().context("no disk")?;
    cluster.run(&["rm", "web"])?;
    (1..=5).try_for_each(|version| deploy(world, cluster, version, free as usize * 2 / 7))?;
    let found = history(cluster)?;
    ensure!(found[..2] == [(5, true), (4, true)] && found[4] == (1, false), "{found:?}");
    cluster.fails(&["rollback", "web", "--to", "1"], &["no longer kept"])?;
    cluster.run(&["rollback", "web"])?;
    expect_version(cluster, 4)
}
