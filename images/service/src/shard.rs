//! What a [shard](crate::Shard) starts with, and its letters.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::any::Any;

use base::{Name, NodeId};
use telemetry::Probe;

/// What a shard gets when it starts.
#[derive(Debug)]
pub struct ShardStart {
    /// The node.
    pub id: NodeId,
    /// The node's region.
    pub region: Option<Name>,
    /// The node's zone.
    pub zone: Option<Name>,
    /// The memory for its buffers.
    pub buffer_bytes: usize,
    /// Opens spans with the node's sampling policy. They have to end on the first processor.
    pub probe: Probe,
    /// Seed of all randomness in the shard.
    pub seed: u64,
}

/// Limits how many values are on their way to another processor, without acknowledgements: each has a
/// [`Permit`], until its receiver drops that.
#[derive(Debug)]
pub struct Window {
    permits: Arc<()>,
    size: usize,
}

/// One place in a [`Window`].
#[derive(Debug)]
pub struct Permit(#[expect(dead_code, reason = "it is only counted")] Arc<()>);

impl Window {
    /// So many letters of a service may be on their way, in each direction.
    pub const LETTERS: usize = 4;

    /// A window with so many places.
    pub fn new(size: usize) -> Window {
        Window { permits: Arc::default(), size }
    }

    /// The number of free places. Nobody is told when it grows.
    pub fn room(&self) -> usize {
        self.size + 1 - Arc::strong_count(&self.permits)
    }

    /// Takes a place, if one is free.
    pub fn take(&self) -> Option<Permit> {
        (self.room() > 0).then(|| Permit(self.permits.clone()))
    }
}

/// A message between a service and one of its shards. Letters keep their order, and are never lost.
#[derive(Debug)]
pub struct Letter {
    content: Box<dyn Any + Send>,
    _permit: Permit,
}

impl Letter {
    /// The permit is from a window of [`Window::LETTERS`] places.
    pub fn new(content: impl Any + Send, permit: Permit) -> Letter {
        Letter { content: Box::new(content), _permit: permit }
    }

    /// Takes out the content.
    ///
    /// # Panics
    /// If that has another type.
    pub fn open<T: Any>(self) -> T {
        *self.content.downcast().expect("a service knows the type of its letters")
    }
}
