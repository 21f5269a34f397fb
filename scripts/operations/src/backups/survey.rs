//! Makes a backup from what is left of a cluster, and finds out what that backup may lack.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Seek};
use std::path::Path;

use anyhow::{Context, anyhow, ensure};
use api::activity::{self, Watched};
use api::cluster::DiskHistory;
use api::description::node_id;
use backup::{LogEnd, MasterKey, NodeDisk, Replayed};
use hostkit::file::Draft;
use hostkit::state_dir::StateDir;
use hostkit::text;
use serde_json::{Value, json};

use super::collecting::{self, Collected, Collection};
use super::encryption::Encryption;
use super::files::{self, Opened};
use super::remains::{Knowledge, Remains};
use super::{Output, Unfinished, summary};

pub(super) const OTHER_KEY: &str =
    "that is not the master key of this cluster; name the right file with --key";
const NO_KEY: &str =
    "this backup is encrypted with the cluster's master key; name its file with --key";

/// The last line of a dry run.
pub(super) const NOTHING_CHANGED: &str = "\nNothing was changed.\n";

/// What the disks have, and what they may lack.
pub(super) struct Survey {
    /// The node from whose disk the state is.
    node: u16,
    /// The last entry that the state includes.
    pub(super) end: LogEnd,
    pub(super) backup: Opened,
    /// The temporary file of `backup`, in clear.
    file: File,
    caveats: Caveats,
}

/// What the user should know about a recovery.
#[derive(Default)]
struct Caveats {
    may_be_missing: Vec<String>,
    notes: Vec<String>,
}

impl Survey {
    /// Takes the state from the disk of one node, by default the one with the most recent log. Images and the
    /// ledger come from all disks.
    pub(super) fn of(mut remains: Remains, from: Option<u16>) -> anyhow::Result<Survey> {
        let end_of = |node: &u16| (*node, open(&remains, *node).and_then(|disk| disk.log_end()));
        let ends = BTreeMap::from_iter(remains.survivors.keys().map(end_of));
        let replay = |node| {
            let replayed = open(&remains, node).and_then(|disk| collecting::replay(&disk, None));
            replayed.with_context(|| unusable(node))
        };
        let (node, replayed) = match from {
            Some(node) => (node, replay(node)?),
            None => newest(&ends, replay)?,
        };
        let disk = open(&remains, node)?;
        let mut caveats = Caveats::of_log(&remains, node, &replayed);
        caveats.compare(&remains, node, &replayed, &ends);
        let (is_truncated, end) = (disk.is_truncated(), replayed.reached());
        let origin = remains.origin(&replayed, disk.sectors())?;
        let mut collection = Collection::new(origin, &remains.folder, replayed)?;
        if is_truncated {
            collection.note_missing(format!(
                "whatever was at the end of the disk of node {node}: it is truncated"
            ));
        }
        for (node, survivor) in
            remains.survivors.remove_entry(&node).into_iter().chain(remains.survivors)
        {
            collection.add(node, survivor.disk)?;
        }
        let Collected { collector, warnings } = collection.finish();
        let doubts = collector.doubts();
        let file = remains.folder.scratch()?;
        activity::announce("collecting the data");
        let written = collector.write(BufWriter::new(Watched(file.try_clone()?)))?;
        caveats.may_be_missing.extend(written.missing.into_iter().chain(doubts));
        caveats.notes.extend(warnings);
        Ok(Survey { node, end, backup: files::open(file.try_clone()?)?, file, caveats })
    }

    /// Saves the backup as the draft of the file `path`, and describes it.
    ///
    /// # Errors
    /// If it needs a key and has none, or that is not the cluster's.
    pub(super) fn save(
        &self,
        state: &StateDir,
        key: Option<MasterKey>,
        draft: &Draft,
        path: &Path,
    ) -> anyhow::Result<Output> {
        let mut plain = self.file.try_clone()?;
        let contents = self.backup.state();
        match &key {
            Some(key) => ensure!(contents.security().is_opened_by(&key.sealing()), OTHER_KEY),
            None => {
                ensure!(!contents.is_confidential(), NO_KEY);
                plain.rewind()?;
                std::io::copy(&mut Watched(plain.try_clone()?), &mut draft.file()?)?;
            }
        }
        Unfinished { backup: &self.backup, plain, draft, path }
            .finish(state, key.map(Encryption::Master))
    }

