//! Collects the messages of a request, within the memory that the calls of a connection share.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use protobuf::{FromJson, Message};

use crate::status::Failure;
use crate::{CallId, Code, MESSAGE_MAX_BYTES, Method, PREFIX_BYTES};

/// Messages up to this size have a pool of their own, so that they never wait for a large one.
const SMALL_MAX_BYTES: usize = 16 * 1024;
/// Under [`Pressure::High`], only messages up to this size may begin.
const TINY_MAX_BYTES: usize = SMALL_MAX_BYTES / 4;
/// The indices of the pools for small and for large messages.
const SMALL: usize = 0;
const LARGE: usize = 1;
/// The sizes of the pools. A message that exceeds its pool must be alone in it.
const POOL_BYTES: [usize; 2] = [16 * SMALL_MAX_BYTES, base::limits::KV_COMMAND_MAX_BYTES - 64];
/// JSON of unknown size waits for this much once it is not small. The few messages that are longer still take
/// the rest without waiting, because others in their pool may be waiting for them.
const JSON_LARGE_BYTES: usize = POOL_BYTES[LARGE];
/// The size of a message is checked after each piece of JSON of this size.
const JSON_PIECE_BYTES: usize = 4 * 1024;

const TOO_LARGE: Failure = Failure::new(Code::InvalidArgument, "etcdserver: request is too large");
const INCOMPLETE: Failure = Failure::new(Code::InvalidArgument, "the request is incomplete");
const MALFORMED: Failure = Failure::new(Code::Internal, "the request is not valid protobuf");
const SURPLUS: Failure = Failure::new(Code::InvalidArgument, "this method takes only one message");
const COMPRESSED: Failure =
    Failure::new(Code::Unimplemented, "compressed messages are not supported");

/// The memory that a call needs for its next message.
pub struct Reservation {
    pub call: CallId,
    pub bytes: usize,
}

/// The memory for messages. A message reserves all that it can need, so every message that has begun can end.
#[derive(Default)]
pub struct Pools {
    /// What is reserved in each pool. Invariant: the sum over the inboxes of all calls.
    used_bytes: [usize; 2],
    /// The reservations that wait for each pool, the oldest first.
    waiting: [VecDeque<Reservation>; 2],
    pub pressure: Pressure,
}

/// How short the owner is of memory. Messages that have begun are received in any case.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Pressure {
    /// All messages may begin.
    #[default]
    None,
    /// Messages of 16 KiB or more wait, and so does JSON of unknown size.
    Some,
    /// Messages of more than 4 KiB wait, and so does JSON of unknown size.
    High,
}

fn pool_of(bytes: usize) -> usize {
    if bytes > SMALL_MAX_BYTES { LARGE } else { SMALL }
}

impl Pools {
    fn has_room(&self, bytes: usize) -> bool {
        let is_allowed = match self.pressure {
            Pressure::None => true,
            Pressure::Some => bytes < SMALL_MAX_BYTES,
            Pressure::High => bytes <= TINY_MAX_BYTES,
        };
        let used = self.used_bytes[pool_of(bytes)];
        is_allowed && (used + bytes <= POOL_BYTES[pool_of(bytes)] || used == 0)
    }

    /// Whether the next bytes may belong to a message that will have to wait for the owner's memory.
    #[inline]
    pub fn may_hold_back(&self) -> bool {
        self.pressure != Pressure::None && self.used_bytes[LARGE] == 0
    }

    /// The size of the next messages that wait.
    #[inline]
    pub fn wanted_bytes(&self) -> usize {
        self.waiting.iter().filter_map(VecDeque::front).map(|next| next.bytes).sum()
    }

    /// Removes a call whose wait is over. The bytes go to its [`Inbox::set_reserved`].
    #[inline]
    pub fn admit(&mut self) -> Option<Reservation> {
        let is_due =
            |pool: &usize| self.waiting[*pool].front().is_some_and(|it| self.has_room(it.bytes));
        let waiting = &mut self.waiting[(0..POOL_BYTES.len()).find(is_due)?];
        // An empty list keeps no memory.
        if waiting.len() == 1 { core::mem::take(waiting).pop_front() } else { waiting.pop_front() }
    }

