//! Published messages that wait for their subscribers, who share one copy of each.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use crate::resp::{self, Protocol, Reply, encode_length};

/// The memory of all messages that some subscriber has yet to read.
#[derive(Clone, Debug, Default)]
pub(super) struct PublishedMemory(Arc<AtomicUsize>);

impl PublishedMemory {
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// A message for the subscribers of one channel or pattern. It counts as memory until it is dropped.
#[derive(Debug)]
pub(super) struct Published {
    pattern: Option<Bytes>,
    channel: Bytes,
    pub(super) text: Bytes,
    memory: PublishedMemory,
}

impl Published {
    pub(super) fn new(
        pattern: Option<Bytes>,
        channel: Bytes,
        text: Bytes,
        memory: PublishedMemory,
    ) -> Arc<Published> {
        let message = Published { pattern, channel, text, memory };
        message.memory.0.fetch_add(message.size_bytes(), Ordering::Relaxed);
        Arc::new(message)
    }

    pub(super) fn size_bytes(&self) -> usize {
        let pattern_bytes = self.pattern.as_ref().map_or(0, Bytes::len);
        size_of::<Published>() + pattern_bytes + self.channel.len() + self.text.len()
    }

    /// Encodes everything that precedes the text.
    pub(super) fn encode_head(&self, protocol: Protocol, bytes: &mut Vec<u8>) {
        let (kind, parts) = if self.pattern.is_some() { ("pmessage", 4) } else { ("message", 3) };
        encode_length(if protocol == Protocol::Resp3 { '>' } else { '*' }, parts, bytes);
        resp::encode(&Reply::text(kind), protocol, bytes);
        for name in self.pattern.iter().chain([&self.channel]) {
            resp::encode(&Reply::Bulk(name.clone()), protocol, bytes);
        }
    }
}

impl Drop for Published {
    fn drop(&mut self) {
        self.memory.0.fetch_sub(self.size_bytes(), Ordering::Relaxed);
    }
}
