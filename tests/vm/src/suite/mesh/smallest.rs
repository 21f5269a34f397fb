//! The smallest machines, with a full store and nearly all the clients that they accept.

use std::io::{Read, Write};

use anyhow::{Context, Result, ensure};
use harness::backend::Kind;
use harness::{TIMEOUT, resp, tcp, wait};

use super::registry::add_instance;
use crate::suite::{NODES, World};

const CLIENTS: usize = 1_000;
/// Together with the clients, their connections to the instance are more than a node has for clients.
const AT_ONCE: usize = 100;
const VALUE_BYTES: usize = 10_000;
/// What fits beside an image of 12 MiB.
const VALUES: usize = 500;

/// Nodes of 48 MiB serve all clients, and keep their data.
pub fn serves(world: &mut World) -> Result<()> {
    launcher::host::process::raise_file_limit()?;
    let cluster = world.boot(&["--memory", "48"])?;
    let instance = cluster.backend("a", 0, Kind::Http)?;
    add_instance(&cluster, "orders", instance.id, instance.port)?;
    let value = "x".repeat(VALUE_BYTES);
    let mut redis = cluster.redis(1)?;
    resp::set(&mut redis, "0", &"x".repeat(1 << 20)).context("the longest value")?;
    let refusal = (0..1_000)
        .find_map(|key| Some(key).zip(resp::set(&mut redis, &key.to_string(), &value).err()));
    let (stored, error) = refusal.context("the store is never full")?;
    ensure!(
        stored >= VALUES && error.to_string().contains("OOM"),
        "after {stored} values: {error}"
    );
    crowd(cluster.mesh_port(2))?;
    cluster.control_each("kill", &NODES)?;
    cluster.control("start", 3)?;
    let alone = cluster.proxy(3, "unknown", "/")?;
    ensure!(alone.status == 503, "a node without a majority cannot know, but says {alone}");
    cluster.up(&[])?;
    cluster.expect(&NODES, &(stored - 1).to_string(), &value)?;
    wait::until("node 3 trusts its registry", TIMEOUT, || {
        Ok(cluster.proxy(3, "unknown", "/")?.status == 404)
    })?;
    cluster.answers(3, "orders", 1)?;
    Ok(())
}

/// Each client sends a request, and keeps its connection.
fn crowd(port: u16) -> Result<()> {
    let mut clients = Vec::new();
    while clients.len() < CLIENTS {
        for _ in 0..AT_ONCE {
            let mut client = tcp::connect(port, TIMEOUT)?;
            client.write_all(b"GET /work HTTP/1.1\r\nHost: orders\r\n\r\n")?;
            clients.push(client);
        }
        for (number, mut client) in clients.iter().enumerate().skip(clients.len() - AT_ONCE) {
            let mut start = [0; 12];
            client.read_exact(&mut start).with_context(|| format!("client {number}"))?;
            ensure!(start == *b"HTTP/1.1 200", "client {number} gets {}", start.escape_ascii());
        }
    }
    Ok(())
}
