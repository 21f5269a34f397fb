//! Kubeadm, and etcd's metrics, alarms and probes.

use runner::{Resource, Test, full};

use super::etcd::application;
use crate::resources::STORE_CLIENTS;

const PROGRAMS: Resource = Resource {
    build: &[],
    files: &["tests/vm/clients/apps/etcd", "tests/vm/clients/apps/kubeadm"],
};

#[rustfmt::skip]
pub const TESTS: &[Test] = &[
    full("kubeadm", 600, |world| application(world, "kubeadm/control_plane", &["--secure"]))
        .uses(&[STORE_CLIENTS, PROGRAMS]),
    full("etcd-surroundings", 420, |world| application(world, "etcd/surroundings", &[]))
        .uses(&[STORE_CLIENTS, PROGRAMS]),
];
