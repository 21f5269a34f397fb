//! Kubeadm, and etcd's metrics, alarms and probes.

use runner::Test;

pub const TESTS: &[Test] = &[];
