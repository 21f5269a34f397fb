//! A minimal Redis client. A client library would be a quarter of the crates of this program.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::Context;
use base::limits;

use crate::transport::{Credentials, Encrypted};

/// The first line of a Redis reply is a length or an error message.
const REPLY_LINE_MAX_BYTES: u64 = 4_096;
/// More than the longest string in a reply, and than the most elements of a collection.
const LENGTH_MAX: usize = 4 * limits::VALUE_MAX_BYTES;
/// More than the largest collection, with the framing of all its elements.
const REPLY_MAX_BYTES: usize = 3 << 30;

/// The start of the reply of a locked cluster to a client without TLS, after its code.
pub const LOCKED_REPLY: &str = "this cluster is locked";

/// Sends commands to the Redis port of a node, in one pipeline, and returns their replies in RESP2.
///
/// # Errors
/// If the node refuses one, or is silent for `timeout`. `WRONGTYPE` is a reply: it describes the key.
pub fn replies(
    Credentials { token, anchors }: Credentials,
    address: SocketAddr,
    commands: &[&[impl AsRef<[u8]>]],
    timeout: Duration,
) -> anyhow::Result<Vec<Vec<u8>>> {
    let stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    if anchors.is_empty() {
        pipeline(stream, token, commands)
    } else {
        pipeline(Encrypted::connect(stream, anchors)?, token, commands)
    }
}

fn pipeline(
    mut stream: impl Read + Write,
    token: Option<String>,
    commands: &[&[impl AsRef<[u8]>]],
) -> anyhow::Result<Vec<Vec<u8>>> {
    let mut request = Vec::new();
    if let Some(token) = &token {
        write!(request, "AUTH {token}\r\n")?;
    }
    for words in commands {
        write!(request, "*{}\r\n", words.len())?;
        for word in words.iter().map(AsRef::as_ref) {
            write!(request, "${}\r\n", word.len())?;
            request.extend([word, b"\r\n"].concat());
        }
    }
    stream.write_all(&request)?;
    let mut replies = BufReader::new(stream);
    let mut login = String::new();
    if token.is_some() {
        // If that has failed, the user default may still read.
        replies.by_ref().take(REPLY_LINE_MAX_BYTES).read_line(&mut login)?;
        anyhow::ensure!(
            !login.contains(LOCKED_REPLY),
            "{}",
            login.trim_start_matches('-').trim_end()
        );
    }
    commands.iter().map(|_| read_reply(&mut replies)).collect()
}

/// Reads a string, a nil, an array of these, `OK`, or `WRONGTYPE`.
fn read_reply(replies: &mut impl BufRead) -> anyhow::Result<Vec<u8>> {
    let mut reply = Vec::new();
    let mut values_left = 1;
    while values_left > 0 {
        values_left -= 1;
        let mut line = String::new();
        replies.by_ref().take(REPLY_LINE_MAX_BYTES).read_line(&mut line)?;
        reply.extend(line.bytes());
        let line = line.strip_suffix("\r\n").context("the node has closed the connection")?;
        let room = REPLY_MAX_BYTES.saturating_sub(reply.len()).min(LENGTH_MAX);
        let length = |kind| line.strip_prefix(kind)?.parse::<usize>().ok().filter(|it| *it < room);
        if let Some(count) = length('*') {
            values_left += count;
        } else if let Some(bytes) = length('$') {
            let start = reply.len();
            reply.resize(start + bytes + 2, 0);
            replies.read_exact(&mut reply[start..])?;
        } else if !matches!(line, "$-1" | "+OK") && !line.starts_with("-WRONGTYPE") {
            anyhow::bail!("{}", line.trim_start_matches('-'));
        }
    }
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_values_or_errors() {
        let million = "*2000000\r\n".to_owned() + &"$1\r\na\r\n".repeat(2_000_000);
        let valid = [
            &million,
            "+OK\r\n",
            "$4\r\na\r\nb\r\n",
            "$-1\r\n",
            "$0\r\n\r\n",
            "*2\r\n$1\r\na\r\n$-1\r\n",
            "-WRONGTYPE no\r\n",
        ];
        let all = valid.concat() + "-CLUSTERDOWN no leader\r\n";
        let mut replies = all.as_bytes();
        for reply in valid {
            assert_eq!(read_reply(&mut replies).unwrap(), reply.as_bytes());
        }
        assert_eq!(read_reply(&mut replies).unwrap_err().to_string(), "CLUSTERDOWN no leader");
        for wrong in
            ["", "$3", "$3\r\nab", "$-2\r\n", "$99999999999\r\n", ":1\r\n", "*2\r\n$-1\r\n"]
        {
            assert!(read_reply(&mut wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
