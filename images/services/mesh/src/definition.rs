//! The commands and routes of the mesh.

use alloc::boxed::Box;

use mesh::MESH_PORT;
use raft::StateMachineId;
use service::{Account, Definition, MachineDefinition, Route, ShellCommand};
use wire::ServiceId;

use super::{MeshService, arguments};

const SERVICE: &str = "/v1/mesh/services/NAME";
const INSTANCE: &str = "/v1/mesh/services/NAME/instances/ID";
const TABLE: &str = "/v1/mesh/routes/NAME";
const CANARY: &str = "/v1/mesh/routes/NAME/canary";
const REGION: &str = "/v1/mesh/regions/NAME";

const fn route(method: &'static str, path: &'static str, command: &'static str) -> Route {
    Route::new(method, path, command, arguments::of_http)
}

/// Identifies its entries in the log, and its state in snapshots.
pub const REGISTRY: u16 = 3;

/// The version of the cluster from which commands may have [extensions](mesh::registry::extension_of).
pub const VERSION: u32 = 6;

/// Everything that leads to the service.
pub const DEFINITION: Definition = Definition {
    ports: &[MESH_PORT, dns::PORT],
    udp_ports: &[dns::PORT..=dns::PORT, dns::QUERY_PORTS],
    machine: Some(MachineDefinition {
        id: StateMachineId(REGISTRY),
        since: 3,
        summary: "services or routes change",
    }),
    shell: &[
        ShellCommand::report(
            "mesh status",
            "",
            "status",
            "this node's table, connections and failures",
        ),
        ShellCommand::report(
            "mesh services",
            "",
            "services",
            "services and their instances in numbers",
        ),
        ShellCommand::report(
            "mesh health",
            "[SERVICE]",
            "health",
            "checks and breakers of instances",
        ),
        ShellCommand::report("mesh routes", "[NAME]", "routes", "rules and their requests"),
        ShellCommand::report("mesh canary", "[NAME]", "canaries", "split, evidence and verdict"),
        ShellCommand::report("mesh regions", "", "regions", "other regions and their summaries"),
        ShellCommand::report(
            "mesh explain",
            "METHOD URL [HEADER]...",
            "explain",
            "where a request would go, and why",
        ),
    ],
    routes: &[
        route("GET", "/v1/mesh", "status"),
        route("GET", "/v1/mesh/services", "services"),
        route("GET", "/v1/mesh/health", "health"),
        route("GET", "/v1/mesh/health/NAME", "health"),
        route("GET", "/v1/mesh/routes", "routes"),
        route("GET", "/v1/mesh/canaries", "canaries"),
        route("GET", "/v1/mesh/regions", "regions"),
        Route::new("GET", "/v1/mesh/explain", "explain", arguments::of_explain),
        route("GET", "/v1/mesh/config", "config.get"),
        route("PUT", "/v1/mesh/config", "config.put"),
        route("GET", "/v1/mesh/removals", "removals.await"),
        route("GET", SERVICE, "service.get"),
        route("PUT", SERVICE, "service.put"),
        route("DELETE", SERVICE, "service.delete"),
        route("GET", INSTANCE, "instance.get"),
        route("PUT", INSTANCE, "instance.put"),
        route("DELETE", INSTANCE, "instance.delete"),
        route("GET", TABLE, "table.get"),
        route("PUT", TABLE, "table.put"),
        route("DELETE", TABLE, "table.delete"),
        route("GET", CANARY, "canary.get"),
        route("POST", CANARY, "canary.start"),
        route("DELETE", CANARY, "canary.delete"),
        route("GET", REGION, "region.get"),
        route("PUT", REGION, "region.put"),
        route("DELETE", REGION, "region.delete"),
    ],
    account: Account::Clients,
    ..Definition::new("mesh", service::Area::Mesh, ServiceId::new(6), |start| {
        Ok(Some(Box::new(MeshService::new(&start))))
    })
};
