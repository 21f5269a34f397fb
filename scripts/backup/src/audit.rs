//! Verifies the ledger on a disk. The log is recovered and read by the same store as in a node, and each
//! record is checked by the verifier behind the shell command `bft verify`.

mod report;

use std::collections::VecDeque;
use std::io::{self, BufReader, Read};
use std::ops::Range;

use anyhow::{Context, ensure};
use base::{ClusterId, LogIndex, NodeId};
use bft::Sequence;
use block::SECTOR_BYTES;
use crypto::Digest;
use ledger::{Archived, Catalog, Fault};
use ledger_service::{Part, Region};
use store::anatomy::{self, Owner};
use store::{Failure, Kind, Record, Table};

use crate::device::Overlay;
use crate::log::{Failed, Location, Log};
use crate::{Chain, Device, Keys, LedgerSummary, Link, Records};
pub use report::{to_json, to_text};

/// The format of disks that have no partition table. Their superblock only describes the replicated log.
const FORMAT_WITHOUT_TABLE: u32 = 3;

/// The result of an audit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Audit {
    /// The node and cluster that the disk belongs to.
    pub owner: Option<(NodeId, ClusterId)>,
    /// The verified part of the chain.
    pub chain: Verified,
    /// The positions of the verified entries that the disk contains, or has pruned.
    pub stored: Vec<Range<u64>>,
    /// The verified changes of the replicas.
    pub epochs: Vec<std::sync::Arc<ledger::Epoch>>,
    /// The ledgers whose entries it continues, the oldest first.
    pub predecessors: Vec<ledger::Predecessor>,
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
    /// The number of entries that are only in an archive.
    pub fn pruned(&self) -> u64 {
        self.summary.as_ref().map_or(0, |summary| summary.pruned)
    }

    /// Takes over the state of a chain that has verified `records` records.
    fn update(&mut self, chain: &Chain, records: u64) {
        let verifier = chain.verifier();
        let ledger = chain.verifier().ledger();
        self.chain = Verified {
            records,
            blocks: ledger.applied().0,
            entries: ledger.length(),
            head: ledger.head(),
            checkpoints: verifier.checkpoints(),
            absent: verifier.absent(),
        };
        self.predecessors = ledger.predecessors().to_vec();
        self.epochs.clone_from(&chain.epochs);
        self.summary = Some(chain.summary());
        self.proof = chain.proof().map(String::from);
    }
}

/// A ledger that a later one references.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Earlier {
    /// What the later one says about it.
    pub link: Link,
    /// Whether its file was found, is valid, and ends there.
    pub is_verified: bool,
}

/// The verified part of a chain.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Verified {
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
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{reason}")]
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

    fn of_error(error: anyhow::Error) -> Flaw {
        match error.downcast_ref() {
            Some(Failed(failure)) => Flaw::of_failure(failure),
            None => error.downcast().unwrap_or_else(|other| Flaw::of_all(other.to_string())),
        }
    }

    /// The log itself cannot be read: no block is known.
    fn of_failure(failure: &Failure) -> Flaw {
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

    /// A record that does not verify.
    fn of_record(fault: Fault, record: LogIndex) -> Flaw {
        Flaw { block: Some(fault.block), record: Some(record), reason: fault.flaw.to_string() }
    }
}

/// Verifies the ledger on a disk, and looks for the entry at the position `wanted`. `progress` receives the
/// number of verified records and their total.
///
/// # Errors
/// If the image cannot be read. Problems in its content are part of the result.
pub fn audit_disk(
    disk: &dyn Device,
    keys: &Keys,
    wanted: Option<u64>,
    progress: &mut dyn FnMut(u64, u64),
) -> io::Result<Audit> {
    let mut audit = Audit::default();
    let result = find_ledger(disk, keys).and_then(|(part, Owner { node, cluster, .. })| {
        audit.owner = Some((node, cluster));
        let chain = Chain::new(keys, wanted);
        let mut disk = Overlay::new(disk, disk.sectors());
        let log = Log::open(&mut disk, Location::of_part((cluster, node), part))?;
        verify_log(log, chain, &mut audit, progress)
    });
    audit.flaw = match result.map_err(anyhow::Error::downcast::<io::Error>) {
        Ok(()) => None,
        Err(Ok(unreadable)) => return Err(unreadable),
        Err(Err(error)) => Some(Flaw::of_error(error)),
    };
    Ok(audit)
}

