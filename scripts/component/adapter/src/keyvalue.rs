//! `wasi:keyvalue`, in both of its drafts. A bucket is a prefix of the store's keys.

use alloc::rc::Rc;
use alloc::string::ToString;
use alloc::vec::Vec;

use crate::abi::{Slice, exports, give_list, lower_as};
use crate::handles::{Own, own};
use crate::store::{self, Answer, Operation};
use crate::system::Errno;

/// With every byte escaped, the pattern for its keys is still no longer than a key.
const IDENTIFIER_MAX_BYTES: u32 = 255;
/// A page of `list-keys` ends once it has this many keys, or this many bytes.
const PAGE_KEYS: usize = 1_000;
const PAGE_BYTES: usize = 32 * 1_024;

#[derive(Clone, Copy)]
enum Error {
    NoSuchStore,
    AccessDenied,
    Other(&'static str),
}

type Result<T, E = Error> = core::result::Result<T, E>;

lower_as!(Error => (u8, Slice), |it| match it {
    Error::NoSuchStore => (0, Slice::EMPTY),
    Error::AccessDenied => (1, Slice::EMPTY),
    Error::Other(text) => (2, crate::abi::give(text.as_bytes())),
});

const NO_NUMBER: Error = Error::Other("the value is not an integer, or the sum is out of range");

impl From<Errno> for Error {
    fn from(errno: Errno) -> Error {
        Error::Other(match errno {
            Errno::ACCES => return Error::AccessDenied,
            Errno::DOM => return NO_NUMBER,
            Errno::BADF => "this node has no wasi:keyvalue: upgrade the cluster",
            Errno::NAMETOOLONG => "the key and its bucket's prefix have more than 1024 bytes",
            Errno::FBIG => "the value exceeds 1 MiB, or a quarter of --memory",
            Errno::NOSPC => "the store is full",
            Errno::NETDOWN => "the node has no majority; nothing has changed",
            _ => "the store has not answered; a write may or may not have happened",
        })
    }
}

/// Turns the error for a missing key into `None`.
fn if_present(outcome: Result<Answer, Errno>) -> Result<Option<Answer>> {
    match outcome {
        Err(Errno::NOENT) => Ok(None),
        outcome => Ok(Some(outcome?)),
    }
}

fn get(key: &[u8]) -> Result<Option<Answer>> {
    if_present(store::ask(Operation::Get, key, Slice::EMPTY, 0))
}

fn give_value(key: &[u8]) -> Result<Option<Slice>> {
    Ok(get(key)?.map(Answer::give).transpose()?)
}

struct Bucket {
    prefix: Vec<u8>,
}

/// A key as the guest names it, and its value if it has one.
type Entry = (Vec<u8>, Option<Vec<u8>>);

impl Bucket {
    fn open(identifier: Slice) -> Result<Own<Bucket>> {
        if identifier.length > IDENTIFIER_MAX_BYTES {
            return Err(Error::NoSuchStore);
        }
        // wasmtime has only the first of these names, and Spin provides the second.
        let prefix = match &identifier.bytes()[..] {
            b"" | b"default" => Vec::new(),
            name => [name, b":"].concat(),
        };
        Ok(own(Bucket { prefix }))
    }

    /// The key in the store.
    fn key(&self, key: Slice) -> Vec<u8> {
        [&self.prefix[..], &key.bytes()].concat()
    }

    fn set(&self, key: Slice, value: Slice) -> Result<()> {
        Ok(store::ask(Operation::Put, &self.key(key), value, 0).map(drop)?)
    }

    /// Returns whether the key has existed.
    fn apply(&self, operation: Operation, key: Slice) -> Result<bool> {
        Ok(if_present(store::ask(operation, &self.key(key), Slice::EMPTY, 0))?.is_some())
    }

    fn add(&self, key: Slice, delta: u64) -> Result<u64> {
        Ok(store::ask(Operation::Add, &self.key(key), Slice::EMPTY, delta)?.number()?)
    }

    /// Keeps the values in the adapter, because the guest could not free them after a later failure.
    fn get_many(&self, keys: Slice) -> Result<Vec<Entry>> {
        let entry = |key| {
            let value = get(&self.key(key))?.map(Answer::bytes).transpose()?;
            Ok((key.bytes(), value))
        };
        keys.elements(8).map(Slice::load).map(entry).collect()
    }

    /// The glob pattern for its keys.
    fn pattern(&self) -> Vec<u8> {
        self.prefix.iter().flat_map(|byte| [b'\\', *byte]).chain([b'*']).collect()
    }

