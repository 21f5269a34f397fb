//! Ranks the domains of a group by how well they could hold a number of replicas together.

use alloc::vec::Vec;

use super::slice::Slice;
use crate::capacity::{Capacity, Host};
use crate::spec::Group;
use crate::{ResourceRequirement, SchedulingStrategy};

/// The whole of a demand, in the unit in which shares of it are counted.
const WHOLE: u128 = 1 << 16;

/// Ranks from here on belong to domains that have too little room in sum.
const TOO_SMALL: u64 = 1 << 31;

/// A sum of requirements: the amounts, and then the thousandths of GPUs.
#[derive(Clone, Copy, Default)]
pub(super) struct Demand([u64; 5]);

impl Demand {
    pub(super) fn add(&mut self, needs: &ResourceRequirement) {
        let gpu_millis = u64::from(needs.gpus) * u64::from(needs.gpu_millis);
        self.add_amounts(needs.amounts(), gpu_millis);
    }

    fn add_amounts(&mut self, amounts: [u64; 4], gpu_millis: u64) {
        for (sum, amount) in self.0.iter_mut().zip(amounts.into_iter().chain([gpu_millis])) {
            *sum = sum.saturating_add(amount);
        }
    }

    /// The share of each resource that it asks for at all.
    fn shares(&self, part: Demand) -> impl Iterator<Item = u32> {
        let share =
            |(whole, part): (u64, u64)| (u128::from(part) * WHOLE).checked_div(whole.into());
        self.0.into_iter().zip(part.0).filter_map(share).map(|it| it.min(1 << 28) as u32)
    }

    /// How large one of its parts is, summed over the resources.
    pub(super) fn share_of(&self, needs: &ResourceRequirement) -> u32 {
        let mut part = Demand::default();
        part.add(needs);
        self.shares(part).sum()
    }
}

/// The domains of a group that have an open node.
pub(super) struct Domains {
    /// The domain of each node.
    of_hosts: Vec<usize>,
    /// A rank in the high half, and a domain in the low one.
    ranked: Vec<u64>,
}

impl Domains {
    /// First come those whose free room covers the demand, the tightest first unless the strategy is first
    /// fit. The others follow, the roomiest first.
    pub(super) fn rank(
        group: &Group,
        demand: &Demand,
        strategy: SchedulingStrategy,
        slice: &mut Slice,
    ) -> Domains {
        let room = &slice.room.room;
        let of_hosts = room.domains(group);
        slice.work += 2 * of_hosts.len();
        let mut sums: Vec<Option<Demand>> = alloc::vec![None; of_hosts.len()];
        for (host, domain) in room.hosts().iter().zip(&of_hosts).filter(|(host, _)| host.is_open())
        {
            let free = room.free(host);
            sums[*domain].get_or_insert_default().add_amounts(free.amounts, free.gpu_millis());
        }
        let key = |(domain, free): (usize, Option<Demand>)| {
            let share = u64::from(demand.shares(free?).min()?);
            let rank = match (WHOLE as u64).checked_sub(share + 1) {
                Some(lack) => TOO_SMALL + lack,
                None if strategy == SchedulingStrategy::FirstFit => 0,
                None => share,
            };
            Some(rank << 32 | domain as u64)
        };
        let mut ranked: Vec<u64> = sums.into_iter().enumerate().filter_map(key).collect();
        ranked.sort_unstable();
        Domains { of_hosts, ranked }
    }

    /// The domains in their order, each with this ranking.
    pub(super) fn best(&self, needs_room_for_all: bool) -> impl Iterator<Item = (&Domains, usize)> {
        let keys = self.ranked.iter();
        keys.take_while(move |key| !needs_room_for_all || **key >> 32 < TOO_SMALL)
            .map(move |key| (self, *key as u32 as usize))
    }

    pub(super) fn contains(&self, room: &Capacity, domain: usize, host: &Host) -> bool {
        room.index_of(host.key).is_some_and(|index| self.of_hosts[index] == domain)
    }
}
