//! The commands of the registry, and their form in the log.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer, ensure};
use base::limits::{
    MESH_EXPIRED_PER_COMMAND_MAX, MESH_INSTANCES_MAX, MESH_MANIFEST_MAX_BYTES,
    MESH_REASON_MAX_BYTES, MESH_ROUTES_MEMORY_MAX_BYTES, MESH_SERVICES_MAX,
};

use super::encoding::{
    read_count, read_instance, read_name, read_phase, read_text, write_count, write_instance,
    write_name, write_phase, write_text,
};
use super::{LeaseId, Refusal};
use crate::config::{
    Canary, ConfigError, Manifest, Name, Phase, Region, RouteTable, ServiceInstance, TrafficPolicy,
};
use crate::federation::Token;

/// A change of the registry. Deleting what does not exist is not an error.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Command {
    /// Creates a service, or replaces its policy.
    PutService { name: Name, policy: TrafficPolicy },
    /// Deletes a service with its instances. A route table or a canary with its name stays.
    DeleteService { name: Name },
    /// Deletes a service if it has no instances and the default policy.
    DeleteUnusedService { name: Name },
    /// Creates or replaces an instance, and creates its service if there is none. With a TTL it starts a new
    /// lease, even if nothing else changes.
    PutInstance { service: Name, id: Name, instance: ServiceInstance },
    /// Deletes an instance. Its service stays.
    DeleteInstance { service: Name, id: Name },
    /// Creates or replaces a route table.
    PutRoute { name: Name, table: RouteTable },
    /// Deletes a route table.
    DeleteRoute { name: Name },
    /// Starts a release at its first step, in place of any other, unless the same one is still in its steps.
    StartCanary { name: Name, canary: Canary },
    /// Deletes a release, in any phase.
    DeleteCanary { name: Name },
    /// Moves the release that was `started` in that version on, if it still is in the phase `from`. The
    /// reason is cut to [`MESH_REASON_MAX_BYTES`].
    AdvanceCanary { name: Name, started: u64, from: Phase, to: Phase, reason: String },
    /// Registers another region, or replaces its addresses.
    PutRegion { name: Name, region: Region },
    /// Deletes another region.
    DeleteRegion { name: Name },
    /// Gives this region its token, if it has none and another region is registered. The version stays.
    SetToken { token: Token },
    /// Deletes the instances that still have these leases, of at most [`MESH_EXPIRED_PER_COMMAND_MAX`].
    Expire { leases: Vec<LeaseId> },
    /// Applies all of a manifest or nothing, and only to the expected version if there is one.
    ApplyManifest { manifest: Manifest, prune: Prune, expected_version: Option<u64> },
}

/// What happens to the things that a manifest lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Prune {
    /// They stay.
    No,
    /// They are deleted, except for instances with a TTL and the services that have any.
    Yes,
}

const PUT_SERVICE: u8 = 1;
const DELETE_SERVICE: u8 = 2;
const PUT_INSTANCE: u8 = 3;
const DELETE_INSTANCE: u8 = 4;
const PUT_ROUTE: u8 = 5;
const DELETE_ROUTE: u8 = 6;
const START_CANARY: u8 = 7;
const DELETE_CANARY: u8 = 8;
const ADVANCE_CANARY: u8 = 9;
const EXPIRE: u8 = 10;
const APPLY_MANIFEST: u8 = 11;
const PUT_REGION: u8 = 12;
const DELETE_REGION: u8 = 13;
const SET_TOKEN: u8 = 14;
const DELETE_UNUSED_SERVICE: u8 = 15;

