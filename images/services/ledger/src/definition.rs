//! The ledger's commands, HTTP routes and startup.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use kvproto::command::Spec;
use net::http;
use service::query::parameters;
use service::{
    Account, Area, Capability, Definition, ErrorCode, Permission, RedisCommand, Route,
    ServiceError, ShellCommand, Start, Started, Stop, VolumeDefinition,
};
use store::Kind;
use wire::ServiceId;

use super::command::Operation;
use super::region::Volumes;
use super::views::View;
use super::witness::Witness;
use super::witnessing::Witnessing;
use super::{LedgerService, Region};

/// The ledger's service definition.
pub const DEFINITION: Definition = Definition {
    capabilities: &[Capability::Disk, Capability::Network, Capability::Signing],
    redis: &[
        RedisCommand {
            spec: Spec::of_service(
                "ledger.append",
                -2,
                Area::Ledger.change().of_command("ledger.append"),
                "ledger",
                "Append an entry to the ledger",
            ),
            operation: &Operation::Append,
        },
        RedisCommand {
            spec: Spec::of_service(
                "ledger.get",
                2,
                Area::Ledger.read().of_command("ledger.get"),
                "ledger",
                "Get the entry at a position",
            ),
            operation: &Operation::Get,
        },
        RedisCommand {
            spec: Spec::of_service(
                "ledger.proof",
                2,
                Area::Ledger.read().of_command("ledger.proof"),
                "ledger",
                "Get an entry with its certificate",
            ),
            operation: &Operation::Proof,
        },
    ],
    shell: SHELL,
    routes: &[
        Route::new("GET", "/v1/ledger", &Operation::Query, page),
        Route::page("/v1/ledger/keys", &Operation::Keys),
        Route::new("POST", "/v1/machine/ledger/invitation", &Operation::Invite, |request, _| {
            parameters(request, &["node", "key"])
        })
        .needing(Permission::MACHINE),
        Route::new("POST", "/v1/machine/ledger/link", &Operation::Link, entry)
            .needing(Permission::MACHINE),
        Route::new("POST", "/v1/machine/ledger/prune", &Operation::Prune, |request, _| {
            let mut arguments = parameters(request, &["block", "head"])?;
            arguments.push(Bytes::copy_from_slice(&request.content));
            Ok(arguments)
        })
        .needing(Permission::MACHINE),
        Route::new("GET", "/v1/ledger/blocks", &Operation::Blocks, |request, _| {
            parameters(request, &["from"])
        }),
        Route::page("/v1/ledger/pruned", &Operation::Pruned),
        Route::page("/v1/ledger/tlog/keys", &Operation::NoteKeys),
        Route::page("/v1/ledger/tlog/checkpoint", &Operation::Checkpoint),
        Route::new("GET", "/v1/ledger/tlog/tile/KEY", &Operation::Tile, |_, path| {
            Ok(Vec::from([Bytes::copy_from_slice(path.as_bytes())]))
        }),
        Route::page("/v1/ledger/members", &Operation::Members),
        Route::new("GET", "/v1/ledger/consistency", &Operation::Consistency, |request, _| {
            parameters(request, &["from", "to"])
        }),
        Route::new("POST", "/v1/ledger", &Operation::Append, entry),
        Route::page("/v1/ledger/verify", &Operation::Verify),
        Route::new("POST", "/v1/ledger/verify", &Operation::Verify, |_, _| {
            Ok(Vec::from(["again".into()]))
        }),
        Route::new("GET", "/v1/ledger/POSITION", &Operation::Proof, |_, position| {
            Ok(Vec::from([Bytes::copy_from_slice(position.as_bytes())]))
        }),
    ],
    absence: "this node does not take part in the ledger: it was given no keys",
    account: Account::Own("ledger", |extra_bytes| 1_280 * 1024 + extra_bytes / 64),
    volumes: &[volume(Kind::SIGNED), volume(Kind::ENTRIES)],
    locate_volumes: |disk| {
        let region = Region::find(disk.front, disk.sectors, disk.has_identity);
        disk.partitions.extend(region.into_iter().flat_map(Region::partitions));
    },
    check_witnesses: |text| Witness::parse_all(text).map(drop),
    ..Definition::new("bft", Area::Ledger, ServiceId::BFT, start)
};

const fn volume(kind: Kind) -> VolumeDefinition {
    VolumeDefinition { kind, buffers: 4, buffer_bytes: 64 * 1024 }
}

