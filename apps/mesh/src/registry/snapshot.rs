//! The saved form of the registry: a header, then the entries in the order of their names.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer, ensure};
use base::limits::{MESH_REASON_MAX_BYTES, MESH_SERVICE_INSTANCES_MAX};

use super::encoding::{
    instance_bytes, read_count, read_host, read_instance, read_name, read_phase, read_text,
    text_bytes, write_count, write_instance, write_name, write_phase, write_text,
};
use super::entry::{Entry, StoredRelease};
use super::state::Counters;
use super::usage::{Resource, Usage};
use super::{LeaseId, Registry, Route, Service};
use crate::config::{
    Canary, InstanceKey, Name, Phase, Region, Registered, Release, RouteTable, TrafficPolicy,
};
use crate::federation::Token;

const FORMAT: u8 = 1;

/// The format, the counters and the token.
pub(super) const HEADER_BYTES: usize = 1 + 8 + 4 + 4 + Token::ENCODED_BYTES;

/// The saved size of an entry, with room for the longest reason: a full registry must not prevent a rollback.
pub(super) fn reserved_bytes(name: &Name, entry: &Entry) -> usize {
    if entry.is_empty() {
        return 0;
    }
    let registered_bytes = |(registered, lease): (&Registered, Option<LeaseId>)| {
        text_bytes(registered.id.as_str())
            + 4
            + instance_bytes(&registered.instance)
            + lease.map_or(0, |_| 4)
    };
    let service = entry.service.as_ref().map_or(0, |service| {
        8 + text_bytes(&service.policy_json)
            + 2
            + service.leased().map(registered_bytes).sum::<usize>()
    });
    let route = entry.route.as_ref().map_or(0, |route| 8 + text_bytes(&route.json));
    let release = (entry.release.as_ref())
        .map_or(0, |stored| 8 + text_bytes(&stored.canary_json) + 2 + 1 + MESH_REASON_MAX_BYTES);
    let region = entry.region().map_or(0, |region| text_bytes(&region.to_json()));
    text_bytes(name.as_str()) + 4 + service + route + release + region
}

impl Registry {
    /// The whole state: at most [`base::limits::MESH_REGISTRY_MAX_BYTES`].
    pub fn save(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.saved_bytes());
        let writer = &mut Writer::new(&mut bytes);
        let Counters { version, keys, leases } = self.counters;
        writer.u8(FORMAT).u64(version).u32(keys).u32(leases);
        Token::encode(self.token, writer);
        for (name, entry) in self.entries.iter() {
            write_name(writer, name);
            write_entry(writer, entry);
        }
        bytes
    }

    /// The size that counts against [`base::limits::MESH_REGISTRY_MAX_BYTES`]. It exceeds that of the saved
    /// state only by the room for the reasons of canaries.
    pub fn saved_bytes(&self) -> usize {
        HEADER_BYTES + self.usage.get(Resource::SavedBytes)
    }

    /// Replaces the state with a saved one. Empty bytes are the initial state.
    ///
    /// # Errors
    /// If the bytes are not a saved state.
    pub fn restore(&mut self, state: &[u8]) -> Result<(), DecodeError> {
        let mut restored = if state.is_empty() { Registry::new() } else { read_registry(state)? };
        restored.changed = core::mem::take(&mut self.changed);
        for name in self.entries.keys().chain(restored.entries.keys()) {
            if self.entries.get(name.as_str()) != restored.entries.get(name.as_str()) {
                restored.changed.insert(name.clone());
            }
        }
        *self = restored;
        Ok(())
    }

    /// Whether no two instances have the same key or lease, and no two services the same port.
    pub(super) fn has_unique_numbers(&self) -> bool {
        let (mut keys, mut leases, mut ports) = (Vec::new(), Vec::new(), Vec::new());
        for (_, service) in self.services() {
            keys.extend(service.instances.iter().map(|registered| registered.key.0));
            leases.extend(service.leases.iter().flatten().map(|lease| lease.0));
            ports.extend(service.policy.port.map(u32::from));
        }
        [keys, leases, ports].into_iter().all(|mut numbers| {
            numbers.sort_unstable();
            numbers.windows(2).all(|pair| pair[0] != pair[1])
        })
    }
}

fn write_entry(writer: &mut Writer<'_>, entry: &Entry) {
    writer.bool(entry.service.is_some()).bool(entry.route.is_some()).bool(entry.release.is_some());
    if let Some(service) = &entry.service {
        write_text(writer.u64(service.version), &service.policy_json);
        write_count(writer, service.instances.len());
        for (registered, lease) in service.leased() {
            write_name(writer, &registered.id);
            write_instance(writer.u32(registered.key.0), &registered.instance);
            if let Some(lease) = lease {
                writer.u32(lease.0);
            }
        }
    }
    if let Some(route) = &entry.route {
        write_text(writer.u64(route.version), &route.json);
    }
    if let Some(stored) = &entry.release {
        write_text(writer.u64(stored.release.started), &stored.canary_json);
        write_phase(writer, stored.release.phase);
        write_text(writer, &stored.release.reason);
    }
    writer.bool(entry.region.is_some());
    if let Some(region) = entry.region() {
        write_text(writer, &region.to_json());
    }
}

