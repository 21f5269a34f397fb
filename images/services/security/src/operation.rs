//! What the commands and routes of the service ask for.

/// The operation of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    /// Propose a change of the users, the lock, the authority, a secret or a certificate.
    Update(Update),
    /// Answer once this node has caught up with the log.
    Query(Query),
    /// Answer from what this node knows. That also works without a majority.
    Inspect(Query),
    /// Answer a subcommand of `ACL` that proposes nothing. The node has already caught up for it.
    Acl(AclQuery),
    /// Issue a new certificate and key for a service, once this node has caught up with the log.
    Identity,
    /// Give this node another link key.
    ReplaceKey,
}

/// What an update changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Update {
    /// Add rules to a user, on the shell.
    ShellSetUser,
    /// Add rules to a user.
    PostUser,
    /// Replace the rules of a user.
    PutUser,
    DeleteUser,
    AclSetUser,
    AclDeleteUsers,
    Lock,
    Unlock,
    /// Begin to use a new authority.
    Rotate,
    /// Stop trusting the previous authority.
    Retire,
    PutSecret,
    DeleteSecret,
    PutCertificate,
    DeleteCertificate,
    PutHostName,
    DeleteHostName,
    PutClientAuthority,
    DeleteClientAuthority,
    PutServerAuthority,
    DeleteServerAuthority,
    OpenFrontDoor,
    CloseFrontDoor,
    PutAcmeAccount,
    DeleteAcmeAccount,
    PutAcmeHost,
    /// Order the certificate of a host name now.
    RenewAcmeHost,
    DeleteAcmeHost,
    /// Add a token.
    RotateToken,
    /// Stop accepting the previous token.
    RetireToken,
    /// Record that a backup is complete.
    BackedUp,
}

/// What a query shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Query {
    Status,
    /// The certificates that clients trust.
    Authority,
    /// The signature of a backup.
    BackupSignature,
    Users,
    User,
    Secrets,
    Certificates,
    HostNames,
    ClientAuthorities,
    ServerAuthorities,
    FrontDoor,
    Acme,
    Audit,
    Refusals,
}

/// A subcommand of `ACL` that proposes nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AclQuery {
    Cat,
    DryRun,
    GenPass,
    GetUser,
    Help,
    List,
    Log,
    Save,
    Users,
    WhoAmI,
}

/// The second argument of [`Update::PutUser`] if the user must not exist yet.
pub(crate) const ONLY_NEW: &str = "new";
/// The second argument of [`Update::PutUser`] if the user may exist.
pub(crate) const NEW_OR_EXISTING: &str = "any";

/// The Redis command `ACL`. Its first argument decides its [`Operation`].
pub(crate) struct AclCommand;

/// A request to the service.
pub(crate) type Request = service::Request<Operation>;
