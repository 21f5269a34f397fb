//! Examines a running cluster for `doctor`, and says what to do about each problem.

use std::collections::BTreeSet;

use api::cluster::Advice;
use api::health::NodeStatus;
use api::{Cluster, client, status};
use hostkit::{clock, text};
use remote::machine::{self, Machine};
use serde::Serialize;
use serde_json::Value;

use crate::ledger::replicas::Replicas;
use crate::members::removal;
use crate::{links, overview, report};

/// A nightly backup has failed if the latest is older than this.
const BACKUP_AGE_MAX_S: u64 = 2 * 24 * 3_600;

/// How serious a result is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// Nothing is to be done.
    Ok,
    /// The cluster can run, but not as well as it could.
    Warning,
    /// The cluster cannot run.
    Error,
}

/// The result of a check.
#[derive(PartialEq, Eq, Debug, Serialize)]
pub struct Finding {
    /// How serious it is.
    pub status: Status,
    /// What was found.
    pub detail: String,
    /// A command line that fixes the problem, if there is one.
    pub fix: Option<String>,
}

impl Finding {
    /// A result without a fix.
    pub fn new(status: Status, detail: impl Into<String>) -> Finding {
        Finding { status, detail: detail.into(), fix: None }
    }

    /// This result with the command line that fixes it.
    #[must_use]
    pub fn with_fix(self, command: impl Into<String>) -> Finding {
        Finding { fix: Some(command.into()), ..self }
    }
}

/// The problems that one check has found, or why it could not look.
type Problems = anyhow::Result<Vec<Finding>>;

/// Examines a cluster. Each check has a name, and at least one result.
pub fn examine(cluster: &dyn Cluster) -> Vec<(&'static str, Finding)> {
    let nodes = removal::statuses(cluster);
    let doctor = Doctor { cluster, nodes: &nodes };
    let clocks = report::clock_warning(&nodes, clock::since_1970().as_secs());
    let checks = [
        ("nodes", "all are healthy", Ok(doctor.health())),
        ("ledger", "no problem is known", Ok(doctor.ledger())),
        (
            "resources",
            "nothing is running out",
            Ok(warnings(nodes.iter().filter_map(report::warnings))),
        ),
        ("clocks", "no difference is known", Ok(warnings(clocks))),
        ("links", "none is known to be in clear", Ok(warnings(links::warning(&nodes)))),
        ("machines", "no run has failed, and no upgrade is unfinished", doctor.machines()),
        ("access", "the cluster is locked, and no credential is half replaced", doctor.access()),
        ("backup", "the latest is less than two days old", doctor.backup()),
    ];
    let mut all = Vec::new();
    for (name, good, problems) in checks {
        let mut found =
            problems.unwrap_or_else(|error| vec![warning(format!("not checked: {error:#}"))]);
        if found.is_empty() {
            found.push(Finding::new(Status::Ok, good));
        }
        all.extend(found.into_iter().map(|finding| (name, finding)));
    }
    all
}

fn warning(detail: impl Into<String>) -> Finding {
    Finding::new(Status::Warning, detail)
}

/// One result for each line of these texts of `status`.
fn warnings(texts: impl IntoIterator<Item = String>) -> Vec<Finding> {
    let text = String::from_iter(texts.into_iter().map(|it| it + "\n"));
    let lines = text.lines().filter(|line| !line.is_empty());
    lines.map(|line| warning(line.trim_start_matches("warning: "))).collect()
}

struct Doctor<'a> {
    cluster: &'a dyn Cluster,
    nodes: &'a [NodeStatus],
}

