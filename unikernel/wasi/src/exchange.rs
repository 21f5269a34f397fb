//! One worker's dealings with the store: the reply that it awaits or has got, and its listing of `/kv`.

use alloc::vec::Vec;

use base::limits::{KEY_MAX_BYTES, WASI_LISTED_KEYS_MAX};
use wasm::SnapshotError::Damaged;

use crate::errno::{Errno, require};
use crate::files::is_key;
use crate::heap::{self, OutOfMemory};
use crate::record::{self, Loader, Saver};
use crate::store::{Operation, Reply, ReplyError, Ticket};

/// The errors that a reply can turn into.
const FAILURES: [Errno; 10] = [
    Errno::NoEnt,
    Errno::Exist,
    Errno::NoSpc,
    Errno::Acces,
    Errno::Io,
    Errno::Fbig,
    Errno::NoMem,
    Errno::NetDown,
    Errno::Dom,
    Errno::Busy,
];

/// What a reply means for the call that waits for it.
pub(crate) type Answer = Result<Vec<u8>, Errno>;

#[derive(Default)]
pub(crate) enum Stage {
    #[default]
    Idle,
    /// The pending call waits for the reply to this request.
    Asked(Ticket),
    /// The pending call has yet to take this.
    Answered(Answer),
    /// A call has told the program the length of these bytes, and a further call will fetch them.
    Kept(Vec<u8>),
}

#[derive(Default)]
pub(crate) struct Exchange {
    pub(crate) stage: Stage,
    pub(crate) page: Page,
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

impl Exchange {
    /// The request whose reply it waits for.
    pub(crate) fn ticket(&self) -> Option<Ticket> {
        if let Stage::Asked(ticket) = self.stage { Some(ticket) } else { None }
    }

    pub(crate) fn has_answer(&self) -> bool {
        matches!(self.stage, Stage::Answered(_))
    }

    /// Ends the exchange, and returns its answer if there is one.
    pub(crate) fn take_answer(&mut self) -> Option<Answer> {
        let Stage::Answered(answer) = core::mem::take(&mut self.stage) else { return None };
        Some(answer)
    }

    /// A call is over. An answer that it has not taken must not reach the next call.
    pub(crate) fn end_call(&mut self) {
        if self.has_answer() {
            self.stage = Stage::Idle;
        }
    }

    /// Takes the reply to an operation, and returns the number of bytes that it has brought.
    pub(crate) fn handle_reply(
        &mut self,
        operation: Operation,
        reply: Reply<'_>,
        value_bytes_max: usize,
    ) -> Result<usize, ReplyError> {
        use Operation::{
            Add, Append, Create, Delete, Exists, Get, List, Overwrite, Put, Scan, Swap, Version,
        };
        let answer = match (operation, reply) {
            (Put | Create | Append | Overwrite(_) | Delete | Exists | Swap(_), Reply::Done) => {
                Ok(Vec::new())
            }
            (Get, Reply::Value(value)) => copy_within(value, value_bytes_max),
            (Add(_) | Version, Reply::Number(it)) => {
                copy_within(&it.to_le_bytes(), value_bytes_max)
            }
            (List, Reply::Keys { keys, cursor })
                if keys.len() <= WASI_LISTED_KEYS_MAX && cursor.len() <= KEY_MAX_BYTES =>
            {
                self.page.turn(keys, cursor).map(|()| Vec::new()).map_err(Errno::from)
            }
            (Scan(_), Reply::Keys { keys, cursor }) => join(cursor, keys, value_bytes_max),
            (Get | Delete | Exists, Reply::Missing) => Err(Errno::NoEnt),
            (Create, Reply::Exists) => Err(Errno::Exist),
            (Add(_), Reply::NoNumber) => Err(Errno::Dom),
            (Swap(_), Reply::Changed) => Err(Errno::Busy),
            (_, Reply::Full) => Err(Errno::NoSpc),
            (_, Reply::Denied) => Err(Errno::Acces),
            (_, Reply::Unavailable) => Err(Errno::NetDown),
            (_, Reply::Unknown) => Err(Errno::Io),
            _ => return Err(ReplyError::Mismatch),
        };
        self.stage = Stage::Answered(answer);
        Ok(match reply {
            Reply::Value(value) => value.len(),
            Reply::Keys { keys, .. } => keys.iter().map(|key| key.len()).sum(),
            _ => 0,
        })
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let value = match &self.stage {
            Stage::Answered(Ok(value)) | Stage::Kept(value) => value.capacity(),
            _ => 0,
        };
        value
            + self.page.cursor.capacity()
            + self.page.keys.iter().map(Vec::capacity).sum::<usize>()
    }

    /// `save_request` writes what tells the awaited request.
    pub(crate) fn save(&self, s: &mut Saver, save_request: &dyn Fn(&mut Saver, Ticket)) {
        match &self.stage {
            Stage::Idle => _ = s.tag(0),
            Stage::Asked(ticket) => save_request(s.tag(1), *ticket),
            Stage::Answered(Ok(value)) => _ = s.tag(2).bytes(value),
            Stage::Answered(Err(errno)) => _ = s.tag(3).tag(*errno as u8),
            Stage::Kept(value) => _ = s.tag(4).bytes(value),
        }
        let page = &self.page;
        s.number(page.first).bytes(&page.cursor).flag(page.is_last).count(page.keys.len());
        page.keys.iter().fold(s, |s, key| s.bytes(key));
    }

    pub(crate) fn load(
        l: &mut Loader<'_>,
        value_bytes_max: usize,
        load_request: &mut dyn FnMut(&mut Loader<'_>) -> record::Result<Ticket>,
    ) -> record::Result<Exchange> {
        let stage = match l.tag() {
            0 => Stage::Idle,
            1 => Stage::Asked(load_request(l)?),
            2 => Stage::Answered(Ok(l.bytes(value_bytes_max, "values"))),
            3 => {
                let number = l.tag();
                let errno = FAILURES.into_iter().find(|it| *it as u8 == number);
                Stage::Answered(Err(errno.ok_or(Damaged)?))
            }
            4 => Stage::Kept(l.bytes(value_bytes_max, "values")),
            _ => return Err(Damaged),
        };
        let first = l.counter();
        let cursor = l.bytes(KEY_MAX_BYTES, "keys");
        let mut page = Page { first, keys: Vec::new(), cursor, is_last: l.flag() };
        for _ in 0..l.count(WASI_LISTED_KEYS_MAX, "keys") {
            heap::push(&mut page.keys, l.bytes(KEY_MAX_BYTES, "keys"))?;
        }
        Ok(Exchange { stage, page })
    }
}

fn copy_within(value: &[u8], bytes_max: usize) -> Answer {
    require(value.len() <= bytes_max, Errno::Fbig)?;
    Ok(heap::copy(value)?)
}

/// The cursor and then the keys, each after its length in two bytes.
fn join(cursor: &[u8], keys: &[&[u8]], bytes_max: usize) -> Answer {
    let length = keys.iter().fold(2 + cursor.len(), |sum, key| sum + 2 + key.len());
    require(length <= bytes_max, Errno::Fbig)?;
    let mut bytes = heap::buffer(length)?;
    for item in core::iter::once(&cursor).chain(keys) {
        bytes.extend_from_slice(&(item.len() as u16).to_le_bytes());
        bytes.extend_from_slice(item);
    }
    Ok(bytes)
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
