//! Fetches entries that this node does not have, because it was down when they were appended and later
//! received a checkpoint instead. It asks other nodes, and accepts a reply that f + 1 of them agree on: at
//! least one of those is honest.
//!
//! ```text
//! request   0x80   number (u64)   position (u64)   with certificate (u8)
//! reply     0x81   number (u64)   found (u8)       the reply to the client
//! ```
//! Numbers are little-endian. The first byte of consensus messages is always smaller.

use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};
use base::{Duration, Instant, LiteMap, NodeId, limits};
use bft::{Quorums, VoterSet};
use bytes::Bytes;
use service::{Delivery, Effect, RequestId, Response};

use super::LedgerService;
use super::answers::{NOT_HERE, Requester};

const REQUEST: u8 = 0x80;
const REPLY: u8 = 0x81;

/// A message between nodes to fetch an entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum EntryMessage {
    Request { number: u64, position: u64, with_proof: bool },
    Reply { number: u64, text: Option<Bytes> },
}

impl EntryMessage {
    /// Whether this is an entry message, not one of consensus.
    pub(super) fn is_one(content: &[u8]) -> bool {
        content.first().is_some_and(|first| [REQUEST, REPLY].contains(first))
    }

    pub(super) fn decode(content: &Bytes) -> Result<EntryMessage, DecodeError> {
        let mut reader = Reader::new(content);
        let word = match (reader.u8()?, reader.u64()?) {
            (REQUEST, number) => EntryMessage::Request {
                number,
                position: reader.u64()?,
                with_proof: reader.bool()?,
            },
            (REPLY, number) => {
                let has_text = reader.bool()?;
                let text = content.slice_ref(reader.rest());
                EntryMessage::Reply { number, text: has_text.then_some(text) }
            }
            _ => return Err(DecodeError),
        };
        reader.finish().map(|()| word)
    }

    fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        let mut writer = Writer::new(&mut bytes);
        match self {
            EntryMessage::Request { number, position, with_proof } => {
                writer.u8(REQUEST).u64(*number).u64(*position).bool(*with_proof);
            }
            EntryMessage::Reply { number, text } => {
                writer.u8(REPLY).u64(*number).bool(text.is_some());
                writer.bytes(text.as_deref().unwrap_or_default());
            }
        }
        bytes.into()
    }
}

/// Requests for entries that are fetched from other nodes.
#[derive(Debug, Default)]
pub(super) struct RemoteEntries {
    next: u64,
    sought: LiteMap<u64, Sought>,
}

#[derive(Debug)]
struct Sought {
    client: RequestId,
    with_proof: bool,
    request: Bytes,
    /// The next member to ask, and the number of members not asked yet.
    next: usize,
    left: usize,
    /// Members that have not replied yet.
    asked: VoterSet,
    told: Vec<Bytes>,
    /// When to stop waiting for their replies.
    deadline: Instant,
}

impl Sought {
    /// Number of replies that are equal to this one.
    fn agreeing(&self, text: &Bytes) -> usize {
        self.told.iter().filter(|told| *told == text).count()
    }

    /// The next member to ask, if another reply is needed.
    fn next_asked(&mut self, quorums: Quorums) -> Option<usize> {
        let most = self.told.iter().map(|text| self.agreeing(text)).max().unwrap_or(0);
        if self.left == 0 || most + self.asked.len() >= quorums.weak() {
            return None;
        }
        let slot = self.next;
        self.next = (slot + 1) % quorums.replicas();
        self.left -= 1;
        self.asked.insert(slot);
        Some(slot)
    }
}

impl RemoteEntries {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.sought.values().map(|sought| sought.deadline).min()
    }
}

impl LedgerService {
    /// Fetches an entry from other nodes; returns a response only if too many fetches are in progress.
    pub(super) fn seek(
        &mut self,
        client: RequestId,
        (position, with_proof): (u64, bool),
        now: Instant,
    ) -> Option<Response> {
        if self.remote_entries.sought.len() >= limits::LEDGER_SOUGHT_MAX {
            return Some(NOT_HERE);
        }
        self.remote_entries.next += 1;
        let number = self.remote_entries.next;
        let own = self.keyring.slot(self.id).unwrap_or_default();
        let sought = Sought {
            client,
            with_proof,
            request: EntryMessage::Request { number, position, with_proof }.encode(),
            next: (own + 1) % self.keyring.size(),
            left: self.keyring.size() - 1,
            asked: VoterSet::default(),
            told: Vec::new(),
            deadline: now,
        };
        self.remote_entries.sought.insert(number, sought);
        self.ask_more(number, now);
        None
    }

