//! Which words of a command for collections are keys, and what it does with each.

use acl::Access;
use bytes::Bytes;

use super::{Call, Keys};
use crate::resp::parse_i64;

impl Call {
    /// The key that gets the result of a command that computes one.
    fn destination(&self) -> Option<&Bytes> {
        match self.name() {
            "sort" => {
                let mut options = self.words[2..].iter();
                let mut last = None;
                while let Some(option) = options.next() {
                    if option.eq_ignore_ascii_case(b"store") {
                        last = options.next();
                    }
                }
                last
            }
            name if name.ends_with("store") => Some(&self.words[1]),
            _ => None,
        }
    }

    /// The keys beside the [destination](Self::destination). A wrong number of keys makes the command fail.
    pub fn sources(&self) -> &[Bytes] {
        let words = &self.words[..];
        let counted = |at: usize| {
            let count = parse_i64(&words[at]).and_then(|count| usize::try_from(count).ok());
            count.and_then(|count| words[at + 1..].get(..count)).unwrap_or_default()
        };
        let first = 1 + usize::from(self.name().ends_with("store"));
        match self.spec.keys {
            Keys::None | Keys::Pairs => &[],
            Keys::First => &words[1..2],
            Keys::FirstTwo => &words[first..3],
            Keys::All => &words[first..],
            Keys::AllButLast => &words[1..words.len() - 1],
            Keys::Counted => counted(1),
            Keys::CountedSecond | Keys::FirstAndCounted => counted(2),
        }
    }

    /// All keys, each with what a user needs for it.
    pub fn keys(&self) -> impl Iterator<Item = (&Bytes, Access)> {
        let destination = self.destination();
        let only_reads = destination.is_some() || !self.spec.is_write() || self.name() == "sort";
        let access = move |(number, key)| match (number, self.spec.keys) {
            _ if only_reads => (key, Access::Read),
            (1, Keys::FirstTwo) => (key, Access::Write),
            _ if self.reveals_content() => (key, Access::Both),
            _ => (key, Access::Write),
        };
        let written = destination.map(|key| (key, Access::Write));
        written.into_iter().chain(self.sources().iter().enumerate().map(access))
    }

    /// Whether the reply to a write has values or scores, or the write moves some.
    fn reveals_content(&self) -> bool {
        match self.name() {
            "zadd" => {
                let is_option = |word: &&Bytes| word.iter().all(u8::is_ascii_alphabetic);
                let mut options = self.words[2..].iter().take_while(is_option);
                options.any(|it| it.eq_ignore_ascii_case(b"incr"))
            }
            name => ["incr", "pop", "move"].iter().any(|part| name.contains(part)),
        }
    }

    /// The timeout of a blocking command.
    #[inline]
    pub fn timeout(&self) -> Option<&Bytes> {
        match self.spec.keys {
            _ if !self.name().starts_with('b') => None,
            Keys::CountedSecond => self.words.get(1),
            _ => self.words.last(),
        }
    }

    /// The keys for which a blocking command waits.
    pub fn awaited(&self) -> &[Bytes] {
        if self.spec.keys == Keys::FirstTwo { &self.words[1..2] } else { self.sources() }
    }
}
