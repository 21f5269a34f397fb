//! No client and no container keeps connections from the others.

use ::telemetry::Label;
use service::{Carrier, LocalStreams, Stream, StreamId, Ticket};

use super::migration::{echo, open};
use super::telemetry::tunnel;
use super::*;

const CONNECT: &str = "CONNECT web:1 HTTP/1.1\r\nHost: web\r\n\r\nhello";

fn connections(world: &mut World) -> Value {
    world.pass_ms(200);
    get(world, "/v1/schedule")["connections"].take()
}

#[test]
fn clients_that_never_close_hold_no_stream_that_the_program_has_closed() {
    let world = &mut World::with_containers();
    run(world, "web", &server(200, "v1"), json!({}));
    // That is more than it has streams.
    let clients = world.connect_many(mesh::MESH_PORT, 90);
    assert_eq!(world.send_all(&clients, CONNECT).concat().matches("v1").count(), 90);
    for three in clients.chunks(3) {
        world.machine.close(three[0]);
        world.machine.abort(three[1]);
        world.machine.send(three[2], b"more");
    }
    assert_eq!(connections(world), 0);
}

#[test]
fn a_program_learns_that_a_client_has_left_and_serves_the_next() {
    let world = &mut World::with_containers();
    run(world, "web", &echo("", ""), json!({}));
    for leave in [net::host::HostStack::close, net::host::HostStack::abort] {
        // One is served, some wait in its backlog, and the others for room there.
        let clients = world.connect_many(mesh::MESH_PORT, 90);
        world.send_all(&clients, CONNECT);
        assert_eq!(connections(world), 90);
        clients.into_iter().for_each(|client| leave(&mut world.machine, client));
        assert_eq!(connections(world), 0);
    }
    let client = tunnel(world, "web");
    assert_eq!(world.send(client, "next"), "next");
}

#[test]
fn a_container_that_opens_all_that_it_can_leaves_connections_to_others() {
    let world = &mut World::with_containers();
    let small = json!({ "resources": { "memory_bytes": 200_000 } });
    run(world, "inner", &echo("", ""), small.clone());
    let greedy = echo(&open(107, 9, false).repeat(64), "");
    run(
        world,
        "greedy",
        &greedy,
        json!({ "replicas": 4, "resources": { "memory_bytes": 2 << 20 } }),
    );
    world.pass_ms(1_000);
    // Each has an end at both programs.
    let opened = connections(world).as_u64().unwrap() / 2;
    assert!((128..256).contains(&opened), "{opened}");
    assert!(world.metric(r#"coterie_exhausted_total{resource="container_calls"}"#) > 0);
    run(world, "web", &server(200, "v1"), small);
    assert_eq!(ask(world, "web", 20), ["v1"; 20]);
    succeed(world, "DELETE", "/v1/containers/greedy", b"");
    world.pass_ms(500);
    assert_eq!(connections(world), 0);
}

#[test]
fn busy_clients_take_turns_at_a_server_that_keeps_one_connection_alive() {
    let world = &mut World::with_containers();
    let serial = program(
        r#"(data (i32.const 100) "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n!")
        (func (export "_start") (local $fd i32) (loop $next
            (drop (call $accept (i32.const 3) (i32.const 0) (i32.const 12)))
            (local.set $fd (i32.load (i32.const 12)))
            (loop $more (if (call $read (local.get $fd)) (then
                (call $write (local.get $fd) (i32.const 100) (i32.const 39)) (br $more))))
            (drop (call $close (local.get $fd)))
            (br $next)))"#,
    );
    run(world, "web", &serial, json!({}));
    // One is served, some wait in its backlog, and the others for room there.
    let clients = world.connect_many(mesh::MESH_PORT, 50);
    let mut requests = [0; 50];
    for _ in 0..300 {
        for (client, count) in clients.iter().zip(&mut requests) {
            let mut is_answered = *count == 0;
            world.machine.receive(*client, |bytes| {
                is_answered |= bytes.ends_with(b"!");
                bytes.len()
            });
            if is_answered {
                world
                    .machine
                    .send(*client, b"POST / HTTP/1.1\r\nHost: web\r\nContent-Length: 0\r\n\r\n");
                *count += 1;
            }
        }
        world.pass_ms(3);
    }
    assert!(requests.iter().all(|count| *count > 4), "{requests:?}");
}

fn open_locally(all: &mut LocalStreams, replica: u8) -> StreamId {
    let parties =
        [0, replica].map(|last| (&containers_service::DEFINITION, ([240, 0, 0, last], 1).into()));
    let id = all.open(parties, |_| Ticket(0));
    all.accept(id);
    id
}

#[test]
fn a_replica_that_reads_nothing_leaves_a_large_buffer_to_others() {
    let all = &mut LocalStreams::default();
    let mut fill =
        |replica| Stream::new(open_locally(all, replica), Carrier::Local(all)).send(&[0; 10_000]);
    let sizes: Vec<_> = (0..700).map(|_| fill(1)).collect();
    assert_eq!([sizes[31], sizes[32], sizes[699], fill(2), fill(2)], [8_192, 512, 512, 8_192, 512]);
}

#[test]
fn a_connection_with_several_requests_has_the_label_of_none() {
    let all = &mut LocalStreams::default();
    let mut stream = Stream::new(open_locally(all, 1), Carrier::Local(all));
    let (span, over, shared) =
        (&Label::decode(&[1; 41]).unwrap(), &Label::Answered, &Label::Shared);
    for (added, label) in [(span, span), (span, shared), (over, shared), (over, over), (span, span)]
    {
        stream.add_label(added.clone());
        assert_eq!(stream.label(), Some(label));
    }
}