fn read_registry(state: &[u8]) -> Result<Registry, DecodeError> {
    let reader = &mut Reader::new(state);
    ensure(reader.u8()? == FORMAT)?;
    let counters = Counters { version: reader.u64()?, keys: reader.u32()?, leases: reader.u32()? };
    let mut registry = Registry::new();
    registry.counters = counters;
    registry.token = Token::decode(reader)?;
    while reader.remaining() > 0 {
        let name = read_host(reader)?;
        let mut entry = read_entry(reader, counters)?;
        ensure(name.is_label() || entry.service.is_none() && entry.region.is_none())?;
        registry.usage = registry.usage + Usage::of(&name, &entry);
        ensure(!entry.is_empty() && registry.usage.check_limits().is_ok())?;
        registry.interner.compact(&mut entry);
        ensure(registry.entries.insert(name, entry).is_none())?;
    }
    ensure(registry.has_unique_numbers())?;
    Ok(registry)
}

fn read_entry(reader: &mut Reader<'_>, counters: Counters) -> Result<Entry, DecodeError> {
    let (has_service, has_route, has_release) = (reader.bool()?, reader.bool()?, reader.bool()?);
    Ok(Entry {
        service: has_service.then(|| read_service(reader, counters)).transpose()?,
        route: has_route.then(|| read_route(reader, counters)).transpose()?,
        release: has_release.then(|| read_release(reader, counters)).transpose()?,
        region: reader.bool()?.then(|| read_region(reader)).transpose()?,
    })
}

/// Reads a version and the JSON of some settings.
fn read_settings<'a>(
    reader: &mut Reader<'a>,
    counters: Counters,
) -> Result<(u64, &'a str), DecodeError> {
    let version = reader.u64()?;
    ensure(version <= counters.version)?;
    Ok((version, read_text(reader)?))
}

fn read_service(reader: &mut Reader<'_>, counters: Counters) -> Result<Box<Service>, DecodeError> {
    let (version, json) = read_settings(reader, counters)?;
    let policy = TrafficPolicy::parse(json.as_bytes()).map_err(|_| DecodeError)?;
    let count = read_count(reader, MESH_SERVICE_INSTANCES_MAX)?;
    let mut instances = Vec::<Registered>::with_capacity(count);
    let mut leases = Vec::with_capacity(count);
    for _ in 0..count {
        let id = read_name(reader)?;
        let key = reader.u32()?;
        let instance = read_instance(reader)?;
        let lease = instance.ttl_seconds.map(|_| reader.u32()).transpose()?;
        ensure(
            instances.last().is_none_or(|previous| previous.id < id) && instance.validate().is_ok(),
        )?;
        ensure(key < counters.keys && lease.is_none_or(|lease| lease < counters.leases))?;
        instances.push(Registered { key: InstanceKey(key), id, instance });
        leases.push(lease.map(LeaseId));
    }
    Ok(Box::new(Service {
        policy: Arc::new(policy),
        instances,
        version,
        policy_json: json.into(),
        leases,
    }))
}

fn read_route(reader: &mut Reader<'_>, counters: Counters) -> Result<Route, DecodeError> {
    let (version, json) = read_settings(reader, counters)?;
    let table = RouteTable::parse(json.as_bytes()).map_err(|_| DecodeError)?;
    Ok(Route { table: Arc::new(table), version, json: json.into() })
}

fn read_region(reader: &mut Reader<'_>) -> Result<Arc<Region>, DecodeError> {
    Region::parse(read_text(reader)?.as_bytes()).map(Arc::new).map_err(|_| DecodeError)
}

fn read_release(
    reader: &mut Reader<'_>,
    counters: Counters,
) -> Result<Box<StoredRelease>, DecodeError> {
    let (started, json) = read_settings(reader, counters)?;
    let canary = Canary::parse(json.as_bytes()).map_err(|_| DecodeError)?;
    let phase = read_phase(reader)?;
    let reason = read_text(reader)?;
    ensure(!matches!(phase, Phase::Step(index) if usize::from(index) >= canary.steps.len()))?;
    ensure(reason.len() <= MESH_REASON_MAX_BYTES)?;
    let release = Release { started, canary, phase, reason: reason.into() };
    Ok(Box::new(StoredRelease { release, canary_json: json.into() }))
}
