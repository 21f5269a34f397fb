//! The checked services, and the state of their instances in the order of their keys.

use alloc::vec::Vec;

use base::limits::{MESH_INSTANCES_MAX, MESH_SERVICE_INSTANCES_MAX, MESH_SERVICES_MAX};

use super::peers::{Slot, bit};
use super::{Reason, TICK_MS};
use meshconfig::{HealthCheck, HealthStatus, InstanceKey, Name, Registered};

/// The tick of a probe that is not planned.
pub const NEVER: u32 = u32::MAX;

/// The table grows in steps of so many entries, because doubling would waste up to half of it.
const GROWTH: usize = 32;

const _: () = assert!(size_of::<Entry>() <= 48 && MESH_SERVICES_MAX <= 1 << u8::BITS);

/// What the detector needs of a [`HealthCheck`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// In ticks; at least 1.
    pub interval: u32,
    pub timeout_ms: u32,
    pub rise: u8,
    pub fall: u8,
    /// Whether a check proves no more than an answer to live traffic does.
    pub is_connect_only: bool,
}

impl Settings {
    fn new(check: &HealthCheck) -> Settings {
        Settings {
            interval: (check.interval_ms / TICK_MS).max(1),
            timeout_ms: check.timeout_ms,
            rise: check.rise,
            fall: check.fall,
            is_connect_only: check.path.is_none() && !check.grpc && check.identity_header.is_none(),
        }
    }
}

/// A service. Without instances, its slot is free.
pub struct Service {
    pub name: Name,
    pub settings: Settings,
    instances: usize,
}

/// What a witness makes of the votes of others against an instance.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Alert {
    /// There are none, or this node is not a witness.
    None,
    Open,
    /// This node's last probe has had a good answer in spite of them.
    Refuted,
}

/// An instance.
#[derive(Clone, Copy)]
pub struct Entry {
    pub key: InstanceKey,
    /// The slots of the nodes that vote "unhealthy".
    pub unhealthy: u64,
    /// The slots of the nodes that vote "degraded". Nodes that are in neither set vote "healthy".
    pub degraded: u64,
    pub status: HealthStatus,
    /// The tick of the last change of `status`.
    pub since: u32,
    pub reason: Option<Reason>,
    /// The tick of this node's next probe.
    pub due: u32,
    /// The low bits of the ticks of the last probe and the last suspicion, for rate limits.
    pub probed: u16,
    pub suspected: u16,
    service: u8,
    /// The slot of the checker.
    pub checker: Option<u8>,
    /// The number of results in a row that were worse, or better, than this node's vote.
    pub worse: u8,
    pub better: u8,
    /// The number of probes since this node has ceased to be a witness.
    pub handover: u8,
    pub is_witness: bool,
    pub alert: Alert,
    /// The number of probes in flight.
    pub probes: u8,
    /// Whether a second probe follows the next one without waiting for its result.
    pub is_doubted: bool,
    /// Whether this node's last probe has timed out.
    pub is_hanging: bool,
}

impl Entry {
    fn new(key: InstanceKey, service: u8, tick: u32) -> Entry {
        let long_ago = (tick as u16).wrapping_sub(u16::MAX / 2);
        Entry {
            key,
            unhealthy: 0,
            degraded: 0,
            status: HealthStatus::Healthy,
            since: tick,
            reason: None,
            due: NEVER,
            probed: long_ago,
            suspected: long_ago,
            service,
            checker: None,
            worse: 0,
            better: 0,
            handover: 0,
            is_witness: false,
            alert: Alert::None,
            probes: 0,
            is_doubted: false,
            is_hanging: false,
        }
    }

    /// The slots of the nodes that vote against it.
    pub fn voters(&self) -> u64 {
        self.unhealthy | self.degraded
    }

    pub fn vote(&self, voter: Slot) -> HealthStatus {
        if self.unhealthy & bit(voter) != 0 {
            HealthStatus::Unhealthy
        } else if self.degraded & bit(voter) != 0 {
            HealthStatus::Degraded
        } else {
            HealthStatus::Healthy
        }
    }

    pub fn is_checked_by(&self, slot: Slot) -> bool {
        self.checker.map(Slot::from) == Some(slot)
    }

    /// Whether this node's last result differs from its vote.
    pub fn is_uncertain(&self) -> bool {
        self.worse > 0 || self.better > 0
    }
}

/// The effects of [`Table::update`].
#[derive(Default)]
pub struct Changes {
    pub removed: Vec<Entry>,
    /// The instances that are new, or have new settings.
    pub unscheduled: Vec<InstanceKey>,
}

#[derive(Default)]
pub struct Table {
    services: Vec<Service>,
    pub entries: Vec<Entry>,
}

impl Table {
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The index of an instance.
    pub fn find(&self, key: InstanceKey) -> Option<usize> {
        let index = self.lower_bound(key);
        (self.entries.get(index)?.key == key).then_some(index)
    }

