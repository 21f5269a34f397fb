//! Sentinel, and answers that describe the cluster.

use runner::Test;

pub const TESTS: &[Test] = &[];