impl Command {
    /// The command as bytes for [`super::Registry::apply`].
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let writer = &mut Writer::new(&mut bytes);
        match self {
            Command::PutService { name, policy } => {
                write_named(writer.u8(PUT_SERVICE), name, &policy.to_json())
            }
            Command::DeleteService { name } => write_name(writer.u8(DELETE_SERVICE), name),
            Command::DeleteUnusedService { name } => {
                write_name(writer.u8(DELETE_UNUSED_SERVICE), name)
            }
            Command::PutInstance { service, id, instance } => {
                write_named(writer.u8(PUT_INSTANCE), service, id.as_str());
                write_instance(writer, instance);
            }
            Command::DeleteInstance { service, id } => {
                write_named(writer.u8(DELETE_INSTANCE), service, id.as_str());
            }
            Command::PutRoute { name, table } => {
                write_named(writer.u8(PUT_ROUTE), name, &table.to_json())
            }
            Command::DeleteRoute { name } => write_name(writer.u8(DELETE_ROUTE), name),
            Command::StartCanary { name, canary } => {
                write_named(writer.u8(START_CANARY), name, &canary.to_json())
            }
            Command::DeleteCanary { name } => write_name(writer.u8(DELETE_CANARY), name),
            Command::AdvanceCanary { name, started, from, to, reason } => {
                write_name(writer.u8(ADVANCE_CANARY), name);
                write_phase(writer.u64(*started), *from);
                write_phase(writer, *to);
                write_text(writer, &reason[..reason.floor_char_boundary(MESH_REASON_MAX_BYTES)]);
            }
            Command::PutRegion { name, region } => {
                write_named(writer.u8(PUT_REGION), name, &region.to_json())
            }
            Command::DeleteRegion { name } => write_name(writer.u8(DELETE_REGION), name),
            Command::SetToken { token } => Token::encode(Some(*token), writer.u8(SET_TOKEN)),
            Command::Expire { leases } => {
                write_count(writer.u8(EXPIRE), leases.len());
                for lease in leases {
                    writer.u32(lease.0);
                }
            }
            Command::ApplyManifest { manifest, prune, expected_version } => {
                writer
                    .u8(APPLY_MANIFEST)
                    .bool(*prune == Prune::Yes)
                    .bool(expected_version.is_some());
                write_manifest(writer.u64(expected_version.unwrap_or(0)), manifest);
            }
        }
        bytes
    }

    /// Decodes a command, and validates its settings.
    pub(super) fn decode(bytes: &[u8]) -> Result<Command, Refusal> {
        ensure(bytes.len() <= MESH_MANIFEST_MAX_BYTES)?;
        let reader = &mut Reader::new(bytes);
        let command = match reader.u8()? {
            EXPIRE => {
                let count = read_count(reader, MESH_EXPIRED_PER_COMMAND_MAX)?;
                let leases =
                    (0..count).map(|_| reader.u32().map(LeaseId)).collect::<Result<_, _>>()?;
                Command::Expire { leases }
            }
            SET_TOKEN => Command::SetToken { token: Token::decode(reader)?.ok_or(DecodeError)? },
            APPLY_MANIFEST => Command::ApplyManifest {
                prune: if reader.bool()? { Prune::Yes } else { Prune::No },
                expected_version: reader.bool()?.then_some(reader.u64()?),
                manifest: read_manifest(reader)?,
            },
            code => read_named(code, read_name(reader)?, reader)?,
        };
        ensure(reader.remaining() == 0)?;
        Ok(command)
    }
}

fn write_named(writer: &mut Writer<'_>, name: &Name, text: &str) {
    write_name(writer, name);
    write_text(writer, text);
}

