//! Verifies the ledger on a disk. The log is recovered and read by the same store as in a node, and each
//! record is checked by the verifier behind the shell command `bft verify`.

use std::io;
use std::ops::Range;

use backup::LedgerSummary;
use base::{ClusterId, Instant, LogIndex, NodeId};
use bft::Sequence;
use crypto::Digest;
use ledger::Fault;
use ledger_service::{Part, Region};
use pool::Pool;
use store::anatomy::{self, Owner};
use store::{Config, Damage, Failure, Kind, Output, Record, Recovered, Store, Table};

use super::disk::Disk;
use super::earlier::Earlier;
use crate::cluster::keys::Public;

/// How much of the log is read at once.
const READ_BYTES: usize = 1 << 20;
/// The store's buffers: how many, and how long.
const BUFFERS: (usize, usize) = (4, 1 << 18);

/// The result of an audit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Audit {
    /// The node and cluster that the disk belongs to.
    pub owner: Option<(NodeId, ClusterId)>,
    /// The verified part of the chain.
    pub chain: Chain,
    /// The positions of the verified entries that the disk contains.
    pub stored: Vec<Range<u64>>,
    /// Damage that recovery could repair.
    pub remarks: Remarks,
    /// The first problem, if not everything is valid.
    pub flaw: Option<Flaw>,
    /// Where the verified part ends, what it lacks, and what it references.
    pub summary: Option<LedgerSummary>,
    /// The entry that was looked for, with its proof.
    pub proof: Option<String>,
    /// The ledgers before this one, the latest first.
    pub earlier: Vec<Earlier>,
}

impl Audit {
    /// So many records are verified, with this result.
    pub fn note(&mut self, chain: &backup::Chain, records: u64) {
        let (verifier, ledger) = (chain.verifier(), chain.verifier().ledger());
        self.chain = Chain {
            records,
            blocks: ledger.applied().0,
            entries: ledger.length(),
            head: ledger.head(),
            checkpoints: verifier.checkpoints(),
            absent: verifier.absent(),
        };
        (self.summary, self.proof) = (Some(chain.summary()), chain.proof().map(String::from));
    }
}

/// A verified chain.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Chain {
    /// The number of log records.
    pub records: u64,
    /// The number of blocks.
    pub blocks: u64,
    /// The number of entries.
    pub entries: u64,
    /// The digest of the whole chain.
    pub head: Digest,
    /// The number of checkpoints with a quorum's signatures.
    pub checkpoints: u64,
    /// The number of blocks that are replaced by a verified state.
    pub absent: u64,
}

/// Damage that recovery has repaired.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Remarks {
    /// Headers that were read from their backup copies.
    pub headers_from_copies: usize,
    /// Records of an interrupted write at the end, which were never acknowledged.
    pub torn: u64,
}

/// The first problem.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Flaw {
    /// The block, if it is one.
    pub block: Option<Sequence>,
    /// The record of the log, if it is one.
    pub record: Option<LogIndex>,
    /// The problem, as a sentence without a full stop.
    pub reason: String,
}

impl Flaw {
    /// A problem that does not concern a particular block.
    pub fn of_all(reason: impl Into<String>) -> Flaw {
        Flaw { block: None, record: None, reason: reason.into() }
    }

    /// A record that does not verify.
    pub fn of_record(fault: Fault, record: LogIndex) -> Flaw {
        Flaw { block: Some(fault.block), record: Some(record), reason: fault.flaw.to_string() }
    }
}

/// Verifies the ledger on a disk, and looks for the entry at the position `wanted`. `progress` receives the
/// number of verified records and their total.
///
/// # Errors
/// If the image cannot be read. Problems in its content are part of the result.
pub fn audit(
    disk: &mut Disk,
    keys: &Public,
    wanted: Option<u64>,
    progress: impl FnMut(u64, u64),
) -> io::Result<Audit> {
    let mut audit = Audit::default();
    let front = disk.front(0, u64::from(Region::FRONT_SECTORS))?;
    let region = Region::find(&front, disk.sectors(), true);
    let is_there =
        |region: &Region| region.partitions().iter().all(|it| it.end() <= disk.sectors());
    let Some([_, part]) = region.filter(is_there).map(Region::parts) else {
        return Ok(Audit { flaw: Some(Flaw::of_all(no_ledger(disk, &front))), ..audit });
    };
    let owner = match whose(disk, part, keys)? {
        Ok(owner) => owner,
        Err(flaw) => return Ok(Audit { flaw: Some(flaw), ..audit }),
    };
    audit.owner = Some((owner.node, owner.cluster));
    audit.flaw = match Replay::start(disk, part, owner, keys, wanted) {
        Ok(replay) => replay.run(&mut audit, progress)?.err(),
        Err(flaw) => Some(flaw),
    };
    Ok(audit)
}

