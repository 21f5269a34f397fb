//! Creates, changes and deletes containers, and begins and ends their updates.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::rc::Rc;
use alloc::vec::Vec;

use base::LogIndex;

use super::capacities::check_room;
use super::{
    Cause, Container, Effect, Failure, Former, Image, Outcome, Refusal, RefusalKind, Revision,
    State, Update,
};
use crate::spec::{ImageReference, Specification};
use crate::{Name, ReplicaId};

impl State {
    pub(super) fn existing(&self, name: &Name) -> Result<&Container, Refusal> {
        let container = self.containers.get(name).filter(|it| !it.is_deleted);
        container.ok_or_else(|| Refusal::new(RefusalKind::Absent, "", "no such container"))
    }

    pub(super) fn scale(&mut self, name: Name, replicas: u16) -> Outcome {
        let mut specification = self.existing(&name)?.specification();
        specification.policy.replicas = replicas;
        self.put_container(name, specification, false)
    }

    /// A restart makes a new revision even if nothing has changed.
    pub(super) fn put_container(
        &mut self,
        name: Name,
        specification: Specification,
        is_restart: bool,
    ) -> Outcome {
        specification.validate()?;
        let Specification { image, template, policy } = specification;
        let digest = self.resolve(&image).ok_or_else(|| {
            Refusal::new(RefusalKind::Conflict, "image", &format!("there is no image {image}"))
        })?;
        self.check_groups("placement.groups", &template.constraints.groups)?;
        let Image { size_bytes: image_bytes, code_bytes, .. } = self.images[&digest];
        let image_name = match image {
            ImageReference::Named { name } => Some(name),
            ImageReference::Pinned { name, .. } => name,
        };
        let before = self.containers.get(&name);
        let mut container = before.cloned().unwrap_or(Container {
            policy,
            stable: 0,
            update: None,
            failure: None,
            is_deleted: true,
            replicas: BTreeMap::new(),
            revisions: Vec::new(),
            last_revision: 0,
            changed: self.index,
            previous: None,
            listens_since: 0,
            vacancies: Vec::new(),
            timetable: None,
        });
        container.policy = policy;
        let number = container.last_revision.checked_add(1).ok_or_else(|| {
            Refusal::new(RefusalKind::Full, "", "the container has had too many revisions")
        })?;
        let revision = Revision { number, digest, image_bytes, code_bytes, image_name, template };
        let effect = container.aim_at(revision, is_restart, self.clock_ms);
        container.follow_schedule(before, self.unix_seconds());
        if before == Some(&container) {
            return Ok(Effect::Unchanged);
        }
        container.changed = self.index;
        if let Some(update) = &mut container.update {
            // With another policy, the time so far says nothing.
            update.ready_max = 0;
            update.progress_ms = self.clock_ms;
        }
        container.drop_unused_revisions();
        container.drop_stale_records();
        self.check_room_for(&name, &container)?;
        let replaced =
            self.take_container(&name).filter(|it| !it.is_deleted && it.stable != container.stable);
        self.store_container(name.clone(), container);
        if let Some(revision) = replaced.as_ref().and_then(|it| it.revision(it.stable)) {
            self.remember_revision(&name, revision);
        }
        Ok(effect)
    }

    fn check_room_for(&self, name: &Name, container: &Container) -> Result<(), Refusal> {
        let before = self.containers.get(name);
        let max = &self.capacities;
        let count = self.containers.len() + usize::from(before.is_none());
        check_room(count, max.containers, "containers")?;
        let others = self.usage.wanted - before.map_or(0, |old| old.policy.replicas_and_reserved());
        check_room(others + container.policy.replicas_and_reserved(), max.replicas, "replicas")?;
        let others = self.usage.settings_bytes - before.map_or(0, |old| old.settings_bytes(name));
        check_room(others + container.settings_bytes(name), max.settings_bytes, "bytes of settings")
    }

    pub(super) fn delete_container(&mut self, name: &Name) -> Effect {
        let Some(container) = self.containers.get_mut(name).filter(|found| !found.is_deleted)
        else {
            return Effect::Unchanged;
        };
        self.usage.wanted -= container.policy.replicas_and_reserved();
        Rc::make_mut(&mut self.demand).remove(container);
        container.policy.replicas = 0;
        container.policy.reserved = 0;
        container.is_deleted = true;
        container.update = None;
        container.timetable = None;
        container.changed = self.index;
        self.previous_revisions.retain(|it| it.container != *name);
        container.drop_stale_records();
        let numbers: Vec<u16> = container.replicas.keys().copied().collect();
        for number in numbers {
            self.drain(&ReplicaId { container: name.clone(), number });
        }
        self.release_unused(name);
        Effect::Deleted
    }

