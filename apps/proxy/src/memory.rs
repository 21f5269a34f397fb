//! The budget for connections, requests and their buffers.
//!
//! Optional things stop first: bodies are kept up to half of the budget, slow clients are dropped from three
//! quarters on, and requests are admitted up to seven eighths. The rest is for requests in progress.

use alloc::collections::BTreeSet;

use base::limits::PROXY_SLOW_CLIENT_MS;
use base::{Duration, Instant};

use crate::schedule::{NEVER, Task};

/// Buffers up to this size are what any transfer needs, and no reason to drop a client.
pub(crate) const MODEST_BYTES: usize = 512;

/// What a task is charged.
pub(crate) struct Account {
    task: Task,
    bytes: usize,
    burden_since: Instant,
}

impl Account {
    pub(crate) fn new(task: Task) -> Account {
        Account { task, bytes: 0, burden_since: NEVER }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

pub(crate) struct Memory {
    limit_bytes: usize,
    used_bytes: usize,
    /// The tasks that hold memory until a client sends or receives more, and since when.
    burdens: BTreeSet<(Instant, Task)>,
}

impl Memory {
    pub(crate) fn new(limit_bytes: usize) -> Memory {
        Memory { limit_bytes, used_bytes: 0, burdens: BTreeSet::new() }
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.used_bytes
    }

    /// Records what a task holds now.
    pub(crate) fn charge(&mut self, account: &mut Account, bytes: usize) {
        self.used_bytes = self.used_bytes - account.bytes + bytes;
        account.bytes = bytes;
    }

    /// Notes that a task holds its memory because it waits for a client.
    pub(crate) fn blame(&mut self, account: &mut Account, now: Instant) {
        if account.burden_since == NEVER {
            account.burden_since = now;
            self.burdens.insert((now, account.task));
        }
    }

    /// Notes that it does not, or that the client has made good progress.
    pub(crate) fn excuse(&mut self, account: &mut Account) {
        if account.burden_since != NEVER {
            self.burdens.remove(&(account.burden_since, account.task));
            account.burden_since = NEVER;
        }
    }

    pub(crate) fn close(&mut self, account: &mut Account) {
        self.charge(account, 0);
        self.excuse(account);
    }

    /// Whether there is room for a copy that the proxy can do without.
    pub(crate) fn can_spare(&self, bytes: usize) -> bool {
        self.used_bytes + bytes <= self.limit_bytes / 2
    }

    /// Whether there is room for another request.
    pub(crate) fn can_admit(&self, bytes: usize) -> bool {
        self.used_bytes + bytes <= self.limit_bytes / 8 * 7
    }

    /// The task to give up, if memory is short: the one that has waited longest for its client.
    pub(crate) fn victim(&self, now: Instant) -> Option<Task> {
        if self.used_bytes <= self.limit_bytes / 4 * 3 {
            return None;
        }
        let (since, task) = *self.burdens.first()?;
        let is_slow = now.since(since) >= Duration::from_millis(PROXY_SLOW_CLIENT_MS);
        (is_slow || self.used_bytes > self.limit_bytes).then_some(task)
    }
}
