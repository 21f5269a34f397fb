//! The commands and routes for containers and their images.

use alloc::boxed::Box;

use base::limits::BLOB_MAX_BYTES;
use net::http::BodyRule;
use raft::StateMachineId;
use service::{Account, Capability, Definition, MachineDefinition, Route, ShellCommand};
use wire::ServiceId;

use super::operation::{Change, Drain, Operation, Query, ShellOperation};
use super::{Containers, addresses, arguments, partition, profile};

const fn route(method: &'static str, path: &'static str, operation: &'static Operation) -> Route {
    Route::new(method, path, operation, arguments::of_item)
}

const fn change(method: &'static str, path: &'static str, operation: &'static Operation) -> Route {
    Route::new(method, path, operation, arguments::of_change)
}

const DRAIN: &str = "/v1/schedule/nodes/NODE/drain";

/// Identifies the scheduler's entries in the log, and its state in snapshots.
pub const SCHEDULE: u16 = 4;

/// The version of the cluster from which commands may have [extensions](sched::state::Command::extension).
pub const VERSION: u32 = 7;

/// The version of the cluster from which containers may have pools of instances, and the scheduler has its
/// [latest extensions](sched::state::Command::latest_extension).
pub const POOLS_VERSION: u32 = 11;

/// Everything that leads to the service.
pub const DEFINITION: Definition = Definition {
    capabilities: &[
        Capability::Disk,
        Capability::Memory,
        Capability::Network,
        Capability::Secrets,
        Capability::Slice,
        Capability::Workers,
    ],
    machine: Some(MachineDefinition {
        id: StateMachineId(SCHEDULE),
        since: 4,
        summary: "containers, images or leases change",
    }),
    shell: &[
        ShellCommand::report(
            "schedule status",
            "",
            &Operation::Status,
            "the packing; this node's lease and replicas",
        ),
        ShellCommand::report(
            "schedule containers",
            "[NAME]",
            &Operation::Query(Query::Replicas),
            "containers and their replicas",
        ),
        ShellCommand::report(
            "schedule nodes",
            "",
            &Operation::Query(Query::Nodes),
            "what nodes have for containers, and use",
        ),
        ShellCommand::report(
            "schedule images",
            "",
            &Operation::Query(Query::Images),
            "images and their copies",
        ),
        ShellCommand::report(
            "schedule explain",
            "NAME",
            &Operation::Query(Query::Explanation),
            "why replicas wait, or are where they are",
        ),
        ShellCommand::report(
            "schedule groups",
            "",
            &Operation::Query(Query::Groups),
            "placement groups and their members",
        ),
        ShellCommand::report(
            "schedule migration",
            "",
            &Operation::Query(Query::Migrations),
            "migrations in progress, and the latest ones",
        ),
        ShellCommand::new(
            "schedule migrate",
            "NAME[/N] [NODE]",
            &ShellOperation::Migrate,
            "move a running replica to another node",
        ),
        ShellCommand::new(
            "schedule restart",
            "NAME[/N]",
            &ShellOperation::Restart,
            "restart replicas, or run a job again",
        ),
        ShellCommand::report(
            "schedule history",
            "NAME",
            &Operation::Query(Query::Revisions),
            "current and previous revisions",
        ),
        ShellCommand::new(
            "schedule rollback",
            "NAME [REVISION]",
            &ShellOperation::RollBack,
            "return to a previous revision",
        ),
        ShellCommand::new(
            "schedule scale",
            "NAME COUNT",
            &ShellOperation::Scale,
            "set the number of replicas",
        ),
        ShellCommand::new(
            "schedule drain",
            "NODE [status|undo]",
            &ShellOperation::Drain,
            "move all replicas off a node",
        ),
    ],
    routes: &[
        route("GET", "/v1/schedule", &Operation::Status),
        route("GET", "/v1/schedule/nodes", &Operation::Query(Query::Nodes)),
        route("GET", DRAIN, &Operation::Drain(Drain::Show)),
        Route::new("PUT", DRAIN, &Operation::Drain(Drain::Begin), arguments::of_drain),
        change("DELETE", DRAIN, &Operation::Drain(Drain::Undo)),
        route("GET", "/v1/schedule/settings", &Operation::Query(Query::Settings)),
        change("PUT", "/v1/schedule/settings", &Operation::Change(Change::PutSettings)),
        route("GET", "/v1/schedule/migrations", &Operation::Query(Query::Migrations)),
        route("GET", "/v1/groups", &Operation::Query(Query::Groups)),
        route("GET", "/v1/groups/NAME", &Operation::Query(Query::Group)),
        change("PUT", "/v1/groups/NAME", &Operation::Change(Change::PutGroup)),
        change("DELETE", "/v1/groups/NAME", &Operation::Change(Change::DeleteGroup)),
        route("GET", "/v1/images", &Operation::Query(Query::Images)),
        Route::new("PUT", "/v1/images/NAME", &Operation::PutImage, arguments::of_item)
            .taking(BodyRule { max_bytes: BLOB_MAX_BYTES, is_in_parts: true }),
        change("DELETE", "/v1/images/NAME", &Operation::Change(Change::DeleteImage)),
        Route::new(
            "GET",
            "/v1/images/DIGEST/blocks/NUMBER",
            &Operation::ReadBlock,
            arguments::of_block,
        ),
        route("GET", "/v1/containers", &Operation::Query(Query::Replicas)),
        route("GET", "/v1/containers/NAME", &Operation::Query(Query::Container)),
        Route::new(
            "PUT",
            "/v1/containers/NAME",
            &Operation::Change(Change::PutContainer),
            arguments::of_container,
        ),
        change("DELETE", "/v1/containers/NAME", &Operation::Change(Change::DeleteContainer)),
        route("GET", "/v1/containers/NAME/status", &Operation::Query(Query::Replicas)),
        route("GET", "/v1/containers/NAME/explain", &Operation::Query(Query::Explanation)),
        Route::new("GET", "/v1/containers/NAME/logs", &Operation::Logs, arguments::of_logs),
        Route::new(
            "POST",
            "/v1/containers/NAME/snapshot",
            &Operation::Snapshot,
            arguments::of_snapshot,
        ),
        Route::new(
            "POST",
            "/v1/containers/NAME/migrate",
            &Operation::Migrate,
            arguments::of_migration,
        ),
        Route::new(
            "POST",
            "/v1/containers/NAME/restart",
            &Operation::Change(Change::Restart),
            arguments::of_restart,
        ),
        route("GET", "/v1/containers/NAME/revisions", &Operation::Query(Query::Revisions)),
        Route::new("GET", "/v1/containers/NAME/usage", &Operation::Usage, arguments::of_usage),
        Route::new(
            "POST",
            "/v1/containers/NAME/rollback",
            &Operation::Change(Change::RollBack),
            arguments::of_rollback,
        ),
        change("POST", "/v1/containers/NAME/scale", &Operation::Change(Change::Scale)),
    ],
    networks: &[addresses::REPLICA_NETWORK, mesh::REPLICA_CHECK_NETWORK],
    account: Account::Store("containers"),
    volumes: &[partition::VOLUME],
    locate_volumes: |disk| {
        let found = partition::find_partitions(disk.front, disk.sectors, &disk.partitions);
        disk.partitions.extend(found);
    },
    check_offer: |offer| profile(offer, 1, 0, 0).validate(),
    ..Definition::new("schedule", service::Area::Containers, ServiceId::new(7), |start| {
        Ok(Some(Box::new(Containers::new(&start))))
    })
};
