//! `restore --in-place` and `recover --in-place`: overwrite the disks of all members of a cluster.
//!
//! All nodes stop using their disks before the first one is written, and none restarts until all are. What
//! the newest disk has is saved as a backup first. The same command finishes what an interrupted one has
//! begun.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write, stdin, stdout};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use api::cluster::SHELL_TIMEOUT;
use api::description::node_id;
use api::transport::Reply;
use api::{Cluster, activity, client, master_key, status};
use backup::{INDEX_GAP, InPlace, LogEnd, MasterKey, Occasion, State};
use base::LogIndex;
use hostkit::progress::Progress;
use hostkit::{clock, file, interrupt, script, text};
use serde_json::{Value, json};

use super::comparing::{self, Keys};
use super::files::{self, Opened};
use super::losses::Losses;
use super::remains::{self, Remains};
use super::survey::{self, Survey};
use super::{Output, Source, Verified, collecting, encryption, restoring, resuming, summary};
use crate::{Target, report};

/// In the cluster's folder: the backups of what was overwritten.
const OVERWRITTEN: &str = "overwritten";
const UNFINISHED: &str = "the disks are not all written, and the cluster does not serve; repeat the command \
    before any node restarts";

/// Whether the user wants the disks to be overwritten.
#[derive(Clone, Copy, Debug)]
pub struct Consent {
    /// Only show what would be lost.
    pub is_dry_run: bool,
    /// Do not ask.
    pub is_confirmed: bool,
    /// Print the result as JSON.
    pub is_json: bool,
}

impl Consent {
    /// Shows what will happen. Returns whether to go on, which a dry run does not.
    fn ask(self, cluster: &dyn Cluster, preview: &Output) -> anyhow::Result<bool> {
        match self.is_json {
            true => eprint!("{}", preview.text),
            false => write!(stdout(), "{}", preview.text)?,
        }
        if self.is_dry_run {
            let output =
                Output { json: preview.json.clone(), text: survey::NOTHING_CHANGED.into() };
            return output.print(self.is_json).map(|()| false);
        } else if !self.is_confirmed {
            ensure!(
                stdin().is_terminal(),
                "nothing was changed; to overwrite the disks, add --yes"
            );
            eprint!(
                "\nStop cluster '{}', and overwrite its disks? Type yes: ",
                cluster.description().name
            );
            let answer = stdin().lines().next().transpose()?.unwrap_or_default();
            ensure!(answer.trim() == "yes", "nothing was changed");
        }
        Ok(true)
    }
}

/// Replaces the data of a cluster with that of a backup.
///
/// # Errors
/// If the backup is damaged or does not fit, a member is out of reach, or the user does not consent.
pub fn restore_in_place(
    target: &Target,
    source: Source<'_>,
    consent: Consent,
) -> anyhow::Result<()> {
    let cluster = &*target.open()?;
    let _lock = cluster.lock()?;
    cluster.check_no_upgrade("restore in place")?;
    let Verified { mut backup, key } =
        source.open(cluster.folder().state_dir(), cluster.master_key()?)?;
    ensure!(key.is_some() || !backup.state().is_confidential(), restoring::NOT_SIGNED);
    let examine = |present: &State| {
        backup.check_in_place(present)?;
        anyhow::Ok((Losses::of(present, backup.state()), own_key(cluster, present, source.key)?))
    };
    let (losses, key) = match remains::serves(cluster) {
        true => examine(&collecting::committed_state(cluster)?.replayed.state)?,
        false => examine(Survey::of(Remains::of_cluster(cluster)?, None)?.backup.state())?,
    };
    let manifest = backup.manifest();
    let mut text = format!("The backup has:\n{}{}", summary::to_text(manifest), losses.to_text());
    if manifest.cluster != cluster.description().id {
        text += "The backup is of another cluster.\n";
    }
    let summary = summary::to_json(manifest);
    let json = json!({ "dry_run": consent.is_dry_run, "backup": summary, "losses": losses });
    let preview = Output { json, text };
    if consent.ask(cluster, &preview)? {
        let Output { json, text } = overwrite(cluster, Some(&mut backup), key, preview.json)?;
        let text = format!("\nrestored and verified {}\n{text}", source.path.display());
        Output { json, text }.print(consent.is_json)?;
    }
    Ok(())
}

/// Lets a cluster that has lost its majority go on from its newest disk. `key` is the file of `--key`.
pub(super) fn recover(
    cluster: &dyn Cluster,
    key: Option<&Path>,
    consent: Consent,
) -> anyhow::Result<()> {
    let _lock = cluster.lock()?;
    cluster.check_no_upgrade("recover in place")?;
    remains::check_not_serving(cluster)?;
    let survey = Survey::of(Remains::of_cluster(cluster)?, None)?;
    survey.backup.check_in_place(survey.backup.state())?;
    let key = own_key(cluster, survey.backup.state(), key)?;
    let preview = Output { json: survey.to_json(consent.is_dry_run), text: survey.to_text() };
    drop(survey);
    if consent.ask(cluster, &preview)? {
        let Output { json, text } = overwrite(cluster, None, key, preview.json)?;
        let text =
            format!("\nrecovered and verified cluster '{}'\n{text}", cluster.description().name);
        Output { json, text }.print(consent.is_json)?;
    }
    Ok(())
}

