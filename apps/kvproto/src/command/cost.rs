//! What commands cost in time and memory, as far as that follows from the command alone.

use base::limits;
use bytes::Bytes;

use super::{Local, Read};

/// The cost of `RANDOMKEY` in lookups: it goes through the pages of the table.
const RANDOM_KEY_COST: usize = 50;
/// The cost of `BITCOUNT` and `BITPOS` in lookups, for a value of maximum length.
const BITS_COST: usize = 2_000;
/// The cost of `SCRIPT EXISTS` in lookups, for each name.
const SCRIPT_NAME_COST: usize = 4;

impl Read {
    /// The approximate cost of the read, in lookups of a key.
    pub fn cost(&self) -> usize {
        match self {
            Read::Get(_) | Read::StrLen(_) | Read::Ttl(_) | Read::PTtl(_) | Read::Type(_) => 1,
            Read::ExpireTime(_) | Read::PExpireTime(_) | Read::Object(..) => 1,
            Read::GetRange(..) | Read::GetBit(..) | Read::DbSize | Read::Time => 1,
            Read::Changed(..) | Read::Subscribe(_) | Read::Value(_) => 1,
            Read::Collection(call) => call.words.len(),
            Read::RandomKey => RANDOM_KEY_COST,
            Read::BitCount(..) | Read::BitPos(_) => BITS_COST,
            Read::Lcs(_) => limits::KV_KEYS_LISTED_MAX,
            Read::Exists(keys) | Read::MGet(keys) | Read::Watch(keys) => keys.len(),
            Read::Scan(scan) => scan.count,
            Read::HasScripts(names) => SCRIPT_NAME_COST * names.len(),
            Read::Keys(_) => limits::KV_KEYS_LISTED_MAX,
        }
    }

    /// Whether the client's writes wait for this read, and the read for them. It may take long, or concerns
    /// more than the data.
    #[inline]
    pub fn is_barrier(&self) -> bool {
        self.cost() > 1
            || matches!(self, Read::Watch(_) | Read::Changed(..) | Read::Time | Read::Subscribe(_))
    }

    /// The memory of a read with many keys, in bytes.
    pub fn size_bytes(&self) -> usize {
        match self {
            Read::Exists(keys) | Read::MGet(keys) | Read::Watch(keys) | Read::HasScripts(keys) => {
                size_of_words(keys)
            }
            Read::Collection(call) => size_of_words(&call.words),
            Read::Subscribe(change) => size_of_words(&change.names),
            _ => 0,
        }
    }
}

impl Local {
    /// The memory of a deferred command, in bytes.
    #[inline(never)]
    pub fn size_bytes(&self) -> usize {
        match self {
            Local::Publish(message) => message.channel.len() + message.text.len(),
            Local::Subscribe(change) => size_of_words(&change.names),
            Local::Auth(given) | Local::Hello { auth: Some(given), .. } => {
                given.password.len() + given.user.as_ref().map_or(0, Bytes::len)
            }
            Local::ConfigGet(words) | Local::PubSub(super::PubSub::Subscribers(words)) => {
                size_of_words(words)
            }
            _ => 0,
        }
    }
}

#[inline(never)]
fn size_of_words(words: &[Bytes]) -> usize {
    words.iter().map(|word| size_of::<Bytes>() + word.len()).sum()
}