    pub(super) fn to_text(&self) -> String {
        let Caveats { may_be_missing, notes } = &self.caveats;
        let mut text = format!("Found on the disk of node {}:\n", self.node);
        text += &summary::contents(self.backup.manifest());
        text += &match may_be_missing.is_empty() {
            true => "Nothing is known that may be missing.\n".into(),
            false => format!("What may be missing:\n{}", summary::list(may_be_missing)),
        };
        if !notes.is_empty() {
            text += &format!("Notes:\n{}", summary::list(notes));
        }
        text
    }

    pub(super) fn to_json(&self, is_dry_run: bool) -> Value {
        json!({
            "from": self.node,
            "dry_run": is_dry_run,
            "backup": summary::to_json(self.backup.manifest()),
            "may_be_missing": self.caveats.may_be_missing,
            "notes": self.caveats.notes,
        })
    }
}

/// The beginning of an error about the disk that the state should come from.
pub(super) fn unusable(node: u16) -> String {
    format!("cannot recover from the disk of node {node}")
}

fn open(remains: &Remains, node: u16) -> anyhow::Result<NodeDisk<'_>> {
    let survivor = remains.survivors.get(&node).context("it is not among the disks")?;
    let disk = survivor.disk.as_ref().map_err(|error| anyhow!("{error:#}"))?;
    NodeDisk::open(&**disk, remains.cluster, node_id(node)?)
}

/// The node whose intact log is the most recent, as in an election, and its state.
fn newest(
    ends: &BTreeMap<u16, anyhow::Result<LogEnd>>,
    replay: impl FnMut(u16) -> anyhow::Result<Replayed>,
) -> anyhow::Result<(u16, Replayed)> {
    let readable = ends.iter().filter_map(|(node, end)| Some((*node, *end.as_ref().ok()?)));
    Replayed::newest(readable.collect(), replay)?.with_context(|| {
        let failure = |(node, end): (&u16, &anyhow::Result<LogEnd>)| {
            Some(format!("node {node}: {:#}", end.as_ref().err()?))
        };
        let failures = Vec::from_iter(ends.iter().filter_map(failure));
        format!("no disk can be read:\n{}", summary::list(&failures).trim_end())
    })
}

impl Caveats {
    /// What follows from the log of the node whose state is taken.
    fn of_log(remains: &Remains, node: u16, replayed: &Replayed) -> Caveats {
        let DiskHistory { is_old_copy, written } = remains.survivors[&node].history;
        let (last, end) = (replayed.state.index(), replayed.end);
        let mut missing = Vec::new();
        if last < end.index {
            let (next, end) = (last.next(), end.index);
            missing
                .push(format!("entries {next} to {end} of the log: the first of them is damaged"));
        }
        if is_old_copy || replayed.is_rejected {
            missing.push(format!(
                "writes that node {node} itself has acknowledged: its disk is an old copy, or was rejected"
            ));
        }
        // Files do not tell which other nodes there were.
        if remains.survivors.len() > 1 || matches!(remains.knowledge, Knowledge::Keys(_)) {
            let when =
                |it| format!(", and its disk was last written at {}", text::date_of_seconds(it));
            missing.push(format!(
                "writes that the other nodes have acknowledged without node {node}: its log ends at entry {} \
                 of term {}{}",
                end.index,
                end.term,
                written.map(when).unwrap_or_default()
            ));
        }
        if replayed.latest_term > end.term {
            let term = replayed.latest_term;
            missing.push(format!(
                "writes of term {term}, if it had a leader: node {node} has no entry of it"
            ));
        }
        let tail = (replayed.snapshot < last).then(|| {
        format!(
            "a disk does not record which entries are committed. All of {} to {last} are kept, so the last \
             writes may be there although they were never acknowledged",
            replayed.snapshot.next()
        )
    });
        Caveats { may_be_missing: missing, notes: tail.into_iter().collect() }
    }

    /// Adds what follows from the ends of the other logs.
    fn compare(
        &mut self,
        remains: &Remains,
        node: u16,
        replayed: &Replayed,
        ends: &BTreeMap<u16, anyhow::Result<LogEnd>>,
    ) {
        let reached = replayed.reached();
        let mut usable = 0;
        for (other, end) in ends {
            let Ok(end) = end else { continue };
            usable += usize::from(end.index.0 > 0);
            if *other != node && end.rank() > reached.rank() {
                self.may_be_missing.push(format!(
                    "writes that node {other} has: its disk is newer, with a log up to entry {} of term {}; \
                     to keep them, recover with --from {other}",
                    end.index, end.term
                ));
            }
        }
        if let Knowledge::Described { how_to_start, .. } = &remains.knowledge
            && 2 * usable > ends.len()
        {
            self.notes.push(format!(
                "a majority of the disks can be read. Unless they are old copies, you may lose nothing at \
                 all if you start their nodes {how_to_start}"
            ));
        }
    }
}
