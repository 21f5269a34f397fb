//! Follows one machine through a QMP connection of its own, which QEMU closes when it ends.

use std::io::{BufRead, BufReader, ErrorKind};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use serde_json::{Value, json};

use super::send;
use crate::cluster::paused::Cause;

/// How often a machine that waits for disk space is considered for resuming.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// Returns when the machine has ended. Calls `on_reset` when it reboots. While it is paused by a full disk,
/// it is resumed as soon as `may_resume` agrees.
///
/// # Errors
/// If the connection breaks, which also means that the machine has ended.
pub(super) fn follow(
    socket: &UnixStream,
    mut on_reset: impl FnMut(),
    mut may_resume: impl FnMut() -> bool,
) -> anyhow::Result<()> {
    let execute = |command: &str| send(socket, &json!({ "execute": command }));
    let (mut reader, mut line) = (BufReader::new(socket), Vec::new());
    loop {
        match reader.read_until(b'\n', &mut line) {
            Ok(0) => return Ok(()),
            Ok(_) => {}
            // The timeout is only set while the disk is full.
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                if may_resume() {
                    execute("cont")?;
                }
                continue;
            }
            Err(error) => return Err(error.into()),
        }
        let message: Value = serde_json::from_slice(&std::mem::take(&mut line))?;
        match message["event"].as_str() {
            Some("RESET") => on_reset(),
            Some("STOP") => execute("query-status")?,
            Some("RESUME") => socket.set_read_timeout(None)?,
            None if message["QMP"].is_object() => {
                execute("qmp_capabilities")?;
                execute("query-status")?;
            }
            None if Cause::of(&message["return"]) == Some(Cause::DiskFull) => {
                socket.set_read_timeout(Some(RETRY_EVERY))?;
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The commands that a machine with this status gets in time for one retry.
    fn commands(status: &str, has_space: bool) -> String {
        let (ours, qemu) = UnixStream::pair().unwrap();
        send(&qemu, &json!({ "event": "STOP" })).unwrap();
        send(&qemu, &json!({ "return": { "running": false, "status": status } })).unwrap();
        std::thread::spawn(move || follow(&ours, || (), || has_space));
        qemu.set_read_timeout(Some(RETRY_EVERY * 2)).unwrap();
        BufReader::new(qemu).lines().map_while(Result::ok).take(2).collect()
    }

    #[test]
    fn only_machines_that_waited_for_space_are_resumed_when_there_is_some() {
        let cases = [("io-error", true), ("io-error", false), ("paused", true)];
        let runs = cases.map(|(status, space)| std::thread::spawn(move || commands(status, space)));
        assert_eq!(runs.map(|run| run.join().unwrap().contains("cont")), [true, false, false]);
    }
}
