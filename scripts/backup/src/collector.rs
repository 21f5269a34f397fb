//! Collects a backup from the disks of a cluster, and writes it.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, Write};

use base::{ClusterId, NodeId, Term};
use crypto::Digest;

use crate::chain::Chain;
use crate::container::Writer;
use crate::disk::{LastVote, NodeDisk, Replayed};
use crate::file::{LedgerFiles, MANIFEST, STATE, image_member};
use crate::keys::Keys;
use crate::manifest::{ImageSummary, LedgerSummary, Manifest, broken_links};
use crate::merging::{Merger, Span, Spool};
use crate::state::State;

/// The cluster that is backed up.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The cluster's name.
    pub name: String,
    /// The cluster's identity.
    pub cluster: ClusterId,
    /// The keys of its ledger, if it has one.
    pub keys: Option<Keys>,
    /// When the backup began, in seconds since 1970.
    pub created: u64,
    /// See [`Manifest::settings`].
    pub settings: serde_json::Value,
}

/// The last vote on the disk of a node.
struct Witness {
    node: NodeId,
    vote: LastVote,
}

/// What the disks of current replicas say about the end of the ledger.
struct Testimony {
    /// For each disk, the last batch that its replica has voted for in the current epoch, or 0.
    batches: Vec<u64>,
    /// How many replicas it takes to have one in common with every quorum.
    needed: usize,
}

/// The ledger of a cluster from which this one descends.
struct EarlierLedger {
    summary: LedgerSummary,
    file: Box<dyn Read>,
}

/// The state from one disk, and the ledger and the images from as many as it takes. `S` is a temporary file.
pub struct Collector<S> {
    origin: Origin,
    state: State,
    term: Term,
    spool: Spool<S>,
    images: BTreeMap<Digest, Span>,
    ledger: Option<Merger>,
    /// The nodes whose votes were read, in that order. Invariant: no node occurs twice.
    witnesses: Vec<Witness>,
    /// The ledgers of the clusters from which this one descends, the oldest first.
    earlier: Vec<EarlierLedger>,
    /// Losses that only the caller knows, and earlier ledgers that are damaged.
    noted: Vec<String>,
}

impl<S: Read + Write + Seek> Collector<S> {
    /// Leaves out the secrets, the owner's certificates and the authority, so that the backup can be restored
    /// under another master key. Returns what is left out, in words.
    pub fn forget_master_key(&mut self) -> Vec<String> {
        self.state.forget_master_key()
    }

    /// Begins with the state of one disk.
    pub fn new(origin: Origin, replayed: Replayed, spool: S) -> Collector<S> {
        Collector {
            ledger: origin.keys.clone().map(Merger::new),
            origin,
            state: replayed.state,
            term: replayed.term,
            spool: Spool(spool),
            images: BTreeMap::new(),
            witnesses: Vec::new(),
            earlier: Vec::new(),
            noted: Vec::new(),
        }
    }

    /// Whether another disk may have something that is still needed.
    pub fn wants_more(&self) -> bool {
        let lacks_ledger = |ledger: &Merger| {
            let chain = ledger.select();
            let Testimony { batches: votes, needed } = self.testimony(ledger);
            votes.len() < needed || !chain.gaps.is_empty() || chain.last < chain.decided
        };
        !self.missing_images().is_empty() || self.ledger.as_ref().is_some_and(lacks_ledger)
    }

    /// The last votes of as many current replicas as are needed. Under load, every further disk has later
    /// votes, which are for entries that the backup need not have.
    fn testimony(&self, ledger: &Merger) -> Testimony {
        let group = ledger.group();
        let needed = group.size() - ledger::quorums(group).quorum() + 1;
        let current = self.witnesses.iter().filter(|witness| group.slot(witness.node).is_some());
        let last_batch = |Witness { vote, .. }: &Witness| {
            if vote.epoch < group.epoch() { 0 } else { vote.batch }
        };
        Testimony { batches: current.take(needed).map(last_batch).collect(), needed }
    }

    /// Takes images and the ledger from the disk of a node.
    ///
    /// # Errors
    /// If a part of it cannot be read. What was taken before remains.
    pub fn add(&mut self, node: NodeId, disk: &NodeDisk<'_>) -> anyhow::Result<()> {
        disk.visit_images(&self.missing_images(), |digest, image| {
            self.images.insert(digest, self.spool.put(image)?);
            Ok(())
        })?;
        let is_kept =
            |ledger: &&mut Merger| disk.has_ledger() || ledger.group().slot(node).is_some();
        let Some(ledger) = self.ledger.as_mut().filter(is_kept) else { return Ok(()) };
        disk.visit_entries(|record| {
            Ok(ledger.add(record.kind, &record.payload, &mut self.spool)?)
        })?;
        if self.witnesses.iter().all(|witness| witness.node != node) {
            self.witnesses.push(Witness { node, vote: disk.last_vote()? });
        }
        Ok(())
    }

