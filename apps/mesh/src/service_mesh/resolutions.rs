//! The addresses of instances that have a DNS name, as this node has resolved them.
//!
//! Such an instance has one weight, one verdict and one breaker. Its addresses take turns. One that fails is
//! avoided, and counts against the instance only if no other is left.

use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{Ipv4Addr, SocketAddrV4};

use base::{Duration, Instant};
use xxhash_rust::xxh64::xxh64;

use super::shards::Note;
use super::{Output, ServiceMesh};
use crate::config::{Address, InstanceKey, Location, Name, NamedAddress, Registered};

/// An address that has failed gets one request or check at this interval.
const TRIAL_INTERVAL: Duration = Duration::from_secs(10);
/// A change of the registry waits this long for the first answers, so that requests do not fall into the gap.
const WAIT_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
struct Candidate {
    address: Address,
    /// If its last use has failed.
    trial_at: Option<Instant>,
}

/// What this node knows about the DNS name of an instance.
#[derive(Clone)]
pub struct Resolution {
    /// The name and the port.
    pub named: Arc<NamedAddress>,
    /// An address in the last answer that an instance must not have, and why.
    pub rejected: Option<(Ipv4Addr, &'static str)>,
    key: InstanceKey,
    service: Name,
    candidates: Vec<Candidate>,
    turn: usize,
    is_awaited: bool,
}

impl Resolution {
    /// Its addresses, each with whether its last use has failed.
    pub fn addresses(&self) -> impl ExactSizeIterator<Item = (Address, bool)> {
        self.candidates.iter().map(|it| (it.address, it.trial_at.is_some()))
    }

    /// The addresses that have not failed lately.
    pub fn usable(&self, now: Instant) -> impl Iterator<Item = Address> {
        self.candidates.iter().filter(move |it| it.trial_at <= Some(now)).map(|it| it.address)
    }

    /// The address for an attempt. A request has at most one trial, and a hashed key stays with one address.
    pub(super) fn choose(
        &mut self,
        is_first: bool,
        hash: Option<u64>,
        now: Instant,
    ) -> Option<Address> {
        let is_due = |it: &&mut Candidate| is_first && it.trial_at.is_some_and(|at| at <= now);
        if let Some(trial) = self.candidates.iter_mut().find(is_due) {
            trial.trial_at = Some(now + TRIAL_INTERVAL);
            return Some(trial.address);
        }
        self.turn = self.turn.wrapping_add(1);
        let mut working = self.candidates.iter().filter(|it| it.trial_at.is_none());
        let chosen = match (working.clone().count(), hash) {
            (0, _) => self.candidates.get(self.turn.checked_rem(self.candidates.len())?),
            (_, Some(hash)) => {
                working.max_by_key(|it| xxh64(&it.address.socket().ip().octets(), hash))
            }
            (count, None) => working.nth(self.turn % count),
        };
        chosen.map(|it| it.address)
    }

    /// Returns whether the address has begun to fail, or ceased to.
    fn mark(&mut self, address: Address, trial_at: Option<Instant>) -> bool {
        let candidate = self.candidates.iter_mut().find(|it| it.address == address);
        candidate.is_some_and(|it| {
            core::mem::replace(&mut it.trial_at, trial_at).is_some() != trial_at.is_some()
        })
    }

    /// Returns whether the balancer has to be updated, which knows the first address.
    fn set(&mut self, answer: &[Ipv4Addr]) -> bool {
        let old = core::mem::replace(&mut self.candidates, Vec::with_capacity(answer.len()));
        self.rejected = None;
        for ip in answer {
            match Address::new(SocketAddrV4::new(*ip, self.named.port)) {
                Ok(address) => {
                    let trial_at =
                        old.iter().find(|it| it.address == address).and_then(|it| it.trial_at);
                    self.candidates.push(Candidate { address, trial_at });
                }
                Err(problem) => self.rejected = Some((*ip, problem)),
            }
        }
        let [before, after] = [&old, &self.candidates].map(|all| all.first().map(|it| it.address));
        core::mem::take(&mut self.is_awaited) || before != after
    }
}

#[derive(Default)]
pub(super) struct Resolutions {
    /// In the order of their keys.
    all: Vec<Resolution>,
    /// Whether the node has yet to hear of new or removed names.
    pub(super) have_names_changed: bool,
    /// While any is awaited.
    pub(super) wait_until: Option<Instant>,
}

impl Resolutions {
    #[inline]
    fn position(&self, key: InstanceKey) -> Result<usize, usize> {
        self.all.binary_search_by_key(&key, |it| it.key)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, key: InstanceKey) -> Option<&mut Resolution> {
        self.position(key).ok().map(|index| &mut self.all[index])
    }

