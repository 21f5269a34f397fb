//! What the test does with both stores.

use bytes::Bytes;

use crate::reply::Reply;

/// The connection that sends the commands.
const CLIENT: usize = 0;
/// The connection that gets all messages and notifications.
pub const SUBSCRIBER: usize = 1;

/// A server with two connections.
pub trait Peer {
    fn send(&mut self, connection: usize, request: &[u8]);

    fn receive(&mut self, connection: usize) -> Reply;

    /// Removes the data and resets the connections, which then use this version of the protocol.
    fn prepare(&mut self, protocol: u64) {
        let hello = &format!("HELLO {protocol}")[..];
        for (connection, lines) in [
            (SUBSCRIBER, ["RESET", hello, "SUBSCRIBE a", "PSUBSCRIBE [_ab]*"]),
            (CLIENT, ["RESET", hello, "FLUSHALL", "CONFIG SET notify-keyspace-events KEg$lhzxn"]),
        ] {
            for line in lines {
                self.send(connection, format!("{line}\r\n").as_bytes());
                assert!(!matches!(self.receive(connection), Reply::Error(_)), "{line}");
            }
        }
        assert!(!matches!(self.execute(&["SCRIPT".into(), "FLUSH".into()]), Reply::Error(_)));
    }

    fn execute(&mut self, words: &[Bytes]) -> Reply {
        let mut request = format!("*{}\r\n", words.len()).into_bytes();
        for word in words {
            request.extend(format!("${}\r\n", word.len()).into_bytes());
            request.extend_from_slice(word);
            request.extend_from_slice(b"\r\n");
        }
        self.send(CLIENT, &request);
        self.receive(CLIENT)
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
