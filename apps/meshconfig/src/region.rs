//! Other regions, which are clusters with their own registry.

use alloc::vec::Vec;

use base::limits::MESH_REGION_ADDRESSES_MAX;
use serde::{Deserialize, Serialize};

use crate::Address;
use crate::error::{Validity, at_most, require};
use crate::parse::list;

const CA_MAX_BYTES: usize = 2_048;

/// How to reach another region.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Region {
    /// The mesh ports of some of its nodes.
    #[serde(deserialize_with = "list::<_, _, MESH_REGION_ADDRESSES_MAX>")]
    pub addresses: Vec<Address>,
    /// The certificates of its authority, in PEM. With them, it is reached with mutual TLS, and its nodes may
    /// say who a caller is.
    pub ca: Option<alloc::string::String>,
}

impl Region {
    /// Checks the settings.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn validate(&self) -> Validity {
        if let Some(pem) = &self.ca {
            at_most("ca", pem.len(), CA_MAX_BYTES, "bytes")?;
            let is_pem = pem.trim_start().starts_with("-----BEGIN CERTIFICATE-----");
            require(
                is_pem && pem.trim_end().ends_with("-----END CERTIFICATE-----"),
                "ca",
                "must be what 'coterie ca' prints in that region",
            )?;
        }
        let all = &self.addresses;
        require(!all.is_empty(), "addresses", "must have the mesh port of at least one node")?;
        at_most("addresses", all.len(), MESH_REGION_ADDRESSES_MAX, "entries")?;
        let are_unique = (0..all.len()).all(|index| !all[..index].contains(&all[index]));
        require(are_unique, "addresses", "must not have an address twice")
    }
}
