//! Lets the ledger of a new cluster continue that of a backup: see [`ledger::Ancestry`].

use std::io::{Read, Seek, Write};

use anyhow::{Context, bail, ensure};
use base::{ClusterId, LogIndex, NodeId, Term, limits};
use bft::{Batch, QuorumCertificate, Sequence};
use crypto::{Keyring, SigningKey};
use ledger::{
    Ancestry, Archived, Change, Decision, Endorsement, Executed, Ledger, Members, Predecessor,
    Prefix, Pruned, Replay, Subject, quorums,
};
use store::Record;

use crate::archive::{ARCHIVE_MAGIC, Records, write_record};
use crate::device::Device;
use crate::disk::{LastVote, NodeDisk};
use crate::file::Backup;
use crate::keys::Keys;
use crate::log::Log;
use crate::overwriting::NotEmpty;

/// So much is written to a disk at once.
const BATCH_BYTES: usize = 256 << 10;

/// A quorum of a group, with their secret keys by their slots.
struct Signers<'a> {
    keyring: &'a Keyring,
    keys: Vec<(usize, &'a SigningKey)>,
}

impl<'a> Signers<'a> {
    /// `None` if too few of the secret keys are those of members.
    fn among(secrets: &'a [SigningKey], keyring: &'a Keyring) -> Option<Signers<'a>> {
        let quorum = quorums(keyring).quorum();
        let secret_of = |slot| {
            Some((slot, secrets.iter().find(|it| Some(&it.verifying_key()) == keyring.key(slot))?))
        };
        let keys = Vec::from_iter((0..keyring.size()).filter_map(secret_of).take(quorum));
        (keys.len() == quorum).then_some(Signers { keyring, keys })
    }

    fn endorse(&self, subject: Subject<'_>) -> Endorsement {
        let (statement, nodes) = (subject.statement(self.keyring), self.keyring.nodes());
        let mut endorsement = Endorsement::default();
        self.keys
            .iter()
            .for_each(|(slot, key)| endorsement.add(nodes[*slot], key.sign(&statement)));
        endorsement
    }

    fn decide(&self, block: u64, batch: Batch) -> Archived {
        let certificate =
            QuorumCertificate::commit(self.keyring, &self.keys, Sequence(block), batch.digest());
        Archived::Decision {
            decision: Decision { batch, certificate: certificate.into() },
            is_clean: false,
        }
    }
}

/// A step through the ledger of a backup.
enum Step<'a> {
    /// The entries up to this state are pruned.
    Pruned(&'a Prefix, &'a Ledger),
    Executed(&'a Decision, &'a [Executed], &'a Ledger),
}

impl<R: Read + Seek> Backup<R> {
    /// Checks that the backup has a ledger which can be continued.
    ///
    /// # Errors
    /// If it has none, or that lacks entries.
    pub fn check_continuable(&self) -> anyhow::Result<()> {
        let last = self.manifest.ledgers.last().context("the backup has no ledger to continue")?;
        match last.gaps.first() {
            Some([first, last]) => {
                bail!("the ledger cannot be continued: it lacks the entries {first} to {last}")
            }
            None => Ok(()),
        }
    }

    /// Writes the file of a ledger that has these founders, and continues that of the backup. The `secrets`
    /// have to include a quorum of the founders. If they also include one of the last old replicas, these
    /// endorse the new ledger. Returns what that says about the old one.
    ///
    /// # Errors
    /// If the ledger cannot be continued, or the file cannot be written.
    pub fn continue_ledger(
        &mut self,
        founders: &Keys,
        secrets: &[SigningKey],
        out: &mut dyn Write,
    ) -> anyhow::Result<Predecessor> {
        self.check_continuable()?;
        let signers = Signers::among(secrets, &founders.keyring)
            .context("the secret keys of a quorum of the new cluster's founders are missing")?;
        let mut ancestry = self.ancestry(&signers, secrets)?;
        let first = Batch::new(vec![ancestry.seal()]);
        ensure!(
            first.length() <= limits::BFT_REQUEST_MAX_BYTES,
            "the replicas of the old ledger have changed too often to continue it"
        );
        let mut ledger = Ledger::new(founders.keyring.clone());
        ledger.apply(Sequence(1), &first);

        out.write_all(ARCHIVE_MAGIC)?;
        let mut write = |record: Archived| {
            let (kind, payload) = record.encode();
            write_record(out, kind, &payload)
        };
        let mut block = 1;
        if self.manifest.ledgers.last().is_some_and(|it| it.pruned == 0) {
            write(signers.decide(block, first))?;
        }
        self.replay_ledger(|step| match step {
            Step::Pruned(old, _) if old.entries == 0 => Ok(()),
            Step::Executed(_, [], _) => Ok(()),
            Step::Pruned(old, state) => {
                let prefix = old.inherited(ledger.clone(), state.head());
                let endorsement = signers.endorse(Subject::Pruning(prefix.digest()));
                Ok(write(Archived::Pruned(Pruned { prefix, endorsement }.into()))?)
            }
            Step::Executed(decision, executed, _) => {
                block += 1;
                Ok(write(signers.decide(block, inherit(&decision.batch, executed)))?)
            }
        })?;
        let members = Members::of(&founders.keyring);
        let change =
            Change { endorsement: signers.endorse(Subject::Successors(&members)), members };
        write(signers.decide(block + 1, Batch::new(vec![change.seal()])))?;
        ancestry.0.pop().context("it has the ledger of the backup")
    }

