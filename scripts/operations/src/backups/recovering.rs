//! `recover`: makes a backup from what is left of a cluster, and saves or restores it.

use std::io::{Write, stdout};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use api::description::Description;
use api::{Cluster, master_key};
use backup::MasterKey;
use hostkit::arguments::{absolute_file, absolute_path};
use hostkit::file::Draft;
use hostkit::program::UsageError;
use hostkit::state_dir::StateDir;
use hostkit::{interrupt, script};
use launcher::creation::Options;
use launcher::creation::config::UpArguments;

use super::continuity::Continuity;
use super::in_place::{self, Consent};
use super::remains::{self, Remains};
use super::survey::{self, Survey};
use super::{Output, encryption, files, replacing};
use crate::Target;

/// The arguments of `recover`.
#[derive(Debug, clap::Args)]
pub struct Recover {
    #[command(flatten)]
    own: Arguments,
    #[command(flatten)]
    continuity: Continuity,
    #[command(flatten)]
    up: UpArguments,
}

impl Recover {
    /// Whether the disks are those of a cluster that the command line selects.
    pub fn needs_cluster(&self) -> bool {
        self.own.disks.is_empty()
    }
}

// The arguments that `recover` does not share with `up`.
#[derive(Debug, clap::Args)]
struct Arguments {
    /// The node whose disk has survived (default with --output: the one with the most recent log)
    #[arg(long, value_name = "NODE")]
    #[arg(required_unless_present_any = ["output", "is_dry_run", "disks", "is_in_place"])]
    from: Option<String>,
    /// The name of the new cluster (default: that of the old one, which is kept as NAME-old and gives up
    /// its ports)
    #[arg(long, value_name = "NAME", requires = "from", conflicts_with_all = ["output", "disks"])]
    into: Option<String>,
    /// Continue from the newest disk on the same machines, and overwrite the other disks
    #[arg(long = "in-place", conflicts_with_all = ["from", "output", "disks", "continue_ledger"])]
    is_in_place: bool,
    /// With --in-place: do not ask first
    #[arg(long = "yes", requires = "is_in_place")]
    is_confirmed: bool,
    /// Only list what the disk has and may lack
    #[arg(long = "dry-run")]
    is_dry_run: bool,
    /// Write a backup for 'restore' instead of creating a cluster
    #[arg(long, value_name = "FILE", value_parser = absolute_file())]
    output: Option<PathBuf>,
    /// Read this copy of a node's disk, raw or qcow2, instead of a cluster; repeat it for each disk
    #[arg(long = "disk", value_name = "FILE", value_parser = absolute_path())]
    disks: Vec<PathBuf>,
    /// With --output or --in-place: the cluster's master key (default: that of the cluster or its context)
    #[arg(long, value_name = "FILE", value_parser = absolute_path())]
    key: Option<PathBuf>,
    /// With --disk: the public keys of the ledger (default: the file 'public' beside --key)
    #[arg(long, value_name = "FILE", requires = "disks", value_parser = absolute_path())]
    keys: Option<PathBuf>,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

/// Saves what is left of a cluster as a backup, or creates a new cluster from it. An error in `target` only
/// matters if the command needs a cluster.
///
/// # Errors
/// If the cluster still serves, or no disk has a usable state.
pub fn recover(
    state: &StateDir,
    target: anyhow::Result<Target>,
    recover: Recover,
) -> anyhow::Result<()> {
    let needs_cluster = recover.needs_cluster();
    let Recover { own, continuity, up } = recover;
    let options = up.load()?;
    let describes_cluster =
        own.into.is_some() || continuity.continue_ledger || options != Options::default();
    if own.is_in_place {
        ensure!(
            !describes_cluster,
            UsageError("the options of 'up' do not apply to --in-place".into())
        );
        let Arguments { is_dry_run, is_confirmed, is_json, key, .. } = own;
        return in_place::recover(
            &*target?.open()?,
            key.as_deref(),
            Consent { is_dry_run, is_confirmed, is_json },
        );
    }
    let plans_cluster =
        needs_cluster && own.output.is_none() && (!own.is_dry_run || describes_cluster);
    if let Some(from) = own.from.clone().filter(|_| plans_cluster) {
        let Arguments { into, is_dry_run, is_json, .. } = own;
        let request = replacing::Request { from, into, options, continuity, is_dry_run, is_json };
        return replacing::recover(target?.folder()?, request);
    }
    ensure!(
        !describes_cluster,
        "--continue-ledger and the options of 'up' do not apply to a backup; give them to 'restore'"
    );
    if needs_cluster { own.save_cluster(&*target?.open()?) } else { own.save_files(state) }
}

impl Arguments {
    fn save_cluster(&self, cluster: &dyn Cluster) -> anyhow::Result<()> {
        let from = self.from.as_ref().map(|it| cluster.description().parse_node(it)).transpose()?;
        remains::check_not_serving(cluster)?;
        interrupt::watch()?;
        let draft = self.draft()?;
        let survey = Survey::of(Remains::of_cluster(cluster)?, from)?;
        let is_needed =
            self.key.is_some() || draft.is_some() && survey.backup.state().is_confidential();
        let key = is_needed
            .then(|| master_key::current(cluster, self.key.as_deref()))
            .transpose()?
            .flatten();
        if let Some(key) = &key {
            ensure!(encryption::is_key_of(cluster, survey.backup.state(), key), survey::OTHER_KEY);
        }
        self.save(cluster.folder().state_dir(), survey, key, draft)
    }

