//! Waiting for clocks and descriptors.

use alloc::vec::Vec;

use base::limits::WASI_SUBSCRIPTIONS_MAX;

use super::environment::{MONOTONIC, MONOTONIC_START, REALTIME};
use super::{Arguments, Context, Halt, Outcome, SEARCH_FUEL};
use crate::descriptors::Target;
use crate::errno::{Errno, require};
use crate::{heap, rights};

const SUBSCRIPTION_BYTES: usize = 48;
const EVENT_BYTES: usize = 32;

/// The types of subscriptions and events.
const CLOCK: u8 = 0;
const READ: u8 = 1;
const WRITE: u8 = 2;

/// The flag of a clock's subscription.
const ABSOLUTE: u64 = 1;

/// The details of an event.
struct Ready {
    /// The number of bytes that can be read or written, or of connections that can be accepted.
    bytes: usize,
    has_hung_up: bool,
}

impl Ready {
    const HUNG_UP: Ready = Ready { bytes: 0, has_hung_up: true };

    const fn with(bytes: usize) -> Ready {
        Ready { bytes, has_hung_up: false }
    }
}

/// The state of a subscription; `EAGAIN` if there is no event yet.
type Readiness = Result<Ready, Errno>;

pub(super) fn poll_oneoff(
    context: &mut Context<'_>,
    [subscriptions, result, count, ..]: Arguments,
) -> Outcome<u64> {
    require((1..=WASI_SUBSCRIPTIONS_MAX as u64).contains(&count), Errno::Inval)?;
    context.check(result, count * EVENT_BYTES as u64)?;
    let subscriptions = context.read(subscriptions, count * SUBSCRIPTION_BYTES as u64)?;
    context.charge(count as usize * SEARCH_FUEL / 2);
    let mut events = Vec::new();
    for subscription in subscriptions.as_chunks::<8>().0.as_chunks::<6>().0 {
        let [user_data, tag, subject, timeout, _, flags] = subscription.map(u64::from_le_bytes);
        // The rest of these words is padding.
        let tag = tag as u8;
        let subject = u64::from(subject as u32);
        let readiness = match tag {
            CLOCK => context.poll_clock(subject, timeout, flags & ABSOLUTE != 0),
            READ | WRITE => context.poll_descriptor(subject, tag == READ),
            _ => return Err(Errno::Inval.into()),
        };
        let (errno, Ready { bytes, has_hung_up }) = match readiness {
            Ok(details) => (0, details),
            Err(Errno::Again) => continue,
            // As in POSIX, the next read or write reports it. The C library's `poll` would fail as a whole.
            Err(Errno::ConnReset | Errno::ConnRefused | Errno::Pipe) => (0, Ready::HUNG_UP),
            Err(errno) => (errno as u64, Ready::with(0)),
        };
        let event = [user_data, errno | u64::from(tag) << 16, bytes as u64, has_hung_up.into()];
        heap::push(&mut events, event.map(u64::to_le_bytes))?;
    }
    if events.is_empty() {
        return Err(Halt::Block);
    }
    context.write(result, events.as_flattened().as_flattened())?;
    Ok(events.len() as u64)
}

impl Context<'_> {
    fn poll_clock(&mut self, clock: u64, timeout: u64, is_absolute: bool) -> Readiness {
        let call = &mut self.task.call;
        let deadline = match (clock, is_absolute) {
            (REALTIME | MONOTONIC, false) => call.began.saturating_add(timeout),
            (REALTIME, true) => timeout.saturating_sub(self.system.clock.origin),
            (MONOTONIC, true) if timeout == u64::MAX => timeout,
            (MONOTONIC, true) => timeout.saturating_sub(MONOTONIC_START),
            _ => return Err(Errno::Inval),
        };
        call.deadline = call.deadline.min(deadline);
        require(deadline <= self.system.clock.monotonic, Errno::Again).map(|()| Ready::with(0))
    }

    fn poll_descriptor(&mut self, fd: u64, reads: bool) -> Readiness {
        let descriptor = self.system.descriptors.get(fd)?;
        let streams = &self.system.streams;
        require(descriptor.may(rights::POLL), Errno::NotCapable)?;
        match descriptor.target {
            Target::Listener(listener) => {
                require(reads, Errno::Again)?;
                let waiting = self.connections_at(listener);
                self.system.streams.note_waiting(listener);
                self.system.streams.note_poll(None);
                require(waiting > 0, Errno::Again).map(|()| Ready::with(waiting))
            }
            Target::Stream(id) if reads => {
                self.system.streams.note_poll(Some(id));
                let (bytes, has_ended) = self.system.streams.readable(id)?;
                Ok(Ready { bytes: self.allowance(bytes)?, has_hung_up: has_ended })
            }
            Target::Stream(id) => Ok(Ready::with(self.allowance(streams.writable(id)?)?)),
            Target::Nothing => Ok(Ready::HUNG_UP),
            _ => {
                let size = self.size(fd).ok().filter(|_| reads).unwrap_or(0);
                Ok(Ready::with(size.saturating_sub(descriptor.offset) as usize))
            }
        }
    }
}