    /// Carries out a step for a container, unless the container has changed since the planner has seen it.
    pub(super) fn planned(
        &mut self,
        name: &Name,
        view: LogIndex,
        step: &dyn Fn(&mut State) -> Option<()>,
    ) -> Option<()> {
        let changed = self.containers.get(name)?.changed;
        // The earlier steps of the same plan are no surprise to it.
        (changed <= view || changed == self.index).then_some(())?;
        step(self)?;
        self.note_change(name);
        Some(())
    }

    /// Plans for this container that were made before now are out of date.
    pub(super) fn note_change(&mut self, name: &Name) {
        if let Some(container) = self.containers.get_mut(name) {
            container.changed = self.index;
        }
    }

    pub(super) fn promote(&mut self, name: &Name) -> Option<()> {
        let container = self.containers.get_mut(name)?;
        (container.ready() >= container.policy.replicas).then_some(())?;
        let replaced = container.revision(container.stable)?.clone();
        container.stable = container.update.take()?.revision;
        container.drop_stale_records();
        self.release_unused(name);
        self.remember_revision(name, &replaced);
        Some(())
    }

    pub(super) fn roll_back(&mut self, name: &Name, cause: Cause) -> Option<()> {
        let container = self.containers.get_mut(name)?;
        (container.deadline_ms()? <= self.clock_ms || container.is_update_hopeless())
            .then_some(())?;
        if self.is_extended {
            container.previous = container.laggard().map(Former::of).or(container.previous);
        }
        container.failure = Some(Failure { revision: container.update.take()?.revision, cause });
        container.drop_stale_records();
        self.release_unused(name);
        Some(())
    }

    /// Drops the revisions that nothing uses any more, and the container if it is deleted and empty.
    pub(super) fn release_unused(&mut self, name: &Name) {
        let Some(container) = self.containers.get(name) else { return };
        let is_over = container.is_deleted && container.replicas.is_empty();
        let is_all_used = container.revisions.iter().all(|kept| container.is_in_use(kept.number));
        if (is_over || !is_all_used)
            && let Some(mut container) = self.take_container(name)
            && !is_over
        {
            container.drop_unused_revisions();
            self.store_container(name.clone(), container);
        }
    }

    /// Removes a container and what its settings count for. Its replicas stay on their nodes.
    fn take_container(&mut self, name: &Name) -> Option<Container> {
        let container = self.containers.remove(name)?;
        self.usage.wanted -= container.policy.replicas_and_reserved();
        Rc::make_mut(&mut self.demand).remove(&container);
        self.usage.settings_bytes -= container.settings_bytes(name);
        for revision in &container.revisions {
            self.images.entry(revision.digest).and_modify(|image| image.users -= 1);
        }
        Some(container)
    }

    /// The inverse of [`State::take_container`].
    pub(super) fn store_container(&mut self, name: Name, container: Container) {
        self.usage.wanted += container.policy.replicas_and_reserved();
        Rc::make_mut(&mut self.demand).add(&container);
        self.usage.settings_bytes += container.settings_bytes(&name);
        for revision in &container.revisions {
            self.images.entry(revision.digest).and_modify(|image| image.users += 1);
        }
        self.containers.insert(name, container);
    }
}

impl Container {
    /// Makes `wanted` the target, or the stable or target revision if that is the same but for its number.
    fn aim_at(&mut self, wanted: Revision, is_restart: bool, clock_ms: u64) -> Effect {
        let is_like = |number| {
            let known = self.revision(number).filter(|_| !self.is_deleted && !is_restart);
            known.is_some_and(|it| it.is_like(&wanted))
        };
        if is_like(self.target_number()) {
            return Effect::Updated;
        }
        if is_like(self.stable) {
            self.update = None;
            return Effect::Updated;
        }
        let revision = wanted.number;
        self.last_revision = revision;
        self.failure = None;
        let involves_schedule = wanted.template.schedule.is_some() || self.timetable.is_some();
        self.revisions.push(Rc::new(wanted));
        if self.is_deleted {
            self.is_deleted = false;
            self.stable = revision;
            return Effect::Created;
        }
        // An update would run the job to try it, at a time that is not in its schedule.
        if involves_schedule {
            self.update = None;
            self.stable = revision;
            return Effect::Updated;
        }
        self.update = Some(Update { revision, ready_max: 0, progress_ms: clock_ms });
        Effect::Updating { revision }
    }
}
