//! A client of etcd's port that sends anything, to an owner that answers in every way; and the JSON of
//! etcd's messages.

use base::{Instant, Prng};
use etcdapi::METHODS;
use grpc::{CallId, Code, Connection, Event, Status};
use protobuf::{FromJson, Message};

use crate::input::Input;

/// The first byte chooses the kind of the message.
pub(super) fn json(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let choice = usize::from(input.u8());
    let method = &METHODS[choice / 2 % METHODS.len()];
    let (schema, bytes) = ([method.request, method.response][choice % 2], input.rest());
    let parsed = schema.parse_json(bytes).ok();
    let mut converter = FromJson::new(schema);
    let is_read = bytes.chunks(1).all(|byte| {
        // The byte after a word is not taken if that word ends the document.
        converter.read(byte).is_ok_and(|taken| taken == 1 || converter.read(byte).is_ok())
    });
    assert_eq!(converter.take().filter(|_| is_read), parsed);
    let message = parsed.as_deref().unwrap_or(bytes);
    let text = schema.to_json(message);
    if schema.accepts(Message(message), 0) {
        assert_eq!(schema.to_json(&schema.parse_json(text.as_bytes()).expect("it is valid")), text);
    } else {
        assert!(parsed.is_none());
    }
}

struct Owner {
    connection: Connection,
    /// The open calls, and their methods.
    calls: Vec<(CallId, usize)>,
    prng: Prng,
}

impl Owner {
    fn handle_events(&mut self) {
        while let Some(event) = self.connection.poll_event() {
            match event {
                Event::Call { call, method, .. } => {
                    assert!(self.calls.iter().all(|other| other.0 < call));
                    self.calls.push((call, method));
                }
                Event::Page { call, .. } => self.connection.respond(call, 404, "text/plain", b"no"),
                Event::Readable(call) | Event::Writable(call) => {
                    self.act(self.calls.iter().position(|it| it.0 == call).expect("it is open"))
                }
                Event::Cancelled(call) => self.calls.retain(|it| it.0 != call),
            }
        }
    }

    fn act(&mut self, index: usize) {
        let ((call, method), connection) = (self.calls[index], &mut self.connection);
        let failure = Status { code: Code::Unavailable, message: "no leader" };
        match self.prng.below(16) {
            0 => connection.finish(self.calls.remove(index).0, Ok(())),
            1 => connection.finish(self.calls.remove(index).0, Err(failure)),
            2 => connection.send_long(call, b"\x0a\0", 4),
            3 => connection.send_part(call, b"\x12\0"),
            4 if connection.has_room(call) => connection.send(call, &[0; 70_000]),
            _ if let Some(message) = connection.take_message(call) => {
                assert!(METHODS[method].request.accepts(Message(&message), 0));
                connection.send(call, b"\x0a\0");
            }
            _ => {}
        }
    }
}

pub(super) fn connection(mut bytes: &[u8]) {
    let prng = Prng::new(bytes.iter().copied().map(u64::from).sum());
    let mut owner = Owner { connection: Connection::new(&METHODS), calls: Vec::new(), prng };
    for _ in 0..bytes.len() / 8 + 8 {
        let piece = &bytes[..bytes.len().min(owner.prng.below(128) as usize)];
        bytes = &bytes[owner.connection.receive(piece, Instant::ORIGIN)..];
        owner.handle_events();
        if !owner.calls.is_empty() {
            let index = owner.prng.below(owner.calls.len() as u64);
            owner.act(index as usize);
        }
        owner.connection.advance_output(owner.prng.below(20_000) as usize);
    }
    owner.connection.handle_end_of_input();
    owner.handle_events();
    while !owner.connection.output().is_empty() {
        owner.connection.advance_output(usize::MAX);
    }
    assert!(owner.calls.is_empty() && owner.connection.is_finished());
    assert!(owner.connection.memory_bytes() < 80 << 10, "only an incomplete head may be left");
}
