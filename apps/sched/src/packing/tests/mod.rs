//! Tests of the strategies, the search, the bound and defragmentation.

mod moving;
mod searching;
mod strategies;

use base::Duration;

use super::Rig;
use crate::spec::{Group, Specification};
use crate::state::{Command, Spot};
use crate::testing::{name, with_disk};
use crate::{NodeKey, Profile, ReplicaId, ResourceRequirement, SchedulingStrategy};

/// So many hundredths of a [`node`].
fn needs(cpu: u64, memory: u64) -> ResourceRequirement {
    ResourceRequirement::new(cpu * 10, memory << 20, 1)
}

fn node() -> Profile {
    Profile::of(with_disk(ResourceRequirement::new(1_000, 100 << 20, 1 << 30)))
}

fn in_zone(zone: &str) -> Profile {
    Profile { labels: vec![(name("zone"), name(zone))], ..node() }
}

fn cluster(nodes: usize) -> Rig {
    Rig::new(vec![node(); nodes], 512)
}

/// Nodes in these zones, and the group `g` with a soft rule that spreads it over them.
fn softly_spread(zones: [&str; 4]) -> Rig {
    let mut rig = Rig::new(zones.map(in_zone).into(), 512);
    let spread = crate::PlacementGroup::Spread { max_skew: 1, per_domain_max: None };
    let group = Group { is_hard: false, domain: Some(name("zone")), ..Group::of(spread) };
    rig.apply(&Command::PutGroup { name: name("g"), group }).unwrap();
    rig
}

fn with(strategy: SchedulingStrategy, needs: ResourceRequirement) -> Specification {
    let mut specification = Rig::specification(needs);
    specification.policy.strategy = strategy;
    specification
}

fn times(replicas: u16, mut specification: Specification) -> Specification {
    specification.policy.replicas = replicas;
    specification
}

fn put(rig: &mut Rig, container: &str, specification: Specification) {
    rig.apply(&Command::PutContainer { name: name(container), specification }).unwrap();
}

/// Creates a container with its replica on this node.
fn put_on(rig: &mut Rig, node: u16, container: &str, specification: Specification) {
    put(rig, container, specification);
    let spot = Spot { node: NodeKey(node), gpus: Default::default() };
    rig.place(ReplicaId { container: name(container), number: 1 }, spot);
}

fn nodes_of(rig: &Rig, container: &str) -> Vec<u16> {
    rig.state().containers()[container].replicas.values().map(|it| it.node.0).collect()
}

fn run(rig: &mut Rig, seconds: u64) {
    rig.run(Duration::from_millis(seconds * 1_000));
    rig.state().check_invariants();
    assert_eq!(rig.skipped_steps, 0);
}
