//! The replicated state that all services build on, and this node's way to change it: the store with the
//! sessions, the clock and the settings of the cluster; the security state; and the coordinator.
//!
//! The state is restored from a snapshot while the disk is read, and takes commands after that.

mod named;
mod observer;
mod security;

use base::{Instant, LogIndex, NodeId};
use bytes::Bytes;
use kv::machine::Restore;
use kv::machine::{RestoreError, Restored};
use kv::{KvMachine, KvService};
use service::{ErrorCode, Loan, ServiceError};
use sessions::{Busy, Coordinator};

pub(crate) use self::security::SecurityMachine;
pub(crate) use named::NamedMachines;
pub(crate) use observer::CommandObserver;

const BUSY: ServiceError =
    ServiceError::new(ErrorCode::Busy, "too many commands are in progress: try again later");
const READING_DISK: ServiceError =
    ServiceError::new(ErrorCode::Busy, "this node is still reading its disk");

/// The memory of TLS is lent in steps of this size, so that the limit of the store's clients rarely changes.
const SESSION_STEP_BYTES: usize = 64 * 1024;

/// The state in either phase. Invariant: exactly one of `loading` and `serving` is set.
#[derive(Debug)]
pub(crate) struct State {
    loading: Option<KvMachine>,
    serving: Option<Serving>,
    /// What services have borrowed from the memory for clients.
    lent_bytes: usize,
    /// What TLS has borrowed from the memory for clients. Invariant: a multiple of [`SESSION_STEP_BYTES`].
    session_bytes: usize,
    /// What services have borrowed from the memory of the store.
    loan: Loan,
}

/// What takes commands, once the disk has been read.
#[derive(Debug)]
pub(crate) struct Serving {
    /// The store and its clients.
    pub(crate) kv: KvService,
    /// Sends the writes of all state machines to the log, and confirms their reads.
    pub(crate) coordinator: Coordinator,
}

impl State {
    pub(crate) fn new(machine: KvMachine) -> State {
        State {
            loading: Some(machine),
            serving: None,
            lent_bytes: 0,
            session_bytes: 0,
            loan: Loan::default(),
        }
    }

    /// Passes the data to `start`, once the disk has been read.
    pub(crate) fn begin_serving(&mut self, start: impl FnOnce(KvMachine) -> Serving) {
        if let Some(machine) = self.loading.take() {
            self.serving = Some(start(machine));
            self.lend_client_memory(self.lent_bytes);
            self.lend_store_memory(self.loan);
        }
    }

    /// Whether the disk has been read.
    pub(crate) fn is_serving(&self) -> bool {
        self.serving.is_some()
    }

    /// The store and the coordinator, once the disk has been read.
    pub(crate) fn serving(&self) -> Option<&Serving> {
        self.serving.as_ref()
    }

    /// The store and the coordinator, for a call that needs both.
    pub(crate) fn serving_mut(&mut self) -> Option<&mut Serving> {
        self.serving.as_mut()
    }

    /// The store, once the disk has been read.
    pub(crate) fn store(&self) -> Option<&KvService> {
        self.serving.as_ref().map(|serving| &serving.kv)
    }

    /// The store, for a call that does not need the coordinator.
    pub(crate) fn store_mut(&mut self) -> Option<&mut KvService> {
        self.serving.as_mut().map(|serving| &mut serving.kv)
    }

    /// The coordinator, once the disk has been read.
    pub(crate) fn coordinator(&self) -> Option<&Coordinator> {
        self.serving.as_ref().map(|serving| &serving.coordinator)
    }

    /// The coordinator, for a call that cannot concern the clients of the store.
    pub(crate) fn coordinator_mut(&mut self) -> Option<&mut Coordinator> {
        self.serving.as_mut().map(|serving| &mut serving.coordinator)
    }

    /// Gives the coordinator an input from the log, and lets the store act on what follows from it.
    #[inline]
    pub(crate) fn tell_coordinator(&mut self, now: Instant, tell: impl FnOnce(&mut Coordinator)) {
        if let Some(Serving { kv, coordinator }) = &mut self.serving {
            tell(coordinator);
            kv.advance(coordinator, now);
        }
    }

    /// Handles a message from the store or the coordinator of another node.
    pub(crate) fn handle_message(&mut self, from: NodeId, message: &Bytes, now: Instant) {
        let Some(Serving { kv, coordinator }) = &mut self.serving else { return };
        if !kv.handle_published(from, message, now) {
            let sessions = kv.machine().sessions();
            coordinator.handle_forward(from, message, sessions, |write| kv.accepts(write), now);
        }
        kv.advance(coordinator, now);
    }

