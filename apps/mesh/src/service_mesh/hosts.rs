//! What a node keeps for each name: the router for requests to it, and the balancer of the service.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::{Index, IndexMut};

use proxy::{Failure, Tenant};

use super::directing::Limits;
use super::name_index::{NameIndex, Outline};
use crate::balancer::Balancer;
use crate::config::{HOST_MAX_BYTES, Name, Protocol, RequestKey, TrafficPolicy};
use crate::routing::{LOCALHOST, Router};

/// The slot of a [`Host`]. It stays valid while a request counts among its users.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Slot(u32);

impl Slot {
    /// Whose share of the proxy the requests for its service use.
    pub(super) fn tenant(self) -> Tenant {
        Tenant(1 + self.0 as u16)
    }
}

/// Identifies a host, also after its slot has been reused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct HostId {
    slot: Slot,
    serial: u32,
}

/// A name that has a service, a route table or a release, or that another region serves.
// What a lookup and a choice need comes first, to share cache lines.
#[repr(C)]
pub struct Host {
    outline: Outline,
    /// Chooses among the instances of its service.
    pub balancer: Balancer,
    /// The name.
    pub name: Name,
    /// Routes the requests that have it as their host.
    pub router: Router,
    /// The requests for the host's service that have ended on this node.
    pub requests: u64,
    /// The requests for the host's service that have failed, in the order of [`Failure::ALL`].
    pub failures: [u64; Failure::ALL.len()],
    /// `None` without a service.
    pub(super) protocol: Option<Protocol>,
    /// `None` unless the service uses consistent hashing.
    pub(super) hash_key: Option<RequestKey>,
    pub(super) limits: Limits,
    /// `None` if anybody may call it.
    pub callers: Option<Box<crate::config::Callers>>,
    /// Who its instances must be.
    pub(super) callee: Option<proxy::Callee>,
    pub(super) terminates_tls: bool,
    pub(super) has_table: bool,
    /// Whether the front door serves its table, and whether also without TLS.
    pub(super) is_public: bool,
    pub(super) allows_http: bool,
    /// Whether the registry still has the name.
    pub(super) is_registered: bool,
    /// Whether it stays without that, because another region has a service with the name.
    pub(super) is_remote: bool,
    /// The requests in progress that refer to it.
    pub(super) users: u32,
    /// Whether it lags behind the registry until DNS answers.
    pub(super) awaits_names: bool,
    /// How many hosts were created before it.
    serial: u32,
    /// In a shard, the host of the first processor.
    pub(super) original: Option<HostId>,
}

impl Host {
    fn new(name: &Name, serial: u32, seed: u64) -> Host {
        Host {
            outline: Outline::of(name.as_str()),
            name: name.clone(),
            router: Router::new(name.clone()),
            balancer: Balancer::new(seed),
            requests: 0,
            failures: [0; Failure::ALL.len()],
            protocol: None,
            hash_key: None,
            limits: Limits::of(&TrafficPolicy::default()),
            callers: None,
            callee: None,
            terminates_tls: false,
            has_table: false,
            is_public: false,
            allows_http: false,
            is_registered: true,
            is_remote: false,
            users: 0,
            awaits_names: false,
            serial,
            original: None,
        }
    }

    /// Counts a request for its service that has ended.
    #[inline]
    pub(super) fn count_delivery(&mut self, failure: Option<Failure>) {
        self.requests += 1;
        if let Some(failure) = failure {
            self.failures[failure as usize] += 1;
        }
    }

    pub(super) fn is_needed(&self) -> bool {
        self.is_registered || self.is_remote || self.users > 0
    }
}

/// All hosts.
#[derive(Default)]
pub(super) struct Hosts {
    slots: Vec<Option<Box<Host>>>,
    index: NameIndex,
    created: u32,
}

impl Hosts {
    #[inline]
    pub(super) fn find(&self, name: &str) -> Option<Slot> {
        let outline = Outline::of(name);
        let is_meant = |number| {
            let host = &self[Slot(number)];
            host.outline == outline && (outline.is_complete() || host.name.as_str() == name)
        };
        self.index.find(outline.hash(name), is_meant).map(Slot)
    }

