//! Passes values from one processor to another, singly or through a ring. Neither ever waits for the other.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

#[cfg(all(test, loom))]
mod model;
pub mod ring;

use core::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};
#[cfg(not(all(test, loom)))]
use core::sync::atomic::{AtomicBool, fence};

#[cfg(all(test, loom))]
use model::{AtomicBool, Mutex, fence};
#[cfg(not(all(test, loom)))]
use spin::Mutex;

/// Room for one value, with one sender and one receiver. Each mailbox has its own cache lines.
#[derive(Debug)]
#[repr(align(128))]
pub struct Mailbox<T> {
    /// Only the sender locks it while the mailbox is empty, and only the receiver while it is full. So the
    /// lock is always free, however long the other processor stands still.
    value: Mutex<Option<T>>,
    is_full: AtomicBool,
    bell: Bell,
}

/// Tells senders whether a receiver has to be woken. Each side writes and then reads what the other writes,
/// so at least one of them sees both.
#[derive(Debug, Default)]
pub struct Bell {
    is_armed: AtomicBool,
}

impl Bell {
    /// Called by a sender after it has left something.
    pub fn ring(&self) -> Receiver {
        fence(SeqCst);
        if self.is_armed.load(Relaxed) { Receiver::Asleep } else { Receiver::Awake }
    }

    /// Called by the receiver before it looks for the last time, and then sleeps.
    pub fn arm(&self) {
        self.is_armed.store(true, Relaxed);
        fence(SeqCst);
    }

    /// Undoes [`Bell::arm`].
    pub fn disarm(&self) {
        self.is_armed.store(false, Relaxed);
    }
}

/// What the sender has to do for the receiver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum Receiver {
    /// Nothing: the receiver will look before it sleeps.
    Awake,
    /// Wake the receiver, which sleeps or is about to.
    Asleep,
}

impl<T> Default for Mailbox<T> {
    fn default() -> Mailbox<T> {
        Mailbox { value: Mutex::new(None), is_full: false.into(), bell: Bell::default() }
    }
}

impl<T> Mailbox<T> {
    /// Leaves a value for the receiver.
    ///
    /// # Panics
    /// If the previous one has not been taken.
    pub fn put(&self, value: T) -> Receiver {
        assert!(!self.is_full(), "the previous value has not been taken");
        *self.value.lock() = Some(value);
        self.is_full.store(true, Release);
        self.bell.ring()
    }

    /// Whether there is a value to take.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.is_full.load(Acquire)
    }

    /// Takes the value, if there is one.
    pub fn take(&self) -> Option<T> {
        let value = self.is_full().then(|| self.value.lock().take())?;
        self.is_full.store(false, Release);
        value
    }

    /// Asks to be woken for the next value. Returns whether that is there already; otherwise the receiver may
    /// sleep.
    pub fn arm(&self) -> bool {
        self.bell.arm();
        self.is_full()
    }

    /// Undoes [`Mailbox::arm`].
    pub fn disarm(&self) {
        self.bell.disarm();
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_an_armed_receiver_is_woken() {
        let mailbox = Mailbox::default();
        assert_eq!((mailbox.take(), mailbox.put(1)), (None, Receiver::Awake));
        assert!(mailbox.arm());
        assert_eq!((mailbox.take(), mailbox.take()), (Some(1), None));
        assert_eq!((mailbox.put(2), mailbox.take()), (Receiver::Asleep, Some(2)));
        mailbox.disarm();
        assert_eq!(mailbox.put(3), Receiver::Awake);
    }

    /// A channel stands for the interrupt, which also stays pending.
    fn send<T>(mailbox: &Mailbox<T>, interrupt: &mpsc::Sender<()>, value: T) {
        if mailbox.put(value) == Receiver::Asleep {
            let _ = interrupt.send(());
        }
    }

    fn receive<T>(mailbox: &Mailbox<T>, interrupt: &mpsc::Receiver<()>, polls: usize) -> T {
        loop {
            if let Some(value) = (0..=polls).find_map(|_| mailbox.take()) {
                return value;
            }
            if !mailbox.arm() {
                interrupt.recv_timeout(Duration::from_secs(60)).expect("a wake-up was lost");
            }
            mailbox.disarm();
        }
    }

    #[test]
    fn two_threads_lose_no_value_and_no_wake_up() {
        const ROUNDS: usize = 20_000;
        let (there, back) = (&Mailbox::<Box<usize>>::default(), &Mailbox::default());
        let ((wake_worker, worker), (wake_first, first)) = (mpsc::channel(), mpsc::channel());
        std::thread::scope(|scope| {
            scope.spawn(move || {
                for round in 0..ROUNDS {
                    let value = receive(there, &worker, round % 61);
                    send(back, &wake_first, Box::new(*value + 1));
                }
            });
            for round in 0..ROUNDS {
                send(there, &wake_worker, Box::new(round));
                assert_eq!(*receive(back, &first, round % 67), round + 1);
            }
        });
    }
}
