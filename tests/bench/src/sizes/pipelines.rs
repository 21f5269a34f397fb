//! Clients that send long pipelines before reading replies.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::resp;

use super::boot;
use crate::figures::{Figures, Target};
use crate::machines;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Commands sent before the first reply is read.
const UNREAD: usize = 100_000;
const VALUE_BYTES: usize = 1024;
/// Commands in flight while replies are read.
const WINDOW: usize = 500;

pub(super) fn measure(commands: usize, figures: &mut Figures) -> Result<()> {
    let cluster = boot(64, 256)?;
    let port = machines::leader_port(&cluster)?;
    let mut connection = resp::connect(port, TIMEOUT)?;
    for number in 0..10 {
        let value = vec![b'0' + number; VALUE_BYTES];
        redis::cmd("SET").arg(number).arg(value).query::<()>(&mut connection)?;
    }
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    send(&mut stream, 0..UNREAD)?;
    receive(&mut stream, 0..UNREAD)?;
    let wanted = Some(Target::AtLeast(UNREAD as f64));
    figures.add("replies_to_commands_sent_before_reading", UNREAD as f64, "").target(wanted);
    for first in (0..commands).step_by(WINDOW) {
        send(&mut stream, first..first + WINDOW)?;
        receive(&mut stream, first..first + WINDOW)?;
    }
    let wanted = Some(Target::AtLeast(commands as f64));
    figures.add("replies_read_as_they_arrive", commands as f64, "").target(wanted);
    Ok(())
}

fn send(stream: &mut TcpStream, numbers: std::ops::Range<usize>) -> Result<()> {
    let commands: String = numbers.map(|number| format!("GET {}\r\n", number % 10)).collect();
    Ok(stream.write_all(commands.as_bytes())?)
}

/// Checks that all replies arrive in order.
fn receive(stream: &mut TcpStream, numbers: std::ops::Range<usize>) -> Result<()> {
    let mut reply = vec![0; format!("${VALUE_BYTES}\r\n").len() + VALUE_BYTES + 2];
    for number in numbers {
        stream.read_exact(&mut reply)?;
        let digit = b'0' + (number % 10) as u8;
        let value = &reply[reply.len() - VALUE_BYTES - 2..reply.len() - 2];
        ensure!(value.iter().all(|byte| *byte == digit), "wrong reply to command {number}");
    }
    Ok(())
}
