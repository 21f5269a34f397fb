//! Checks what the nodes report about containers and images after the faults have ended.

use std::collections::{BTreeMap, BTreeSet};

use base::NodeId;
use base::limits::SCHED_IMAGE_COPIES;
use crypto::Digest;
use serde_json::Value;

use super::operator::{Desired, Operator};
use super::programs::{App, VERSIONS};

/// The answers of the nodes.
#[derive(Debug)]
pub struct Survey {
    /// `/v1/containers`.
    pub containers: Value,
    /// `/v1/images`.
    pub images: Value,
    /// `/v1/schedule` of each node, which tells what it really runs and stores.
    pub nodes: BTreeMap<NodeId, Value>,
}

fn rows<'a>(report: &'a Value, table: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    report[table].as_array().expect("the report has this table").iter()
}

fn text<'a>(row: &'a Value, column: &str) -> &'a str {
    row[column].as_str().expect("the column has text")
}

pub(crate) fn require(is_met: bool, problem: impl FnOnce() -> String) -> Result<(), String> {
    if is_met { Ok(()) } else { Err(problem()) }
}

impl Survey {
    /// Whether this container exists.
    pub fn has(&self, app: App) -> bool {
        self.container(app).is_some()
    }

    fn container(&self, app: App) -> Option<&Value> {
        rows(&self.containers, "containers").find(|row| row["name"] == app.name())
    }

    /// Checks that the cluster has converged.
    ///
    /// # Errors
    /// What is not as the operator wants it.
    pub fn check(&self, operator: &Operator) -> Result<(), String> {
        App::ALL.into_iter().try_for_each(|app| self.check_container(app, operator))?;
        rows(&self.images, "images").try_for_each(|image| {
            let copies = text(image, "nodes").split(',').count();
            require(copies >= SCHED_IMAGE_COPIES, || format!("too few copies: {image}"))
        })?;
        self.nodes.iter().try_for_each(|(id, status)| self.check_node(*id, status))
    }

    fn check_container(&self, app: App, operator: &Operator) -> Result<(), String> {
        let row = self.container(app);
        let found = row.map(|row| {
            let is_it =
                |it: &u64| text(row, "image").ends_with(&Digest::of(app.image(*it)).to_string());
            let version = (0..VERSIONS).find(is_it).expect("the image was uploaded");
            Desired { version, replicas: row["wanted"].as_u64().expect("it is a number") }
        });
        let is_ready = row.is_none_or(|row| row["condition"] == "ready");
        require(is_ready && operator.accepts(app, found), || {
            format!("{app:?} is not as wanted: {}, {operator:?}", self.containers)
        })
    }

    fn check_node(&self, id: NodeId, status: &Value) -> Result<(), String> {
        let placed: BTreeSet<&str> = rows(&self.containers, "replicas")
            .filter(|row| row["node"] == id.get() && row["phase"] != "succeeded")
            .map(|row| text(row, "replica"))
            .collect();
        let running: Vec<&str> = rows(status, "replicas").map(|row| text(row, "replica")).collect();
        let are_same =
            running.len() == placed.len() && running.iter().all(|it| placed.contains(it));
        require(are_same, || format!("node {id} runs {running:?} instead of {placed:?}"))?;
        let held: BTreeSet<&str> = rows(&self.images, "images")
            .filter(|row| text(row, "nodes").split(',').any(|holder| holder == id.to_string()))
            .map(|row| text(row, "digest"))
            .collect();
        // Images that are no longer used stay on the disk for a while.
        let has_them = status["images"].as_u64() >= Some(held.len() as u64);
        require(has_them, || format!("node {id} lacks some of {held:?}: {status}"))
    }
}
