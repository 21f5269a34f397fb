//! The calls of all clients, and the order in which they get their turns.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use acl::Caller;
use base::{IdMap, Instant};
use etcdapi::Method;
use grpc::CallId;
use kv::service::ClientId;

use super::task::Task;
use super::turn::{CallState, STEP_BYTES};

/// A call that is in progress.
pub(super) struct Call {
    pub(super) state: CallState,
    pub(super) task: Task,
    /// `None` once the call is over for its client.
    pub(super) client: Option<ClientId>,
    /// Whether the request has the metadata `hasleader`.
    pub(super) needs_leader: bool,
    /// When the call has begun; `None` once its end has been counted.
    pub(super) began: Option<Instant>,
    /// The memory that the client is charged for the call.
    pub(super) bytes: usize,
    /// The revision after which the call still has to read the history; see [`Task::lag`].
    pub(super) lag: Option<u64>,
    /// Invariant: if this is set, the call's number is in [`Calls::ready`].
    is_ready: bool,
}

impl Call {
    /// The length of a long response that the call has, or expects from the log.
    pub(super) fn response_bytes(&self) -> usize {
        match self.task {
            Task::Write { reply_bytes: bytes @ STEP_BYTES.., .. } if self.state.has_written => {
                bytes
            }
            _ => self.state.outbox.bytes.capacity(),
        }
    }
}

/// All calls of a node, by their numbers.
#[derive(Default)]
pub(super) struct Calls {
    /// Invariant: has every call in progress, except the one whose turn it is.
    pub(super) all: IdMap<u64, Box<Call>>,
    /// How many calls have begun, which is also the number of the latest.
    pub(super) begun: u64,
    /// The calls that wait for a turn. Some may have ended, and a hurried one may be listed twice.
    ready: VecDeque<u64>,
    /// Invariant: has every call with a lag. It may also have some that have caught up.
    pub(super) lagging: Vec<u64>,
}

impl Calls {
    /// Adds a call that is ready for its first turn, and returns its number.
    pub(super) fn begin(
        &mut self,
        client: ClientId,
        id: CallId,
        method: Method,
        caller: Caller,
        needs_leader: bool,
        now: Instant,
    ) -> u64 {
        self.begun += 1;
        let number = self.begun;
        let call = Call {
            state: CallState::new(number, id, method, caller),
            task: Task::Receive,
            client: Some(client),
            needs_leader,
            began: Some(now),
            bytes: 0,
            lag: None,
            is_ready: true,
        };
        self.all.insert(number, Box::new(call));
        self.ready.push_back(number);
        number
    }

    /// Lets a call wait for a turn, and returns it unless it has ended.
    pub(super) fn wake(&mut self, number: u64) -> Option<&mut Call> {
        let call = self.all.get_mut(&number)?;
        if !core::mem::replace(&mut call.is_ready, true) {
            self.ready.push_back(number);
        }
        Some(call)
    }

    /// Gives a call the next turn.
    pub(super) fn hurry(&mut self, number: u64) {
        self.ready.push_front(number);
    }

    /// Wakes the calls for which `wakes` returns true.
    pub(super) fn wake_all(&mut self, wakes: fn(&mut Call) -> bool) {
        for (number, call) in self.all.iter_mut() {
            if wakes(call) && !core::mem::replace(&mut call.is_ready, true) {
                self.ready.push_back(*number);
            }
        }
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Takes out the next call for its turn.
    pub(super) fn take_ready(&mut self) -> Option<Box<Call>> {
        loop {
            let number = self.ready.pop_front()?;
            if let Some(mut call) = self.all.remove(&number) {
                call.is_ready = false;
                return Some(call);
            }
        }
    }

    /// Notes that a call has to read the history after this revision.
    pub(super) fn note_lag(&mut self, number: u64, revision: u64) {
        let Some(call) = self.all.get_mut(&number) else { return };
        if call.lag.is_none() {
            self.lagging.push(number);
        }
        call.lag = Some(call.lag.map_or(revision, |lag| lag.min(revision)));
    }

    /// The oldest revision after which any call has to read the history.
    pub(super) fn lag(&mut self) -> Option<u64> {
        let mut oldest = None;
        self.lagging.retain(|number| {
            let lag = self.all.get(number).and_then(|call| call.lag);
            oldest = oldest.into_iter().chain(lag).min();
            lag.is_some()
        });
        oldest
    }
}