    /// Finds the route table for a full host name. A browser may have added `.localhost` to it.
    pub(super) fn find_table(&self, name: &str) -> Option<Slot> {
        self.find_closest(name).or_else(|| self.find_closest(name.strip_suffix(LOCALHOST)?))
    }

    /// The table with exactly this name, or else the wildcard with the longest suffix.
    fn find_closest(&self, name: &str) -> Option<Slot> {
        let table = |name: &str| self.find(name).filter(|slot| self[*slot].has_table);
        table(name).or_else(|| {
            let mut buffer = [0; HOST_MAX_BYTES];
            let pattern = buffer.get_mut(..name.len())?;
            pattern.copy_from_slice(name.as_bytes());
            (1..name.len()).filter(|dot| name.as_bytes()[*dot] == b'.').find_map(|dot| {
                pattern[dot - 1] = b'*';
                table(str::from_utf8(&pattern[dot - 1..]).ok()?)
            })
        })
    }

    pub(super) fn of_tenant(&self, tenant: Tenant) -> Option<&Host> {
        self.slots.get(usize::from(tenant.0.checked_sub(1)?))?.as_deref()
    }

    pub(super) fn id_of(&self, slot: Slot) -> HostId {
        HostId { slot, serial: self[slot].serial }
    }

    /// The slot of a host, unless it is gone.
    pub(super) fn slot_of(&self, HostId { slot, serial }: HostId) -> Option<Slot> {
        self.slots.get(slot.0 as usize)?.as_ref().filter(|it| it.serial == serial).map(|_| slot)
    }

    /// Finds a host, and keeps it until [`Hosts::release`].
    pub(super) fn acquire(&mut self, name: &str) -> Option<Slot> {
        let slot = self.find(name)?;
        self[slot].users += 1;
        Some(slot)
    }

    pub(super) fn release(&mut self, slot: Slot) {
        self[slot].users -= 1;
        self.remove_if_unused(slot);
    }

    pub(super) fn find_or_insert(&mut self, name: &Name, seed: u64) -> Slot {
        if let Some(slot) = self.find(name.as_str()) {
            return slot;
        }
        let free = self.slots.iter().position(Option::is_none).unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[free] = Some(Box::new(Host::new(name, self.created, seed)));
        self.created = self.created.wrapping_add(1);
        let slot = Slot(free as u32);
        self.index.insert(self[slot].outline.hash(name.as_str()), slot.0);
        slot
    }

    pub(super) fn remove_if_unused(&mut self, slot: Slot) {
        if !self[slot].is_needed() {
            self.slots[slot.0 as usize] = None;
            self.index.remove(slot.0);
        }
    }

    /// Lets go of the remote hosts whose names do not meet a condition.
    pub(super) fn retain_remote(&mut self, is_offered: &dyn Fn(&Name) -> bool) {
        for index in 0..self.slots.len() {
            if let Some(host) = self.slots[index].as_mut().filter(|host| host.is_remote) {
                host.is_remote = is_offered(&host.name);
                self.remove_if_unused(Slot(index as u32));
            }
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Host> {
        self.slots.iter().flatten().map(|host| &**host)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let beside = size_of::<Host>() - size_of::<Router>() - size_of::<Balancer>();
        let of_host = |host: &Host| {
            beside
                + host.router.memory_bytes()
                + host.balancer.memory_bytes()
                + host.callers.as_ref().map_or(0, |it| it.memory_bytes())
        };
        self.iter().map(of_host).sum::<usize>()
            + self.slots.capacity() * size_of::<Option<Box<Host>>>()
            + self.index.memory_bytes()
    }
}

impl Index<Slot> for Hosts {
    type Output = Host;

    #[inline]
    fn index(&self, slot: Slot) -> &Host {
        self.slots[slot.0 as usize].as_deref().expect("a host stays while it has users")
    }
}

impl IndexMut<Slot> for Hosts {
    #[inline]
    fn index_mut(&mut self, slot: Slot) -> &mut Host {
        self.slots[slot.0 as usize].as_deref_mut().expect("a host stays while it has users")
    }
}
