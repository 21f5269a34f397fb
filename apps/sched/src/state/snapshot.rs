//! Saves and restores the state. Sums and indexes are not saved, but rebuilt and checked.

use alloc::vec::Vec;

use base::SortedMap;
use base::codec::{DecodeError, Reader, Writer};

use super::images::is_valid_size;
use super::{Capacities, Container, Phase, State, Usage};
use crate::encoding::{self, Codec, Decoded, ensure};
use crate::{Epoch, ReplicaId};

impl Codec for State {
    fn write(&self, writer: &mut Writer<'_>) {
        self.last_epoch.write(writer.log_index(self.index).u64(self.clock_ms));
        self.reign.write(writer);
        self.nodes.write(writer);
        self.images.write(writer);
        self.image_names.write(writer);
        self.containers.write(writer);
    }

    /// The result is only fit for [`State::rebuild`].
    fn read(reader: &mut Reader<'_>) -> Decoded<State> {
        Ok(State {
            index: reader.log_index()?,
            clock_ms: reader.u64()?,
            last_epoch: Codec::read(reader)?,
            reign: Codec::read(reader)?,
            nodes: Codec::read(reader)?,
            images: Codec::read(reader)?,
            image_names: Codec::read(reader)?,
            containers: Codec::read(reader)?,
            capacities: Capacities::NODE,
            usage: Usage::default(),
            store_bytes: 0,
        })
    }
}

impl State {
    /// The whole state, in at most [`Capacities::saved_bytes_max`] bytes.
    pub fn save(&self) -> Vec<u8> {
        encoding::encode(self)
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
        let State { capacities, store_bytes, .. } = *self;
        if bytes.is_empty() {
            return Ok(State { store_bytes, ..State::new(capacities) });
        }
        ensure(bytes.len() <= capacities.saved_bytes_max())?;
        let mut state = State { capacities, ..encoding::decode(bytes)? };
        state.check_nodes_and_images()?;
        state.rebuild()?;
        Ok(State { store_bytes, ..state })
    }

    fn check_nodes_and_images(&self) -> Decoded<()> {
        ensure(self.nodes.len() <= self.capacities.nodes)?;
        ensure(self.images.len().max(self.image_names.len()) <= self.capacities.images)?;
        ensure(self.reign.is_none_or(|reign| reign.since <= self.index))?;
        ensure(self.nodes.values().all(|node| node.session <= self.index))?;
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
        let mut placed = SortedMap::<Epoch, ReplicaId>::new();
        for (name, container) in core::mem::take(&mut self.containers) {
            self.check_container(&container)?;
            let replicas = container.replicas.clone();
            self.store_container(name.clone(), container);
            for (&number, replica) in &replicas {
                let id = ReplicaId { container: name.clone(), number };
                ensure(number > 0 && replica.epoch <= self.last_epoch)?;
                ensure(replica.phase.is_final() || self.reserve(&id, replica).is_some())?;
                ensure(placed.insert(replica.epoch, id).is_none())?;
            }
        }
        self.usage.placed = placed.len();
        let (used, max) = (&self.usage, &self.capacities);
        ensure(
            self.containers.len() <= max.containers && used.settings_bytes <= max.settings_bytes,
        )?;
        ensure(used.wanted <= max.replicas && used.placed <= max.placed_max())
    }

    fn check_container(&self, container: &Container) -> Decoded<()> {
        let mut previous = 0;
        for revision in &container.revisions {
            ensure(previous < revision.number && revision.number <= container.last_revision)?;
            ensure(container.is_in_use(revision.number) && revision.template.validate().is_ok())?;
            ensure(self.resolve(&revision.image()).is_some())?;
            previous = revision.number;
        }
        let is_kept = |number| container.revision(number).is_some();
        ensure(is_kept(container.stable) && is_kept(container.target_number()))?;
        ensure(container.update.is_none_or(|update| update.revision > container.stable))?;
        ensure(container.replicas.values().all(|replica| is_kept(replica.revision)))?;
        ensure(container.policy.validate().is_ok() && container.changed <= self.index)?;
        if container.is_deleted {
            ensure(container.policy.replicas == 0 && container.update.is_none())?;
            ensure(!container.replicas.is_empty())?;
            ensure(container.replicas.values().all(|replica| replica.phase == Phase::Draining))?;
        }
        Ok(())
    }
}
