//! The public keys of a ledger.

use std::collections::BTreeMap;

use anyhow::Context;
use base::{ClusterId, NodeId};
use bft::{FaultBound, Quorums};
use crypto::{Keyring, VerifyingKey};
use hex::FromHex;
use node::Identity;

/// The public keys of a ledger's replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Keys {
    /// Their cluster.
    pub cluster: ClusterId,
    /// Their keys.
    pub keyring: Keyring,
}

impl Keys {
    /// The sizes of its quorums.
    ///
    /// # Errors
    /// If there are too few or too many replicas.
    pub fn quorums(&self) -> anyhow::Result<Quorums> {
        Ok(Quorums::of(self.keyring.size(), FaultBound::Quarter)?)
    }

    /// The keys in hexadecimal, by the numbers of their nodes.
    pub(crate) fn members(&self) -> BTreeMap<u16, String> {
        let member = |slot| {
            let key = hex::encode(self.keyring.key(slot)?.to_bytes());
            Some((self.keyring.member(slot)?.get(), key))
        };
        (0..self.keyring.size()).filter_map(member).collect()
    }

    /// The inverse of [`Keys::members`].
    pub(crate) fn of_members(
        cluster: &str,
        members: &BTreeMap<u16, String>,
    ) -> anyhow::Result<Keys> {
        let cluster = ClusterId(u64::from_be_bytes(
            FromHex::from_hex(cluster).ok().context("invalid cluster")?,
        ));
        let member = |(node, key): (&u16, &String)| {
            Some((
                NodeId::new(*node)?,
                VerifyingKey::from_bytes(&FromHex::from_hex(key).ok()?).ok()?,
            ))
        };
        let members = members.iter().map(member).collect::<Option<_>>().context("invalid key")?;
        Ok(Keys { cluster, keyring: Keyring::new(cluster, Identity::EPOCH, members)? })
    }

    /// The content of a file for `scripts/audit --keys`.
    pub fn to_toml(&self) -> String {
        let line = |(node, key): (u16, String)| format!("{node} = \"{key}\"\n");
        let members: String = self.members().into_iter().map(line).collect();
        format!("cluster = \"{}\"\n\n[members]\n{members}", self.cluster)
    }
}
