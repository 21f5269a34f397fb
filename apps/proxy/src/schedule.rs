//! Which connections and exchanges have work to do, now or later.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use base::Instant;

/// A deadline that never comes.
pub(crate) const NEVER: Instant = Instant::from_nanos(u64::MAX);

/// A connection or an exchange, by its number. Waking a task without a reason is harmless, so numbers can be
/// reused while they are in the schedule.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Task {
    Connection(u32),
    Exchange(u32),
}

#[derive(Clone, Copy)]
struct Slot {
    timer: Instant,
    is_queued: bool,
}

/// A queue of tasks that take turns, and at most one timer for each.
///
/// Timers are lazy: they only ever move to an earlier time, and a task that is woken too early sets its
/// timer again. So a stream of quick requests does not touch the tree.
#[derive(Default)]
pub(crate) struct Schedule {
    queue: VecDeque<Task>,
    timers: BTreeSet<(Instant, Task)>,
    slots: Vec<Slot>,
}

impl Schedule {
    fn slot(&mut self, task: Task) -> &mut Slot {
        let index = match task {
            Task::Connection(index) => 2 * index as usize,
            Task::Exchange(index) => 2 * index as usize + 1,
        };
        if index >= self.slots.len() {
            self.add_slots(index + 1);
        }
        &mut self.slots[index]
    }

    #[cold]
    fn add_slots(&mut self, total: usize) {
        self.slots.resize(total, Slot { timer: NEVER, is_queued: false });
    }

    #[inline]
    pub(crate) fn wake(&mut self, task: Task) {
        if !core::mem::replace(&mut self.slot(task).is_queued, true) {
            self.queue.push_back(task);
        }
    }

    /// Wakes the task at `deadline`, or earlier.
    pub(crate) fn wake_by(&mut self, task: Task, deadline: Instant) {
        let slot = self.slot(task);
        if deadline < slot.timer {
            let later = core::mem::replace(&mut slot.timer, deadline);
            self.timers.remove(&(later, task));
            self.timers.insert((deadline, task));
        }
    }

    /// Wakes up to `limit` tasks whose timers are due.
    pub(crate) fn wake_due(&mut self, now: Instant, limit: usize) {
        for _ in 0..limit {
            let Some(&(deadline, task)) =
                self.timers.first().filter(|(deadline, _)| *deadline <= now)
            else {
                return;
            };
            self.timers.remove(&(deadline, task));
            self.slot(task).timer = NEVER;
            self.wake(task);
        }
    }

    pub(crate) fn pop(&mut self) -> Option<Task> {
        let task = self.queue.pop_front()?;
        self.slot(task).is_queued = false;
        Some(task)
    }

    pub(crate) fn has_work(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.timers.first().map(|(deadline, _)| *deadline)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.queue.capacity() * size_of::<Task>()
            + self.slots.capacity() * size_of::<Slot>()
            + self.timers.len() * 2 * size_of::<(Instant, Task)>()
    }
}
