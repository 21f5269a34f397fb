//! A Redis connection: moves bytes between its socket and the store.

use base::Instant;
use kv::{Connection, KvService};
use net::host::{ConnectionId, HostStack};

/// Receives commands and sends replies; returns whether anything was received.
pub(super) fn serve(
    stack: &mut HostStack,
    id: ConnectionId,
    connection: &mut Connection,
    kv: &mut KvService,
    now: Instant,
) -> bool {
    let mut taken = 0;
    loop {
        // The receive buffer is a ring, so its contents may be in two pieces.
        while stack.readable(id) > 0 && connection.wants_input(kv) {
            let before = taken;
            stack.receive(id, |bytes| {
                let count = connection.receive(bytes, kv, now);
                taken += count;
                count
            });
            if taken == before {
                break;
            }
        }
        let mut sent = 0;
        loop {
            let bytes = connection.transmit(stack.send_portion(id), kv, now);
            let count = if bytes.is_empty() { 0 } else { stack.send(id, bytes) };
            if count == 0 {
                break;
            }
            connection.sent(count);
            sent += count;
        }
        // Sent replies make room for further commands.
        if sent == 0 || stack.readable(id) == 0 || !connection.wants_input(kv) {
            break;
        }
    }
    if stack.is_finished(id) {
        connection.receive_end(kv, now);
    }
    if connection.is_finished(kv) {
        stack.close(id);
    }
    taken > 0
}

/// Sends the remaining replies and closes the connection, as if the client had closed its side.
pub(super) fn drain(
    stack: &mut HostStack,
    id: ConnectionId,
    connection: &mut Connection,
    kv: &mut KvService,
    now: Instant,
) {
    while stack.readable(id) > 0 {
        stack.receive(id, <[u8]>::len);
    }
    connection.receive_end(kv, now);
    serve(stack, id, connection, kv, now);
}
