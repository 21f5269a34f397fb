//! `logs NAME`: prints the output of replicas, and follows it across restarts and nodes.

mod source;

use std::collections::BTreeMap;
use std::io::{Write, stdout};
use std::time::Duration;

use anyhow::Context;
use api::{Cluster, Nodes};
use operations::containers::rows;
use serde_json::json;

use super::status::{NO_SUCH_CONTAINER, Status};
use super::{Replica, stacks};
use source::{Excerpt, Line, Source};

const POLL_EVERY: Duration = Duration::from_millis(200);
/// So much of a log is shown after a failure.
const LAST_LINES: usize = 20;

/// How the output of containers is printed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::Args)]
pub(crate) struct Style {
    /// Print the output of all replicas of a container, and not only of the first
    #[arg(short, long = "all", conflicts_with = "previous")]
    is_for_all: bool,
    /// Begin each line of a container with its time, its replica and its trace ID
    #[arg(short = 't', long = "timestamps")]
    has_timestamps: bool,
    /// Print each line of a container as a JSON object
    #[arg(long = "json")]
    is_json: bool,
}

/// How far the log of one replica was printed.
#[derive(Clone, Copy, Default)]
struct Position {
    /// The first epoch of the replica, which tells it from others with the same number.
    epoch: Option<u64>,
    offset: u64,
}

struct Printer<'a> {
    nodes: Nodes<'a>,
    name: &'a str,
    style: Style,
    follows: bool,
    /// Whether each line begins with its replica, because the container wants several.
    names_replicas: bool,
    /// By the numbers of the replicas. `None` is the first one, whatever its number is.
    positions: BTreeMap<Option<u16>, Position>,
    /// The lines of this round, and their replicas.
    lines: Vec<(String, Line)>,
}

pub(crate) fn show(
    cluster: &dyn Cluster,
    replica: &Replica,
    is_previous: bool,
    follows: bool,
    style: Style,
) -> anyhow::Result<()> {
    let mut printer = Printer {
        nodes: Nodes::find(cluster)?,
        name: &replica.name,
        style,
        follows,
        names_replicas: false,
        positions: BTreeMap::new(),
        lines: Vec::new(),
    };
    let round = |printer: &mut Printer<'_>| match replica.number {
        None if follows || style.is_for_all => printer.read_all(),
        number => printer.read(number, is_previous),
    };
    let result = round(&mut printer);
    printer.print_lines()?;
    result?;
    while printer.follows {
        std::thread::sleep(POLL_EVERY);
        match round(&mut printer) {
            Err(error) if is_final(&error) => return Err(error),
            Err(_) => printer.nodes = Nodes::find(cluster)?,
            Ok(()) => {}
        }
        printer.print_lines()?;
    }
    Ok(())
}

/// Whether following cannot go on. Any other error passes, as when a node restarts.
fn is_final(error: &anyhow::Error) -> bool {
    let is_closed = |it: &std::io::Error| it.kind() == std::io::ErrorKind::BrokenPipe;
    error.to_string() == NO_SUCH_CONTAINER || error.downcast_ref().is_some_and(is_closed)
}

