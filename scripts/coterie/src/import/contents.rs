//! What etcd had at one revision, and how a server differs from that.
//!
//! It is read once and kept in memory, because etcd may compact the revision before a long copy ends.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use base::limits::{KEY_MAX_BYTES, STORED_KEY_MAX_BYTES, STORED_VALUE_MAX_BYTES, VALUE_MAX_BYTES};
use keyspace::{CELL_BYTES, LEASE_CELLS, item_cells};
use serde_json::{Value, json};

use super::gateway::{self, Census, Gateway, Item, OUT_OF_RANGE, Scan, encode};
use super::report::{Meter, Problem, Report};

/// etcd's limit for the operations of a transaction.
const BATCH_KEYS_MAX: usize = 128;
/// Other clients of the cluster wait behind a batch.
const BATCH_BYTES: usize = 128 << 10;

/// Maximum number of keys of a lease before format version 12.
pub(super) const OLD_LEASE_KEYS_MAX: usize = 10_000;

/// The memory that a lease takes in a node.
pub(super) const LEASE_COST: u64 = (LEASE_CELLS * CELL_BYTES) as u64;

/// The memory that a key takes in a node, with its cell for the order.
pub(super) fn cost(item: &Item) -> u64 {
    ((item_cells(item.key.len(), item.value_bytes()) + 1) * CELL_BYTES) as u64
}

#[derive(Default)]
pub(super) struct Contents {
    pub(super) prefix: Vec<u8>,
    /// In ascending order.
    pub(super) items: Vec<Item>,
    /// The granted seconds, by ID.
    pub(super) leases: BTreeMap<i64, i64>,
}

/// A key that a server lacks or has otherwise, with its revision there; that is 0 if it lacks it.
pub(super) type Change<'a> = (&'a Item, i64);

#[derive(Default)]
pub(super) struct Differences<'a> {
    pub(super) changes: Vec<Change<'a>>,
    /// The keys that only the server has, without their values.
    pub(super) extra: Vec<Item>,
    /// The [`cost`] of what the changes replace.
    pub(super) replaced_bytes: u64,
    /// The [`cost`] of the extra keys.
    pub(super) extra_bytes: u64,
}

impl Contents {
    /// Reads the keys. They are only counted once their [`cost`] exceeds `bytes_max`.
    pub(super) fn read(
        source: &dyn Gateway,
        prefix: &[u8],
        bytes_max: u64,
        report: &mut Report,
    ) -> Result<Contents> {
        let Census { revision, count } = source.count(prefix)?;
        let mut items = Vec::new();
        let mut meter = Meter::new("keys read", count as usize);
        report.revision = revision;
        let scanned = source.scan(prefix, Scan::At(revision), &mut |item| {
            meter.add(1);
            report.keys += 1;
            report.needed_bytes += cost(&item);
            if item.key.len() > STORED_KEY_MAX_BYTES {
                report.note_size(Problem::LongKeys, &item.key, item.key.len());
            } else if item.value_bytes() > STORED_VALUE_MAX_BYTES {
                report.note_size(Problem::LargeValues, &item.key, item.value_bytes());
            } else if report.needed_bytes <= bytes_max {
                items.push(item);
            }
        });
        scanned.map_err(|error| match gateway::code(&error) {
            Some(OUT_OF_RANGE) => error.context("stop what compacts etcd, and repeat the command"),
            _ => error,
        })?;
        ensure!(report.keys as i64 == count, "etcd has sent {} of {count} keys", report.keys);
        Ok(Contents { prefix: prefix.into(), items, leases: BTreeMap::new() })
    }

