//! The scripts of real libraries, and scripts that never end.

use runner::{Resource, Test, full};

use super::etcd::application;

const PROGRAMS: Resource = Resource {
    build: &[],
    files: &[
        "tests/vm/clients/run",
        "tests/vm/clients/store/stores.py",
        "tests/vm/clients/apps/lua",
        "apps/lua/tests/scripts",
    ],
};

#[rustfmt::skip]
pub const TESTS: &[Test] = &[
    full("scripts", 180, |world| application(world, "lua/libraries", &[])).uses(&[PROGRAMS]),
    full("scripts-smallest", 180, |world| application(world, "lua/libraries", &["--memory", "48"]))
        .uses(&[PROGRAMS]),
    full("script-heartbeats", 300, |world| application(world, "lua/heartbeats", &[]))
        .alone().uses(&[PROGRAMS]),
];
