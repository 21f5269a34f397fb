//! Reads the scheduler's reports, and drains nodes of their containers.

pub mod drain;

use std::io::{Write, stdout};

use serde_json::Value;

use super::api::Answer;
use super::status;
pub(super) use drain::DrainPolicy;

/// Prints what a change would do.
///
/// # Errors
/// If a replica would wait, or stay on a node that is drained.
pub fn show_dry_run(report: &Value, is_json: bool) -> anyhow::Result<()> {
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

/// The rows of a listing in a report.
pub fn rows<'a>(report: &'a Value, listing: &str) -> &'a [Value] {
    report[listing].as_array().map_or(&[], Vec::as_slice)
}

/// The problem of a row, with the node's advice.
pub fn problem(row: &Value) -> Option<String> {
    let advice = row["advice"].as_str().map(|it| format!("; {}", crate::script::from_node(it)));
    Some(format!("{}{}", row["problem"].as_str()?, advice.unwrap_or_default()))
}

/// The subject of a row, and its problem.
fn sentence(row: &Value, subject: &str) -> String {
    let text = |key: &str| row[key].as_str();
    format!(
        "{}: {}",
        text(subject).unwrap_or("?"),
        problem(row).as_deref().or(text("progress")).unwrap_or("not done yet")
    )
}

/// The JSON of an answer.
///
/// # Errors
/// If the node has refused the request.
pub fn document(answer: Answer) -> anyhow::Result<Value> {
    match answer {
        Answer::Document(document) => Ok(document),
        Answer::NotFound(text) | Answer::Refused(text) => Err(refusal(&text)),
    }
}

/// The error for the message with which a node has refused a request.
pub fn refusal(text: &str) -> anyhow::Error {
    if !text.starts_with("no such page") {
        return anyhow::Error::msg(crate::script::from_node(text.trim_end()));
    }
    anyhow::anyhow!(
        "this cluster's image is too old for that; restart its nodes with the current one"
    )
}

/// The listings of a report, and their columns.
const TABLES: [(&str, &[&str]); 4] = [
    ("steps", &["replica", "action", "node"]),
    ("containers", &["name", "condition", "ready", "wanted", "revision", "problem"]),
    (
        "replicas",
        &["replica", "node", "phase", "revision", "restarts", "last_exit", "last_exit_at"],
    ),
    ("images", &["name", "size_bytes", "nodes", "digest"]),
];

/// A table for each listing in a report.
pub fn to_tables(report: &Value) -> String {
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
