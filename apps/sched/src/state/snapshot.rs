//! Saves and restores the state. Sums and indexes are not saved, but rebuilt and checked.

use alloc::rc::Rc;
use alloc::vec::Vec;

use base::codec::{Codec, DecodeError, Decoded, Reader, Writer, ensure};
use base::limits::{SCHED_HISTORY_MAX, SCHED_MIGRATIONS_MAX};

use super::extensions::{EXTENDED_FORMAT, LATEST_FORMAT};
use super::groups::group_bytes;
use super::images::is_valid_size;
use super::{Capacities, Container, Exit, Phase, Replica, State, Vacancy};
use crate::encoding;
use crate::spec::Group;
use crate::{Epoch, GpuSet, Name, NodeKey, ReplicaId};

impl Codec for State {
    fn write(&self, writer: &mut Writer<'_>) {
        self.last_epoch.write(writer.log_index(self.index).u64(self.clock_ms));
        self.term.write(writer);
        self.nodes.write(writer);
        self.images.write(writer);
        self.image_names.write(writer);
        self.containers.write(writer);
        self.settings.write(writer);
        self.history.write(writer);
        let groups = self.room.groups().iter().map(|(name, it)| (name.clone(), it.group.clone()));
        groups.collect::<Vec<_>>().write(writer);
    }

    /// The result is only fit for [`State::rebuild`].
    fn read(reader: &mut Reader<'_>) -> Decoded<State> {
        let mut state = State {
            index: reader.log_index()?,
            clock_ms: reader.u64()?,
            last_epoch: Codec::read(reader)?,
            term: Codec::read(reader)?,
            nodes: Codec::read(reader)?,
            images: Codec::read(reader)?,
            image_names: Codec::read(reader)?,
            containers: Codec::read(reader)?,
            settings: Codec::read(reader)?,
            history: Codec::read(reader)?,
            ..State::new(Capacities::NODE)
        };
        for (name, group) in Vec::<(Name, Rc<Group>)>::read(reader)? {
            ensure(state.room.groups().last().is_none_or(|(last, _)| *last < name))?;
            state.usage.settings_bytes += group_bytes(&name, &group);
            state.room.put_group(name, group);
        }
        Ok(state)
    }
}

