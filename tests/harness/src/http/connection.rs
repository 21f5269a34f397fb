//! As much of HTTP/1.1 as the load generator and the backend need. They share the host's processors with the
//! machines, so they must cost little.

use std::io::{self, Read};
use std::net::TcpStream;

/// The longest message.
const BUFFER_BYTES: usize = 2_048;

/// A connection on which one message arrives at a time. Bodies must have a `Content-Length`.
pub struct Connection {
    /// For sending.
    pub socket: TcpStream,
    buffer: Box<[u8; BUFFER_BYTES]>,
    filled: usize,
}

impl Connection {
    /// Takes over a socket, and turns Nagle's algorithm off.
    pub fn new(socket: TcpStream) -> io::Result<Connection> {
        socket.set_nodelay(true)?;
        Ok(Connection { socket, buffer: Box::new([0; BUFFER_BYTES]), filled: 0 })
    }

    /// Reads once from the socket, which must be ready. Returns the message if it is complete now.
    pub fn receive(&mut self) -> io::Result<Option<&[u8]>> {
        match self.socket.read(&mut self.buffer[self.filled..])? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => self.filled += count,
        }
        if message_bytes(&self.buffer[..self.filled]).is_none_or(|bytes| self.filled < bytes) {
            return Ok(None);
        }
        Ok(Some(&self.buffer[..std::mem::take(&mut self.filled)]))
    }
}

/// The length of the message that starts with these bytes, once they include its head.
fn message_bytes(start: &[u8]) -> Option<usize> {
    const NAME: &[u8] = b"content-length:";
    let (mut head_bytes, mut body_bytes) = (0, 0);
    for line in start.split_inclusive(|byte| *byte == b'\n') {
        head_bytes += line.len();
        match line.split_at_checked(NAME.len()) {
            Some((name, value)) if name.eq_ignore_ascii_case(NAME) => {
                body_bytes = str::from_utf8(value).ok()?.trim().parse().ok()?;
            }
            None if line == b"\r\n" => return Some(body_bytes + head_bytes),
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_is_known_once_the_head_is_complete() {
        let message = b"HTTP/1.1 200 OK\r\nContent-Length: 12\r\nServer: x\r\n\r\nhello\r\n\r\nyou";
        for end in 0..=message.len() {
            let expected = (end >= message.len() - 12).then_some(message.len());
            assert_eq!(message_bytes(&message[..end]), expected, "after {end} bytes");
        }
        assert_eq!(message_bytes(b"GET / HTTP/1.1\r\n\r\n"), Some(18));
    }
}