    /// Reads the leases, which have no revisions, and drops the keys of those that have ended since.
    pub(super) fn read_leases(&mut self, source: &dyn Gateway, report: &mut Report) -> Result<()> {
        let listed = if self.prefix.is_empty() { source.leases()? } else { Vec::new() };
        let used = self.items.iter().map(|it| it.lease).filter(|id| *id != 0);
        let ids = BTreeSet::from_iter(listed.into_iter().chain(used));
        let mut meter = Meter::new("leases read", ids.len());
        for id in ids {
            self.leases.extend(source.granted_s(id)?.map(|seconds| (id, seconds)));
            meter.add(1);
        }
        let has_ended = |it: &mut Item| it.lease != 0 && !self.leases.contains_key(&it.lease);
        report.expired = self.items.extract_if(.., has_ended).count();
        report.keys -= report.expired;
        report.leases = self.leases.len();
        Ok(())
    }

    /// Reports what a cluster cannot take before format version 12.
    pub(super) fn check_old_limits(&self, report: &mut Report) {
        let mut counts = BTreeMap::<i64, usize>::new();
        for item in &self.items {
            if item.key.len() > KEY_MAX_BYTES {
                report.note_size(Problem::LongKeys, &item.key, item.key.len());
            } else if item.value_bytes() > VALUE_MAX_BYTES {
                report.note_size(Problem::LargeValues, &item.key, item.value_bytes());
            }
            *counts.entry(item.lease).or_default() += usize::from(item.lease != 0);
        }
        for (id, _) in counts.into_iter().filter(|(_, keys)| *keys > OLD_LEASE_KEYS_MAX) {
            report.note_lease(Problem::LargeLeases, id);
        }
    }

    /// Whether a cluster needs format version 12 for these keys.
    pub(super) fn exceeds_old_limits(&self) -> bool {
        let mut report = Report::default();
        self.check_old_limits(&mut report);
        !report.problems.is_empty()
    }

    /// Compares values and leases; or revisions, if the scan has no values.
    pub(super) fn compare(&self, server: &dyn Gateway, scan: Scan) -> Result<Differences<'_>> {
        let mut found = Differences::default();
        let mut own = self.items.iter().peekable();
        let mut meter = Meter::new("keys compared", self.items.len());
        server.scan(&self.prefix, scan, &mut |other| {
            while let Some(missing) = own.next_if(|it| it.key < other.key) {
                found.changes.push((missing, 0));
            }
            let Some(item) = own.next_if(|it| it.key == other.key) else {
                found.extra_bytes += cost(&other);
                return found.extra.push(Item { value: String::new(), ..other });
            };
            meter.add(1);
            let is_same = match scan {
                Scan::Keys => item.modified == other.modified,
                _ => (&item.value, item.lease) == (&other.value, other.lease),
            };
            if !is_same {
                found.replaced_bytes += cost(&other);
                found.changes.push((item, other.modified));
            }
        })?;
        found.changes.extend(own.map(|missing| (missing, 0)));
        Ok(found)
    }
}

/// Divides changes into transactions.
pub(super) fn batches<'a>(changes: &'a [Change<'a>]) -> impl Iterator<Item = &'a [Change<'a>]> {
    let mut rest = changes;
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = rest.iter().take(BATCH_KEYS_MAX).take_while(|(item, _)| {
            bytes += 2 * item.key.len() + item.value.len();
            bytes <= BATCH_BYTES
        });
        rest.split_off(..fitting.count().max(1))
    })
}

/// A transaction that does nothing if one of its keys has changed, so it can be repeated, and never undoes
/// the write of another client.
pub(super) fn transaction(batch: &[Change<'_>], operation: fn(&Item) -> Value) -> Value {
    let guard = |(item, revision): &Change<'_>| {
        let key = encode(&item.key);
        let revision = revision.to_string();
        json!({ "key": key, "target": "MOD", "mod_revision": revision })
    };
    let operations: Value = batch.iter().map(|(item, _)| operation(item)).collect();
    json!({ "compare": Value::from_iter(batch.iter().map(guard)), "success": operations })
}

pub(super) fn put(item: &Item) -> Value {
    let Item { key, value, lease, .. } = item;
    json!({ "request_put": { "key": encode(key), "value": value, "lease": lease.to_string() } })
}

pub(super) fn delete(item: &Item) -> Value {
    json!({ "request_delete_range": { "key": encode(&item.key) } })
}
