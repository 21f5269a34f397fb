//! Tests of single parts, and what they have in common.

mod allocations;
mod brute_force;
mod cluster;
mod code;
mod commands;
mod compatibility;
mod decisions;
mod draining;
mod leases;
mod limits;
mod planning;
mod revisions;
mod schedules;
mod specifications;
mod spreading;

use base::LogIndex;
use crypto::Digest;

use crate::spec::Specification;
use crate::state::{Capacities, Command, Effect, Observation, Outcome, Phase, Spot, State, Step};
use crate::testing::{digest, name, reference, specification, with_disk};
use crate::{GpuSet, NodeKey, Profile, ReplicaId, ResourceRequirement};

const PLENTY: ResourceRequirement = with_disk(ResourceRequirement::new(1 << 50, 1 << 50, 1 << 50));

fn replica(container: &str, number: u16) -> ReplicaId {
    ReplicaId { container: name(container), number }
}

fn place(container: &str, number: u16, node: u16) -> Step {
    Step::Place { replica: replica(container, number), spot: spot(node) }
}

fn spot(node: u16) -> Spot {
    Spot { node: NodeKey(node), gpus: GpuSet(0) }
}

fn put_image(image: &str, number: u16, size_bytes: u32) -> Command {
    Command::PutImage { name: name(image), digest: digest(number), size_bytes, members: 1 }
}

/// A state, with the test in the place of all proposers.
struct Bench {
    state: State,
    clock_ms: u64,
}

impl Bench {
    /// Node 1 has joined, leads, and holds the image `one`.
    fn new(capacities: Capacities, capacity: ResourceRequirement) -> Bench {
        let mut bench = Bench { state: State::new(capacities), clock_ms: 0 };
        bench.join(1, capacity).unwrap();
        bench.apply(&Command::Lead { node: NodeKey(1), boot: 1, previous: LogIndex(0) }).unwrap();
        bench.put_image("one", 1).unwrap();
        bench.report(1, vec![], vec![(digest(1), true)]).unwrap();
        bench
    }

    fn usual() -> Bench {
        Bench::new(Capacities::NODE, PLENTY)
    }

    fn apply(&mut self, command: &Command) -> Outcome {
        self.state.apply(&command.encode(), self.state.index().next(), self.clock_ms)
    }

    /// Returns the reason, after checking that nothing has changed.
    #[track_caller]
    fn refused(&mut self, attempt: impl FnOnce(&mut Bench) -> Outcome) -> String {
        let before = self.state.clone();
        let refusal = attempt(self).unwrap_err();
        assert!(self.state == before);
        refusal.to_string()
    }

    fn session(&self, node: u16) -> LogIndex {
        self.state.nodes().get(&NodeKey(node)).map(|node| node.session).unwrap_or_default()
    }

    fn join(&mut self, node: u16, capacity: ResourceRequirement) -> Outcome {
        self.join_with(node, Profile::of(with_disk(capacity)))
    }

    fn join_with(&mut self, node: u16, profile: Profile) -> Outcome {
        let previous = self.session(node);
        let profile = profile.into();
        self.apply(&Command::Join { node: NodeKey(node), boot: 1, previous, profile })
    }

    fn put_image(&mut self, image: &str, number: u16) -> Outcome {
        self.apply(&put_image(image, number, 9))
    }

    fn put(&mut self, container: &str, specification: Specification) -> Outcome {
        self.apply(&Command::PutContainer { name: name(container), specification })
    }

    fn report(
        &mut self,
        node: u16,
        replicas: Vec<Observation>,
        images: Vec<(Digest, bool)>,
    ) -> Outcome {
        let session = self.session(node);
        let view = self.state.index();
        self.apply(&Command::Report { node: NodeKey(node), session, view, replicas, images })
    }

    fn observe(&mut self, node: u16, id: &ReplicaId, phase: Option<Phase>) {
        let epoch = self.state.replica(id).unwrap().epoch;
        let observation = Observation::of(epoch, phase);
        self.report(node, vec![observation], vec![]).unwrap();
    }

    /// Returns how many steps were skipped.
    fn apply_plan(&mut self, view: LogIndex, steps: Vec<Step>, is_atomic: bool) -> u16 {
        let term = self.state.term().unwrap().since;
        match self.apply(&Command::Plan { term, view, steps, is_atomic }) {
            Ok(Effect::Planned { skipped }) => skipped,
            other => panic!("{other:?}"),
        }
    }

    fn plan(&mut self, steps: Vec<Step>) -> u16 {
        self.apply_plan(self.state.index(), steps, false)
    }
}
