//! Archives of a running ledger. Each is the [file of a ledger](crate::Records) that begins with what has
//! replaced the pruned blocks, so it verifies on its own.

use std::io::{Read, Write};

use anyhow::{Context, bail, ensure};
use base::codec::Codec;
use base64ct::{Base64, Encoding};
use crypto::Digest;
use hex::FromHex;
use ledger::{Archived, Decision, Executed, Leaves, Ledger, Tree, leaf};
use serde_json::{Value, json};

use crate::archive::{ARCHIVE_MAGIC, Records, write_record};
use crate::{Chain, Keys};

/// Writes an archive from the answers of a node, without verifying them.
#[derive(Debug)]
pub struct ArchiveWriter<W> {
    out: W,
    last_block: u64,
}

impl<W: Write> ArchiveWriter<W> {
    /// Begins with the answer to `GET /v1/ledger/pruned`.
    ///
    /// # Errors
    /// If that is malformed, or cannot be written.
    pub fn new(mut out: W, answer: &Value) -> anyhow::Result<ArchiveWriter<W>> {
        out.write_all(ARCHIVE_MAGIC)?;
        let mut writer = ArchiveWriter { out, last_block: 0 };
        if !answer["pruned_base64"].is_null() {
            let pruned = ledger::Pruned::from_bytes(&bytes_of(&answer["pruned_base64"])?)?;
            writer.last_block = pruned.prefix.block;
            writer.write(&Archived::Pruned(pruned.into()))?;
        }
        Ok(writer)
    }

    /// The number of the block that has to come next.
    pub fn next_block(&self) -> u64 {
        self.last_block.saturating_add(1)
    }

    /// Adds the answer to `GET /v1/ledger/blocks` for the next block.
    ///
    /// # Errors
    /// If that is malformed or has no such block, or cannot be written.
    pub fn add(&mut self, answer: &Value) -> anyhow::Result<()> {
        let blocks = answer["blocks_base64"].as_array().filter(|blocks| !blocks.is_empty());
        for block in blocks.with_context(|| format!("it lacks block {}", self.next_block()))? {
            let decision = Decision::decode(&bytes_of(block)?.into())?;
            ensure!(decision.number() == self.next_block(), "its blocks are out of order");
            self.last_block = decision.number();
            self.write(&Archived::Decision { decision, is_clean: false })?;
        }
        Ok(())
    }

    fn write(&mut self, record: &Archived) -> std::io::Result<()> {
        let (kind, payload) = record.encode();
        write_record(&mut self.out, kind, &payload)
    }
}

fn bytes_of(text: &Value) -> anyhow::Result<Vec<u8>> {
    text.as_str().and_then(|it| Base64::decode_vec(it).ok()).context("its answer is not Base64")
}

/// The end of a block.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Cut {
    /// Its number.
    pub block: u64,
    /// The number of entries up to there.
    pub entries: u64,
    /// The head there.
    pub head: Digest,
}

/// Verifies an archive, and passes the end of each block to `visit`. Returns where the archive begins.
///
/// # Errors
/// If something in it does not verify, or `visit` fails.
pub fn verify_archive(
    keys: &Keys,
    file: impl Read,
    mut visit: impl FnMut(Cut) -> anyhow::Result<()>,
) -> anyhow::Result<Cut> {
    let (mut chain, mut start) = (Chain::new(keys, None), Cut::default());
    let mut records = Records::open(file)?;
    while let Some((kind, payload)) = records.read()? {
        chain.take(kind, &payload)?;
        let ledger = chain.verifier().ledger();
        let cut = Cut { block: ledger.applied().0, entries: ledger.length(), head: ledger.head() };
        match Archived::decode(kind, &payload)? {
            Archived::Pruned(_) => start = cut,
            Archived::Decision { .. } => visit(cut)?,
            _ => bail!("it has a record that belongs in no archive"),
        }
    }
    Ok(start)
}

/// Makes the compact proof of a pruned entry from archives, and from a node's proof of the first stored one.
#[derive(Debug)]
pub struct ArchiveProver {
    position: u64,
    /// The number of pruned entries.
    pruned: u64,
    /// `None` until an archive was read.
    tree: Option<Tree>,
    /// Those around the position.
    leaves: Leaves,
    /// The entry as JSON, and the head before it.
    found: Option<(String, Digest)>,
}

impl ArchiveProver {
    /// A prover for a position from 1 to `pruned`.
    pub fn new(position: u64, pruned: u64) -> ArchiveProver {
        ArchiveProver { position, pruned, tree: None, leaves: Leaves::new(), found: None }
    }

