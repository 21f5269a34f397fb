//! Clients that send raw bytes.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result};

/// The silence that ends an [`exchange`].
const SILENCE: Duration = Duration::from_secs(3);

/// Opens a connection whose reads have this timeout.
pub fn connect(port: u16, timeout: Duration) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(timeout))?;
    Ok(stream)
}

/// Sends bytes and returns the response. Stops reading when the response contains `wanted`, the node closes
/// the connection, or nothing arrives for a while.
pub fn exchange(port: u16, bytes: &[u8], wanted: &str) -> Result<String> {
    let mut stream = connect(port, SILENCE)?;
    // A node may close the connection before it has read everything.
    let _ = stream.write_all(bytes);
    let (mut answer, mut some) = (Vec::new(), [0; 4096]);
    while let Ok(count @ 1..) = stream.read(&mut some) {
        answer.extend_from_slice(&some[..count]);
        if String::from_utf8_lossy(&answer).contains(wanted) {
            break;
        }
    }
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Sends bytes and disconnects immediately.
pub fn send_and_leave(port: u16, bytes: &[u8]) -> Result<()> {
    TcpStream::connect(("127.0.0.1", port))?.write_all(bytes).context("sending")
}
