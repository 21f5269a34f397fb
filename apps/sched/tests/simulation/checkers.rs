//! What must hold. The checkers look at what really runs, and at the state of the whole log.

use std::collections::BTreeSet;

use base::limits::SCHED_IMAGE_COPIES;
use crypto::Digest;

use super::machine::{CAPACITY, Machine, Program, behaviour};
use super::world::{World, index_of, key};
use crate::state::{Container, Holding, Phase};
use crate::{Epoch, Name, ResourceRequirement, status};

/// Longer than an upload may take, which is the longest wait there is.
const CONVERGE_WITHIN_S: u64 = 120;

impl World {
    /// The programs that would execute now. Only on a machine that has just been paused does that depend on
    /// asking the scheduler; any other must have been told to stop in time.
    fn executing<'a>(&self, machine: &'a Machine) -> impl Iterator<Item = (Epoch, &'a Program)> {
        let now = machine.clock(self.now);
        let programs = machine.programs.iter().map(|(epoch, program)| (*epoch, program));
        programs.filter(move |(epoch, _)| {
            let scheduler = machine.scheduler.as_ref();
            !machine.was_paused || scheduler.is_some_and(|it| it.may_run(*epoch, now))
        })
    }

    pub(super) fn check_owners(&self) {
        let mut seen = BTreeSet::new();
        for (index, machine) in self.machines.iter().enumerate() {
            for (epoch, Program { id, .. }) in self.executing(machine) {
                assert!(seen.insert(id), "one owner: {id} runs twice");
                let is_owner = self.log.state.is_current(id, epoch)
                    && self.log.state.replica(id).is_some_and(|it| it.node == key(index));
                assert!(is_owner, "one owner: {id} runs under an epoch that has ended");
            }
        }
    }

    pub(super) fn check_start(&self, index: usize, epoch: Epoch) {
        self.check_owners();
        let machine = &self.machines[index];
        let needs = machine.programs.values().map(|program| program.revision.template.resources);
        assert!(fits(needs), "capacity: machine {index} runs too much");
        let digest = machine.programs[&epoch].revision.digest;
        assert!(machine.disk.contains(&digest), "images: machine {index} lacks what it starts");
    }

    pub(super) fn check_commit(&mut self) {
        self.check_owners();
        let state = &self.log.state;
        for index in 0..self.machines.len() {
            assert!(fits(self.reserved(index)), "capacity: machine {index} is given too much");
        }
        for (name, container) in state.containers() {
            for revision in &container.revisions {
                assert!(
                    state.images().contains_key(&revision.digest),
                    "images: {name} has lost one"
                );
            }
            let healthy =
                container.replicas.values().filter(|it| it.phase == Phase::Healthy).count();
            let floor = self.floors.entry(name.clone()).or_default();
            *floor = healthy.max(*floor).min(container.policy.replicas.into());
        }
        self.floors.retain(|name, _| state.containers().contains_key(name));
        self.check_availability();
    }

    fn reserved(&self, index: usize) -> impl Iterator<Item = ResourceRequirement> {
        self.log.state.containers().values().flat_map(move |container| {
            let replicas = container.replicas.values();
            let here = replicas.filter(move |it| {
                it.node == key(index) && !it.phase.is_final() && it.phase != Phase::Nominated
            });
            here.map(|replica| container.revision(replica.revision).unwrap().template.resources)
        })
    }

    pub(super) fn serving(&self, name: &Name) -> impl Iterator<Item = &Program> {
        let programs = self.machines.iter().flat_map(|machine| machine.programs.values());
        programs.filter(move |program| program.is_serving && program.id.container == *name)
    }

    /// Without faults, a container never has fewer replicas in the mesh than it has had, up to the wanted
    /// number.
    pub(super) fn check_availability(&self) {
        for (name, floor) in self.floors.iter().filter(|_| self.is_calm) {
            let serving = self.serving(name).count();
            assert!(serving >= *floor, "availability: {name} has {serving} of {floor} replicas");
        }
    }

    pub(super) fn check_deletion(&self, index: usize, digest: Digest) {
        let image = self.log.state.images().get(&digest);
        let is_counted =
            image.is_some_and(|it| it.holders.get(&key(index)) == Some(&Holding::Held));
        let is_running =
            self.machines[index].programs.values().any(|it| it.revision.digest == digest);
        assert!(!is_counted && !is_running, "images: machine {index} deletes one that is in use");
    }

    pub(super) fn await_convergence(&mut self) {
        // Commands from before the repair may still arrive, and leases run out.
        self.run_for(7_000);
        for _ in 0..CONVERGE_WITHIN_S {
            if self.converged().is_ok() {
                return self.log.state.check_invariants();
            }
            self.run_for(1_000);
        }
        panic!("convergence: {}", self.converged().err().unwrap_or_default());
    }

    fn converged(&self) -> Result<(), String> {
        let state = &self.log.state;
        for (index, machine) in self.machines.iter().enumerate() {
            let scheduler = machine.scheduler.as_ref().unwrap();
            let has_lease = scheduler.status(machine.clock(self.now)).lease_left.as_millis() > 0;
            require(has_lease && scheduler.state() == state, "a machine is behind", &index)?;
            let held = state.images().iter().filter(|(_, it)| it.holders.contains_key(&key(index)));
            require(held.map(|(digest, _)| digest).eq(&machine.disk), "a disk differs", &index)?;
        }
        for (digest, image) in state.images() {
            let is_named = state.image_names().values().any(|it| it.current == Some(*digest));
            let mut revisions = state.containers().values().flat_map(|it| &it.revisions);
            require(is_named || revisions.any(|it| it.digest == *digest), "it is unused", digest)?;
            require(image.holders.len() >= SCHED_IMAGE_COPIES, "too few copies", digest)?;
        }
        state.containers().iter().try_for_each(|(name, container)| self.settled(name, container))
    }

    fn settled(&self, name: &Name, container: &Container) -> Result<(), String> {
        require(container.update.is_none() && !container.is_deleted, "it is changing", name)?;
        let (target, wanted) = (container.target(), usize::from(container.policy.replicas));
        let (mut new, mut ready, mut old) = (0, 0, 0);
        for replica in container.replicas.values() {
            require(replica.phase != Phase::Draining, "a replica drains", name)?;
            let program = behaviour(container.revision(replica.revision).unwrap());
            let programs = &self.machines[index_of(replica.node)].programs;
            let is_serving = programs.get(&replica.epoch).is_some_and(|it| it.is_serving);
            let is_well = is_serving && replica.phase == Phase::Healthy;
            require(is_well || program != "good", "a replica does not serve", name)?;
            let is_new = replica.revision == target.number;
            *(if is_new { &mut new } else { &mut old }) += 1;
            ready += usize::from(is_new && replica.phase.is_ready());
        }
        require(new <= wanted && ready + old <= wanted, "too many replicas", name)?;
        if new < wanted && new + old < wanted + usize::from(container.policy.surge) {
            let has_room = |index| fits(self.reserved(index).chain([target.template.resources]));
            require(!(0..self.machines.len()).any(has_room), "a replica is not placed", name)?;
            let status = status::container(&self.log.state, name.as_str()).unwrap();
            require(status.pending.is_some(), "it does not say why it waits", name)?;
        }
        Ok(())
    }
}

fn fits(needs: impl Iterator<Item = ResourceRequirement>) -> bool {
    let sum = needs.fold([0; 3], |[cpu, memory, bandwidth], it| {
        [cpu + it.cpu_millis, memory + it.memory_bytes, bandwidth + it.bandwidth_bytes_per_second]
    });
    sum[0] <= CAPACITY.cpu_millis
        && sum[1] <= CAPACITY.memory_bytes
        && sum[2] <= CAPACITY.bandwidth_bytes_per_second
}

fn require(condition: bool, problem: &str, subject: &dyn std::fmt::Display) -> Result<(), String> {
    if condition { Ok(()) } else { Err(format!("{subject}: {problem}")) }
}
