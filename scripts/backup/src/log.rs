//! A store whose requests are carried out at once.

use anyhow::{Context, bail};
use base::{ClusterId, Instant, LogIndex, NodeId, Term};
use bytes::Bytes;
use ledger_service::Part;
use pool::Pool;
use store::{
    Config, HardState, Output, Partition, Record, Recovered, SNAPSHOT_BLOCK_BYTES, SnapshotMeta,
    Store,
};

use crate::device::{Device, execute};

/// How much of the log is read at once.
const READ_BYTES: usize = 1 << 20;
/// The number of the store's buffers.
const BUFFERS: usize = 4;
const BUFFER_BYTES: usize = 1 << 16;

/// Where a store is, and whose.
#[derive(Clone)]
pub(crate) struct Location {
    first: u64,
    config: Config,
}

impl Location {
    /// The replicated log on a disk of this size, beside these partitions.
    pub(crate) fn of_log(
        (cluster, node): (ClusterId, NodeId),
        capacity_sectors: u64,
        others: Vec<Partition>,
    ) -> Location {
        let config = Config {
            cluster,
            node,
            capacity_sectors,
            wanted_kinds: &[],
            may_format: false,
            has_snapshots: true,
            others,
        };
        Location { first: 0, config }
    }

    /// One of the ledger's logs.
    pub(crate) fn of_part(owner: (ClusterId, NodeId), part: Part) -> Location {
        let log = Location::of_log(owner, part.sectors(), part.extensions().to_vec());
        Location { first: part.first(), config: Config { has_snapshots: false, ..log.config } }
    }
}

/// The store has stopped. The message leaves out its advice, which is for the operator of a node.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.to_string().split(';').next().unwrap_or_default())]
pub(crate) struct Failed(pub(crate) store::Failure);

/// A recovered store with a blocking interface.
pub(crate) struct Log<'a> {
    driver: Driver<'a>,
    /// What recovery has found.
    pub(crate) found: Recovered,
    /// The sector of the disk at which the latest read has found damage.
    pub(crate) damaged_sector: Option<u64>,
}

struct Driver<'a> {
    device: &'a mut dyn Device,
    first: u64,
    store: Store,
}

impl Driver<'_> {
    /// Carries out all requests, and returns the other outputs.
    fn drive(&mut self) -> anyhow::Result<Vec<Output>> {
        let mut outputs = Vec::new();
        while let Some(output) = self.store.poll_output() {
            match output {
                Output::Request(request) => {
                    let completion = execute(self.device, self.first, request)?;
                    self.store.handle_completion(completion, Instant::ORIGIN);
                }
                Output::Failed(failure) => bail!(Failed(failure)),
                other => outputs.push(other),
            }
        }
        Ok(outputs)
    }
}

impl<'a> Log<'a> {
    /// Recovers an existing store.
    pub(crate) fn open(device: &'a mut dyn Device, location: Location) -> anyhow::Result<Log<'a>> {
        let mut store = Store::new(location.config, Pool::on_heap(BUFFERS, BUFFER_BYTES))?;
        if device.is_in_use() {
            store.expect_later_writes();
        }
        let mut driver = Driver { device, first: location.first, store };
        let found = driver.drive()?.into_iter().find_map(|output| match output {
            Output::Recovered(found) => Some(found),
            _ => None,
        });
        Ok(Log { driver, found: found.context("the log cannot be read")?, damaged_sector: None })
    }

    /// Creates a store on an empty disk.
    pub(crate) fn format(
        device: &'a mut dyn Device,
        mut location: Location,
    ) -> anyhow::Result<Log<'a>> {
        location.config.may_format = true;
        let log = Log::open(device, location)?;
        anyhow::ensure!(log.found.is_fresh, "the disk is not empty");
        Ok(log)
    }

    pub(crate) fn store(&mut self) -> &mut Store {
        &mut self.driver.store
    }

