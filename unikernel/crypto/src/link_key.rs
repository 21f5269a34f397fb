//! The key with which a node proves its number to other nodes, and the cluster's key that vouches for it.
//!
//! A *credential* is the cluster's signature of a cluster ID, a node number and an X25519 public key. It has
//! no dates, so links work whatever the clocks show. A node gets its key as a file:
//!
//! ```text
//! version:1  secret key:32  public key of the cluster:32  credential:64  sealing key:32
//! ```

use alloc::vec::Vec;
use core::fmt;

use base::codec::Codec;
use base::{ClusterId, NodeId};
use zeroize::{Zeroize, Zeroizing};

use crate::{
    KEY_BYTES, SIGNATURE_BYTES, SealingKey, Signature, SigningKey, VerifyingKey, public_key,
};

const VERSION: u8 = 1;

/// Why a file is not accepted as a node's key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LinkKeyError {
    /// It has another size or version.
    #[error("the file with the link key is damaged, or of a later version")]
    Malformed,
    /// Its credential does not fit the node.
    #[error("the link key is for another node or cluster, or is damaged")]
    NotOurs,
}

/// The identity of a node on its links.
#[derive(Clone)]
pub struct LinkKey {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) secret: Zeroizing<[u8; KEY_BYTES]>,
    pub(crate) public: [u8; KEY_BYTES],
    pub(crate) authority: VerifyingKey,
    pub(crate) credential: Signature,
    /// The key of the cluster's secrets, which comes in the same file.
    pub sealing: SealingKey,
}

impl LinkKey {
    /// Size of the file.
    pub const FILE_BYTES: usize = 1 + 3 * KEY_BYTES + SIGNATURE_BYTES;

    /// Makes the file for a node, from 32 secret random bytes. `authority` is the cluster's key.
    pub fn issue(
        (authority, sealing): (&SigningKey, &SealingKey),
        (cluster, node): (ClusterId, NodeId),
        secret: [u8; KEY_BYTES],
    ) -> Vec<u8> {
        let credential =
            authority.sign_message(&claim((cluster, node), &public_key(secret), sealing));
        let authority = authority.verifying_key().to_bytes();
        [&[VERSION][..], &secret, &authority, &credential.0, &*sealing.0].concat()
    }

    /// Reads the file of this node, and zeroises it.
    ///
    /// # Errors
    /// If it is malformed, or was issued for another node.
    pub fn take(
        (cluster, node): (ClusterId, NodeId),
        file: &mut [u8],
    ) -> Result<LinkKey, LinkKeyError> {
        let fields = Codec::from_bytes(file);
        file.zeroize();
        let Ok(((VERSION, secret), (authority, (credential, sealing)))) = fields else {
            return Err(LinkKeyError::Malformed);
        };
        let authority =
            VerifyingKey::from_bytes(&authority).map_err(|_| LinkKeyError::Malformed)?;
        let (public, sealing) = (public_key(secret), SealingKey::new(sealing));
        let key = LinkKey {
            cluster,
            node,
            secret: secret.into(),
            public,
            authority,
            credential,
            sealing,
        };
        key.is_vouched_for(node, &public, &credential).then_some(key).ok_or(LinkKeyError::NotOurs)
    }

    /// Whether this node's cluster has signed that `public` is the key of `node`.
    pub(crate) fn is_vouched_for(
        &self,
        node: NodeId,
        public: &[u8],
        credential: &Signature,
    ) -> bool {
        self.authority
            .verifies_message(&claim((self.cluster, node), public, &self.sealing), credential)
    }
}

/// What a credential signs. Nodes with different sealing keys get no link.
fn claim((cluster, node): (ClusterId, NodeId), public: &[u8], sealing: &SealingKey) -> Vec<u8> {
    let check = sealing.derive(&[], "coterie link key");
    [&b"coterie link key"[..], &cluster.0.to_le_bytes(), &node.get().to_le_bytes(), public, &check]
        .concat()
}

impl fmt::Debug for LinkKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LinkKey of node {} under {:?}", self.node, self.authority)
    }
}
