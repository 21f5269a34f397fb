//! The driver side of a split ring (Virtio 1.3, section 2.7).

use core::cell::Cell;
use core::fmt;
use core::mem::ManuallyDrop;

use pool::Region;

use super::ring::Ring;
use super::slots::Slots;
use super::{
    Completion, QueueError, RingAddresses, RingLayout, Segment, Suppression, notification_wanted,
};
use crate::memory::full_fence;

/// A split virtqueue whose chains are owned by tokens of type `T`.
///
/// While the device may use it ("attached"), dropping it leaks the ring and the tokens, because the device
/// could still write to them. [`SplitQueue::detach`] ends this state.
pub struct SplitQueue<T> {
    ring: ManuallyDrop<Ring>,
    slots: ManuallyDrop<Slots<T>>,
    suppression: Suppression,
    attached: bool,
    /// The driver's index with all added chains, and the published one.
    offered: u16,
    published: u16,
    /// Number of processed completions, and of published ones when the device's index was last read.
    taken: u16,
    announced: u16,
    fault: Option<QueueError>,
}

impl<T> SplitQueue<T> {
    /// Creates an empty ring with this `layout` in `region`, with disabled interrupts.
    ///
    /// # Panics
    /// If the region is smaller than the layout.
    pub fn new(region: Region, layout: RingLayout, suppression: Suppression) -> SplitQueue<T> {
        let queue = SplitQueue {
            ring: ManuallyDrop::new(Ring::new(region, layout)),
            slots: ManuallyDrop::new(Slots::new(layout.size())),
            suppression,
            attached: false,
            offered: 0,
            published: 0,
            taken: 0,
            announced: 0,
            fault: None,
        };
        queue.disarm();
        queue
    }

    /// Number of descriptors.
    #[inline]
    pub fn size(&self) -> u16 {
        self.ring.layout().size()
    }

    /// Number of free descriptors.
    #[inline]
    pub fn free(&self) -> u16 {
        self.slots.free()
    }

    /// Number of pending chains.
    #[inline]
    pub fn outstanding(&self) -> u16 {
        self.slots.chains()
    }

    /// The addresses of the ring. From now on the device may use it.
    pub fn attach(&mut self) -> RingAddresses {
        self.attached = true;
        let layout = self.ring.layout();
        RingAddresses {
            descriptors: self.ring.device_address(layout.descriptor(0)),
            driver: self.ring.device_address(layout.driver_flags()),
            device: self.ring.device_address(layout.device_flags()),
        }
    }

    /// Recovers all chains from the device, and resets the ring to its initial state.
    ///
    /// # Safety
    /// The device has confirmed a reset, and uses neither the ring nor the chains any more.
    pub unsafe fn detach(&mut self, give_back: impl FnMut(T)) {
        self.slots.clear(give_back);
        self.ring.clear();
        self.attached = false;
        (self.offered, self.published, self.taken, self.announced) = (0, 0, 0, 0);
        self.fault = None;
        self.disarm();
    }

    /// The tokens of all pending chains.
    pub fn tokens(&self) -> impl Iterator<Item = &T> {
        self.slots.tokens()
    }

    /// Adds a chain, which the device does not see before [`SplitQueue::publish`]. Returns the token if there
    /// are not enough free descriptors, or the device has violated the protocol.
    ///
    /// # Panics
    /// If there are no segments, or a readable one follows a writable one.
    ///
    /// # Safety
    /// The segments are in memory that the token owns, or that outlives the queue, and nobody uses that
    /// memory while the queue has the token.
    #[inline]
    pub unsafe fn add(&mut self, segments: &[Segment], token: T) -> Result<(), T> {
        if self.fault.is_some() {
            return Err(token);
        }
        let ring = &*self.ring;
        let head = self.slots.hold(segments, token, |index, segment, next| {
            ring.write_descriptor(index, segment, next);
        })?;
        ring.offer(self.offered, head);
        self.offered = self.offered.wrapping_add(1);
        Ok(())
    }

    /// Adds chains of one segment each, while there are free descriptors: like [`SplitQueue::add`] for each,
    /// in fewer instructions. Returns their number, which is zero if the device has violated the protocol.
    ///
    /// # Safety
    /// See [`SplitQueue::add`], for each chain.
    #[inline]
    pub unsafe fn add_burst(&mut self, chains: impl Iterator<Item = (Segment, T)>) -> u16 {
        if self.fault.is_some() {
            return 0;
        }
        let (ring, mut position) = (&*self.ring, self.offered);
        let added = self.slots.hold_burst(chains, |index, segment| {
            ring.write_descriptor(index, segment, None);
            ring.offer(position, index);
            position = position.wrapping_add(1);
        });
        self.offered = position;
        added
    }

    /// Publishes all chains added since the last call. Returns true if the device needs a notification.
    #[must_use = "a device that is not notified may never look"]
    #[inline]
    pub fn publish(&mut self) -> bool {
        let (old, new) = (self.published, self.offered);
        if old == new {
            return false;
        }
        self.ring.publish(new);
        self.published = new;
        match self.suppression {
            Suppression::EventIndex => notification_wanted(self.ring.device_event(), new, old),
            Suppression::Flags => !self.ring.device_declines(),
        }
    }

