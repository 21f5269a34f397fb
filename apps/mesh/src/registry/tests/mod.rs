//! Tests of the registry and its protocols, and what they share.

mod commands;
mod extensions;
mod leases;
mod limits;
mod manifests;
mod random;
mod removals;

use base::NodeId;
use serde_json::{Value, json};

use super::{Applied, Command, Prune, Refusal, Registry, decode_result, encode_result};
use crate::config::{Canary, Manifest, Name, Phase, RouteTable, ServiceInstance, TrafficPolicy};

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn node(number: u16) -> NodeId {
    NodeId::new(number).unwrap()
}

/// Applies a command, and passes its result through bytes as a node does.
fn run(registry: &mut Registry, command: &Command) -> Result<Applied, Refusal> {
    let result = registry.apply(&command.encode());
    assert_eq!(decode_result(&encode_result(&result)).as_ref(), Ok(&result));
    result
}

fn instance(json: &Value) -> ServiceInstance {
    ServiceInstance::parse(json.to_string().as_bytes()).unwrap()
}

fn manifest(json: &Value) -> Manifest {
    Manifest::parse(json.to_string().as_bytes()).unwrap()
}

fn put_service(service: &str, json: &Value) -> Command {
    let policy = TrafficPolicy::parse(json.to_string().as_bytes()).unwrap();
    Command::PutService { name: name(service), policy }
}

fn put_instance(service: &str, id: &str, json: &Value) -> Command {
    Command::PutInstance { service: name(service), id: name(id), instance: instance(json) }
}

fn put_route(host: &str, json: &Value) -> Command {
    Command::PutRoute {
        name: name(host),
        table: RouteTable::parse(json.to_string().as_bytes()).unwrap(),
    }
}

fn start_canary(host: &str, to: &Value) -> Command {
    let canary = Canary::parse(json!({"to": to}).to_string().as_bytes()).unwrap();
    Command::StartCanary { name: name(host), canary }
}

fn advance_canary(host: &str, started: u64, from: Phase, to: Phase, reason: &str) -> Command {
    Command::AdvanceCanary { name: name(host), started, from, to, reason: reason.into() }
}

fn apply_manifest(json: &Value, prune: Prune) -> Command {
    Command::ApplyManifest { manifest: manifest(json), prune, expected_version: None }
}

fn changed(registry: &mut Registry) -> Vec<String> {
    core::iter::from_fn(|| registry.poll_changed()).map(|name| name.to_string()).collect()
}