/// The owner of the log, if it is one of the members.
fn whose(disk: &Disk, part: Part, keys: &Public) -> io::Result<Result<Owner, Flaw>> {
    let owner = anatomy::owner(&disk.front(part.first(), anatomy::FRONT_SECTORS)?);
    let Some(owner) = owner else {
        let front = disk.front(0, u64::from(Region::FRONT_SECTORS))?;
        return Ok(Err(Flaw::of_all(no_ledger(disk, &front))));
    };
    let (node, cluster) = (owner.node, owner.cluster);
    Ok(if cluster != keys.cluster {
        let other = keys.cluster;
        let reason =
            format!("the disk belongs to cluster {cluster}, but the keys belong to {other}");
        Err(Flaw::of_all(reason))
    } else if keys.keyring.slot(node).is_none() {
        Err(Flaw::of_all(format!(
            "the disk belongs to node {node}, which has no key in the key file"
        )))
    } else {
        Ok(owner)
    })
}

/// Why no ledger was found on a disk with these first bytes.
fn no_ledger(disk: &Disk, front: &[u8]) -> &'static str {
    let is_without = |table: &Table| match table.format {
        3 => table.disk_sectors == disk.sectors(),
        _ => table.partition(Kind::ENTRIES).is_none(),
    };
    match Table::find(front) {
        Some(table) if table.disk_sectors > disk.sectors() => {
            "the image is shorter than the disk was when it was formatted"
        }
        Some(table) if is_without(&table) => {
            "this node has no ledger: the whole disk belongs to the replicated log"
        }
        Some(_) => {
            "no ledger found: its superblock is damaged, with the copy, or the image is shorter than the \
             disk was"
        }
        None if front.iter().all(|byte| *byte == 0) => "the disk is empty",
        None => "this is not the disk of a node",
    }
}

/// What a store has to say.
#[derive(Default)]
struct News {
    recovered: Option<Recovered>,
    records: Vec<Record>,
    damage: Option<Damage>,
    failure: Option<Failure>,
}

/// A store that reads a disk, and the verifier of what it reads.
struct Replay<'a> {
    disk: &'a mut Disk,
    part: Part,
    store: Store,
    chain: backup::Chain,
}

