//! The operations of a cluster that boots from disks, behind a router. It has no `recover`, and cannot be
//! enlarged.

use std::fs;

use anyhow::Result;

use super::client::Place::Remote;
use super::parts::Operation;
use super::{Expected, Release, SNAPSHOTS, World};
use crate::suite::NODES;
use crate::suite::hypervisors::lone::IMAGE;
use crate::suite::hypervisors::routed::{found_with, start};
use crate::suite::hypervisors::site::Site;

/// All operations that work from another computer.
pub fn elsewhere(world: &mut World) -> Result<()> {
    let mut site = found_with(world, &["--open", "--append", SNAPSHOTS])?;
    trust(&site)?;
    let mut expected = Expected::fill(world, Remote(&site), Release::Current)?;
    transfer_snapshot(&mut site, &mut expected)?;

    site.guests.clear();
    NODES.into_iter().try_for_each(|node| start(&mut site, node))?;
    site.await_health(&NODES)?;
    expected.check_after(Operation::PowerLoss, Remote(&site))?;

    let (image, key) = (site.path("new"), site.path("export/keys/master"));
    fs::write(&image, [fs::read(IMAGE)?, b"new".to_vec()].concat())?;
    let steps: [(Operation, &[&str]); 6] = [
        (Operation::HeldUpgrade, &["upgrade", "--hold", "--image", &image]),
        (Operation::Rollback, &["upgrade", "--rollback"]),
        (Operation::Upgrade, &["upgrade", "--image", &image]),
        (Operation::Secure, &["secure", "--force"]),
        (Operation::Rotation, &["key", "rotate", "--key", &key]),
        (Operation::Rotation, &["key", "retire", "--key", &key]),
    ];
    for (operation, words) in steps {
        site.expect(words, true, "")?;
        trust(&site)?;
        expected.check_after(operation, Remote(&site))?;
    }
    replace_node(&mut site, &mut expected, &key)?;

    let backup = site.path("backup");
    site.expect(&["backup", &backup, "--key", &key], true, "wrote and verified")?;
    site.guests.clear();
    let new = found_with(world, &["--key", &key])?;
    new.expect(&["restore", &backup, "--key", &key], true, "restored and verified")?;
    fs::copy(site.path("ca.pem"), new.path("ca.pem"))?;
    expected.check_after(Operation::Restore, Remote(&new))
}

/// Lets the laptop trust the present authorities, so that its commands use TLS.
fn trust(site: &Site) -> Result<()> {
    Ok(fs::write(site.path("ca.pem"), site.expect(&["ca"], true, "CERTIFICATE")?)?)
}

fn transfer_snapshot(site: &mut Site, expected: &mut Expected) -> Result<()> {
    site.guests.remove(&3);
    expected.write_past_the_log(Remote(site), 1)?;
    start(site, 3)?;
    site.await_health(&NODES)?;
    expected.expect_snapshot(Remote(site), 3)?;
    expected.check_after(Operation::SnapshotTransfer, Remote(site))
}

/// Node 4 takes the place of node 2.
fn replace_node(site: &mut Site, expected: &mut Expected, key: &str) -> Result<()> {
    let more = site.path("more");
    let export = ["export", "cloud", &more, "--node", "node4.test", "--image", IMAGE, "--key", key];
    site.expect(&export, true, "node-4")?;
    site.install(4, "more", 4)?;
    start(site, 4)?;
    site.await_health(&[1, 2, 3, 4])?;
    expected.check_after(Operation::Add, Remote(site))?;
    site.expect(&["remove", "2"], true, "removed node 2")?;
    site.guests.remove(&2);
    expected.check_after(Operation::Remove, Remote(site))
}
