//! What containers share with the store: its memory and its log; and with the mesh: its services.

use base::codec::Writer;
use bytes::Bytes;
use kv::command::Command;
use serde_json::{Value, json};

use super::{ask, call, get, program, run, server, succeed};
use crate::settings::RESP_PORT;
use crate::tests::world::World;

const MIB: usize = 1 << 20;

fn capacity(world: &World) -> usize {
    world.node.kv().unwrap().machine().memory_max_bytes()
}

fn execute(world: &mut World, words: &[&[u8]]) {
    world.node.execute(words.iter().copied().map(Bytes::copy_from_slice).collect(), world.now());
    (0..5).for_each(|_| world.step());
}

/// Offers more values than the store takes, and returns how many MiB it has.
fn fill(world: &mut World) -> usize {
    for number in 0..2 * capacity(world) / MIB + 4 {
        execute(world, &[b"SET", format!("k{number}").as_bytes(), &vec![b'v'; MIB / 2]]);
        (0..100).for_each(|_| world.step());
    }
    world.node.kv().unwrap().machine().memory_bytes() / MIB
}

fn problem(world: &mut World) -> Value {
    get(world, "/v1/containers/web/status")["containers"][0]["problem"].take()
}

#[test]
fn a_cluster_without_images_spends_nothing_on_containers() {
    let mut world = World::with_containers();
    let applied = world.node.kv().unwrap().applied();
    world.pass_ms(3_000);
    assert_eq!(world.node.kv().unwrap().applied(), applied);
    let status = get(&mut world, "/v1/schedule");
    assert_eq!([&status["borrowed_bytes"], &status["lease_left_ms"]], [0, 0]);
}

#[test]
fn data_and_replicas_get_what_the_other_leaves() {
    let mut world = World::with_containers();
    let (whole, full) = (capacity(&world), fill(&mut world));
    run(&mut world, "web", &server(200, "v1"), json!({ "resources": { "memory_bytes": 6 * MIB } }));
    assert_eq!(problem(&mut world), "no node has room: 1 lacks memory");

    // What is left lies all over the store's memory.
    for number in (0..2 * full + 4).filter(|number| number % 4 > 0) {
        execute(&mut world, &[b"DEL", format!("k{number}").as_bytes()]);
    }
    world.pass_ms(1_000);
    assert_eq!(ask(&mut world, "web", 1), ["v1"]);
    assert_eq!((capacity(&world), fill(&mut world)), (whole - 6 * MIB, full - 6));

    world.restart();
    world.pass_ms(10_000);
    assert_eq!(ask(&mut world, "web", 1), ["v1"]);
    assert_eq!(capacity(&world), whole - 6 * MIB);

    succeed(&mut world, "DELETE", "/v1/containers/web", b"");
    world.pass_ms(1_000);
    assert_eq!(get(&mut world, "/v1/schedule")["borrowed_bytes"], 0);
    assert_eq!((capacity(&world), fill(&mut world)), (whole, full));
}

/// Node 1 is cut off with the only replica, and the others fill the store. Overwrites shorten their logs.
fn catch_up(binary: &[u8], settings: Value, overwrites: usize) -> World {
    let mut world = World::with_three_nodes();
    succeed(&mut world, "PUT", "/v1/images/web", binary);
    world.pass_ms(500);
    for node in [3, 4] {
        succeed(&mut world, "PUT", &format!("/v1/schedule/nodes/{node}/drain"), b"");
    }
    run(&mut world, "web", binary, settings);
    world.pass_ms(1_000);
    assert_eq!(get(&mut world, "/v1/schedule")["replicas"].as_array().unwrap().len(), 1);
    let left = capacity(&world);

    world.is_cut_off = true;
    world.pass_ms(14_000);
    for number in (0..28).cycle().take(28 + overwrites) {
        let words = vec!["SET".into(), format!("k{number}").into(), vec![b'v'; MIB / 2].into()];
        let now = world.now();
        world.node_mut(3).execute(words, now);
        (0..100).for_each(|_| world.step());
    }
    let ahead = world.node_mut(3).kv().unwrap();
    let applied = ahead.applied();
    assert!(ahead.machine().memory_bytes() > left);

    world.is_cut_off = false;
    world.pass_ms(8_000);
    assert!(world.node.kv().unwrap().applied() >= applied, "{overwrites} overwrites");
    assert_eq!(get(&mut world, "/v1/schedule")["replicas"], json!([]));
    world
}

