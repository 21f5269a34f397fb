//! All of a program that is not memory, and what its node keeps for it.
//!
//! ```text
//! state   the length of the process's record (u32) and the record, how much of its output was logged (u64),
//!         the log, the health check, the program ends, the log's stamps (from cluster version 11 on)
//! ```

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use base::Instant;
use base::codec::{DecodeError, Reader, Writer};
use wasi::{Process, Restorer};

use crate::checks::Check;
use crate::logs::{Log, Logs};
use crate::runs::RunningReplica;
use crate::tunnels::{MovedEnds, ProgramEnds};

/// A program that has arrived, and has not run here yet.
pub(super) struct State {
    pub(super) process: Process,
    pub(super) logged: u64,
    pub(super) log: Log,
    pub(super) check: Check,
    pub(super) program_ends: MovedEnds,
}

/// Encodes the state of a paused program; `None` if the allocator has no room.
pub(super) fn save(
    run: &mut RunningReplica,
    logs: &Logs,
    program_ends: &ProgramEnds,
    has_stamps: bool,
    now: Instant,
) -> Option<Vec<u8>> {
    let record = run.process.save_state(now).ok()?;
    let mut state = Vec::new();
    let writer = &mut Writer::new(&mut state);
    writer.length_prefixed(&record).u64(run.logged);
    let empty = Log::default();
    let log = logs.get(run.assignment.origin).unwrap_or(&empty);
    log.save(writer);
    run.check.save(writer, run.paused_at.unwrap_or(now));
    program_ends.save(run.assignment.epoch, writer, now);
    if has_stamps {
        log.save_stamps(writer);
    }
    Some(state)
}

/// The inverse of [`save`], for a restorer that has all chunks.
pub(super) fn load(restorer: Restorer, state: &[u8], now: Instant) -> Result<State, String> {
    let malformed = |DecodeError| "its state is malformed";
    let mut reader = Reader::new(state);
    let record = reader.length_prefixed(state.len()).map_err(malformed)?;
    let process = restorer.finish(record, now).map_err(|error| error.to_string())?;
    let rest = move || {
        let logged = reader.u64()?;
        let mut log = Log::read(&mut reader)?;
        let check = Check::read(&mut reader, now)?;
        let program_ends = MovedEnds::read(&mut reader, now)?;
        if reader.remaining() > 0 {
            log.read_stamps(&mut reader)?;
        }
        reader.finish().map(|()| State { process, logged, log, check, program_ends })
    };
    Ok(rest().map_err(malformed)?)
}