    /// Whether there are unprocessed completions.
    #[inline]
    pub fn has_completions(&self) -> bool {
        self.announced != self.taken || self.ring.device_index() != self.taken
    }

    /// The next completed chain, if any.
    ///
    /// # Errors
    /// If the device violates the protocol. The error is permanent, and all tokens stay in the queue.
    #[inline]
    pub fn pop(&mut self) -> Result<Option<Completion<T>>, QueueError> {
        if let Some(fault) = self.fault {
            return Err(fault);
        }
        let completion = self.next_completion();
        self.fault = completion.as_ref().err().copied();
        completion
    }

    #[inline]
    fn next_completion(&mut self) -> Result<Option<Completion<T>>, QueueError> {
        if self.look()? == 0 {
            return Ok(None);
        }
        let (head, written) = self.ring.device_entry(self.taken);
        let (completion, _) = self.slots.release(head, written, u16::MAX)?;
        self.taken = self.taken.wrapping_add(1);
        Ok(Some(completion))
    }

    /// Reads the device's index if all known completions were processed. Returns the number of unprocessed
    /// ones.
    #[inline]
    fn look(&mut self) -> Result<u16, QueueError> {
        if self.announced == self.taken {
            let announced = self.ring.device_index();
            if announced.wrapping_sub(self.taken) > self.slots.chains() {
                return Err(QueueError::IndexJump);
            }
            self.announced = announced;
        }
        Ok(self.announced.wrapping_sub(self.taken))
    }

    /// Passes completed chains to `take`, which returns whether a chain counts, until `max` have counted or
    /// there are no more: like [`SplitQueue::pop`] for each, in fewer instructions.
    ///
    /// # Errors
    /// See [`SplitQueue::pop`]. Chains that were completed before the violation are passed to `take`.
    #[inline]
    pub fn pop_burst(
        &mut self,
        max: usize,
        mut take: impl FnMut(Completion<T>) -> bool,
    ) -> Result<(), QueueError> {
        self.fault.map_or(Ok(()), Err)?;
        let mut missing = max;
        let mut result = Ok(());
        while missing > 0 && result.is_ok() {
            result = match self.look() {
                Ok(0) => break,
                Ok(announced) => {
                    let count = missing.min(usize::from(announced)) as u16;
                    self.pop_announced(count, |it| missing -= usize::from(take(it)))
                }
                Err(error) => Err(error),
            };
        }
        self.fault = result.err();
        result
    }

    /// Processes the next `count` completions.
    #[inline]
    fn pop_announced(
        &mut self,
        count: u16,
        mut take: impl FnMut(Completion<T>),
    ) -> Result<(), QueueError> {
        let (ring, position) = (&*self.ring, Cell::new(self.taken));
        let end = self.taken.wrapping_add(count);
        let result = self.slots.release_burst(
            || {
                let (head, written) = ring.device_entry(position.get());
                (position.get() != end).then_some((head, written, u16::MAX))
            },
            |completion, _| {
                position.set(position.get().wrapping_add(1));
                take(completion);
            },
        );
        self.taken = position.get();
        result
    }

    /// Enables the interrupt for the next completion. Returns true if there is one already: then poll before
    /// sleeping.
    #[must_use = "a completion that is there already causes no interrupt"]
    pub fn arm(&mut self) -> bool {
        self.arm_after(0)
    }

    /// Like [`SplitQueue::arm`], but the device need not interrupt for the first `skipped` completions.
    #[must_use = "a completion that is there already causes no interrupt"]
    pub fn arm_after(&mut self, skipped: u16) -> bool {
        match self.suppression {
            Suppression::EventIndex => self.ring.set_driver_event(self.taken.wrapping_add(skipped)),
            Suppression::Flags => self.ring.set_driver_declines(false),
        }
        // The counterpart of `publish`: our event index is visible before we read the device's index.
        full_fence();
        self.has_completions()
    }

    /// Disables interrupts. One that is already in flight may still arrive; with event indices, so may one in
    /// 65,536.
    #[inline(always)]
    pub fn disarm(&self) {
        match self.suppression {
            // The index that was just passed is the last one to be reached again.
            Suppression::EventIndex => self.ring.set_driver_event(self.taken.wrapping_sub(1)),
            Suppression::Flags => self.ring.set_driver_declines(true),
        }
    }

    /// Checks the invariants that must hold between calls.
    ///
    /// # Panics
    /// If one is violated.
    pub fn check_invariants(&self) {
        self.slots.check_invariants();
        let pending = self.announced.wrapping_sub(self.taken);
        assert!(pending <= self.outstanding(), "no more completions than chains");
    }
}

impl<T> Drop for SplitQueue<T> {
    fn drop(&mut self) {
        if !self.attached {
            // SAFETY: neither is used again, and no device uses them: none was told of them, or it was
            // reset, as the caller of `detach` promised.
            unsafe {
                ManuallyDrop::drop(&mut self.slots);
                ManuallyDrop::drop(&mut self.ring);
            }
        }
    }
}

impl<T> fmt::Debug for SplitQueue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SplitQueue")
            .field("size", &self.size())
            .field("free", &self.free())
            .field("outstanding", &self.outstanding())
            .field("published", &self.published)
            .field("taken", &self.taken)
            .field("fault", &self.fault)
            .finish_non_exhaustive()
    }
}
