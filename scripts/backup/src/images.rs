//! The partitions with the images of containers.

use anyhow::{Context, bail};
use blobs::{BLOCK_BYTES, Event, Store, blocks_for};
use crypto::Digest;
use pool::Pool;
use store::Partition;

use crate::device::{Device, execute};

/// What an empty partition can hold.
#[derive(Clone, Copy)]
pub(crate) struct Room {
    /// The number of images.
    pub(crate) slots: usize,
    /// The number of blocks of all images together.
    pub(crate) blocks: u64,
}

/// A store of blobs whose requests are carried out at once.
pub(crate) struct Images<'a> {
    device: &'a mut dyn Device,
    store: Store,
}

impl<'a> Images<'a> {
    pub(crate) fn open(device: &'a mut dyn Device, at: &[Partition]) -> anyhow::Result<Images<'a>> {
        let ranges = Vec::from_iter(at.iter().map(|it| it.first..it.end()));
        let store = Store::on(&ranges, Pool::on_heap(1, BLOCK_BYTES), 0);
        let mut images = Images { device, store };
        images.drive()?;
        Ok(images)
    }

    /// Carries out all requests, and returns the last event.
    fn drive(&mut self) -> anyhow::Result<Option<Event>> {
        while let Some(request) = self.store.poll_request() {
            self.store.handle_completion(execute(self.device, 0, request)?);
        }
        Ok(std::iter::from_fn(|| self.store.poll_event()).last())
    }

    /// The room of an empty partition.
    pub(crate) fn room(self) -> Room {
        let slots = self.store.free_entries();
        Room { slots, blocks: self.store.capacity_bytes() / BLOCK_BYTES as u64 }
    }

    /// The image with this digest, if there is an intact copy.
    pub(crate) fn read(&mut self, digest: Digest) -> anyhow::Result<Option<Vec<u8>>> {
        let Some(size) = self.store.size_bytes(&digest) else { return Ok(None) };
        let mut image = Vec::new();
        for block in 0..size.div_ceil(BLOCK_BYTES as u32) {
            self.store.read(&digest, block)?;
            let Some(Event::Read(_, Ok(bytes))) = self.drive()? else { return Ok(None) };
            image.extend_from_slice(&bytes);
        }
        Ok((Digest::of(&image) == digest).then_some(image))
    }

    /// Whether there are enough free blocks and entries for images of these sizes in bytes.
    pub(crate) fn has_room_for(&self, sizes: &[u64]) -> bool {
        let blocks = |bytes: &u64| blocks_for((*bytes).try_into().unwrap_or(u32::MAX)) as u64;
        sizes.iter().map(blocks).sum::<u64>() * BLOCK_BYTES as u64 <= self.store.free_bytes()
            && self.store.free_entries() >= sizes.len()
    }

    /// Removes all images but these.
    pub(crate) fn retain(&mut self, wanted: &[Digest]) -> anyhow::Result<()> {
        for digest in Vec::from_iter(self.store.digests().filter(|it| !wanted.contains(it))) {
            self.store.remove(&digest);
        }
        self.drive().map(drop)
    }

    /// Stores an image, and reads it back.
    pub(crate) fn write(&mut self, digest: Digest, image: &[u8]) -> anyhow::Result<()> {
        let id = self.store.begin()?;
        let mut rest = image;
        while !rest.is_empty() {
            rest = &rest[self.store.write(id, rest)?..];
            self.drive()?;
        }
        self.store.commit(id, digest)?;
        if let Some(Event::Written(_, Err(error))) = self.drive()? {
            bail!("image sha256:{digest}: {error}");
        }
        self.read(digest)?.map(drop).context("an image differs from what was written")
    }
}
