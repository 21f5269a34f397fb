//! Requests to the replicated store. A process waits for each, so it has at most one.

use alloc::vec::Vec;

use base::limits::{KEY_MAX_BYTES, WASI_LISTED_KEYS_MAX};
use wasm::SnapshotError::Damaged;

use crate::config::Limits;
use crate::errno::{Errno, require};
use crate::files::is_key;
use crate::heap::{self, OutOfMemory};
use crate::process::Output;
use crate::record::{self, Loader, Saver};
use crate::worker::Slot;

/// Numbers the requests of a process from 1, on any machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ticket(pub u64);

/// What a process wants from the store. The owner adds its prefix and its epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// What to do.
    pub operation: Operation,
    /// The key; for [`Operation::List`], the cursor.
    pub key: Vec<u8>,
    /// The bytes to write, if any.
    pub value: Vec<u8>,
}

/// What to do with a key. Each can also be answered with one of the three failures.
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
    /// Continue a listing of all keys, or begin one if the cursor is empty: [`Reply::Keys`].
    List,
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
        /// At most [`WASI_LISTED_KEYS_MAX`], in any order. There may be none.
        keys: &'a [&'a [u8]],
        /// The cursor for the next page, no longer than a key. It is empty after the last page.
        cursor: &'a [u8],
    },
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

/// The errors that a reply can turn into.
const FAILURES: [Errno; 8] = [
    Errno::NoEnt,
    Errno::Exist,
    Errno::NoSpc,
    Errno::Acces,
    Errno::Io,
    Errno::Fbig,
    Errno::NoMem,
    Errno::NetDown,
];

#[derive(Default)]
enum Exchange {
    #[default]
    Idle,
    Asked(Request),
    Answered(Result<Vec<u8>, Errno>),
}

#[derive(Default)]
pub(crate) struct Store {
    /// Of the latest request.
    ticket: u64,
    exchange: Exchange,
    /// Whether the owner has seen the request. This is not saved.
    is_reported: bool,
    pub(crate) page: Page,
    /// The worker whose pending call may use the exchange and the page. Others wait until that call is over.
    pub(crate) user: Option<Slot>,
    /// The size of the largest value that the process can have open.
    pub(crate) value_bytes_max: usize,
}

/// The current page of a listing of `/kv`. The default is the empty page before the first one.
#[derive(Default)]
pub(crate) struct Page {
    /// How many keys came before it.
    pub(crate) first: u64,
    pub(crate) keys: Vec<Vec<u8>>,
    pub(crate) cursor: Vec<u8>,
    pub(crate) is_last: bool,
}

impl Store {
    pub(crate) fn new(limits: &Limits) -> Store {
        Store { value_bytes_max: limits.value_bytes(), ..Store::default() }
    }

    /// Whether a worker could [claim](Self::claim) it. The request of an ended worker is awaited first.
    pub(crate) fn is_free(&self) -> bool {
        self.user.is_none() && !self.is_waiting()
    }

    /// Reserves it for the pending call of a worker, if that is possible now.
    pub(crate) fn claim(&mut self, slot: Slot) -> bool {
        if self.is_free() {
            self.user = Some(slot);
        }
        self.user == Some(slot)
    }

    /// Ends the reservation of a worker, and returns whether it had one.
    pub(crate) fn leave(&mut self, slot: Slot) -> bool {
        let was_user = self.user.take_if(|user| *user == slot).is_some();
        if was_user && !self.is_waiting() {
            self.exchange = Exchange::Idle;
        }
        was_user
    }

