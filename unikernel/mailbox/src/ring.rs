//! Rings between all pairs of some processors. Each ring has one sender and one receiver, and keeps its
//! order.

use alloc::boxed::Box;
use alloc::vec::Vec;

use heapless::spsc::{Consumer, Producer, Queue};

use crate::{Bell, Receiver};

/// The number of values that a ring holds.
pub const CAPACITY: usize = 127;

/// Keeps a bell from sharing a cache line with that of another processor.
#[derive(Default)]
#[repr(align(128))]
struct Apart(Bell);

/// The ends of all rings that begin or end at one processor.
pub struct Ends<T: 'static> {
    number: usize,
    /// By the other processor, like `incoming`. The own place is empty.
    outgoing: Vec<Option<Producer<'static, T>>>,
    incoming: Vec<Option<Consumer<'static, T>>>,
    bells: &'static [Apart],
    /// A bit for each processor that has been sent something since its bell was last rung.
    unrung: u64,
}

/// Connects the processors with the numbers below `count`. The rings are never freed.
///
/// # Panics
/// If there are more than 64.
pub fn connect<T>(count: usize) -> Vec<Ends<T>> {
    assert!(count <= u64::BITS as usize, "too many processors");
    let bells = &*Vec::from_iter((0..count).map(|_| Apart::default())).leak();
    let mut all = Vec::from_iter((0..count).map(|number| Ends {
        number,
        outgoing: Vec::new(),
        incoming: Vec::new(),
        bells,
        unrung: 0,
    }));
    for from in 0..count {
        for to in 0..count {
            let ring = || Box::leak(Box::new(Queue::<T, { CAPACITY + 1 }>::new())).split();
            let (producer, consumer) = (from != to).then(ring).unzip();
            all[from].outgoing.push(producer);
            all[to].incoming.push(consumer);
        }
    }
    all
}

impl<T> Ends<T> {
    /// Leaves a value for a processor. [`Ends::wake`] must follow.
    ///
    /// # Panics
    /// If there is no such ring, or it is full.
    pub fn send(&mut self, to: usize, value: T) {
        let ring = self.outgoing[to].as_mut().expect("a processor sends nothing to itself");
        assert!(ring.enqueue(value).is_ok(), "the sender has exceeded the capacity of the ring");
        self.unrung |= 1 << to;
    }

    /// Calls `interrupt` for each sleeping processor that has been sent something since the last call.
    pub fn wake(&mut self, mut interrupt: impl FnMut(usize)) {
        while self.unrung != 0 {
            let processor = self.unrung.trailing_zeros() as usize;
            self.unrung &= self.unrung - 1;
            if self.bells[processor].0.ring() == Receiver::Asleep {
                interrupt(processor);
            }
        }
    }

    /// Passes at most `most` values of each ring to `take`, each with its sender. Returns their number.
    pub fn receive(&mut self, most: usize, mut take: impl FnMut(usize, T)) -> usize {
        let mut count = 0;
        for (from, ring) in self.incoming.iter_mut().enumerate() {
            for value in core::iter::from_fn(|| ring.as_mut()?.dequeue()).take(most) {
                take(from, value);
                count += 1;
            }
        }
        count
    }

    /// Whether there is anything to receive.
    pub fn has_input(&self) -> bool {
        self.incoming.iter().flatten().any(Consumer::ready)
    }

    /// Asks to be woken for the next value. Returns whether that is there already; otherwise the receiver may
    /// sleep.
    pub fn arm(&self) -> bool {
        self.bells[self.number].0.arm();
        self.has_input()
    }

    /// Undoes [`Ends::arm`].
    pub fn disarm(&self) {
        self.bells[self.number].0.disarm();
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    /// In each round, each thread sends a burst to both others, and waits for theirs. Channels stand for the
    /// interrupts.
    #[test]
    fn three_threads_keep_the_order_and_lose_no_wake_up() {
        const BURST: usize = CAPACITY / 2;
        let (interrupts, sleeps): (Vec<_>, Vec<_>) = (0..3).map(|_| mpsc::channel()).unzip();
        let work = |mut ends: Ends<usize>, sleep: mpsc::Receiver<()>| {
            let others = Vec::from_iter((0..3).filter(|it| *it != ends.number));
            let mut expected = [0; 3];
            for round in 0..2_000 {
                let numbers = round * BURST..(round + 1) * BURST;
                others.iter().for_each(|to| numbers.clone().for_each(|it| ends.send(*to, it)));
                ends.wake(|to| _ = interrupts[to].send(()));
                while others.iter().any(|from| expected[*from] < numbers.end) {
                    if !ends.arm() {
                        sleep.recv_timeout(Duration::from_secs(60)).expect("a wake-up was lost");
                    }
                    ends.disarm();
                    ends.receive(1 + round % BURST, |from, number| {
                        assert_eq!(number, expected[from]);
                        expected[from] += 1;
                    });
                }
            }
        };
        std::thread::scope(|scope| {
            for (ends, sleep) in connect(3).into_iter().zip(sleeps) {
                scope.spawn(|| work(ends, sleep));
            }
        });
    }
}
