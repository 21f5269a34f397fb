//! The token, disconnecting a node, and the description of the HTTP interface.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, ELECTION_WITHIN, tcp, wait};

use super::{SERVER, SKIPPED, World, require, require_guests};

const TOKEN_FILE: &str = "http-token";

/// `docs/openapi.yaml` is valid, and the responses of every operation match it.
pub fn openapi(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = world.boot(&["--http", "token"])?;
    // Debian's Python has Debian's modules.
    let output = Command::new("/usr/bin/python3")
        .args(["tests/vm/clients/openapi.py", &cluster.http_port(1).to_string()])
        .args([&cluster.folder().join(TOKEN_FILE), Path::new(SERVER)])
        .output()?;
    require(output.status.code() != Some(SKIPPED), "scripts/setup --openapi")?;
    print!("{}", String::from_utf8_lossy(&output.stdout));
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    for command in
        [&["ps"][..], &["images"], &["get"], &["trace"], &["run", SERVER], &["logs", "server"]]
    {
        cluster.run(command).context("commands send the token")?;
    }
    Ok(())
}

/// The status of a request without content.
fn status(cluster: &Cluster, node: u16, request: &str, fields: &str) -> Result<u16> {
    let request = format!("{request} HTTP/1.1\r\n{fields}\r\n");
    let response = tcp::exchange(cluster.http_port(node), request.as_bytes(), "\r\n\r\n")?;
    response.get(9..12).and_then(|code| code.parse().ok()).context("no response")
}

/// The token in the link that a command has printed.
fn token_in(output: &str) -> Result<&str> {
    Ok(output.split_once("/#token=").context("no link")?.1.trim_end())
}

/// The printed link lets a page disconnect the leader. The token stays secret, and can close the cluster.
pub fn token(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let link = cluster.run(&["console"])?;
    let token = token_in(&link)?;
    ensure!(cluster.up(&[])?.contains(token), "'up' prints another link");
    let page = format!("Origin: http://127.0.0.1:{}\r\n", cluster.http_port(1));
    let owner = format!("{page}Authorization: Bearer {token}\r\n");

    let leader = cluster.leader(None)?;
    ensure!(status(&cluster, leader, "PUT /v1/links/disconnected", &page)? == 401);
    ensure!(status(&cluster, leader, "PUT /v1/links/disconnected", &owner)? == 200);
    let successor = cluster.leader(Some(leader))?;
    cluster.write(successor, "a", "b")?;
    ensure!(cluster.run(&["status"])?.contains("disconnected on purpose"));
    cluster.shell(leader, "links set up")?;
    cluster.wait_until_follows(leader, cluster.leader(None)?)?;
    is_secret(&cluster, token)?;

    cluster.fails(&["up", "--http", "token"], &["before changing --http"])?;
    cluster.run(&["down"])?;
    // Clusters of earlier versions have no token either.
    fs::remove_file(cluster.folder().join(TOKEN_FILE))?;
    let printed = cluster.up(&["--http", "token"])?;
    let new = format!("Authorization: Bearer {}\r\n", token_in(&printed)?);
    cluster.run(&["add"])?;
    for node in [1, 4] {
        let statuses = ["", &owner, &new].map(|it| status(&cluster, node, "GET /metrics", it).ok());
        ensure!(statuses == [401, 401, 200].map(Some), "node {node}: {statuses:?}");
        ensure!(status(&cluster, node, "GET /livez", "")? == 200);
    }
    let newcomer = format!("Origin: http://127.0.0.1:{}\r\n{new}", cluster.http_port(4));
    wait::until("the page of the new node may ask node 1", ELECTION_WITHIN, || {
        Ok(status(&cluster, 1, "GET /v1/console", &newcomer)? == 200)
    })?;
    let report = cluster.run_json(&["console"])?;
    ensure!(report["token"] == token_in(&printed)? && cluster.status()?["leader"].is_u64());
    Ok(())
}

/// The token is in no command line, log or backup.
fn is_secret(cluster: &Cluster, token: &str) -> Result<()> {
    let folder = cluster.folder();
    ensure!(fs::metadata(folder.join(TOKEN_FILE))?.permissions().mode() & 0o777 == 0o600);
    let backup = folder.join("backup");
    cluster.run(&["backup", &backup.to_string_lossy()])?;
    let mut files = vec![backup, folder.join("cluster.json")];
    for (node, pid) in cluster.machines()? {
        files.extend([
            format!("/proc/{pid}/cmdline").into(),
            folder.join(format!("node-{node}/serial.log")),
        ]);
    }
    for file in files {
        ensure!(
            !String::from_utf8_lossy(&fs::read(&file)?).contains(token),
            "{} has it",
            file.display()
        );
    }
    Ok(())
}
