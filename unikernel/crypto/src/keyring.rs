//! The public keys of a group, and the identifier of the group in all signatures.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use base::{ClusterId, NodeId, limits};
use curve25519_dalek::EdwardsPoint;

use crate::digest::{Digest, Hasher};
use crate::key::{KEY_BYTES, Signature, SignatureError, VerifyingKey};
use crate::statement::Statement;
use crate::tables::Tables;

/// Why a keyring is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyringError {
    /// It has no members.
    #[error("a group has at least one member")]
    Empty,
    /// It has too many members.
    #[error("a group has at most {} members", limits::BFT_REPLICAS_MAX)]
    TooMany,
    /// The members are not in strictly ascending order.
    #[error("the members are not in ascending order")]
    NotAscending,
    /// Two members have the same key, so one of them could vote for both.
    #[error("node {0} has the same key as another member")]
    SameKey(NodeId),
}

/// A signature that is said to be of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Signed {
    /// The slot of the member.
    pub slot: usize,
    /// What it has signed.
    pub statement: Statement,
    /// The signature.
    pub signature: Signature,
}

/// The members of a group and their public keys, in the order of their node IDs. The position of a member in
/// that order is its *slot*, which identifies it in certificates.
#[derive(Clone)]
pub struct Keyring {
    members: Vec<(NodeId, VerifyingKey)>,
    cluster: ClusterId,
    epoch: u64,
    group: Digest,
    founding_group: Digest,
    table_bytes_max: usize,
    /// Shared by all clones.
    tables: Option<Arc<Tables>>,
}

impl PartialEq for Keyring {
    fn eq(&self, other: &Keyring) -> bool {
        self.group == other.group
    }
}

impl Eq for Keyring {}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").field("members", &self.members).finish_non_exhaustive()
    }
}

impl Keyring {
    /// Creates the keyring of a cluster and epoch. When the members change a new epoch starts, and earlier
    /// signatures become invalid.
    ///
    /// # Errors
    /// If the members are invalid.
    pub fn new(
        cluster: ClusterId,
        epoch: u64,
        members: Vec<(NodeId, VerifyingKey)>,
    ) -> Result<Keyring, KeyringError> {
        if members.is_empty() {
            return Err(KeyringError::Empty);
        }
        if members.len() > limits::BFT_REPLICAS_MAX {
            return Err(KeyringError::TooMany);
        }
        if !members.is_sorted_by(|(one, _), (next, _)| one < next) {
            return Err(KeyringError::NotAscending);
        }
        let mut keys = BTreeSet::new();
        if let Some((id, _)) = members.iter().find(|(_, key)| !keys.insert(key.to_bytes())) {
            return Err(KeyringError::SameKey(*id));
        }
        let group = name(cluster, epoch, &members);
        Ok(Keyring {
            members,
            cluster,
            epoch,
            group,
            founding_group: group,
            table_bytes_max: 0,
            tables: None,
        })
    }

    /// The keyring of another epoch with the same founders; `None` if the members are invalid. Keys that both
    /// have are not validated again, and share their tables.
    pub fn of_epoch(&self, epoch: u64, members: &[(NodeId, [u8; KEY_BYTES])]) -> Option<Keyring> {
        let slot =
            |key: &[u8; KEY_BYTES]| self.members.iter().position(|it| it.1.to_bytes() == *key);
        let admit = |(id, key): &(NodeId, [u8; KEY_BYTES])| {
            let known = slot(key).map(|slot| self.members[slot].1);
            Some((*id, known.or_else(|| VerifyingKey::from_bytes(key).ok())?))
        };
        let other =
            Keyring::new(self.cluster, epoch, members.iter().map(admit).collect::<Option<_>>()?)
                .ok()?;
        let mut other = other.with_tables_up_to(self.table_bytes_max);
        if let Some((own, tables)) = self.tables.as_ref().zip(other.tables.as_mut()) {
            *tables = Arc::new(own.shared(members[..tables.keys()].iter().map(|it| slot(&it.1))));
        }
        Some(Keyring { founding_group: self.founding_group, ..other })
    }

    /// Makes the keyring verify about four times as fast, for which it takes up to [`Keyring::table_bytes`].
    /// It accepts exactly the same signatures.
    #[must_use]
    pub fn with_tables(self) -> Keyring {
        self.with_tables_up_to(usize::MAX)
    }

