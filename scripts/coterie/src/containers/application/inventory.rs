//! The containers, images and groups that a cluster has.

use std::collections::BTreeMap;

use api::{Answer, Nodes, document};
use operations::containers::rows;
use sched::Name;
use sched::spec::{Group, ImageReference, Specification};
use serde_json::{Value, json};

use crate::containers::catalog::Catalog;
use crate::containers::{needs, settings};

#[derive(Default)]
pub(crate) struct Inventory {
    pub(super) images: Catalog,
    pub(super) groups: BTreeMap<Name, Group>,
    pub(super) containers: BTreeMap<Name, Specification>,
    /// Whether the cluster accepts CPU limits.
    pub(super) has_cpu_limits: bool,
}

impl Inventory {
    pub(crate) fn fetch(nodes: &mut Nodes<'_>) -> anyhow::Result<Inventory> {
        let mut all = Inventory { images: Catalog::fetch(nodes)?, ..Inventory::default() };
        all.has_cpu_limits = needs::has_cpu_limits(nodes)?;
        for name in names(nodes, "groups")? {
            let group = match nodes.ask(&format!("/v1/groups/{name}"), None)? {
                Answer::NotFound(_) => continue,
                answer => document(answer)?.to_string(),
            };
            all.groups.insert(name, Group::parse(group.as_bytes())?);
        }
        for name in names(nodes, "containers")? {
            all.containers.extend(settings::fetch(nodes, name.as_str())?.map(|it| (name, it)));
        }
        Ok(all)
    }

    /// Adds the tables that are not empty to a file.
    pub(crate) fn add_to(&self, file: &mut Value) {
        for entry in &self.images.0 {
            if let Some(name) = &entry.name {
                file["images"][name.as_str()] = image_table(entry.digest);
            }
        }
        for (name, group) in &self.groups {
            file["groups"][name.as_str()] = group_table(group);
        }
        for (name, container) in &self.containers {
            let mut table = settings::shortest(container);
            // Then it follows when the user gives the image another source.
            if let ImageReference::Pinned { name: Some(image), digest } = &container.image
                && self.images.named(image).is_some_and(|entry| entry.digest == *digest)
            {
                table["image"] = json!(image);
            }
            file["containers"][name.as_str()] = table;
        }
    }
}

pub(super) fn image_table(digest: crypto::Digest) -> Value {
    json!({ "digest": format!("sha256:{digest}") })
}

pub(super) fn group_table(group: &Group) -> Value {
    let mut table = group.to_json();
    let defaults = Group::parse(b"{}").expect("it is valid");
    settings::remove_defaults(&mut table, &defaults.to_json());
    table
}

fn names(nodes: &mut Nodes<'_>, table: &str) -> anyhow::Result<Vec<Name>> {
    let listing = document(nodes.ask(&format!("/v1/{table}"), None)?)?;
    let kept = rows(&listing, table).iter().filter(|row| row["condition"] != "deleting");
    Ok(kept.filter_map(|row| row["name"].as_str()?.parse().ok()).collect())
}
