//! Job queues, caches and large collections.

use runner::Test;

pub const TESTS: &[Test] = &[];