    /// A page of keys, and the cursor of the next page. Only the last page can be empty.
    fn list(&self, mut cursor: u64) -> Result<(Slice, Option<u64>)> {
        let pattern = self.pattern();
        let mut keys = Vec::new();
        let mut bytes = 0;
        loop {
            let page = store::ask(Operation::Scan, &pattern, Slice::EMPTY, cursor)?.bytes()?;
            let mut items = store::items(&page);
            let next = items.next().and_then(parse_cursor);
            let names = items.filter_map(|key| key.strip_prefix(&self.prefix[..]));
            for name in names.filter(|name| str::from_utf8(name).is_ok()) {
                bytes += name.len();
                keys.push(name.to_vec());
            }
            match next {
                Some(next) if keys.len() < PAGE_KEYS && bytes < PAGE_BYTES => cursor = next,
                _ => return Ok((give_list(keys), next)),
            }
        }
    }
}

fn parse_cursor(text: &[u8]) -> Option<u64> {
    str::from_utf8(text).ok()?.parse().ok()
}

/// The resource `cas`: a key, and the version that it must still have.
struct Cas {
    key: Vec<u8>,
    version: u64,
}

impl Cas {
    fn new(key: Vec<u8>) -> Result<Own<Cas>> {
        let version = store::ask(Operation::Version, &key, Slice::EMPTY, 0)?.number()?;
        Ok(own(Cas { key, version }))
    }

    /// The value may be newer than the version, but then the swap fails. A missing key is not read, because
    /// a value that came and went would leave the version at 0.
    fn current(&self) -> Result<Option<Slice>> {
        if self.version == 0 { Ok(None) } else { give_value(&self.key) }
    }

    /// The inner result stands for `cas-error`: an error of the store, or the handle for another attempt.
    fn swap(&self, value: Slice) -> Result<(), Result<Error, Own<Cas>>> {
        match store::ask(Operation::Swap, &self.key, value, self.version) {
            Ok(_) => Ok(()),
            Err(Errno::BUSY) => Err(Cas::new(self.key.clone()).map_or_else(Ok, Err)),
            Err(errno) => Err(Ok(errno.into())),
        }
    }
}

exports! { "wasi:keyvalue/store@0.2.0-draft":
    "open"(identifier[n]: Slice) -> memory { Bucket::open(identifier) }
    "[method]bucket.get"(this: Rc<Bucket>, key[n]: Slice) -> memory { give_value(&this.key(key)) }
    "[method]bucket.set"(this: Rc<Bucket>, key[n]: Slice, value[m]: Slice) -> memory { this.set(key, value) }
    "[method]bucket.delete"(this: Rc<Bucket>, key[n]: Slice) -> memory {
        this.apply(Operation::Delete, key).map(drop)
    }
    "[method]bucket.exists"(this: Rc<Bucket>, key[n]: Slice) -> memory { this.apply(Operation::Exists, key) }
    "[method]bucket.list-keys"(this: Rc<Bucket>, has_cursor: bool, cursor: u64) -> memory {
        this.list(if has_cursor { cursor } else { 0 })
    }
}

exports! { "wasi:keyvalue/store@0.2.0-draft2":
    "[method]bucket.list-keys"(this: Rc<Bucket>, has_cursor: bool, text[n]: Slice) -> memory {
        let cursor = if has_cursor { parse_cursor(&text.bytes()) } else { Some(0) };
        let (keys, next) = this.list(cursor.ok_or(Error::Other("the cursor is not from list-keys"))?)?;
        Result::<_>::Ok((keys, next.map(|it| it.to_string().into_bytes())))
    }
}

// The store's integers have a sign, and those of this draft have none.
exports! { "wasi:keyvalue/atomics@0.2.0-draft":
    "increment"(bucket: Rc<Bucket>, key[n]: Slice, delta: u64) -> memory {
        i64::try_from(delta).map_err(|_| NO_NUMBER)?;
        let sum = bucket.add(key, delta)?.cast_signed();
        u64::try_from(sum).map_err(|_| Error::Other("the sum is stored, but it is negative"))
    }
}

exports! { "wasi:keyvalue/atomics@0.2.0-draft2":
    "increment"(bucket: Rc<Bucket>, key[n]: Slice, delta: u64) -> memory { bucket.add(key, delta) }
    "[static]cas.new"(bucket: Rc<Bucket>, key[n]: Slice) -> memory { Cas::new(bucket.key(key)) }
    "[method]cas.current"(this: Rc<Cas>) -> memory { this.current() }
    "swap"(cas: Own<Cas>, value[n]: Slice) -> memory { cas.0.swap(value) }
}

exports! { "wasi:keyvalue/batch@0.2.0-draft":
    "get-many"(bucket: Rc<Bucket>, keys[n]: Slice) -> memory {
        let if_found = |(key, value): Entry| Some((key, value?));
        bucket.get_many(keys).map(|entries| give_list(entries.into_iter().map(if_found).collect()))
    }
    "set-many"(bucket: Rc<Bucket>, pairs[n]: Slice) -> memory {
        pairs.elements(16).try_for_each(|at| bucket.set(Slice::load(at), Slice::load(at + 8)))
    }
    "delete-many"(bucket: Rc<Bucket>, keys[n]: Slice) -> memory {
        keys.elements(8).try_for_each(|at| bucket.apply(Operation::Delete, Slice::load(at)).map(drop))
    }
}

exports! { "wasi:keyvalue/batch@0.2.0-draft2":
    "get-many"(bucket: Rc<Bucket>, keys[n]: Slice) -> memory { bucket.get_many(keys).map(give_list) }
}
