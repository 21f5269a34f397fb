//! Who makes a request.

use alloc::string::String;
use alloc::sync::Arc;
use core::net::IpAddr;

use base::codec::record;

use crate::{Access, Permission, Rights, User};

/// A user together with the credential that was shown. The number of one that was removed is not used again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Login(pub(crate) u32);

record!(Login(number));

impl Login {
    /// A client that has not authenticated. It is `default`, if that needs no password.
    pub const ANONYMOUS: Login = Login(0);
    /// `admin` with the cluster's token.
    pub const OWNER: Login = Login(1);
    /// The serial shell and the node itself, which no policy restricts.
    pub const SYSTEM: Login = Login(u32::MAX);
}

/// Says that a request was allowed for a login by a revision of the policy. The default is that of all
/// requests from before the first change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Grant {
    /// Who has made it.
    pub login: Login,
    /// The revision.
    pub revision: u32,
}

record!(Grant { login, revision });

/// Why a request is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Denied {
    /// The user lacks the permission with this name.
    #[error("this user lacks the permission '{0}'")]
    Permission(&'static str),
    /// It lacks one for a key.
    #[error("this user has no permissions to access one of the keys used as arguments")]
    Key,
    /// It lacks one for a channel.
    #[error("this user has no permissions to access one of the channels used as arguments")]
    Channel,
    /// The client has not authenticated, or with a wrong credential.
    #[error("the credential is missing or wrong")]
    Credential,
    /// The client does not use TLS.
    #[error(
        "this cluster is locked: connect with TLS ('coterie ca' prints the certificate to trust)"
    )]
    Clear,
}

/// What a connection tells about its client.
#[derive(Clone, Copy, Debug, Default)]
pub struct Transport {
    /// Its address.
    pub address: Option<IpAddr>,
    /// Whether it uses TLS.
    pub is_encrypted: bool,
    /// That of its certificate.
    pub fingerprint: Option<crypto::Digest>,
}

/// Maximum number of refusals that wait to be recorded.
pub const REFUSALS_MAX: usize = 64;

/// A request that was refused. It has nothing that the client has chosen.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// The name of the user; empty if there is none.
    pub user: String,
    /// Where the client is, if that is known.
    pub address: Option<IpAddr>,
    /// Why.
    pub reason: Denied,
}

/// The user of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Caller {
    /// What its effects carry along.
    pub grant: Grant,
    pub(crate) user: Option<Arc<User>>,
}

impl Caller {
    /// The serial shell, or the node itself.
    pub const SYSTEM: Caller =
        Caller { grant: Grant { login: Login::SYSTEM, revision: u32::MAX }, user: None };

    /// The name of the user. No user can have that of the system.
    pub fn name(&self) -> &str {
        self.user.as_ref().map_or("(serial shell)", |user| &user.name)
    }

    /// Whether the client has shown no credential.
    pub fn is_anonymous(&self) -> bool {
        self.grant.login == Login::ANONYMOUS
    }

    /// Whether its rights pass a test.
    pub fn has(&self, test: impl FnOnce(&Rights) -> bool) -> bool {
        self.user.as_ref().is_none_or(|user| test(&user.rights))
    }

    /// Whether it may read a key.
    pub fn may_read(&self, key: &[u8]) -> bool {
        self.has(|rights| rights.allow_key(key, Access::Read))
    }

    /// Checks that it may use a command or a route.
    ///
    /// # Errors
    /// If not.
    pub fn check(&self, permission: &Permission) -> Result<(), Denied> {
        let is_allowed = self.has(|rights| rights.allow(permission));
        if is_allowed { Ok(()) } else { Err(Denied::Permission(permission.name)) }
    }
}
