//! `restore --in-place` and `recover --in-place`: overwrite the disks of all members of a cluster.

use std::io::{IsTerminal, Write, stdin, stdout};
use std::path::Path;

use anyhow::{Context, ensure};
use api::cluster::SHELL_TIMEOUT;
use api::transport::Reply;
use api::{Cluster, client, master_key, status};
use backup::{Manifest, MasterKey, Occasion, State};
use base::LogIndex;
use hostkit::{clock, script, text};
use serde_json::{Value, json};

use super::comparing::{self, Keys};
use super::files::Opened;
use super::losses::Losses;
use super::remains::{self, Remains};
use super::rewriting::{self, Present};
use super::survey::{self, Survey};
use super::{Output, Source, Verified, collecting, encryption, restoring, resuming, summary};
use crate::{Target, report};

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
    let serves = remains::serves(cluster);
    let examine = |state: &State| {
        backup.check_in_place(state)?;
        let key = own_key(cluster, state, source.key)?;
        anyhow::Ok((
            Losses::of(state, backup.state()),
            Present { index: state.index(), serves, key },
        ))
    };
    let (losses, present) = match serves {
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
        let Output { json, text } = overwrite(cluster, Some(&mut backup), present, preview.json)?;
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
    if !rewriting::is_unfinished(cluster) {
        remains::check_not_serving(cluster)?;
    }
    let survey = Survey::of(Remains::of_cluster(cluster)?, None)?;
    survey.backup.check_in_place(survey.backup.state())?;
    let key = own_key(cluster, survey.backup.state(), key)?;
    let present = Present { index: survey.end.index, serves: false, key };
    let preview = Output { json: survey.to_json(consent.is_dry_run), text: survey.to_text() };
    drop(survey);
    if consent.ask(cluster, &preview)? {
        let Output { json, text } = overwrite(cluster, None, present, preview.json)?;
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
    mut backup: Option<&mut Opened>,
    present: Present,
    mut json: Value,
) -> anyhow::Result<Output> {
    let text = backup.as_ref().map_or("recover from the newest disk".into(), |backup| {
        let Manifest { cluster, created, .. } = backup.manifest();
        format!("restore the backup of cluster {cluster} from {}", text::date_of_seconds(*created))
    });
    let unix_ms = clock::since_1970().as_millis() as u64;
    let occasion = &Occasion { actor: user(cluster), text, unix_ms };
    let mut written = rewriting::rewrite(cluster, backup.as_deref_mut(), present, occasion)?;
    resuming::resume(cluster, &written.entries).context("all disks are written")?;
    let warnings = Vec::from_iter(
        append_to_ledger(cluster, occasion, written.index)
            .err()
            .map(|error| format!("the ledger has no record of this: {error:#}")),
    );
    warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    let backup = backup.unwrap_or(&mut written.overwritten.backup);
    comparing::compare_data(cluster, backup, written.index, Keys::Skipped)
        .context("the cluster runs, but is not verified")?;
    let nodes = status::of(cluster);
    json["cluster"] = report::to_json(cluster, &nodes);
    json["overwritten"] = json!(written.kept.as_deref().map(Path::to_string_lossy));
    json["warnings"] = json!(warnings);
    let note = written.kept.map(|it| {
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
