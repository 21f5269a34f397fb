//! Carries out a plan. Each request may be repeated, so the next `apply` completes one that has failed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use api::{Answer, Nodes, document};
use hostkit::progress::Progress;
use operations::containers::{problem, rows};
use sched::Name;
use sched::spec::ImageReference;
use serde_json::{Value, json};

use super::plan::{Deletion, replicas};
use super::{Plan, mistake};
use crate::containers::image::Image;
use crate::containers::rollout::{self, DEADLINE_MAX, Proof, Rollout};
use crate::containers::status::Status;
use crate::containers::{REPLY_TIMEOUT, fit, settings};

impl Plan<'_> {
    /// The largest first, since the nodes are most likely to refuse that.
    fn uploads(&self) -> Vec<(&Name, &Image)> {
        let mut all = Vec::from_iter(self.images.iter().map(|(name, image)| (*name, image)));
        all.sort_by_key(|(_, image)| Reverse(image.bytes.len()));
        all
    }

    fn locate(&self, table: &str, name: &Name, error: &anyhow::Error) -> anyhow::Error {
        mistake(self.document, &format!("{table}.{name}"), error)
    }

    /// Checks the programs, and lets a node try each container on its own.
    pub(crate) fn rehearse(&self, nodes: &mut Nodes<'_>, is_dry_run: bool) -> anyhow::Result<()> {
        let mut translated = BTreeMap::new();
        for (name, image) in self.uploads() {
            let bytes = image.validate().map_err(|error| self.locate("images", name, &error))?;
            translated.insert(image.digest, bytes);
        }
        for (&name, container) in &self.containers {
            let mut trial = container.clone();
            trial.template.constraints.groups.retain(|group| !self.groups.contains_key(group));
            let forecast = if let Some(image @ Image { digest, .. }) = self.upload_for(&trial.image)
            {
                trial.image = ImageReference::Pinned { name: Some(name.clone()), digest: *digest };
                let body = settings::shortest(&trial).to_string();
                let bytes = translated[digest];
                fit::require(nodes, &trial, image, bytes)
                    .and_then(|()| image.suppose(nodes, name.as_str(), &body, Some(bytes)))
                    .and_then(document)
            } else {
                put(
                    nodes,
                    "containers",
                    &format!("{name}?dry_run=true"),
                    &settings::shortest(&trial),
                )
            };
            match forecast {
                Ok(forecast) if is_dry_run => {
                    let problems = rows(&forecast, "problems")
                        .iter()
                        .filter_map(|row| problem(nodes.cluster(), row));
                    problems.for_each(|problem| warn(name, &problem));
                }
                Err(error) if !depends_on_the_rest(&error.to_string()) => {
                    return Err(self.locate("containers", name, &error));
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(crate) fn upload(&self, nodes: &mut Nodes<'_>) -> anyhow::Result<()> {
        self.uploads().into_iter().try_for_each(|(name, image)| {
            image.upload(nodes, name).map_err(|error| self.locate("images", name, &error))
        })
    }

    /// Creates and updates groups and containers, and waits until those run. `routed` are the services
    /// that the routes name, and `moves_traffic` tells whether later steps rely on the containers.
    pub(crate) fn roll_out(
        &self,
        nodes: &mut Nodes<'_>,
        routed: &[&str],
        moves_traffic: bool,
    ) -> anyhow::Result<()> {
        // Groups may name each other.
        let related = BTreeSet::from_iter(self.groups.values().flat_map(|group| group.related()));
        let missing = related.into_iter().filter(|name| !self.inventory.groups.contains_key(*name));
        let groups = self.groups.iter().map(|(name, group)| (*name, group.to_json()));
        for (name, body) in missing.map(|name| (name, json!({}))).chain(groups) {
            put(nodes, "groups", name.as_str(), &body)
                .map_err(|it| self.locate("groups", name, &it))?;
        }
        let mut rollouts = self.unfinished(nodes, routed, moves_traffic)?;
        let mut changed = Vec::from_iter(&self.containers);
        // Those that shrink make room for the others.
        changed.sort_by_key(|(name, new)| {
            self.inventory.containers.get(**name).map(replicas) < Some(replicas(new))
        });
        for (name, container) in changed {
            let answer = put(nodes, "containers", name.as_str(), &settings::shortest(container));
            let answer = answer.map_err(|error| self.locate("containers", name, &error))?;
            let mut rollout = Rollout::new(name.as_str(), &container.template, &answer);
            rollout.proof =
                Some(Proof::new(name.as_str(), container, routed)).filter(Proof::must_serve);
            rollouts.push(rollout);
        }
        rollout::wait_for_all(nodes, rollouts)
    }

    /// What an earlier command may have begun. Warns of other unchanged containers that do not work.
    fn unfinished(
        &self,
        nodes: &mut Nodes<'_>,
        routed: &[&str],
        moves_traffic: bool,
    ) -> anyhow::Result<Vec<Rollout>> {
        let mut rollouts = Vec::new();
        for name in self.file.containers.keys().filter(|name| !self.containers.contains_key(name)) {
            let Some(status) = Status::fetch(nodes, name.as_str())? else { continue };
            if status.is_updating() || moves_traffic {
                let container = &self.inventory.containers[name];
                let mut rollout =
                    Rollout::new(name.as_str(), &container.template, status.container());
                rollout.proof = Some(Proof::new(name.as_str(), container, routed));
                rollouts.push(rollout);
            } else if let Some((replica, exit)) = status.failure(false) {
                warn(name, &format!("{replica} {exit}"));
            } else if let Some(problem) =
                status.problem(nodes.cluster()).filter(|_| status.lacks_nodes())
            {
                warn(name, &problem);
            }
        }
        Ok(rollouts)
    }

    /// Deletes what the file does not name. Returns whether that includes containers, which are gone then.
    pub(crate) fn prune(&self, nodes: &mut Nodes<'_>) -> anyhow::Result<bool> {
        let of_kind =
            |kind| self.deletions.iter().filter(move |it| it.kind == kind).map(|it| &it.name);
        // Groups that name each other could not be deleted otherwise.
        for name in of_kind("group") {
            put(nodes, "groups", name.as_str(), &json!({}))?;
        }
        for Deletion { kind, name } in &self.deletions {
            let path = format!("/v1/{kind}s/{name}");
            let result = until_drained(&mut || match nodes.call("DELETE", &path, REPLY_TIMEOUT)? {
                Answer::Refused(text) if text.contains("still refers") => Ok(Some(text)),
                answer => document(answer).map(|_| None),
            });
            result.with_context(|| format!("{kind} '{name}' is not deleted"))?;
        }
        for name in of_kind("container") {
            until_drained(&mut || {
                let status = document(nodes.ask(&format!("/v1/containers/{name}/status"), None)?);
                let is_left = status.is_ok_and(|it| it["containers"][0]["condition"] == "deleting");
                Ok(is_left.then(|| format!("container {name} finishes its connections")))
            })?;
        }
        Ok(of_kind("container").next().is_some())
    }
}

/// Nodes join with the first upload, and the replicas of the whole file have been counted.
fn depends_on_the_rest(refusal: &str) -> bool {
    refusal.starts_with(crate::containers::TOO_FEW_NODES)
        || refusal.contains(&format!("{} replicas", base::limits::SCHED_REPLICAS_MAX))
}

fn warn(name: &Name, problem: &str) {
    eprintln!("warning: container '{name}': {problem}");
}

fn put(nodes: &mut Nodes<'_>, table: &str, name: &str, body: &Value) -> anyhow::Result<Value> {
    document(nodes.ask(&format!("/v1/{table}/{name}"), Some(&body.to_string()))?)
}

/// Repeats a step for as long as it names something to wait for.
fn until_drained(step: &mut dyn FnMut() -> anyhow::Result<Option<String>>) -> anyhow::Result<()> {
    let mut progress = Progress::new();
    while let Some(obstacle) = step()? {
        anyhow::ensure!(progress.elapsed() < DEADLINE_MAX, "{obstacle}");
        progress.show(&obstacle);
        rollout::pause(&progress);
    }
    Ok(())
}