/// Verifies the file of a ledger that has ended, and looks for the entry at the position `wanted`.
/// Problems in the file are part of the result.
pub fn audit_file(file: &mut dyn Read, keys: &Keys, wanted: Option<u64>) -> Audit {
    let mut chain = Chain::new(keys, wanted);
    let mut count = 0;
    let result = Records::open(BufReader::new(file)).and_then(|mut records| {
        while let Some((kind, payload)) = records.read()? {
            let index = LogIndex(count + 1);
            chain.take(kind, &payload).map_err(|fault| Flaw::of_record(fault, index))?;
            count += 1;
        }
        Ok(())
    });
    let mut audit = Audit { flaw: result.err().map(Flaw::of_error), ..Audit::default() };
    audit.update(&chain, count);
    audit
}

/// The partition with the entries, and its owner, who must be of this cluster.
fn find_ledger(disk: &dyn Device, keys: &Keys) -> anyhow::Result<(Part, Owner)> {
    let front = read(disk, 0, Region::FRONT_SECTORS.into())?;
    let fits =
        |region: &Region| region.clone().partitions().iter().all(|it| it.end() <= disk.sectors());
    let region = Region::find(&front, disk.sectors(), true).filter(fits);
    let [_, part] = region.with_context(|| no_ledger(disk, &front))?.parts();
    let owner = anatomy::owner(&read(disk, part.first(), anatomy::FRONT_SECTORS)?);
    let owner = owner.with_context(|| no_ledger(disk, &front))?;
    let cluster = owner.cluster;
    let expected = keys.cluster;
    ensure!(
        cluster == expected,
        "the disk belongs to cluster {cluster}, but the keys belong to {expected}"
    );
    Ok((part, owner))
}

/// Reads sectors, or fewer if the disk is shorter.
pub(crate) fn read(disk: &dyn Device, first: u64, sectors: u64) -> io::Result<Vec<u8>> {
    let sectors = sectors.min(disk.sectors().saturating_sub(first));
    let mut bytes = vec![0; sectors as usize * SECTOR_BYTES];
    disk.read(first, &mut bytes).map(|()| bytes)
}

/// Why no ledger was found on a disk with these first bytes.
fn no_ledger(disk: &dyn Device, front: &[u8]) -> &'static str {
    let is_without = |table: &Table| match table.format {
        FORMAT_WITHOUT_TABLE => table.disk_sectors == disk.sectors(),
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

/// Verifies all records in order. After an error, `audit` describes those before it.
fn verify_log(
    mut log: Log<'_>,
    mut chain: Chain,
    audit: &mut Audit,
    progress: &mut dyn FnMut(u64, u64),
) -> anyhow::Result<()> {
    audit.remarks = Remarks { headers_from_copies: log.found.repaired, torn: log.found.torn };
    let mut order = VecDeque::from(catalog(&mut log)?.order());
    let mut done = 0;
    let total = order.iter().map(|records| records.end - records.start).sum();
    while let Some(wanted) = order.front_mut() {
        let next = LogIndex(wanted.start);
        let result = log.read(next, LogIndex(wanted.end - 1)).and_then(|records| {
            if records.is_empty() {
                let mut flaw = Flaw::of_record(chain.verifier().damaged(), next);
                flaw.reason.extend(log.damaged_sector.map(|sector| format!(" (sector {sector})")));
                return Err(flaw.into());
            }
            for record in records {
                verify_record(&mut chain, &record, &mut audit.stored)?;
                wanted.start += 1;
                done += 1;
            }
            Ok(())
        });
        audit.update(&chain, done);
        progress(done, total);
        result?;
        order.pop_front_if(|records| records.is_empty());
    }
    Ok(())
}

/// Finds out which record has which block.
fn catalog(log: &mut Log<'_>) -> anyhow::Result<Catalog> {
    let mut catalog = Catalog::default();
    let mut next = log.found.first_index.0;
    // The records that are skipped are damaged or malformed.
    log.visit(|record| {
        if let Ok(archived) = Archived::decode(record.kind, &record.payload) {
            (next..record.index.0).for_each(|skipped| _ = catalog.lose(skipped));
            catalog.add(record.index.0, &archived);
            next = record.index.0 + 1;
        }
        Ok(())
    })?;
    (next..=log.found.last_index.0).for_each(|skipped| _ = catalog.lose(skipped));
    Ok(catalog)
}

/// Adds a record to the chain, and the positions of its entries to `stored`.
fn verify_record(
    chain: &mut Chain,
    record: &Record,
    stored: &mut Vec<Range<u64>>,
) -> Result<(), Flaw> {
    let first = chain.verifier().ledger().length() + 1;
    let absent = chain.verifier().absent();
    let taken = chain.take(record.kind, &record.payload);
    taken.map_err(|fault| Flaw::of_record(fault, record.index))?;
    let end = chain.verifier().ledger().length() + 1;
    // A state stands for entries that it does not contain. Pruned ones count, because no disk needs them.
    if chain.verifier().absent() == absent && first < end {
        let before = stored.pop_if(|last| last.end == first);
        stored.push(before.map_or(first, |last| last.start)..end);
    }
    Ok(())
}
