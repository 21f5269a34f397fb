//! The commands and routes of the mesh.

use alloc::boxed::Box;

use mesh::MESH_PORT;
use raft::StateMachineId;
use service::{Account, Capability, Definition, MachineDefinition, Route, ShellCommand};
use wire::ServiceId;

use super::operation::{Item, Operation, Report};
use super::shard::MeshShard;
use super::{MeshService, arguments};

const SERVICE: &str = "/v1/mesh/services/NAME";
const INSTANCE: &str = "/v1/mesh/services/NAME/instances/ID";
const TABLE: &str = "/v1/mesh/routes/NAME";
const CANARY: &str = "/v1/mesh/routes/NAME/canary";
const REGION: &str = "/v1/mesh/regions/NAME";

const fn route(method: &'static str, path: &'static str, operation: &'static Operation) -> Route {
    Route::new(method, path, operation, arguments::of_http)
}

/// Identifies its messages and its calls.
pub(crate) const MESSAGES: ServiceId = ServiceId::new(6);

/// Identifies its entries in the log, and its state in snapshots.
pub const REGISTRY: u16 = 3;

/// The version of the cluster from which commands may have [extensions](mesh::registry::extension_of).
pub const VERSION: u32 = 6;

/// Everything that leads to the service.
pub const DEFINITION: Definition = Definition {
    capabilities: &[
        Capability::Memory,
        Capability::Network,
        Capability::Secrets,
        Capability::Shards,
    ],
    start_shard: Some(|start| Box::new(MeshShard::new(start))),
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
            &Operation::Show(Report::Status),
            "this node's table, connections and failures",
        ),
        ShellCommand::report(
            "mesh services",
            "",
            &Operation::Show(Report::Services),
            "services and their instances in numbers",
        ),
        ShellCommand::report(
            "mesh health",
            "[SERVICE]",
            &Operation::Show(Report::Health),
            "checks and breakers of instances",
        ),
        ShellCommand::report(
            "mesh routes",
            "[NAME]",
            &Operation::Show(Report::Routes),
            "rules and their requests",
        ),
        ShellCommand::report(
            "mesh canary",
            "[NAME]",
            &Operation::Show(Report::Canaries),
            "split, evidence and verdict",
        ),
        ShellCommand::report(
            "mesh regions",
            "",
            &Operation::Show(Report::Regions),
            "other regions and their summaries",
        ),
        ShellCommand::report(
            "mesh explain",
            "METHOD URL [HEADER]...",
            &Operation::Show(Report::Explanation),
            "where a request would go, and why",
        ),
    ],
    routes: &[
        route("GET", "/v1/mesh", &Operation::Show(Report::Status)),
        route("GET", "/v1/mesh/services", &Operation::Show(Report::Services)),
        route("GET", "/v1/mesh/health", &Operation::Show(Report::Health)),
        route("GET", "/v1/mesh/health/NAME", &Operation::Show(Report::Health)),
        route("GET", "/v1/mesh/routes", &Operation::Show(Report::Routes)),
        route("GET", "/v1/mesh/canaries", &Operation::Show(Report::Canaries)),
        route("GET", "/v1/mesh/regions", &Operation::Show(Report::Regions)),
        Route::new(
            "GET",
            "/v1/mesh/explain",
            &Operation::Show(Report::Explanation),
            arguments::of_explain,
        ),
        route("GET", "/v1/mesh/config", &Operation::GetManifest),
        route("PUT", "/v1/mesh/config", &Operation::ApplyManifest),
        route("GET", "/v1/mesh/removals", &Operation::AwaitRemovals),
        route("GET", SERVICE, &Operation::Get(Item::Service)),
        route("PUT", SERVICE, &Operation::Put(Item::Service)),
        route("DELETE", SERVICE, &Operation::Delete(Item::Service)),
        route("GET", INSTANCE, &Operation::Get(Item::Instance)),
        route("PUT", INSTANCE, &Operation::Put(Item::Instance)),
        route("DELETE", INSTANCE, &Operation::Delete(Item::Instance)),
        route("GET", TABLE, &Operation::Get(Item::RouteTable)),
        route("PUT", TABLE, &Operation::Put(Item::RouteTable)),
        route("DELETE", TABLE, &Operation::Delete(Item::RouteTable)),
        route("GET", CANARY, &Operation::Get(Item::Canary)),
        route("POST", CANARY, &Operation::Put(Item::Canary)),
        route("DELETE", CANARY, &Operation::Delete(Item::Canary)),
        route("GET", REGION, &Operation::Get(Item::Region)),
        route("PUT", REGION, &Operation::Put(Item::Region)),
        route("DELETE", REGION, &Operation::Delete(Item::Region)),
    ],
    account: Account::Clients,
    ..Definition::new("mesh", service::Area::Mesh, MESSAGES, |start| {
        Ok(Some(Box::new(MeshService::new(&start))))
    })
};
