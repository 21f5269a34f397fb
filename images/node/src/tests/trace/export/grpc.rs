//! OTLP over gRPC, and the end of silent connections to the same port.

use std::collections::{BTreeMap, BTreeSet};

use base::limits::{CONNECTIONS_SMALL_NODE_MAX, TRACE_IMPORT_MAX_BYTES as MOST};
use bytes::{Buf, Bytes};
use http1::{Fields, RequestHead};
use http2::{Body, Connection, ErrorCode, Event, StreamId};
use net::host::ConnectionId;

use super::rig::{RESET, Rig, gzip, opaque, spans};
use crate::settings::HTTP_PORT;
use crate::tests::world::{World, statuses};

const TRACES: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
const LOGS: &str = "/opentelemetry.proto.collector.logs.v1.LogsService/Export";

struct Client {
    rig: Rig,
    socket: ConnectionId,
    connection: Connection,
    unsent: BTreeMap<StreamId, Bytes>,
    trailers: BTreeMap<StreamId, Fields>,
}

impl Client {
    fn connect(settings: &str) -> Client {
        let (mut rig, mut connection) = (Rig::start(settings), Connection::client());
        let (socket, (unsent, trailers)) = (rig.world.connect(), Default::default());
        // The preface may be split.
        rig.world.send_bytes(&[socket], &connection.output()[..7]);
        connection.advance_output(7);
        Client { rig, socket, connection, unsent, trailers }
    }

    fn begin(&mut self, path: &str, metadata: &[(&str, &str)], body: Vec<u8>) -> StreamId {
        let mut head = RequestHead {
            method: "POST".into(),
            target: path.into(),
            authority: "node".into(),
            ..Default::default()
        };
        head.fields.add("content-type", b"application/grpc");
        metadata.iter().for_each(|(name, value)| head.fields.add(name, value.as_bytes()));
        let stream = self.connection.send_request(&head, None, Body::Follows).unwrap();
        self.unsent.insert(stream, body.into());
        stream
    }

    fn step(&mut self) {
        let (connection, world) = (&mut self.connection, &mut self.rig.world);
        self.unsent.retain(|stream, body| {
            body.advance(connection.send_data(*stream, body));
            if body.is_empty() {
                connection.send_end(*stream, &Fields::default());
            }
            !body.is_empty()
        });
        connection.advance_output(world.machine.send(self.socket, connection.output()));
        let now = world.now();
        world.machine.receive(self.socket, |bytes| connection.receive(bytes, now));
        while let Some(event) = connection.poll_event() {
            match event {
                Event::Response { stream, head, is_end: true, .. } => {
                    _ = self.trailers.insert(stream, head.fields)
                }
                Event::Readable(stream) => {
                    assert!(matches!(connection.data(stream), [] | [0, 0, 0, 0, 0]));
                    connection.consume(stream, 5);
                    self.trailers.extend(connection.take_end(stream).map(|end| (stream, end)));
                }
                Event::Failed(_) | Event::Reset { .. } => panic!("{event:?}"),
                _ => {}
            }
        }
        self.rig.pass_ms(1);
    }

    fn status(&mut self, stream: StreamId, millis: usize) -> Option<u8> {
        (0..millis).find_map(|_| {
            self.step();
            service::parse(self.trailers.get(&stream)?.get("grpc-status")?)
        })
    }

    fn call(&mut self, path: &str, metadata: &[(&str, &str)], body: Vec<u8>) -> u8 {
        let stream = self.begin(path, metadata, body);
        self.status(stream, 6_000).expect("the call ends")
    }
}

fn message(flag: u8, content: &[u8]) -> Vec<u8> {
    [&[flag][..], &(content.len() as u32).to_be_bytes(), content].concat()
}

#[test]
fn calls_end_with_the_status_that_grpc_prescribes() {
    let (mut client, (_, batch)) =
        (Client::connect("coterie.otlp_compression=none"), spans(512, 300));
    let cases = [
        (TRACES, "gzip", message(0, &batch), 0),
        (TRACES, "gzip", message(1, &gzip(&batch)), 0),
        (LOGS, "identity", message(0, &[]), 0),
        (LOGS, "identity", message(0, &opaque(MOST)), 0),
        (LOGS, "identity", message(0, &opaque(MOST + 1)), 8),
        (LOGS, "identity", vec![0, 255, 255, 255, 255], 8),
        (TRACES, "identity", message(0, &batch[1..]), 3),
        (TRACES, "zstd", message(1, &batch), 12),
        ("/v1/traces", "identity", message(0, &batch), 12),
        (TRACES, "gzip", message(2, &batch), 13),
        (TRACES, "identity", message(0, &batch).repeat(2), 13),
        (TRACES, "identity", message(0, &batch)[..50_000].into(), 13),
        (TRACES, "identity", Vec::new(), 13),
    ];
    for (index, (path, coding, body, status)) in cases.into_iter().enumerate() {
        assert_eq!(client.call(path, &[("grpc-encoding", coding)], body), status, "{index}");
    }
    assert_eq!(client.rig.copies(&batch), 2);
    client.rig.usual[0] = RESET.into();
    assert_eq!(client.call(TRACES, &[], message(0, &batch)), 14);
}

