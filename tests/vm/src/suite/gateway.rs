//! The gateway and the supervisor, as clients notice them.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;
use std::{fs, slice};

use anyhow::{Result, ensure};
use harness::leftovers;
use harness::{Cluster, TIMEOUT, tcp, wait};

use super::World;

/// Less than the timeouts that would otherwise end a connection.
const WITHIN: Duration = Duration::from_secs(5);

/// Connections survive everything except the end of their node.
pub fn connections(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "2"])?;
    let crowd = (0..100).map(|_| connect(&cluster, 1)).collect::<Result<Vec<_>, _>>()?;
    ping(&crowd, || Ok(()))?;
    cluster.partition(1, &[2])?;
    ping(&crowd, || Ok(()))?;
    cluster.run(&["heal"])?;
    cluster.control("pause", 1)?;
    ping(&crowd, || cluster.control("resume", 1))?;
    survives_its_switch(&cluster)?;
    ping(&crowd, || Ok(()))?;

    let other = connect(&cluster, 2)?;
    ping(slice::from_ref(&other), || Ok(()))?;
    cluster.control("kill", 2)?;
    is_reset(&other)?;
    let refused = connect(&cluster, 2).map_err(|error| error.kind());
    ensure!(matches!(refused, Err(ErrorKind::ConnectionRefused)), "a dead node: {refused:?}");

    // It comes back without a majority, and therefore without a leader.
    let http = tcp::connect(cluster.http_port(1), WITHIN)?;
    cluster.shell(1, "reboot")?;
    // The node closes Redis connections itself, as far as it gets, and the gateway resets the rest.
    for mut stream in &crowd {
        let read = stream.read(&mut [0]).map_err(|error| error.kind());
        ensure!(matches!(read, Ok(0) | Err(ErrorKind::ConnectionReset)), "no end, but {read:?}");
    }
    is_reset(&http)?;
    wait::retry("node 1 answers", TIMEOUT, || ping(&[connect(&cluster, 1)?], || Ok(())))?;
    let starts = cluster.serial_log(1)?.matches("the machine starts").count();
    ensure!(starts >= 2, "the log has no date for the reboot");
    log_is_bounded(&cluster)?;
    allowed_ports_are_kept(&cluster)
}

/// Kills the switch. The cluster must serve again without a command, on the same machines.
pub fn survives_its_switch(cluster: &Cluster) -> Result<()> {
    let machines = cluster.machines()?;
    let mut switch = leftovers::in_cluster(&cluster.name);
    switch
        .retain(|pid| fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"vswitch\n"));
    ensure!(switch.len() == 1, "switches: {switch:?}");
    leftovers::kill_all(&switch)?;
    machines.iter().try_for_each(|(node, _)| cluster.write(*node, "switch", "another"))?;
    ensure!(cluster.machines()? == machines, "machines were restarted");
    Ok(())
}

fn connect(cluster: &Cluster, node: u16) -> std::io::Result<TcpStream> {
    tcp::connect(cluster.resp_port(node), WITHIN)
}

/// Sends a `PING` on each connection, calls `meanwhile`, and checks the replies.
fn ping(streams: &[TcpStream], meanwhile: impl Fn() -> Result<()>) -> Result<()> {
    streams.iter().try_for_each(|mut stream| stream.write_all(b"PING\r\n"))?;
    meanwhile()?;
    for mut stream in streams {
        let mut reply = [0; 7];
        stream.read_exact(&mut reply)?;
        ensure!(&reply == b"+PONG\r\n", "PING was answered with {}", reply.escape_ascii());
    }
    Ok(())
}

fn is_reset(mut stream: &TcpStream) -> Result<()> {
    let read = stream.read(&mut [0]).map_err(|error| error.kind());
    ensure!(read == Err(ErrorKind::ConnectionReset), "no reset, but {read:?}");
    Ok(())
}

fn log_is_bounded(cluster: &Cluster) -> Result<()> {
    let mut log =
        fs::File::options().append(true).open(cluster.folder().join("node-1/serial.log"))?;
    log.write_all(&b"line\n".repeat(1 << 20))?;
    wait::until("the log is rotated without a command", WITHIN, || {
        Ok(log.metadata()?.len() < 4 << 20)
    })
}

fn allowed_ports_are_kept(cluster: &Cluster) -> Result<()> {
    let (kept, closed) = (cluster.http_port(1), cluster.http_port(2));
    for (command, port) in [("allow", kept), ("allow", closed), ("deny", closed)] {
        cluster.run(&[command, &port.to_string()])?;
    }
    cluster.run(&["down"])?;
    let listed = cluster.run(&["allowed", "--json"])?;
    ensure!(listed.trim() == format!("[{kept}]"), "allowed ports: {listed}");
    Ok(())
}

/// More clients send long commands than a node has large buffers for, so that windows shrink and close.
pub fn crowd(world: &mut World) -> Result<()> {
    const WRITES: usize = 1_500;
    let cluster = world.boot(&["--nodes", "1"])?;
    for clients in [200, 600] {
        let port = cluster.resp_port(1);
        let options = format!("-p {port} -c {clients} -n {WRITES} -d 2000 -t set,get -q");
        let output =
            std::process::Command::new("redis-benchmark").args(options.split(' ')).output()?;
        ensure!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    }
    let writes = cluster.metric(1, "coterie_kv_writes_total")?;
    ensure!(writes >= 2 * WRITES as u64, "only {writes} writes were executed");
    Ok(())
}
