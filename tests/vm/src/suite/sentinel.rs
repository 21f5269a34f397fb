//! Sentinel, and answers that describe the cluster.

use std::process::Command;

use anyhow::Result;
use runner::{Resource, Test, full};

use super::World;
use super::etcd::{RUN, application, run};
use super::locked::{add_shop, expect};

const PROGRAMS: Resource = Resource {
    build: &[],
    files: &[
        "tests/vm/clients/run",
        "tests/vm/clients/store",
        "tests/vm/clients/apps/sentinel",
        "scripts/toolchains/run",
    ],
};

#[rustfmt::skip]
pub const TESTS: &[Test] = &[
    full("sentinel", 400, |world| application(world, "sentinel/failover", &[])).alone().uses(&[PROGRAMS]),
    full("sentinel-locked", 400, locked).alone().uses(&[PROGRAMS]),
    full("socket-io", 200, |world| application(world, "sentinel/socket_io", &[])).uses(&[PROGRAMS]),
    full("confined-user", 90, confined_user),
];

/// The clients use TLS, and the configuration that `user add` has written.
fn locked(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--secure"])?;
    let shop = add_shop(world, &cluster)?;
    let line = format!(r#". "$0/env"; exec {RUN} apps sentinel/failover"#);
    run(world, &cluster, Command::new("sh").args(["-c", &line]).arg(shop))
}

/// The user of another database has no way to the keys of database 0, until its confinement ends.
fn confined_user(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--secure"])?;
    let folder = world.folder.join("cache");
    let output = folder.to_string_lossy();
    cluster.run(&[
        "user",
        "add",
        "cache",
        "--database",
        "1",
        "--keys",
        "*",
        "--rule=+flushall",
        "--output",
        &output,
    ])?;
    let redis = r#"redis-cli -p $REDIS --tls --cacert "$COTERIE_CA" --user cache"#;
    let tls = r#"--cacert "$COTERIE_CA" --cert cert.pem --key key.pem"#;
    let curl = format!("curl -s -o /dev/null -w '%{{http_code}}' {tls}");
    let put = format!(r#"{curl} -X PUT -d 1 "$COTERIE_URL/v1/kv/a""#);
    let get = format!(r#"{curl} "$COTERIE_URL/v1/kv/a""#);
    let range = format!(r#"{curl} -d '{{"key": "YQ=="}}' "$COTERIE_ETCD/v3/kv/range""#);
    let at = (folder.as_path(), 1);
    for line in [&put, &get, &range] {
        expect(&cluster, at, line, "403")?;
    }
    expect(&cluster, at, &format!("{redis} flushall"), "NOPERM")?;
    expect(&cluster, at, r#"echo "${REDIS_URL##*/} $REDIS_SENTINEL_SERVICE""#, "1 coterie")?;

    cluster.run(&["user", "set", "cache", "--keys", "*"])?;
    for line in [&put, &get, &range] {
        expect(&cluster, at, line, "20")?;
    }
    Ok(())
}