impl Printer<'_> {
    fn status(&mut self) -> anyhow::Result<Status> {
        Status::fetch(&mut self.nodes, self.name)?.context(NO_SUCH_CONTAINER)
    }

    /// Reads all replicas. One whose node does not answer does not hold up the others for good.
    fn read_all(&mut self) -> anyhow::Result<()> {
        let status = self.status()?;
        let replicas = rows(&status.0, "replicas").iter();
        let numbers = replicas.filter_map(|row| row["replica"].as_str()?.parse::<Replica>().ok());
        let numbers = Vec::from_iter(numbers.map(|replica| replica.number));
        self.names_replicas |= status.wanted() > 1 || !self.follows && numbers.len() > 1;
        for number in
            Vec::from_iter(self.positions.keys().copied().filter(|it| !numbers.contains(it)))
        {
            // Its last lines are there if no other replica has ended since.
            _ = self.read(number, true);
            self.positions.remove(&number);
        }
        let results = Vec::from_iter(numbers.into_iter().map(|number| self.read(number, false)));
        results.into_iter().filter(|it| !self.follows || it.as_ref().is_err_and(is_final)).collect()
    }

    /// Reads what a replica has added to its log.
    fn read(&mut self, number: Option<u16>, is_previous: bool) -> anyhow::Result<()> {
        let replica = Replica { name: self.name.into(), number };
        let wants_lines = self.names_replicas || self.style.has_timestamps || self.style.is_json;
        let label = match number {
            Some(number) => format!("{}/{number}", self.name),
            None if wants_lines => self.first_replica(is_previous)?,
            None => self.name.into(),
        };
        loop {
            let source = Source { nodes: &self.nodes, replica: &replica, is_previous };
            let position = self.positions.entry(number).or_default();
            let excerpt = source.fetch(position.offset, wants_lines)?;
            if position.epoch.replace(excerpt.epoch).is_some_and(|it| it != excerpt.epoch) {
                if is_previous {
                    return Ok(());
                }
                eprintln!("(another replica has taken the place of {label})");
                position.offset = 0;
                continue;
            }
            let Excerpt { offset, next, more, lines, rest, .. } = excerpt;
            if offset > position.offset {
                eprintln!("({} bytes of {label} are no longer kept)", offset - position.offset);
            }
            position.offset = next;
            self.lines.extend(lines.into_iter().map(|line| (label.clone(), line)));
            if !wants_lines {
                stdout().write_all(&stacks::demangle(&rest))?;
            } else if !rest.is_empty() && (!self.follows || is_previous) {
                self.lines.push((label.clone(), Line::of(&rest)));
            }
            if !more {
                return Ok(());
            }
        }
    }

    /// The replica that a node takes if it is given no number, as far as the status tells.
    fn first_replica(&mut self, is_previous: bool) -> anyhow::Result<String> {
        let status = self.status()?;
        let replica = match is_previous {
            true => &status.container()["failed_replica"],
            false => &status.0["replicas"][0]["replica"],
        };
        Ok(replica.as_str().unwrap_or(self.name).into())
    }

    fn print_lines(&mut self) -> anyhow::Result<()> {
        let mut stdout = stdout().lock();
        for (replica, Line { time, trace_id, text }) in in_order(std::mem::take(&mut self.lines)) {
            let text = String::from_utf8_lossy(&stacks::demangle(text.as_bytes())).into_owned();
            if self.style.is_json {
                let line =
                    json!({ "time": time, "replica": replica, "trace_id": trace_id, "text": text });
                writeln!(stdout, "{line}")?;
            } else if self.style.has_timestamps {
                let [time, trace_id] = [time, trace_id].map(|it| it.unwrap_or("-".into()));
                writeln!(stdout, "{time} {replica} {trace_id} {text}")?;
            } else {
                writeln!(stdout, "{replica} | {text}")?;
            }
        }
        Ok(stdout.flush()?)
    }
}

/// Sorts by time, but keeps the order within each replica, also of lines without a time.
fn in_order(lines: Vec<(String, Line)>) -> impl Iterator<Item = (String, Line)> {
    let mut latest = BTreeMap::<String, Option<String>>::new();
    let mut keyed = Vec::from_iter(lines.into_iter().map(|(replica, line)| {
        let time = latest.entry(replica.clone()).or_default();
        *time = line.time.clone().max(time.take());
        (time.clone(), (replica, line))
    }));
    keyed.sort_by(|a, b| a.0.cmp(&b.0));
    keyed.into_iter().map(|(_, line)| line)
}

/// The command that prints the log of a container or a replica.
pub(super) fn command(cluster: &dyn Cluster, subject: &str) -> String {
    cluster.command(&format!("logs {subject}"))
}

/// Prints the end of a log on standard error. Returns whether there was any.
pub(super) fn show_last_lines(nodes: &Nodes<'_>, replica: &str, is_previous: bool) -> bool {
    let excerpt = replica
        .parse()
        .ok()
        .and_then(|it| Source { nodes, replica: &it, is_previous }.fetch(0, false).ok());
    let lines = excerpt.map(|it| last_lines(&it.rest)).filter(|lines| !lines.is_empty());
    lines.inspect(|lines| eprint!("last lines of {replica}:\n{lines}")).is_some()
}

/// Nobody has asked for them, so they must not control the terminal.
fn last_lines(log: &[u8]) -> String {
    let is_control = |letter: char| letter.is_control() && !matches!(letter, '\n' | '\t');
    let text = String::from_utf8_lossy(&stacks::demangle(log)).replace(is_control, "");
    let lines = text.lines().skip(text.lines().count().saturating_sub(LAST_LINES));
    lines.flat_map(|line| ["    ", line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_are_few_and_plain() {
        assert_eq!(last_lines(b"a\x1b\r\n\tb"), "    a\n    \tb\n");
        for count in [LAST_LINES, LAST_LINES + 1, 5_000] {
            let shown = last_lines(("a\n".repeat(count - 1) + "b").as_bytes());
            assert_eq!(shown, "    a\n".repeat(LAST_LINES - 1) + "    b\n");
        }
    }
}
