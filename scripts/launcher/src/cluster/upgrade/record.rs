//! How far an upgrade has come. It is saved before each step, so that any command can be interrupted and each
//! node boots the right image afterwards, whoever starts it.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::{Deserialize, Serialize};

use crate::cluster::state::{self, Description};
use crate::cluster::{append, booted};
use crate::image;

const FILE: &str = "upgrade.json";
/// With this setting, a node holds back new formats.
pub const HOLD_KEY: &str = "coterie.upgrade";

/// The last upgrade of the cluster in the working directory. Images are copies from [`booted`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) phase: Phase,
    /// The image before, unless it was replaced before a copy was kept.
    pub(super) old: Option<PathBuf>,
    pub(super) new: PathBuf,
    /// The file that `new` is a copy of.
    pub(super) source: PathBuf,
    /// The nodes that boot the new image.
    pub(super) upgraded: BTreeSet<u16>,
    /// Whether nodes were allowed to enable formats that the old image lacks. Then there is no way back.
    pub(super) has_new_formats: bool,
}

/// The stage of an upgrade.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Phase {
    /// Nodes with the new image hold back new formats.
    Replacing,
    /// All nodes have proved healthy, and are told so.
    Enabling,
    Done,
}

impl Record {
    /// # Errors
    /// If the file exists but cannot be read.
    pub(super) fn load() -> anyhow::Result<Option<Record>> {
        let read = || match fs::read(FILE) {
            Err(error) if error.kind() == ErrorKind::NotFound => anyhow::Ok(None),
            text => Ok(Some(serde_json::from_slice(&text?)?)),
        };
        let path = std::path::absolute(FILE)?;
        read().with_context(|| {
            format!("cannot read {}; delete it to end the upgrade", path.display())
        })
    }

    /// The upgrade that is in progress.
    pub(super) fn unfinished() -> anyhow::Result<Option<Record>> {
        Ok(Record::load()?.filter(|record| record.phase != Phase::Done))
    }

    pub(super) fn save(&self) -> anyhow::Result<()> {
        state::write(Path::new(FILE), self).context("cannot record the progress of the upgrade")
    }

    pub(super) fn remove() -> anyhow::Result<()> {
        fs::remove_file(FILE).context("cannot record the end of the upgrade")
    }

    /// The description with the image and the settings that a node boots with now.
    fn apply(&self, mut description: Description, node: u16) -> Description {
        let is_new = self.phase == Phase::Enabling || self.upgraded.contains(&node);
        if is_new {
            description.image.clone_from(&self.new);
        } else if let Some(old) = &self.old {
            description.image.clone_from(old);
        }
        if self.phase == Phase::Replacing && image::knows_setting(&description.image, HOLD_KEY) {
            append::extend(&mut description.append, node, &format!("{HOLD_KEY}=hold"));
        }
        description
    }
}

/// The description by which a node starts: during an upgrade, nodes have different images.
///
/// # Errors
/// If the record of the upgrade cannot be read.
pub(in crate::cluster) fn for_node(
    description: &Description,
    node: u16,
) -> anyhow::Result<Description> {
    Ok(match Record::unfinished()? {
        Some(record) => record.apply(description.clone(), node),
        None => description.clone(),
    })
}

/// Deletes the copies of images that neither a node nor a rollback needs.
pub(in crate::cluster) fn remove_unused_images(description: &Description) {
    let Ok(record) = Record::load() else { return };
    let mut needed: Vec<_> = description.node_numbers().filter_map(booted::of).collect();
    needed.push(description.image.clone());
    needed.extend(record.into_iter().flat_map(|record| [record.old, Some(record.new)]).flatten());
    booted::retain(&needed);
}