/// The master key for a backup of the cluster's `present` state, if that needs one.
fn own_key(
    cluster: &dyn Cluster,
    present: &State,
    given: Option<&Path>,
) -> anyhow::Result<Option<MasterKey>> {
    if !present.is_confidential() {
        return Ok(None);
    }
    let keys = cluster.master_key()?.into_iter().chain(given.map(master_key::read).transpose()?);
    let mut keys = keys.chain(master_key::kept(cluster.folder().state_dir())?);
    keys.find(|key| encryption::is_key_of(cluster, present, key)).map(Some).context(
        "what is overwritten is saved as a backup first, which needs the cluster's present master key; name \
         its file with --key",
    )
}

/// Writes a backup to all disks, or else what the newest of them has. Adds the result to `json`.
fn overwrite(
    cluster: &dyn Cluster,
    backup: Option<&mut Opened>,
    key: Option<MasterKey>,
    mut json: Value,
) -> anyhow::Result<Output> {
    let actor = user(cluster);
    let running = Vec::from_iter(cluster.nodes().filter(|node| cluster.is_running(*node)));
    interrupt::watch()?;
    let mut seized = cluster.seize_disks()?;
    let (mut present, kept) = save_present(cluster, key).inspect_err(|_| {
        // No disk was written, so the cluster can go on as it was.
        running.iter().for_each(|node| drop(cluster.restart(*node)));
    })?;
    let entries = ledger_entries(cluster);
    let text = match &backup {
        Some(backup) => {
            let manifest = backup.manifest();
            format!(
                "restore the backup of cluster {} from {}",
                manifest.cluster,
                text::date_of_seconds(manifest.created)
            )
        }
        None => "recover from the newest disk".into(),
    };
    let occasion = &Occasion { actor, text, unix_ms: clock::since_1970().as_millis() as u64 };
    let backup = backup.unwrap_or(&mut present.backup);
    activity::announce("writing the disks");
    let mut disks = Vec::new();
    for (node, disk) in &mut seized {
        disks.push((node_id(*node)?, &mut **disk));
    }
    let place =
        InPlace { cluster: cluster.description().cluster_id()?, occasion, index_gap: INDEX_GAP };
    let index = backup.restore_in_place(place, &mut disks).context(UNFINISHED)?;
    drop(seized);
    resuming::resume(cluster, &entries).context("all disks are written")?;
    let warnings = Vec::from_iter(
        append_to_ledger(cluster, occasion, index)
            .err()
            .map(|error| format!("the ledger has no record of this: {error:#}")),
    );
    warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    comparing::compare_data(cluster, backup, index, Keys::Skipped)
        .context("the cluster runs, but is not verified")?;
    let nodes = status::of(cluster);
    json["cluster"] = report::to_json(cluster, &nodes);
    json["overwritten"] = json!(kept.as_deref().map(Path::to_string_lossy));
    json["warnings"] = json!(warnings);
    let note = kept.map(|it| {
        format!(
            "\nThe data from before is in the backup {}. Delete it when you no longer need it.\n",
            script::word(&it)
        )
    });
    Ok(Output { json, text: report::to_table(cluster, &nodes) + &note.unwrap_or_default() })
}

/// The name of the user, as a node knows it.
fn user(cluster: &dyn Cluster) -> String {
    let name =
        |node| Some(client::page(cluster, node, "/v1/console").ok()?["user"].as_str()?.to_owned());
    cluster.nodes().find_map(name).unwrap_or_else(|| "admin".into())
}

/// Saves what the seized disks have. Returns that, and the file with what the cluster had last, if this
/// computer has one.
fn save_present(
    cluster: &dyn Cluster,
    key: Option<MasterKey>,
) -> anyhow::Result<(Survey, Option<PathBuf>)> {
    let survey = Survey::of(Remains::of_cluster(cluster)?, None)?;
    let folder = cluster.folder().join(OVERWRITTEN);
    file::create_private_folder(&folder)?;
    let LogEnd { term, index } = survey.end;
    let path = folder.join(format!("{index}-{term}.backup"));
    // An earlier attempt has saved it, and may have removed images since.
    if !survey.end.is_rewritten() && !path.exists() {
        let draft = files::draft(&path)?;
        survey.save(cluster.folder().state_dir(), key, &draft, &path)?;
        draft.publish()?;
    }
    let all = std::fs::read_dir(&folder)?.flatten();
    let latest =
        all.max_by_key(|it| it.metadata().and_then(|it| it.modified()).ok()).map(|it| it.path());
    Ok((survey, path.exists().then_some(path).or(latest)))
}

/// The number of the ledger's last entry on each disk.
fn ledger_entries(cluster: &dyn Cluster) -> BTreeMap<u16, u64> {
    let mut progress = Progress::new();
    let last = |node| {
        let ranges = cluster.stored_entries(node, &mut progress).ranges;
        (node, ranges.iter().map(|it| it.end.saturating_sub(1)).max().unwrap_or(0))
    };
    cluster.nodes().filter(|node| cluster.description().has_key(*node)).map(last).collect()
}

fn append_to_ledger(
    cluster: &dyn Cluster,
    occasion: &Occasion,
    index: LogIndex,
) -> anyhow::Result<()> {
    if !cluster.description().has_keys {
        return Ok(());
    }
    let Occasion { actor, text, .. } = occasion;
    let entry =
        json!({ "overwritten": { "by": actor, "action": text, "log_index": index.0 } }).to_string();
    let append = |port| {
        Reply::read(
            cluster.agent(SHELL_TIMEOUT).post(format!("http://{port}/v1/ledger")).send(&entry),
        )
    };
    api::document(api::send(cluster, append)?).map(drop)
}