#[test]
fn a_replica_that_keeps_running_gives_way_to_the_data_that_its_node_has_missed() {
    let resources = json!({ "memory_bytes": 9 * MIB });
    let settings = json!({ "without_majority": "keep_running", "resources": resources });
    // The node gets entries, or a snapshot.
    for (overwrites, lost) in [(0, "node"), (40, "lease")] {
        let world = catch_up(&server(200, "v1"), settings.clone(), overwrites);
        let reason = format!("it lost its {lost}, and the data needs its memory");
        assert!(world.node.log().lines().any(|it| it.text.contains(&reason)));
    }
}

#[test]
fn large_code_gives_way_to_a_snapshot() {
    catch_up(&super::limits::large_program(), json!({ "resources": { "cpu_millis": 1 } }), 40);
}

#[test]
fn replicas_leave_some_memory_to_an_empty_store() {
    let mut world = World::with_containers();
    let most = capacity(&world) - 4 * MIB;
    for (bytes, fits) in [(1 << 31, false), (most + 64, false), (most, true)] {
        let resources = json!({ "resources": { "memory_bytes": bytes } });
        run(&mut world, "web", &server(200, "v1"), resources);
        assert_eq!(problem(&mut world).is_null(), fits, "{bytes}");
        succeed(&mut world, "DELETE", "/v1/containers/web", b"");
    }
}

#[test]
fn a_disk_without_a_partition_says_how_to_get_one() {
    let (status, text) = call(&mut World::start(), "PUT", "/v1/images/a", &server(200, "v1"));
    assert!(status == 507 && text.contains("--disk-size"), "{status} {text}");
}

#[test]
fn a_service_with_settings_outlives_its_container() {
    let mut world = World::with_containers();
    succeed(&mut world, "PUT", "/v1/mesh/services/web", br#"{"balancing":"round_robin"}"#);
    run(&mut world, "web", &server(200, "v1"), json!({}));
    succeed(&mut world, "DELETE", "/v1/containers/web", b"");
    world.pass_ms(1_000);
    assert!(ask(&mut world, "web", 1)[0].contains("No instance"));
}

#[test]
fn a_replica_says_that_the_mesh_is_full_and_registers_when_there_is_room() {
    let mut world = World::with_containers();
    let services = (0..base::limits::MESH_SERVICES_MAX).map(|it| (format!("s{it}"), json!({})));
    let manifest = json!({ "services": services.collect::<serde_json::Map<_, _>>() });
    succeed(&mut world, "PUT", "/v1/mesh/config", manifest.to_string().as_bytes());
    run(&mut world, "web", &server(200, "v1"), json!({}));
    world.pass_ms(6_000);
    assert_eq!(super::log(&mut world, "web").matches("cannot reach this replica").count(), 1);
    succeed(&mut world, "DELETE", "/v1/mesh/services/s0", b"");
    world.pass_ms(6_000);
    assert_eq!(ask(&mut world, "web", 1), ["v1"]);
}

/// As if a former owner's write had been delayed.
fn write_as(world: &mut World, node: u16, epoch: u64, key: &str) -> bool {
    let words = ["SET", key, "late"].map(|word| Bytes::copy_from_slice(word.as_bytes()));
    let Ok(Command::Write(write)) = Command::parse(&words) else { panic!("it is a write") };
    let mut command = Vec::new();
    Writer::new(&mut command).u8(0xff).u16(node).u64(epoch);
    write.encode(&mut command);
    let (definition, ticket) = (&containers_service::DEFINITION, service::Ticket(u64::MAX));
    world.node.propose_for(definition, ticket, command.into(), world.now());
    let redis = world.connect_many(RESP_PORT, 1)[0];
    world.send(redis, &format!("GET {key}\r\n")).contains("late")
}

#[test]
fn only_the_current_epoch_writes() {
    let mut world = World::with_containers();
    let idle = program(
        r#"(func (export "_start") (drop (call $accept (i32.const 3) (i32.const 0) (i32.const 12))))"#,
    );
    run(&mut world, "web", &idle, json!({}));
    assert!(write_as(&mut world, 1, 1, "owner"));
    assert!(!write_as(&mut world, 2, 1, "other-node") && !write_as(&mut world, 1, 2, "future"));
    world.restart();
    world.pass_ms(2_000);
    assert!(!write_as(&mut world, 1, 1, "former") && write_as(&mut world, 1, 2, "next"));
}
