//! The part of the state that came with [`CERTIFICATES_VERSION`](crate::CERTIFICATES_VERSION).

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::record;
use tls::Certificate;

use crate::{Acme, FrontDoor, Refused};

/// Maximum number of further host names. Every handshake carries them all.
const HOST_NAMES_MAX: usize = 32;
const TOO_MANY_NAMES: Refused =
    Refused::Invalid("there can be 32 further host names; remove others first");

/// What release 0.3.0 cannot read. While this is empty, the state is saved in the format of that release.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Additions {
    /// The names of the owner's certificates that are also shown for their addresses. Release 0.3.0 ignored
    /// the addresses in a certificate, so an upgrade alone must not change what its clients are shown.
    /// Invariant: sorted.
    pub by_address: Vec<String>,
    /// Further host names and addresses in the certificates of all nodes. Invariant: sorted, and at most 32.
    pub host_names: Vec<String>,
    /// The authorities whose client certificates name users. Invariant: sorted by name.
    pub client_authorities: Vec<Arc<OutsideAuthority>>,
    /// The authorities that nodes trust for outside servers, beside the public ones. Invariant: sorted by
    /// name.
    pub server_authorities: Vec<Arc<OutsideAuthority>>,
    /// `None` while it is closed. Invariant: it shares the port of management only if the cluster is locked.
    pub front_door: Option<FrontDoor>,
    /// The certificates that the cluster orders itself.
    pub acme: Acme,
}

record!(Additions {
    by_address,
    host_names,
    client_authorities,
    server_authorities,
    front_door,
    acme
});

/// An authority outside the cluster, which vouches for clients or for servers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OutsideAuthority {
    /// The name that the owner has given the authority.
    pub name: String,
    /// The certificates, each of which is trusted.
    pub certificates: Vec<Certificate>,
}

record!(OutsideAuthority { name, certificates });

impl OutsideAuthority {
    /// The earliest date at which one of the certificates expires, in seconds since 1970.
    pub fn expires(&self) -> u64 {
        self.certificates.iter().filter_map(|it| Some(*it.validity()?.end())).min().unwrap_or(0)
    }
}

impl Additions {
    /// The certificates of all authorities for clients.
    pub fn client_anchors(&self) -> impl Iterator<Item = &Certificate> {
        self.client_authorities.iter().flat_map(|it| &it.certificates)
    }

    /// Returns whether the name is new. After an error, the additions must be dropped.
    pub(crate) fn add_host_name(&mut self, name: &str) -> Result<bool, Refused> {
        let is_new = set_listed(&mut self.host_names, name, true);
        if self.host_names.len() > HOST_NAMES_MAX { Err(TOO_MANY_NAMES) } else { Ok(is_new) }
    }
}

/// Adds a name to a sorted list, or removes it. Returns whether the list has changed.
pub(crate) fn set_listed(all: &mut Vec<String>, name: &str, is_listed: bool) -> bool {
    match (all.binary_search_by(|it| it.as_str().cmp(name)), is_listed) {
        (Err(place), true) => all.insert(place, name.into()),
        (Ok(place), false) => _ = all.remove(place),
        _ => return false,
    }
    true
}
