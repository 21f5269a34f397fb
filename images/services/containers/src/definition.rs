//! The commands and routes for containers and their images.

use alloc::boxed::Box;

use base::limits::BLOB_MAX_BYTES;
use net::http::BodyRule;
use raft::StateMachineId;
use service::{Account, Definition, MachineDefinition, Route, ShellCommand};
use wire::ServiceId;

use super::{Containers, addresses, arguments, partition, profile};

const fn route(method: &'static str, path: &'static str, command: &'static str) -> Route {
    Route::new(method, path, command, arguments::of_item)
}

const fn change(method: &'static str, path: &'static str, command: &'static str) -> Route {
    Route::new(method, path, command, arguments::of_change)
}

const DRAIN: &str = "/v1/schedule/nodes/NODE/drain";

/// Identifies its entries in the log, and its state in snapshots.
pub const SCHEDULE: u16 = 4;

/// The version of the cluster from which commands may have [extensions](sched::state::Command::extension).
pub const VERSION: u32 = 7;

/// Everything that leads to the service.
pub const DEFINITION: Definition = Definition {
    machine: Some(MachineDefinition {
        id: StateMachineId(SCHEDULE),
        since: 4,
        summary: "containers, images or leases change",
    }),
    shell: &[
        ShellCommand::report(
            "schedule status",
            "",
            "status",
            "the packing; this node's lease and replicas",
        ),
        ShellCommand::report(
            "schedule containers",
            "[NAME]",
            "containers",
            "containers and their replicas",
        ),
        ShellCommand::report(
            "schedule nodes",
            "",
            "nodes",
            "what nodes have for containers, and use",
        ),
        ShellCommand::report("schedule images", "", "images", "images and their copies"),
        ShellCommand::report(
            "schedule explain",
            "NAME",
            "explain",
            "why replicas wait, or are where they are",
        ),
        ShellCommand::report("schedule groups", "", "groups", "placement groups and their members"),
        ShellCommand::report(
            "schedule migration",
            "",
            "migrations",
            "migrations in progress, and the latest ones",
        ),
        ShellCommand::new(
            "schedule migrate",
            "NAME[/N] [NODE]",
            "shell.migrate",
            "move a running replica to another node",
        ),
        ShellCommand::new(
            "schedule restart",
            "NAME[/N]",
            "shell.restart",
            "restart replicas, or run a job again",
        ),
        ShellCommand::new(
            "schedule scale",
            "NAME COUNT",
            "shell.scale",
            "set the number of replicas",
        ),
        ShellCommand::new(
            "schedule drain",
            "NODE [status|undo]",
            "shell.drain",
            "move all replicas off a node",
        ),
    ],
    routes: &[
        route("GET", "/v1/schedule", "status"),
        route("GET", "/v1/schedule/nodes", "nodes"),
        route("GET", DRAIN, "drain.get"),
        Route::new("PUT", DRAIN, "drain.put", arguments::of_drain),
        change("DELETE", DRAIN, "drain.delete"),
        route("GET", "/v1/schedule/settings", "settings.get"),
        change("PUT", "/v1/schedule/settings", "settings.put"),
        route("GET", "/v1/schedule/migrations", "migrations"),
        route("GET", "/v1/groups", "groups"),
        route("GET", "/v1/groups/NAME", "group.get"),
        change("PUT", "/v1/groups/NAME", "group.put"),
        change("DELETE", "/v1/groups/NAME", "group.delete"),
        route("GET", "/v1/images", "images"),
        Route::new("PUT", "/v1/images/NAME", "image.put", arguments::of_part)
            .taking(BodyRule { max_bytes: BLOB_MAX_BYTES, is_in_parts: true }),
        change("DELETE", "/v1/images/NAME", "image.delete"),
        Route::new("GET", "/v1/images/DIGEST/blocks/NUMBER", "image.block", arguments::of_block),
        route("GET", "/v1/containers", "containers"),
        route("GET", "/v1/containers/NAME", "container.get"),
        Route::new("PUT", "/v1/containers/NAME", "container.put", arguments::of_container),
        change("DELETE", "/v1/containers/NAME", "container.delete"),
        route("GET", "/v1/containers/NAME/status", "containers"),
        route("GET", "/v1/containers/NAME/explain", "explain"),
        Route::new("GET", "/v1/containers/NAME/logs", "logs", arguments::of_logs),
        Route::new("POST", "/v1/containers/NAME/snapshot", "snapshot", arguments::of_snapshot),
        Route::new("POST", "/v1/containers/NAME/migrate", "migrate", arguments::of_migration),
        Route::new("POST", "/v1/containers/NAME/restart", "restart", arguments::of_restart),
        change("POST", "/v1/containers/NAME/scale", "scale"),
    ],
    networks: &[addresses::REPLICA_NETWORK, mesh::REPLICA_CHECK_NETWORK],
    account: Account::Store("containers"),
    volumes: &[partition::VOLUME],
    locate_volumes: |disk| {
        let found = partition::find_partition(disk.front, disk.sectors, &disk.partitions);
        disk.partitions.extend(found);
    },
    check_offer: |offer| profile(offer, 0, 0).validate(),
    ..Definition::new("schedule", service::Area::Containers, ServiceId::new(7), |start| {
        Ok(Some(Box::new(Containers::new(&start))))
    })
};