    fn ancestry(&mut self, new: &Signers<'_>, secrets: &[SigningKey]) -> anyhow::Result<Ancestry> {
        let mut changes = Vec::new();
        let (keys, Replay { ledger, tree, .. }) = self.replay_ledger(|step| {
            match step {
                Step::Pruned(prefix, _) => {
                    changes.extend(prefix.past_epochs().iter().map(|it| it.change.clone()))
                }
                Step::Executed(_, _, ledger) => {
                    let begun = ledger.epoch().filter(|it| it.after == ledger.applied());
                    changes.extend(begun.map(|it| it.change.clone()));
                }
            }
            Ok(())
        })?;
        let mut last = Predecessor {
            cluster: keys.cluster.0,
            founders: Members::of(&keys.keyring),
            changes,
            entries: ledger.length(),
            head: ledger.head(),
            root: tree.current().context("the ledger has no entry after its pruned ones")?.0,
            acceptance: Endorsement::default(),
            endorsement: None,
        };
        last.acceptance = new.endorse(last.to_accept(keys.keyring.group()));
        let old = Signers::among(secrets, ledger.keyring());
        last.endorsement = old.map(|old| old.endorse(last.to_endorse(new.keyring.group())));
        Ok(Ancestry([ledger.predecessors(), &[last]].concat()))
    }

    /// Executes the last ledger of the backup, which is verified already.
    fn replay_ledger(
        &mut self,
        mut visit: impl FnMut(Step<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<(Keys, Replay)> {
        let keys = self.manifest.ledgers.last().context("there is no ledger")?.keys()?;
        let mut replay = Replay::new(keys.keyring.clone());
        let mut records = Records::open(self.ledger(self.manifest.ledgers.len() - 1)?)?;
        while let Some((kind, payload)) = records.read()? {
            match Archived::decode(kind, &payload)? {
                Archived::Pruned(pruned) => {
                    replay =
                        pruned.prefix.replay(&keys.keyring).context("the ledger is damaged")?;
                    visit(Step::Pruned(&pruned.prefix, &replay.ledger))?;
                }
                Archived::Decision { decision, is_clean } => {
                    ensure!(
                        decision.number() == replay.ledger.applied().0 + 1,
                        "the ledger lacks blocks"
                    );
                    let executed = replay.take(&decision, is_clean);
                    visit(Step::Executed(&decision, &executed, &replay.ledger))?;
                }
                _ => {}
            }
        }
        Ok((keys, replay))
    }
}

/// The requests of a batch that were executed, and its time.
fn inherit(batch: &Batch, executed: &[Executed]) -> Batch {
    let requests = executed.iter().map(|request| &batch.requests()[request.index]);
    let time = batch.time_ms().and(batch.requests().last());
    Batch::new(requests.chain(time).cloned().collect())
}

/// Checks that a disk's ledger is unused, or has at most a part of this file from an interrupted attempt.
///
/// # Errors
/// [`NotEmpty`], or if it cannot be read.
pub fn check_ledger_unused(
    device: &dyn Device,
    owner: (ClusterId, NodeId),
    file: impl Read,
) -> anyhow::Result<()> {
    let disk = NodeDisk::open(device, owner.0, owner.1)?;
    let is_unused =
        disk.last_vote()? == LastVote::default() && compare(&disk, &mut Records::open(file)?)?;
    ensure!(is_unused, NotEmpty(owner.1));
    Ok(())
}

/// Whether all records on a disk are the next ones of a file.
fn compare(disk: &NodeDisk<'_>, records: &mut Records<impl Read>) -> anyhow::Result<bool> {
    let mut is_same = true;
    disk.visit_entries(|record| {
        is_same &= records.read()? == Some((record.kind, record.payload));
        Ok(())
    })?;
    Ok(is_same)
}

/// Writes the file of a ledger to a disk whose ledger is [unused](check_ledger_unused), and reads it back.
///
/// # Errors
/// If the disk is too small, or fails.
pub fn install_ledger(
    device: &mut dyn Device,
    owner: (ClusterId, NodeId),
    mut file: impl Read + Seek,
) -> anyhow::Result<()> {
    let location = NodeDisk::open(device, owner.0, owner.1)?.entries_location()?;
    let mut log = Log::open(device, location)?;
    let present = log.found.last_index.0;
    file.rewind()?;
    let mut records = Records::open(&mut file)?;
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for index in 1.. {
        let next = records.read()?;
        if !batch.is_empty() && (next.is_none() || bytes >= BATCH_BYTES) {
            log.persist(None, std::mem::take(&mut batch))
                .context("the old ledger needs larger disks")?;
            bytes = 0;
        }
        let Some((kind, payload)) = next else { break };
        if index > present {
            bytes += payload.len();
            batch.push(Record { index: LogIndex(index), term: Term(1), kind, payload });
        }
    }
    log.close()?;
    file.rewind()?;
    let mut records = Records::open(file)?;
    let is_same = compare(&NodeDisk::open(device, owner.0, owner.1)?, &mut records)?;
    ensure!(is_same && records.read()?.is_none(), "the ledger differs from what was written");
    Ok(())
}
