//! The shell on a node's serial port, interactive and for scripts.
//!
//! QEMU serves one connection to the port, and leaves others waiting with whatever they have written. So
//! users take turns, an attached shell passes on the requests of others, and no command is written before the
//! node has answered on that very connection.

mod frames;
mod input;
mod port;
mod session;
mod sharing;

use std::path::Path;
use std::time::Duration;

use anyhow::Context;

use super::{client, machine, remote};
use crate::clock;
pub use frames::{END_OF_TEXT, START_OF_TEXT};
use port::{Port, PortLock};
pub use session::attach;

/// The timeout of a command.
const REPLY_TIMEOUT: Duration = client::SHELL_TIMEOUT;

/// The result of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Answer {
    /// Its output.
    pub output: String,
    /// 0 on success, 1 on failure, 2 if the command is invalid.
    pub status: u8,
}

/// Marks the errors of [`run`] after which the command has not run, and never will.
#[derive(Debug, thiserror::Error)]
#[error("the command was not run")]
pub struct NotRun;

/// Runs one command on a node of this cluster: through its serial port, or through HTTP if it is remote.
///
/// # Errors
/// Like [`run`].
pub fn on_node(node: u16, command: &str) -> anyhow::Result<Answer> {
    let Some(remote) = remote::current() else {
        return run(&machine::serial_socket(node), command);
    };
    if !remote.answers(node) {
        return Err(anyhow::anyhow!("node {node} does not answer").context(NotRun));
    }
    let request =
        client::agent(REPLY_TIMEOUT).post(format!("http://{}/v1/shell", remote.http(node)));
    match client::status_and_text(request.send(command))
        .context("the outcome of the command is unknown")?
    {
        (status @ (200 | 400), output) => Ok(Answer { output, status: (status == 400).into() }),
        (401 | 403, _) if super::token::current().is_none() => {
            Err(anyhow::anyhow!(remote::NO_TOKEN).context(NotRun))
        }
        (401 | 403, text) => Err(anyhow::anyhow!("{}", text.trim_end()).context(NotRun)),
        (_, text) => anyhow::bail!("{}", text.trim_end()),
    }
}

/// Runs one command on a serial port.
///
/// # Errors
/// If the command is not printable ASCII, or the node does not answer within ten seconds. The message says
/// whether the command may have run.
pub fn run(socket: &Path, command: &str) -> anyhow::Result<Answer> {
    anyhow::ensure!(
        command.bytes().all(|byte| (b' '..=b'~').contains(&byte)),
        "a command must be one line of printable ASCII; write other bytes as \"\\xHH\" in quotes"
    );
    let connect = || {
        let lock = PortLock::take(socket)?;
        // An attached shell may be just ending.
        let shared = match sharing::connect(socket).map(Port::greet) {
            Some(Err(error)) if error.is::<port::Closed>() => None,
            shared => shared,
        };
        anyhow::Ok((lock, shared.unwrap_or_else(|| Port::open(socket))?))
    };
    let (_lock, mut port) = connect().context(NotRun)?;
    let tag = port.request(command);
    let answer = port.wait_for(&tag, clock::now() + REPLY_TIMEOUT);
    answer
        .and_then(|answer| answer.context("the node has not answered within 10 s"))
        .context("the outcome of the command is unknown")
}
