//! Who has the process of a replica: the service, or a worker to which it is lent.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::{Deref, DerefMut};
use core::sync::atomic::{AtomicBool, Ordering};

use service::{Outcome, RequestId};
use wasi::{PoolStatus, Process, Usage};

use super::keys::Access;
use super::request::Request;

/// An input that waits until its process has returned.
pub(super) enum Deferred {
    /// The outcome of a call to the store.
    Access(Access, Outcome),
    /// The outcome of the read that precedes a stream to a service.
    Opening(wasi::StreamId, Outcome),
    /// A request that begins a snapshot.
    Snapshot(RequestId, Box<Request>),
    /// The node's date has changed.
    Calendar,
}

/// What stands in for a process that is lent.
pub(super) struct Loan {
    /// Asks the worker to return the process soon. It is all that the two processors share.
    recall: Arc<AtomicBool>,
    usage: Usage,
    pool: Option<PoolStatus>,
    deferred: Vec<Deferred>,
}

/// The process of a replica. Whoever dereferences it must know that it is not lent: inputs ask with
/// [`Custody::recall`] first, and a process that is being copied is never lent.
#[expect(clippy::large_enum_variant, reason = "the large one is the usual one")]
pub(super) enum Custody {
    Here(Process),
    Lent(Box<Loan>),
}

impl Custody {
    /// Gives the process away, with the flag that recalls it.
    pub(super) fn lend(&mut self) -> Option<(Process, Arc<AtomicBool>)> {
        let Custody::Here(process) = self else { return None };
        let (recall, usage, pool) = (Arc::default(), process.usage(), process.pool_status());
        let loan = Loan { recall: Arc::clone(&recall), usage, pool, deferred: Vec::new() };
        match core::mem::replace(self, Custody::Lent(Box::new(loan))) {
            Custody::Here(process) => Some((process, recall)),
            Custody::Lent(_) => None,
        }
    }

    /// Takes the process back, and returns the inputs that have waited for it.
    pub(super) fn take_back(&mut self, process: Process) -> Vec<Deferred> {
        match core::mem::replace(self, Custody::Here(process)) {
            Custody::Here(_) => Vec::new(),
            Custody::Lent(loan) => loan.deferred,
        }
    }

    pub(super) fn is_lent(&self) -> bool {
        matches!(self, Custody::Lent(_))
    }

    /// Asks for the process if it is lent, and returns whether it is.
    pub(super) fn recall(&self) -> bool {
        if let Custody::Lent(loan) = self {
            loan.recall.store(true, Ordering::Relaxed);
        }
        self.is_lent()
    }

    /// Keeps an input for a process that is lent, and recalls that.
    pub(super) fn defer(&mut self, input: Deferred) {
        self.recall();
        if let Custody::Lent(loan) = self {
            loan.deferred.push(input);
        }
    }

    /// What the process has used, as of when it was last here.
    pub(super) fn usage(&self) -> Usage {
        match self {
            Custody::Here(process) => process.usage(),
            Custody::Lent(loan) => loan.usage,
        }
    }

    /// The state of its pool, as of when it was last here.
    pub(super) fn pool_status(&self) -> Option<PoolStatus> {
        match self {
            Custody::Here(process) => process.pool_status(),
            Custody::Lent(loan) => loan.pool,
        }
    }
}

impl Deref for Custody {
    type Target = Process;

    fn deref(&self) -> &Process {
        let Custody::Here(process) = self else { panic!("the process is lent") };
        process
    }
}

impl DerefMut for Custody {
    fn deref_mut(&mut self) -> &mut Process {
        let Custody::Here(process) = self else { panic!("the process is lent") };
        process
    }
}
