//! One call of `poll_oneoff`: what may end a wait, and what has ended it.

use alloc::vec;
use alloc::vec::Vec;

use crate::keys;
use crate::memory::address;
use crate::system::{self, MONOTONIC};

/// The types of subscriptions.
const CLOCK: u64 = 0;
const READ: u64 = 1;
const WRITE: u64 = 2;

/// The flag of a clock's subscription.
const ABSOLUTE: u64 = 1;

/// What may end a wait.
#[derive(Default)]
pub struct Wait {
    /// The user data of each subscription is the descriptor.
    subscriptions: Vec<[u64; 6]>,
    deadline: Option<u64>,
}

/// What has ended a wait.
pub struct Events(Vec<[u64; 4]>);

impl Wait {
    pub fn readable(&mut self, fd: u32) {
        self.subscriptions.push([fd.into(), READ, fd.into(), 0, 0, 0]);
    }

    pub fn writable(&mut self, fd: u32) {
        self.subscriptions.push([fd.into(), WRITE, fd.into(), 0, 0, 0]);
    }

    pub fn until(&mut self, time: u64) {
        self.deadline = Some(time.min(self.deadline.unwrap_or(time)));
    }

    /// Whether a time has come. The wait ends then.
    pub fn has_reached(&mut self, time: u64) -> bool {
        self.until(time);
        system::now() >= time
    }

    pub fn includes(&self, fd: u32) -> bool {
        self.subscriptions.iter().any(|it| it[0] == fd.into())
    }

    pub fn sleep(mut self) -> Events {
        keys::settle();
        if let Some(deadline) = self.deadline {
            self.subscriptions.push([u64::MAX, CLOCK, MONOTONIC.into(), deadline, 0, ABSOLUTE]);
        }
        let mut events = vec![[0; 4]; self.subscriptions.len()];
        let from = address(self.subscriptions.as_ptr());
        let to = address(events.as_mut_ptr());
        let Ok(count) = system::poll_oneoff(from, to, events.len()) else {
            panic!("the component waits for nothing, or for too many streams")
        };
        events.truncate(count);
        Events(events)
    }
}

impl Events {
    /// Whether the peer has hung up, if the descriptor has an event.
    pub fn of(&self, fd: u32) -> Option<bool> {
        self.0.iter().find(|it| it[0] == fd.into()).map(|it| it[3] & 1 != 0)
    }
}
