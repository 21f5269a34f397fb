//! Replaces a local cluster that has lost its majority with a new one.

use std::fs::File;
use std::io::{Write, stdout};
use std::path::PathBuf;

use anyhow::Context;
use api::activity::Watched;
use api::description::Description;
use api::folder::Folder;
use api::{Cluster, master_key};
use backup::Manifest;
use hostkit::image::{self, Variant};
use hostkit::{file, interrupt};
use launcher::creation::{self, Options};
use launcher::machines::launch;
use launcher::secrets::master;
use launcher::{Local, disks, state};
use serde_json::{Value, json};

use super::continuity::Continuity;
use super::files::Opened;
use super::remains::{self, Remains};
use super::restoring::{self, Plan, Restored};
use super::survey::{self, Survey};
use super::{Output, collecting};

/// What the user wants of the replacement.
pub(super) struct Request {
    /// The node whose disk has survived, as the user has named it.
    pub(super) from: String,
    /// The name of the new cluster, unless it takes that of the old one.
    pub(super) into: Option<String>,
    pub(super) options: Options,
    pub(super) continuity: Continuity,
    pub(super) is_dry_run: bool,
    pub(super) is_json: bool,
}

/// Creates a new cluster from one disk of the cluster in this folder.
pub(super) fn recover(folder: &Folder, request: Request) -> anyhow::Result<()> {
    let Request { from, into, options, continuity, is_dry_run, is_json } = request;
    creation::check(&options).map_err(anyhow::Error::msg)?;
    let old = &launcher::open(folder)?;
    let _lock = old.lock()?;
    let state = folder.state_dir();
    let node = old.description.parse_node(&from)?;
    let into = into.filter(|name| name != folder.name());
    let into = into.map(|name| state::find(state, &name)).transpose()?;
    if let Some(into) = &into {
        restoring::check_vacant(into, |name| {
            old.command(&format!("recover --from {node} --into {name}"))
        })?;
    }
    remains::check_not_serving(old)?;
    check_disk(old, node).with_context(|| survey::unusable(node))?;
    let options = options.or(options_of_host(old, into.is_none()));
    if !is_dry_run {
        creation::prepare_host(state, &options)?;
    }
    interrupt::watch()?;
    if !is_dry_run && into.is_none() {
        // From here on, no old node can acknowledge anything that the new cluster would lack.
        launch::stop_all(old)?;
    }
    let mut survey = Survey::of(Remains::of_cluster(old)?, Some(node))?;
    let json = survey.to_json(is_dry_run);
    match is_json {
        true => eprint!("{}", survey.to_text()),
        false => write!(stdout(), "{}", survey.to_text())?,
    }
    // A cluster of an earlier version has no master key.
    let key = old.join(master::FILE);
    let key = key.exists().then(|| master_key::read(&key)).transpose()?;
    let plan = Plan::new(&survey.backup, options, key, continuity)?;
    if is_dry_run {
        return Output { json, text: survey::NOTHING_CHANGED.into() }.print(is_json);
    }
    let replaced = match &into {
        Some(into) => {
            let restored = restoring::create(into, &mut survey.backup, &plan)?;
            Replaced { kept: folder.name().into(), restored }
        }
        None => replace(old, &mut survey.backup, &plan)?,
    };
    replaced.report(survey.backup.manifest(), json).print(is_json)
}

/// Finds a mistaken `--from` before any machine is stopped.
fn check_disk(old: &Local, node: u16) -> anyhow::Result<()> {
    let path = disks::path(old, node);
    let file = File::open(&path).with_context(|| format!("{}", path.display()))?;
    collecting::open(old, node, &Watched(file)).map(drop)
}

/// The new cluster runs on the same host. If it takes the place of the old one, it gets its ports, too.
fn options_of_host(cluster: &Local, replaces_old: bool) -> Options {
    let old = &cluster.description;
    let default = image::path(cluster.folder.state_dir(), Variant::Standard);
    Options {
        net: Some(old.net),
        ovs_db: old.ovs_db.clone(),
        clients: Some(old.clients),
        machine: Some(old.machine),
        cpus: Some(old.cpus),
        shards: Some(old.shards),
        port_base: replaces_old.then_some(old.port_base),
        etcd_port: old.etcd_port.filter(|_| replaces_old),
        disk_dir: old.disk_dir.clone(),
        // The default image is built if need be.
        image: Some(old.image.clone())
            .filter(|it| it.exists() && default.ok().as_ref() != Some(it)),
        ring_size: Some(old.ring_size),
        is_packed: Some(old.is_packed),
        ..Options::default()
    }
}

/// The name under which the old cluster is kept, and the cluster that has taken its place.
struct Replaced {
    kept: String,
    restored: Restored,
}

impl Replaced {
    /// Adds the new cluster to the JSON of the survey.
    fn report(&self, manifest: &Manifest, mut json: Value) -> Output {
        let Output { json: mut created, text: table } = self.restored.report(manifest);
        for field in ["cluster", "old_ledgers", "warnings"] {
            json[field] = created[field].take();
        }
        let kept = &self.kept;
        json["old_cluster"] = json!(kept);
        let folder = self.restored.cluster.folder();
        let name = folder.name();
        let wipe = folder.state_dir().command_for(kept, "down --wipe");
        let text = format!(
            "\nrecovered and verified cluster '{name}'\n{table}\nThe old cluster is kept as '{kept}', with \
             its disks unchanged. Do not let it serve again; delete it with '{wipe}'.\n"
        );
        Output { json, text }
    }
}

/// Gives the old cluster another name, and the new one its place.
fn replace(old: &Local, backup: &mut Opened, plan: &Plan) -> anyhow::Result<Replaced> {
    let state = old.folder.state_dir();
    let name = restoring::free_name(state, old.folder.name(), "old")?;
    let parent = old.folder.path().parent().context("the folder has no parent")?;
    let renamed = Description { name: name.clone(), ..old.description.clone() };
    let kept = Local::new(Folder::within(state, parent, &name)?, renamed);
    rename(old, &kept)?;
    let new = state::find(state, old.folder.name())?;
    match restoring::create(&new, backup, plan) {
        Ok(restored) => Ok(Replaced { kept: name, restored }),
        Err(error) if !state::exists(&new) && rename(&kept, old).is_ok() => Err(error),
        Err(error) => Err(error.context(format!("the old cluster is kept as '{name}'"))),
    }
}

/// Renames a stopped cluster. In a `--disk-dir`, the names of its disks contain that of the cluster; they
/// have both names meanwhile, so that it finds them wherever this is interrupted.
fn rename(from: &Local, to: &Local) -> anyhow::Result<()> {
    let paths = |node| [from, to].map(|cluster| disks::path(cluster, node));
    let nodes = from.nodes().filter(|_| from.description.disk_dir.is_some());
    let moved: Vec<[PathBuf; 2]> = nodes.map(paths).filter(|[old, _]| old.exists()).collect();
    for [old, new] in &moved {
        std::fs::hard_link(old, new).with_context(|| {
            format!("cannot rename {}; recover with --into NAME instead", old.display())
        })?;
    }
    state::save(&from.folder, &to.description)?;
    file::rename(from.folder.path(), to.folder.path())?;
    moved.iter().try_for_each(|[old, _]| Ok(std::fs::remove_file(old)?))
}