    /// Whether this worker waits for a reply.
    pub(crate) fn keeps_waiting(&self, slot: Slot) -> bool {
        self.is_waiting() && self.user == Some(slot)
    }

    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.exchange, Exchange::Asked(_))
    }

    pub(crate) fn ask(&mut self, request: Request) {
        self.ticket += 1;
        self.exchange = Exchange::Asked(request);
        self.is_reported = false;
    }

    /// Ends the exchange, and returns its answer if there is one.
    pub(crate) fn take_answer(&mut self) -> Option<Result<Vec<u8>, Errno>> {
        let Exchange::Answered(answer) = core::mem::take(&mut self.exchange) else { return None };
        Some(answer)
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output<'_>> {
        let Exchange::Asked(request) = &self.exchange else { return None };
        let is_new = !core::mem::replace(&mut self.is_reported, true);
        is_new.then_some(Output::Store { ticket: Ticket(self.ticket), request })
    }

    /// Returns the number of bytes that the reply has brought.
    pub(crate) fn handle_reply(
        &mut self,
        ticket: Ticket,
        reply: Reply<'_>,
    ) -> Result<usize, ReplyError> {
        use Operation::{Append, Create, Delete, Get, List, Overwrite, Put};
        let operation = match &self.exchange {
            Exchange::Asked(request) if ticket.0 == self.ticket => request.operation,
            _ => return Err(ReplyError::NotPending),
        };
        let (answer, bytes) = match (operation, reply) {
            (Put | Create | Append | Overwrite(_) | Delete, Reply::Done) => (Ok(Vec::new()), 0),
            (Get, Reply::Value(value)) => {
                let fits = require(value.len() <= self.value_bytes_max, Errno::Fbig);
                (fits.and_then(|()| Ok(heap::copy(value)?)), value.len())
            }
            (List, Reply::Keys { keys, cursor })
                if keys.len() <= WASI_LISTED_KEYS_MAX && cursor.len() <= KEY_MAX_BYTES =>
            {
                let answer = self.page.turn(keys, cursor).map(|()| Vec::new());
                (answer.map_err(Errno::from), keys.iter().map(|key| key.len()).sum())
            }
            (Get | Delete, Reply::Missing) => (Err(Errno::NoEnt), 0),
            (Create, Reply::Exists) => (Err(Errno::Exist), 0),
            (_, Reply::Full) => (Err(Errno::NoSpc), 0),
            (_, Reply::Denied) => (Err(Errno::Acces), 0),
            (_, Reply::Unavailable) => (Err(Errno::NetDown), 0),
            (_, Reply::Unknown) => (Err(Errno::Io), 0),
            _ => return Err(ReplyError::Mismatch),
        };
        self.exchange = Exchange::Answered(answer);
        Ok(bytes)
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let exchange = match &self.exchange {
            Exchange::Asked(request) => request.key.capacity() + request.value.capacity(),
            Exchange::Answered(Ok(value)) => value.capacity(),
            _ => 0,
        };
        exchange
            + self.page.cursor.capacity()
            + self.page.keys.iter().map(Vec::capacity).sum::<usize>()
    }

    pub(crate) fn save(&self, s: &mut Saver) {
        s.number(self.ticket);
        match &self.exchange {
            Exchange::Idle => s.tag(0),
            Exchange::Asked(request) => request.save(s.tag(1)),
            Exchange::Answered(Ok(value)) => s.tag(2).bytes(value),
            Exchange::Answered(Err(errno)) => s.tag(3).tag(*errno as u8),
        };
        let page = &self.page;
        s.number(page.first).bytes(&page.cursor).flag(page.is_last).count(page.keys.len());
        page.keys.iter().fold(s, |s, key| s.bytes(key));
    }

    pub(crate) fn load(l: &mut Loader<'_>, limits: &Limits) -> record::Result<Store> {
        let value_bytes_max = limits.value_bytes();
        let ticket = l.counter();
        let exchange = match l.tag() {
            0 => Exchange::Idle,
            1 => Exchange::Asked(Request::load(l, value_bytes_max)?),
            2 => Exchange::Answered(Ok(l.bytes(value_bytes_max, "values"))),
            3 => {
                let number = l.tag();
                Exchange::Answered(Err(*FAILURES
                    .iter()
                    .find(|it| **it as u8 == number)
                    .ok_or(Damaged)?))
            }
            _ => return Err(Damaged),
        };
        let first = l.counter();
        let cursor = l.bytes(KEY_MAX_BYTES, "keys");
        let mut page = Page { first, keys: Vec::new(), cursor, is_last: l.flag() };
        for _ in 0..l.count(WASI_LISTED_KEYS_MAX, "keys") {
            heap::push(&mut page.keys, l.bytes(KEY_MAX_BYTES, "keys"))?;
        }
        // The record of a pool names the user later.
        let user = (!matches!(exchange, Exchange::Idle)).then_some(0);
        Ok(Store { ticket, exchange, is_reported: false, page, user, value_bytes_max })
    }
}

impl Page {
    fn turn(&mut self, listed: &[&[u8]], cursor: &[u8]) -> Result<(), OutOfMemory> {
        let mut keys = Vec::new();
        for key in listed.iter().filter(|key| is_key(key)) {
            heap::push(&mut keys, heap::copy(key)?)?;
        }
        let first = self.first + self.keys.len() as u64;
        *self = Page { first, keys, cursor: heap::copy(cursor)?, is_last: cursor.is_empty() };
        Ok(())
    }
}

impl Request {
    fn save<'a>(&self, s: &'a mut Saver) -> &'a mut Saver {
        match self.operation {
            Operation::Get => s.tag(0),
            Operation::Put => s.tag(1),
            Operation::Create => s.tag(2),
            Operation::Append => s.tag(3),
            Operation::Overwrite(offset) => s.tag(4).number(offset.into()),
            Operation::Delete => s.tag(5),
            Operation::List => s.tag(6),
        };
        s.bytes(&self.key).bytes(&self.value)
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
            _ => return Err(Damaged),
        };
        let (key, value) = (l.bytes(KEY_MAX_BYTES, "keys"), l.bytes(value_bytes_max, "values"));
        record::check(operation == Operation::List || is_key(&key), "key")?;
        Ok(Request { operation, key, value })
    }
}