/// Reads the rest of a command that is about one name.
fn read_named(code: u8, name: Name, reader: &mut Reader<'_>) -> Result<Command, Refusal> {
    Ok(match code {
        PUT_SERVICE => {
            Command::PutService { name, policy: TrafficPolicy::parse(read_json(reader)?)? }
        }
        DELETE_SERVICE => Command::DeleteService { name },
        DELETE_UNUSED_SERVICE => Command::DeleteUnusedService { name },
        PUT_INSTANCE => {
            let (id, instance) = (read_name(reader)?, read_instance(reader)?);
            instance.validate()?;
            Command::PutInstance { service: name, id, instance }
        }
        DELETE_INSTANCE => Command::DeleteInstance { service: name, id: read_name(reader)? },
        PUT_ROUTE => Command::PutRoute { name, table: RouteTable::parse(read_json(reader)?)? },
        DELETE_ROUTE => Command::DeleteRoute { name },
        START_CANARY => Command::StartCanary { name, canary: Canary::parse(read_json(reader)?)? },
        DELETE_CANARY => Command::DeleteCanary { name },
        PUT_REGION => Command::PutRegion { name, region: Region::parse(read_json(reader)?)? },
        DELETE_REGION => Command::DeleteRegion { name },
        ADVANCE_CANARY => {
            let (started, from, to) = (reader.u64()?, read_phase(reader)?, read_phase(reader)?);
            let reason = read_text(reader)?;
            ensure(reason.len() <= MESH_REASON_MAX_BYTES)?;
            Command::AdvanceCanary { name, started, from, to, reason: reason.into() }
        }
        _ => return Err(DecodeError.into()),
    })
}

fn read_json<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
    read_text(reader).map(str::as_bytes)
}

/// Instances are binary here too, which makes a large manifest half as long and quick to read.
fn write_manifest(writer: &mut Writer<'_>, manifest: &Manifest) {
    write_section(writer, &manifest.services, TrafficPolicy::to_json);
    write_section(writer, &manifest.routes, RouteTable::to_json);
    write_section(writer, &manifest.canaries, Canary::to_json);
    write_section(writer, &manifest.regions, Region::to_json);
    write_count(writer, manifest.instances.len());
    for (service, instances) in &manifest.instances {
        write_name(writer, service);
        write_count(writer, instances.len());
        for (id, instance) in instances {
            write_name(writer, id);
            write_instance(writer, instance);
        }
    }
}

fn write_section<T>(
    writer: &mut Writer<'_>,
    section: &BTreeMap<Name, T>,
    to_json: fn(&T) -> String,
) {
    write_count(writer, section.len());
    section.iter().for_each(|(name, settings)| write_named(writer, name, &to_json(settings)));
}

fn read_manifest(reader: &mut Reader<'_>) -> Result<Manifest, Refusal> {
    let mut manifest = Manifest::default();
    read_section(reader, "services", &mut |name, json| {
        manifest.services.insert(name, TrafficPolicy::parse(json)?);
        Ok(())
    })?;
    let mut route_bytes = 0;
    read_section(reader, "routes", &mut |name, json| {
        let table = RouteTable::parse(json)?;
        route_bytes += table.structure_bytes();
        if route_bytes > MESH_ROUTES_MEMORY_MAX_BYTES {
            return Err(ConfigError::new(
                "",
                "the route tables need too much memory; use fewer rules",
            ));
        }
        manifest.routes.insert(name, table);
        Ok(())
    })?;
    read_section(reader, "canaries", &mut |name, json| {
        manifest.canaries.insert(name, Canary::parse(json)?);
        Ok(())
    })?;
    read_section(reader, "regions", &mut |name, json| {
        manifest.regions.insert(name, Region::parse(json)?);
        Ok(())
    })?;
    let mut instances_left = MESH_INSTANCES_MAX;
    for _ in 0..read_count(reader, MESH_SERVICES_MAX)? {
        let instances = manifest.instances.entry(read_name(reader)?).or_default();
        let count = read_count(reader, instances_left)?;
        instances_left -= count;
        for _ in 0..count {
            instances.insert(read_name(reader)?, read_instance(reader)?);
        }
    }
    manifest.validate()?;
    Ok(manifest)
}

type Accept<'a> = &'a mut dyn FnMut(Name, &[u8]) -> Result<(), ConfigError>;

fn read_section(reader: &mut Reader<'_>, section: &str, accept: Accept<'_>) -> Result<(), Refusal> {
    for _ in 0..read_count(reader, MESH_SERVICES_MAX)? {
        let name = read_name(reader)?;
        accept(name.clone(), read_json(reader)?)
            .map_err(|error| error.within(&format!("{section}.{name}")))?;
    }
    Ok(())
}
