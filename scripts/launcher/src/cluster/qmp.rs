//! The QEMU Machine Protocol (QMP): one JSON object per line.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use serde_json::{Value, json};

const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Runs a command and returns its result.
///
/// # Errors
/// If it fails, or QEMU does not answer within five seconds.
pub fn execute(socket: &Path, command: &str) -> anyhow::Result<Value> {
    execute_with(socket, command, &json!({}))
}

/// The same with arguments.
///
/// # Errors
/// If it fails, or QEMU does not answer within five seconds.
pub fn execute_with(socket: &Path, command: &str, arguments: &Value) -> anyhow::Result<Value> {
    let socket = super::socket::connect(socket, ANSWER_WITHIN)
        .context("cannot connect to QEMU's control socket")?;
    socket.set_read_timeout(Some(ANSWER_WITHIN))?;
    let mut socket = BufReader::new(socket);
    let mut send = |command: &Value| {
        socket.get_mut().write_all(format!("{command}\n").as_bytes())?;
        answer(&mut socket)
    };
    send(&json!({ "execute": "qmp_capabilities" }))?;
    send(&json!({ "execute": command, "arguments": arguments }))
}

/// The next answer. The greeting and events are skipped.
fn answer(socket: &mut impl BufRead) -> anyhow::Result<Value> {
    loop {
        let mut line = String::new();
        let count = socket.read_line(&mut line).context("no answer from QEMU")?;
        anyhow::ensure!(count > 0, "QEMU closed the connection");
        let mut message: Value = serde_json::from_str(&line)?;
        if let Some(error) = message.pointer("/error/desc") {
            anyhow::bail!("QEMU reports an error: {error}");
        }
        if let Some(answer) = message.get_mut("return") {
            return Ok(answer.take());
        }
    }
}