    /// Gives the keyring [tables](Keyring::with_tables), in this epoch and in others, for as many keys as fit
    /// into `bytes`.
    #[must_use]
    pub fn with_tables_up_to(self, bytes: usize) -> Keyring {
        let keys = (1..=self.size()).rfind(|keys| Tables::bytes(*keys) <= bytes);
        let tables = keys.map(|keys| Arc::new(Tables::new(keys)));
        Keyring { tables, table_bytes_max: bytes, ..self }
    }

    /// The slots whose keys get a table.
    pub fn table_slots(&self) -> core::ops::Range<usize> {
        0..self.tables.as_ref().map_or(0, |tables| tables.keys())
    }

    /// Computes the table for this slot now, if it gets one, instead of when it is first needed.
    pub fn prepare_table(&self, slot: usize) {
        if let Some(tables) = self.tables.as_ref().filter(|it| slot < it.keys()) {
            tables.of_negated_key(slot, &self.members[slot].1);
        }
    }

    /// The memory that [`Keyring::with_tables`] may take, in bytes.
    pub fn table_bytes(&self) -> usize {
        Tables::bytes(self.size())
    }

    /// The part of the memory for tables that it does not need, in bytes; `None` if it has no tables.
    pub fn spare_table_bytes(&self) -> Option<usize> {
        Some(self.table_bytes_max - Tables::bytes(self.tables.as_ref()?.keys()))
    }

    /// Identifies the group in signatures: a digest of cluster, epoch, members and keys.
    pub fn group(&self) -> Digest {
        self.group
    }

    /// The group from which this one descends by [`Keyring::of_epoch`], or else its own.
    pub fn founding_group(&self) -> Digest {
        self.founding_group
    }

    /// The cluster of the group.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The number of its epoch.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The members and their keys, in the order of their slots.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, &VerifyingKey)> {
        self.members.iter().map(|(id, key)| (*id, key))
    }

    /// The members without their keys.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.members.iter().map(|(id, _)| *id).collect()
    }

    /// Number of members, at least one.
    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// The member with this slot.
    pub fn member(&self, slot: usize) -> Option<NodeId> {
        self.members.get(slot).map(|(id, _)| *id)
    }

    /// The slot of a member.
    pub fn slot(&self, id: NodeId) -> Option<usize> {
        self.members.binary_search_by_key(&id, |(id, _)| *id).ok()
    }

    /// The public key of the member with this slot.
    pub fn key(&self, slot: usize) -> Option<&VerifyingKey> {
        self.members.get(slot).map(|(_, key)| key)
    }

    /// Verifies that the member with this slot signed the statement, and that the statement belongs to this
    /// group.
    ///
    /// # Errors
    /// If that is not the case, or if there is no such member.
    pub fn verify(
        &self,
        slot: usize,
        statement: &Statement,
        signature: &Signature,
    ) -> Result<(), SignatureError> {
        self.verify_all(&[Signed { slot, statement: *statement, signature: *signature }])
    }

    /// Like [`Keyring::verify`] for each of these. With tables it is faster than that, because the encodings
    /// of several points share one inversion.
    ///
    /// # Errors
    /// If any is invalid.
    pub fn verify_all(&self, all: &[Signed]) -> Result<(), SignatureError> {
        let key = |signed: &Signed| {
            self.key(signed.slot).filter(|_| signed.statement.group == self.group)
        };
        let has_table =
            |it: &&Signed| self.tables.as_ref().is_some_and(|tables| it.slot < tables.keys());
        for it in all.iter().filter(|it| !has_table(it)) {
            key(it).ok_or(SignatureError)?.verify(&it.statement, &it.signature)?;
        }
        let all = all.iter().filter(has_table);
        let Some((tables, _)) = self.tables.as_ref().zip(all.clone().next()) else { return Ok(()) };
        let expected = |it: &Signed| {
            tables.expected_point(it.slot, key(it)?, &it.statement.to_bytes(), &it.signature)
        };
        let points: Vec<_> =
            all.clone().map(expected).collect::<Option<_>>().ok_or(SignatureError)?;
        let mut pairs = EdwardsPoint::compress_batch_alloc(&points).into_iter().zip(all);
        let is_valid = pairs.all(|(point, it)| it.signature.0.starts_with(point.as_bytes()));
        is_valid.then_some(()).ok_or(SignatureError)
    }
}