impl<'a> Replay<'a> {
    fn start(
        disk: &'a mut Disk,
        part: Part,
        owner: Owner,
        keys: &Public,
        wanted: Option<u64>,
    ) -> Result<Replay<'a>, Flaw> {
        let chain = backup::Chain::new(&keys.to_keys(), wanted);
        let chain = chain.map_err(|error| Flaw::of_all(error.to_string()))?;
        let store = Store::new(config(part, owner), Pool::on_heap(BUFFERS.0, BUFFERS.1));
        let store = store.map_err(|error| Flaw::of_all(error.to_string()))?;
        Ok(Replay { disk, part, store, chain })
    }

    /// Everything, in its order; the audit knows how far it came.
    fn run(
        mut self,
        audit: &mut Audit,
        mut progress: impl FnMut(u64, u64),
    ) -> io::Result<Result<(), Flaw>> {
        let found = match self.recover()? {
            Ok(found) => found,
            Err(flaw) => return Ok(Err(flaw)),
        };
        audit.remarks = Remarks { headers_from_copies: found.repaired, torn: found.torn };
        let mut next = found.first_index;
        let mut verified = Ok(());
        while verified.is_ok() && next <= found.last_index {
            verified = match self.read(next, found.last_index)? {
                Ok(records) => records.into_iter().try_for_each(|record| {
                    self.take(&record, &mut audit.stored)?;
                    next = record.index.next();
                    Ok(())
                }),
                Err(flaw) => Err(flaw),
            };
            audit.note(&self.chain, next.0 - found.first_index.0);
            progress(next.0 - 1, found.last_index.0);
        }
        Ok(verified)
    }

    /// What the disk says that the log is.
    fn recover(&mut self) -> io::Result<Result<Recovered, Flaw>> {
        let news = self.turn()?;
        let failure = news.failure.map(|failure| self.lost(&failure));
        let flaw = failure.unwrap_or_else(|| Flaw::of_all("the ledger's log cannot be read"));
        Ok(news.recovered.ok_or(flaw))
    }

    /// Records from `next` on: one at the least.
    fn read(&mut self, next: LogIndex, last: LogIndex) -> io::Result<Result<Vec<Record>, Flaw>> {
        if self.store.read(0, next, last, READ_BYTES).is_err() {
            return Ok(Err(self.damaged(next, None)));
        }
        let news = self.turn()?;
        Ok(match news.failure {
            Some(failure) => Err(self.lost(&failure)),
            // What is damaged ends an answer, and is the next thing that is asked for.
            None if news.records.is_empty() => Err(self.damaged(next, news.damage)),
            None => Ok(news.records),
        })
    }

    /// Does all that the store wants, and answers what it has to say.
    fn turn(&mut self) -> io::Result<News> {
        let mut news = News::default();
        while let Some(output) = self.store.poll_output() {
            match output {
                Output::Request(request) => {
                    let completion = self.disk.carry_out(self.part.first(), request)?;
                    self.store.handle_completion(completion, Instant::ORIGIN);
                }
                Output::Recovered(recovered) => news.recovered = Some(recovered),
                Output::Read(_, records) => news.records = records,
                Output::Damaged(damage) => news.damage = Some(damage),
                Output::Failed(failure) => news.failure = Some(failure),
                // Nothing is written, verified in passing or repaired, and there are no snapshots.
                Output::Persisted(_)
                | Output::Repaired(_)
                | Output::NotRepaired(_)
                | Output::Scrubbed(_)
                | Output::SnapshotStored { .. }
                | Output::SnapshotDurable(_)
                | Output::SnapshotRead { .. }
                | Output::SnapshotDamaged { .. } => {}
            }
        }
        Ok(news)
    }

    fn take(&mut self, record: &Record, stored: &mut Vec<Range<u64>>) -> Result<(), Flaw> {
        let (first, absent) =
            (self.chain.verifier().ledger().length() + 1, self.chain.verifier().absent());
        let taken = self.chain.take(record.kind, &record.payload);
        let new = first..self.chain.verifier().ledger().length() + 1;
        // A state stands for entries that it does not contain.
        if taken.is_ok() && self.chain.verifier().absent() == absent && !new.is_empty() {
            let before = stored.pop_if(|last| last.end == first);
            stored.push(before.map_or(first, |last| last.start)..new.end);
        }
        taken.map_err(|fault| Flaw::of_record(fault, record.index))
    }

    /// This record is not what was written.
    fn damaged(&self, record: LogIndex, damage: Option<Damage>) -> Flaw {
        let fault = self.chain.verifier().damaged();
        let place = damage.map(|damage| self.part.first() + damage.sector);
        let place = place.map_or_else(String::new, |sector| format!(" (sector {sector})"));
        let reason = format!("{}{place}", fault.flaw);
        Flaw { block: Some(fault.block), record: Some(record), reason }
    }

    /// The log itself cannot be read: no block is known.
    fn lost(&self, failure: &Failure) -> Flaw {
        match failure {
            Failure::Damaged(damage) => Flaw {
                block: None,
                record: Some(damage.index),
                reason: format!(
                    "the header of record {} is damaged, including its copy",
                    damage.index
                ),
            },
            Failure::HardStateLost => {
                Flaw::of_all("the marker of the log's end is damaged, including its copy")
            }
            Failure::Resized => {
                Flaw::of_all("the image and the disk when it was formatted have different sizes")
            }
            other => Flaw::of_all(other.to_string()),
        }
    }
}

fn config(part: Part, owner: Owner) -> Config {
    Config {
        cluster: owner.cluster,
        node: owner.node,
        capacity_sectors: part.sectors(),
        wanted_kinds: &[],
        may_format: false,
        has_snapshots: false,
        others: Vec::new(),
    }
}
