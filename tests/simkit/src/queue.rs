//! The queue of future events.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use base::Instant;

/// Future events, sorted by time and then by the order of insertion.
#[derive(Debug)]
pub struct Queue<E> {
    entries: BinaryHeap<Entry<E>>,
    next_number: u64,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        Queue { entries: BinaryHeap::new(), next_number: 0 }
    }
}

impl<E> Queue<E> {
    /// Adds an event.
    pub fn push(&mut self, at: Instant, event: E) {
        self.entries.push(Entry { at, number: self.next_number, event });
        self.next_number += 1;
    }

    /// When the next event is due.
    pub fn next_due(&self) -> Option<Instant> {
        self.entries.peek().map(|entry| entry.at)
    }

    /// Removes the next event, if it is due by `end`.
    pub fn pop(&mut self, end: Instant) -> Option<(Instant, E)> {
        if self.next_due()? > end {
            return None;
        }
        self.entries.pop().map(|entry| (entry.at, entry.event))
    }

    /// Removes all events but these.
    pub fn retain(&mut self, keeps: impl Fn(&E) -> bool) {
        self.entries.retain(|entry| keeps(&entry.event));
    }
}

/// The earliest entry is the greatest, which a heap returns first.
#[derive(Debug)]
struct Entry<E> {
    at: Instant,
    number: u64,
    event: E,
}

impl<E> Ord for Entry<E> {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

impl<E> PartialOrd for Entry<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> PartialEq for Entry<E> {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl<E> Eq for Entry<E> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn due_events_are_sorted_by_time_and_then_by_insertion() {
        let mut queue = Queue::default();
        for (event, millis) in [5, 3, 5, 3, 6].into_iter().enumerate() {
            queue.push(Instant::from_millis(millis), event);
        }
        let due = std::iter::from_fn(|| queue.pop(Instant::from_millis(5)));
        assert_eq!(due.map(|(_, event)| event).collect::<Vec<_>>(), [1, 3, 0, 2]);
    }
}
