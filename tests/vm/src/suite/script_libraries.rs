//! The scripts of real libraries.

use runner::Test;

pub const TESTS: &[Test] = &[];
