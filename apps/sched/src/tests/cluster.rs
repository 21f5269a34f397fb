//! A bench with a real controller, and short ways to fill it and to read its plans.

use base::{Instant, Prng};

use super::{Bench, PLENTY, digest, name, replica, specification, spot};
use crate::controller::Controller;
use crate::output::Outbox;
use crate::spec::{Group, Specification};
use crate::state::{Capacities, Command, Effect, Ending, Outcome, Step};
use crate::{Epoch, NodeKey, Output, Profile, ResourceRequirement, SchedulingStrategy, explain};

/// So many replicas with so much CPU each, which take the first node that fits.
pub(super) fn wanting(replicas: u16, cpu_millis: u64, priority: u16) -> Specification {
    let mut wanted = specification("one", replicas);
    wanted.template.resources.cpu_millis = cpu_millis;
    (wanted.policy.strategy, wanted.policy.priority) = (SchedulingStrategy::FirstFit, priority);
    wanted
}

pub(super) fn in_group(group: &str, mut specification: Specification) -> Specification {
    specification.template.constraints.groups.push(name(group));
    specification
}

pub(super) fn with_cpu(cpu_millis: u64) -> Profile {
    Profile::of(ResourceRequirement { cpu_millis, ..PLENTY })
}

pub(super) fn in_zone(zone: &str, cpu_millis: u64) -> Profile {
    Profile { labels: vec![(name("zone"), name(zone))], ..with_cpu(cpu_millis) }
}

impl Bench {
    /// These nodes, from 1 on. The first three hold the image.
    pub(super) fn with(
        capacities: Capacities,
        profiles: impl IntoIterator<Item = Profile>,
    ) -> Bench {
        let mut bench = Bench::new(capacities, PLENTY);
        for (node, profile) in (1..).zip(profiles) {
            let (previous, profile) = (bench.session(node), profile.into());
            bench
                .apply(&Command::Join { node: NodeKey(node), boot: 1, previous, profile })
                .unwrap();
            if node <= 3 {
                bench.report(node, vec![], vec![(digest(1), true)]).unwrap();
            }
        }
        bench
    }

    pub(super) fn of(cpu_millis: &[u64]) -> Bench {
        Bench::with(Capacities::NODE, cpu_millis.iter().map(|it| with_cpu(*it)))
    }

    pub(super) fn put_group(&mut self, group: &str, rules: Group) -> Outcome {
        self.apply(&Command::PutGroup { name: name(group), group: rules })
    }

    pub(super) fn cordon(&mut self, node: u16, is_cordoned: bool) {
        self.apply(&Command::Cordon { node: NodeKey(node), is_cordoned }).unwrap();
    }

    /// Puts a container with a healthy replica on each of these nodes.
    pub(super) fn run_on(&mut self, container: &str, mut wanted: Specification, nodes: &[u16]) {
        wanted.policy.replicas = nodes.len() as u16;
        self.put(container, wanted).unwrap();
        let steps = (1..).zip(nodes).map(|(number, node)| super::place(container, number, *node));
        assert_eq!(self.plan_all(steps.collect()), 0);
        self.state.suppose_progress(Epoch(0));
    }

    /// Returns how many steps of an atomic plan were skipped.
    pub(super) fn plan_all(&mut self, steps: Vec<Step>) -> u16 {
        let (term, view) = (self.state.term().unwrap().since, self.state.index());
        match self.apply(&Command::Plan { term, view, steps, is_atomic: true }) {
            Ok(Effect::Planned { skipped }) => skipped,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn migrate(&mut self, container: &str, number: u16, node: u16) -> Outcome {
        self.apply(&Command::Migrate { replica: replica(container, number), to: spot(node) })
    }

    pub(super) fn conclude(&mut self, node: u16, epoch: Epoch, ending: Ending) {
        let (session, endings) = (self.session(node), vec![(epoch, ending)]);
        self.apply(&Command::Conclude { node: NodeKey(node), session, endings }).unwrap();
    }

    /// Has the source give up the migration of a container's first replica.
    pub(super) fn fail_migration(&mut self, container: &str) {
        let record = *self.state.replica(&replica(container, 1)).unwrap();
        self.conclude(record.node.0, record.migration.unwrap().epoch, Ending::TimedOut);
    }

    /// Runs a controller until it has nothing to do for 100 ms. The state must accept all that it proposes.
    /// Returns its plans, without copies of images.
    pub(super) fn plans(&mut self) -> Vec<Vec<Step>> {
        let mut controller = Controller::new(NodeKey(1), 1, Prng::new(1));
        controller.handle_leader(Some(NodeKey(1)));
        // The controller reads the time from the state, which takes it from commands.
        self.report(1, vec![], vec![]).unwrap();
        let (mut outbox, mut now, mut plans) = (Outbox::default(), Instant::ORIGIN, Vec::new());
        loop {
            outbox.wake = None;
            controller.advance(&self.state, &mut outbox, now);
            let Some(Output::Propose { ticket, command }) = outbox.outputs.pop_front() else {
                match outbox.wake.filter(|wake| wake.since(now).as_millis() < 100) {
                    Some(wake) => now = wake,
                    None => return plans,
                }
                continue;
            };
            let command = Command::decode(&command).unwrap();
            assert_eq!(self.apply(&command), Ok(Effect::Planned { skipped: 0 }), "{command:?}");
            controller.handle_outcome(ticket, true, now);
            let Command::Plan { mut steps, .. } = command else { unreachable!() };
            steps.retain(|step| !matches!(step, Step::Copy { .. }));
            plans.extend((!steps.is_empty()).then_some(steps));
        }
    }

    /// The same in words, with a `|` between two plans.
    pub(super) fn decide(&mut self) -> String {
        self.plans().iter().map(|steps| words(steps)).collect::<Vec<_>>().join(" | ")
    }

    /// Lets all migrations, stops and starts succeed.
    pub(super) fn proceed(&mut self) -> bool {
        self.state.suppose_progress(Epoch(0))
    }

    /// Plans and proceeds until the cluster is at rest. Returns all steps.
    pub(super) fn finish(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        for _ in 0..200 {
            let before = steps.len();
            steps.extend(self.plans().concat());
            if !self.proceed() && steps.len() == before {
                self.state.check_invariants();
                return steps;
            }
        }
        panic!("the cluster does not come to rest");
    }

    pub(super) fn nodes_of(&self, container: &str) -> Vec<u16> {
        self.state.containers()[container].replicas.values().map(|it| it.node.0).collect()
    }

    pub(super) fn prospect(&self, container: &str) -> String {
        explain::container(&self.state, container).unwrap().waiting.unwrap().prospect.to_string()
    }
}

pub(super) fn words(steps: &[Step]) -> String {
    let word = |step: &Step| match step {
        Step::Place { replica, spot } => format!("place {replica} on {}", spot.node),
        Step::Nominate { replica, spot } => format!("nominate {replica} on {}", spot.node),
        Step::Reserve { replica, spot } => format!("reserve {replica} on {}", spot.node),
        Step::Move { replica, to, .. } => format!("move {replica} to {}", to.node),
        Step::Evict { replica, .. } => format!("evict {replica}"),
        Step::Drain { replica } => format!("drain {replica}"),
        Step::Promote { container } => format!("promote {container}"),
        other => format!("{other:?}"),
    };
    steps.iter().map(word).collect::<Vec<_>>().join(", ")
}