    /// Asks as many members as are needed for f + 1 equal replies. If too few are left, the client is told
    /// that the entry is not available.
    fn ask_more(&mut self, number: u64, now: Instant) {
        let Some(sought) = self.remote_entries.sought.get_mut(&number) else { return };
        while let Some(slot) = sought.next_asked(self.quorums) {
            sought.deadline = now + Duration::from_millis(limits::BFT_FETCH_WITHIN_MS);
            if let Some(to) = self.keyring.member(slot) {
                let content = sought.request.clone();
                self.outputs.push_back(Effect::Send(to, Delivery::Prompt, content));
            }
        }
        if sought.asked.is_empty() {
            self.end(number, NOT_HERE);
        }
    }

    fn end(&mut self, number: u64, response: Response) {
        if let Some(sought) = self.remote_entries.sought.remove(&number) {
            self.outputs.push_back(Effect::Respond(sought.client, response));
        }
    }

    /// Handles a request or a reply from another node.
    pub(super) fn handle_entry_message(&mut self, from: NodeId, word: EntryMessage, now: Instant) {
        match word {
            EntryMessage::Request { number, position, with_proof } => {
                self.look_up_for(from, number, position, with_proof);
            }
            EntryMessage::Reply { number, text } => self.take_told(from, number, text, now),
        }
    }

    fn look_up_for(&mut self, from: NodeId, number: u64, position: u64, with_proof: bool) {
        let Some(replica) = &mut self.replica else { return };
        if !replica.bft.may_answer(from) {
            return;
        }
        // The reply is the same whether the entry does not exist yet or is missing on this node.
        let requester = Requester::Node(from, number);
        let response = match replica.history.find(position) {
            Some(run) => self.look_in(requester, (position, with_proof), run),
            None => Some(NOT_HERE),
        };
        if let Some(response) = response {
            self.tell(requester, response);
        }
    }

    /// Responds to a client or another node.
    pub(super) fn tell(&mut self, requester: Requester, response: Response) {
        self.outputs.push_back(match (requester, response) {
            (Requester::Client(id), response) => Effect::Respond(id, response),
            (Requester::Node(to, number), Response::Data(text) | Response::Json(text)) => {
                let content = EntryMessage::Reply { number, text: Some(text) }.encode();
                Effect::Send(to, Delivery::Prompt, content)
            }
            (Requester::Node(to, number), _) => Effect::Send(
                to,
                Delivery::Prompt,
                EntryMessage::Reply { number, text: None }.encode(),
            ),
        });
    }

    fn take_told(&mut self, from: NodeId, number: u64, text: Option<Bytes>, now: Instant) {
        let weak = self.quorums.weak();
        let Some(slot) = self.keyring.slot(from) else { return };
        let sought = self.remote_entries.sought.get_mut(&number);
        let Some(sought) = sought.filter(|sought| sought.asked.contains(slot)) else { return };
        sought.asked.remove(slot);
        if let Some(text) = text {
            sought.told.push(text.clone());
            if sought.agreeing(&text) >= weak {
                let is_json = sought.with_proof;
                let response = if is_json { Response::Json(text) } else { Response::Data(text) };
                return self.end(number, response);
            }
        }
        self.ask_more(number, now);
    }

    /// Asks further members in place of those that did not reply in time.
    pub(super) fn seek_on(&mut self, now: Instant) {
        let is_late = |sought: &Sought| sought.deadline <= now;
        let late = self.remote_entries.sought.iter().filter(|(_, sought)| is_late(sought));
        for number in late.map(|(number, _)| *number).collect::<Vec<_>>() {
            if let Some(sought) = self.remote_entries.sought.get_mut(&number) {
                sought.asked = VoterSet::default();
            }
            self.ask_more(number, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_come_through() {
        let words = [
            EntryMessage::Request { number: 7, position: 1 << 40, with_proof: true },
            EntryMessage::Reply { number: 7, text: None },
            EntryMessage::Reply { number: 8, text: Some(Bytes::from_static(b"an entry")) },
            EntryMessage::Reply { number: 9, text: Some(Bytes::new()) },
        ];
        for word in words {
            let bytes = word.encode();
            assert!(EntryMessage::is_one(&bytes) && bft::Message::decode(&bytes).is_err());
            assert_eq!(EntryMessage::decode(&bytes), Ok(word));
            assert_eq!(EntryMessage::decode(&bytes.slice(..9)), Err(DecodeError));
        }
    }
}
