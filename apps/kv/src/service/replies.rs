//! The unsent replies to one client.
//!
//! A client may send all its commands before it reads the first reply, as most client libraries do with a
//! pipeline. Queued replies are therefore small: 24 bytes for most, and values are not copied until they are
//! sent.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;

use super::encoding::{
    Progress, copy, write_bulk, write_elements, write_item, write_list, write_published,
};
use super::published::Published;
use crate::KvMachine;
use crate::machine::{Answer, Elements, Field, List, Pinned};
use crate::resp::{self, Protocol, Reply};

/// Number of replies per block. A queue of blocks grows without copying replies.
const BLOCK: usize = 128;

/// A queued reply.
#[derive(Debug)]
enum Pending {
    Ok,
    Nil,
    Integer(i64),
    Simple(&'static str),
    Value(Pinned),
    /// A value without RESP framing.
    Raw(Pinned),
    List(Box<List>),
    Elements(Box<Elements>),
    Other(Box<Reply>),
    Published(Arc<Published>),
    /// Not a reply: the following ones use this protocol.
    Protocol(Protocol),
}

const _: () = assert!(size_of::<Pending>() <= 24);

/// Encoded bytes for which the caller had no room.
#[derive(Debug)]
struct Excess {
    bytes: Vec<u8>,
    /// How many of the bytes the caller has got since. Invariant: not all.
    taken: usize,
}

/// The queue of unsent replies.
#[derive(Debug, Default)]
pub struct Replies {
    /// Invariant: no block is empty.
    blocks: VecDeque<VecDeque<Pending>>,
    progress: Progress,
    excess: Option<Box<Excess>>,
    /// The protocol of the first reply.
    protocol: Protocol,
    /// Memory used by the replies, in bytes, without the items that they reference.
    bytes: usize,
    /// Size of the published messages among the replies, which other clients may share.
    published_bytes: usize,
}

impl From<Answer> for Pending {
    fn from(answer: Answer) -> Pending {
        match answer {
            Answer::Reply(Reply::Ok) => Pending::Ok,
            Answer::Reply(Reply::Nil) => Pending::Nil,
            Answer::Reply(Reply::Integer(number)) => Pending::Integer(number),
            Answer::Reply(Reply::Simple(text)) => Pending::Simple(text),
            Answer::Reply(reply) => Pending::Other(Box::new(reply)),
            Answer::Value(value) => Pending::Value(value),
            Answer::List(list) => Pending::List(list),
            Answer::Elements(elements) => Pending::Elements(elements),
        }
    }
}

impl Pending {
    fn size_bytes(&self) -> usize {
        size_of::<Pending>()
            + match self {
                Pending::List(list) => {
                    size_of::<List>() + list.items.len() * size_of::<Option<Pinned>>()
                }
                Pending::Elements(elements) => elements.size_bytes(),
                Pending::Other(reply) => reply.size_bytes(),
                _ => 0,
            }
    }

    fn published_bytes(&self) -> usize {
        if let Pending::Published(message) = self { message.size_bytes() } else { 0 }
    }

    /// The answer, if it is one.
    fn into_answer(self) -> Option<Answer> {
        Some(match self {
            Pending::Ok => Reply::Ok.into(),
            Pending::Nil => Reply::Nil.into(),
            Pending::Integer(number) => Reply::Integer(number).into(),
            Pending::Simple(text) => Reply::Simple(text).into(),
            Pending::Value(value) | Pending::Raw(value) => Answer::Value(value),
            Pending::List(list) => Answer::List(list),
            Pending::Elements(elements) => Answer::Elements(elements),
            Pending::Other(reply) => (*reply).into(),
            Pending::Published(_) | Pending::Protocol(_) => return None,
        })
    }
}

impl Replies {
    /// Whether there are no replies.
    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Number of replies.
    pub fn len(&self) -> usize {
        self.blocks.iter().map(VecDeque::len).sum()
    }

    /// Memory used by the replies, in bytes, without the items that they reference.
    pub fn size_bytes(&self) -> usize {
        self.bytes
    }

    /// Memory used by the replies and by the published messages that wait, which subscribers share.
    pub fn total_bytes(&self) -> usize {
        self.bytes + self.published_bytes
    }

    /// Size of the published messages that wait, in bytes.
    pub fn published_bytes(&self) -> usize {
        self.published_bytes
    }

