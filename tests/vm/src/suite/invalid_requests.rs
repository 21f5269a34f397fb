//! Clients that send invalid requests.

use anyhow::{Result, ensure};
use harness::{Cluster, TIMEOUT, resp, tcp, wait};
use redis::Connection;

use super::World;

/// Invalid requests are refused with a reason and counted, while another client is served.
pub fn from_clients(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1"])?;
    let mut bystander = cluster.redis(1)?;
    resp::set(&mut bystander, "x", "0")?;
    over_resp(&cluster, &mut bystander)?;
    over_http(&cluster, &mut bystander)
}

/// Checks that the other client is still served.
fn is_unharmed(bystander: &mut Connection) -> Result<()> {
    let _: u64 = redis::cmd("INCR").arg("x").query(bystander)?;
    Ok(())
}

fn over_resp(cluster: &Cluster, bystander: &mut Connection) -> Result<()> {
    let port = cluster.resp_port(1);
    let refused = || cluster.metric(1, "coterie_kv_requests_refused_total");
    let before = refused()?;
    let noise: Vec<u8> = noise(64 * 1024);
    let length = format!("*2\r\n$3\r\nGET\r\n${}\r\n", 2 << 20);
    let large = [length.as_bytes(), &vec![b'x'; 2 << 20], b"\r\n"].concat();
    let attacks: [(&str, &[u8], &str); 6] = [
        ("a bulk of 512 MiB and a byte", b"*2\r\n$3\r\nGET\r\n$536870913\r\n", "bulk length"),
        ("a key of 2 MiB", &large, "-ERR "),
        ("a million words and more", b"*1048577\r\n", "multibulk length"),
        ("no length", b"*1\r\n:1\r\n", "expected '$', got ':'"),
        ("an open quote", b"SET \"a\r\n", "unbalanced quotes"),
        ("an unknown command", b"DANCE\r\n", "unknown command"),
    ];
    for (what, bytes, wanted) in attacks {
        let answer = tcp::exchange(port, bytes, wanted)?;
        println!("{what}: {answer:?}");
        ensure!(answer.contains(wanted), "{what} is answered with {answer:?}");
        is_unharmed(bystander)?;
    }
    tcp::send_and_leave(port, &noise)?;
    is_unharmed(bystander)?;
    // This client disconnects in the middle of an argument.
    tcp::send_and_leave(port, b"*2\r\n$3\r\nGET\r\n$1000\r\nxxx")?;
    is_unharmed(bystander)?;
    wait::until("five refusals are counted", TIMEOUT, || Ok(refused()? - before >= 5))?;
    wait::until("their connections are closed", TIMEOUT, || {
        Ok(cluster.metric(1, "coterie_connections")? <= 3)
    })
}

fn over_http(cluster: &Cluster, bystander: &mut Connection) -> Result<()> {
    let port = cluster.http_port(1);
    let refused = || cluster.metric(1, "coterie_http_requests_refused_total");
    let before = refused()?;
    let long = [b"GET /".as_slice(), &vec![b'a'; 64 * 1024], b" HTTP/1.1\r\n\r\n"].concat();
    let attacks: [(&str, &[u8], &str); 5] = [
        ("noise", &noise(4096), "HTTP/1.1 400 "),
        ("a strange version", b"GET / \x01\r\n\r\n", "HTTP/1.1 505 "),
        ("a line without end", &long, "HTTP/1.1 4"),
        (
            "a body",
            b"POST /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999999\r\n\r\n",
            "HTTP/1.1 4",
        ),
        ("a strange page", b"GET /../etc/passwd HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 404 "),
    ];
    for (what, bytes, wanted) in attacks {
        let answer = tcp::exchange(port, bytes, wanted)?;
        let line = answer.lines().next().unwrap_or_default();
        println!("{what}: {line}");
        ensure!(line.starts_with(wanted), "{what} is answered with {answer:?}");
        is_unharmed(bystander)?;
    }
    let counted = refused()? - before;
    ensure!(counted >= 3, "{counted} refusals were counted");
    let health = cluster.page(1, "/healthz")?;
    ensure!(health.0 == 200, "the node is not healthy: {health:?}");
    Ok(())
}

/// Deterministic noise (xorshift; Marsaglia, 2003).
fn noise(length: usize) -> Vec<u8> {
    let mut state = 0x2545_f491_4f6c_dd1d_u64;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()[3]
    };
    (0..length).map(|_| next()).collect()
}
