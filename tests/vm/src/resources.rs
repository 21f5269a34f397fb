//! What tests use besides their own code: files of the repository, and things that are built for them.

use runner::Resource;

/// `COTERIE_TOOLS` may select the build for tests, which is not optimised.
const BUILD_BENCH: &str = "env -u COTERIE_TOOLS scripts/bench --build";

const fn files(files: &'static [&'static str]) -> Resource {
    Resource { build: &[], files }
}

/// What every test uses, besides this program and `coterie`.
pub const COMMON: Resource = Resource {
    build: &["scripts/image --quietly --node --adapter", "scripts/cluster list"],
    files: &[
        "target/coterie-node",
        "target/coterie-node.debug",
        "target/coterie-adapter.wasm",
        "target/guests/churn.wasm",
        "target/guests/server.wasm",
        "target/guests/worker.wasm",
        "tests/guests",
        "images/bft.toml",
        "scripts/audit",
        "scripts/cluster",
        "scripts/promtool",
        "scripts/tools.sh",
    ],
};

pub const GENERATOR: Resource = Resource {
    build: &["scripts/image --quietly", BUILD_BENCH],
    files: &["target/coterie-pktgen", "target/release/bench", "scripts/bench"],
};
pub const ADVERSARY: Resource = Resource {
    build: &["scripts/image --quietly --adversary"],
    files: &["target/coterie-adversary"],
};
pub const LINUX: Resource = Resource {
    build: &["scripts/peers/linux"],
    files: &["target/peers/linux/kernel", "target/peers/linux/initrd"],
};
pub const COUNTS: Resource = Resource {
    build: &[BUILD_BENCH],
    files: &["target/release/bench", "scripts/bench", "tests/bench/counts.toml"],
};

pub const IMAGE_0_1: Resource =
    Resource { build: &["scripts/peers/release 0.1.0"], files: &["target/peers/coterie-7b64c7b"] };
pub const IMAGE_0_2: Resource =
    Resource { build: &["scripts/peers/release 0.2.0"], files: &["target/peers/coterie-2348381"] };
pub const IMAGE_0_3: Resource =
    Resource { build: &["scripts/peers/release 0.3.0"], files: &["target/peers/coterie-c5d094d"] };
pub const DISK_0_3: Resource = Resource {
    build: &["scripts/peers/release --disk 0.3.0"],
    files: &["target/peers/coterie-c5d094d.qcow2"],
};
pub const RELEASES: Resource = files(&["tests/releases", ":!*.md"]);
/// Where the names are that the programs themselves do not print.
pub const NAMES: Resource = files(&[
    "*.md",
    "docs/openapi.yaml",
    "scripts/bench",
    "scripts/coterie/help.txt",
    "scripts/fuzz",
    "scripts/image",
    "scripts/setup",
    "scripts/test",
    "tests/bench/src/help.txt",
]);

pub const CLIENTS: Resource = files(&[":(glob)tests/vm/clients/*", "docs/examples"]);
pub const STORE_CLIENTS: Resource = files(&[
    "tests/vm/clients/run",
    "tests/vm/clients/store",
    "docs/examples/kubernetes",
    "docs/examples/patroni",
]);
pub const CAMPAIGN: Resource = Resource { build: &["tests/vm/clients/run campaign"], files: &[] };
pub const MESH_CLIENTS: Resource = files(&[":(glob)tests/vm/clients/*", "tests/vm/clients/mesh"]);
pub const TELEMETRY: Resource = files(&["tests/vm/clients/run", "tests/vm/clients/telemetry"]);
pub const TLOG: Resource = Resource {
    build: &[
        "scripts/toolchains/run go-mod build -o target/clients/tlog tests/vm/clients/tlog/main.go",
    ],
    files: &["target/clients/tlog"],
};
pub const OPENAPI: Resource = files(&["tests/vm/clients/openapi.py", "docs/openapi.yaml"]);
pub const BROWSER: Resource = files(&["tests/console"]);
pub const HOSTS: Resource = files(&["tests/vm/hosts"]);
pub const NESTED_KVM: Resource = Resource {
    build: &["env -u COTERIE_TOOLS scripts/cluster list"],
    files: &["target/tools/coterie", "scripts/peers/nested-kvm"],
};

pub const TUTORIAL: Resource = files(&["docs/use/tutorial.md", "docs/examples"]);
pub const PLATFORMS: Resource = files(&["docs/operate/platforms.md"]);
pub const TIMER: Resource = files(&["docs/examples/systemd"]);
pub const PROMETHEUS: Resource = files(&["docs/examples/prometheus"]);
pub const APPLICATION: Resource = files(&["docs/use/containers.md", "docs/examples"]);
pub const SHIPPING: Resource = files(&["docs/use/ship.md", "docs/use/interfaces.md"]);
pub const LANGUAGES: Resource = files(&[
    "docs/use/languages.md",
    "docs/use/interfaces.md",
    "docs/examples",
    "scripts/toolchains",
]);

/// Packages also contain the manual, but no test reads it there.
pub const PACKAGE: Resource = Resource {
    build: &[BUILD_BENCH],
    files: &["scripts/package", "scripts/coterie/debian", "Cargo.lock", "images/Cargo.lock"],
};
/// For tests that build the latest commit.
pub const COMMIT: Resource = files(&["."]);

#[cfg(test)]
mod tests {
    use std::process::Command;

    use harness::program;

    use super::*;
    use crate::SUITE;

    /// Tests write these, build with them, or only name them in a message or a pattern.
    const NO_INPUTS: [&str; 11] = [
        "scripts/",
        "scripts/image",
        "scripts/setup",
        "target/examples",
        "target/examples/shop/shop.wasm",
        "target/guests/hello.wasm",
        "target/peers/coterie-",
        "target/shop/shop.toml",
        "target/tools",
        "tests/vm",
        "tests/vm/Cargo.toml",
    ];

    /// A file that no resource lists could change without any test running again.
    #[test]
    fn each_file_that_a_test_names_is_in_a_resource() {
        let mut grep = Command::new("grep");
        grep.args([
            "-rhoE",
            r#""(docs|images|scripts|target|tests)/[A-Za-z0-9_./-]*"#,
            "src/suite",
        ]);
        let named = program::run(&mut grep).unwrap();
        let resources = SUITE.all().flat_map(|test| test.resources).chain([&COMMON]);
        let listed: Vec<_> = resources.flat_map(|resource| resource.files).collect();
        for path in named.lines().map(|line| &line[1..]) {
            let is_listed = |file: &&&str| {
                path.starts_with(file.trim_start_matches(":(glob)").trim_end_matches('*'))
            };
            let is_exempt = NO_INPUTS.contains(&path) || path.starts_with("target/clients/");
            assert!(is_exempt || listed.iter().any(is_listed), "no resource has {path}");
        }
    }
}
