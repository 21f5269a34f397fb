//! A full registry.

use base::limits::MESH_REGISTRY_MAX_BYTES;
use serde_json::{Value, json};

use super::{
    advance_canary, apply_manifest, name, put_instance, put_route, put_service, run, start_canary,
};
use crate::config::{Manifest, Phase};
use crate::registry::{Command, Prune, RefusalKind, Registry};

fn named(prefix: &str, count: usize, value: &Value) -> Value {
    (0..count).map(|number| (format!("{prefix}-{number:03}"), value.clone())).collect()
}

fn any_canary(host: &str) -> Command {
    start_canary(host, &json!({"service": "b"}))
}

fn any_instance(service: &str, id: &str) -> Command {
    put_instance(service, id, &json!({"address": "host:1"}))
}

fn full() -> Registry {
    let instance =
        json!({"address": "10.1.2.3:8000", "zone": "eu-west-1a", "metadata": {"version": "v1"}});
    let backends =
        json!([{"metadata": {"version": "v1"}, "weight": 9}, {"metadata": {"version": "v2"}}]);
    let table =
        json!({"rules": [{"matches": [{"path": {"prefix": "/api"}}], "backends": backends}]});
    let json = json!({
        "instances": named("service", 256, &named("instance", 16, &instance)),
        "routes": named("service", 256, &table),
    });
    let mut registry = Registry::new();
    run(&mut registry, &apply_manifest(&json, Prune::No)).unwrap();
    registry
}

#[track_caller]
fn assert_full(registry: &mut Registry, command: &Command, what: &str) {
    let refusal = run(registry, command).unwrap_err();
    assert_eq!(refusal.kind, RefusalKind::Full);
    assert!(refusal.to_string().contains(what), "{refusal}");
}

/// Applies commands until one is refused, and returns how many were not.
fn fill(registry: &mut Registry, what: &str, command: impl Fn(&str) -> Command) -> usize {
    let count =
        (0..).take_while(|number| run(registry, &command(&format!("n{number}"))).is_ok()).count();
    assert_full(registry, &command(&format!("n{count}")), what);
    count
}

#[test]
fn the_promised_contents_fit() {
    let registry = &mut full();
    registry.check_invariants();
    assert_eq!(registry.save().len(), registry.saved_bytes());
    assert!(registry.memory_bytes() < 900 * 1_024, "{}", registry.memory_bytes());
    let export = Manifest::parse(registry.to_manifest().to_json().as_bytes()).unwrap();
    assert_eq!(registry.diff(&export, Prune::Yes), Ok(Default::default()));
    let first = Registry::new().diff(&export, Prune::No).unwrap();
    let all = export.services.len() + export.routes.len() + registry.instance_count();
    assert!(first.changes.len() < 1_024 && first.changes.len() + first.more == all);
    assert_full(registry, &put_service("more", &json!({})), "256 services");
    assert_full(registry, &put_route("more", &json!({})), "256 route tables");
    assert_full(registry, &any_instance("service-000", "more"), "4096 instances");
}

#[test]
fn a_registry_without_room_still_rolls_back_and_deletes() {
    let registry = &mut full();
    fill(registry, "bytes of names", any_canary);
    let reason = "x".repeat(200);
    let rollbacks = registry.releases().map(|(host, release)| {
        advance_canary(host.as_str(), release.started, release.phase, Phase::RolledBack, &reason)
    });
    for command in rollbacks.collect::<Vec<_>>() {
        run(registry, &command).unwrap();
    }
    assert!(
        (MESH_REGISTRY_MAX_BYTES - 300..=MESH_REGISTRY_MAX_BYTES).contains(&registry.save().len())
    );
    run(registry, &Command::DeleteService { name: name("service-000") }).unwrap();
    registry.check_invariants();
}

#[test]
fn instances_canaries_and_parsed_tables_have_limits() {
    let registry = &mut Registry::new();
    assert_eq!(fill(registry, "256 instances", |id| any_instance("a", id)), 256);
    assert_eq!(fill(registry, "256 canaries", any_canary), 256);
    let table = json!({"rules": vec![json!({}); 32]});
    assert_eq!(fill(registry, "parsed route tables", |host| put_route(host, &table)), 31);
}

#[test]
fn metadata_that_nothing_uses_is_freed() {
    let registry = &mut Registry::new();
    for build in 0..1_000 {
        let instance = json!({"address": "host:1", "metadata": {"build": build.to_string()}});
        run(registry, &put_instance("a", "a", &instance)).unwrap();
    }
    assert!(registry.memory_bytes() < 4_096);
}