    /// The index of the first instance with at least this key.
    pub fn lower_bound(&self, key: InstanceKey) -> usize {
        self.entries.partition_point(|entry| entry.key < key)
    }

    /// The service of the instance at `index`.
    pub fn service(&self, index: usize) -> &Service {
        &self.services[usize::from(self.entries[index].service)]
    }

    pub fn update(
        &mut self,
        name: &Name,
        check: &HealthCheck,
        instances: &[Registered],
        tick: u32,
    ) -> Changes {
        let mut changes = Changes::default();
        let settings = Settings::new(check);
        let Some(service) = self.slot(name, settings) else { return changes };
        let (mut kept, mut added) = (Vec::new(), Vec::new());
        for instance in instances.iter().take(MESH_SERVICE_INSTANCES_MAX) {
            let keys = match self.find(instance.key) {
                Some(index) if self.entries[index].service == service => &mut kept,
                Some(_) => continue,
                None => &mut added,
            };
            if let Err(slot) = keys.binary_search(&instance.key) {
                keys.insert(slot, instance.key);
            }
        }
        let record = &mut self.services[usize::from(service)];
        if kept.len() < record.instances {
            let is_removed = |entry: &mut Entry| {
                entry.service == service && kept.binary_search(&entry.key).is_err()
            };
            changes.removed.extend(self.entries.extract_if(.., is_removed));
            self.entries.shrink_to(self.entries.len().next_multiple_of(GROWTH));
        }
        added.truncate(MESH_INSTANCES_MAX - self.entries.len());
        record.instances = kept.len() + added.len();
        if core::mem::replace(&mut record.settings, settings) != settings {
            changes.unscheduled = kept;
        }
        self.merge(&added, service, tick);
        changes.unscheduled.append(&mut added);
        changes
    }

    /// Finds or makes the slot of a service.
    fn slot(&mut self, name: &Name, settings: Settings) -> Option<u8> {
        if let Some(slot) = self.services.iter().position(|service| service.name == *name) {
            return Some(slot as u8);
        }
        let service = Service { name: name.clone(), settings, instances: 0 };
        if let Some(slot) = self.services.iter().position(|service| service.instances == 0) {
            self.services[slot] = service;
            return Some(slot as u8);
        }
        let slot = self.services.len();
        (slot < MESH_SERVICES_MAX).then(|| {
            self.services.push(service);
            slot as u8
        })
    }

    /// Inserts sorted keys from the back, so that no entry moves twice.
    fn merge(&mut self, keys: &[InstanceKey], service: u8, tick: u32) {
        let mut end = self.entries.len();
        self.entries.reserve_exact((end + keys.len()).next_multiple_of(GROWTH) - end);
        self.entries.resize(end + keys.len(), Entry::new(InstanceKey(0), service, tick));
        for (lower_keys, &key) in keys.iter().enumerate().rev() {
            let start = self.entries[..end].partition_point(|entry| entry.key < key);
            self.entries.copy_within(start..end, start + lower_keys + 1);
            self.entries[start + lower_keys] = Entry::new(key, service, tick);
            end = start;
        }
    }

    /// Deletes the votes of former members, whose slots will be used again.
    pub fn forget_voters(&mut self, voters: u64) {
        for entry in &mut self.entries {
            entry.unhealthy &= !voters;
            entry.degraded &= !voters;
        }
    }

    pub fn memory_bytes(&self) -> usize {
        self.services.capacity() * size_of::<Service>()
            + self.entries.capacity() * size_of::<Entry>()
    }

    pub fn check_invariants(&self) {
        assert!(self.entries.len() <= MESH_INSTANCES_MAX);
        assert!(self.entries.is_sorted_by(|a, b| a.key < b.key));
        let mut counts = [0; MESH_SERVICES_MAX];
        for entry in &self.entries {
            assert!(entry.unhealthy & entry.degraded == 0, "a node has one vote");
            counts[usize::from(entry.service)] += 1;
        }
        assert!(
            self.services.iter().zip(counts).all(|(service, count)| service.instances == count)
        );
    }
}

/// A walk around the table that is spread over many calls. It goes on where it has stopped, so every instance
/// gets its turn even if the walk never finishes.
#[derive(Clone, Copy, Default)]
pub struct Sweep {
    position: usize,
    remaining: usize,
}

impl Sweep {
    /// Asks for a full round from the current position.
    pub fn restart(&mut self, length: usize) {
        self.remaining = length;
    }

    pub fn is_done(&self) -> bool {
        self.remaining == 0
    }

    /// The next index in a table of `length` entries, which is not empty.
    pub fn next(&mut self, length: usize) -> Option<usize> {
        self.remaining = self.remaining.checked_sub(1)?;
        let index = if self.position < length { self.position } else { 0 };
        self.position = index + 1;
        Some(index)
    }
}
