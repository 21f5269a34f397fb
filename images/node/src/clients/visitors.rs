//! Shares the HTTP port between management and the front door, in a locked cluster.
//!
//! Management needs TLS there, so only connections in clear can be those of visitors. The node looks at the
//! `Host` of a request without taking any bytes, and hands the connection to the mesh unless the host is one
//! of management's own.

use base::Instant;
use kv::KvService;
use net::host::{ConnectionId, HostStack};
use service::StreamNews;

use super::{Client, Clients};
use crate::web::Gate;

/// Every receive buffer has room for so many bytes. A request without `Host` in them is that of a visitor
/// with a long URL: what management serves in clear has short ones.
const SEEN_MIN_BYTES: usize = 256;

/// The service that listens on this port gets the visitors.
const PROXY_PORT: u16 = 8_080;

/// Whom a request is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Addressee {
    Management,
    FrontDoor,
    /// Too little of it has arrived.
    Unknown,
}

/// Whom the next request of a connection in clear is for.
#[inline(never)]
pub(super) fn peek(stack: &mut HostStack, id: ConnectionId, gate: &Gate) -> Addressee {
    let (mut addressee, mut seen_bytes) = (Addressee::Unknown, 0);
    stack.receive(id, |bytes| {
        addressee = addressee_of(bytes, &|host| gate.is_of_management(host));
        seen_bytes = bytes.len();
        0
    });
    match addressee {
        // The buffer is a ring, so the rest may never be seen.
        Addressee::Unknown if stack.has_peer_closed(id) || stack.readable(id) > seen_bytes => {
            Addressee::Management
        }
        addressee => addressee,
    }
}

fn addressee_of(start: &[u8], is_of_management: &dyn Fn(&str) -> bool) -> Addressee {
    let lines = start.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"));
    for line in lines.map(<[u8]>::trim_ascii).skip_while(|line| line.is_empty()).skip(1) {
        match line.split_at_checked("host:".len()) {
            _ if line.is_empty() => return Addressee::Management,
            Some((name, value)) if name.eq_ignore_ascii_case(b"host:") => {
                let authority =
                    str::from_utf8(value.trim_ascii()).unwrap_or_default().to_ascii_lowercase();
                let host = authority.split(':').next().unwrap_or_default().trim_end_matches('.');
                return if is_of_management(host) {
                    Addressee::Management
                } else {
                    Addressee::FrontDoor
                };
            }
            _ => {}
        }
    }
    if start.len() >= SEEN_MIN_BYTES { Addressee::FrontDoor } else { Addressee::Unknown }
}

impl Clients {
    /// Hands the connections of visitors to the mesh. They get no place in the reserve of management.
    #[inline(never)]
    pub(super) fn hand_over_visitors(&mut self, kv: &mut KvService, now: Instant) {
        for socket in core::mem::take(&mut self.protocols.http.visitors) {
            self.forget(socket, kv, now);
            let address = self.stack(socket.nic).and_then(|it| it.remote(socket.id));
            match self.listener(PROXY_PORT).zip(address) {
                Some((service, address)) if self.admit(socket, service.name, address.ip()) => {
                    self.stream_news.extend(
                        [StreamNews::Accepted, StreamNews::Ready]
                            .map(|news| (socket, service, news)),
                    );
                    self.connections.insert(
                        socket,
                        Client::Service { service, opening: None, is_outgoing: false },
                    );
                }
                _ => self.reject(socket, Some(super::protocol::Kind::Http), now),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_decides_as_soon_as_its_line_is_complete() {
        let long = |bytes: usize| format!("GET /{}", "a".repeat(bytes - 5));
        for (start, expected) in [
            ("GET / HTTP/1.1\r\nHost: node\r\n", Addressee::Management),
            ("\r\nGET / HTTP/1.1\nA: b\nHOST:NODE.:80\n", Addressee::Management),
            ("GET / HTTP/1.0\r\n\r\nHost: shop\r\n", Addressee::Management),
            ("GET / HTTP/1.1\r\nHost: shop\r\nHost: node\r\n", Addressee::FrontDoor),
            ("GET / HTTP/1.1\r\nHost: node", Addressee::Unknown),
            ("Host: shop\r\n", Addressee::Unknown),
            (&long(SEEN_MIN_BYTES - 1), Addressee::Unknown),
            (&long(SEEN_MIN_BYTES), Addressee::FrontDoor),
        ] {
            assert_eq!(addressee_of(start.as_bytes(), &|host| host == "node"), expected, "{start}");
        }
    }
}
