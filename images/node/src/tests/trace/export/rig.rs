//! A node between a collector and applications.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Buf, Bytes};
use net::host::{ConnectionId, Event};
use net::http::{BodyRule, Compressor, Decompressor, Parser};
use serde_json::{Value, json};
use trace::otlp::Signal;

use crate::tests::world::{Answer, COLLECTOR_PORT, World};

pub(super) const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
/// Stands for resetting the connection.
pub(super) const RESET: &str = "reset";
pub(super) const PROTOBUF: &str = "Content-Type: application/x-protobuf";

/// A request that the collector has got.
pub(super) struct Received {
    pub(super) time_ms: usize,
    pub(super) plain: Vec<u8>,
    pub(super) wire_bytes: usize,
}

pub(super) struct Rig {
    pub(super) world: World,
    /// By signal: the next responses of the collector, the one after those, and its requests.
    pub(super) responses: [VecDeque<String>; 3],
    pub(super) usual: [String; 3],
    pub(super) received: [Vec<Received>; 3],
    connections: BTreeMap<ConnectionId, Parser>,
    /// What each application has yet to send, and what it has received.
    senders: BTreeMap<ConnectionId, (Bytes, Vec<u8>)>,
}

impl Rig {
    pub(super) fn of(world: World) -> Rig {
        let (responses, received, connections, senders) = Default::default();
        Rig { world, responses, usual: [OK; 3].map(String::from), received, connections, senders }
    }

    pub(super) fn settings(more: &str) -> String {
        format!("coterie.otlp=http://10.77.0.2:{COLLECTOR_PORT}/otlp {more}")
    }

    /// A node that has exported the span of its election.
    pub(super) fn start(settings: &str) -> Rig {
        let mut rig = Rig::of(World::with(&Rig::settings(settings)));
        rig.pass_ms(1_500);
        rig.received = Default::default();
        rig
    }

    pub(super) fn pass_ms(&mut self, millis: usize) {
        for _ in 0..millis {
            self.world.step();
            self.collect();
            for (id, (unsent, response)) in &mut self.senders {
                unsent.advance(self.world.machine.send(*id, unsent));
                self.world.machine.receive(*id, |bytes| {
                    response.extend_from_slice(bytes);
                    bytes.len()
                });
            }
        }
    }

    fn collect(&mut self) {
        let (time_ms, machine) = (self.world.now().as_millis() as usize, &mut self.world.machine);
        while let Some(event) = machine.poll_event() {
            if let Event::Accepted(id, _) = event {
                let parser =
                    Parser::new(|_| Some(BodyRule { max_bytes: 1 << 30, is_in_parts: false }));
                self.connections.insert(id, parser);
            }
        }
        for (id, parser) in &mut self.connections {
            let mut parsed = (0, None);
            machine.receive(*id, |bytes| {
                parsed = parser.receive(bytes).unwrap();
                parsed.0
            });
            let Some(request) = parsed.1 else { continue };
            let is_path = |signal: &Signal| request.path == format!("/otlp/v1/{}", signal.name());
            let signal = Signal::ALL.iter().position(is_path).unwrap();
            let plain = match request.field("content-encoding") {
                Some(coding) => decompress(&coding, &request.content),
                None => request.content.to_vec(),
            };
            self.received[signal].push(Received {
                time_ms,
                plain,
                wire_bytes: request.content.len(),
            });
            match self.responses[signal].pop_front().as_ref().unwrap_or(&self.usual[signal]) {
                response if response == RESET => machine.abort(*id),
                response => _ = machine.send(*id, response.as_bytes()),
            }
        }
    }

    /// Starts to send bytes on a new connection.
    pub(super) fn begin(&mut self, bytes: Vec<u8>) -> ConnectionId {
        let id = self.world.start_connecting(crate::settings::HTTP_PORT, 1)[0];
        self.senders.insert(id, (bytes.into(), Vec::new()));
        id
    }

    pub(super) fn answer(&self, id: ConnectionId) -> Option<Answer> {
        let response = &self.senders[&id].1;
        (!response.is_empty()).then(|| Answer::of(&String::from_utf8_lossy(response)))
    }

    pub(super) fn wait(&mut self, id: ConnectionId, millis: usize) -> Answer {
        let has_begun = (0..millis).any(|_| {
            self.pass_ms(1);
            !self.senders[&id].1.is_empty()
        });
        assert!(has_begun, "no response within {millis} ms");
        self.pass_ms(5);
        self.answer(id).unwrap()
    }

    pub(super) fn post(&mut self, signal: &str, fields: &str, body: &[u8]) -> Answer {
        let id = self.begin(request(signal, fields, body));
        self.wait(id, 7_000)
    }

    /// How often the collector has got exactly this batch.
    pub(super) fn copies(&self, batch: &[u8]) -> usize {
        self.received.iter().flatten().filter(|it| it.plain == batch).count()
    }

    pub(super) fn counts(&mut self, column: &str) -> [Value; 3] {
        let page = self.world.json("/v1/tracing/export");
        [0, 1, 2].map(|signal| page["signals"][signal][column].clone())
    }
}

pub(super) fn request(signal: &str, fields: &str, body: &[u8]) -> Vec<u8> {
    let head =
        format!("POST /v1/{signal} HTTP/1.1\r\n{fields}\r\nContent-Length: {}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}

pub(super) fn status(code: u16, fields: &str) -> String {
    format!("HTTP/1.1 {code} No\r\n{fields}Content-Length: 0\r\n\r\n")
}

/// A batch of spans whose names have so many bytes, as JSON and as protobuf.
pub(super) fn spans(count: usize, bytes: usize) -> (Vec<u8>, Vec<u8>) {
    let span = |id| {
        let name = "x".repeat(bytes);
        json!({"traceId": format!("{id:032}"), "spanId": format!("{id:016}"), "name": name})
    };
    let spans: Vec<_> = (1..=count).map(span).collect();
    let json =
        json!({"resourceSpans": [{"resource": {}, "scopeSpans": [{"spans": spans}]}]}).to_string();
    (json.clone().into(), trace::otlp::from_json(json.as_bytes()).unwrap())
}

/// A batch of any signal with exactly this size, which is a field of a future version.
pub(super) fn opaque(bytes: usize) -> Vec<u8> {
    let length = [0, 7, 14, 21].map(|shift| ((bytes - 6) >> shift) as u8 | 0x80);
    [&[0x7a][..], &length, &vec![0; bytes - 5]].concat()
}

pub(super) fn gzip(plain: &[u8]) -> Vec<u8> {
    let (mut compressor, mut body) = (Compressor::default(), Vec::new());
    let write = &mut |bytes: &[u8]| body.extend_from_slice(bytes);
    compressor.begin(write);
    compressor.add(plain, write);
    compressor.finish(write);
    body
}

fn decompress(coding: &str, mut body: &[u8]) -> Vec<u8> {
    let mut decompressor = Decompressor::new(coding.as_bytes()).unwrap();
    let (mut plain, mut output) = (Vec::new(), [0; 16_384]);
    while !body.is_empty() {
        let written = decompressor.read(&mut body, &mut output).unwrap();
        plain.extend_from_slice(&output[..written]);
    }
    assert!(decompressor.is_complete());
    plain
}
