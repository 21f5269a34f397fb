//! `--continue-ledger`: finds the secret keys, and puts the entries of the backup's ledger on the new disks.

use std::fs::{self, File};
use std::io::{BufReader, BufWriter, Seek, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use api::activity::{self, Watched};
use api::description::node_id;
use api::{Cluster, client, keys};
use backup::{Chain, Device, check_ledger_unused, install_ledger};
use crypto::SigningKey;
use hostkit::arguments::absolute_path;
use hostkit::file;
use launcher::state;

use super::files::Opened;

const NOT_ENDORSED: &str = "the secret keys of a quorum of the old replicas were not found, so only the new \
    keys say that this ledger continues the old one. Verifiers are told so. --secret-keys names further keys";

/// Whether the ledger of a new cluster continues the old one.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Continuity {
    /// Keep the ledger's entries and positions instead of beginning a new ledger. Only use this if the old
    /// cluster never appends again
    #[arg(long)]
    pub(super) continue_ledger: bool,
    /// With --continue-ledger: the folder 'keys' of the old cluster, or of a new remote one; it can be
    /// repeated (default: those of the local clusters)
    #[arg(long, value_name = "DIR", requires = "continue_ledger", value_parser = absolute_path())]
    secret_keys: Vec<PathBuf>,
}

impl Continuity {
    /// Finds what is wrong before any cluster is touched.
    pub(super) fn check(&self, backup: &Opened, has_ledger: bool) -> anyhow::Result<()> {
        if self.continue_ledger {
            ensure!(has_ledger, "--continue-ledger needs a new cluster with a ledger");
            backup.check_continuable()?;
        }
        self.secret_keys.iter().try_for_each(|folder| {
            ensure!(
                !secrets_in(folder).is_empty(),
                "{} has no keys such as 'node-1'",
                folder.display()
            );
            Ok(())
        })
    }

    /// Writes and verifies the ledger for a cluster, if it is to continue the old one.
    pub(super) fn prepare(
        &self,
        cluster: &dyn Cluster,
        backup: &mut Opened,
    ) -> anyhow::Result<Option<Continued>> {
        if !self.continue_ledger {
            return Ok(None);
        }
        activity::announce("signing the old entries with the new keys");
        let local = state::all(cluster.folder().state_dir()).unwrap_or_default();
        let known = local.iter().chain([cluster.folder()]).map(|folder| folder.join("keys"));
        let secrets =
            Vec::from_iter(known.chain(self.secret_keys.clone()).flat_map(|it| secrets_in(&it)));
        let founders = keys::read_public(&keys::public_path(cluster.folder().path()))?;
        let file = file::scratch(cluster.folder().path())?;
        let mut out = BufWriter::new(Watched(file.try_clone()?));
        let old = backup
            .continue_ledger(&founders, &secrets, &mut out)
            .context("cannot continue the ledger; see --secret-keys")?;
        out.flush()?;
        let continued =
            Continued { file, entries: old.entries, is_endorsed: old.endorsement.is_some() };
        let end = Chain::of_archive(&founders, continued.reader()?)?.summary().end;
        ensure!(
            (end.entries, end.head) == (old.entries, old.head.to_string()),
            "the new ledger has another head"
        );
        Ok(Some(continued))
    }
}

/// The secret keys of replicas in a folder `keys`.
fn secrets_in(folder: &Path) -> Vec<SigningKey> {
    let files = fs::read_dir(folder).into_iter().flatten().flatten();
    let is_key =
        |name: &str| name.strip_prefix("node-").is_some_and(|it| it.parse::<u16>().is_ok());
    let files = files.filter(|file| file.file_name().to_str().is_some_and(is_key));
    files
        .filter_map(|file| Some(SigningKey::take(&mut keys::read_secret(&file.path()).ok()?)))
        .collect()
}

/// The beginning of a ledger that continues another.
pub(super) struct Continued {
    file: File,
    entries: u64,
    is_endorsed: bool,
}

impl Continued {
    fn reader(&self) -> anyhow::Result<BufReader<Watched>> {
        let mut file = self.file.try_clone()?;
        file.rewind()?;
        Ok(BufReader::new(Watched(file)))
    }

    pub(super) fn warning(&self) -> Option<String> {
        (!self.is_endorsed).then(|| NOT_ENDORSED.into())
    }

    /// Checks that nothing is lost if it is written to the disk of a node.
    pub(super) fn check_disk(
        &self,
        cluster: &dyn Cluster,
        node: u16,
        disk: &dyn Device,
    ) -> anyhow::Result<()> {
        check_ledger_unused(
            disk,
            (cluster.description().cluster_id()?, node_id(node)?),
            self.reader()?,
        )
    }

    pub(super) fn install(
        &self,
        cluster: &dyn Cluster,
        node: u16,
        disk: &mut dyn Device,
    ) -> anyhow::Result<()> {
        let owner = (cluster.description().cluster_id()?, node_id(node)?);
        install_ledger(disk, owner, self.reader()?)
            .with_context(|| format!("the disk of node {node}"))
    }

    /// Checks that a running node has all old entries, and has begun the epoch after them.
    pub(super) fn check_node(&self, cluster: &dyn Cluster, node: u16) -> anyhow::Result<()> {
        let status = client::page(cluster, node, "/v1/ledger")?;
        let is_ready = status["inherited"] == self.entries && status["epoch"].as_u64() > Some(0);
        ensure!(is_ready, "node {node} does not continue the ledger; is its image too old?");
        Ok(())
    }
}
