//! The commands that copy, restore and verify the data of a cluster.

use std::path::PathBuf;
use std::process::ExitCode;

use hostkit::arguments::{absolute_path, file_or_stream};
use hostkit::program::UsageError;
use hostkit::state_dir::StateDir;
use launcher::creation::Options;
use launcher::creation::config::UpArguments;
use operations::backups::{
    Consent, Continuity, IfIncomplete, Protection, Recover, Source, back_up, recover, restore,
    restore_in_place, verify,
};
use operations::{Target, ledger};

use crate::{audit, import};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Write a verified copy of all data of the running cluster, without secret keys
    Backup {
        #[command(flatten)]
        file: BackupFile,
        /// Write it even if something is on no disk
        #[arg(long)]
        force: bool,
        /// Encrypt and sign it with the master key, as always for a locked cluster, or one with secrets
        #[arg(long)]
        encrypt: bool,
        /// Encrypt it with this output of 'key public' instead, and let a node sign it
        #[arg(long, value_name = "FILE", value_parser = absolute_path())]
        #[arg(conflicts_with_all = ["key", "verify"])]
        public_key: Option<PathBuf>,
        /// The master key is lost: leave out the secrets and certificates, and encrypt it with a new key
        #[arg(long, conflicts_with_all = ["key", "verify", "public_key"])]
        new_key: bool,
    },
    /// Create a new cluster from a backup, and compare the two
    ///
    /// Takes the options of 'up'; by default the new cluster is like the old one. With --context or
    /// --endpoint, it fills that cluster instead, which must be empty.
    ///
    /// With --in-place, it replaces the data of any cluster. That cluster keeps its users, its secrets, its
    /// audit trail and its ledger.
    Restore {
        #[command(flatten)]
        file: BackupFile,
        /// Overwrite the data of the cluster that exists, after showing what is lost
        #[arg(long, conflicts_with_all = ["verify", "continue_ledger"])]
        in_place: bool,
        /// With --in-place: do not ask first
        #[arg(long, requires = "in_place")]
        yes: bool,
        /// With --in-place: only show what would be lost
        #[arg(long, requires = "in_place")]
        dry_run: bool,
        #[command(flatten)]
        continuity: Continuity,
        #[command(flatten)]
        up: UpArguments,
    },
    /// List what the surviving disks have and may lack, and make a new cluster or a backup from them
    ///
    /// A local cluster is replaced by a new one, which takes the options of 'up'. With --output, the data of
    /// any cluster, or of copies of its disks, becomes a backup that 'restore' puts on new machines. With
    /// --in-place, any cluster continues on its own machines, which must all be there.
    Recover(Recover),
    /// Copy the keys and leases of a running etcd into the cluster, and compare the two
    ///
    /// Nothing is written unless everything fits. Revisions are not kept, so restart the clients. After an
    /// interruption, the same command continues.
    ///
    /// Exit status: 0 if the copy equals etcd, 1 if the import was refused or has failed, 2 if the command
    /// line is wrong, 3 if the copy is complete but etcd has changed meanwhile.
    Import(import::Options),
    /// Verify the ledger on a node's disk, or in a file, with the public keys of its members
    ///
    /// Checks that every block has the signatures of a quorum and follows the previous block, that every
    /// signed request has a valid signature, and that the state at every checkpoint is the one that a quorum
    /// has signed. Otherwise the first invalid block is reported. A single disk cannot show whether the
    /// latest blocks were cut off: compare the number of entries and the head with other disks. If the first
    /// entry references an earlier ledger, that is verified too, and must end with the entry that is
    /// referenced.
    ///
    /// Exit status: 0 if everything is valid, 1 if not or if the entry is not there, 2 if the command line is
    /// wrong or a file cannot be read.
    Audit(audit::Options),
    /// Copy the ledger into a verified file, and on request free its space on the nodes
    ///
    /// Each run writes the entries that the nodes still store to one file in DIR, which 'audit' can verify on
    /// its own. With --prune, a quorum of the replicas then deletes them, except for the latest. The files
    /// are then the only copy of those entries: backups do not contain them.
    Archive(ledger::Archive),
    /// Print the compact proof of a ledger entry against the current head, even if the entry is pruned
    Prove(ledger::Prove),
}

#[derive(Debug, clap::Args)]
pub(crate) struct BackupFile {
    /// The backup, or - for a pipe
    #[arg(value_name = "FILE", value_parser = file_or_stream())]
    path: PathBuf,
    /// Only check an existing file
    #[arg(long)]
    verify: bool,
    /// The master key of the backup's cluster (default: those known here); the file must be signed with it
    #[arg(long, value_name = "FILE", value_parser = absolute_path())]
    key: Option<PathBuf>,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

impl BackupFile {
    fn source(&self) -> Source<'_> {
        Source { path: &self.path, key: self.key.as_deref() }
    }
}

impl Command {
    pub(crate) fn needs_cluster(&self) -> bool {
        match self {
            Self::Backup { file, .. } | Self::Restore { file, .. } => !file.verify,
            Self::Recover(arguments) => arguments.needs_cluster(),
            Self::Import(_) | Self::Archive(_) | Self::Prove(_) => true,
            Self::Audit(_) => false,
        }
    }

    /// An error in `target` only matters to the commands that need a cluster.
    pub(crate) fn run(
        self,
        state: &StateDir,
        target: anyhow::Result<Target>,
    ) -> anyhow::Result<ExitCode> {
        match self {
            Self::Backup { file, .. } | Self::Restore { file, .. } if file.verify => {
                verify(state, file.source(), file.is_json)?
            }
            Self::Backup { file, force, encrypt, public_key, new_key } => {
                let protection = Protection {
                    is_wanted: encrypt,
                    key: file.key,
                    public_key,
                    is_key_lost: new_key,
                };
                let if_incomplete = if force { IfIncomplete::Write } else { IfIncomplete::Refuse };
                back_up(&target?, &file.path, &protection, if_incomplete, file.is_json)?
            }
            Self::Restore { file, up, in_place: true, yes, dry_run, .. } => {
                anyhow::ensure!(
                    up.load()? == Options::default(),
                    UsageError("the options of 'up' do not apply to --in-place".into())
                );
                let consent =
                    Consent { is_dry_run: dry_run, is_confirmed: yes, is_json: file.is_json };
                restore_in_place(&target?, file.source(), consent)?
            }
            Self::Restore { file, up, continuity, .. } => {
                restore(&target?, file.source(), up.load()?, continuity, file.is_json)?
            }
            Self::Recover(arguments) => recover(state, target, arguments)?,
            Self::Import(options) => return import::run(&target?, &options),
            Self::Archive(arguments) => ledger::archive(&target?, &arguments)?,
            Self::Prove(arguments) => ledger::prove(&target?, &arguments)?,
            Self::Audit(options) => return audit::run(state, &options),
        }
        Ok(ExitCode::SUCCESS)
    }
}
