//! Access to the fields of a frame.

use base::checksum::Crc32c;
use base::{ClusterId, NodeId};

use crate::VERSION;

/// Positions of the fields. Each starts where the previous one ends.
pub(crate) mod field {
    use core::ops::Range;

    pub(crate) const VERSION: usize = 0;
    pub(crate) const KIND: usize = VERSION + 1;
    pub(crate) const SERVICE: usize = KIND + 1;
    pub(crate) const FLAGS: usize = SERVICE + 1;
    pub(crate) const SOURCE: Range<usize> = after(FLAGS + 1, 2);
    pub(crate) const DESTINATION: Range<usize> = after(SOURCE.end, 2);
    pub(crate) const CLUSTER: Range<usize> = after(DESTINATION.end, 8);
    pub(crate) const EPOCH: Range<usize> = after(CLUSTER.end, 4);
    pub(crate) const STREAM: Range<usize> = after(EPOCH.end, 4);
    pub(crate) const PEER_EPOCH: Range<usize> = after(STREAM.end, 4);
    pub(crate) const LANE: usize = PEER_EPOCH.end;
    pub(crate) const LENGTH: Range<usize> = after(LANE + 2, 2);
    pub(crate) const SEQUENCE: Range<usize> = after(LENGTH.end, 4);
    pub(crate) const ACKNOWLEDGED_STREAM: Range<usize> = after(SEQUENCE.end, 4);
    pub(crate) const WANTED: Range<usize> = after(ACKNOWLEDGED_STREAM.end, 4);
    pub(crate) const SELECTIVE: Range<usize> = after(WANTED.end, 4);
    pub(crate) const MESSAGE_LENGTH: Range<usize> = after(SELECTIVE.end, 4);
    pub(crate) const OFFSET: Range<usize> = after(MESSAGE_LENGTH.end, 4);
    pub(crate) const TRACE_ID: Range<usize> = after(OFFSET.end, 16);
    pub(crate) const SPAN_ID: Range<usize> = after(TRACE_ID.end, 8);
    pub(crate) const TRACE_FLAGS: usize = SPAN_ID.end;
    pub(crate) const NONCE: Range<usize> = after(TRACE_FLAGS + 4, 4);
    pub(crate) const PEER_NONCE: Range<usize> = after(NONCE.end, 4);
    pub(crate) const CHECKSUM: Range<usize> = after(PEER_NONCE.end, 4);

    const fn after(start: usize, length: usize) -> Range<usize> {
        start..start + length
    }
}

/// Size of the header, a multiple of 8.
pub const HEADER_BYTES: usize = field::CHECKSUM.end;

const _: () = assert!(HEADER_BYTES == 96);

/// Why a frame is rejected.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error)]
pub enum FrameError {
    /// It is shorter than its length field or a header.
    #[error("truncated")]
    Truncated,
    /// Its protocol version is not supported.
    #[error("version")]
    Version,
    /// Its checksum is invalid.
    #[error("checksum")]
    Checksum,
    /// A field has an invalid value.
    #[error("malformed")]
    Malformed,
    /// It belongs to another cluster.
    #[error("cluster")]
    Cluster,
    /// It is addressed to another node.
    #[error("destination")]
    Destination,
    /// Its source is not a node of this cluster, or is this node itself.
    #[error("source")]
    Source,
    /// It belongs to an earlier start of its source, or of this node.
    #[error("stale")]
    Stale,
    /// It is addressed to a later start of this node, or to another one with the same number: another machine
    /// has this node's ID, or the disk was restored from an old copy.
    #[error("superseded")]
    Superseded,
    /// Another machine has the ID and the number of starts of its source, and was heard first.
    #[error("twin")]
    Twin,
    /// It is in clear, and this node only accepts encrypted frames.
    #[error("clear")]
    Clear,
    /// It belongs to a session or handshake that this node does not have, as after a restart.
    #[error("session")]
    Session,
    /// It was changed on its way, or its source has no key of this cluster for its number.
    #[error("forged")]
    Forged,
    /// It was received before, or is too old to tell.
    #[error("replayed")]
    Replayed,
    /// It belongs to a handshake, and there are too many of them; or its source floods this node.
    #[error("throttled")]
    Throttled,
}

