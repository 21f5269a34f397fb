//! What the test does with both stores.

use bytes::Bytes;

use crate::reply::Reply;

/// The connection that sends the commands.
pub const CLIENT: usize = 0;
/// The connection that gets all messages and notifications.
pub const SUBSCRIBER: usize = 1;
/// The connections that send blocking commands.
pub const WAITERS: [usize; 3] = [2, 3, 4];
/// The number of all connections.
pub const CONNECTIONS: usize = 2 + WAITERS.len();

/// A server with all these connections.
pub trait Peer {
    fn send(&mut self, connection: usize, request: &[u8]);

    fn receive(&mut self, connection: usize) -> Reply;

    /// Whether a reply has come.
    fn has_reply(&mut self, connection: usize) -> bool;

    /// Removes the data and resets the connections, which then use this version of the protocol.
    fn prepare(&mut self, protocol: u64) {
        let hello = &format!("HELLO {protocol}")[..];
        for (connection, lines) in [
            (SUBSCRIBER, ["RESET", hello, "SUBSCRIBE a", "PSUBSCRIBE [_ab]*"]),
            (CLIENT, ["RESET", hello, "FLUSHALL", "CONFIG SET notify-keyspace-events KEg$lshzxn"]),
        ] {
            for line in lines {
                self.send(connection, format!("{line}\r\n").as_bytes());
                assert!(!matches!(self.receive(connection), Reply::Error(_)), "{line}");
            }
        }
        for waiter in WAITERS {
            self.send(waiter, format!("{hello}\r\n").as_bytes());
            self.receive(waiter);
        }
        assert!(!matches!(self.execute(&["SCRIPT".into(), "FLUSH".into()]), Reply::Error(_)));
    }

    fn execute(&mut self, words: &[Bytes]) -> Reply {
        self.begin(CLIENT, words);
        self.receive(CLIENT)
    }

    fn begin(&mut self, connection: usize, words: &[Bytes]) {
        let mut request = format!("*{}\r\n", words.len()).into_bytes();
        for word in words {
            request.extend(format!("${}\r\n", word.len()).into_bytes());
            request.extend_from_slice(word);
            request.extend_from_slice(b"\r\n");
        }
        self.send(connection, &request);
    }

    /// What the subscriber has got since the last call.
    fn messages(&mut self) -> Reply {
        self.send(SUBSCRIBER, b"PING\r\n");
        let is_message = |reply: &Reply| match reply {
            Reply::Array(parts) | Reply::Other(_, parts) => parts.len() > 2,
            _ => false,
        };
        Reply::Array(
            std::iter::repeat_with(|| self.receive(SUBSCRIBER)).take_while(is_message).collect(),
        )
    }
}
