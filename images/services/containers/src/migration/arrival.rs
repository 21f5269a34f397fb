//! The target's side of a migration.

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::Writer;
use base::{Duration, Instant, NodeId};
use service::{Delivery, Effect};
use wasi::{Program, Restorer};

use super::state::{self, State};
use super::{CHUNK_ENTRY_BYTES, CHUNKS, LAST_STATE, PROGRESS, Part, message};
use crate::assignment::Assignment;
use crate::limits::limits_of;
use crate::outbox::Outbox;

/// The target reports at least this often, so that the source knows that it is still there.
const REPORT_EVERY: Duration = Duration::from_millis(100);
/// The state may exceed the program's memory by this much, for its tunnels.
const STATE_EXCESS_MAX_BYTES: u64 = 1 << 20;

/// A program that is being copied to this node.
pub(super) struct Arrival {
    pub(super) assignment: Assignment,
    pub(super) from: NodeId,
    /// Takes the chunks. `None` once the last part has arrived.
    restorer: Option<Box<Restorer>>,
    /// The pieces of the state so far.
    pieces: Vec<u8>,
    /// The program, once it is complete.
    state: Option<Box<State>>,
    /// The number of parts that the target has taken.
    taken: u32,
    report_at: Instant,
}

impl Arrival {
    pub(super) fn new(
        assignment: Assignment,
        from: NodeId,
        program: Arc<Program>,
    ) -> Result<Arrival, String> {
        let limits = limits_of(&assignment.revision.template);
        let restorer = Restorer::new(program, limits).map_err(|error| error.to_string())?;
        Ok(Arrival {
            assignment,
            from,
            restorer: Some(Box::new(restorer)),
            pieces: Vec::new(),
            state: None,
            taken: 0,
            report_at: Instant::ORIGIN,
        })
    }

    /// Takes a part, if it is the next. Returns whether it has completed the state.
    pub(super) fn handle_part(
        &mut self,
        Part { kind, number, bytes }: Part<'_>,
        now: Instant,
    ) -> Result<bool, String> {
        let Some(restorer) = self.restorer.as_mut().filter(|_| number == self.taken) else {
            return Ok(false);
        };
        self.taken = self.taken.wrapping_add(1);
        if kind == CHUNKS {
            for entry in bytes.chunks(CHUNK_ENTRY_BYTES) {
                let (index, chunk) = entry.split_first_chunk().ok_or("a chunk is cut short")?;
                let chunk = chunk.try_into().map_err(|_| "a chunk is cut short")?;
                restorer
                    .put_chunk(u32::from_le_bytes(*index), chunk)
                    .map_err(|it| it.to_string())?;
            }
            return Ok(false);
        }
        let max_bytes = self.assignment.memory_max_bytes() + STATE_EXCESS_MAX_BYTES;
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

    /// Tells the source how many parts have arrived. The first report says that the target is ready.
    pub(super) fn report(&mut self, outbox: &mut Outbox, now: Instant) {
        let mut content = message(PROGRESS, self.assignment.epoch, 0);
        Writer::new(&mut content).u32(self.taken);
        outbox.effects.push_back(Effect::Send(self.from, Delivery::Prompt, content.into()));
        self.report_at = now + REPORT_EVERY;
    }

    /// The program that has arrived; `None` if it is not complete.
    pub(super) fn into_state(self) -> Option<(Assignment, State)> {
        Some((self.assignment, *self.state?))
    }
}
