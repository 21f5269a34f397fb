//! `logs` through HTTP. A node has the latest lines in its memory, and those of its previous run on its disk.

use std::io::{Write, stdout};
use std::time::Duration;

use api::{Cluster, client};
use hostkit::{interrupt, text};

use crate::machine;

/// How often a followed log is read.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A line of `GET /v1/log`.
#[derive(PartialEq, serde::Deserialize)]
struct Line {
    number: u64,
    at_ms: u64,
    level: String,
    service: String,
    text: String,
}

/// Prints the lines that a node has; with `follow`, until the command is interrupted.
pub(crate) fn print(cluster: &dyn Cluster, node: u16, follow: bool) -> anyhow::Result<()> {
    interrupt::watch()?;
    let mut last: Option<Line> = None;
    loop {
        // The last line is fetched again, because a node that restarts counts anew.
        let after = last.as_ref().map_or(0, |line| line.number.saturating_sub(1));
        let path = format!("/v1/log?after={after}&limit={}", u16::MAX);
        let mut lines = Vec::new();
        match client::page(cluster, node, &path) {
            // The node may be restarting.
            Err(_) if last.is_some() => {}
            page => {
                lines = serde_json::from_value::<Vec<Line>>(page?)?;
                if last.is_some() && lines.first() == last.as_ref() {
                    lines.remove(0);
                } else if last.is_some() && lines.first().is_none_or(|it| it.number == after + 1) {
                    // The node has restarted, so its log is read from the beginning.
                    last = None;
                    continue;
                }
            }
        }
        for Line { at_ms, level, service, text, .. } in &lines {
            let line =
                format!("[{:>5}.{:03}] {level:5} {service}: {text}", at_ms / 1_000, at_ms % 1_000);
            writeln!(stdout(), "{}", line.replace(char::is_control, " "))?;
        }
        last = lines.pop().or(last);
        if !follow || interrupt::check().is_err() {
            return Ok(());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// The answer to `GET /v1/machine/log`.
#[derive(serde::Deserialize)]
struct LastLog {
    unix_seconds: u64,
    ending: String,
    reason: String,
    lines: String,
}

/// Prints the end of the log of a node's previous run, and why that has ended.
///
/// # Errors
/// If the node does not answer, or has no such log.
pub fn print_previous(cluster: &dyn Cluster, node: u16) -> anyhow::Result<()> {
    let LastLog { unix_seconds, ending, reason, lines } = machine::get(cluster, node, "log")?;
    let when = if ending == "interrupted" { "after" } else { "at" };
    let end = format!("The run ended {when} {}: {reason}", text::date_of_seconds(unix_seconds));
    for line in lines.lines().chain([end.as_str()]) {
        writeln!(stdout(), "{}", line.replace(char::is_control, " "))?;
    }
    Ok(())
}
