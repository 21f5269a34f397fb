//! Plans the waiting replicas of all containers with the strategy `bin_pack` together.
//!
//! The result is only advice. Each replica is still placed on its own, in the order of priority and against
//! the state of that moment, so a plan that is out of date costs quality and nothing else.

use alloc::rc::Rc;
use alloc::vec::Vec;

use base::limits::SCHED_SLICE_WORK_MAX;
use base::{Duration, Instant};

use super::placement::Draft;
use super::rollout::Rollout;
use crate::capacity::{Capacity, Role};
use crate::packing::{Allowed, Problem, Search, Vector, vector};
use crate::resources::{GpuSet, Load};
use crate::state::{Revision, State};
use crate::{NodeKey, ReplicaId, SchedulingStrategy};

/// No other plan is made during a search, so this is the longest that it delays anything.
const DEADLINE: Duration = Duration::from_millis(100);

/// The work of a search in one slice.
pub(super) const SLICE_WORK: usize = SCHED_SLICE_WORK_MAX / 2;

/// The replicas of the last search in their order, each with its node if one was found.
pub(crate) type Advice = Rc<Vec<(ReplicaId, Option<NodeKey>)>>;

/// Begins a search whenever replicas wait that the last one has not seen.
#[derive(Debug, Default)]
pub(super) struct Repacker {
    pub(super) advice: Advice,
    search: Option<(Packing, Instant)>,
    /// Whether a search has just ended. A pass must follow, however many replicas keep arriving.
    has_advised: bool,
}

impl Repacker {
    /// Called before each pass. Returns whether the pass has to wait, because this slice is spent.
    pub(super) fn is_busy(&mut self, state: &State, now: Instant) -> bool {
        if self.search.is_none() && !core::mem::take(&mut self.has_advised) {
            let waiting = waiting(state);
            let has_news = waiting.iter().any(|(id, _)| find(&self.advice, id).is_none());
            if has_news && waiting.len() > 1 {
                self.search = Some((Packing::new(state, waiting), now + DEADLINE));
            } else if waiting.len() < self.advice.len() {
                // A later replica may get the name of one that has been placed.
                let is_waiting =
                    |id: &ReplicaId| waiting.binary_search_by(|it| it.0.cmp(id)).is_ok();
                Rc::make_mut(&mut self.advice).retain(|(id, _)| is_waiting(id));
            }
        }
        let Some((packing, deadline)) = &mut self.search else { return false };
        if !packing.advance() || now >= *deadline {
            self.advice = packing.advice();
            self.has_advised = true;
            self.search = None;
        }
        true
    }
}

/// What the advice says about a replica, if it has seen it.
pub(super) fn find(advice: &Advice, id: &ReplicaId) -> Option<Option<NodeKey>> {
    Some(advice[advice.binary_search_by(|(other, _)| other.cmp(id)).ok()?].1)
}

/// In the order of their names. Those that take over a reservation have their node already.
fn waiting(state: &State) -> Vec<(ReplicaId, Rc<Revision>)> {
    let mut waiting = Vec::new();
    for (name, container) in state.containers() {
        if container.policy.strategy == SchedulingStrategy::BinPack
            && container.current().count() < container.wanted().into()
            && container.reservations().next().is_none()
        {
            let numbers = (1..=u16::MAX).filter(|number| !container.replicas.contains_key(number));
            for number in numbers.take(Rollout::of(state, name, container).due()) {
                waiting.push((
                    ReplicaId { container: name.clone(), number },
                    container.target().clone(),
                ));
            }
        }
    }
    waiting
}

/// One search for the waiting replicas.
#[derive(Debug)]
pub(crate) struct Packing {
    waiting: Vec<(ReplicaId, Rc<Revision>)>,
    /// The node that each of those that were visited would get on its own.
    nodes: Vec<Option<NodeKey>>,
    /// A draft that has the members of groups on the nodes in `nodes`.
    draft: Draft,
    /// The room when only the replicas that must stay on the nodes in `nodes` are placed.
    room: Capacity,
    /// The replicas that need not stay on their nodes. `places` has their indices in `waiting`.
    items: Vec<(Vector, Allowed)>,
    places: Vec<usize>,
    search: Option<Search>,
}

impl Packing {
    pub(crate) fn of(state: &State) -> Packing {
        Packing::new(state, waiting(state))
    }

