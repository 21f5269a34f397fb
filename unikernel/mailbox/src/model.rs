//! Runs the mailbox in every order that the memory model allows, with [loom](https://docs.rs/loom).

use loom::sync::Arc;
pub(crate) use loom::sync::atomic::{AtomicBool, fence};
use loom::sync::mpsc;

use super::{Mailbox, Receiver};

/// A lock for which nobody may have to wait.
#[derive(Debug)]
pub(crate) struct Mutex<T>(loom::sync::Mutex<T>);

impl<T> Mutex<T> {
    pub(crate) fn new(value: T) -> Mutex<T> {
        Mutex(loom::sync::Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> loom::sync::MutexGuard<'_, T> {
        let guard = self.0.try_lock().expect("the lock is always free");
        // The host may suspend a processor here.
        loom::thread::yield_now();
        guard
    }
}

/// A channel stands for the interrupt, which also stays pending.
fn send(mailbox: &Mailbox<u8>, interrupt: &mpsc::Sender<()>, value: u8) {
    if mailbox.put(value) == Receiver::Asleep {
        interrupt.send(()).expect("the receiver lives");
    }
}

/// If a wake-up is lost, loom reports a deadlock.
fn receive(mailbox: &Mailbox<u8>, interrupt: &mpsc::Receiver<()>) -> u8 {
    loop {
        if let Some(value) = mailbox.take() {
            return value;
        }
        if !mailbox.arm() {
            interrupt.recv().expect("the sender lives");
        }
        mailbox.disarm();
    }
}

#[test]
fn no_order_loses_a_value_or_a_wake_up_or_makes_a_processor_wait() {
    const ROUNDS: u8 = 2;
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(3);
    model.check(|| {
        let (there, back) = (Arc::new(Mailbox::default()), Arc::new(Mailbox::default()));
        let ((wake_worker, worker), (wake_first, first)) = (mpsc::channel(), mpsc::channel());
        let (jobs, results) = (there.clone(), back.clone());
        let thread = loom::thread::spawn(move || {
            (0..ROUNDS).for_each(|_| send(&results, &wake_first, receive(&jobs, &worker) + 1));
            worker
        });
        for round in 0..ROUNDS {
            send(&there, &wake_worker, round);
            assert_eq!(receive(&back, &first), round + 1);
        }
        drop(thread.join());
    });
}
