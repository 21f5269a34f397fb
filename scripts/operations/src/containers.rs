//! Reads the scheduler's reports.

use std::io::{Write, stdout};

use api::Cluster;
use hostkit::text;
use serde_json::Value;

/// Prints what a change would do.
///
/// # Errors
/// If a replica would wait, or stay on a node that is drained.
pub fn show_dry_run(cluster: &dyn Cluster, report: &Value, is_json: bool) -> anyhow::Result<()> {
    let problems: Vec<_> =
        rows(report, "problems").iter().map(|it| sentence(cluster, it, "container")).collect();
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
pub fn problem(cluster: &dyn Cluster, row: &Value) -> Option<String> {
    let advice = row["advice"].as_str().map(|it| format!("; {}", cluster.translate(it)));
    Some(format!("{}{}", row["problem"].as_str()?, advice.unwrap_or_default()))
}

/// The subject of a row, and its problem.
pub(crate) fn sentence(cluster: &dyn Cluster, row: &Value, subject: &str) -> String {
    let text = |key: &str| row[key].as_str();
    format!(
        "{}: {}",
        text(subject).unwrap_or("?"),
        problem(cluster, row).as_deref().or(text("progress")).unwrap_or("not done yet")
    )
}

/// The listings of a report, and their columns.
const TABLES: [(&str, &[&str]); 6] = [
    ("steps", &["replica", "action", "node"]),
    ("containers", &["name", "condition", "ready", "wanted", "revision", "problem"]),
    (
        "replicas",
        &["replica", "node", "phase", "revision", "restarts", "last_exit", "last_exit_at"],
    ),
    ("schedules", &["name", "runs", "last_run_at", "next_run_at"]),
    ("revisions", &["revision", "state", "replaced_at", "image_kept", "image"]),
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
        Some(text::align(&rows))
    };
    TABLES.into_iter().filter_map(table).collect::<Vec<_>>().join("\n")
}
