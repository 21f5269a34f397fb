//! Requests to the replicated store. A worker waits for each, so it has at most one.

use alloc::vec::Vec;

use base::limits::{KEY_MAX_BYTES, VALUE_MAX_BYTES, WASI_INSTANCES_MAX};
use wasm::SnapshotError::Damaged;

use crate::config::Limits;
use crate::heap::{self, OutOfMemory};
use crate::record::{self, Loader, Saver};

/// Numbers the requests of a process from 1, on any machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ticket(pub u64);

/// What a process wants from the store. The owner adds its prefix and its epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// What to do.
    pub operation: Operation,
    /// The key, which may contain any bytes; or what the operation says.
    pub key: Vec<u8>,
    /// The bytes to write, if any.
    pub value: Vec<u8>,
}

/// What to do with a key. Each can also be answered with one of the failures.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    /// Read it: [`Reply::Value`] or [`Reply::Missing`].
    Get,
    /// Replace its value, as `SET` does: [`Reply::Done`].
    Put,
    /// Set it unless it exists, as `SET … NX` does: [`Reply::Done`] or [`Reply::Exists`].
    Create,
    /// Extend its value, as `APPEND` does: [`Reply::Done`].
    Append,
    /// Overwrite its value from this offset on, as `SETRANGE` does: [`Reply::Done`].
    Overwrite(u32),
    /// Remove it: [`Reply::Done`] or [`Reply::Missing`].
    Delete,
    /// Continue a listing of all keys from the cursor in `key`, or begin one if that is empty:
    /// [`Reply::Keys`].
    List,
    /// Look whether it exists: [`Reply::Done`] or [`Reply::Missing`].
    Exists,
    /// Add to its number, as `INCRBY` does: [`Reply::Number`] or [`Reply::NoNumber`].
    Add(i64),
    /// Read its version, which changes with every write and is 0 for a missing key: [`Reply::Number`].
    Version,
    /// Replace its value if it still has this version: [`Reply::Done`] or [`Reply::Changed`].
    Swap(u64),
    /// List the keys that match the pattern in `key` from this cursor on, as `SCAN` does: [`Reply::Keys`].
    Scan(u64),
}

/// The outcome of a [`Request`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reply<'a> {
    /// The change is committed.
    Done,
    /// The value of the key.
    Value(&'a [u8]),
    /// A page of a listing.
    Keys {
        /// In any order. There may be none. [`Operation::List`] takes at most
        /// [`WASI_LISTED_KEYS_MAX`](base::limits::WASI_LISTED_KEYS_MAX).
        keys: &'a [&'a [u8]],
        /// The cursor for the next page, no longer than a key. It is empty after the last page.
        cursor: &'a [u8],
    },
    /// A sum or a version.
    Number(i64),
    /// The value is no integer, or the sum would overflow. The key is unchanged: `EDOM`.
    NoNumber,
    /// The key has another version, which it keeps: `EBUSY`.
    Changed,
    /// There is no such key.
    Missing,
    /// The key exists, and is unchanged.
    Exists,
    /// The store has no room, and is unchanged: `ENOSPC`.
    Full,
    /// The process may not do this, and the store is unchanged: `EACCES`.
    Denied,
    /// The node has no majority, so the request was not sent: `ENETDOWN`.
    Unavailable,
    /// The store has not answered in time, and may or may not have changed: `EIO`.
    Unknown,
}

/// A reply is rejected. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReplyError {
    /// The process does not wait for this ticket.
    #[error("the process does not wait for this ticket")]
    NotPending,
    /// It does not answer this operation, or exceeds the limits of a page.
    #[error("the reply does not fit the request")]
    Mismatch,
}

/// The requests of all workers that have no reply yet.
pub(crate) struct Store {
    /// The number of the latest request.
    last_ticket: u64,
    /// Invariant: sorted by ticket. A request stays here even if its worker has ended.
    pending: Vec<(Ticket, Request)>,
    /// How many of those the owner has seen. This is not saved.
    reported: usize,
    /// The size of the largest value that a worker can have open.
    pub(crate) value_bytes_max: usize,
}

impl Store {
    pub(crate) fn new(limits: &Limits) -> Store {
        let value_bytes_max = limits.value_bytes();
        Store { last_ticket: 0, pending: Vec::new(), reported: 0, value_bytes_max }
    }