    /// The position whose archive is needed next, if any.
    pub fn wanted(&self) -> Option<u64> {
        let next = self.tree.as_ref().map_or(self.position, |tree| tree.size() + 1);
        (next <= self.pruned).then_some(next)
    }

    /// Reads the archive with the [wanted](Self::wanted) position. It may be of a ledger that the current one
    /// continues, and so comes with its own keys.
    ///
    /// # Errors
    /// If it is damaged, or lacks that position.
    pub fn read(&mut self, keys: &Keys, file: impl Read) -> anyhow::Result<()> {
        let wanted = self.wanted();
        let mut ledger = Ledger::new(keys.keyring.clone());
        let mut records = Records::open(file)?;
        while let Some((kind, payload)) = records.read()?.filter(|_| self.wanted().is_some()) {
            match Archived::decode(kind, &payload)? {
                Archived::Pruned(pruned) => {
                    let start =
                        pruned.prefix.replay(&keys.keyring).context("its beginning is damaged")?;
                    ledger = start.ledger;
                    self.tree.get_or_insert(start.tree);
                }
                Archived::Decision { decision, .. }
                    if decision.number() == ledger.applied().0 + 1 =>
                {
                    ledger
                        .apply_stored(&decision, false)
                        .iter()
                        .for_each(|it| self.take(&decision, it));
                }
                _ => bail!("its blocks are out of order"),
            }
        }
        ensure!(
            self.wanted() != wanted && self.found.is_some(),
            "it lacks entries that its name promises"
        );
        Ok(())
    }

    fn take(&mut self, decision: &Decision, request: &Executed) {
        let tree = self.tree.get_or_insert_default();
        let around = Tree::tiles_of(&(self.position..self.position + 1));
        let mut previous = request.previous;
        for (head, position) in request.heads.iter().zip(request.first..) {
            let hash = leaf(position, decision.batch.time_ms(), *head);
            if position == tree.size() + 1 && position <= self.pruned {
                tree.push(hash);
                self.leaves.extend(around.contains(&position).then_some((position, hash)));
            }
            if position == self.position && self.found.is_none() {
                let entry = ledger_service::compact_entry(decision, request, position);
                self.found = entry.map(|entry| (entry, previous));
            }
            previous = *head;
        }
    }

    /// The proof, given the answer to `GET /v1/ledger/consistency` from the first stored position.
    ///
    /// # Errors
    /// If the archives do not lead to the root in that answer.
    pub fn finish(self, answer: &Value) -> anyhow::Result<Value> {
        let ArchiveProver { position, leaves, .. } = self;
        let (mut tree, (entry, previous)) =
            self.tree.zip(self.found).context("no archive has the entry")?;
        let certificate = &answer["certificate"];
        let size = learn(&mut tree, answer).context("the proof of the node is malformed")?;
        let shown = position..position + 1;
        let hashes = tree.prove(size, std::slice::from_ref(&shown), &leaves);
        let hashes = hashes.filter(|_| tree.root(size, &leaves) == digest(&certificate["root"]));
        let hashes =
            hashes.context("the archives do not lead to the head of this cluster's ledger")?;
        Ok(json!({
            "entries": [entry.parse::<Value>()?],
            "next": shown.end,
            "previous": previous.to_string(),
            "hashes": Vec::from_iter(hashes.iter().map(Digest::to_string)),
            "certificate": certificate,
        }))
    }
}

/// Adds what a consistency proof says about later entries to a tree. Returns the size that is certified.
fn learn(tree: &mut Tree, proof: &Value) -> Option<u64> {
    let is_plausible = |number: &u64| (1..=base::limits::BFT_NUMBER_MAX).contains(number);
    let size = proof["certificate"]["size"].as_u64().filter(is_plausible)?;
    let mut shown = Vec::new();
    for head in proof["heads"].as_array().filter(|heads| heads.len() <= 2)? {
        let position = head["seq"].as_u64().filter(is_plausible)?;
        let hash = leaf(position, head["time_ms"].as_u64(), digest(&head["digest"])?);
        tree.learn(position..position + 1, hash);
        shown.push(position..position + 1);
    }
    for (subtree, hash) in Tree::hidden(size, &shown).into_iter().zip(proof["hashes"].as_array()?) {
        tree.learn(subtree, digest(hash)?);
    }
    Some(size)
}

fn digest(text: &Value) -> Option<Digest> {
    FromHex::from_hex(text.as_str()?).ok().map(Digest)
}
