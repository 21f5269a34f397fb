//! The budget for connections, requests and their buffers.
//!
//! As it fills, senders are slowed down and optional things stop, long before anything is refused: see
//! [`Level`].

use alloc::collections::{BTreeMap, BTreeSet};

use base::limits::PROXY_SLOW_CLIENT_MS;
use base::{Duration, Instant};

use crate::schedule::{NEVER, Task};

/// Buffers up to this size are what any transfer needs, and no reason to drop a client.
pub(crate) const MODEST_BYTES: usize = 512;

/// What happens above so many sixteenths of the budget.
#[derive(Clone, Copy)]
pub(crate) enum Level {
    /// A peer in HTTP/2 whose data waits gets narrow windows.
    Narrowing = 4,
    /// What a client has sent beyond those is left unread for a while.
    DelayingClients = 6,
    /// Bodies are no longer kept for retries and mirrors.
    Saving = 8,
    /// What clients have sent is left unread for as long as it takes.
    HoldingClients = 10,
    /// So is what instances have sent. The tenants' shares also end here.
    HoldingInstances = 12,
    /// New requests in HTTP/1 wait unread, and slow clients are dropped to make room for them.
    Queueing = 13,
    /// New requests are refused. The rest is for those in progress.
    Refusing = 14,
}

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
    pub limit_bytes: usize,
    used_bytes: usize,
    /// The tasks that hold memory until a client sends or receives more, and since when.
    burdens: BTreeSet<(Instant, Task)>,
    /// What a request needs apart from its head.
    pub request_bytes: usize,
    /// The connections whose next request waits for memory, by their tickets.
    queue: BTreeMap<u64, u32>,
    last_ticket: u64,
}

impl Memory {
    pub(crate) fn new(limit_bytes: usize, request_bytes: usize) -> Memory {
        Memory {
            limit_bytes,
            used_bytes: 0,
            burdens: BTreeSet::new(),
            request_bytes,
            queue: BTreeMap::new(),
            last_ticket: 0,
        }
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.used_bytes
    }

    #[inline]
    pub(crate) fn bytes_at(&self, level: Level) -> usize {
        self.limit_bytes / 16 * level as usize
    }

    #[inline]
    pub(crate) fn exceeds(&self, level: Level) -> bool {
        self.used_bytes > self.bytes_at(level)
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
        self.used_bytes + bytes <= self.bytes_at(Level::Saving)
    }

    /// Whether there is room for another request.
    pub(crate) fn can_admit(&self, bytes: usize) -> bool {
        self.used_bytes + bytes <= self.bytes_at(Level::Refusing)
    }

    fn can_read_request(&self) -> bool {
        self.used_bytes + self.request_bytes <= self.bytes_at(Level::Queueing)
    }

    /// Whether a new request in HTTP/1 has to stay unread.
    pub(crate) fn must_queue(&self) -> bool {
        !self.queue.is_empty() || !self.can_read_request()
    }

    /// Queues a connection, and returns its ticket.
    pub(crate) fn join_queue(&mut self, connection: u32) -> u64 {
        self.last_ticket += 1;
        self.queue.insert(self.last_ticket, connection);
        self.last_ticket
    }

    pub(crate) fn leave_queue(&mut self, ticket: u64) {
        self.queue.remove(&ticket);
    }

    /// How many connections wait.
    pub(crate) fn queued(&self) -> usize {
        self.queue.len()
    }

    /// The connection that has waited longest, if there is room for its request now.
    pub(crate) fn next_in_queue(&self) -> Option<u32> {
        self.queue.first_key_value().filter(|_| self.can_read_request()).map(|(_, index)| *index)
    }

    /// The task to give up, if memory is short: the one that has waited longest for its client.
    pub(crate) fn victim(&self, now: Instant) -> Option<Task> {
        if self.can_read_request() {
            return None;
        }
        let (since, task) = *self.burdens.first()?;
        let is_slow = now.since(since) >= Duration::from_millis(PROXY_SLOW_CLIENT_MS);
        (is_slow || self.used_bytes > self.limit_bytes).then_some(task)
    }
}
