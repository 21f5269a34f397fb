//! Reads and verifies a backup.

use std::io::{self, Read, Seek, Write};

use anyhow::{Context, ensure};
use base::limits::BLOB_MAX_BYTES;
use crypto::Digest;
use hex::FromHex;
use kv::machine::RESERVE_BYTES;
use node::offline::Replay;
use store::SNAPSHOT_BLOCK_BYTES;

use crate::chain::Chain;
use crate::container::Reader;
use crate::manifest::{Manifest, broken_links};
use crate::state::State;

pub(crate) const MANIFEST: &str = "manifest.json";
pub(crate) const STATE: &str = "state";
const MANIFEST_MAX_BYTES: u64 = 16 << 20;
/// No item takes more memory than this many times its length in a snapshot.
const EXPANSION_MAX: u64 = 4;
/// Far beyond what a cluster reaches, and far below what a store accepts.
const INDEX_MAX: u64 = 1 << 60;

pub(crate) fn image_member(digest: &str) -> String {
    format!("images/{digest}.wasm")
}

/// The names of the members that hold one ledger.
pub(crate) struct LedgerFiles {
    /// The member with the records.
    pub(crate) entries: String,
    /// The member with the public keys.
    pub(crate) public: String,
}

impl LedgerFiles {
    /// The members of the ledger at this index of the manifest, counted from 0.
    pub(crate) fn of(index: usize) -> LedgerFiles {
        let folder = format!("ledgers/{}", index + 1);
        LedgerFiles { entries: format!("{folder}/entries"), public: format!("{folder}/public") }
    }
}

/// A backup that was verified. Its state is in memory, and the rest in the file.
#[derive(Debug)]
pub struct Backup<R> {
    reader: Reader<R>,
    pub(crate) manifest: Manifest,
    pub(crate) state: State,
    pub(crate) state_bytes: u64,
}

impl<R: Read + Seek> Backup<R> {
    /// Verifies everything: the digests of all members, the state by loading it as a node would, each
    /// signature of each ledger, and that the manifest describes all that.
    ///
    /// # Errors
    /// The first thing that is wrong.
    pub fn open(file: R) -> anyhow::Result<Backup<R>> {
        let mut reader = Reader::open(file)?;
        let manifest = reader.read(MANIFEST, MANIFEST_MAX_BYTES)?;
        let manifest: Manifest = serde_json::from_slice(&manifest).context(MANIFEST)?;
        let member = reader.member(STATE)?;
        let state_bytes = member.limit();
        let state = load(member, state_bytes).context("the state in the backup is invalid")?;
        ensure!(state.contents() == manifest.contents, "the manifest does not describe the state");
        let is_in_range = |number| (1..INDEX_MAX).contains(&number);
        ensure!(
            is_in_range(manifest.term) && is_in_range(state.index().0),
            "invalid index or term"
        );
        let mut backup = Backup { reader, manifest, state, state_bytes };
        backup.check_images()?;
        backup.check_ledgers()?;
        Ok(backup)
    }

    fn check_images(&mut self) -> anyhow::Result<()> {
        let mut wanted = self.state.images();
        for index in 0..self.manifest.images.len() {
            let (digest, image) = self.image(index)?;
            let summary = &self.manifest.images[index];
            ensure!(
                wanted.remove(&digest).as_ref() == Some(&summary.names)
                    && image.len() as u64 == summary.bytes,
                "the manifest does not describe image sha256:{digest}"
            );
        }
        for digest in wanted.into_keys().map(|digest| digest.to_string()) {
            let is_declared = self.manifest.missing.iter().any(|it| it.contains(&digest));
            ensure!(is_declared, "the backup lacks image sha256:{digest}");
        }
        Ok(())
    }

    fn check_ledgers(&mut self) -> anyhow::Result<()> {
        for (index, summary) in self.manifest.ledgers.iter().enumerate() {
            let LedgerFiles { entries, public } = LedgerFiles::of(index);
            let keys = summary.keys().with_context(|| public.clone())?;
            let chain = Chain::of_archive(&keys, self.reader.member(&entries)?);
            let found = chain.with_context(|| entries.clone())?.summary();
            ensure!(found == *summary, "the manifest does not describe '{entries}'");
            let is_same = self.reader.digest(&public)? == Digest::of(keys.to_toml().as_bytes());
            ensure!(is_same, "the manifest does not describe '{public}'");
        }
        for sentence in broken_links(&self.manifest.ledgers) {
            ensure!(self.manifest.missing.contains(&sentence), "the backup lacks {sentence}");
        }
        Ok(())
    }

    /// What the backup contains.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The replicated state.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Makes the cluster that is restored from it a locked one. The date is in milliseconds since 1970.
    ///
    /// # Errors
    /// If nobody would have access to it.
    pub fn lock(&mut self, unix_ms: u64) -> anyhow::Result<()> {
        self.state.lock(unix_ms)
    }

    /// The digest of the image at this index of the manifest.
    pub(crate) fn digest_of_image(&self, index: usize) -> anyhow::Result<Digest> {
        let bytes = FromHex::from_hex(&self.manifest.images[index].digest);
        bytes.map(Digest).ok().context("the digest of an image is invalid")
    }

    /// The image at this index of the manifest.
    pub(crate) fn image(&mut self, index: usize) -> anyhow::Result<(Digest, Vec<u8>)> {
        let text = &self.manifest.images[index].digest;
        let digest = self.digest_of_image(index)?;
        let image = self.reader.read(&image_member(text), BLOB_MAX_BYTES as u64)?;
        ensure!(Digest::of(&image) == digest, "image sha256:{digest} has another digest");
        Ok((digest, image))
    }

    /// Copies the file of the ledger at this index of the manifest.
    ///
    /// # Errors
    /// If there is none, or it cannot be copied.
    pub fn copy_ledger(&mut self, index: usize, out: &mut impl Write) -> anyhow::Result<()> {
        io::copy(&mut self.ledger(index)?, out)?;
        Ok(())
    }

    pub(crate) fn ledger(&mut self, index: usize) -> anyhow::Result<impl Read> {
        self.reader.member(&LedgerFiles::of(index).entries)
    }
}

fn load(mut snapshot: impl Read, bytes: u64) -> anyhow::Result<State> {
    // Memory that is not used is only reserved.
    let memory_bytes = bytes.saturating_mul(EXPANSION_MAX).min(u32::MAX.into()) as usize;
    let mut replay = Replay::new(memory_bytes + RESERVE_BYTES).map_err(anyhow::Error::msg)?;
    let mut part = vec![0; SNAPSHOT_BLOCK_BYTES];
    while let length @ 1.. = snapshot.read(&mut part)? {
        replay.restore(&part[..length])?;
    }
    replay.finish_restore()?;
    State::of(replay)
}