    pub fn memory_bytes(&self) -> usize {
        let entries = self.waiting[SMALL].capacity() + self.waiting[LARGE].capacity();
        self.used_bytes[SMALL] + self.used_bytes[LARGE] + entries * size_of::<Reservation>()
    }
}

enum State {
    /// No message has begun.
    Between,
    /// The first `filled` bytes of a prefix have arrived.
    Prefix {
        prefix: [u8; PREFIX_BYTES],
        filled: usize,
    },
    /// `message` is the start of a message of this length.
    Protobuf {
        message: Vec<u8>,
        length: usize,
    },
    Json(Box<FromJson>),
    Complete(Vec<u8>),
    /// No message follows. Further bytes are dropped.
    Over,
}

/// The receiving half of a call.
pub struct Inbox {
    call: CallId,
    state: State,
    /// What a message in JSON reserves when it begins.
    json_bytes: usize,
    reserved_bytes: usize,
    /// Whether the call has a reservation in [`Pools::waiting`].
    is_waiting: bool,
    /// Whether the end of the request has been read.
    pub has_ended: bool,
}

impl Inbox {
    pub fn new(call: CallId, has_ended: bool) -> Inbox {
        Inbox {
            call,
            state: State::Between,
            json_bytes: SMALL_MAX_BYTES,
            reserved_bytes: 0,
            is_waiting: false,
            has_ended,
        }
    }

    /// Takes the announced size of the body, in bytes. A message is rarely longer than its JSON.
    #[inline]
    pub fn expect(&mut self, body_bytes: Option<u64>) {
        if let Some(bytes) = body_bytes {
            self.json_bytes =
                bytes.clamp(JSON_PIECE_BYTES as u64, MESSAGE_MAX_BYTES as u64) as usize;
        }
    }

    /// Takes as much off the front of `data` as it can.
    pub fn read(
        &mut self,
        data: &mut &[u8],
        method: &Method,
        is_grpc: bool,
        pools: &mut Pools,
    ) -> Result<(), Failure> {
        while !self.is_waiting {
            if !is_grpc && !matches!(self.state, State::Json(_)) {
                *data = data.trim_ascii_start();
            }
            match &mut self.state {
                State::Protobuf { message, length } if message.len() == *length => {
                    if !method.request.accepts(Message(message), 0) {
                        return Err(MALFORMED);
                    }
                    self.state = State::Complete(core::mem::take(message));
                }
                _ if data.is_empty() => break,
                State::Between if is_grpc => match data.split_first_chunk() {
                    Some((prefix, rest)) => {
                        *data = rest;
                        self.begin_protobuf(*prefix, pools)?;
                    }
                    None => self.state = State::Prefix { prefix: [0; PREFIX_BYTES], filled: 0 },
                },
                State::Prefix { prefix, filled } => {
                    prefix[*filled] = data[0];
                    *filled += 1;
                    *data = &data[1..];
                    if *filled == PREFIX_BYTES {
                        let prefix = *prefix;
                        self.begin_protobuf(prefix, pools)?;
                    }
                }
                State::Protobuf { message, length } => {
                    let missing = *length - message.len();
                    let (part, rest) = data.split_at(missing.min(data.len()));
                    message.reserve_exact(missing);
                    message.extend_from_slice(part);
                    *data = rest;
                }
                State::Between | State::Json(_) => self.read_json(data, method, pools)?,
                State::Complete(_) if method.streams_requests => break,
                State::Complete(_) => return Err(SURPLUS),
                State::Over => *data = &[],
            }
        }
        Ok(())
    }

