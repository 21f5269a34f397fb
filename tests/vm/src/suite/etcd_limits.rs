//! Large values, long keys and long histories.

use runner::Test;

pub const TESTS: &[Test] = &[];