    fn new(state: &State, waiting: Vec<(ReplicaId, Rc<Revision>)>) -> Packing {
        let draft = Draft::of(state);
        let room = state.room().clone();
        let (nodes, items, places, search) = Default::default();
        Packing { waiting, nodes, draft, room, items, places, search }
    }

    /// Works for one slice. Returns whether more of them may find a better plan.
    pub(crate) fn advance(&mut self) -> bool {
        let mut work = 0;
        while self.nodes.len() < self.waiting.len() {
            if work >= SLICE_WORK {
                return true;
            }
            let node = self.visit(self.nodes.len(), &mut work);
            self.nodes.push(node);
        }
        let search =
            self.search.get_or_insert_with(|| Search::new(problem(&self.room, &self.items)));
        search.advance(&mut work, SLICE_WORK);
        !search.is_over()
    }

    /// Makes an item of a replica that fits somewhere. A member of a group gets its domains here, one after
    /// another as the rules are checked, and the search only chooses within them. Returns that node.
    fn visit(&mut self, position: usize, work: &mut usize) -> Option<NodeKey> {
        let (id, revision) = &self.waiting[position];
        let is_member = !revision.template.constraints.groups.is_empty();
        let strategy =
            if is_member { SchedulingStrategy::BinPack } else { SchedulingStrategy::FirstFit };
        let spot = self.draft.choose(id, revision, strategy, &|_| true, work).ok()?;
        let allowed = allowed(&self.room, id, revision, spot.node, work);
        if is_member {
            self.draft.allocate(id, revision, spot, Role::Resident);
        }
        if is_member && is_pinned(&allowed) {
            self.room.add(spot.node, self.draft.room.host(spot.node)?.allocation(id)?);
        } else {
            self.items.push((needs(revision), allowed));
            self.places.push(position);
        }
        is_member.then_some(spot.node)
    }

    /// The best plan so far.
    pub(crate) fn advice(&self) -> Advice {
        let mut advice: Vec<_> = self.waiting.iter().map(|(id, _)| (id.clone(), None)).collect();
        advice.iter_mut().zip(&self.nodes).for_each(|(entry, node)| entry.1 = *node);
        for (position, bin) in self.places.iter().zip(self.search.iter().flat_map(Search::best)) {
            advice[*position].1 = bin.map(|bin| self.room.hosts()[usize::from(bin)].key);
        }
        Rc::new(advice)
    }
}

/// The nodes that suit a replica and are in the same domains as `anchor`, for every rule that concerns it.
/// Rules only count members in domains, so none of them can tell these nodes apart.
pub(super) fn allowed(
    room: &Capacity,
    id: &ReplicaId,
    revision: &Revision,
    anchor: NodeKey,
    work: &mut usize,
) -> Allowed {
    let wanted = &revision.template.constraints;
    if wanted.labels.is_empty() && wanted.gpu_models.is_empty() && wanted.groups.is_empty() {
        return None;
    }
    let request = room.request(id, revision);
    let anchor = room.index_of(anchor)?;
    let mut allowed: Vec<bool> =
        room.hosts().iter().map(|it| request.mismatch(it).is_none()).collect();
    *work += allowed.len() + room.groups().len();
    for (name, membership) in room.groups() {
        if wanted.groups.contains(name)
            || membership.group.related().any(|it| wanted.groups.contains(it))
        {
            let domains = room.domains(&membership.group);
            allowed.iter_mut().zip(&domains).for_each(|(it, at)| *it &= *at == domains[anchor]);
            *work += 2 * allowed.len() + membership.members.len();
        }
    }
    Some(allowed.into())
}

/// Whether there is no choice.
pub(super) fn is_pinned(allowed: &Allowed) -> bool {
    allowed.as_ref().is_some_and(|allowed| allowed.iter().filter(|it| **it).count() < 2)
}

/// What a replica takes, on whichever GPUs.
pub(super) fn needs(revision: &Revision) -> Vector {
    let needs = &revision.template.resources;
    vector(&Load::of(needs, GpuSet(((1u32 << needs.gpus) - 1) as u16)))
}

/// The bins are the nodes, in their order. One that has an allocation is in use anyway.
pub(super) fn problem(room: &Capacity, items: &[(Vector, Allowed)]) -> Problem {
    let mut bins = Vec::new();
    for host in room.hosts() {
        let free = if host.is_open() { vector(&room.free(host)) } else { Vector::default() };
        bins.push((free, !host.allocations.is_empty()));
    }
    Problem::new(items, &bins)
}