    /// Some records from `from` on, up to `to`. There are none if the first one is damaged.
    pub(crate) fn read(&mut self, from: LogIndex, to: LogIndex) -> anyhow::Result<Vec<Record>> {
        self.store().read(0, from, to, READ_BYTES).with_context(|| format!("entry {from}"))?;
        let outputs = self.driver.drive()?;
        self.damaged_sector = outputs.iter().rev().find_map(|output| match output {
            Output::Damaged(damage) => Some(self.driver.first + damage.sector),
            _ => None,
        });
        let records = outputs.into_iter().find_map(|output| match output {
            Output::Read(_, records) => Some(records),
            _ => None,
        });
        Ok(records.unwrap_or_default())
    }

    /// Visits all intact records.
    pub(crate) fn visit(
        &mut self,
        mut visit: impl FnMut(Record) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut next = self.found.first_index;
        let last = self.found.last_index;
        while next <= last {
            let records = self.read(next, last)?;
            next = records.last().map_or(next, |record| record.index).next();
            records.into_iter().try_for_each(&mut visit)?;
        }
        Ok(())
    }

    /// Visits the parts of the current snapshot. Returns false if one is damaged.
    pub(crate) fn visit_snapshot(
        &mut self,
        mut visit: impl FnMut(&[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<bool> {
        let mut offset = 0;
        let total = self.store().status().snapshot_bytes;
        while offset < total {
            self.store().read_snapshot(0, offset, SNAPSHOT_BLOCK_BYTES)?;
            let part = self.driver.drive()?.into_iter().find_map(|output| match output {
                Output::SnapshotRead { bytes, .. } if !bytes.is_empty() => Some(bytes),
                _ => None,
            });
            let Some(part) = part else { return Ok(false) };
            visit(&part)?;
            offset += part.len() as u64;
        }
        Ok(true)
    }

    /// Writes a snapshot, and lets the log continue behind it.
    pub(crate) fn install(
        mut self,
        meta: SnapshotMeta,
        parts: impl Iterator<Item = Bytes>,
    ) -> anyhow::Result<()> {
        let index = meta.index;
        let term = meta.term;
        // A log must never be ahead of the term that its node has seen.
        self.persist(Some(HardState { term, vote: None }), Vec::new())?;
        self.store().begin_snapshot(meta)?;
        for part in parts {
            self.store().append_snapshot(&part)?;
            self.driver.drive()?;
        }
        self.store().finish_snapshot()?;
        self.driver.drive()?;
        self.store().reset_log(index, term).ok().context("the snapshot is not on the disk")?;
        self.persist(Some(HardState { term, vote: None }), Vec::new())?;
        self.close()
    }

    /// Raises the number of the last start, and replaces the notes.
    pub(crate) fn renumber(mut self, start: u64, notes: Vec<u8>) -> anyhow::Result<()> {
        self.store().skip_to_start(start);
        self.store().keep_notes(notes, Instant::ORIGIN);
        self.close()
    }

    /// Writes the first records of one of the ledger's logs.
    pub(crate) fn fill(mut self, records: &[(u8, Bytes)]) -> anyhow::Result<()> {
        let record = |((kind, payload), index): (&(u8, Bytes), u64)| Record {
            index: LogIndex(index),
            term: Term(1),
            kind: *kind,
            payload: payload.clone(),
        };
        self.persist(None, records.iter().zip(1..).map(record).collect())?;
        self.close()
    }

    pub(crate) fn persist(
        &mut self,
        hard_state: Option<HardState>,
        records: Vec<Record>,
    ) -> anyhow::Result<()> {
        self.store().persist(1, hard_state, records).ok().context("the log is full")?;
        self.driver.drive().map(drop)
    }

    /// Lets the store mark its last batch as complete.
    pub(crate) fn close(mut self) -> anyhow::Result<()> {
        while let Some(due) = self.store().poll_timeout() {
            self.store().handle_timeout(due);
            self.driver.drive()?;
        }
        Ok(())
    }
}