    /// Appends a published message.
    pub(super) fn push_published(&mut self, message: Arc<Published>) {
        self.push_pending(Pending::Published(message));
    }

    /// Appends an answer.
    pub fn push(&mut self, answer: Answer) {
        self.push_pending(answer.into());
    }

    /// Appends a value that is sent without RESP framing.
    pub fn push_raw(&mut self, value: Pinned) {
        self.push_pending(Pending::Raw(value));
    }

    /// Uses another protocol for all replies that are appended from now on.
    pub fn switch(&mut self, protocol: Protocol) {
        self.push_pending(Pending::Protocol(protocol));
    }

    fn push_pending(&mut self, pending: Pending) {
        self.bytes += pending.size_bytes();
        self.published_bytes += pending.published_bytes();
        match self.blocks.back_mut().filter(|block| block.len() < BLOCK) {
            Some(block) => block.push_back(pending),
            None => {
                if self.blocks.is_empty() {
                    self.blocks = VecDeque::with_capacity(1);
                }
                self.blocks.push_back(VecDeque::from([pending]));
            }
        }
    }

    fn pop(&mut self) -> Option<Pending> {
        let block = self.blocks.front_mut()?;
        let pending = block.pop_front()?;
        if block.is_empty() {
            self.blocks.pop_front();
            if self.blocks.is_empty() {
                // Idle clients must be small.
                self.blocks = VecDeque::new();
            }
        }
        self.bytes -= pending.size_bytes();
        self.published_bytes -= pending.published_bytes();
        self.progress = Progress::default();
        Some(pending)
    }

    /// Releases all replies, except for one that is partly encoded.
    pub fn clear(&mut self, machine: &mut KvMachine) {
        let progress = mem::take(&mut self.progress);
        let begun = (progress != Progress::default()).then(|| self.pop()).flatten();
        self.release(machine);
        if let Some(pending) = begun {
            self.push_pending(pending);
            self.progress = progress;
        }
    }

    /// Releases all replies.
    pub fn release(&mut self, machine: &mut KvMachine) {
        while let Some(pending) = self.pop() {
            if let Some(answer) = pending.into_answer() {
                machine.release(answer);
            }
        }
    }

    /// Adds up a number for each item that these replies reference.
    fn sum_over_items(&self, of_item: &dyn Fn(&Pinned) -> usize) -> usize {
        let of = |pending: &Pending| match pending {
            Pending::Value(value) | Pending::Raw(value) => of_item(value),
            Pending::List(list) => list.items.iter().flatten().map(of_item).sum(),
            Pending::Elements(elements) => of_item(elements.item()),
            _ => 0,
        };
        self.blocks.iter().flatten().map(of).sum()
    }

    /// Memory of the orphaned items that these replies reference, in bytes.
    pub fn orphan_bytes(&self, machine: &KvMachine) -> usize {
        self.sum_over_items(&|item| machine.orphan_bytes_of(item))
    }

    /// At most how much memory the old versions of collections take that these replies keep, in bytes.
    pub fn outdated_bytes(&self, machine: &KvMachine) -> usize {
        self.sum_over_items(&|item| machine.outdated_bytes_of(item))
    }

    /// Appends encoded replies to `bytes`, which must be shorter than `length`, up to that length.
    pub fn write(&mut self, machine: &mut KvMachine, length: usize, bytes: &mut Vec<u8>) {
        if let Some(Excess { bytes: excess, taken }) = self.excess.as_deref_mut() {
            let count = (excess.len() - *taken).min(length - bytes.len());
            bytes.extend_from_slice(&excess[*taken..][..count]);
            *taken += count;
            if *taken == excess.len() {
                self.bytes -= excess.len();
                self.excess = None;
            }
        }
        self.encode(machine, length, bytes);
        if bytes.len() > length {
            self.bytes += bytes.len() - length;
            self.excess = Some(Box::new(Excess { bytes: bytes.split_off(length), taken: 0 }));
        }
    }