    /// The longest value that a program may write. It may read the longer ones of etcd's clients.
    pub(crate) fn written_bytes_max(&self) -> usize {
        self.value_bytes_max.min(VALUE_MAX_BYTES)
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Whether it takes a further request, of any size. The owner has copies of all that are pending.
    pub(crate) fn has_room(&self) -> bool {
        let bytes: usize = self.pending.iter().map(|(_, request)| request.value.len()).sum();
        self.pending.len() < WASI_INSTANCES_MAX && bytes < self.written_bytes_max()
    }

    pub(crate) fn ask(&mut self, request: Request) -> Result<Ticket, OutOfMemory> {
        let ticket = Ticket(self.last_ticket + 1);
        heap::push(&mut self.pending, (ticket, request))?;
        self.last_ticket = ticket.0;
        Ok(ticket)
    }

    /// The oldest request that the owner has not seen.
    pub(crate) fn poll_request(&mut self) -> Option<(Ticket, &Request)> {
        let (ticket, request) = self.pending.get(self.reported)?;
        self.reported += 1;
        Some((*ticket, request))
    }

    pub(crate) fn has_unreported(&self) -> bool {
        self.reported < self.pending.len()
    }

    pub(crate) fn request(&self, ticket: Ticket) -> Option<&Request> {
        self.position(ticket).map(|index| &self.pending[index].1)
    }

    /// Forgets a request that has been answered.
    pub(crate) fn remove(&mut self, ticket: Ticket) {
        if let Some(index) = self.position(ticket) {
            self.pending.remove(index);
            self.reported -= usize::from(index < self.reported);
        }
    }

    fn position(&self, ticket: Ticket) -> Option<usize> {
        self.pending.iter().position(|(pending, _)| *pending == ticket)
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.pending.iter().map(|(_, it)| it.key.capacity() + it.value.capacity()).sum()
    }

    /// Without the requests, whose place in the record depends on whether the process has a pool.
    pub(crate) fn save(&self, s: &mut Saver) {
        s.number(self.last_ticket);
    }

    pub(crate) fn load(l: &mut Loader<'_>, limits: &Limits) -> Store {
        Store { last_ticket: l.counter(), ..Store::new(limits) }
    }

    /// Saves the request of a process without a pool, if it has one. That is always the latest one.
    pub(crate) fn save_only_request(&self, s: &mut Saver) {
        self.pending.iter().for_each(|(_, request)| request.save(s));
    }

    pub(crate) fn load_only_request(&mut self, l: &mut Loader<'_>) -> record::Result<Ticket> {
        let ticket = Ticket(self.last_ticket);
        self.load_request(l, ticket).map(|()| ticket)
    }

    /// Saves the requests of a pool.
    pub(crate) fn save_requests(&self, s: &mut Saver) {
        s.count(self.pending.len());
        self.pending.iter().for_each(|(ticket, request)| request.save(s.number(ticket.0)));
    }

    pub(crate) fn load_requests(&mut self, l: &mut Loader<'_>) -> record::Result<()> {
        record::check(self.pending.is_empty(), "request to the store")?;
        for _ in 0..l.count(WASI_INSTANCES_MAX, "requests to the store") {
            let ticket = Ticket(l.counter());
            self.load_request(l, ticket)?;
        }
        Ok(())
    }

    fn load_request(&mut self, l: &mut Loader<'_>, ticket: Ticket) -> record::Result<()> {
        let request = Request::load(l, self.value_bytes_max)?;
        let is_later = self.pending.last().is_none_or(|(before, _)| *before < ticket);
        record::check(is_later && ticket.0 <= self.last_ticket, "request to the store")?;
        Ok(heap::push(&mut self.pending, (ticket, request))?)
    }
}

impl Request {
    fn save(&self, s: &mut Saver) {
        match self.operation {
            Operation::Get => s.tag(0),
            Operation::Put => s.tag(1),
            Operation::Create => s.tag(2),
            Operation::Append => s.tag(3),
            Operation::Overwrite(offset) => s.tag(4).number(offset.into()),
            Operation::Delete => s.tag(5),
            Operation::List => s.tag(6),
            Operation::Exists => s.tag(7),
            Operation::Add(delta) => s.tag(8).number(delta.cast_unsigned()),
            Operation::Version => s.tag(9),
            Operation::Swap(version) => s.tag(10).number(version),
            Operation::Scan(cursor) => s.tag(11).number(cursor),
        };
        s.bytes(&self.key).bytes(&self.value);
    }

    fn load(l: &mut Loader<'_>, value_bytes_max: usize) -> record::Result<Request> {
        let operation = match l.tag() {
            0 => Operation::Get,
            1 => Operation::Put,
            2 => Operation::Create,
            3 => Operation::Append,
            4 => Operation::Overwrite(l.count(value_bytes_max, "values") as u32),
            5 => Operation::Delete,
            6 => Operation::List,
            7 => Operation::Exists,
            8 => Operation::Add(l.number().cast_signed()),
            9 => Operation::Version,
            10 => Operation::Swap(l.number()),
            11 => Operation::Scan(l.number()),
            _ => return Err(Damaged),
        };
        let (key, value) = (l.bytes(KEY_MAX_BYTES, "keys"), l.bytes(value_bytes_max, "values"));
        Ok(Request { operation, key, value })
    }
}
