//! The calls of all clients, and the order in which they get their turns.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use acl::Caller;
use base::IdMap;
use etcdapi::Method;
use grpc::CallId;
use kv::service::ClientId;

use super::task::Task;
use super::turn::{Basics, STEP_BYTES, Wait};

pub(super) struct Call {
    pub(super) basics: Basics,
    pub(super) task: Task,
    /// `None` once the call is over for its client.
    pub(super) client: Option<ClientId>,
    /// Whether it has the metadata `hasleader`.
    pub(super) needs_leader: bool,
    /// What its client is charged for it.
    pub(super) bytes: usize,
    /// See [`Task::lag`].
    pub(super) lag: Option<u64>,
    is_ready: bool,
}

impl Call {
    /// The length of a long response that it has, or expects from the log.
    pub(super) fn response_bytes(&self) -> usize {
        match self.task {
            Task::Write(_, bytes @ STEP_BYTES..) if self.basics.has_written => bytes,
            _ => self.basics.outbox.0.capacity(),
        }
    }
}

#[derive(Default)]
pub(super) struct Calls {
    pub(super) all: IdMap<u64, Box<Call>>,
    /// The number of the last one.
    pub(super) begun: u64,
    ready: VecDeque<u64>,
    /// Those that have a lag, and some that had one.
    pub(super) lagging: Vec<u64>,
}

impl Calls {
    pub(super) fn begin(
        &mut self,
        (client, id): (ClientId, CallId),
        method: Method,
        caller: Caller,
        needs_leader: bool,
    ) -> u64 {
        self.begun += 1;
        let (number, wait, task, client) = (self.begun, Wait::Nothing, Task::Receive, Some(client));
        let basics = Basics {
            number,
            id,
            method,
            caller,
            wait,
            has_written: false,
            is_parked: false,
            queued_bytes: 0,
            outbox: Default::default(),
        };
        let call = Call { basics, task, client, needs_leader, bytes: 0, lag: None, is_ready: true };
        self.all.insert(number, Box::new(call));
        self.ready.push_back(number);
        number
    }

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

    /// Wakes those for which a function returns true.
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
        let mut call =
            core::iter::from_fn(|| self.ready.pop_front()).find_map(|it| self.all.remove(&it))?;
        call.is_ready = false;
        Some(call)
    }

    /// Notes that a call has to read the history after this revision.
    pub(super) fn note_lag(&mut self, number: u64, revision: u64) {
        let Some(call) = self.all.get_mut(&number) else { return };
        if call.lag.replace(call.lag.unwrap_or(revision).min(revision)).is_none() {
            self.lagging.push(number);
        }
    }

    /// The oldest such revision.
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
