//! Compares what a client of one node receives with `../transcripts/*.txt`, byte for byte.
//!
//! A block of a transcript consists of the client's input, a line `----`, and the output. An input line is
//! sent as an inline command, with these exceptions: `> bytes` is sent unchanged (with the escapes `\r`,
//! `\n`, `\\` and `\xHH`), `wait MS` advances the time, `version N` makes the cluster agree on a version, and
//! a line that begins with `#` is a comment. In the output, an empty line is shown as `<empty>`, because
//! empty lines separate blocks, and the end of the connection as `<closed>`.
//!
//! Run with `UPDATE=1` to replace the output in the transcripts by the actual one, and review the diff.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use base::Term;
use kv::service::{ClientId, InfoFacts};

use crate::Server;

const CLIENT: u64 = 7;

fn connect() -> Server {
    let mut server = Server::start(3, Term(4), 1_700_000_000_000);
    server.service.handle_facts(InfoFacts { clients_max: 128, ..InfoFacts::default() });
    server.open(CLIENT);
    server
}

/// Reads all replies in small chunks, as on a slow link.
fn received(server: &mut Server) -> Vec<u8> {
    let chunks = std::iter::repeat_with(|| server.read(CLIENT, 7));
    chunks.take_while(|chunk| !chunk.is_empty()).flatten().collect()
}

/// Replaces the escapes `\r`, `\n`, `\\` and `\xHH` in `text`.
fn unescape(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    loop {
        rest = match rest {
            [] => return bytes,
            [b'\\', b'x', high, low, behind @ ..] => {
                let digits = [*high, *low];
                let digits = str::from_utf8(&digits).unwrap();
                bytes.push(u8::from_str_radix(digits, 16).unwrap());
                behind
            }
            [b'\\', escaped, behind @ ..] => {
                bytes.push(match escaped {
                    b'r' => b'\r',
                    b'n' => b'\n',
                    b'\\' => b'\\',
                    other => panic!("there is no escape {other}"),
                });
                behind
            }
            [byte, behind @ ..] => {
                bytes.push(*byte);
                behind
            }
        };
    }
}

fn show(bytes: &[u8]) -> String {
    let mut shown = String::new();
    for line in bytes.split_inclusive(|&byte| byte == b'\n') {
        let line = line.strip_suffix(b"\r\n").unwrap_or(line);
        for &byte in line {
            match byte {
                b' '..=b'~' => shown.push(char::from(byte)),
                _ => write!(shown, "\\x{byte:02x}").unwrap(),
            }
        }
        shown.push_str(if line.is_empty() { "<empty>\n" } else { "\n" });
    }
    shown
}

fn replay(transcript: &str) -> String {
    let mut server = connect();
    let mut replayed = String::new();
    for block in transcript.split("\n\n").filter(|block| !block.trim().is_empty()) {
        let commands: Vec<&str> =
            block.trim_matches('\n').lines().take_while(|line| *line != "----").collect();
        for line in &commands {
            if let Some(bytes) = line.strip_prefix("> ") {
                server.send(CLIENT, &unescape(bytes));
            } else if let Some(millis) = line.strip_prefix("wait ") {
                for _ in 0..millis.parse::<u64>().unwrap() {
                    server.wait(1);
                }
            } else if let Some(version) = line.strip_prefix("version ") {
                server.agree_on(version.parse().unwrap());
            } else if !line.starts_with('#') {
                server.send(CLIENT, format!("{line}\r\n").as_bytes());
            }
            writeln!(replayed, "{line}").unwrap();
        }
        if commands.iter().all(|line| line.starts_with('#')) {
            replayed.push('\n');
            continue;
        }
        replayed.push_str("----\n");
        replayed.push_str(&show(&received(&mut server)));
        if server.connections[&ClientId(CLIENT)].is_finished(&server.service) {
            replayed.push_str("<closed>\n");
            server = connect();
        }
        replayed.push('\n');
    }
    format!("{}\n", replayed.trim_end())
}

#[test]
fn transcripts_are_what_happens() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    let mut paths: Vec<_> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(paths.len() >= 5, "the transcripts are there");
    for path in paths {
        let expected = fs::read_to_string(&path).unwrap();
        let replayed = replay(&expected);
        if std::env::var_os("UPDATE").is_some() {
            fs::write(&path, &replayed).unwrap();
        } else {
            assert_eq!(replayed, expected, "{} (UPDATE=1 writes what happens)", path.display());
        }
    }
}
