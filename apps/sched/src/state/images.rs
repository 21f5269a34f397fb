//! The catalogue of images: their names, and which nodes hold them.

use alloc::format;

use base::codec::{choice, record};
use base::limits::{SCHED_IMAGE_COPIES, SCHED_UPLOAD_TIMEOUT_MS, WASM_MODULE_MAX_BYTES};
use base::{LiteMap, LogIndex};
use crypto::Digest;

use super::capacities::check_room;
use super::extensions::SMALL_IMAGE_MAX_BYTES;
use super::{Effect, Outcome, Refusal, RefusalKind, State};
use crate::capacity::Capacity;
use crate::planted::Bug;
use crate::resources::STORAGE;
use crate::spec::ImageReference;
use crate::{Name, NodeKey};

/// What the cluster knows about the bytes with one digest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Image {
    /// Its size.
    pub size_bytes: u32,
    /// The memory for replicas that its translated code takes, once on each node that has any of them. It is
    /// 0 for code that fits the nodes' own budget.
    pub code_bytes: u32,
    /// Whether enough nodes have held it. Only then can containers use it.
    pub is_accepted: bool,
    /// The nodes that have a copy, or are to fetch one.
    pub holders: LiteMap<NodeKey, Holding>,
    /// The number of revisions that use it.
    pub users: usize,
    /// The index at which it entered the catalogue.
    pub(super) since: LogIndex,
    /// The size of the cluster when it was last put.
    members: u16,
}

record!(Image { size_bytes, is_accepted, holders, since, members; users, code_bytes });

impl Image {
    /// Changes a node's part in keeping it, and the disk space that this takes.
    pub(super) fn set_holding(
        &mut self,
        digest: &Digest,
        node: NodeKey,
        holding: Option<Holding>,
        room: &mut Capacity,
    ) {
        let Some(host) = room.host_mut(node) else { return };
        if self.holders.remove(&node).is_some() {
            host.release_image(digest, self.size_bytes);
        }
        if let Some(holding) = holding {
            self.holders.insert(node, holding);
            host.keep_image(*digest, self.size_bytes);
        }
    }
}

/// A node's part in keeping an image.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Holding {
    /// It is to fetch a copy.
    Requested,
    /// It has a copy.
    Held,
}

choice!(Holding { 0 => Requested, 1 => Held });

/// What a name stands for. At least one of the fields is set.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ImageName {
    /// The image that has the name.
    pub current: Option<Digest>,
    /// The image that gets it once it is accepted, and the cluster's clock at which that is given up.
    pub upload: Option<(Digest, u64)>,
}

record!(ImageName { current, upload });

impl ImageName {
    pub(super) fn digests(&self) -> impl Iterator<Item = Digest> {
        self.current.into_iter().chain(self.upload.map(|(digest, _)| digest))
    }
}

/// What has become of an upload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Upload {
    /// Too few nodes hold it so far.
    Copying,
    /// The name stands for it.
    Accepted,
    /// It was not copied in time, or the name was deleted or put again.
    Abandoned,
}

impl State {
    /// What has become of the upload of `digest` to `name`, after its command was applied.
    pub fn upload(&self, name: &str, digest: Digest) -> Upload {
        match self.image_names.get(name) {
            Some(entry) if entry.current == Some(digest) => Upload::Accepted,
            Some(entry) if entry.digests().any(|other| other == digest) => Upload::Copying,
            _ => Upload::Abandoned,
        }
    }

    /// The accepted image that a reference stands for.
    pub fn resolve(&self, image: &ImageReference) -> Option<Digest> {
        match image {
            ImageReference::Named { name } => self.image_names.get(name)?.current,
            ImageReference::Pinned { digest, .. } => {
                self.images.get(digest)?.is_accepted.then_some(*digest)
            }
        }
    }

    /// The nodes from which an image can be fetched.
    pub(crate) fn sources<'a>(&'a self, image: &'a Image) -> impl Iterator<Item = NodeKey> + 'a {
        let held = image.holders.iter().filter(|(_, holding)| **holding == Holding::Held);
        held.map(|(node, _)| *node).filter(|node| self.is_live(*node))
    }

    pub(crate) fn is_garbage(&self, digest: &Digest) -> bool {
        self.is_unused(digest)
            && self.previous_revisions.iter().all(|it| it.revision.digest != *digest)
    }

    /// Whether an image is in the catalogue, but has no name, and no container runs it.
    pub(crate) fn is_unused(&self, digest: &Digest) -> bool {
        let has_users = |image: &Image| image.users > 0 && !Bug::UsedImageCollected.is_planted();
        self.images.get(digest).is_some_and(|image| !has_users(image))
            && !self.image_names.values().flat_map(ImageName::digests).any(|named| named == *digest)
    }

    /// A majority is up whenever the log works, so an upload never waits for a node that is down.
    fn has_enough_copies(&self, digest: &Digest) -> bool {
        self.images.get(digest).is_some_and(|image| {
            let majority = self.nodes.len().max(image.members.into()) / 2 + 1;
            self.sources(image).count() >= SCHED_IMAGE_COPIES.min(majority)
        })
    }