/// All hashed fields have a fixed length, except for the list, which is preceded by its length.
fn name(cluster: ClusterId, epoch: u64, members: &[(NodeId, VerifyingKey)]) -> Digest {
    let mut hasher = Hasher::new();
    hasher.update(b"coterie group\0\0\x01");
    hasher.update(&cluster.0.to_le_bytes()).update(&epoch.to_le_bytes());
    hasher.update(&(members.len() as u64).to_le_bytes());
    for (id, key) in members {
        hasher.update(&id.get().to_le_bytes()).update(&key.to_bytes());
    }
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::SigningKey;

    fn id(number: u16) -> NodeId {
        NodeId::new(number).unwrap()
    }

    fn signing_key(number: u8) -> SigningKey {
        SigningKey::take(&mut [number; 32])
    }

    fn members(count: u16) -> Vec<(NodeId, VerifyingKey)> {
        let key = |number: u16| signing_key(u8::try_from(number).unwrap()).verifying_key();
        (1..=count).map(|number| (id(number), key(number))).collect()
    }

    fn ring(cluster: u64, epoch: u64, count: u16) -> Keyring {
        Keyring::new(ClusterId(cluster), epoch, members(count)).unwrap()
    }

    #[test]
    fn no_ring_of_nobody_of_too_many_or_of_two_with_one_key() {
        let new = |members| Keyring::new(ClusterId(1), 0, members).unwrap_err();
        assert_eq!(new(Vec::new()), KeyringError::Empty);
        assert_eq!(new(members(33)), KeyringError::TooMany);
        assert_eq!(ring(1, 0, 32).size(), 32);
        let mut swapped = members(3);
        swapped.swap(0, 1);
        assert_eq!(new(swapped), KeyringError::NotAscending);
        let mut same = members(3);
        same[2].1 = same[0].1;
        assert_eq!(new(same), KeyringError::SameKey(id(3)));
    }

    /// If two groups differ in anything, signatures for one are invalid in the other.
    #[test]
    fn a_signature_is_for_one_group() {
        let rings = [ring(1, 0, 4), ring(2, 0, 4), ring(1, 1, 4), ring(1, 0, 3)];
        for signed in &rings {
            let statement = Statement {
                protocol: *b"test\0\0\0\x01",
                group: signed.group(),
                phase: 1,
                view: 2,
                sequence: 3,
                digest: Digest::of(b"four"),
            };
            let signature = signing_key(2).sign(&statement);
            for checked in &rings {
                let is_same = checked == signed;
                assert_eq!(checked.verify(1, &statement, &signature).is_ok(), is_same);
                let renamed = Statement { group: checked.group(), ..statement };
                assert_eq!(checked.verify(1, &renamed, &signature).is_ok(), is_same);
            }
            assert_eq!(signed.verify(0, &statement, &signature), Err(SignatureError));
            assert_eq!(signed.verify(99, &statement, &signature), Err(SignatureError));
        }
    }

    /// Any one bit of any one signature, among valid ones.
    #[test]
    fn tables_change_no_verdict() {
        let rings = [ring(1, 0, 4), ring(1, 0, 4).with_tables()];
        let group = rings[0].group();
        let digest = Digest::of(b"four");
        let statement = Statement {
            protocol: *b"test\0\0\0\x01",
            group,
            phase: 1,
            view: 2,
            sequence: 3,
            digest,
        };
        let valid = [0, 1, 2, 3].map(|slot: u8| Signed {
            slot: slot.into(),
            statement,
            signature: signing_key(slot + 1).sign(&statement),
        });
        for ring in &rings {
            assert_eq!((ring.verify_all(&valid), ring.verify_all(&[])), (Ok(()), Ok(())));
            for bit in 0..512 {
                let mut all = valid;
                all[bit % 3].signature.0[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(ring.verify_all(&all), Err(SignatureError), "bit {bit}");
            }
            for slot in [1, 4] {
                assert_eq!(ring.verify_all(&[Signed { slot, ..valid[0] }]), Err(SignatureError));
            }
        }
    }

    #[test]
    fn members_have_slots_in_their_order() {
        let ring = ring(1, 0, 4);
        assert_eq!(ring.slot(id(3)), Some(2));
        assert_eq!(ring.member(2), Some(id(3)));
        assert_eq!((ring.slot(id(9)), ring.member(4)), (None, None));
    }
}