impl State {
    /// The whole state, in at most [`Capacities::saved_bytes_max`] bytes.
    pub fn save(&self) -> Vec<u8> {
        let mut bytes = encoding::encode(self);
        if self.is_extended {
            bytes[0] = EXTENDED_FORMAT;
            self.write_extensions(&mut Writer::new(&mut bytes));
        }
        if self.keeps_revisions {
            bytes[0] = LATEST_FORMAT;
            self.write_latest_extensions(&mut Writer::new(&mut bytes));
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> Decoded<State> {
        let [format @ (EXTENDED_FORMAT | LATEST_FORMAT), rest @ ..] = bytes else {
            return encoding::decode(bytes);
        };
        let mut reader = Reader::new(rest);
        let mut state = State::read(&mut reader)?;
        state.read_extensions(&mut reader)?;
        if *format == LATEST_FORMAT {
            state.read_latest_extensions(&mut reader)?;
        }
        reader.finish().map(|()| state)
    }

    /// Replaces the state with a saved one. Empty bytes are the initial state.
    ///
    /// # Errors
    /// If the bytes are not a consistent state within the capacities. Then nothing has changed.
    pub fn restore(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        *self = self.load(bytes)?;
        Ok(())
    }

    /// Checks that the state is consistent, and that its sums and indexes are right.
    ///
    /// # Panics
    /// If not, which is a bug.
    pub fn check_invariants(&self) {
        let rebuilt = self.load(&self.save()).expect("the state is consistent");
        assert!(rebuilt == *self, "sums and indexes follow from what is saved");
    }

    fn load(&self, bytes: &[u8]) -> Decoded<State> {
        let mut state = State::new(self.capacities);
        if !bytes.is_empty() {
            ensure(bytes.len() <= self.capacities.saved_bytes_max())?;
            state = State { capacities: self.capacities, ..State::decode(bytes)? };
            state.check_nodes_and_images()?;
            state.check_rules()?;
            state.rebuild()?;
            state.check_revisions()?;
        }
        state.set_store_bytes(self.room.store_bytes);
        state.set_clock_offset_ms(self.clock_offset_ms);
        Ok(state)
    }

    fn check_rules(&self) -> Decoded<()> {
        ensure(self.settings.validate().is_ok() && self.history.len() <= SCHED_HISTORY_MAX)?;
        ensure(self.room.groups().len() <= self.capacities.groups)?;
        self.room.groups().iter().try_for_each(|(name, membership)| {
            let is_other = |other: &Name| other != name && self.group(other.as_str()).is_some();
            ensure(membership.group.validate().is_ok() && membership.group.related().all(is_other))
        })
    }

    fn check_nodes_and_images(&self) -> Decoded<()> {
        ensure(self.nodes.len() <= self.capacities.nodes)?;
        ensure(self.images.len().max(self.image_names.len()) <= self.capacities.images)?;
        ensure(self.term.is_none_or(|term| term.since <= self.index))?;
        ensure(
            self.nodes.values().all(|it| it.session <= self.index && it.profile.validate().is_ok()),
        )?;
        for image in self.images.values() {
            ensure(is_valid_size(image.size_bytes) && image.since <= self.index)?;
            ensure(image.holders.keys().all(|node| self.nodes.contains_key(node)))?;
        }
        for entry in self.image_names.values() {
            ensure(entry.digests().next().is_some())?;
            ensure(entry.digests().all(|digest| self.images.contains_key(&digest)))?;
            ensure(entry.current.is_none_or(|digest| self.images[&digest].is_accepted))?;
        }
        Ok(())
    }

    fn rebuild(&mut self) -> Decoded<()> {
        self.nodes.iter().for_each(|(key, node)| self.room.put_node(*key, node, &self.settings));
        for (digest, image) in &self.images {
            for node in image.holders.keys() {
                self.room.host_mut(*node).ok_or(DecodeError)?.keep_image(*digest, image.size_bytes);
            }
        }
        let mut epochs = Vec::new();
        for (name, container) in core::mem::take(&mut self.containers) {
            self.check_container(&container)?;
            let replicas = container.replicas.clone();
            self.usage.vacancies += container.vacancies.len();
            let lost = container.vacancies.iter().filter(|it| it.exit == Exit::NodeLost);
            lost.for_each(|it| epochs.push(it.replica.epoch));
            self.store_container(name.clone(), container);
            for (&number, replica) in &replicas {
                let id = ReplicaId { container: name.clone(), number };
                self.check_replica(&id, replica)?;
                self.allocate(&id, replica);
                epochs.extend(
                    replica.migration.map(|it| it.epoch).into_iter().chain([replica.epoch]),
                );
            }
        }
        let mut numbers: Vec<u64> = epochs.iter().map(|Epoch(number)| *number).collect();
        numbers.sort_unstable();
        ensure(numbers.is_sorted_by(|a, b| a < b) && numbers.last() <= Some(&self.last_epoch.0))?;
        ensure(self.room.hosts().iter().all(|host| host.held.fits(&host.capacity)))?;
        let used = &self.usage;
        let max = &self.capacities;
        ensure(
            self.containers.len() <= max.containers && used.settings_bytes <= max.settings_bytes,
        )?;
        ensure(used.migrations <= SCHED_MIGRATIONS_MAX)?;
        ensure(
            used.wanted <= max.replicas && self.origins.len() + used.vacancies <= max.placed_max(),
        )
    }

    fn check_replica(&self, id: &ReplicaId, replica: &Replica) -> Decoded<()> {
        let revision =
            self.containers[&id.container].revision(replica.revision).ok_or(DecodeError)?;
        let is_allocation = |node: NodeKey, gpus: GpuSet| {
            self.is_live(node) && gpus.0.count_ones() == u32::from(revision.template.resources.gpus)
        };
        ensure(id.number > 0 && replica.origin <= replica.epoch)?;
        ensure(!self.origins.contains_key(&replica.origin))?;
        ensure(replica.phase.is_final() || is_allocation(replica.node, replica.gpus))?;
        let Some(migration) = replica.migration else { return Ok(()) };
        ensure(matches!(replica.phase, Phase::Running | Phase::Healthy))?;
        ensure(migration.epoch > replica.epoch && migration.to.node != replica.node)?;
        ensure(is_allocation(migration.to.node, migration.to.gpus))
    }

    fn check_container(&self, container: &Container) -> Decoded<()> {
        let mut previous = 0;
        for revision in &container.revisions {
            ensure(previous < revision.number && revision.number <= container.last_revision)?;
            ensure(container.is_in_use(revision.number) && revision.template.validate().is_ok())?;
            ensure(self.resolve(&revision.image()).is_some())?;
            ensure(self.images[&revision.digest].size_bytes == revision.image_bytes)?;
            ensure(self.check_groups("", &revision.template.constraints.groups).is_ok())?;
            previous = revision.number;
        }
        let is_kept = |number| container.revision(number).is_some();
        ensure(is_kept(container.stable) && is_kept(container.target_number()))?;
        ensure(container.update.is_none_or(|update| update.revision > container.stable))?;
        ensure(container.replicas.values().all(|replica| is_kept(replica.revision)))?;
        ensure(container.policy.validate().is_ok() && container.changed <= self.index)?;
        let has_schedule = container.target().template.schedule.is_some() && !container.is_deleted;
        ensure(container.timetable.is_some() == has_schedule)?;
        ensure(!has_schedule || container.update.is_none())?;
        ensure(container.vacancies.len() <= container.unplaced().into())?;
        for Vacancy { number, replica, .. } in &container.vacancies {
            ensure(*number > 0 && replica.revision == container.target_number())?;
            ensure(replica.origin <= replica.epoch && replica.migration.is_none())?;
        }
        if container.is_deleted {
            ensure(container.policy.replicas_and_reserved() == 0 && container.update.is_none())?;
            ensure(!container.replicas.is_empty())?;
            ensure(container.replicas.values().all(|replica| replica.phase == Phase::Draining))?;
        }
        Ok(())
    }
}