impl FrameError {
    /// All reasons in order, as an index into a table of counters.
    pub const ALL: [FrameError; 15] = [
        FrameError::Truncated,
        FrameError::Version,
        FrameError::Checksum,
        FrameError::Malformed,
        FrameError::Cluster,
        FrameError::Destination,
        FrameError::Source,
        FrameError::Stale,
        FrameError::Superseded,
        FrameError::Twin,
        FrameError::Clear,
        FrameError::Session,
        FrameError::Forged,
        FrameError::Replayed,
        FrameError::Throttled,
    ];
}

/// The node that a frame of either version claims to be from.
///
/// # Errors
/// If it is not from another node of `cluster` to node `own`.
pub fn source(frame: &[u8], cluster: ClusterId, own: NodeId) -> Result<NodeId, FrameError> {
    let buffer = frame.get(..field::CLUSTER.end).ok_or(FrameError::Truncated)?;
    Packet { buffer }.admit(cluster, own)
}

/// A frame in a buffer, with accessors for its fields.
#[derive(Clone, Debug)]
pub struct Packet<T: AsRef<[u8]>> {
    pub(crate) buffer: T,
}

impl<T: AsRef<[u8]>> Packet<T> {
    /// Wraps a buffer without validation, for writing or if it was validated before.
    ///
    /// # Panics
    /// The accessors panic if the buffer is shorter than a header.
    pub fn new_unchecked(buffer: T) -> Packet<T> {
        Packet { buffer }
    }

    /// Validates a received frame. Padding after the content is ignored.
    ///
    /// # Errors
    /// If it is not a complete frame of this version with a valid checksum.
    pub fn new_checked(buffer: T) -> Result<Packet<T>, FrameError> {
        let packet = Packet { buffer };
        let length = packet.buffer.as_ref().len();
        if length < HEADER_BYTES {
            return Err(FrameError::Truncated);
        }
        if packet.buffer.as_ref()[field::VERSION] != VERSION {
            return Err(FrameError::Version);
        }
        if length < HEADER_BYTES + packet.content_length() {
            return Err(FrameError::Truncated);
        }
        if packet.u32(field::CHECKSUM) != packet.computed_checksum() {
            return Err(FrameError::Checksum);
        }
        Ok(packet)
    }

    /// The underlying buffer.
    pub fn into_inner(self) -> T {
        self.buffer
    }

    /// Checks that the frame was sent by a node of `cluster` to node `own`, and returns the source.
    ///
    /// # Errors
    /// If it was not.
    pub fn admit(&self, cluster: ClusterId, own: NodeId) -> Result<NodeId, FrameError> {
        if self.u64(field::CLUSTER) != cluster.0 {
            return Err(FrameError::Cluster);
        }
        if self.u16(field::DESTINATION) != own.get() {
            return Err(FrameError::Destination);
        }
        NodeId::new(self.u16(field::SOURCE))
            .filter(|source| *source != own)
            .ok_or(FrameError::Source)
    }

    pub(crate) fn array<const N: usize>(&self, range: core::ops::Range<usize>) -> [u8; N] {
        self.buffer.as_ref()[range].try_into().expect("the field has that length")
    }

    pub(crate) fn u16(&self, range: core::ops::Range<usize>) -> u16 {
        u16::from_le_bytes(self.array(range))
    }

    pub(crate) fn u32(&self, range: core::ops::Range<usize>) -> u32 {
        u32::from_le_bytes(self.array(range))
    }

    pub(crate) fn u64(&self, range: core::ops::Range<usize>) -> u64 {
        u64::from_le_bytes(self.array(range))
    }

    /// Size of the content.
    pub fn content_length(&self) -> usize {
        usize::from(self.u16(field::LENGTH))
    }

    /// The content.
    pub fn content(&self) -> &[u8] {
        &self.buffer.as_ref()[HEADER_BYTES..HEADER_BYTES + self.content_length()]
    }

    fn computed_checksum(&self) -> u32 {
        let mut checksum = Crc32c::new();
        checksum.update(&self.buffer.as_ref()[..field::CHECKSUM.start]);
        checksum.update(self.content());
        checksum.finish()
    }
}

impl<T: AsRef<[u8]> + AsMut<[u8]>> Packet<T> {
    /// The content, which follows the header.
    pub fn content_mut(&mut self) -> &mut [u8] {
        let end = HEADER_BYTES + self.content_length();
        &mut self.buffer.as_mut()[HEADER_BYTES..end]
    }

    /// Computes the checksum; call this after everything else was written.
    pub fn fill_checksum(&mut self) {
        let checksum = self.computed_checksum();
        self.buffer.as_mut()[field::CHECKSUM].copy_from_slice(&checksum.to_le_bytes());
    }
}
