//! Large values, long keys and long histories.

use runner::{Resource, Test, full};

use super::etcd::application;
use crate::resources::STORE_CLIENTS;

const PROGRAMS: Resource = Resource { build: &[], files: &["tests/vm/clients/apps/limits"] };
const USED: &[Resource] = &[STORE_CLIENTS, PROGRAMS];

#[rustfmt::skip]
pub const TESTS: &[Test] = &[
    full("kube-history", 420, |world| application(world, "limits/kube_history", &[])).uses(USED),
    full("seaweedfs", 600, |world| application(world, "limits/seaweed", &[])).uses(USED),
    full("cilium", 600, |world| application(world, "limits/cilium", &[])).alone().uses(USED),
];
