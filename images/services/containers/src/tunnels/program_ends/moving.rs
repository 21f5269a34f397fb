//! Program ends during a migration.

use alloc::vec::Vec;

use base::Instant;
use base::codec::{DecodeError, Reader, Writer};
use base::limits::SCHED_PORTS_MAX;
use sched::Epoch;
use tunnel::End;

use super::{Key, ProgramEnd, ProgramEnds, Stage};
use crate::runs::RunningReplica;

/// The program ends of a program that is migrating to this node.
pub(crate) struct MovedEnds(Vec<(Key, ProgramEnd)>);

impl ProgramEnds {
    /// Drops the program ends of a frozen program without a word, because they may live on at another node.
    pub(crate) fn forget(&mut self, epoch: Epoch) {
        self.keys_of(epoch).into_iter().for_each(|key| self.remove(key));
    }

    /// A frozen program goes on, so its program ends make up for what they have missed.
    pub(crate) fn thaw(&mut self, epoch: Epoch, now: Instant) {
        for key in self.keys_of(epoch) {
            self.touch(key).into_iter().for_each(|program_end| program_end.end.resynchronize(now));
        }
    }

    /// Appends the program ends of a program, which is frozen from now on.
    pub(crate) fn save(&self, epoch: Epoch, writer: &mut Writer<'_>, now: Instant) {
        let keys = self.keys_of(epoch);
        writer.u32(keys.len() as u32);
        for key in keys {
            let program_end = &self.program_ends[&key];
            writer.node_id(key.0).u64(key.1).u64(now.since(program_end.since).as_nanos());
            match program_end.stage {
                Stage::Silent(listener) => writer.u8(0).u64(listener.into()),
                Stage::Queued(listener) => writer.u8(1).u64(listener.into()),
                Stage::Joined(stream) => writer.u8(2).u64(stream.0),
                Stage::Lingering => writer.u8(3).u64(0),
            };
            // Release 0.2.0 makes a span of the connection if this is set.
            program_end.end.save(writer.bool(program_end.request.is_some()));
        }
    }

    /// Adds the program ends of a program that has arrived.
    pub(crate) fn unpack(
        &mut self,
        run: &RunningReplica,
        MovedEnds(program_ends): MovedEnds,
        now: Instant,
    ) {
        for (key, mut program_end) in program_ends {
            self.remove(key);
            program_end.epoch = run.assignment.epoch;
            program_end.permit = self.shares.take(&run.assignment.replica.container, usize::MAX);
            program_end.end.resynchronize(now);
            self.insert(key, program_end);
        }
    }
}

impl MovedEnds {
    /// The inverse of [`ProgramEnds::save`].
    pub(crate) fn read(reader: &mut Reader<'_>, now: Instant) -> Result<MovedEnds, DecodeError> {
        let mut program_ends = Vec::new();
        for _ in 0..reader.u32()? {
            let (key, age_nanos) = ((reader.node_id()?, reader.u64()?), reader.u64()?);
            let stage = match (reader.u8()?, reader.u64()?) {
                (0, listener) if listener < SCHED_PORTS_MAX as u64 => Stage::Silent(listener as u8),
                (1, listener) if listener < SCHED_PORTS_MAX as u64 => Stage::Queued(listener as u8),
                (2, stream) => Stage::Joined(wasi::StreamId(stream)),
                (3, 0) => Stage::Lingering,
                _ => return Err(DecodeError),
            };
            let since = Instant::from_nanos(now.as_nanos().saturating_sub(age_nanos));
            let (_has_span, end) = (reader.bool()?, End::load(reader, now)?);
            program_ends.push((key, ProgramEnd::new(Epoch(0), stage, end, since)));
        }
        Ok(MovedEnds(program_ends))
    }
}
