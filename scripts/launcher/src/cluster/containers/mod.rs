//! The commands for containers and their images.

pub(super) mod drain;
mod image;
mod logs;
mod migrate;
mod run;
mod snapshot;
mod stacks;

use std::io::{Write, stdout};
use std::path::PathBuf;
use std::time::Duration;

use mesh::config::Name;
use serde_json::Value;

use super::api::{self, Answer};
use super::state::{Description, Folder};
use super::{client, enter, status};
use crate::script;
pub(super) use drain::{Drain, Patience};
pub(super) use migrate::Migrate;
pub(super) use run::Run;
pub(super) use snapshot::Snapshot;

/// Longer than nodes take to copy an image.
const ANSWER_WITHIN: Duration = Duration::from_secs(120);

/// A command with its arguments.
#[derive(Debug)]
pub(super) enum Command {
    Run { file: PathBuf, name: Name, run: Run },
    List { path: &'static str, is_json: bool },
    Logs { name: Name, replica: Option<u16>, follow: bool },
    Remove(Name),
    Snapshot(Snapshot),
    Migrate(Migrate),
    Drain(Drain),
}

pub(super) fn run(folder: &Folder, command: &Command) -> anyhow::Result<()> {
    let description = enter(folder)?;
    match command {
        Command::Run { file, name, run } => run::run(&description, file, name, run),
        Command::List { path, is_json } => {
            let report = document(api::ask(&description, path, None)?)?;
            let text = if *is_json { format!("{report}\n") } else { to_tables(&report) };
            Ok(write!(stdout(), "{text}")?)
        }
        Command::Logs { name, replica, follow } => {
            logs::show(&description, name, *replica, *follow)
        }
        Command::Snapshot(command) => snapshot::take(&description, command),
        Command::Migrate(command) => migrate::run(&description, command),
        Command::Drain(command) => drain::run(&description, command),
        Command::Remove(name) => remove(&description, name),
    }
}

fn remove(description: &Description, name: &Name) -> anyhow::Result<()> {
    let mut deleted = Vec::new();
    for kind in ["container", "image"] {
        let path = format!("/v1/{kind}s/{name}");
        let request = |port| client::call("DELETE", port, &path, ANSWER_WITHIN);
        if document(api::send(description, request)?)?["result"] != "unchanged" {
            deleted.push(kind);
        }
    }
    anyhow::ensure!(
        !deleted.is_empty(),
        "no container '{name}'; see '{}'",
        script::on_this_cluster("ps")
    );
    Ok(writeln!(stdout(), "deleted {} '{name}'", deleted.join(" and "))?)
}

/// Prints what a change would do. It fails if a replica would wait, or stay on a node that is drained.
fn show_dry_run(report: &Value, is_json: bool) -> anyhow::Result<()> {
    let problems: Vec<_> =
        rows(report, "problems").iter().map(|it| sentence(it, "container")).collect();
    if is_json {
        writeln!(stdout(), "{report}")?;
    } else {
        let steps =
            if rows(report, "steps").is_empty() { String::new() } else { to_tables(report) };
        let result = report["result"].as_str().unwrap_or_default();
        write!(stdout(), "dry run, nothing has changed; the result would be '{result}'\n{steps}")?;
    }
    anyhow::ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

fn rows<'a>(report: &'a Value, listing: &str) -> &'a [Value] {
    report[listing].as_array().map_or(&[], Vec::as_slice)
}

/// The subject of a row, and its problem.
fn sentence(row: &Value, subject: &str) -> String {
    let text = |key: &str| row[key].as_str();
    format!(
        "{}: {}",
        text(subject).unwrap_or("?"),
        text("problem").or(text("progress")).unwrap_or("not done yet")
    )
}

fn document(answer: Answer) -> anyhow::Result<Value> {
    match answer {
        Answer::Document(document) => Ok(document),
        Answer::NotFound(text) | Answer::Refused(text) => Err(refusal(&text)),
    }
}

fn refusal(text: &str) -> anyhow::Error {
    if !text.starts_with("no such page") {
        return anyhow::Error::msg(crate::script::from_node(text.trim_end()));
    }
    anyhow::anyhow!(
        "this cluster's image is too old to run containers; restart its nodes with the current one"
    )
}

/// The listings of a report, and their columns.
const TABLES: [(&str, &[&str]); 4] = [
    ("steps", &["replica", "action", "node"]),
    ("containers", &["name", "condition", "ready", "wanted", "revision", "problem"]),
    ("replicas", &["replica", "node", "phase", "revision", "restarts", "last_exit"]),
    ("images", &["name", "size_bytes", "nodes", "digest"]),
];

fn to_tables(report: &Value) -> String {
    let cell = |value: &Value| match value {
        Value::Null => "-".into(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let table = |(key, columns): (&str, &[&str])| {
        let mut rows =
            vec![columns.iter().map(|it| it.replace('_', " ").to_uppercase()).collect::<Vec<_>>()];
        rows.extend(
            report[key]
                .as_array()?
                .iter()
                .map(|row| columns.iter().map(|it| cell(&row[it])).collect()),
        );
        Some(status::align(&rows))
    };
    TABLES.into_iter().filter_map(table).collect::<Vec<_>>().join("\n")
}
