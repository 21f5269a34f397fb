//! Compares a file with a cluster, and finds the mistakes in how they go together.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use api::Cluster;
use base::limits::{SCHED_CONTAINERS_MAX, SCHED_GROUPS_MAX, SCHED_IMAGES_MAX, SCHED_REPLICAS_MAX};
use configfile::Document;
use sched::Name;
use sched::spec::{Group, ImageReference, Specification};

use super::inventory::{group_table, image_table};
use super::{Application, Inventory, Recipe, mistake};
use crate::changes::Change;
use crate::containers::image::Image;
use crate::containers::needs::{self, Given};
use crate::containers::{catalog, settings};

/// What makes a cluster agree with a file.
pub(crate) struct Plan<'a> {
    cluster: &'a dyn Cluster,
    pub(super) document: &'a Document,
    pub(super) file: &'a Application,
    pub(super) inventory: Inventory,
    pub(crate) changes: Vec<Change>,
    /// What is created or updated.
    pub(super) images: BTreeMap<&'a Name, Image>,
    pub(super) groups: BTreeMap<&'a Name, &'a Group>,
    pub(super) containers: BTreeMap<&'a Name, Specification>,
    /// What the images of the file pass on to their containers.
    starts: BTreeMap<&'a Name, oci::Start>,
    /// Invariant: users come before what they use.
    pub(super) deletions: Vec<Deletion>,
}

/// An object that is in the cluster, but not in the file.
pub(super) struct Deletion {
    pub(super) kind: &'static str,
    pub(super) name: Name,
}

/// The names of the objects of one kind.
struct Names<'a> {
    kind: &'static str,
    /// The names in the cluster.
    existing: Vec<&'a Name>,
    /// The names in the file.
    wanted: Vec<&'a Name>,
    /// How many objects of this kind a cluster can have.
    max: usize,
}