const SHELL: &[ShellCommand] = &[
    ShellCommand::report(
        "bft status",
        "",
        &Operation::Show(View::Status),
        "state of this node's ledger replica",
    ),
    ShellCommand::report(
        "bft views",
        "",
        &Operation::Show(View::Views),
        "current view and next primary",
    ),
    ShellCommand::report(
        "bft consensus",
        "",
        &Operation::Show(View::Consensus),
        "sequence numbers in progress",
    ),
    ShellCommand::report(
        "bft checkpoints",
        "",
        &Operation::Show(View::Checkpoints),
        "checkpoints kept for other replicas",
    ),
    ShellCommand::new(
        "bft verify",
        "[again]",
        &Operation::Verify,
        "verify the ledger on this disk",
    ),
    #[cfg(feature = "adversary")]
    ShellCommand::new("bft adversary", "LIE|off", &Operation::Adversary, "make this node lie")
        .needing(Permission::MACHINE),
    ShellCommand::new("ledger append", "ENTRY", &Operation::Append, "append an entry, for good"),
    ShellCommand::new(
        "ledger dismiss",
        "NODE",
        &Operation::Dismiss,
        "consent to a replica leaving",
    )
    .needing(Area::Members.change()),
    ShellCommand::report("ledger get", "POSITION", &Operation::Get, "read an entry"),
    ShellCommand::report(
        "ledger proof",
        "POSITION",
        &Operation::Proof,
        "read an entry with its certificate",
    ),
];

/// The arguments of a query for entries. Without any, it is one for the status.
fn page(request: &http::Request, _: &str) -> Result<Vec<Bytes>, ServiceError> {
    let names = ["from", "limit", "wait", "client", "sequence", "digest", "since"];
    let is_query = request.parameters().next().is_some();
    if is_query { parameters(request, &names) } else { Ok(Vec::new()) }
}

/// The arguments of `ledger.append` from an HTTP request.
fn entry(request: &http::Request, _: &str) -> Result<Vec<Bytes>, ServiceError> {
    let field = |name: &str| {
        request.fields.iter().find(|(field, _)| field == name).map(|(_, value)| value.as_bytes())
    };
    let content = &request.content[..];
    let names = ["coterie-client", "coterie-sequence", "coterie-expiry", "coterie-signature"];
    let arguments: &[&[u8]] = match names.map(field) {
        [None, None, None, None] => &[content],
        [Some(client), Some(sequence), None, Some(signature)] => {
            &[content, client, sequence, signature]
        }
        [Some(client), None, Some(expiry), Some(signature)] => {
            &[content, client, b"expiry", expiry, signature]
        }
        _ => return Err(INCOMPLETE_SIGNATURE),
    };
    Ok(arguments.iter().copied().map(Bytes::copy_from_slice).collect())
}

const INCOMPLETE_SIGNATURE: ServiceError = ServiceError::new(
    ErrorCode::Invalid,
    "a signed entry needs Coterie-Client, Coterie-Signature, and either Coterie-Sequence or Coterie-Expiry",
);

/// The disk was partitioned without the ledger.
const NO_PARTITION: &str = "the disk has no partition for the ledger";

fn start(mut start: Start<'_>) -> Started {
    let Some(identity) = start.identity.take() else { return Ok(None) };
    let (Some(signed), Some(entries)) = (start.volume(Kind::SIGNED), start.volume(Kind::ENTRIES))
    else {
        return Err(Stop::Disk(NO_PARTITION.into()));
    };
    let partitions = Vec::from_iter(start.volumes.iter().map(|volume| volume.partition));
    let region = Region::among(&partitions).ok_or(Stop::Disk(NO_PARTITION.into()))?;
    let disk = Volumes {
        region,
        signed_blocks: signed.blocks.clone(),
        entry_blocks: entries.blocks.clone(),
        may_format: start.may_format,
    };
    let service = LedgerService::new(start.id, start.cluster, identity, disk, start.seed);
    let mut service = Box::new(service.map_err(Stop::Settings)?);
    service.is_held = true;
    service.witnessing = Witnessing::new(Witness::parse_all(start.witnesses).unwrap_or_default());
    service.lookup_bytes_max += start.memory.extra_bytes / 32;
    service.dates = bft::Dates { own_ms: start.wall_ms, common_ms: start.wall_ms };
    service.observation.0 = Some(start.probe.clone());
    Ok(Some(service))
}