    fn save_files(&self, state: &StateDir) -> anyhow::Result<()> {
        ensure!(
            self.output.is_some() || self.is_dry_run,
            "--disk needs --output FILE, or --dry-run"
        );
        let key = self.key.as_deref().map(master_key::read).transpose()?;
        if let Some(path) = &self.keys {
            path.metadata().with_context(|| format!("{}", path.display()))?;
        }
        let beside_key = self.key.as_ref().map(|it| it.with_file_name("public"));
        let public = Vec::from_iter(self.keys.clone().into_iter().chain(beside_key));
        interrupt::watch()?;
        let draft = self.draft()?;
        let remains = Remains::of_files(state, &self.disks, &public)?;
        let nodes = Description {
            nodes: remains.survivors.keys().copied().collect(),
            ..Description::example("")
        };
        let from = self.from.as_ref().map(|it| nodes.parse_node(it)).transpose()?;
        self.save(state, Survey::of(remains, from)?, key, draft)
    }

    /// The file to write, which is created before the work begins, so that a wrong name wastes no time.
    fn draft(&self) -> anyhow::Result<Option<Destination<'_>>> {
        let path = self.output.as_deref().filter(|_| !self.is_dry_run);
        path.map(|path| Ok(Destination { draft: files::draft(path)?, path })).transpose()
    }

    /// Shows the survey, and writes its backup unless this is a dry run.
    fn save(
        &self,
        state: &StateDir,
        survey: Survey,
        key: Option<MasterKey>,
        destination: Option<Destination<'_>>,
    ) -> anyhow::Result<()> {
        let mut json = survey.to_json(self.is_dry_run);
        match self.is_json {
            true => eprint!("{}", survey.to_text()),
            false => write!(stdout(), "{}", survey.to_text())?,
        }
        let Some(Destination { draft, path }) = destination else {
            return Output { json, text: survey::NOTHING_CHANGED.into() }.print(self.is_json);
        };
        let mut written = survey.save(state, key, &draft, path)?;
        draft.publish()?;
        for field in ["file", "key", "key_file"] {
            json[field] = written.json[field].take();
        }
        let text = next_steps(state, path, json["key_file"].as_str().map(Path::new));
        Output { json, text }.print(self.is_json)
    }
}

/// The file of `--output`.
struct Destination<'a> {
    draft: Draft,
    path: &'a Path,
}

fn next_steps(state: &StateDir, backup: &Path, key: Option<&Path>) -> String {
    let restore = format!("restore {}", script::word(backup));
    let key = key.map(|it| format!(" --key {}", script::word(it))).unwrap_or_default();
    format!(
        "\nwrote and verified {}\n\n\
         Switch off the old machines for good, and keep their disks. Then put the data on new machines:\n  \
         {}\n  {}\n  {}\nOr on this computer:\n  {}\n",
        backup.display(),
        state.command(&format!("export TOOL NEW{key} --node ADDRESS ...")),
        state.command("--context NEW status --wait"),
        state.command(&format!("--context NEW {restore}")),
        state.command_for("NEW", &restore),
    )
}
