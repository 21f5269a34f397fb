//! What the clients of Sentinel are told, and when they are sent away.

use super::world::World;
use crate::RESP_PORT;

/// Three nodes, of which node 1 leads.
pub(super) fn led_by_first() -> World {
    let mut world = World::with_three_nodes();
    transfer(&mut world, 1);
    world
}

fn transfer(world: &mut World, to: u16) {
    let now = world.now();
    let leader = world.node.raft().and_then(raft::RaftNode::leader).unwrap().get();
    world.node_mut(leader).handle_console(format!("raft transfer {to}\r").as_bytes(), now);
    world.pass_ms(500);
    assert!(world.node_mut(to).raft().unwrap().is_leader());
}

#[test]
fn a_primary_that_is_replaced_tells_its_listeners_and_closes_the_other_connections() {
    let mut world = led_by_first();
    let [listener, client] = world.connect_many(RESP_PORT, 2)[..] else { unreachable!() };
    let address = world.send(listener, "SENTINEL get-master-addr-by-name coterie\r\n");
    assert_eq!(address, "*2\r\n$9\r\n10.77.0.1\r\n$4\r\n6379\r\n");
    world.send(listener, "SUBSCRIBE +switch-master +slave\r\n");
    assert!(world.send(client, "ROLE\r\n").starts_with("*3\r\n$6\r\nmaster\r\n"));
    assert!(
        world.send(client, "PUBLISH +switch-master x\r\n").starts_with("-ERR only the cluster")
    );
    world.send(client, "EVAL \"redis.call('publish', '+switch-master', 'x')\" 0\r\n");
    assert_eq!(world.send(listener, ""), "", "no client can forge an announcement");

    transfer(&mut world, 3);
    let heard = world.send(listener, "");
    assert!(heard.contains("coterie 10.77.0.1 6379 10.77.0.3 6379"), "{heard}");
    assert!(heard.contains("slave 10.77.0.1:6379 10.77.0.1 6379 @ coterie 10.77.0.3"), "{heard}");
    assert!(world.redis("ROLE").starts_with("*5\r\n$5\r\nslave\r\n$9\r\n10.77.0.3\r\n"));
    assert_eq!([listener, client].map(|it| world.is_closed(it)), [false, true]);
}

#[test]
fn connections_stay_unless_some_node_is_asked_for_the_primary() {
    let mut world = led_by_first();
    let client = world.connect_many(RESP_PORT, 1)[0];
    world.send(client, "PING\r\n");
    transfer(&mut world, 3);
    transfer(&mut world, 1);
    assert_eq!(world.send(client, "PING\r\n"), "+PONG\r\n");

    let now = world.now();
    world.node_mut(4).execute(vec!["sentinel".into(), "masters".into()], now);
    world.pass_ms(10);
    transfer(&mut world, 3);
    assert!(world.is_closed(client));
}

#[test]
fn a_primary_that_is_cut_off_names_nobody_and_sends_its_clients_away() {
    let mut world = led_by_first();
    let early = world.connect_many(RESP_PORT, 1)[0];
    world.send(early, "SENTINEL masters\r\n");
    world.is_cut_off = true;
    world.pass_ms(1_000);
    assert!(world.is_closed(early));
    assert_eq!(world.redis("SENTINEL get-master-addr-by-name coterie"), "*-1\r\n");
    assert!(world.redis("ROLE").contains("slave"));

    // A client that has missed the announcement comes back to this node.
    for command in ["GET a\r\n", "INCR a\r\n"] {
        let late = world.connect_many(RESP_PORT, 1)[0];
        world.send(late, command);
        world.pass_ms(3_000);
        let reply = world.send(late, "");
        assert!(reply.starts_with("-READONLY") && world.is_closed(late), "{command}: {reply}");
    }
}
