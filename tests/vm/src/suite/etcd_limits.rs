//! Large values, long keys and long histories.

use runner::{Resource, Test, full};

use super::etcd::{application, key_space};
use super::snapshots::EVERY;
use crate::resources::STORE_CLIENTS;

const PROGRAMS: Resource = Resource { build: &[], files: &["tests/vm/clients/apps/limits"] };
const USED: &[Resource] = &[STORE_CLIENTS, PROGRAMS];

#[rustfmt::skip]
pub const TESTS: &[Test] = &[
    full("kube-objects", 420, |world| application(world, "limits/kube_objects", &[])).uses(USED),
    full("etcd-largest", 420, |world| application(world, "limits/largest", &["--append", EVERY])).uses(USED),
    full("etcd-largest-backup", 180, key_space::largest_are_backed_up),
    full("kube-history", 420, |world| application(world, "limits/kube_history", &[])).uses(USED),
    full("seaweedfs", 600, |world| application(world, "limits/seaweed", &[])).uses(USED),
    full("cilium", 600, |world| application(world, "limits/cilium", &[])).alone().uses(USED),
];
