//! Transmit scheduling: eight strict priority classes between the stack and the ring, with optional shaping.
//!
//! A frame of class 0 is sent before any of class 1, and so on: a heartbeat does not wait behind a snapshot.
//! A high class can starve the others, so starvation is counted, and shaping the higher classes prevents it.

mod bucket;
#[cfg(test)]
mod tests;

use alloc::collections::VecDeque;
use core::array;

use self::bucket::Bucket;
pub use self::bucket::Shape;
use crate::limits::{CLASS_FRAMES, CLASS_FRAMES_MAX, CLASSES, STARVED_AFTER_NS};
use crate::packet::NetworkPacket;

/// A traffic class: 0 has the highest priority.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Class(u8);

impl Class {
    /// The highest priority, for messages that keep the cluster alive: heartbeats, votes.
    pub const FIRST: Class = Class(0);
    /// The lowest priority, for bulk transfers.
    pub const LAST: Class = Class(CLASSES as u8 - 1);

    /// All classes, the highest priority first.
    pub fn all() -> impl Iterator<Item = Class> {
        (0..CLASSES as u8).map(Class)
    }

    /// The class with this number, or `None` if there is none.
    pub const fn new(number: u8) -> Option<Class> {
        if (number as usize) < CLASSES { Some(Class(number)) } else { None }
    }

    /// The number of the class.
    pub const fn number(self) -> u8 {
        self.0
    }

    fn index(self) -> usize {
        usize::from(self.0)
    }
}

/// Configuration of a class.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClassConfig {
    /// Maximum number of queued packets, at most [`CLASS_FRAMES_MAX`]; further ones are rejected.
    pub frames_max: usize,
    /// The shape of the class, or `None` for no limit.
    pub shape: Option<Shape>,
}

impl Default for ClassConfig {
    fn default() -> ClassConfig {
        ClassConfig { frames_max: CLASS_FRAMES, shape: None }
    }
}

/// Why a packet was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RejectionCause {
    /// The queue of its class is full.
    QueueFull,
    /// It is longer than the burst size of its class, so it could never be sent.
    LongerThanBurst,
}

/// A rejected packet. Dropping this drops its frame.
#[derive(Debug)]
pub struct RejectedPacket {
    /// The packet.
    pub packet: NetworkPacket,
    /// The reason.
    pub cause: RejectionCause,
}

/// Counters of a class since the start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClassStatistics {
    /// Number of queued frames.
    pub waiting: usize,
    /// Transmitted frames.
    pub sent_frames: u64,
    /// Transmitted bytes.
    pub sent_bytes: u64,
    /// Frames rejected because the queue was full.
    pub refused_full: u64,
    /// Frames rejected because they were longer than the burst size.
    pub refused_long: u64,
    /// Frames that were delayed by the shape of the class and not by higher classes. Each frame is counted
    /// once.
    pub shaped: u64,
    /// Number of times that a frame which could have been sent had to wait for one of a higher class.
    pub passed_over: u64,
    /// Number of periods of at least [`STARVED_AFTER_NS`] in which that happened and no frame of this class
    /// was sent. Each is counted once, while it lasts.
    pub starved: u64,
    /// The longest time that a frame was queued before it was sent, in nanoseconds.
    pub longest_wait_ns: u64,
}

/// A period in which higher classes were served.
#[derive(Clone, Copy, Debug)]
struct Starvation {
    since_ns: u64,
    is_counted: bool,
}

#[derive(Debug)]
struct Queue {
    /// Its capacity is reserved at the start, so that it never allocates again.
    packets: VecDeque<NetworkPacket>,
    frames_max: usize,
    bucket: Option<Bucket>,
    /// Whether the first packet was already counted as delayed by the shape.
    is_shaped_counted: bool,
    starvation: Option<Starvation>,
    statistics: ClassStatistics,
}

/// The transmit queues of all classes.
#[derive(Debug)]
pub struct Classes {
    queues: [Queue; CLASSES],
    /// Bit I is set if frames of class I are queued.
    waiting: u8,
}

impl Classes {
    /// Creates empty queues with full buckets; `configs[I]` is for class I.
    ///
    /// # Panics
    /// If a queue limit is zero, or exceeds [`CLASS_FRAMES_MAX`].
    pub fn new(configs: [ClassConfig; CLASSES], now_ns: u64) -> Classes {
        Classes { queues: array::from_fn(|index| Queue::new(configs[index], now_ns)), waiting: 0 }
    }

    /// Queues a packet.
    ///
    /// # Errors
    /// The packet, if it is rejected; this is counted.
    pub fn enqueue(&mut self, packet: NetworkPacket) -> Result<(), RejectedPacket> {
        let class = packet.class;
        self.queues[class.index()].push(packet)?;
        self.waiting |= 1 << class.0;
        Ok(())
    }

    /// Number of queued packets of a class.
    pub fn waiting(&self, class: Class) -> usize {
        self.queues[class.index()].packets.len()
    }

    /// Sets or removes the shape of a class. Returns false, and changes nothing, if a queued packet is longer
    /// than the burst size: it could never be sent.
    #[must_use = "a shape may be refused"]
    pub fn set_shape(&mut self, class: Class, shape: Option<Shape>, now_ns: u64) -> bool {
        let queue = &mut self.queues[class.index()];
        let burst_bytes = shape.map_or(u64::MAX, |shape| shape.burst_bytes());
        let fits = queue.packets.iter().all(|packet| packet.frame.len() as u64 <= burst_bytes);
        if fits {
            queue.bucket = shape.map(|shape| Bucket::new(shape, now_ns));
        }
        fits
    }

