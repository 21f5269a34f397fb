//! What passes through the proxy, with curl.

use std::fs;
use std::io::{BufReader, Read, Write};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::backend::{field, large, read_head};
use harness::{Cluster, TIMEOUT, tcp, threads, wait};

use crate::suite::NODES;

/// Runs curl, and returns the body of a successful response.
pub fn curl(words: &[&str]) -> Result<Vec<u8>> {
    println!("$ curl {}", words.join(" "));
    let options = ["-q", "-sS", "--fail-with-body", "--max-time", "90"];
    let output = Command::new("curl").args(options).args(words).output().context("curl")?;
    let [printed, body] =
        [&output.stderr, &output.stdout].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(output.status.success(), "curl {}: {}: {body:.200}", words.join(" "), printed.trim());
    Ok(output.stdout)
}

/// Runs curl for a path of a service, on the mesh port of a node.
pub fn call(
    cluster: &Cluster,
    node: u16,
    host: &str,
    path: &str,
    options: &[&str],
) -> Result<Vec<u8>> {
    let url = format!("http://127.0.0.1:{}{path}", cluster.mesh_port(node));
    curl(&[&["--noproxy", "*", "-H", &format!("Host: {host}"), &url], options].concat())
}

/// Every node serves by the host name, as a proxy, and over HTTP/2, and uses both instances equally.
pub fn every_node(cluster: &Cluster) -> Result<()> {
    for node in NODES {
        let proxy = format!("127.0.0.1:{}", cluster.mesh_port(node));
        let by_name = call(cluster, node, "orders", "/", &[])?;
        let as_proxy = curl(&["--noproxy", "", "-x", &proxy, "http://orders/"])?;
        let http2 = call(cluster, node, "orders", "/", &["--http2-prior-knowledge"])?;
        for body in [by_name, as_proxy, http2] {
            ensure!(body == b"a" || body == b"b", "node {node} answers '{}'", body.escape_ascii());
        }
        let answers = cluster.answers(node, "orders", 20)?;
        let of_a = answers.iter().filter(|id| *id == "a").count();
        ensure!((9..=11).contains(&of_a), "node {node} does not balance: {answers:?}");
    }
    Ok(())
}

/// Bodies that do not fit into a node, and bodies in chunks.
pub fn bodies(cluster: &Cluster) -> Result<()> {
    let (large, file) = (large(), cluster.folder().join("body"));
    let path = file.to_string_lossy();
    fs::write(&file, &large)?;
    let transfers = [(1, &[][..]), (2, &["-T", &path])];
    let transfer = |(node, options)| call(cluster, node, "orders", "/large", options);
    let download = threads::map(transfers, transfer)?.remove(0);
    ensure!(download == large, "the download has {} other bytes", download.len());

    let body = &large[..100_000];
    fs::write(&file, body)?;
    for options in [&["-H", "Transfer-Encoding: chunked"][..], &["--http2-prior-knowledge"]] {
        let echo = call(cluster, 3, "orders", "/echo", &[&["-T", &path], options].concat())?;
        ensure!(echo == body, "with {options:?}, the echo has {} other bytes", echo.len());
    }
    Ok(())
}

/// After an upgrade, bytes pass in both directions.
pub fn upgrade(cluster: &Cluster) -> Result<()> {
    let mut stream = &tcp::connect(cluster.mesh_port(1), TIMEOUT)?;
    stream.write_all(
        b"GET / HTTP/1.1\r\nHost: orders\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n",
    )?;
    let mut reader = BufReader::new(stream);
    let head = read_head(&mut reader).context("no response")?;
    ensure!(
        head.starts_with("HTTP/1.1 101") && field(&head, "upgrade") == Some("echo"),
        "{head:?}"
    );
    for message in [&b"\x00\xff\r\n\r\n"[..], b"GET / HTTP/1.1\r\n\r\n"] {
        stream.write_all(message)?;
        let mut echo = vec![0; message.len()];
        reader.read_exact(&mut echo).context("no echo")?;
        ensure!(echo == message, "the echo is '{}'", echo.escape_ascii());
    }
    Ok(())
}

/// The instance gets the client's trace with a new parent, and the trace has the request and its try.
pub fn trace(cluster: &Cluster) -> Result<()> {
    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    const PARENT: &str = "00f067aa0ba902b7";
    let sent = format!("traceparent: 00-{TRACE}-{PARENT}-01");
    let head = String::from_utf8(call(cluster, 2, "orders", "/head", &["-H", &sent])?)?;
    let seen = field(&head, "traceparent").unwrap_or_default();
    ensure!(seen.contains(TRACE) && !seen.contains(PARENT), "the instance has got {head:?}");
    ensure!(field(&head, "x-forwarded-for").is_some(), "the instance has got {head:?}");
    wait::retry("the trace has the request and its try", TIMEOUT, || {
        let trace = cluster.run_json(&["trace", TRACE])?;
        let child_of = |id: &str| {
            let child = trace["spans"].as_array()?.iter().find(|span| span["parent_id"] == id);
            child?["span_id"].as_str()
        };
        ensure!(child_of(PARENT).and_then(child_of).is_some(), "{trace}");
        Ok(())
    })?;
    cluster.run(&["trace", TRACE]).map(drop)
}
