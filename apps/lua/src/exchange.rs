//! The commands and replies of a run, which pass between Lua and the host one part at a time.

use alloc::vec::Vec;

use bytes::Bytes;
use sessions::Reply;

use crate::{Edition, Exceeded, Host};

/// What each part of a message counts beyond its data. A `size_of` might differ between builds.
const PART_BYTES: usize = 64;
/// Room for so many words is kept between commands. The room of a longer one would count toward no limit.
const WORDS_KEPT: usize = 64;

/// The state of one run that Rust holds, and that the calls from C work on.
pub(crate) struct Exchange<'a> {
    edition: Edition,
    /// `KEYS` and `ARGV`.
    pub inputs: [&'a [Bytes]; 2],
    /// Executes the commands; `None` if the script is only compiled.
    host: Option<&'a mut dyn Host>,
    /// The command that the script is sending.
    words: Vec<Bytes>,
    /// The size of the command or reply that the script is sending.
    size_bytes: usize,
    /// See [`Host::room_bytes`].
    room_bytes: usize,
    /// The open lists of the reply that is passing. The lists that Lua receives are reversed.
    lists: Vec<Vec<Reply>>,
    /// The part that Lua is receiving, and in the end the reply of the script.
    pub reply: Reply,
    /// The reason, if a method has returned `None`.
    pub refusal: Exceeded,
}

impl<'a> Exchange<'a> {
    pub fn new(
        edition: Edition,
        inputs: [&'a [Bytes]; 2],
        host: Option<&'a mut dyn Host>,
    ) -> Exchange<'a> {
        Exchange {
            edition,
            inputs,
            room_bytes: host.as_ref().map_or(usize::MAX, |host| host.room_bytes()),
            host,
            words: Vec::new(),
            size_bytes: 0,
            lists: Vec::new(),
            reply: Reply::Nil,
            refusal: edition.message().exceeded,
        }
    }

    /// Counts a part of the message that the script is sending. Returns `None` if the message is too large.
    pub fn admit(&mut self, data: &[u8]) -> Option<()> {
        // Lua has a copy of the last part that it has received, which may be long.
        self.reply = Reply::Nil;
        self.size_bytes += PART_BYTES + data.len();
        if self.size_bytes > self.edition.message().bytes {
            return None;
        }
        if self.size_bytes > self.room_bytes {
            self.refusal = Exceeded::ROOM;
            return None;
        }
        Some(())
    }

    pub fn add_word(&mut self, word: &[u8]) -> Option<()> {
        self.admit(word)?;
        self.words.push(Bytes::copy_from_slice(word));
        Some(())
    }

    /// Executes the command, and returns the steps to charge for it; `None` if the host refuses it.
    pub fn call(&mut self, steps_left: u32) -> Option<u32> {
        let host = self.host.as_mut()?;
        let result = host.call(&self.words, steps_left);
        self.room_bytes = host.room_bytes();
        self.words.clear();
        self.words.shrink_to(WORDS_KEPT);
        self.size_bytes = 0;
        match result {
            Ok((reply, steps)) => {
                self.reply = reply;
                Some(steps)
            }
            Err(limit) => {
                self.refusal = limit;
                None
            }
        }
    }

    /// The next part of a command's reply.
    pub fn receive(&mut self) -> &mut Reply {
        if let Some(part) = self.lists.last_mut().and_then(Vec::pop) {
            self.reply = part;
            self.lists.pop_if(|list| list.is_empty());
        }
        &mut self.reply
    }

    /// Makes the elements of a list the next parts to be received, and returns their number.
    pub fn enter(&mut self, mut list: Vec<Reply>) -> usize {
        let length = list.len();
        if length > 0 {
            list.reverse();
            self.lists.push(list);
        }
        length
    }

    pub fn open_list(&mut self) {
        self.lists.push(Vec::new());
    }

    pub fn close_list(&mut self) -> Vec<Reply> {
        let mut list = self.lists.pop().unwrap_or_default();
        list.shrink_to_fit();
        list
    }

    /// Adds a part to the reply of the script.
    pub fn add(&mut self, part: Reply) {
        match self.lists.last_mut() {
            Some(list) => list.push(part),
            None => self.reply = part,
        }
    }

    /// The reply for `{ok = text}`. A [`Reply`] has only fixed status texts, so others become data.
    pub fn status(&self, text: &[u8]) -> Reply {
        const KNOWN: [&str; 6] = ["PONG", "none", "string", "hash", "zset", "list"];
        match KNOWN.iter().find(|known| known.as_bytes() == text) {
            Some(known) => Reply::Simple(known),
            None if text == b"OK" => Reply::Ok,
            None if text == b"set" && self.edition != Edition::First => Reply::Simple("set"),
            None => Reply::Bulk(Bytes::copy_from_slice(text)),
        }
    }
}
