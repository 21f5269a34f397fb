//! Where requests go.

use proxy::Wire;

use super::*;

/// Asserts the percentage of the answers that come from a port.
#[track_caller]
fn assert_share(answers: &[u16], port: u16, percent: usize) {
    let found = 100 * answers.iter().filter(|it| **it == port).count() / answers.len();
    assert!(found.abs_diff(percent) <= 3, "{found} % instead of {percent} %");
}

/// Closes ports, and sends the requests that open their breakers.
fn kill(world: &mut World, ports: &[u16]) {
    world.closed.extend(ports);
    world.answers("orders", 50);
    world.attempts.clear();
}

#[test]
fn traffic_spills_over_gradually_and_in_proportion() {
    let mut world =
        World::federated(&[orders(&[1, 2, 3, 4]), orders(&[11]), orders(&[21, 22, 23])]);
    kill(&mut world, &[4]);
    assert!(world.answers("orders", 200).iter().all(|port| *port < 4));
    for (port, spilled) in [(3, 30), (2, 65), (1, 100)] {
        kill(&mut world, &[port]);
        let answers = world.answers("orders", 2_000);
        [11, 21, 22, 23].into_iter().for_each(|port| assert_share(&answers, port, spilled / 4));
        let shares = world.nodes[0].explain(&get("orders"), CLIENT, world.now).unwrap().spill_over;
        let shares: Vec<_> = shares.iter().map(|(_, parts)| *parts as usize).collect();
        assert_eq!(shares, [spilled * 2_500, spilled * 7_500]);
    }
}

#[test]
fn panic_does_not_win_over_a_healthy_region() {
    let mut local = orders(&[1, 2, 3, 4]);
    local["services"]["orders"]["panic_percent"] = json!(50);
    let mut world = World::federated(&[local, orders(&[11])]);
    kill(&mut world, &[2, 3, 4]);
    assert_share(&world.answers("orders", 2_000), 1, 35);
    assert!(
        world.attempts.iter().all(|(target, _)| !world.closed.contains(&target.address.port()))
    );
}

#[test]
fn breakers_get_their_trials_in_both_regions() {
    let mut world = World::federated(&[orders(&[1]), orders(&[11])]);
    world.closed = vec![1, 11];
    assert!(world.send(0, get("orders")).status >= 500);
    world.closed = vec![1];
    world.run(80_000);
    assert_eq!(world.answers("orders", 10), [11; 10]);
    world.closed.clear();
    world.run(80_000);
    assert_eq!(world.answers("orders", 10), [1; 10]);
}

#[test]
fn a_hashed_key_stays_in_its_region() {
    let mut local = orders(&[1, 2]);
    local["services"]["orders"]["balancing"] = json!("consistent_hash");
    local["services"]["orders"]["hash_key"] = json!("path");
    let mut world = World::federated(&[local, orders(&[11])]);
    world.closed.push(2);
    let mut ask = |key| world.send(0, RequestHead { target: format!("/{key}"), ..get("orders") });
    let rounds: Vec<Vec<_>> = (0..3).map(|_| (0..50).map(&mut ask).collect()).collect();
    assert_eq!(rounds[1], rounds[2]);
    assert!(rounds[1].iter().any(|response| *response != rounds[1][0]));
}

#[test]
fn a_remote_service_is_reachable_while_it_exists() {
    let mut remote = orders(&[11]);
    remote["services"]["orders"]["protocol"] = json!("grpc");
    remote["services"]["cache"] = json!({ "protocol": "tcp", "port": 7_000 });
    let mut world = World::federated(&[json!({}), remote]);
    assert!(world.nodes[0].explain(&get("orders"), CLIENT, world.now).is_some());
    assert_eq!(world.answers("orders.mesh", 3), [11; 3]);
    assert_eq!((world.attempts[0].0.wire, world.remote().requests), (Wire::Http2, 3));
    assert_eq!(world.send(0, get("cache")).status, 404);
    world.execute(1, &Command::DeleteService { name: "orders".parse().unwrap() });
    world.run(1_500);
    assert!(world.nodes[0].host("orders").is_none());
    assert_eq!(world.send(0, get("orders")).status, 404);
}

#[test]
fn rules_apply_once_and_metadata_stays_local() {
    let rule = |backend| json!({ "rules": [{ "backends": [backend], "rewrite": { "host": "a.example" } }] });
    let local = json!({ "routes": {
        "shop": rule(json!({ "service": "orders" })),
        "beta": rule(json!({ "service": "orders", "metadata": { "version": "2" } })),
    }});
    let mut world = World::federated(&[local, guarded()]);
    assert_eq!(world.answers("shop", 1), [11]);
    assert_eq!(
        (&*world.attempts[0].1.authority, &world.attempts[1].1),
        ("orders", &get("a.example"))
    );
    assert_eq!(world.send(0, get("beta")).status, 503);
}

#[test]
fn a_request_crosses_only_one_border() {
    let mut world = World::federated(&[orders(&[1]), orders(&[11])]);
    world.closed = vec![1, 11];
    assert!(world.send(0, get("orders")).status >= 500);
    let has_reached = |port| world.attempts.iter().any(|(target, _)| target.address.port() == port);
    assert!(has_reached(11) && !has_reached(MESH_PORTS));
}

#[test]
fn what_a_region_has_learned_is_not_passed_on() {
    let mut world = World::new(&[json!({}), json!({}), orders(&[21])]);
    world.add_region(1, "far", &[2]);
    world.add_region(0, "near", &[1]);
    world.run(3_000);
    assert_eq!([0, 1].map(|node| world.send(node, get("orders")).status), [404, 200]);
}

#[test]
fn a_local_retry_after_a_remote_attempt_has_the_original_head() {
    let mut world = World::federated(&[orders(&[1, 2]), orders(&[11])]);
    kill(&mut world, &[2]);
    world.closed.push(MESH_PORTS + 1);
    assert_eq!(world.answers("orders.mesh", 50), [1; 50]);
    let (local, remote): (Vec<_>, Vec<_>) =
        world.attempts.iter().partition(|it| it.0.address.port() == 1);
    assert!(local.iter().all(|(_, head)| *head == get("orders.mesh")));
    assert_eq!(remote.len(), 1);
}

#[test]
fn a_failed_address_is_avoided_until_it_answers_a_poll() {
    let mut world = World::new(&[json!({}), orders(&[11]), orders(&[12])]);
    world.add_region(0, "west", &[1, 2]);
    world.closed.push(MESH_PORTS + 1);
    assert_eq!(world.answers("orders", 20), [12; 20]);
    world.run(10_000);
    assert_eq!(world.answers("orders", 20), [12; 20]);
    assert_eq!(world.remote().requests, 41);
    world.closed.clear();
    world.run(1_300);
    assert_share(&world.answers("orders", 2_000), 11, 50);
}
