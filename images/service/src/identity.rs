//! The identity of a founding node: its secret key, and the public keys of all founders.
//!
//! Both are passed to the machine as a file, because anybody can read the kernel command line. Its format:
//! the secret key (32 bytes), the number of members (2), and for each member, in ascending order, its node ID
//! (2) and public key (32). All numbers are little-endian.

use alloc::vec::Vec;

use base::codec::{DecodeError, Reader};
use base::{ClusterId, NodeId, limits};
use crypto::{KEY_BYTES, KeyError, Keyring, KeyringError, SigningKey, VerifyingKey};

/// The keys of one replica.
#[derive(Debug)]
pub struct Identity {
    /// Signs messages between replicas, and the requests of this node's gateway.
    pub keys: [SigningKey; 2],
    /// Signs false messages in adversary mode.
    #[cfg(feature = "adversary")]
    pub adversary_key: SigningKey,
    /// The public keys of all founders.
    pub keyring: Keyring,
}

/// Why an identity file is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum IdentityError {
    /// The format is wrong.
    #[error("the file with the keys is not of its form")]
    Malformed,
    /// The public key of this member is invalid.
    #[error("the key of node {0}: {1}")]
    Key(NodeId, KeyError),
    /// The keys do not form a valid group.
    #[error("the keys of the group: {0}")]
    Keyring(KeyringError),
    /// The secret key does not belong to this node.
    #[error("the secret key is not that of node {0}: give each node its own file")]
    NotMine(NodeId),
}

impl Identity {
    /// The membership is fixed, so there is only one epoch.
    pub const EPOCH: u64 = 0;
    /// Maximum size of an identity file.
    pub const FILE_MAX_BYTES: usize = KEY_BYTES + 2 + limits::BFT_REPLICAS_MAX * (2 + KEY_BYTES);

    /// The memory with which this replica would verify signatures faster, in bytes. Small groups have too few
    /// of them for that to matter.
    pub fn table_bytes(&self) -> usize {
        if self.keyring.size() >= limits::BFT_TABLES_FROM_REPLICAS {
            self.keyring.table_bytes()
        } else {
            0
        }
    }

    /// The nodes of the group.
    pub fn founders(&self) -> Vec<NodeId> {
        (0..self.keyring.size()).filter_map(|slot| self.keyring.member(slot)).collect()
    }

    /// Reads the identity of node `id` from a file. The secret key in `file` is zeroised in any case.
    ///
    /// # Errors
    /// If the file is invalid, or belongs to another node.
    pub fn take(
        id: NodeId,
        cluster: ClusterId,
        file: &mut [u8],
    ) -> Result<Identity, IdentityError> {
        let (secret, rest) =
            file.split_first_chunk_mut::<KEY_BYTES>().ok_or(IdentityError::Malformed)?;
        let mut copy = *secret;
        #[cfg(feature = "adversary")]
        let adversary_key = SigningKey::take(&mut secret.clone());
        let keys = [SigningKey::take(secret), SigningKey::take(&mut copy)];
        let listed = listed(rest).map_err(|DecodeError| IdentityError::Malformed)?;
        let admit = |(id, bytes): (NodeId, [u8; KEY_BYTES])| {
            let key = VerifyingKey::from_bytes(&bytes);
            Ok((id, key.map_err(|error| IdentityError::Key(id, error))?))
        };
        let members = listed.into_iter().map(admit).collect::<Result<Vec<_>, _>>()?;
        let keyring =
            Keyring::new(cluster, Self::EPOCH, members).map_err(IdentityError::Keyring)?;
        let listed = keyring.slot(id).and_then(|slot| keyring.key(slot));
        if listed != Some(&keys[0].verifying_key()) {
            return Err(IdentityError::NotMine(id));
        }
        Ok(Identity {
            keys,
            #[cfg(feature = "adversary")]
            adversary_key,
            keyring,
        })
    }
}

fn listed(bytes: &[u8]) -> Result<Vec<(NodeId, [u8; KEY_BYTES])>, DecodeError> {
    let mut reader = Reader::new(bytes);
    let count = usize::from(reader.u16()?);
    let member = |reader: &mut Reader<'_>| {
        let id = reader.node_id()?;
        Ok((id, reader.bytes(KEY_BYTES)?.try_into().map_err(|_| DecodeError)?))
    };
    let members = (0..count).map(|_| member(&mut reader)).collect::<Result<_, _>>()?;
    reader.finish()?;
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{id, identity_file as file};

    fn take(own: u16, file: &mut [u8]) -> Result<Identity, IdentityError> {
        Identity::take(id(own), ClusterId(1), file)
    }

    #[test]
    fn a_file_of_its_own_and_no_secret_is_left_in_it() {
        let mut file = file(2, 4);
        let identity = take(2, &mut file).unwrap();
        assert_eq!(identity.keyring.size(), 4);
        assert_eq!(file[..KEY_BYTES], [0; KEY_BYTES]);
        assert!(file.len() <= Identity::FILE_MAX_BYTES);
        let shown = alloc::format!("{identity:?}");
        assert!(!shown.contains("2, 2, 2"), "{shown}");
    }

    #[test]
    fn what_is_no_identity_is_refused_and_zeroised() {
        let refused = |own, mut file: Vec<u8>| {
            let error = take(own, &mut file).unwrap_err();
            assert!(file.iter().take(KEY_BYTES).all(|byte| *byte == 0) || file.len() < KEY_BYTES);
            error
        };
        assert_eq!(refused(1, file(2, 4)), IdentityError::NotMine(id(1)));
        assert_eq!(refused(5, file(5, 4)), IdentityError::NotMine(id(5)));
        assert_eq!(refused(1, Vec::new()), IdentityError::Malformed);
        let short = file(1, 4);
        assert_eq!(refused(1, short[..short.len() - 1].to_vec()), IdentityError::Malformed);
        let mut long = file(1, 4);
        long.push(0);
        assert_eq!(refused(1, long), IdentityError::Malformed);
        let mut weak = file(1, 4);
        let at = weak.len() - KEY_BYTES;
        weak[at..].fill(0);
        assert!(matches!(refused(1, weak), IdentityError::Key(..)));
        assert!(matches!(refused(1, file(1, 33)), IdentityError::Keyring(KeyringError::TooMany)));
    }
}
