//! `PUBLISH` and `PUBSUB` count the subscribers of all nodes.

use bytes::Bytes;
use kv::service::ClientId;

use super::sentinel::led_by_first;
use super::world::World;
use crate::RESP_PORT;

/// Gives a command to a new client of another node, whose replies nobody reads.
fn tell(world: &mut World, node: u16, client: u64, line: &'static str) {
    let (client, now) = (ClientId(client), world.now());
    let serving = world.node_mut(node).serving();
    serving.kv.open(client, "10.0.2.2:40000".parse().unwrap(), now);
    let words = line.split(' ').map(Bytes::from).collect();
    serving.kv.handle_words(client, words, &mut serving.coordinator, now).unwrap();
}

/// The replies of node 1, without the lengths of their strings.
fn ask(world: &mut World, commands: &str) -> String {
    let replies = world.redis(commands);
    world.node.check_invariants();
    Vec::from_iter(replies.lines().filter(|it| !it.starts_with('$'))).join(" ")
}

fn with_subscribers() -> World {
    let mut world = led_by_first();
    let own = world.connect_many(RESP_PORT, 1)[0];
    world.send(own, "SUBSCRIBE a\r\n");
    tell(&mut world, 3, 1, "subscribe a b");
    tell(&mut world, 3, 2, "psubscribe a*");
    tell(&mut world, 4, 1, "subscribe a");
    tell(&mut world, 4, 2, "psubscribe a* c*");
    world
}

#[test]
fn commands_describe_the_cluster() {
    let mut world = with_subscribers();
    for (commands, expected) in [
        ("PUBLISH a x", ":5"),
        ("PUBSUB NUMSUB a b c", "*6 a :3 b :1 c :0"),
        ("PUBSUB CHANNELS", "*2 a b"),
        ("PUBSUB CHANNELS b*", "*1 b"),
        ("PUBSUB NUMPAT", ":2"),
        (
            "PUBLISH b x\r\nINCR n\r\nPUBLISH d x\r\nPUBSUB NUMPAT\r\nPUBSUB NUMPAT",
            ":1 :1 :0 :2 :2",
        ),
        (
            "MULTI\r\nINCR n\r\nPUBLISH a x\r\nPUBLISH c x\r\nEXEC",
            "+OK +QUEUED +QUEUED +QUEUED *3 :2 :5 :1",
        ),
    ] {
        assert_eq!(ask(&mut world, commands), expected, "{commands}");
    }
}

#[test]
fn a_long_pipeline_is_counted_in_order() {
    let mut world = with_subscribers();
    let replies = ask(&mut world, &["PUBLISH b x\r\nPUBLISH d x"; 1_500].join("\r\n"));
    assert_eq!(replies, [":1 :0"; 1_500].join(" "));
}

#[test]
fn a_dead_node_stops_counting_and_is_only_awaited_once() {
    let mut world = with_subscribers();
    world.kill(4);
    let client = world.connect_many(RESP_PORT, 1)[0];
    let mut replies = world.send(client, "MULTI\r\nPUBLISH a x\r\nEXEC\r\nPUBSUB NUMSUB a\r\n");
    world.pass_ms(1_000);
    replies += &world.send(client, "");
    assert_eq!(replies, "+OK\r\n+QUEUED\r\n*1\r\n:3\r\n*2\r\n$1\r\na\r\n:2\r\n");
    assert_eq!(ask(&mut world, "PUBLISH a x\r\nPUBSUB NUMPAT"), ":3 :1");
}

#[test]
fn the_ids_of_clients_name_their_node_and_its_start() {
    let mut world = World::start();
    let id = |world: &mut World| ask(world, "CLIENT ID")[1..].parse::<u64>().unwrap();
    let before = id(&mut world);
    world.restart();
    let after = id(&mut world);
    assert!(after >> 32 != before >> 32 && after >> 44 == 1);
}
