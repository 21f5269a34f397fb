//! What the admission service keeps on the disk, in the notes of the store.
//!
//! ```text
//! version:1  is strict:1  history  verdict  number of records:1, then node:2 and record for each
//! history    number of starts:1, then a record for each
//! verdict    0; or 1, node:2 and record; or 2 and index:8
//! record     starts:4  nonce:4  term:8  index:8  has voted:1  signed:8
//! ```
//!
//! Version 2 has the same fields, and says that the node refuses frames in clear. Versions 3 and 4 are 1 and
//! 2 with a milestone in front: `index:8 term:8`.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;

use base::codec::{Codec, Custom, DecodeError, Writer, choice, record};
use base::{LogIndex, NodeId, Term, limits};

use super::evidence::{History, RECORD_BYTES, Record, STARTS_MAX};

const VERSION: u8 = 1;
const VERSION_ENCRYPTED: u8 = 2;
/// Added to either.
const WITH_MILESTONE: u8 = 2;

/// Maximum number of peers with a record: all members, and a few that are being removed.
pub(super) const RECORDS_MAX: usize = limits::CLUSTER_NODES_MAX + 16;

const _: () = assert!(
    23 + (STARTS_MAX + 1) * RECORD_BYTES + RECORDS_MAX * (2 + RECORD_BYTES)
        <= store::NOTES_MAX_BYTES
);

/// Why a disk must never take part again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It lacks what this member has a record of.
    Lost(NodeId, Record),
    /// This entry of its log differs from a leader's.
    Diverged(LogIndex),
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::Lost(witness, Record { life, raft, .. }) => write!(
                f,
                "this node has lost state, and will never vote again: node {witness} knows of its start {} \
                 and term {}, but the disk is an older copy, or another machine has its number. Remove this \
                 node from the cluster, and add a new one",
                life.epoch, raft.term
            ),
            Verdict::Diverged(index) => write!(
                f,
                "entry {index} of the log differs from the leader's: a member has voted after its disk was \
                 replaced by an old copy. This disk may have acknowledged writes that the others lack: keep \
                 it, remove this node from the cluster, and add a new one"
            ),
        }
    }
}

/// This node's starts, and how far its peers have come.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PeerProgress {
    /// Whether no member can return to the first release, which does not ask for admission.
    pub is_strict: bool,
    /// Whether this node must never use links in clear again.
    pub is_encrypted: bool,
    /// The last entry that has changed who may use the node, if there is one.
    pub milestone: Option<(LogIndex, Term)>,
    /// The starts of this disk.
    pub history: History,
    /// Set if this disk is rejected.
    pub verdict: Option<Verdict>,
    /// How far the peers have come.
    pub records: BTreeMap<NodeId, Record>,
}

record!(PeerProgress {
    is_strict, is_encrypted as IN_VERSION, history, verdict as VerdictFormat, records as RECORDS; milestone
} if records.len() <= RECORDS_MAX);

choice!(Option<Verdict> as VerdictFormat {
    0 => None,
    1 => Some[witness, record] in (Verdict::Lost(witness, record)),
    2 => Some[index] in (Verdict::Diverged(index)),
});

const IN_VERSION: Custom<bool> = Custom { write: |_, _| {}, read: |_| Ok(false) };

const RECORDS: Custom<BTreeMap<NodeId, Record>> = Custom {
    write: |writer, records| {
        writer.u8(records.len() as u8);
        records.iter().for_each(|(id, record)| record.write(writer.node_id(*id)));
    },
    read: |reader| (0..reader.u8()?).map(|_| <(NodeId, Record)>::read(reader)).collect(),
};

impl PeerProgress {
    /// Encodes the notes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let version = if self.is_encrypted { VERSION_ENCRYPTED } else { VERSION };
        let mut writer = Writer::new(&mut bytes);
        match self.milestone {
            Some(milestone) => milestone.write(writer.u8(version + WITH_MILESTONE)),
            None => _ = writer.u8(version),
        }
        self.write(&mut writer);
        bytes
    }

    /// Decodes notes. No bytes are those of a new disk, or of the first release.
    ///
    /// # Errors
    /// If they are of another version, or malformed.
    pub fn decode(bytes: &[u8]) -> Result<PeerProgress, DecodeError> {
        match bytes {
            [] => Ok(PeerProgress::default()),
            [VERSION, rest @ ..] => PeerProgress::from_bytes(rest),
            [VERSION_ENCRYPTED, rest @ ..] => {
                Ok(PeerProgress { is_encrypted: true, ..PeerProgress::from_bytes(rest)? })
            }
            [version @ (3 | 4), rest @ ..] => {
                let (milestone, notes) = Codec::from_bytes(rest)?;
                let is_encrypted = version - WITH_MILESTONE == VERSION_ENCRYPTED;
                Ok(PeerProgress { is_encrypted, milestone: Some(milestone), ..notes })
            }
            _ => Err(DecodeError),
        }
    }
}