#[test]
fn every_damaged_message_gets_a_status_and_leaves_nothing_behind() {
    let (mut client, (_, batch), mut prng) = (Client::connect(""), spans(2, 3), base::Prng::new(1));
    let intact = [message(0, &batch), message(1, &gzip(&batch))];
    let statuses = (0..400).map(|round| {
        let mut body = intact[round % 2].clone();
        let index = prng.below(if round % 3 == 0 { 5 } else { body.len() as u64 }) as usize;
        body[index] ^= 1 << prng.below(8);
        body.truncate(prng.below(8 * body.len() as u64) as usize);
        client.call(TRACES, &[("grpc-encoding", "gzip")], body)
    });
    assert_eq!(statuses.collect::<BTreeSet<_>>(), [0, 3, 8, 13].into());
    assert_eq!(client.rig.world.metric("coterie_otlp_queued_bytes"), 0);
}

#[test]
fn calls_need_the_token_like_other_requests() {
    let hash = crypto::Digest::of(b"secret");
    let mut client = Client::connect(&format!("coterie.http=token coterie.token_sha256={hash}"));
    for (field, status) in [
        (("user-agent", "sdk"), 16),
        (("authorization", "Bearer guess"), 16),
        (("origin", "http://other"), 7),
        (("authorization", "Bearer secret"), 0),
    ] {
        assert_eq!(client.call(LOGS, &[field], message(0, &opaque(9))), status);
    }
    assert_eq!(client.rig.copies(&opaque(9)), 1);
}

#[test]
fn calls_that_are_held_back_block_no_other_and_end_with_their_client() {
    let mut client = Client::connect("coterie.otlp_compression=none");
    client.rig.usual[2].clear();
    let held = [(); 31].map(|()| client.begin(LOGS, &[], message(0, &opaque(200_000))));
    assert_eq!(client.status(held[0], 1_000), None);
    let other = client.begin(TRACES, &[], message(0, &opaque(200_000)));
    assert!(!client.connection.can_open());
    assert_eq!(client.status(other, 500), Some(0));
    held[1..].iter().for_each(|stream| client.connection.reset(*stream, ErrorCode::CANCEL));
    assert_eq!(client.status(held[0], 100), None);
    assert!((200_000..210_000).contains(&client.rig.world.metric("coterie_otlp_queued_bytes")));
    client.rig.world.machine.close(client.socket);
    assert_eq!(client.rig.world.metric("coterie_otlp_queued_bytes"), 0);
    assert!(client.rig.world.is_closed(client.socket));
}

#[test]
fn a_request_that_stalls_or_trickles_ends_but_a_long_poll_does_not() {
    let mut world = World::start();
    let all @ [head, body, idle, poll] = [(); 4].map(|()| world.connect());
    world.send(head, "GET / HTTP/1.1\r\nA: ");
    world.send(body, "PUT /v1/kv/a HTTP/1.1\r\nContent-Length: 2\r\n\r\n1");
    world.pass_ms(58_000);
    assert_eq!(world.send(head, "a"), "");
    world.redis("SET a 1");
    let version = world.json("/v1/raft/status")["commit_index"].clone();
    assert_eq!(world.send(poll, &format!("GET /v1/kv/a?wait={version} HTTP/1.1\r\n\r\n")), "");
    world.pass_ms(7_000);
    assert_eq!(statuses(&world.send_all(&all, "").concat()), ["408"; 2]);
    assert_eq!(all.map(|id| world.is_closed(id)), [true, true, false, false]);
    world.connect_many(HTTP_PORT, CONNECTIONS_SMALL_NODE_MAX + 10);
    world.pass_ms(5_000);
    assert_eq!([idle, poll].map(|id| world.is_closed(id)), [true, false], "others need the room");
    world.machine.send(poll, b"GET");
    world.machine.close(poll);
    world.pass_ms(10);
    assert!(world.is_closed(poll), "unread bytes do not hide that the client has left");
}
