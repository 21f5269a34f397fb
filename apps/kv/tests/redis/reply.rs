//! Replies as a client reads them.

use std::fmt;
use std::io::BufRead;

/// A reply in RESP2 or RESP3.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reply {
    Simple(String),
    Error(String),
    Integer(i64),
    Bulk(Vec<u8>),
    /// No value, with the first character of its encoding.
    Nil(char),
    /// A map, a set or a push message, with the first character of its encoding.
    Other(char, Vec<Reply>),
    Array(Vec<Reply>),
}

impl Reply {
    /// Reads one reply.
    pub fn read(stream: &mut impl BufRead) -> Reply {
        let mut line = Vec::new();
        stream.read_until(b'\n', &mut line).expect("the server answers");
        let line = String::from_utf8_lossy(&line);
        let (kind, text) = line.trim_end_matches("\r\n").split_at(1);
        let length = || text.parse::<i64>().expect("a length is a number");
        let first = char::from(kind.as_bytes()[0]);
        match kind {
            "+" => Reply::Simple(text.into()),
            "-" => Reply::Error(text.into()),
            ":" => Reply::Integer(length()),
            "," => Reply::Other(first, vec![Reply::Simple(text.into())]),
            "_" => Reply::Nil(first),
            "$" | "*" if length() < 0 => Reply::Nil(first),
            "%" | "~" | ">" => {
                let count = if kind == "%" { 2 * length() } else { length() };
                Reply::Other(first, (0..count).map(|_| Reply::read(stream)).collect())
            }
            "$" => {
                let mut data = vec![0; length() as usize + 2];
                stream.read_exact(&mut data).expect("the server sends what it announces");
                data.truncate(data.len() - 2);
                Reply::Bulk(data)
            }
            "*" => Reply::Array((0..length()).map(|_| Reply::read(stream)).collect()),
            _ => panic!("{line:?} is no reply"),
        }
    }

    /// The reply with all lists in order.
    pub fn sorted(&self) -> Reply {
        match self {
            Reply::Array(replies) => {
                let mut replies: Vec<Reply> = replies.iter().map(Reply::sorted).collect();
                replies.sort();
                Reply::Array(replies)
            }
            Reply::Other('~', members) => {
                let mut members = members.clone();
                members.sort();
                Reply::Other('~', members)
            }
            other => other.clone(),
        }
    }

    /// The elements of a list or a set. A single string counts as one element.
    pub fn elements(&self) -> &[Reply] {
        match self {
            Reply::Array(elements) | Reply::Other('~', elements) => elements,
            Reply::Bulk(_) => std::slice::from_ref(self),
            _ => &[],
        }
    }

    /// The reply without the contents of its strings and scores.
    pub fn shape(&self) -> Reply {
        match self {
            Reply::Bulk(_) => Reply::Bulk(Vec::new()),
            Reply::Other(',', _) => Reply::Other(',', Vec::new()),
            Reply::Other(kind, parts) => {
                Reply::Other(*kind, parts.iter().map(Reply::shape).collect())
            }
            Reply::Array(parts) => Reply::Array(parts.iter().map(Reply::shape).collect()),
            other => other.clone(),
        }
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reply::Simple(text) => write!(f, "+{text}"),
            Reply::Error(text) => write!(f, "-{text}"),
            Reply::Integer(number) => write!(f, ":{number}"),
            Reply::Bulk(data) => write!(f, "\"{}\"", data.escape_ascii()),
            Reply::Nil(kind) => write!(f, "{kind}nil"),
            Reply::Other(kind, replies) => write!(f, "{kind}{replies:?}"),
            Reply::Array(replies) => f.debug_list().entries(replies).finish(),
        }
    }
}
