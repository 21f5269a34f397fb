//! The store over HTTP, as the manual shows it.

use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use harness::Cluster;

use super::World;

/// Starts `curl` for a key on a node.
fn start(cluster: &Cluster, node: u16, key: &str, options: &[&str]) -> Result<Child> {
    let url = format!("http://127.0.0.1:{}/v1/kv/{key}", cluster.http_port(node));
    let mut curl = Command::new("curl");
    curl.args(["-s", "--noproxy", "*", "--max-time", "30"]);
    curl.args(["-w", "%{stderr}%{http_code} %header{etag}"]);
    Ok(curl.args(options).arg(url).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?)
}

/// Checks the status of a response. Returns its `ETag` and its body.
fn finish(curl: Child, expected: &str) -> Result<(String, Vec<u8>)> {
    let output = curl.wait_with_output()?;
    let (status, tag) = str::from_utf8(&output.stderr)?.split_once(' ').context("no status")?;
    ensure!(
        status == expected,
        "status {status}, not {expected}: {:.200}",
        String::from_utf8_lossy(&output.stdout)
    );
    Ok((tag.into(), output.stdout))
}

/// Versions hold on every node and across a failover, and so does a long poll.
pub fn values(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let leader = cluster.leader(None)?;
    let (one, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let curl = |node, key: &str, options: &[&str], status| {
        finish(start(&cluster, node, key, options)?, status)
    };
    let value: Vec<u8> = (0..1 << 20).map(|at: u32| (at % 257) as u8).collect();
    let file = cluster.folder().join("value");
    std::fs::write(&file, &value)?;
    let (tag, _) = curl(one, "a/b", &["-T", &file.to_string_lossy()], "200")?;
    ensure!(
        curl(other, "a/b", &[], "200")? == (tag.clone(), value.clone()),
        "another value was read"
    );
    ensure!(curl(leader, "a/b", &["-r", "70000-"], "206")?.1 == value[70_000..], "wrong range");

    let poll = start(&cluster, other, &format!("a/b?wait={}", tag.trim_matches('"')), &[])?;
    cluster.control("kill", leader)?;
    cluster.leader(Some(leader))?;
    let swap = ["-X", "PUT", "-H", &format!("If-Match: {tag}"), "-d", "new"];
    let (tag, _) = curl(one, "a/b", &swap, "200")?;
    curl(other, "a/b", &swap, "412")?;
    ensure!(
        finish(poll, "200")? == (tag.clone(), b"new".into()),
        "the long poll missed the change"
    );

    // A node without a majority cannot know that nothing has changed.
    let poll =
        start(&cluster, other, &format!("a/b?timeout=2&wait={}", tag.trim_matches('"')), &[])?;
    cluster.control("kill", one)?;
    finish(poll, "503")?;
    cluster.control("kill", other)?;
    cluster.up(&[])?;
    curl(leader, "a/b", &["-H", &format!("If-None-Match: {tag}")], "304")?;
    Ok(())
}
