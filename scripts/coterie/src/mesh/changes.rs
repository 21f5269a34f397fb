//! The difference that `apply` makes, for people.

use std::fmt;

use serde::Deserialize;
use serde_json::Value;

/// A node's answer to a manifest.
#[derive(Debug, Deserialize)]
pub(super) struct Changes {
    /// The version of the registry afterwards.
    pub(super) version: u64,
    changes: Vec<Change>,
    /// How many are not listed.
    #[serde(default)]
    more: usize,
    /// How many instances are deleted or get another address.
    #[serde(default)]
    pub(super) removed: usize,
}

#[derive(Debug, Deserialize)]
struct Change {
    action: String,
    kind: String,
    name: String,
    #[serde(default)]
    fields: Vec<Field>,
}

#[derive(Debug, Deserialize)]
struct Field {
    field: String,
    #[serde(default)]
    from: Value,
    #[serde(default)]
    to: Value,
}

impl Changes {
    /// Whether it lists the deletion of this item.
    pub(super) fn deletes(&self, kind: &str, name: &str) -> bool {
        self.changes.iter().any(|it| it.action == "delete" && it.kind == kind && it.name == name)
    }

    /// How many there are, listed or not.
    pub(super) fn count(&self) -> usize {
        self.changes.len().saturating_add(self.more)
    }
}

impl fmt::Display for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Change { action, kind, name, fields } in &self.changes {
            writeln!(f, "{action} {kind} {name}")?;
            for Field { field, from, to } in fields {
                match (from, to) {
                    (Value::Null, to) => writeln!(f, "    {field}: {to}")?,
                    (from, Value::Null) => writeln!(f, "    {field}: {from} -> (none)")?,
                    (from, to) => writeln!(f, "    {field}: {from} -> {to}")?,
                }
            }
        }
        if self.more > 0 { writeln!(f, "... and {} more", self.more) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_change_has_a_line_and_so_has_every_field() {
        let fields = json!([
            { "field": "check.path", "from": null, "to": "/health" },
            { "field": "check.rise", "from": 2, "to": 3 },
            { "field": "port", "from": 7000 },
        ]);
        let changes = json!([
            { "action": "update", "kind": "service", "name": "orders", "fields": fields },
            { "action": "delete", "kind": "instance", "name": "orders/a" },
        ]);
        let changes =
            Changes::deserialize(json!({ "version": 7, "changes": changes, "more": 3 })).unwrap();
        let lines = [
            "update service orders",
            "    check.path: \"/health\"",
            "    check.rise: 2 -> 3",
            "    port: 7000 -> (none)",
            "delete instance orders/a",
            "... and 3 more",
        ];
        assert_eq!(changes.to_string().lines().collect::<Vec<_>>(), lines);
        assert_eq!(changes.count(), 5);
    }
}