    /// The shape of a class.
    pub fn shape(&self, class: Class) -> Option<Shape> {
        self.queues[class.index()].bucket.map(|bucket| bucket.shape())
    }

    /// The next packet to send: the first one of the highest class that may send.
    #[inline]
    pub fn dequeue(&mut self, now_ns: u64) -> Option<NetworkPacket> {
        if self.waiting == 0 { None } else { self.dequeue_waiting(now_ns) }
    }

    fn dequeue_waiting(&mut self, now_ns: u64) -> Option<NetworkPacket> {
        let mut rest = self.waiting;
        while rest != 0 {
            let index = rest.trailing_zeros() as usize;
            rest &= rest - 1;
            if !self.queues[index].may_send(now_ns) {
                self.queues[index].be_shaped();
                continue;
            }
            let packet = self.queues[index].pop(now_ns);
            if self.queues[index].packets.is_empty() {
                self.waiting &= !(1 << index);
            }
            self.pass_over(rest, now_ns);
            return Some(packet);
        }
        None
    }

    /// When [`Classes::dequeue`] returns a packet, in nanoseconds: in the past if there is one now, and
    /// `None` if all queues are empty.
    #[inline(always)]
    pub fn poll_timeout(&self) -> Option<u64> {
        if self.waiting == 0 {
            return None;
        }
        self.queues.iter().filter_map(Queue::ready_at).min()
    }

    /// Total number of queued frames.
    pub fn len(&self) -> usize {
        self.queues.iter().map(|queue| queue.packets.len()).sum()
    }

    /// Whether all queues are empty.
    pub fn is_empty(&self) -> bool {
        self.waiting == 0
    }

    /// The counters of a class.
    pub fn statistics(&self, class: Class) -> ClassStatistics {
        let queue = &self.queues[class.index()];
        ClassStatistics { waiting: queue.packets.len(), ..queue.statistics }
    }

    /// Records that a frame was sent before those of the classes in `lower`.
    fn pass_over(&mut self, mut lower: u8, now_ns: u64) {
        while lower != 0 {
            let queue = &mut self.queues[lower.trailing_zeros() as usize];
            lower &= lower - 1;
            // A class that is delayed by its own shape is not delayed by others.
            if queue.may_send(now_ns) {
                queue.be_passed_over(now_ns);
            }
        }
    }
}

impl Queue {
    fn new(config: ClassConfig, now_ns: u64) -> Queue {
        let is_bounded = (1..=CLASS_FRAMES_MAX).contains(&config.frames_max);
        assert!(is_bounded, "frames_max must be 1 to CLASS_FRAMES_MAX");
        Queue {
            packets: VecDeque::with_capacity(config.frames_max),
            frames_max: config.frames_max,
            bucket: config.shape.map(|shape| Bucket::new(shape, now_ns)),
            is_shaped_counted: false,
            starvation: None,
            statistics: ClassStatistics::default(),
        }
    }

    fn push(&mut self, packet: NetworkPacket) -> Result<(), RejectedPacket> {
        let burst_bytes = self.bucket.map_or(u64::MAX, |bucket| bucket.shape().burst_bytes());
        if packet.frame.len() as u64 > burst_bytes {
            self.statistics.refused_long += 1;
            return Err(RejectedPacket { packet, cause: RejectionCause::LongerThanBurst });
        }
        if self.packets.len() == self.frames_max {
            self.statistics.refused_full += 1;
            return Err(RejectedPacket { packet, cause: RejectionCause::QueueFull });
        }
        self.packets.push_back(packet);
        Ok(())
    }

    /// Whether there is a frame, and the shape allows it.
    fn may_send(&mut self, now_ns: u64) -> bool {
        let Some(first) = self.packets.front() else { return false };
        let Some(bucket) = &mut self.bucket else { return true };
        bucket.refill(now_ns);
        bucket.affords(first.frame.len())
    }

    /// Takes the first frame, which must be allowed to leave.
    fn pop(&mut self, now_ns: u64) -> NetworkPacket {
        let packet = self.packets.pop_front().expect("the queue is not empty");
        let bytes = packet.frame.len();
        if let Some(bucket) = &mut self.bucket {
            bucket.pay(bytes);
        }
        self.is_shaped_counted = false;
        self.starvation = None;
        let statistics = &mut self.statistics;
        statistics.sent_frames += 1;
        statistics.sent_bytes += bytes as u64;
        let waited_ns = now_ns.saturating_sub(packet.since_ns);
        statistics.longest_wait_ns = statistics.longest_wait_ns.max(waited_ns);
        packet
    }

    fn be_shaped(&mut self) {
        self.statistics.shaped += u64::from(!self.is_shaped_counted);
        self.is_shaped_counted = true;
    }

    fn be_passed_over(&mut self, now_ns: u64) {
        self.statistics.passed_over += 1;
        let starvation =
            self.starvation.get_or_insert(Starvation { since_ns: now_ns, is_counted: false });
        if !starvation.is_counted && now_ns.saturating_sub(starvation.since_ns) >= STARVED_AFTER_NS
        {
            starvation.is_counted = true;
            self.statistics.starved += 1;
        }
    }

    fn ready_at(&self) -> Option<u64> {
        let first = self.packets.front()?;
        let bucket_ready = |bucket: &Bucket| bucket.ready_at(first.frame.len());
        Some(self.bucket.as_ref().map_or(first.since_ns, bucket_ready))
    }
}