    /// The state machine of the store.
    pub(crate) fn machine(&self) -> &KvMachine {
        self.store().map(KvService::machine).or(self.loading.as_ref()).expect("it is in one phase")
    }

    /// The state machine of the store, for what [`KvService::machine_mut`] allows.
    pub(crate) fn machine_mut(&mut self) -> &mut KvMachine {
        let serving = self.serving.as_mut().map(|serving| serving.kv.machine_mut());
        serving.or(self.loading.as_mut()).expect("it is in one phase")
    }

    /// The version that the cluster has agreed on.
    pub(crate) fn version(&self) -> u32 {
        self.machine().settings().version
    }

    /// Submits a command or a read of a service.
    pub(crate) fn submit(
        &mut self,
        submit: impl FnOnce(&mut Coordinator) -> Result<(), Busy>,
    ) -> Result<(), ServiceError> {
        submit(self.coordinator_mut().ok_or(READING_DISK)?).map_err(|Busy| BUSY)
    }

    /// Handles deadlines; returns whether one has passed.
    pub(crate) fn handle_timeout(&mut self, now: Instant) -> bool {
        let is_due = self.poll_timeout().is_some_and(|at| at <= now);
        if is_due && let Some(Serving { kv, coordinator }) = &mut self.serving {
            coordinator.handle_timeout(now);
            kv.handle_timeout(coordinator, now);
        }
        is_due
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let Serving { kv, coordinator } = self.serving.as_ref()?;
        Instant::earliest([kv.poll_timeout(coordinator), coordinator.poll_timeout()])
    }

    /// Takes this much from the memory for clients, in place of the previous amount.
    pub(crate) fn lend_client_memory(&mut self, bytes: usize) {
        self.lent_bytes = bytes;
        if let Some(Serving { kv, .. }) = &mut self.serving {
            kv.lend_client_memory(bytes + self.session_bytes);
        }
    }

    /// Takes about this much more for TLS, in place of the previous amount.
    #[inline]
    pub(crate) fn lend_session_memory(&mut self, bytes: usize) {
        let bytes = bytes.next_multiple_of(SESSION_STEP_BYTES);
        if core::mem::replace(&mut self.session_bytes, bytes) != bytes {
            self.lend_client_memory(self.lent_bytes);
        }
    }

    /// What services have of the memory for clients.
    pub(crate) fn lent_bytes(&self) -> usize {
        self.lent_bytes
    }

    /// Sets the users of a snapshot.
    pub(crate) fn set_policy(&mut self, policy: alloc::sync::Arc<acl::Policy>, now: Instant) {
        match &mut self.serving {
            Some(Serving { kv, coordinator }) => kv.set_policy(policy, coordinator, now),
            None => self.machine_mut().set_policy(policy),
        }
    }

    /// Takes this much from the memory of the store, in place of the previous amount.
    pub(crate) fn lend_store_memory(&mut self, loan: Loan) {
        self.loan = loan;
        if let Some(kv) = self.store_mut() {
            kv.lend_store_memory(loan.data_bytes, loan.reply_bytes);
        }
    }

    /// Frees some memory that is no longer needed. Returns whether there is more.
    pub(crate) fn reclaim(&mut self) -> bool {
        if let Some(machine) = &mut self.loading {
            machine.reclaim();
            return machine.can_reclaim();
        }
        self.store_mut().is_some_and(KvService::reclaim)
    }

    /// Completes a restore, after the last part of the snapshot.
    pub(crate) fn finish_restore(&mut self, now: Instant) -> Result<Restored, RestoreError> {
        match &mut self.serving {
            Some(Serving { kv, coordinator }) => kv.finish_restore(coordinator, now),
            None => self.machine_mut().finish_restore(),
        }
    }

    pub(crate) fn check_invariants(&self) {
        assert_ne!(self.loading.is_some(), self.serving.is_some());
        if let Some(Serving { kv, coordinator }) = &self.serving {
            kv.check_invariants();
            coordinator.check_invariants();
        }
    }
}

/// Checks the snapshots that a leader sends.
#[derive(Debug, Default)]
pub(crate) struct Validator(Restore);

impl replica::SnapshotValidator for Validator {
    fn check(&mut self, bytes: &[u8]) -> bool {
        self.0.check(bytes).is_ok()
    }

    fn finish(&self) -> Option<LogIndex> {
        self.0.finish().ok().map(|(index, _)| index)
    }
}
