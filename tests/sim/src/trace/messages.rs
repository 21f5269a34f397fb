//! Describes the frames and messages that nodes exchange.

use std::fmt;

use bytes::Bytes;
use wire::{Kind, Packet, Repr, ServiceId};

/// The offset of the envelope in a frame, after the Ethernet, IPv4 and UDP headers.
const ENVELOPE: usize = 14 + 20 + 8;
/// No message of Raft begins with this byte.
const ERASED: u8 = 0xff;

/// A message in a few words.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Label {
    /// Begins with the type of the message.
    pub text: String,
    /// Whether diagrams leave it out, like a heartbeat.
    pub is_routine: bool,
}

impl Label {
    /// Describes a frame between nodes.
    pub fn of_frame(frame: &[u8]) -> Label {
        let Ok(packet) = Packet::new_checked(frame.get(ENVELOPE..).unwrap_or_default()) else {
            return routine(format!("{} bytes of another protocol", frame.len()));
        };
        let repr = match Repr::parse(&packet) {
            Ok(repr) => repr,
            Err(error) => return routine(format!("an invalid frame: {error:?}")),
        };
        match repr.kind {
            Kind::Acknowledgement { .. } => routine(format!("link: expects frame {}", repr.wanted)),
            Kind::Datagram { service, .. } => routine(of_message(service, packet.content()).text),
            Kind::Data { service, is_first: true, is_last: true, .. } => {
                of_message(service, packet.content())
            }
            Kind::Data { service, offset, message_length, is_last, .. } => Label {
                text: format!("{}: from byte {offset} of {message_length}", name(service)),
                is_routine: !(is_last && [ServiceId::RAFT, ServiceId::BFT].contains(&service)),
            },
        }
    }

    /// Describes an encoded message of the ledger's consensus.
    pub fn of_bft(content: &Bytes) -> Label {
        use bft::Message;
        let text = match Message::decode(content) {
            Ok(Message::PrePrepare { view, sequence, .. }) => {
                format!("PrePrepare view {view}, number {sequence}")
            }
            Ok(Message::Vote(it)) => {
                format!("{:?} vote, view {}, number {}", it.phase, it.view, it.sequence)
            }
            Ok(Message::Certificate(it)) => {
                format!("{:?} certificate, view {}, number {}", it.phase, it.view, it.sequence)
            }
            Ok(Message::Status { view, executed, .. }) => {
                return routine(format!("Status view {view}, executed {executed}"));
            }
            Ok(other) => variant(&other),
            Err(_) => format!("ledger: {} bytes", content.len()),
        };
        Label { text, is_routine: false }
    }

    /// The type of the message.
    pub fn kind(&self) -> &str {
        self.text.split(' ').next().unwrap_or_default()
    }
}

/// The place of a frame in its link, for those who debug the links.
pub fn place(frame: &[u8]) -> Option<String> {
    let repr = Repr::parse(&Packet::new_checked(frame.get(ENVELOPE..)?).ok()?).ok()?;
    let Kind::Data { sequence, .. } = repr.kind else { return None };
    Some(format!(" (start {}, stream {}, frame {sequence})", repr.epoch, repr.stream))
}

/// A valid frame whose message Raft cannot read. If the frame itself were lost, its link would repeat it, and
/// hold up all later ones.
///
/// # Panics
/// If the frame has no message.
pub fn erase(frame: &[u8]) -> Vec<u8> {
    let mut frame = frame.to_vec();
    let mut packet = Packet::new_checked(&mut frame[ENVELOPE..]).expect("a node has sent it");
    packet.content_mut()[0] = ERASED;
    packet.fill_checksum();
    frame
}

fn routine(text: String) -> Label {
    Label { text, is_routine: true }
}

fn name(service: ServiceId) -> String {
    match service {
        ServiceId::RAFT => "raft".into(),
        ServiceId::KV => "store".into(),
        ServiceId::BFT => "ledger".into(),
        ServiceId::BUNDLE => "heartbeats of several services".into(),
        other => format!("service {}", other.code()),
    }
}

fn of_message(service: ServiceId, content: &[u8]) -> Label {
    let content = Bytes::copy_from_slice(content);
    let known = match service {
        ServiceId::RAFT if content.starts_with(&[ERASED]) => {
            Some(routine("link: the frame of a dropped message".into()))
        }
        ServiceId::RAFT => raft::Message::decode(&content).ok().map(of_raft),
        ServiceId::BFT => match ledger::Exchange::decode(&content) {
            Ok(ledger::Exchange::Consensus { message, .. }) => Some(Label::of_bft(&message)),
            _ => None,
        },
        ServiceId::MEMBERS => node::members::Message::decode(&content)
            .ok()
            .map(|it| routine(format!("members: {it:?}"))),
        ServiceId::ADMISSION => node::admission::Message::decode(&content)
            .ok()
            .map(|it| routine(format!("admission: {it:?}"))),
        _ => None,
    };
    known.unwrap_or_else(|| routine(format!("{}: {} bytes", name(service), content.len())))
}

fn of_raft(message: raft::Message) -> Label {
    use raft::Message;
    let details = match &message {
        Message::PreVote { term, last_index, last_term }
        | Message::Vote { term, last_index, last_term, .. } => {
            format!("for term {term}: last entry {last_index}@{last_term}")
        }
        Message::PreVoteReply { term, granted } | Message::VoteReply { term, granted } => {
            format!("of term {term}: {}", if *granted { "yes" } else { "no" })
        }
        Message::Append { term, prev_index, prev_term, commit, entries } => {
            let count = entries.len();
            format!("of term {term}: {count} after {prev_index}@{prev_term}, commit {commit}")
        }
        Message::AppendAccepted { term, match_index } => {
            format!("in term {term}: up to {match_index}")
        }
        Message::AppendRejected { term, prev_index, hint_index, hint_term } => {
            format!("in term {term}: no {prev_index}, try {hint_index}@{hint_term}")
        }
        Message::Commit { term, commit } => format!("of term {term}: up to {commit}"),
        Message::Snapshot { meta, offset, .. } | Message::Recalled { meta, offset, .. } => {
            format!("of entry {}: from byte {offset}", meta.index)
        }
        other => return Label { text: format!("{other:?}"), is_routine: false },
    };
    Label { text: format!("{} {details}", variant(&message)), is_routine: false }
}

/// The name of an enum's variant.
fn variant(value: &impl fmt::Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}
