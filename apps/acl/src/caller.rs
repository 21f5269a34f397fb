//! Who makes a request.

use alloc::string::String;
use alloc::sync::Arc;
use core::net::IpAddr;

use base::codec::record;

use crate::{Access, Permission, Rights, User};

/// A user together with the credential that was shown. The number of a removed login is not used again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Login(pub(crate) u32);

record!(Login(number));

impl Login {
    /// A client that has not authenticated. It acts as the user `default`, if that user needs no password.
    pub const ANONYMOUS: Login = Login(0);
    /// The user `admin` with the cluster's token.
    pub const OWNER: Login = Login(1);
    /// The serial shell and the node itself, which no policy restricts.
    pub const SYSTEM: Login = Login(u32::MAX);
}

/// Says that a revision of the policy has allowed a request of a login. Requests from before the first
/// change of the policy have the default grant.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Grant {
    /// Who has made the request.
    pub login: Login,
    /// The revision of the policy against which the request was checked.
    pub revision: u32,
}

record!(Grant { login, revision });

/// Why a request is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Denied {
    /// The user lacks the permission with this name.
    #[error("this user lacks the permission '{0}'")]
    Permission(&'static str),
    /// The user may not use one of the keys in this way.
    #[error("this user has no permissions to access one of the keys used as arguments")]
    Key,
    /// The user may not use one of the channels.
    #[error("this user has no permissions to access one of the channels used as arguments")]
    Channel,
    /// The client has not authenticated, or with a wrong credential.
    #[error("the credential is missing or wrong")]
    Credential,
    /// The cluster is locked, and the client does not use TLS.
    #[error(
        "this cluster is locked: connect with TLS ('coterie ca' prints the certificate to trust)"
    )]
    Clear,
}

/// What a connection tells about its client.
#[derive(Clone, Copy, Debug, Default)]
pub struct Transport {
    /// The client's address, if it is known.
    pub address: Option<IpAddr>,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    /// The fingerprint of the client's certificate, if the client has shown one.
    pub fingerprint: Option<crypto::Digest>,
    /// The login of the user that the certificate names, if a trusted authority has issued it.
    pub vouched: Option<Login>,
}

/// Maximum number of refusals that wait to be recorded.
pub const REFUSALS_MAX: usize = 64;

/// A request that was refused. The record contains no text that the client has chosen.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// The name of the user; empty if there is none.
    pub user: String,
    /// Where the client is, if that is known.
    pub address: Option<IpAddr>,
    /// Why the request was refused.
    pub reason: Denied,
}

/// The user of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Caller {
    /// The grant that the effects of the request carry along.
    pub grant: Grant,
    /// Invariant: `None` if, and only if, the login is [`Login::SYSTEM`].
    pub(crate) user: Option<Arc<User>>,
}

impl Caller {
    /// The serial shell, or the node itself.
    pub const SYSTEM: Caller =
        Caller { grant: Grant { login: Login::SYSTEM, revision: u32::MAX }, user: None };

    /// The name of the user. The system has a name that is not valid for users.
    pub fn name(&self) -> &str {
        self.user.as_ref().map_or("(serial shell)", |user| &user.name)
    }

    /// Whether the client has shown no credential.
    pub fn is_anonymous(&self) -> bool {
        self.grant.login == Login::ANONYMOUS
    }

    /// Whether the caller's rights pass a test. The system passes every test.
    pub fn has(&self, test: impl FnOnce(&Rights) -> bool) -> bool {
        self.user.as_ref().is_none_or(|user| test(&user.rights))
    }

    /// Whether the caller may read a key of database 0.
    pub fn may_read(&self, key: &[u8]) -> bool {
        self.has(|rights| rights.may_use_database(0) && rights.allow_key(key, Access::Read))
    }

    /// Checks that the caller may use a command or a route.
    ///
    /// # Errors
    /// [`Denied::Permission`] if the caller lacks the permission.
    pub fn check(&self, permission: &Permission) -> Result<(), Denied> {
        let is_allowed = self.has(|rights| rights.allow(permission));
        if is_allowed { Ok(()) } else { Err(Denied::Permission(permission.name)) }
    }
}
