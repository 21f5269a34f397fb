//! Keeps one tenant from taking the memory or the connections that others need.
//!
//! A tenant starts another request only while it holds less than a multiple of what nobody holds: the dynamic
//! thresholds of Choudhury and Hahne (1998). So a busy tenant can use most of a node, tenants that compete
//! tend to equal parts, and something is always left for the next. Further requests wait in their tenant's
//! own queue.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::Instant;
use base::limits::PROXY_SHARE_FACTOR;

use crate::Tenant;

/// What requests compete for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Resource {
    /// The budget for heads, buffers and records.
    Memory,
    /// Connections of clients.
    ClientConnections,
    /// Connections to instances.
    InstanceConnections,
    /// See [`crate::Plan::streams_max`].
    Streams,
}

impl Resource {
    /// Its name in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Resource::Memory => "memory",
            Resource::ClientConnections => "client_connections",
            Resource::InstanceConnections => "instance_connections",
            Resource::Streams => "streams_max",
        }
    }
}

/// Requests were refused or dropped for lack of a resource.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shortage {
    /// What has run out.
    pub resource: Resource,
    /// Whose share it is, or [`Tenant::NODE`] if the whole node is short of it.
    pub tenant: Tenant,
}

/// What a tenant has now.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    /// Requests and relayed connections in progress.
    pub requests: usize,
    /// Further ones that wait because it has its full share.
    pub waiting: usize,
    /// The memory of those in progress, with that of their connections.
    pub bytes: usize,
}

impl core::ops::Add for Usage {
    type Output = Usage;

    fn add(self, Usage { requests, waiting, bytes }: Usage) -> Usage {
        Usage {
            requests: self.requests + requests,
            waiting: self.waiting + waiting,
            bytes: self.bytes + bytes,
        }
    }
}

const SHARED: [Resource; 3] =
    [Resource::Memory, Resource::ClientConnections, Resource::InstanceConnections];

/// So much of each of [`SHARED`].
pub(crate) type Amounts = [usize; 3];

struct Share {
    held: Amounts,
    requests: usize,
    /// The exchanges that wait, by their numbers.
    queue: VecDeque<u32>,
    /// When a request has last started or ended.
    moved_at: Instant,
}

#[derive(Default)]
pub(crate) struct Shares {
    pub limits: Amounts,
    held: Amounts,
    tenants: Vec<Share>,
    shortages: Vec<Shortage>,
}

impl Shares {
    #[inline]
    fn of(&mut self, tenant: Tenant) -> &mut Share {
        while self.tenants.len() <= tenant.0.into() {
            self.tenants.push(Share {
                held: [0; 3],
                requests: 0,
                queue: VecDeque::new(),
                moved_at: Instant::ORIGIN,
            });
        }
        &mut self.tenants[usize::from(tenant.0)]
    }

    /// The resource of which a tenant has its full share, if any.
    pub(crate) fn exhausted(&mut self, tenant: Tenant) -> Option<Resource> {
        let own = self.of(tenant).held;
        let is_full = |index: &usize| {
            let left = self.limits[*index].saturating_sub(self.held[*index]);
            own[*index] > left.saturating_mul(PROXY_SHARE_FACTOR)
        };
        (0..SHARED.len())
            .find(is_full)
            .filter(|_| tenant != Tenant::NODE)
            .map(|index| SHARED[index])
    }

    pub(crate) fn start(&mut self, tenant: Tenant, now: Instant) {
        let share = self.of(tenant);
        share.requests += 1;
        share.moved_at = now;
    }

    /// Replaces what a request holds.
    #[inline]
    pub(crate) fn charge(&mut self, tenant: Tenant, before: &mut Amounts, after: Amounts) {
        for sums in [&mut self.held, &mut self.tenants[usize::from(tenant.0)].held] {
            *sums = core::array::from_fn(|index| sums[index] - before[index] + after[index]);
        }
        *before = after;
    }

    pub(crate) fn end(&mut self, tenant: Tenant, held: &mut Amounts, now: Instant) {
        self.charge(tenant, held, [0; 3]);
        let share = self.of(tenant);
        share.requests -= 1;
        share.moved_at = now;
    }

    pub(crate) fn moved_at(&mut self, tenant: Tenant) -> Instant {
        self.of(tenant).moved_at
    }

    pub(crate) fn join_queue(&mut self, tenant: Tenant, exchange: u32) {
        self.of(tenant).queue.push_back(exchange);
    }

    pub(crate) fn leave_queue(&mut self, tenant: Tenant, exchange: u32) {
        let queue = &mut self.of(tenant).queue;
        if let Some(position) = queue.iter().position(|other| *other == exchange) {
            queue.remove(position);
        }
        if queue.is_empty() {
            *queue = VecDeque::new();
        }
    }

    #[inline]
    pub(crate) fn first_in_queue(&self, tenant: Tenant) -> Option<u32> {
        self.tenants.get(usize::from(tenant.0))?.queue.front().copied()
    }

    pub(crate) fn report(&mut self, resource: Resource, tenant: Tenant) {
        if !self.shortages.contains(&Shortage { resource, tenant }) {
            self.shortages.push(Shortage { resource, tenant });
        }
    }

    #[inline]
    pub(crate) fn poll_shortage(&mut self) -> Option<Shortage> {
        self.shortages.pop()
    }

    pub(crate) fn tenant_count(&self) -> usize {
        self.tenants.len()
    }

    pub(crate) fn usage(&self, tenant: Tenant) -> Usage {
        self.tenants.get(usize::from(tenant.0)).map_or_else(Usage::default, |share| Usage {
            requests: share.requests,
            waiting: share.queue.len(),
            bytes: share.held[0],
        })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.tenants.capacity() * size_of::<Share>()
    }

    /// Checks the sums against what the started requests hold, and the number of those that wait.
    pub(crate) fn check_invariants(&self, started: &[Amounts], waiting: usize) {
        let sum = |count: fn(&Share) -> usize| self.tenants.iter().map(count).sum::<usize>();
        assert!(
            sum(|share| share.requests) == started.len()
                && sum(|share| share.queue.len()) == waiting
        );
        assert!(
            self.held
                == core::array::from_fn(|index| started
                    .iter()
                    .map(|held| held[index])
                    .sum::<usize>())
        );
    }
}
