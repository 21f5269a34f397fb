//! When two replies count as the same, and which differences are intended.

use bytes::Bytes;

use crate::reply::Reply;

/// Two times may differ by this much, because the two stores do not execute a command at the same moment.
const TOLERANCE_MS: u64 = 5_000;

/// The replies to a command.
pub struct Case {
    pub words: Vec<Bytes>,
    pub ours: Reply,
    pub theirs: Reply,
}

/// A difference from Redis.
struct Difference {
    /// The difference, as in `docs/reference/redis.md`.
    _text: &'static str,
    /// Whether it explains these replies.
    explains: fn(&Case) -> bool,
}

const DIFFERENCES: &[Difference] = &[
    Difference {
        _text: "commands for strings report an invalid argument before WRONGTYPE",
        explains: |case| {
            ["bitcount", "bitpos", "getex", "incrbyfloat", "lcs", "setrange"]
                .iter()
                .any(|name| case.is(name))
                && case.is_refused()
                && matches!(&case.theirs, Reply::Error(text)
                    if text.starts_with("WRONGTYPE") || text.ends_with("string values"))
        },
    },
    Difference {
        _text: "INCRBYFLOAT adds decimal numbers exactly",
        explains: |case| match (&case.ours, &case.theirs) {
            (Reply::Bulk(ours), Reply::Bulk(theirs)) => {
                case.is("incrbyfloat") && are_close(number(ours), number(theirs))
            }
            _ => false,
        },
    },
    Difference {
        _text: "INCRBYFLOAT refuses hexadecimal numbers, infinity, and numbers from 2^63",
        explains: |case| {
            let is_large = |word: &[u8]| number(word).is_none_or(|number| number.abs() >= 9.2e18);
            let is_unusual = match &case.theirs {
                Reply::Bulk(sum) => is_large(sum) || is_large(&case.words[2]),
                Reply::Error(text) => text.contains("NaN or Infinity") || is_large(&case.words[2]),
                _ => false,
            };
            case.is("incrbyfloat") && case.is_refused() && is_unusual
        },
    },
    Difference {
        _text: "OBJECT ENCODING only depends on the value, not on the command that has written it",
        explains: |case| case.is("object") && case.has_option(b"encoding") && !case.is_refused(),
    },
    Difference {
        _text: "OBJECT REFCOUNT is always 1",
        explains: |case| case.is("object") && case.ours == Reply::Integer(1),
    },
    Difference {
        _text: "OBJECT IDLETIME and OBJECT FREQ are refused",
        explains: |case| case.is("object") && case.is_refused(),
    },
    Difference {
        _text: "LCS refuses long values",
        explains: |case| {
            case.is("lcs") && matches!(&case.ours, Reply::Error(text) if text.contains("too long"))
        },
    },
    Difference {
        _text: "of several invalid arguments of BITPOS, the first one is reported",
        explains: |case| {
            case.is("bitpos") && case.is_refused() && matches!(case.theirs, Reply::Error(_))
        },
    },
    Difference {
        _text: "invalid arguments are refused even if the key does not exist",
        explains: |case| {
            let is_missing = matches!(case.theirs, Reply::Nil(_) | Reply::Integer(-1..=0));
            let is_lenient = ["bitcount", "bitpos", "getex"].iter().any(|name| case.is(name));
            is_lenient && case.is_refused() && is_missing
        },
    },
];

/// The words of a command, or of the command that it passes to a script which only calls it.
pub fn called(words: &[Bytes]) -> &[Bytes] {
    match words {
        [_, script, _, inner @ ..] if script.ends_with(b"(unpack(ARGV))") && !inner.is_empty() => {
            inner
        }
        _ => words,
    }
}

fn number(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.parse().ok()
}

fn are_close(one: Option<f64>, other: Option<f64>) -> bool {
    let (Some(one), Some(other)) = (one, other) else { return false };
    (one - other).abs() <= 1e-15 * one.abs().max(1.0)
}

impl Case {
    pub fn is(&self, name: &str) -> bool {
        self.words[0].eq_ignore_ascii_case(name.as_bytes())
    }

    fn has_option(&self, option: &[u8]) -> bool {
        self.words.iter().any(|word| word.eq_ignore_ascii_case(option))
    }

    fn is_refused(&self) -> bool {
        matches!(self.ours, Reply::Error(_))
    }

    /// Whether the replies are the same, apart from the moment and the order of lists without one.
    pub fn is_same(&self) -> bool {
        let unit_ms = match &called(&self.words)[0].to_ascii_lowercase()[..] {
            b"ttl" | b"expiretime" | b"time" => 1_000,
            b"pttl" | b"pexpiretime" => 1,
            b"keys" | b"pubsub" | b"smembers" | b"sinter" | b"sunion" | b"sdiff" => {
                return self.ours.sorted() == self.theirs.sorted();
            }
            b"randomkey" => {
                return matches!(self.ours, Reply::Bulk(_))
                    == matches!(self.theirs, Reply::Bulk(_));
            }
            _ => return self.ours == self.theirs,
        };
        match (seconds_of(&self.ours), seconds_of(&self.theirs)) {
            (Some(ours), Some(theirs)) => ours.abs_diff(theirs) <= TOLERANCE_MS / unit_ms,
            _ => self.ours == self.theirs,
        }
    }

    /// Whether the command is a `SET` with a deadline in the past. It deletes the key, where Redis sets it
    /// and lets it expire, so the notifications differ.
    pub fn sets_expired_key(&self) -> bool {
        let is_past = |pair: &[Bytes]| {
            matches!(&pair[0][..], b"EXAT" | b"PXAT") && number(&pair[1]).is_some_and(|at| at < 1e9)
        };
        self.is("set") && self.words.windows(2).any(is_past)
    }

    /// Whether the difference is intended.
    pub fn is_intended(&self) -> bool {
        DIFFERENCES.iter().any(|difference| (difference.explains)(self))
    }
}

/// The reply to `TTL` for a key that expires, or the first part of the reply to `TIME`.
fn seconds_of(reply: &Reply) -> Option<i64> {
    match reply {
        Reply::Integer(number) if *number >= 0 => Some(*number),
        Reply::Array(parts) => match parts.first() {
            Some(Reply::Bulk(text)) => str::from_utf8(text).ok()?.parse().ok(),
            _ => None,
        },
        _ => None,
    }
}