impl<'a> Plan<'a> {
    /// Reads and pulls the programs, but changes nothing.
    pub(crate) fn new(
        cluster: &'a dyn Cluster,
        document: &'a Document,
        file: &'a Application,
        inventory: Inventory,
        prunes: bool,
    ) -> anyhow::Result<Plan<'a>> {
        let mut plan = Plan {
            cluster,
            document,
            file,
            inventory,
            changes: Vec::new(),
            images: Default::default(),
            groups: BTreeMap::new(),
            containers: BTreeMap::new(),
            starts: BTreeMap::new(),
            deletions: Vec::new(),
        };
        if prunes {
            plan.find_deletions();
        }
        plan.check_counts()?;
        plan.check_groups()?;
        for (name, recipe) in &file.images {
            let result = plan.add_image(name, recipe);
            result.map_err(|error| mistake(document, &format!("images.{name}"), &error))?;
        }
        file.groups.iter().for_each(|(name, group)| plan.add_group(name, group));
        for (name, container) in &file.containers {
            let result = plan.add_container(name, container.clone());
            result
                .map_err(|error| mistake(document, &format!("containers.{name}.image"), &error))?;
        }
        let deletions = plan
            .deletions
            .iter()
            .map(|Deletion { kind, name }| Change::deletion(kind, name.as_str()));
        plan.changes.extend(deletions);
        Ok(plan)
    }

    /// The names of each kind, with users before what they use.
    fn names(&self) -> [Names<'_>; 3] {
        let Inventory { images, groups, containers, .. } = &self.inventory;
        let file = self.file;
        let images = images.0.iter().flat_map(|it| &it.name);
        let containers = containers.keys();
        [
            Names {
                kind: "container",
                existing: containers.collect(),
                wanted: file.containers.keys().collect(),
                max: SCHED_CONTAINERS_MAX,
            },
            Names {
                kind: "group",
                existing: groups.keys().collect(),
                wanted: file.groups.keys().collect(),
                max: SCHED_GROUPS_MAX,
            },
            Names {
                kind: "image",
                existing: images.collect(),
                wanted: file.images.keys().collect(),
                max: SCHED_IMAGES_MAX,
            },
        ]
    }

    fn find_deletions(&mut self) {
        let mut deletions = Vec::new();
        for Names { kind, existing, wanted, .. } in self.names() {
            if self.document.has(&[&format!("{kind}s")]) {
                let others = existing.into_iter().filter(|name| !wanted.contains(name));
                deletions.extend(others.map(|name| Deletion { kind, name: name.clone() }));
            }
        }
        self.deletions = deletions;
    }

    pub(super) fn deletes(&self, kind: &str, name: &Name) -> bool {
        self.deletions.iter().any(|it| it.kind == kind && it.name == *name)
    }

    /// Deletions come last, so they make no room.
    fn check_counts(&self) -> anyhow::Result<()> {
        let counts = self.names().map(|Names { kind, existing, wanted, max }| {
            (kind, wanted.len() + existing.iter().filter(|it| !wanted.contains(it)).count(), max)
        });
        let all =
            BTreeMap::from_iter(self.inventory.containers.iter().chain(&self.file.containers));
        let replicas = ("replica", all.into_values().map(replicas).sum(), SCHED_REPLICAS_MAX);
        for (kind, count, max) in counts.into_iter().chain([replicas]) {
            let file = self.document.name();
            ensure!(
                count <= max,
                "{file}: that makes {count} {kind}s, but a cluster has at most {max}"
            );
        }
        Ok(())
    }

    /// Every group must exist that something names afterwards, be that in the file or not.
    fn check_groups(&self) -> anyhow::Result<()> {
        let Plan { file, inventory, .. } = self;
        let mut references = Vec::new();
        let groups = BTreeMap::from_iter(inventory.groups.iter().chain(&file.groups));
        for (name, group) in groups.iter().filter(|(name, _)| !self.deletes("group", name)) {
            let field = format!("groups.{name}");
            if group.related().any(|other| other == *name) {
                return Err(mistake(
                    self.document,
                    &field,
                    &"near and apart must name other groups",
                ));
            }
            references.extend(group.related().map(|other| (field.clone(), other)));
        }
        let containers = BTreeMap::from_iter(inventory.containers.iter().chain(&file.containers));
        for (name, it) in containers.iter().filter(|(name, _)| !self.deletes("container", name)) {
            let field = format!("containers.{name}.placement.groups");
            references.extend(it.template.constraints.groups.iter().map(|it| (field.clone(), it)));
        }
        match references
            .iter()
            .find(|(_, it)| !groups.contains_key(it) || self.deletes("group", it))
        {
            Some((field, name)) => Err(mistake(self.document, field, &self.lack("group", name))),
            None => Ok(()),
        }
    }

    fn lack(&self, kind: &str, name: &Name) -> String {
        let cause =
            if self.deletes(kind, name) { "--prune would delete the" } else { "there is no" };
        format!("{cause} {kind} '{name}'; add it to the table '{kind}s'")
    }

    fn add_image(&mut self, name: &'a Name, recipe: &Recipe) -> anyhow::Result<()> {
        let catalog = &self.inventory.images;
        let old = catalog.named(name).map(|entry| entry.digest);
        let image = match *recipe {
            Recipe::Uploaded(digest) if old == Some(digest) => return Ok(()),
            Recipe::Uploaded(digest) => {
                let entry = catalog.find(&ImageReference::Pinned { name: None, digest });
                let entry =
                    entry.context("the cluster has no image with this digest; add file or oci")?;
                let label = format!("sha256:{digest}");
                let start = oci::Start::default();
                Image { bytes: entry.download(self.cluster)?, digest, label, start }
            }
            Recipe::Build { ref origin, ref files, digest } => {
                let image = Image::build(origin, files.as_deref())?;
                let found = image.digest;
                ensure!(
                    digest.is_none_or(|it| it == found),
                    "it has another digest: sha256:{found}"
                );
                image
            }
        };
        let new = image_table(image.digest);
        self.changes.extend(Change::between("image", name.as_str(), old.map(image_table), &new));
        self.starts.insert(name, image.start.clone());
        if !catalog.has(name, image.digest) {
            self.images.insert(name, image);
        }
        Ok(())
    }

    fn add_group(&mut self, name: &'a Name, group: &'a Group) {
        let old = self.inventory.groups.get(name).map(Group::to_json);
        let new = if old.is_some() { group.to_json() } else { group_table(group) };
        if let Some(change) = Change::between("group", name.as_str(), old, &new) {
            self.changes.push(change);
            self.groups.insert(name, group);
        }
    }

    /// The image that a reference stands for, if it is yet to be uploaded.
    pub(super) fn upload_for(&self, reference: &ImageReference) -> Option<&Image> {
        match reference {
            ImageReference::Named { name } => self.images.get(name),
            ImageReference::Pinned { digest, .. } => {
                self.images.values().find(|it| it.digest == *digest)
            }
        }
    }

    fn add_container(&mut self, name: &'a Name, mut new: Specification) -> anyhow::Result<()> {
        if let ImageReference::Named { name } = &new.image
            && let Some(start) = self.starts.get(name)
        {
            settings::inherit(&mut new, start)?;
        }
        let has = |field| self.document.has(&["containers", name.as_str(), "resources", field]);
        let given = Given { memory: has("memory_bytes"), cpu: has("cpu_millis") };
        let template = &mut new.template;
        if self.inventory.has_cpu_limits {
            needs::lift_cpu_limit(template, given);
        }
        let entry = self.inventory.images.find(&new.image);
        let digest = match (self.upload_for(&new.image), &new.image) {
            (Some(image), _) => {
                needs::derive(template, given, &mut |at| Ok(needs::header_at(&image.bytes, at)))?;
                image.digest
            }
            (_, ImageReference::Named { name })
                if entry.is_none() || self.deletes("image", name) =>
            {
                anyhow::bail!(self.lack("image", name))
            }
            _ => {
                let entry = entry.context("the cluster has no image with this digest")?;
                needs::derive(template, given, &mut |at| entry.header_at(self.cluster, at))?;
                entry.digest
            }
        };
        new.image = catalog::pinned(&new.image, digest);
        if let Some(change) =
            settings::change(name.as_str(), self.inventory.containers.get(name), &new)
        {
            if let Some(warning) = needs::cpu_warning(name.as_str(), &new.template) {
                eprintln!("{warning}");
            }
            self.changes.push(change);
            self.containers.insert(name, new);
        }
        Ok(())
    }
}

/// What it counts for against the cluster's limit.
pub(super) fn replicas(container: &Specification) -> usize {
    usize::from(container.policy.replicas) + usize::from(container.policy.reserved)
}
