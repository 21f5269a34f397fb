//! The folder with the archives of one ledger: the founders' keys in `public`, and files such as
//! `entries-1-40000`, which may overlap.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use api::{Cluster, keys};
use backup::Keys;
use hostkit::file;

const KEYS: &str = "public";

/// A folder of archives that belongs to a certain ledger.
pub(super) struct Shelf {
    pub(super) folder: PathBuf,
    pub(super) keys: Keys,
}

impl Shelf {
    /// Opens a folder, which need not exist.
    ///
    /// # Errors
    /// If the cluster has no ledger, or the folder has the archives of another.
    pub(super) fn open(cluster: &dyn Cluster, folder: &Path) -> anyhow::Result<Shelf> {
        ensure!(
            cluster.description().has_keys,
            "this cluster has no ledger, or you may not read it"
        );
        let keys = keys::read_public(&keys::public_path(cluster.folder().path()))?;
        let stored = folder.join(KEYS);
        ensure!(
            !stored.exists() || keys::read_public(&stored)? == keys,
            "{} has the archives of another ledger; choose another folder",
            folder.display()
        );
        Ok(Shelf { folder: folder.into(), keys })
    }

    /// Opens a folder that has archives, of whichever ledger.
    pub(super) fn read(folder: &Path) -> anyhow::Result<Shelf> {
        Ok(Shelf { folder: folder.into(), keys: keys::read_public(&folder.join(KEYS))? })
    }

    /// Creates the folder with the keys, durably.
    pub(super) fn create(&self) -> anyhow::Result<()> {
        let create = || {
            file::create_private_folder(&self.folder)?;
            file::replace(&self.folder.join(KEYS), self.keys.to_toml().as_bytes(), file::SHARED)?;
            self.folder.ancestors().skip(1).take(1).try_for_each(file::sync)
        };
        create().with_context(|| self.folder.display().to_string())
    }

    pub(super) fn path(&self, positions: &RangeInclusive<u64>) -> PathBuf {
        self.folder.join(format!("entries-{}-{}", positions.start(), positions.end()))
    }

    /// The positions that each archive has, according to its name.
    pub(super) fn archives(&self) -> anyhow::Result<Vec<RangeInclusive<u64>>> {
        let files =
            fs::read_dir(&self.folder).with_context(|| self.folder.display().to_string())?;
        Ok(files.filter_map(|file| positions_of(file.ok()?.file_name().to_str()?)).collect())
    }
}

fn positions_of(name: &str) -> Option<RangeInclusive<u64>> {
    let (first, last) = name.strip_prefix("entries-")?.split_once('-')?;
    Some(first.parse().ok()?..=last.parse().ok()?)
}