    /// Follows the instances of a service. Returns them with an address in place of each name that has one,
    /// and whether any is still awaited.
    pub(super) fn update<'a>(
        &mut self,
        service: &Name,
        instances: &'a [Registered],
        now: Instant,
    ) -> (Cow<'a, [Registered]>, bool) {
        let count = self.all.len();
        self.all
            .retain(|old| old.service != *service || instances.iter().any(|it| it.key == old.key));
        self.have_names_changed |= self.all.len() < count;
        let mut resolved = Cow::Borrowed(instances);
        let mut is_awaited = false;
        for (index, Registered { key, instance, .. }) in instances.iter().enumerate() {
            let Location::Named(named) = &instance.address else { continue };
            let position = self.position(*key).unwrap_or_else(|position| {
                let named = named.clone();
                let service = service.clone();
                let candidates = Vec::new();
                let new = Resolution {
                    named,
                    rejected: None,
                    key: *key,
                    service,
                    candidates,
                    turn: 0,
                    is_awaited: true,
                };
                self.all.insert(position, new);
                self.have_names_changed = true;
                position
            });
            is_awaited |= self.all[position].is_awaited;
            if let Some(first) = self.all[position].candidates.first() {
                resolved.to_mut()[index].instance.address = Location::Fixed(first.address);
            }
        }
        let is_waiting = self.all.iter().any(|it| it.is_awaited);
        self.wait_until = is_waiting.then(|| self.wait_until.unwrap_or(now + WAIT_MAX));
        (resolved, is_awaited)
    }

    /// Those of a service, for a shard, which waits for no answers.
    pub(super) fn share(&self, service: &Name) -> Vec<Resolution> {
        let own = self.all.iter().filter(|it| it.service == *service);
        own.map(|it| Resolution { is_awaited: false, ..it.clone() }).collect()
    }

    /// Replaces those of a service in a shard.
    pub(super) fn follow(&mut self, service: &Name, resolutions: Vec<Resolution>) {
        self.all.retain(|it| it.service != *service);
        for resolution in resolutions {
            if let Err(position) = self.position(resolution.key) {
                self.all.insert(position, resolution);
            }
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let beside = |it: &Resolution| size_of_val(&*it.candidates) + it.named.name.len();
        self.all.capacity() * size_of::<Resolution>() + self.all.iter().map(beside).sum::<usize>()
    }
}

impl ServiceMesh {
    /// The DNS names of instances, which the node has to resolve. They may repeat.
    pub fn dns_names(&self) -> impl Iterator<Item = &str> {
        self.resolutions.all.iter().map(|it| &*it.named.name)
    }

    /// What is known about the DNS name of an instance, if it has one.
    pub fn resolution(&self, key: InstanceKey) -> Option<&Resolution> {
        self.resolutions.position(key).ok().map(|index| &self.resolutions.all[index])
    }

    /// Takes the sorted addresses of the names for which there is an answer. Requests in progress go on.
    pub fn set_addresses<'a>(&mut self, answer_for: &dyn Fn(&str) -> Option<&'a [Ipv4Addr]>) {
        for index in 0..self.resolutions.all.len() {
            let resolution = &mut self.resolutions.all[index];
            let Some(answer) = answer_for(&resolution.named.name) else { continue };
            let service = resolution.service.clone();
            if resolution.set(answer) {
                self.registry.mark_changed(&service);
                self.synchronizer.is_behind = true;
            }
            self.outdate_name(&service);
        }
    }

    /// Goes on without the answers that have not come in time.
    pub(super) fn end_wait_for_names(&mut self, now: Instant) {
        if self.resolutions.wait_until.take_if(|until| *until <= now).is_some() {
            for resolution in self.resolutions.all.iter_mut().filter(|it| it.is_awaited) {
                resolution.is_awaited = false;
                self.registry.mark_changed(&resolution.service);
            }
            self.synchronizer.is_behind = true;
        }
    }

    /// An instance has answered at this address.
    pub(super) fn note_working(&mut self, key: InstanceKey, address: Address) {
        if let Some(resolution) = self.resolutions.get_mut(key)
            && resolution.mark(address, None)
        {
            let service = resolution.service.clone();
            self.outdate_name(&service);
            self.note(None, || Note::Worked(key, address));
        }
    }

    /// An instance has failed at this address. Returns whether it has another that has not.
    pub(super) fn fail_over(&mut self, key: InstanceKey, address: Address, now: Instant) -> bool {
        let Some(resolution) = self.resolutions.get_mut(key) else { return false };
        resolution.mark(address, Some(now + TRIAL_INTERVAL));
        self.outputs.push_back(Output::ResolveAgain(resolution.named.clone()));
        let has_other = resolution.candidates.iter().any(|it| it.trial_at.is_none());
        let service = resolution.service.clone();
        self.outdate_name(&service);
        self.note(None, || Note::Failed(key, address));
        has_other
    }
}
