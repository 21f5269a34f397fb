//! What single commands do.

use serde_json::json;

use super::{
    advance_canary, changed, instance, name, put_instance, put_route, put_service, run,
    start_canary,
};
use crate::config::{Phase, ServiceInstance, TrafficPolicy};
use crate::registry::{Command, Effect, RefusalKind, Registry};

#[test]
fn an_instance_keeps_its_key_until_its_address_changes() {
    let registry = &mut Registry::new();
    let mut put = |json| run(registry, &put_instance("orders", "a", &json)).unwrap();
    let created = put(json!({"address": "host:1"}));
    let repeated = put(json!({"address": "host:1"}));
    let weighted = put(json!({"address": "host:1", "weight": 3}));
    let moved = put(json!({"address": "host:2"}));
    assert_eq!(
        [created, repeated, weighted, moved].map(|applied| (applied.version, applied.effect)),
        [(1, Effect::Created), (1, Effect::Unchanged), (2, Effect::Updated), (3, Effect::Updated)]
    );
    assert_eq!(weighted.instance, created.instance);
    assert_ne!(moved.instance.unwrap().0, created.instance.unwrap().0);

    let delete = Command::DeleteInstance { service: name("orders"), id: name("a") };
    assert_eq!(run(registry, &delete).unwrap().instance, moved.instance);
    let again = run(registry, &delete).unwrap();
    assert_eq!((again.version, again.effect, again.instance), (4, Effect::Unchanged, None));
    assert_eq!(*registry.service("orders").unwrap().policy, TrafficPolicy::default());
}

#[test]
fn a_port_belongs_to_one_service() {
    let registry = &mut Registry::new();
    let policy = json!({"protocol": "tcp", "port": 5432});
    run(registry, &put_service("a", &policy)).unwrap();
    assert_eq!(run(registry, &put_service("b", &policy)).unwrap_err().kind, RefusalKind::Conflict);
    run(registry, &Command::DeleteService { name: name("a") }).unwrap();
    run(registry, &put_service("b", &policy)).unwrap();
    assert_eq!(registry.service_on_port(5432).unwrap().0, &name("b"));
}

#[test]
fn settings_are_validated_again() {
    let registry = &mut Registry::new();
    let policy = TrafficPolicy { panic_percent: 101, ..TrafficPolicy::default() };
    let refusal = run(registry, &Command::PutService { name: name("a"), policy }).unwrap_err();
    assert_eq!(refusal.to_string(), "panic_percent: must be between 0 and 100");
    let instance = ServiceInstance { capacity: 0, ..instance(&json!({"address": "host:1"})) };
    let command = Command::PutInstance { service: name("a"), id: name("a"), instance };
    assert_eq!(run(registry, &command).unwrap_err().error.field, "capacity");
}

#[test]
fn a_canary_advances_only_forwards_and_from_the_expected_phase() {
    let registry = &mut Registry::new();
    let start = start_canary("a", &json!({"service": "b"}));
    let advance = |registry: &mut Registry, started, from, to| {
        let command = advance_canary("a", started, from, to, &"é".repeat(300));
        run(registry, &command).map(|applied| applied.effect).map_err(|refusal| refusal.kind)
    };
    run(registry, &start).unwrap();
    assert_eq!(advance(registry, 1, Phase::Step(0), Phase::Step(3)), Err(RefusalKind::Invalid));
    assert_eq!(advance(registry, 1, Phase::Step(0), Phase::Step(1)), Ok(Effect::Updated));
    assert_eq!(advance(registry, 1, Phase::Step(0), Phase::Step(1)), Err(RefusalKind::Conflict));
    assert_eq!(run(registry, &start).unwrap().effect, Effect::Unchanged);
    assert_eq!(advance(registry, 1, Phase::Step(1), Phase::RolledBack), Ok(Effect::Updated));
    assert_eq!(advance(registry, 1, Phase::RolledBack, Phase::Promoted), Err(RefusalKind::Invalid));
    assert_eq!(registry.release("a").unwrap().reason.len(), 200);
    assert_eq!(run(registry, &start).unwrap().effect, Effect::Updated);
    assert_eq!(advance(registry, 1, Phase::Step(0), Phase::Promoted), Err(RefusalKind::Conflict));
}

#[test]
fn a_canary_needs_a_baseline() {
    let registry = &mut Registry::new();
    assert_eq!(
        run(registry, &start_canary("a", &json!({"service": "a"}))).unwrap_err().error.field,
        "to"
    );
    let v2 = json!({"metadata": {"version": "v2"}});
    run(registry, &put_route("a", &json!({"rules": [{"backends": [v2]}]}))).unwrap();
    assert_eq!(run(registry, &start_canary("a", &v2)).unwrap_err().error.field, "to");
    run(registry, &start_canary("a", &json!({"metadata": {"version": "v3"}}))).unwrap();
}

#[test]
fn an_expiry_spares_an_instance_that_has_registered_again() {
    let registry = &mut Registry::new();
    let json = json!({"address": "host:1", "ttl_seconds": 5});
    let register = |registry: &mut Registry| {
        assert_eq!(run(registry, &put_instance("s", "a", &json)).unwrap().version, 1);
        assert_eq!(changed(registry), ["s"]);
        Command::Expire { leases: vec![registry.renewable("s", "a", &instance(&json)).unwrap()] }
    };
    let (first, second) = (register(registry), register(registry));
    assert_eq!(registry.renewable("s", "a", &instance(&json!({"address": "host:1"}))), None);
    assert_eq!(run(registry, &first).unwrap().effect, Effect::Unchanged);
    assert_eq!(run(registry, &second).unwrap().effect, Effect::Deleted);
    assert_eq!(registry.instance_count(), 0);
}

#[test]
fn a_restore_reports_exactly_the_names_that_differ() {
    let registry = &mut Registry::new();
    for host in ["same", "changed", "deleted"] {
        run(registry, &put_service(host, &json!({}))).unwrap();
    }
    let saved = registry.save();
    run(registry, &put_route("changed", &json!({}))).unwrap();
    run(registry, &Command::DeleteService { name: name("deleted") }).unwrap();
    run(registry, &put_service("new", &json!({}))).unwrap();
    changed(registry);
    registry.restore(&saved).unwrap();
    assert_eq!(changed(registry), ["new", "deleted", "changed"]);
    registry.restore(&[]).unwrap();
    assert_eq!((registry.version(), changed(registry).len()), (0, 3));
}
