//! What the admission service keeps on the disk, in the notes of the store.
//!
//! ```text
//! version:1  is strict:1  history  verdict  number of records:1, then node:2 and record for each
//! history    number of starts:1, then a record for each
//! verdict    0; or 1, node:2 and record; or 2 and index:8
//! record     starts:4  nonce:4  term:8  index:8  has voted:1  signed:8
//! ```
//!
//! The version is 1 plus flags. 1 says that the node refuses frames in clear. With 2, a milestone follows the
//! version (`index:8 term:8`), and with 4, then a wrapped link key (`length:4 bytes`). 8 says that the
//! token in the node's settings is retired.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;

use base::codec::{Codec, Custom, DecodeError, Reader, Writer, choice, record};
use base::{LogIndex, NodeId, Term, limits};
use net::links::Life;
use raft::Promise;

use super::evidence::{History, RECORD_BYTES, Record, STARTS_MAX};

/// The first byte of notes without flags.
const VERSION: u8 = 1;

/// The flags that are added to the version.
mod flag {
    pub(super) const IS_ENCRYPTED: u8 = 1;
    pub(super) const WITH_MILESTONE: u8 = 2;
    pub(super) const WITH_KEY: u8 = 4;
    pub(super) const IS_TOKEN_RETIRED: u8 = 8;
    pub(super) const ALL: u8 = IS_ENCRYPTED | WITH_MILESTONE | WITH_KEY | IS_TOKEN_RETIRED;
}

/// Maximum size of a wrapped link key.
pub(super) const KEY_MAX_BYTES: usize =
    crypto::LinkKey::FILE_MAX_BYTES + crypto::SealingKey::OVERHEAD_BYTES;

/// Maximum number of peers with a record: all members, and a few that are being removed.
pub(super) const RECORDS_MAX: usize = limits::CLUSTER_NODES_MAX + 11;

/// The size of everything in the notes but the key and the records: the version, the milestone, the flag
/// `is strict`, the verdict's tag and node, and three lengths.
const FIXED_BYTES: usize = 27;
const NODE_BYTES: usize = 2;

// The history and the verdict have records, too.
const _: () = assert!(
    FIXED_BYTES
        + KEY_MAX_BYTES
        + (STARTS_MAX + 1) * RECORD_BYTES
        + RECORDS_MAX * (NODE_BYTES + RECORD_BYTES)
        <= store::NOTES_MAX_BYTES
);

/// Why a disk must never take part again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The disk has lost state.
    Lost {
        /// The member that has shown the loss.
        witness: NodeId,
        /// The witness's record of this node, which the disk's history does not contain.
        record: Record,
    },
    /// This entry of the disk's log differs from a leader's.
    Diverged(LogIndex),
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::Lost { witness, record: Record { life, raft, .. } } => write!(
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
    /// Whether the token in the node's settings is retired as of the milestone.
    pub is_token_retired: bool,
    /// The link key that has replaced the key from the hypervisor. It is wrapped by the replaced key.
    pub key: Option<Vec<u8>>,
    /// The starts of this disk.
    pub history: History,
    /// Set if this disk is rejected.
    pub verdict: Option<Verdict>,
    /// How far the peers have come. Invariant: at most `RECORDS_MAX` records.
    pub records: BTreeMap<NodeId, Record>,
}

record!(PeerProgress {
    is_strict, is_encrypted as IN_VERSION, history, verdict as VerdictFormat, records as RECORDS;
    milestone, is_token_retired, key
} if records.len() <= RECORDS_MAX);

choice!(Option<Verdict> as VerdictFormat {
    0 => None,
    1 => Some[witness, record] in (Verdict::Lost { witness, record }),
    2 => Some[index] in (Verdict::Diverged(index)),
});

/// The format of a field that is stored as a flag in the version, and has no bytes of its own.
const IN_VERSION: Custom<bool> = Custom { write: |_, _| {}, read: |_| Ok(false) };

const RECORDS: Custom<BTreeMap<NodeId, Record>> = Custom {
    write: |writer, records| {
        writer.u8(records.len() as u8);
        for (id, record) in records {
            record.write(writer.node_id(*id));
        }
    },
    read: |reader| {
        let count = reader.u8()?;
        let records = (0..count).map(|_| <(NodeId, Record)>::read(reader));
        let records: BTreeMap<_, _> = records.collect::<Result<_, _>>()?;
        // Of two records of one node, the one that proves its loss might be dropped.
        if records.len() == usize::from(count) { Ok(records) } else { Err(DecodeError) }
    },
};

impl PeerProgress {
    /// The notes of a disk that begins a [generation](super::first_start_of_next_generation) together with
    /// these peers. They shut out every machine that has not got a disk of that generation. `model` is the
    /// notes of the disk whose history goes on.
    #[must_use]
    pub fn of_generation(
        self,
        first_start: u32,
        peers: &[NodeId],
        model: &PeerProgress,
    ) -> PeerProgress {
        let life = Life { epoch: first_start, nonce: 0 };
        let record = Record { life, raft: Promise::default(), signed: 0 };
        PeerProgress {
            is_strict: model.is_strict,
            is_encrypted: model.is_encrypted,
            key: self.key,
            records: peers.iter().map(|peer| (*peer, record)).collect(),
            ..PeerProgress::default()
        }
    }

    /// Encodes the notes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut writer = Writer::new(&mut bytes);
        let flag_if = |condition: bool, flag: u8| if condition { flag } else { 0 };
        let flags = flag_if(self.is_encrypted, flag::IS_ENCRYPTED)
            | flag_if(self.milestone.is_some(), flag::WITH_MILESTONE)
            | flag_if(self.is_token_retired, flag::IS_TOKEN_RETIRED)
            | flag_if(self.key.is_some(), flag::WITH_KEY);
        writer.u8(VERSION + flags);
        if let Some(milestone) = &self.milestone {
            milestone.write(&mut writer);
        }
        if let Some(key) = &self.key {
            key.write(&mut writer);
        }
        self.write(&mut writer);
        bytes
    }

    /// Decodes notes. A new disk and a disk of the first release have empty notes.
    ///
    /// # Errors
    /// If the notes are of another version, or malformed.
    pub fn decode(bytes: &[u8]) -> Result<PeerProgress, DecodeError> {
        let Some((version, rest)) = bytes.split_first() else { return Ok(PeerProgress::default()) };
        let flags =
            version.checked_sub(VERSION).filter(|flags| *flags <= flag::ALL).ok_or(DecodeError)?;
        let mut reader = Reader::new(rest);
        let has = |flag| flags & flag != 0;
        let milestone = has(flag::WITH_MILESTONE).then(|| Codec::read(&mut reader)).transpose()?;
        let key = has(flag::WITH_KEY).then(|| Codec::read(&mut reader)).transpose()?;
        let notes = PeerProgress::from_bytes(reader.rest())?;
        let is_encrypted = has(flag::IS_ENCRYPTED);
        let is_token_retired = has(flag::IS_TOKEN_RETIRED);
        Ok(PeerProgress { is_encrypted, milestone, is_token_retired, key, ..notes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_one_record() {
        let decode = |nodes: [u8; 2]| {
            let mut bytes = PeerProgress::default().encode();
            *bytes.last_mut().unwrap() = 2;
            for node in nodes {
                bytes.extend([node, 0]);
                bytes.extend([1; RECORD_BYTES]);
            }
            PeerProgress::decode(&bytes).map(|notes| notes.records.len())
        };
        assert_eq!([decode([1, 2]), decode([2, 2])], [Ok(2), Err(DecodeError)]);
    }
}
