//! Why a call fails. Clients recognise etcd's errors by their exact text.

use grpc::{Code, Status};
use sessions::{Reply, WriteError};

macro_rules! errors {
    ($($name:ident $code:ident $text:literal)*) => {
        /// Snapshots can contain the numbers, so new errors go last.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(crate) enum Error { $($name),* }

        const ERRORS: &[(Error, Status)] =
            &[$((Error::$name, Status { code: Code::$code, message: $text })),*];
    };
}

errors! {
    EmptyKey InvalidArgument "etcdserver: key is not provided"
    KeyNotFound InvalidArgument "etcdserver: key not found"
    ValueProvided InvalidArgument "etcdserver: value is provided"
    LeaseProvided InvalidArgument "etcdserver: lease is provided"
    TooManyOperations InvalidArgument "etcdserver: too many operations in txn request"
    DuplicateKey InvalidArgument "etcdserver: duplicate key given in txn request"
    InvalidSort InvalidArgument "etcdserver: invalid sort option"
    TooLarge InvalidArgument "etcdserver: request is too large"
    LeaseNotFound NotFound "etcdserver: requested lease not found"
    LeaseExists FailedPrecondition "etcdserver: lease already exists"
    TtlTooLarge OutOfRange "etcdserver: too large lease TTL"
    NoSpace ResourceExhausted "etcdserver: mvcc: database space exceeded"
    TooManyRequests ResourceExhausted "etcdserver: too many requests"
    Compacted OutOfRange "etcdserver: mvcc: required revision has been compacted"
    FutureRevision OutOfRange "etcdserver: mvcc: required revision is a future revision"
    NoLeader Unavailable "etcdserver: no leader"
    TimedOut Unavailable "etcdserver: request timed out"
    Stopped Unavailable "etcdserver: server stopped"
    NoAuthentication FailedPrecondition "etcdserver: authentication is not enabled"
    WrongPassword InvalidArgument "etcdserver: authentication failed, invalid user ID or password"
    NoUser InvalidArgument "etcdserver: user name is empty"
    InvalidToken Unauthenticated "etcdserver: invalid auth token"
    Denied PermissionDenied "etcdserver: permission denied"
    OldRights InvalidArgument "etcdserver: revision of auth store is old"
    SessionExpired Unknown "mutex: session is expired"
    NotElected Unknown "election: not leader"
    NobodyElected Unknown "election: no leader"
    NoLeaderKey Unknown "\"leader\" field must be provided"
    KeyTooLong InvalidArgument
        "coterie: a key has at most 8192 bytes; 1024 bytes for a lock, or until all members are upgraded"
    TooManyDeletions InvalidArgument
        "coterie: a request deletes at most 30000 keys that it uses again, or until all members are upgraded"
    LeaseFull FailedPrecondition
        "coterie: a lease has at most 10000 keys, unless they share a prefix of the user and all members are \
         upgraded; grant another one"
    TooMuchWork InvalidArgument
        "coterie: too many keys at once; read them by key order, outside a transaction"
    ResponseTooLarge InvalidArgument
        "coterie: the response would exceed 2 MiB; ask for fewer keys, or without prev_kv"
    TooSlow Unavailable "coterie: the history was compacted before the client had read the response"
    RightsChanged Unavailable "coterie: the permissions of this user have changed"
    NeedsUpgrade Unavailable "coterie: some members do not support etcd's API; upgrade all of them first"
    NeedsTls PermissionDenied "coterie: this cluster is locked; connect with TLS and a user"
    FromBrowser PermissionDenied "coterie: web pages may not use this port"
    Unsupported Unimplemented "coterie: this request is not supported"
    NotLeader FailedPrecondition "etcdserver: not leader"
    BadTransferee FailedPrecondition "etcdserver: bad leader transferee"
    TransferTimedOut Unavailable "etcdserver: request timed out, leader transfer took too long"
    UnknownService NotFound "unknown service"
    StillFull FailedPrecondition
        "coterie: the alarm ends by itself when the store has room; delete keys, or enlarge the nodes"
    NoSnapshots Unimplemented
        "coterie: there are no snapshots in etcd's format; use 'coterie backup', or copy the keys to \
         etcd with 'etcdctl make-mirror'"
    Oversized FailedPrecondition
        "coterie: a key is a collection of more than 16384 elements or 1 MiB, which only Redis commands \
         can read; ask for other keys, or for keys only"
}

impl Error {
    pub(crate) fn status(self) -> Status {
        ERRORS[self as usize].1
    }

    /// The result of a command in the log.
    pub(crate) fn reply(self) -> Reply {
        Reply::Integer(self as i64)
    }

    /// The error that [`Error::reply`] has encoded. An unknown reply counts as a timeout.
    pub(crate) fn of_reply(reply: &Reply) -> Error {
        let mut errors = ERRORS.iter().map(|(error, _)| *error);
        errors.find(|error| error.reply() == *reply).unwrap_or(Error::TimedOut)
    }

    /// Fails with this error unless the condition holds.
    pub(crate) fn unless(self, condition: bool) -> Result<(), Error> {
        if condition { Ok(()) } else { Err(self) }
    }
}

impl From<WriteError> for Error {
    fn from(error: WriteError) -> Error {
        match error {
            WriteError::NotExecuted => Error::NoLeader,
            WriteError::LogFull => Error::NoSpace,
            WriteError::TooLarge => Error::TooLarge,
            WriteError::Unknown | WriteError::ReplyLost => Error::TimedOut,
        }
    }
}
