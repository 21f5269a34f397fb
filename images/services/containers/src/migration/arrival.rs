//! The target's side of a migration.

use alloc::boxed::Box;
use alloc::rc::Rc;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use base::codec::Writer;
use base::{Duration, Instant, NodeId};
use service::{Delivery, Effect};
use wasi::{Program, Restorer};
use wasm::CHUNK_BYTES;

use super::state::{self, State};
use super::{CHUNKS, LAST_STATE, PROGRESS, message};
use crate::limits::limits_of;
use crate::outbox::Outbox;
use crate::runs::Assignment;

/// It reports at least this often, so that the source knows that it is still there.
const REPORT_EVERY: Duration = Duration::from_millis(100);
/// The state may exceed the program's memory by this much, for its tunnels.
const STATE_EXCESS_MAX_BYTES: u64 = 1 << 20;

pub(super) struct Arrival {
    pub(super) assignment: Assignment,
    pub(super) from: NodeId,
    /// Until the state is complete.
    restorer: Option<Box<Restorer>>,
    pieces: Vec<u8>,
    state: Option<Box<State>>,
    /// The number of parts that it has taken.
    taken: u32,
    report_at: Instant,
}

impl Arrival {
    pub(super) fn new(
        assignment: Assignment,
        from: NodeId,
        program: Rc<Program>,
    ) -> Result<Arrival, String> {
        let limits = limits_of(&assignment.revision.template.resources);
        let restorer = Restorer::new(program, limits).map_err(|error| error.to_string())?;
        let (pieces, state, taken, report_at) = Default::default();
        Ok(Arrival {
            assignment,
            from,
            restorer: Some(Box::new(restorer)),
            pieces,
            state,
            taken,
            report_at,
        })
    }

    /// Takes the part of this kind and number, if it is the next. Returns whether it has completed the state.
    pub(super) fn handle_part(
        &mut self,
        (kind, number): (u8, u32),
        bytes: &[u8],
        now: Instant,
    ) -> Result<bool, String> {
        let Some(restorer) = self.restorer.as_mut().filter(|_| number == self.taken) else {
            return Ok(false);
        };
        self.taken = self.taken.wrapping_add(1);
        if kind == CHUNKS {
            for entry in bytes.chunks(4 + CHUNK_BYTES) {
                let (index, chunk) = entry.split_first_chunk().ok_or("a chunk is cut short")?;
                let chunk = chunk.try_into().map_err(|_| "a chunk is cut short")?;
                restorer
                    .put_chunk(u32::from_le_bytes(*index), chunk)
                    .map_err(|it| it.to_string())?;
            }
            return Ok(false);
        }
        let max_bytes =
            self.assignment.revision.template.resources.memory_bytes + STATE_EXCESS_MAX_BYTES;
        if (self.pieces.len() + bytes.len()) as u64 > max_bytes
            || self.pieces.try_reserve(bytes.len()).is_err()
        {
            return Err("there is no memory for its state".into());
        }
        self.pieces.extend_from_slice(bytes);
        if let Some(restorer) = self.restorer.take_if(|_| kind == LAST_STATE) {
            self.state =
                Some(Box::new(state::load(*restorer, &core::mem::take(&mut self.pieces), now)?));
        }
        Ok(self.state.is_some())
    }

    pub(super) fn poll_timeout(&self) -> Instant {
        self.report_at
    }

    /// Tells the source how far it is. The first report says that it is ready.
    pub(super) fn report(&mut self, outbox: &mut Outbox, now: Instant) {
        let mut content = message(PROGRESS, self.assignment.epoch, 0);
        Writer::new(&mut content).u32(self.taken);
        outbox.effects.push_back(Effect::Send(self.from, Delivery::Prompt, content.into()));
        self.report_at = now + REPORT_EVERY;
    }

    /// `None` if it is not complete.
    pub(super) fn into_state(self) -> Option<(Assignment, State)> {
        Some((self.assignment, *self.state?))
    }
}