    /// Encodes replies until `bytes` contains at least `length` bytes.
    fn encode(&mut self, machine: &mut KvMachine, length: usize, bytes: &mut Vec<u8>) {
        while bytes.len() < length
            && let Some(pending) = self.blocks.front().and_then(VecDeque::front)
        {
            let protocol = self.protocol;
            let encode = |reply: &Reply, bytes: &mut Vec<u8>| {
                resp::encode(reply, protocol, bytes);
                true
            };
            let is_done = match pending {
                Pending::Ok => encode(&Reply::Ok, bytes),
                Pending::Nil => encode(&Reply::Nil, bytes),
                Pending::Integer(number) => encode(&Reply::Integer(*number), bytes),
                Pending::Simple(text) => encode(&Reply::Simple(text), bytes),
                Pending::Protocol(protocol) => {
                    self.protocol = *protocol;
                    true
                }
                Pending::Other(reply) => match &**reply {
                    Reply::Bulk(data) => {
                        let rest = |offset: usize| core::iter::once(&data[offset..]);
                        write_bulk(&mut self.progress, data.len(), rest, length, bytes)
                    }
                    reply => encode(reply, bytes),
                },
                Pending::Published(message) => {
                    write_published(&mut self.progress, message, protocol, length, bytes)
                }
                Pending::Value(value) => {
                    write_item(&mut self.progress, machine, value, Field::Value, length, bytes)
                }
                Pending::Raw(value) => {
                    let offset = self.progress.offset.unwrap_or(0) as usize;
                    let rest =
                        machine.read_from(value, Field::Value, offset, &mut self.progress.bookmark);
                    let offset = offset + copy(rest, length, bytes);
                    self.progress.offset = Some(offset as u32);
                    offset == machine.length_of(value, Field::Value)
                }
                Pending::Elements(elements) => {
                    write_elements(&mut self.progress, machine, elements, protocol, length, bytes)
                }
                Pending::List(list) => {
                    write_list(&mut self.progress, machine, list, protocol, length, bytes)
                }
            };
            if is_done && let Some(answer) = self.pop().and_then(Pending::into_answer) {
                machine.release(answer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn drain(replies: &mut Replies, machine: &mut KvMachine, portion: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        while !replies.is_empty() {
            let mut part = Vec::new();
            replies.write(machine, portion, &mut part);
            assert!(!part.is_empty(), "there is always some progress");
            assert!(part.len() <= portion, "a portion is no longer than asked for");
            bytes.extend(part);
        }
        assert_eq!((replies.size_bytes(), replies.len()), (0, 0));
        bytes
    }

    #[test]
    fn any_portion_gives_the_same_bytes() {
        let mut machine = KvMachine::new();
        let value = Reply::Bulk(Bytes::from(vec![b'v'; 5_000]));
        let answers =
            || [Reply::Ok, value.clone(), Reply::Integer(-5), Reply::Nil, Reply::text("")];
        let mut expected = Vec::new();
        answers().iter().for_each(|reply| resp::encode(reply, Protocol::Resp2, &mut expected));
        for portion in [1, 7, 100, 4_096, 100_000] {
            let mut replies = Replies::default();
            answers().into_iter().for_each(|reply| replies.push(reply.into()));
            assert_eq!(drain(&mut replies, &mut machine, portion), expected);
        }
    }

    #[test]
    fn the_protocol_changes_between_two_replies() {
        let mut machine = KvMachine::new();
        let mut replies = Replies::default();
        replies.push(Reply::Nil.into());
        replies.switch(Protocol::Resp3);
        replies.push(Reply::Nil.into());
        replies.switch(Protocol::Resp2);
        replies.push(Reply::Nil.into());
        assert_eq!(drain(&mut replies, &mut machine, 100), b"$-1\r\n_\r\n$-1\r\n");
    }

    #[test]
    fn a_long_queue_costs_what_it_says() {
        let mut machine = KvMachine::new();
        let mut replies = Replies::default();
        for number in 0..1_000 {
            replies.push(Reply::Integer(number).into());
        }
        assert_eq!((replies.len(), replies.size_bytes()), (1_000, 24_000));
        let mut part = Vec::new();
        replies.write(&mut machine, 12, &mut part);
        replies.clear(&mut machine);
        assert!(replies.is_empty(), "nothing was written in part");
        replies.push(Reply::text("0123456789").into());
        replies.push(Reply::Ok.into());
        replies.write(&mut machine, part.len() + 7, &mut part);
        replies.clear(&mut machine);
        assert_eq!(replies.len(), 1, "what has begun is ended");
        replies.write(&mut machine, 1_000, &mut part);
        assert!(part.ends_with(b"$10\r\n0123456789\r\n"));
    }
}