    #[inline]
    fn begin_protobuf(
        &mut self,
        prefix: [u8; PREFIX_BYTES],
        pools: &mut Pools,
    ) -> Result<(), Failure> {
        let [0, length @ ..] = prefix else { return Err(COMPRESSED) };
        let length = u32::from_be_bytes(length) as usize;
        if length > MESSAGE_MAX_BYTES {
            return Err(TOO_LARGE);
        }
        self.state = State::Protobuf { message: Vec::new(), length };
        self.reserve(length, pools);
        Ok(())
    }

    /// Converts a piece of JSON. A message of unknown size counts as small until it turns out to be large.
    #[inline(never)]
    fn read_json(
        &mut self,
        data: &mut &[u8],
        method: &Method,
        pools: &mut Pools,
    ) -> Result<(), Failure> {
        let State::Json(json) = &mut self.state else {
            self.state = State::Json(Box::new(FromJson::new(method.request)));
            self.reserve(self.json_bytes, pools);
            return Ok(());
        };
        let invalid = |text| Failure { code: Code::InvalidArgument, text: Cow::Owned(text) };
        let taken = json.read(&data[..data.len().min(JSON_PIECE_BYTES)]).map_err(invalid)?;
        *data = &data[taken..];
        let bytes = json.message_bytes();
        if bytes > MESSAGE_MAX_BYTES {
            return Err(TOO_LARGE);
        } else if let Some(message) = json.take() {
            self.state = State::Complete(message);
            self.set_reserved(bytes.min(self.reserved_bytes), pools);
        } else if bytes > self.reserved_bytes.max(JSON_LARGE_BYTES) {
            self.set_reserved(MESSAGE_MAX_BYTES, pools);
        } else if bytes > self.reserved_bytes {
            self.reserve(JSON_LARGE_BYTES, pools);
        }
        Ok(())
    }

    #[inline]
    fn reserve(&mut self, bytes: usize, pools: &mut Pools) {
        if pools.has_room(bytes) && pools.waiting[pool_of(bytes)].is_empty() {
            return self.set_reserved(bytes, pools);
        }
        pools.waiting[pool_of(bytes)].push_back(Reservation { call: self.call, bytes });
        self.is_waiting = true;
    }

    #[inline]
    pub fn set_reserved(&mut self, bytes: usize, pools: &mut Pools) {
        pools.used_bytes[pool_of(self.reserved_bytes)] -= self.reserved_bytes;
        pools.used_bytes[pool_of(bytes)] += bytes;
        self.reserved_bytes = bytes;
        self.is_waiting = false;
    }

    /// Handles the end of the request, after all its bytes.
    pub fn read_end(&mut self, method: &Method, is_grpc: bool) -> Result<(), Failure> {
        match self.state {
            State::Complete(_) | State::Over => {}
            _ if self.is_waiting => {}
            State::Between if method.streams_requests => self.state = State::Over,
            // The gateway takes an empty body for an empty object.
            State::Between if !is_grpc => self.state = State::Complete(Vec::new()),
            _ => return Err(INCOMPLETE),
        }
        Ok(())
    }

    /// Whether a message can be taken. The only message of a call waits for the end of the request, so that a
    /// request that is refused has had no effect.
    pub fn has_message(&self, method: &Method) -> bool {
        matches!(self.state, State::Complete(_)) && (self.has_ended || method.streams_requests)
    }

    pub fn take(&mut self, method: &Method, pools: &mut Pools) -> Option<Vec<u8>> {
        if !self.has_message(method) {
            return None;
        }
        let State::Complete(message) = &mut self.state else { return None };
        let message = core::mem::take(message);
        self.state = if method.streams_requests { State::Between } else { State::Over };
        self.set_reserved(0, pools);
        Some(message)
    }

    pub fn is_over(&self) -> bool {
        matches!(self.state, State::Over)
    }

    /// Drops what has arrived and what will.
    #[inline]
    pub fn close(&mut self, pools: &mut Pools) {
        if self.is_over() {
            return;
        }
        if self.is_waiting {
            for waiting in &mut pools.waiting {
                waiting.retain(|it| it.call != self.call);
            }
        }
        self.state = State::Over;
        self.set_reserved(0, pools);
    }
}