impl Doctor<'_> {
    fn answering(&self) -> impl Iterator<Item = u16> {
        self.nodes.iter().filter(|it| it.raft.is_some()).map(|it| it.node)
    }

    /// A report of the leader, or else of any node that answers.
    fn page(&self, path: &str) -> anyhow::Result<Value> {
        let leader = status::leader(self.nodes);
        let node = self.answering().max_by_key(|node| Some(*node) == leader);
        client::page(self.cluster, node.ok_or_else(|| anyhow::anyhow!("no node answers"))?, path)
    }

    fn health(&self) -> Vec<Finding> {
        let Doctor { cluster, nodes } = *self;
        let serves = status::serves(cluster, nodes);
        let unwell = nodes.iter().filter(|it| it.health.name != "healthy");
        let mut found = Vec::from_iter(unwell.map(|it| {
            let sentence = it.health.sentence(it.node);
            match it.raft {
                Some(_) if it.health.is_out() && serves => {
                    warning(sentence).with_fix(cluster.command(&format!("remove {}", it.node)))
                }
                Some(_) => {
                    warning(sentence).with_fix(cluster.command(&format!("logs {}", it.node)))
                }
                None => {
                    warning(format!("{sentence}; start it {}", cluster.advice(Advice::StartNodes)))
                }
            }
        }));
        if !serves {
            let cause = overview::rejected_majority(cluster, nodes)
                .or_else(|| overview::separated(cluster, nodes));
            let advice = cause.unwrap_or_else(|| {
                let recover =
                    cluster.advice(Advice::RecoverFrom(self.answering().next().unwrap_or(1)));
                format!(
                    "Bring back a majority of the nodes. If their disks are lost, run '{recover}'"
                )
            });
            found
                .push(Finding::new(Status::Error, format!("the cluster does not serve. {advice}")));
        }
        found
    }

    fn ledger(&self) -> Vec<Finding> {
        let replicas = Replicas::of(self.cluster, self.nodes);
        warnings(replicas.iter().flat_map(|it| [it.problem(), it.shortage()]).flatten())
    }

    fn machines(&self) -> Problems {
        let cluster = self.cluster;
        let mut found = warnings(cluster.notices());
        let mut images = BTreeSet::new();
        for node in self.answering() {
            let Machine { last_failure, image, is_on_trial, is_seized, .. } =
                machine::of(cluster, node)?;
            images.extend([(image, is_on_trial)]);
            found.extend(last_failure.map(|reason| {
                let detail = format!("the previous run of node {node} has failed: {reason}");
                warning(detail).with_fix(cluster.command(&format!("logs {node} --previous")))
            }));
            found.extend(is_seized.then(|| {
                Finding::new(
                    Status::Error,
                    format!("node {node} waits for the end of a restore; repeat that command"),
                )
            }));
        }
        if images.len() > 1 {
            found.push(
                warning("the nodes run different images").with_fix(cluster.command("upgrade")),
            );
        }
        Ok(found)
    }

    fn access(&self) -> Problems {
        let status = self.page("/v1/security")?;
        let has_two_keys = status["master_keys"].as_str().is_some_and(|it| it.contains(' '));
        let steps = [
            (status["is_locked"] == false, "clients need no password", "secure"),
            (status["is_token_rotating"] == true, "the old token is still valid", "token retire"),
            (has_two_keys, "the old master key is still valid", "key retire"),
            (
                status["is_rotating"] == true && !has_two_keys,
                "the old authority is still trusted",
                "ca retire",
            ),
        ];
        let due = steps.into_iter().filter(|(is_due, ..)| *is_due);
        Ok(due
            .map(|(_, detail, fix)| warning(detail).with_fix(self.cluster.command(fix)))
            .collect())
    }

    fn backup(&self) -> Problems {
        let detail = match self.page("/v1/security")?["backup_unix_ms"].as_u64() {
            Some(at_ms)
                if clock::since_1970().as_secs().saturating_sub(at_ms / 1_000)
                    <= BACKUP_AGE_MAX_S =>
            {
                return Ok(Vec::new());
            }
            Some(at_ms) => {
                format!("the latest was made at {}", text::date_of_seconds(at_ms / 1_000))
            }
            None => "the cluster knows of none".into(),
        };
        Ok(vec![warning(detail).with_fix(self.cluster.command("backup FILE"))])
    }
}