    /// Adds the file of an earlier ledger, after those before it. One that does not verify counts as missing.
    ///
    /// # Errors
    /// If the file cannot be read again.
    pub fn add_earlier(
        &mut self,
        keys: &Keys,
        mut file: impl Read + Seek + 'static,
    ) -> io::Result<()> {
        match Chain::of_archive(keys, &mut file) {
            Ok(chain) => {
                file.rewind()?;
                self.earlier.push(EarlierLedger { summary: chain.summary(), file: Box::new(file) });
            }
            Err(error) => {
                self.note_missing(format!(
                    "the earlier ledger of cluster {}: {error}",
                    keys.cluster
                ));
            }
        }
        Ok(())
    }

    /// Records something else that the backup lacks.
    pub fn note_missing(&mut self, sentence: String) {
        self.noted.push(sentence);
    }

    /// The batch that the ledger should reach, if it does not yet. A node acknowledges an entry before the
    /// decision is on its disk, but only after the votes of a quorum are on theirs.
    pub fn awaited_batch(&self) -> Option<u64> {
        let ledger = self.ledger.as_ref()?;
        let last = self.testimony(ledger).batches.into_iter().max()?;
        (ledger.select().decided < last).then_some(last)
    }

    /// What may have been acknowledged, although the disks show no decision, in sentences.
    pub fn doubts(&self) -> Vec<String> {
        let Some(ledger) = &self.ledger else { return Vec::new() };
        let mut doubts = Vec::new();
        if let Some(last) = self.awaited_batch() {
            let batches = batches(ledger.select().decided + 1, last);
            doubts.push(format!("{batches} of the ledger: proposed, but no disk has the decision"));
        }
        let Testimony { batches: votes, needed } = self.testimony(ledger);
        let read = votes.len();
        if read < needed {
            doubts.push(format!(
                "the latest entries of the ledger: {read} of its replicas' disks could be read, and it takes \
                 {needed} to be sure"
            ));
        }
        doubts
    }

    fn missing_images(&self) -> Vec<Digest> {
        self.state.images().into_keys().filter(|digest| !self.images.contains_key(digest)).collect()
    }

    /// Writes the backup. Its manifest says what is missing.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn write(mut self, out: impl Write + Seek) -> anyhow::Result<Manifest> {
        let mut writer = Writer::new(out, self.origin.created)?;
        writer.add(STATE, |out| {
            Ok(self.state.snapshot(&[]).try_for_each(|part| out.write_all(&part))?)
        })?;
        let images = self.write_images(&mut writer)?;
        let ledgers = self.write_ledgers(&mut writer)?;
        let manifest = Manifest {
            name: self.origin.name,
            cluster: self.origin.cluster.to_string(),
            created: self.origin.created,
            term: self.term.0,
            contents: self.state.contents(),
            images,
            ledgers,
            missing: self.noted,
            settings: self.origin.settings,
        };
        writer.add_bytes(MANIFEST, (serde_json::to_string_pretty(&manifest)? + "\n").as_bytes())?;
        writer.finish()?;
        Ok(manifest)
    }

    /// The replicated state.
    pub fn state(&self) -> &State {
        &self.state
    }

    fn write_images<W: Write + Seek>(
        &mut self,
        writer: &mut Writer<W>,
    ) -> anyhow::Result<Vec<ImageSummary>> {
        let mut images = Vec::new();
        for (digest, names) in self.state.images() {
            let Some(span) = self.images.get(&digest).copied() else {
                let names: String = names.iter().map(|name| format!("'{name}' ")).collect();
                self.note_missing(format!("image {names}sha256:{digest}: no disk has a copy"));
                continue;
            };
            let digest = digest.to_string();
            writer.add_bytes(&image_member(&digest), &self.spool.get(span)?)?;
            images.push(ImageSummary { digest, bytes: span.length as u64, names });
        }
        Ok(images)
    }

    fn write_ledgers<W: Write + Seek>(
        &mut self,
        writer: &mut Writer<W>,
    ) -> anyhow::Result<Vec<LedgerSummary>> {
        let mut ledgers = Vec::new();
        for EarlierLedger { summary, mut file } in std::mem::take(&mut self.earlier) {
            let LedgerFiles { entries, public } = LedgerFiles::of(ledgers.len());
            writer.add(&entries, |out| Ok(io::copy(&mut file, out)?))?;
            writer.add_bytes(&public, summary.keys()?.to_toml().as_bytes())?;
            ledgers.push(summary);
        }
        if let Some(ledger) = self.ledger.take() {
            let LedgerFiles { entries, public } = LedgerFiles::of(ledgers.len());
            let summary = writer.add(&entries, |out| ledger.write(&mut self.spool, out))?.summary();
            writer.add_bytes(&public, ledger.keys().to_toml().as_bytes())?;
            for [first, last] in &summary.gaps {
                self.note_missing(format!(
                    "entries {first} to {last} of the ledger: no disk has them"
                ));
            }
            let chain = ledger.select();
            if chain.last < chain.decided {
                self.note_missing(format!(
                    "the entries of the ledger after position {}: no disk has batch {}, and {} were decided",
                    summary.end.entries,
                    chain.last + 1,
                    chain.decided
                ));
            }
            ledgers.push(summary);
        }
        self.noted.extend(broken_links(&ledgers));
        Ok(ledgers)
    }
}

fn batches(first: u64, last: u64) -> String {
    if first == last { format!("batch {first}") } else { format!("batches {first} to {last}") }
}
