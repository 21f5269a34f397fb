//! The questions about subscribers that nodes ask each other, and the answers.

use alloc::vec::Vec;

use acl::Grant;
use base::codec::{Codec, Decoded, Reader, Writer, ensure};
use bytes::Bytes;

/// A message between nodes. The tags differ from the first bytes of the store's other messages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Exchange {
    /// A question. Its sender numbers them consecutively.
    Ask { number: u64, inquiry: Inquiry },
    /// The answer to the question with this number.
    Tell { number: u64, tally: Tally },
}

const ASK: u8 = 67;
const TELL: u8 = 68;

impl Exchange {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let writer = &mut Writer::new(&mut bytes);
        match self {
            Exchange::Ask { number, inquiry } => inquiry.write(writer.u8(ASK).u64(*number)),
            Exchange::Tell { number, tally } => {
                tally.counts.write(writer.u8(TELL).u64(*number));
                write_names(writer, &tally.names);
                writer.bool(tally.is_too_long);
            }
        }
        bytes
    }

    /// Decodes a message without copying its names and its text.
    pub(super) fn decode(message: &Bytes) -> Decoded<Exchange> {
        let mut reader = Reader::new(message);
        let tag = reader.u8()?;
        ensure(tag == ASK || tag == TELL)?;
        let number = reader.u64()?;
        let exchange = if tag == ASK {
            Exchange::Ask { number, inquiry: Inquiry::read(&mut reader, message)? }
        } else {
            let counts = Codec::read(&mut reader)?;
            let names = read_names(&mut reader, message)?;
            Exchange::Tell { number, tally: Tally { counts, names, is_too_long: reader.bool()? } }
        };
        reader.finish().map(|()| exchange)
    }
}

fn write_names(writer: &mut Writer<'_>, names: &[Bytes]) {
    writer.u32(names.len() as u32);
    for name in names {
        writer.length_prefixed(name);
    }
}

fn read_names(reader: &mut Reader<'_>, message: &Bytes) -> Decoded<Vec<Bytes>> {
    (0..reader.u32()?).map(|_| read_word(reader, message)).collect()
}

fn read_word(reader: &mut Reader<'_>, message: &Bytes) -> Decoded<Bytes> {
    Ok(message.slice_ref(reader.length_prefixed(message.len())?))
}

/// What a node wants to know.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Inquiry {
    /// Deliver this message, and count its receivers.
    Publish { channel: Bytes, text: Bytes, grant: Grant },
    /// Count the receivers that a message to each of these channels would have.
    Receivers(Vec<Bytes>),
    /// Count the subscribers of each of these channels.
    Subscribers(Vec<Bytes>),
    /// Name the channels that match this pattern.
    Channels(Bytes),
    /// Name all patterns.
    Patterns,
}

impl Inquiry {
    fn write(&self, writer: &mut Writer<'_>) {
        match self {
            Inquiry::Publish { channel, text, grant } => {
                grant.write(writer.u8(1));
                writer.length_prefixed(channel).length_prefixed(text);
            }
            Inquiry::Receivers(channels) => write_names(writer.u8(2), channels),
            Inquiry::Subscribers(channels) => write_names(writer.u8(3), channels),
            Inquiry::Channels(pattern) => _ = writer.u8(4).length_prefixed(pattern),
            Inquiry::Patterns => _ = writer.u8(5),
        }
    }

    fn read(reader: &mut Reader<'_>, message: &Bytes) -> Decoded<Inquiry> {
        Ok(match reader.u8()? {
            1 => Inquiry::Publish {
                grant: Grant::read(reader)?,
                channel: read_word(reader, message)?,
                text: read_word(reader, message)?,
            },
            2 => Inquiry::Receivers(read_names(reader, message)?),
            3 => Inquiry::Subscribers(read_names(reader, message)?),
            4 => Inquiry::Channels(read_word(reader, message)?),
            tag => ensure(tag == 5).map(|()| Inquiry::Patterns)?,
        })
    }
}

/// What one node has found, or several together.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Tally {
    /// A number for each channel of the inquiry.
    pub(super) counts: Vec<u32>,
    /// Channels or patterns.
    pub(super) names: Vec<Bytes>,
    /// Whether names were left out, because there are more than [`NAMES_MAX_BYTES`].
    pub(super) is_too_long: bool,
}

/// Maximum size of the names in a tally, each with [`NAME_OVERHEAD_BYTES`].
const NAMES_MAX_BYTES: usize = 1024 * 1024;
const NAME_OVERHEAD_BYTES: usize = 32;
const _: () = assert!(NAMES_MAX_BYTES + 64 < base::limits::MESSAGE_MAX_BYTES);

impl Tally {
    /// The tally with these counts.
    pub(super) fn of_counts(counts: impl IntoIterator<Item = usize>) -> Tally {
        Tally { counts: counts.into_iter().map(|count| count as u32).collect(), ..Tally::default() }
    }

    /// The tally with these names, unless they are too many.
    pub(super) fn of_names(names: Vec<Bytes>) -> Tally {
        let bytes: usize = names.iter().map(|name| name.len() + NAME_OVERHEAD_BYTES).sum();
        let is_too_long = bytes > NAMES_MAX_BYTES;
        Tally {
            counts: Vec::new(),
            names: if is_too_long { Vec::new() } else { names },
            is_too_long,
        }
    }

    /// Adds what another node has found. A name that both have is kept once.
    pub(super) fn add(&mut self, other: Tally) {
        for (own, theirs) in self.counts.iter_mut().zip(other.counts) {
            *own = own.saturating_add(theirs);
        }
        self.is_too_long |= other.is_too_long;
        if !other.names.is_empty() && !self.is_too_long {
            let mut names = core::mem::take(&mut self.names);
            // Copied, so that a name does not keep its whole message in memory.
            names.extend(other.names.iter().map(|name| Bytes::copy_from_slice(name)));
            names.sort_unstable();
            names.dedup();
            *self = Tally::of_names(names);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn names(numbers: core::ops::Range<u32>) -> Tally {
        Tally::of_names(numbers.map(|it| Bytes::from(format!("{it:032}"))).collect())
    }

    #[test]
    fn names_are_kept_once_and_up_to_the_limit() {
        let mut tally = names(0..10_000);
        tally.add(names(5_000..16_384));
        assert_eq!(tally, names(0..16_384));
        assert_eq!(tally.names.len(), 16_384);
        tally.add(names(16_384..16_385));
        assert!(tally.is_too_long && tally.names.is_empty());
        tally.add(names(0..1));
        assert!(tally.is_too_long && names(0..200_000).is_too_long);
    }

    proptest! {
        #[test]
        fn any_bytes_are_refused_or_survive(
            tag in ASK..=TELL,
            rest in prop::collection::vec(prop_oneof![4 => Just(0), 1 => 1..6u8], 0..20),
        ) {
            if let Ok(message) = Exchange::decode(&[&[tag][..], &[0; 8], &rest].concat().into()) {
                prop_assert_eq!(Exchange::decode(&message.encode().into()), Ok(message));
            }
        }
    }
}