    pub(super) fn put_image(
        &mut self,
        name: Name,
        digest: Digest,
        size_bytes: u32,
        members: u16,
        code_bytes: u32,
    ) -> Outcome {
        if !is_valid_size(size_bytes) {
            let problem = format!("an image has 1 to {WASM_MODULE_MAX_BYTES} bytes");
            return Err(Refusal::new(RefusalKind::Invalid, "", &problem));
        }
        let known = self.images.get(&digest);
        let before = self.image_names.get(&name).copied();
        let is_same_size = known.is_none_or(|image| image.size_bytes == size_bytes);
        Refusal::conflict_unless(is_same_size, "the image with this digest has another size")?;
        let max = self.capacities.images;
        let count = self.images.len() + usize::from(known.is_none());
        let displaced = if count > max { self.spare_images().next() } else { None };
        check_room(count - usize::from(displaced.is_some()), max, "images")?;
        check_room(self.image_names.len() + usize::from(before.is_none()), max, "names of images")?;
        let accepted = ImageName { current: Some(digest), upload: None };
        // Another version may translate it to another size, but replicas keep what they were placed with.
        let code_bytes = known.filter(|it| it.users > 0).map_or(code_bytes, |it| it.code_bytes);
        if before == Some(accepted) && known.is_some_and(|it| it.code_bytes == code_bytes) {
            return Ok(Effect::Unchanged);
        }
        if let Some(displaced) = displaced {
            self.collect(&displaced);
        }
        let since = self.index;
        let holders = LiteMap::new();
        let image =
            Image { size_bytes, code_bytes, is_accepted: false, holders, users: 0, since, members };
        let image = self.images.entry(digest).or_insert(image);
        image.members = members;
        image.code_bytes = code_bytes;
        let timeout_ms =
            SCHED_UPLOAD_TIMEOUT_MS + transfer_ms(size_bytes.saturating_sub(SMALL_IMAGE_MAX_BYTES));
        let current = before.and_then(|entry| entry.current);
        let upload =
            (current != Some(digest)).then_some((digest, self.clock_ms.saturating_add(timeout_ms)));
        self.image_names.insert(name.clone(), ImageName { current, upload });
        self.accept_uploads();
        Ok(match (self.upload(name.as_str(), digest), current) {
            (Upload::Accepted, None) => Effect::Created,
            (Upload::Accepted, Some(_)) => Effect::Updated,
            _ => Effect::Copying,
        })
    }

    pub(super) fn accept_uploads(&mut self) {
        let mut names = core::mem::take(&mut self.image_names);
        for (_, entry) in names.iter_mut() {
            if let Some((digest, _)) = entry.upload
                && self.has_enough_copies(&digest)
                && let Some(image) = self.images.get_mut(&digest)
            {
                image.is_accepted = true;
                *entry = ImageName { current: Some(digest), upload: None };
            }
        }
        self.image_names = names;
    }

    /// An image that is newer than `view` was collected and put again, and the node may have deleted it.
    pub(super) fn note_holdings(&mut self, node: NodeKey, view: LogIndex, held: &[(Digest, bool)]) {
        for (digest, is_held) in held {
            if let Some(image) = self.images.get_mut(digest).filter(|image| image.since <= view) {
                image.set_holding(digest, node, is_held.then_some(Holding::Held), &mut self.room);
            }
        }
        if !held.is_empty() {
            self.accept_uploads();
        }
    }

    /// Whether a node is live, is not being drained, and has the disk space for a copy of an image.
    pub(crate) fn may_copy(&self, digest: &Digest, node: NodeKey) -> bool {
        self.room.host(node).zip(self.images.get(digest)).is_some_and(|(host, image)| {
            let needed = host.further_bytes(digest, image.size_bytes);
            host.is_open() && needed <= self.room.free(host).amounts[STORAGE]
        })
    }

    pub(super) fn request_copy(&mut self, digest: &Digest, node: NodeKey) -> Option<()> {
        self.may_copy(digest, node).then_some(())?;
        let image = self.images.get_mut(digest)?;
        let holding = image.holders.get(&node).copied().or(Some(Holding::Requested));
        image.set_holding(digest, node, holding, &mut self.room);
        Some(())
    }

    pub(super) fn abandon_upload(&mut self, name: &Name) -> Option<()> {
        let entry = self.image_names.get_mut(name)?;
        entry.upload.take_if(|(_, deadline_ms)| *deadline_ms <= self.clock_ms)?;
        if entry.current.is_none() {
            self.image_names.remove(name);
        }
        Some(())
    }

    pub(super) fn collect(&mut self, digest: &Digest) -> Option<()> {
        self.is_unused(digest).then_some(())?;
        let mut image = self.images.remove(digest)?;
        while let Some((&node, _)) = image.holders.last() {
            image.set_holding(digest, node, None, &mut self.room);
        }
        Some(())
    }
}

pub(super) fn is_valid_size(size_bytes: u32) -> bool {
    (1..=WASM_MODULE_MAX_BYTES).contains(&(size_bytes as usize))
}

/// The time that a slow node may take to fetch and translate so much of an image: 4 s for each whole MiB.
pub(crate) fn transfer_ms(size_bytes: u32) -> u64 {
    u64::from(size_bytes >> 20) * 4_000
}
