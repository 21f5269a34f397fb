//! Job queues, caches and large collections. The tests themselves are in `tests/vm/clients/apps/queues`.

use std::process::Command;

use anyhow::Result;
use runner::{Resource, Test, full};

use super::etcd::{self, RUN};
use super::hypervisors::lone::IMAGE;
use super::{World, counts, require_file};
use crate::resources::{COUNTS, IMAGE_0_3, STORE_CLIENTS};

const PROGRAMS: Resource = Resource { build: &[], files: &["tests/vm/clients/apps/queues"] };
/// The last release whose collections were single values.
const RELEASE_0_3: &str = "target/peers/coterie-c5d094d";

#[rustfmt::skip]
pub const TESTS: &[Test] = &[
    full("job-queues", 420, |world| etcd::application(world, "queues/jobs", &[]))
        .alone()
        .uses(&[STORE_CLIENTS, PROGRAMS]),
    full("job-failover", 900, |world| etcd::application(world, "queues/failover", &[]))
        .uses(&[STORE_CLIENTS, PROGRAMS]),
    full("caches", 300, |world| etcd::application(world, "queues/caches", &[]))
        .uses(&[STORE_CLIENTS, PROGRAMS]),
    full("collections-million", 2_400, million).alone().uses(&[STORE_CLIENTS, PROGRAMS]),
    full("collections-views", 240, |world| views(world, "limits", &[]))
        .uses(&[STORE_CLIENTS, PROGRAMS]),
    full("collections-upgrade", 420, upgrade).uses(&[STORE_CLIENTS, PROGRAMS, IMAGE_0_3]),
    full("collections-counts", 900, counts::do_not_depend_on_sizes).alone().uses(&[COUNTS]),
];

/// The four collections are in the store at the same time.
fn million(world: &mut World) -> Result<()> {
    etcd::application(world, "queues/million", &["--memory", "1024", "--disk-size", "4096"])
}

/// Large collections are written before, during and after a rolling upgrade.
fn upgrade(world: &mut World) -> Result<()> {
    require_file(RELEASE_0_3, "the released image: scripts/peers/release 0.3.0")?;
    views(world, "upgrade", &["--image", RELEASE_0_3, "--memory", "128"])
}

/// Runs a check of what HTTP and etcd clients see.
fn views(world: &mut World, check: &str, options: &[&str]) -> Result<()> {
    let cluster = world.boot(options)?;
    let mut command = Command::new(RUN);
    etcd::run(world, &cluster, command.args(["apps", "queues/views", check]).env("IMAGE", IMAGE))
}
