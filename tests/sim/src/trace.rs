//! The events of a run, as a digest and optionally as text.

use base::{Instant, NodeId};
use wire::{Kind, Packet, Repr, ServiceId};

/// The offset of the envelope in a frame, after the Ethernet, IPv4 and UDP headers.
const ENVELOPE: usize = 14 + 20 + 8;

/// The beginning of a Raft step in a node's console output.
const TRANSITION: &str = "{\"event\":";

/// The events of a run. Two runs with the same digest were identical.
#[derive(Debug, Default)]
pub struct Trace {
    digest: u64,
    lines: Option<Vec<String>>,
    /// The steps of Raft, as the JSON objects that the nodes print on their consoles.
    transitions: Option<Vec<String>>,
}

impl Trace {
    /// A trace with a digest, and optionally with text.
    pub fn new(keeps_lines: bool) -> Trace {
        Trace { lines: keeps_lines.then(Vec::new), ..Trace::default() }
    }

    /// Also records the steps of Raft, if wanted.
    pub fn with_transitions(self, keeps_them: bool) -> Trace {
        Trace { transitions: keeps_them.then(Vec::new), ..self }
    }

    /// Whether the steps of Raft are recorded.
    pub fn keeps_transitions(&self) -> bool {
        self.transitions.is_some()
    }

    /// Records the steps of Raft in a node's console output.
    pub fn take_console(&mut self, text: &[u8]) {
        if let Some(transitions) = &mut self.transitions {
            let text = String::from_utf8_lossy(text);
            let starts = text.lines().filter_map(|line| Some(&line[line.find(TRANSITION)?..]));
            transitions.extend(starts.map(str::to_owned));
        }
    }

    /// The steps of Raft so far.
    pub fn transitions(&self) -> &[String] {
        self.transitions.as_deref().unwrap_or_default()
    }

    /// Adds an event to the digest: the node, the kind of event, and its bytes.
    pub fn mix(&mut self, now: Instant, kind: u64, id: NodeId, bytes: &[u8]) {
        self.mix_word(now.as_nanos());
        self.mix_word(kind << 16 | u64::from(id.get()));
        self.mix_bytes(bytes);
    }

    fn mix_bytes(&mut self, bytes: &[u8]) {
        self.mix_word(bytes.len() as u64);
        let words = bytes.chunks_exact(8);
        let rest = words.remainder().iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
        words.for_each(|word| self.mix_word(u64::from_le_bytes(word.try_into().expect("eight"))));
        self.mix_word(rest);
    }

    /// FNV-1a on words instead of bytes. The digest does not have to resist attacks.
    fn mix_word(&mut self, word: u64) {
        self.digest = (self.digest ^ word).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(29);
    }

    /// Records a line of text, if text is recorded.
    pub fn log(&mut self, now: Instant, text: impl FnOnce() -> String) {
        if let Some(lines) = &mut self.lines {
            let micros = now.as_micros();
            lines.push(format!("{:>4}.{:06} {}", micros / 1_000_000, micros % 1_000_000, text()));
        }
    }

    /// The digest of all events so far.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The lines so far.
    pub fn lines(&self) -> &[String] {
        self.lines.as_deref().unwrap_or_default()
    }
}

/// A digest of bytes, for comparisons within a run.
pub fn fingerprint(kind: u8, bytes: &[u8]) -> u64 {
    let mut trace = Trace::default();
    trace.mix_word(u64::from(kind));
    trace.mix_bytes(bytes);
    trace.digest
}

/// A short description of a frame.
pub fn describe(frame: &[u8]) -> String {
    let envelope = frame.get(ENVELOPE..).unwrap_or_default();
    let Ok(packet) = Packet::new_checked(envelope) else {
        return format!("{} bytes that are no frame of the cluster", frame.len());
    };
    match Repr::parse(&packet) {
        Ok(repr) => {
            let Repr { source, epoch, stream, .. } = repr;
            let content = describe_content(&repr, packet.content());
            format!("{content} (node {source}, start {epoch}, stream {stream})")
        }
        Err(refusal) => format!("a frame that is refused: {refusal:?}"),
    }
}

fn describe_content(repr: &Repr, content: &[u8]) -> String {
    let wanted = repr.wanted;
    match repr.kind {
        Kind::Acknowledgement => format!("ack: wants {wanted}"),
        Kind::Datagram { service, .. } => describe_message(service, content),
        Kind::Data { service, sequence, is_first: true, is_last: true, .. } => {
            format!("#{sequence} {}", describe_message(service, content))
        }
        Kind::Data { service, sequence, offset, message_length, .. } => {
            format!("#{sequence} {service:?} from byte {offset} of {message_length}")
        }
    }
}

fn describe_message(service: ServiceId, content: &[u8]) -> String {
    match service {
        ServiceId::MEMBERS => match node::members::Message::decode(content) {
            Ok(message) => format!("{message:?}"),
            Err(error) => format!("members, unreadable: {error:?}"),
        },
        ServiceId::ADMISSION => match node::admission::Message::decode(content) {
            Ok(message) => format!("{message:?}"),
            Err(error) => format!("admission, unreadable: {error:?}"),
        },
        ServiceId::RAFT => match raft::Message::decode(&bytes::Bytes::copy_from_slice(content)) {
            Ok(raft::Message::Append { term, prev_index, prev_term, commit, entries }) => {
                let (first, count) = (prev_index.next(), entries.len());
                format!(
                    "Append of term {term}: {count} from {first} behind term {prev_term}, commit {commit}"
                )
            }
            Ok(message) => format!("{message:?}"),
            Err(error) => format!("raft, unreadable: {error:?}"),
        },
        service => format!("{service:?}, {} bytes", content.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fingerprint_depends_on_all_that_is_mixed_in() {
        let digest = |millis, kind, id, bytes: &[u8]| {
            let mut trace = Trace::default();
            trace.mix(Instant::from_millis(millis), kind, NodeId::new(id).unwrap(), bytes);
            trace.digest()
        };
        let all = [
            digest(1, 1, 1, b"0123456789"),
            digest(2, 1, 1, b"0123456789"),
            digest(1, 2, 1, b"0123456789"),
            digest(1, 1, 2, b"0123456789"),
            digest(1, 1, 1, b"0123456788"),
            digest(1, 1, 1, b"1123456789"),
        ];
        let different: std::collections::BTreeSet<u64> = all.into_iter().collect();
        assert_eq!(different.len(), all.len());
    }

    #[test]
    fn lines_are_kept_on_demand() {
        let mut silent = Trace::new(false);
        silent.log(Instant::ORIGIN, || unreachable!("nobody reads it"));
        let mut trace = Trace::new(true);
        trace.log(Instant::from_millis(1_234), || "node 1 starts".into());
        assert_eq!(trace.lines(), ["   1.234000 node 1 starts"]);
        assert_eq!(describe(b"short"), "5 bytes that are no frame of the cluster");
    }
}
