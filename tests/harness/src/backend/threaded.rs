//! The kinds of backend that have a thread for each connection.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use super::{Kind, State, lock};

/// The size of the body at `/large`: all the memory of a node.
const LARGE_BYTES: usize = 64 << 20;
/// How long `/work` takes, so that requests are in progress at most times.
const WORK: Duration = Duration::from_millis(10);

/// The body at `/large`.
pub fn large() -> Vec<u8> {
    (0..LARGE_BYTES).map(|at| (at % 251) as u8).collect()
}

pub(super) fn serve_tcp(mut stream: &TcpStream, id: &str) -> io::Result<()> {
    stream.write_all(format!("{id}\n").as_bytes())?;
    let mut received = Vec::new();
    stream.read_to_end(&mut received)?;
    stream.write_all(&received)
}

pub(super) fn serve_http(
    mut stream: &TcpStream,
    id: &str,
    kind: Kind,
    state: &Mutex<State>,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    loop {
        let head = read_head(&mut reader)?;
        let number = lock(state).count_request();
        if field(&head, "upgrade") == Some("echo") {
            let lines =
                "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: echo\r\n\r\n";
            stream.write_all(lines.as_bytes())?;
            return io::copy(&mut reader, &mut stream).map(drop);
        }
        if field(&head, "expect").is_some() {
            stream.write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
        }
        let body = read_body(&mut reader, &head)?;
        // One write, so that a crash leaves no half of a short response.
        stream.write_all(&match kind == Kind::Faulty && number.is_multiple_of(3) {
            true => response("500 Internal Server Error", id.as_bytes()),
            false => respond(id, &head, &body),
        })?;
    }
}

/// The response of [`Kind::Http`].
fn respond(id: &str, head: &str, body: &[u8]) -> Vec<u8> {
    let mut words = head.split(' ');
    match (words.next().unwrap_or_default(), words.next().unwrap_or_default()) {
        ("GET", "/large") => response("200 OK", &large()),
        (_, "/large") if body != large() => response(
            "400 Bad Request",
            format!("{} other bytes have arrived", body.len()).as_bytes(),
        ),
        (_, "/echo") => {
            let mut bytes = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n".to_vec();
            for chunk in body.chunks(1_000).chain([&[][..]]) {
                bytes
                    .extend([format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
            }
            bytes
        }
        (_, "/head") => response("200 OK", head.as_bytes()),
        (_, "/work") => {
            thread::sleep(WORK);
            response("200 OK", id.as_bytes())
        }
        _ => response("200 OK", id.as_bytes()),
    }
}

fn response(status: &str, body: &[u8]) -> Vec<u8> {
    [format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n", body.len()).as_bytes(), body]
        .concat()
}

/// Reads lines up to an empty one.
pub fn read_head(reader: &mut impl BufRead) -> io::Result<String> {
    let mut head = String::new();
    while head != "\r\n" && !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(head)
}

/// The value of the first field with this name.
pub fn field<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = head.lines().filter_map(|line| line.split_once(':'));
    fields.find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

fn read_body(reader: &mut impl BufRead, head: &str) -> io::Result<Vec<u8>> {
    if field(head, "transfer-encoding").is_none() {
        let length = field(head, "content-length").unwrap_or("0");
        let mut body = vec![0; length.parse().map_err(io::Error::other)?];
        return reader.read_exact(&mut body).map(|()| body);
    }
    let mut body = Vec::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        let length = usize::from_str_radix(line.trim_end(), 16).map_err(io::Error::other)?;
        if length == 0 {
            // The trailer.
            return read_head(reader).map(|_| body);
        }
        let mut chunk = vec![0; length + 2];
        reader.read_exact(&mut chunk)?;
        body.extend_from_slice(&chunk[..length]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::Client;

    #[test]
    fn a_backend_serves_until_it_is_dropped() {
        let backend = super::super::Backend::start("a", 0, Kind::Http).unwrap();
        let client = Client::new(backend.port, crate::TIMEOUT).with_host("orders");
        let ask = |method, path, body| client.request(method, path, body);
        assert_eq!(ask("POST", "/work", "x").unwrap().text, "a");
        assert_eq!(ask("PUT", "/echo", "hello").unwrap().text, "hello");
        assert_eq!(field(&ask("GET", "/head", "").unwrap().text, "host"), Some("orders"));
        assert_eq!(backend.requests(), 3);
        drop(backend);
        assert!(ask("GET", "/", "").is_err());
    }

    #[test]
    fn chunks_are_written_and_read() {
        let body = vec![7; 2_500];
        let mut bytes = &respond("a", "PUT /echo HTTP/1.1", &body)[..];
        let head = read_head(&mut bytes).unwrap();
        assert_eq!((read_body(&mut bytes, &head).unwrap(), bytes.len()), (body, 0));
    }
}
