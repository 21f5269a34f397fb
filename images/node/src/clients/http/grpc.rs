//! A connection to the HTTP port that speaks HTTP/2. Its unary gRPC calls become requests for the routes of
//! services.
//!
//! Each call has a [`ConnectionKey`] of its own, so for the rest of the node it is an HTTP client with one
//! request. Calls do not wait for each other.
//!
//! This is not a [`grpc::Connection`], which collects each message whole, validates it against a schema, and
//! refuses compression. A route takes a long message in parts, compressed or not, and decodes it itself.

mod call;

use alloc::vec::Vec;
use core::fmt;

use base::Instant;
use http2::{Connection, ErrorCode, Event};
use kv::KvService;
use kv::service::ClientId;
use net::host::ConnectionId;

use super::HttpServer;
use crate::clients::ConnectionKey;
use crate::clients::protocol::Context;
use call::Call;

/// The part of the preface that looks like a request line of HTTP/1.
pub(super) const FIRST_LINE: &[u8] = http2::PREFACE.split_at(16).0;
/// Maximum number of concurrent calls. Clients hold further ones back.
const CALLS_MAX: usize = 32;
const HEAD_MAX_BYTES: usize = 16 * 1024;
/// The store takes a client with more memory for one that is within a long command.
const IDLE_MAX_BYTES: usize = 4_000;
/// An idle connection counts as at most [`IDLE_MAX_BYTES`] as long as it really takes no more than this.
const IDLE_TOLERATED_BYTES: usize = IDLE_MAX_BYTES * 3 / 2;
/// The key of a call has the ID of its connection in the lower bits, and the number of the call from this bit
/// on. IDs of connections are counted up, so they stay below it.
const CALL_SHIFT: u32 = 40;
const NUMBER_MAX: u64 = u64::MAX >> CALL_SHIFT;

/// The connection to which the key of a call belongs. The key of a connection is returned unchanged.
pub(super) fn connection_of(key: ConnectionKey) -> ConnectionKey {
    ConnectionKey { id: ConnectionId(key.id.0 % (1 << CALL_SHIFT)), ..key }
}

/// A connection with HTTP/2, and its open calls.
pub(super) struct Channel {
    connection: Connection,
    account: ClientId,
    calls: Vec<Call>,
    /// The number of the latest call. Invariant: at most [`NUMBER_MAX`].
    last_number: u64,
    /// What the account was charged last.
    charged_bytes: usize,
}

impl fmt::Debug for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Channel")
    }
}

impl Channel {
    /// Takes over a connection that has sent [`FIRST_LINE`].
    pub(super) fn new(account: ClientId, now: Instant) -> Channel {
        let mut connection = Connection::server_for(CALLS_MAX, HEAD_MAX_BYTES);
        connection.receive(FIRST_LINE, now);
        Channel { connection, account, calls: Vec::new(), last_number: 0, charged_bytes: 0 }
    }

    pub(super) fn call_mut(&mut self, key: ConnectionKey) -> Option<&mut Call> {
        self.calls.iter_mut().find(|call| call.key == key)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.calls.is_empty() && self.connection.output().is_empty()
    }

    /// Whether the node owes the client a response.
    pub(super) fn is_waiting(&self) -> bool {
        self.calls.iter().any(Call::is_waiting)
    }

    /// Takes no further calls, and closes the connection after the last one.
    pub(super) fn go_away(&mut self) {
        self.connection.go_away();
    }

    /// Gives up the calls of a client that is gone.
    pub(super) fn abandon(&self, server: &mut HttpServer) {
        for call in &self.calls {
            call.abandon(server);
        }
    }

    /// Sends and receives as much as possible. Returns whether a call has made progress.
    #[inline(never)]
    pub(super) fn serve(&mut self, server: &mut HttpServer, context: &mut Context<'_>) -> bool {
        let Context { socket: ConnectionKey { id, .. }, now, .. } = *context;
        let mut has_moved = false;
        loop {
            let mut taken = 0;
            if context.stack.readable(id) > 0
                && context.kv.may_buffer(self.account, self.charged_bytes)
            {
                context.stack.receive(id, |bytes| {
                    taken = self.connection.receive(bytes, now);
                    taken
                });
            }
            while let Some(event) = self.connection.poll_event() {
                self.handle_event(event, server, context);
                has_moved = true;
            }
            self.calls.retain_mut(|call| call.advance(&mut self.connection, server));
            // Calls that are held back must not use up the window of the others.
            self.connection.widen();
            let sent = context.stack.send(id, self.connection.output());
            self.connection.advance_output(sent);
            if taken + sent == 0 {
                break;
            }
        }
        if context.stack.is_finished(id) || self.connection.is_draining() && self.is_idle() {
            self.end_calls(server);
            context.stack.close(id);
        }
        self.charge(has_moved, context.kv, now);
        has_moved
    }

    fn handle_event(&mut self, event: Event, server: &mut HttpServer, context: &Context<'_>) {
        match event {
            // A number that is used again could get the response to a call that was cancelled.
            Event::Request { stream, .. } if self.last_number == NUMBER_MAX => {
                self.connection.reset(stream, ErrorCode::REFUSED_STREAM);
                self.go_away();
            }
            Event::Request { stream, head, is_end, .. } => {
                self.last_number += 1;
                let number = self.last_number << CALL_SHIFT;
                let key = ConnectionKey {
                    id: ConnectionId(number | context.socket.id.0),
                    ..context.socket
                };
                // The upper bits of an account are the same for all clients of this node.
                let sender = number | (self.account.0 % (1 << CALL_SHIFT));
                let mut call = Call::new(key, sender, stream);
                call.begin(&head, is_end, server, context);
                self.calls.push(call);
            }
            Event::Reset { stream, .. } => {
                if let Some(index) = self.calls.iter().position(|call| call.stream == stream) {
                    self.calls.remove(index).abandon(server);
                }
            }
            Event::Failed(_) => {
                server.refused += 1;
                self.end_calls(server);
            }
            _ => {}
        }
    }

    fn end_calls(&mut self, server: &mut HttpServer) {
        self.abandon(server);
        self.calls.clear();
    }

    /// Tells the store how much memory the connection takes.
    fn charge(&mut self, has_moved: bool, kv: &mut KvService, now: Instant) {
        let calls: usize = self.calls.iter().map(Call::memory_bytes).sum();
        let mut bytes = size_of::<Channel>() + self.connection.memory_bytes() + calls;
        // What is left of an idle connection is its table of at most 4 KiB, unless a header is incomplete.
        if self.is_idle() && bytes <= IDLE_TOLERATED_BYTES {
            self.calls = Vec::new();
            bytes = bytes.min(IDLE_MAX_BYTES);
        }
        if core::mem::replace(&mut self.charged_bytes, bytes) != bytes || has_moved {
            kv.handle_input_buffered(self.account, bytes, now);
        }
    }
}
