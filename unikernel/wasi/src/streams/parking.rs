//! Connections between two requests, which no worker of a [pool](crate::pool) holds. So they survive the
//! failure of any worker, and the next request goes to whichever worker is free.

use base::limits::WASI_LISTENERS_MAX;

use super::{Holder, Stream, StreamId, Streams};
use crate::errno::{Errno, require};
use crate::record::{Loader, Saver};

/// A parked stream without input is closed after so many nanoseconds.
const IDLE_MAX: u64 = 30_000_000_000;

impl Stream {
    /// Whether it is parked, and a worker would find something to read.
    fn is_ready(&self) -> bool {
        self.holder == Holder::Parked && (!self.input.is_empty() || self.has_input_ended)
    }

    /// The monotonic time at which it is closed, if it is parked and stays silent.
    fn idle_until(&self) -> Option<u64> {
        let is_idle = self.holder == Holder::Parked && !self.is_ready();
        Some(self.parked_at.filter(|_| is_idle)?.saturating_add(IDLE_MAX))
    }
}

impl Streams {
    /// Whether a stream waits for any instance of a pool to accept it.
    pub fn is_parked(&self, id: StreamId) -> bool {
        self.get(id).is_some_and(|stream| stream.holder == Holder::Parked)
    }

    pub(crate) fn pooled_listener(&self) -> Option<u8> {
        self.pooled
    }

    pub(crate) fn is_pooled(&self) -> bool {
        self.pooled.is_some()
    }

    pub(super) fn is_pool_listening(&self) -> bool {
        self.pooled.is_some_and(|listener| self.backlogs[usize::from(listener)].is_some())
    }

    /// Gives an open listener to the pool, which has only one.
    pub(crate) fn pool_listener(&mut self, listener: u8) -> Result<(), Errno> {
        if let Some(pooled) = self.pooled {
            return require(pooled == listener, Errno::Inval);
        }
        for stream in &mut self.streams {
            stream.has_changed = false;
            if stream.holder == Holder::Backlog(listener) {
                stream.holder = Holder::Parked;
            }
        }
        self.backlogs[usize::from(listener)] = Some(0);
        self.pooled = Some(listener);
        self.has_changed = true;
        Ok(())
    }

    /// Takes back a client's stream that is open for output. Its descriptor must be removed.
    pub(crate) fn park(&mut self, id: StreamId, now: u64) -> Result<(), Errno> {
        require(self.is_pool_listening(), Errno::NotConn)?;
        let stream = self.get_mut(id).ok_or(Errno::Badf)?;
        let is_usable = !stream.is_reset && !stream.has_output_ended && !stream.is_deaf;
        require(is_usable && !stream.is_outbound && !stream.is_released, Errno::NotConn)?;
        stream.holder = Holder::Parked;
        stream.parked_at = Some(now);
        stream.reads = 0;
        self.has_changed = true;
        Ok(())
    }

    /// Of the parked streams that have input, the one that was served least recently.
    pub(super) fn unpark(&mut self) -> Option<StreamId> {
        let ready = self.streams.iter_mut().filter(|it| it.is_ready());
        let stream = ready.min_by_key(|it| it.parked_at)?;
        stream.holder = Holder::Descriptor;
        self.has_changed = true;
        Some(StreamId(stream.id))
    }

    /// The number of parked streams that a worker could accept.
    pub(crate) fn ready_count(&self) -> usize {
        self.streams.iter().filter(|it| it.is_ready()).count()
    }

    /// The monotonic time at which [`Streams::close_idle`] is due.
    pub(crate) fn idle_deadline(&self) -> Option<u64> {
        self.streams.iter().filter_map(Stream::idle_until).min()
    }

    /// Closes the parked streams that have been silent for too long.
    pub(crate) fn close_idle(&mut self, now: u64) {
        for stream in self.streams.iter_mut().filter(|it| it.holder == Holder::Parked) {
            stream.parked_at.get_or_insert(now);
        }
        self.release_parked(false, &|stream| stream.idle_until().is_some_and(|it| it <= now));
    }

    /// Closes the parked streams whose clients have closed them without a further request.
    pub(crate) fn close_ended(&mut self) {
        self.release_parked(false, &|stream| stream.has_input_ended && stream.input.is_empty());
    }

    pub(super) fn release_parked(&mut self, resets: bool, is_chosen: &dyn Fn(&Stream) -> bool) {
        for position in (0..self.streams.len()).rev() {
            let stream = &self.streams[position];
            if stream.holder == Holder::Parked && is_chosen(stream) {
                self.release(StreamId(stream.id), resets);
            }
        }
    }

    /// Whether the owner has done something to a stream since the last call.
    pub(crate) fn take_change(&mut self, id: StreamId) -> bool {
        self.position(id).is_some_and(|at| core::mem::take(&mut self.streams[at].has_changed))
    }

    /// Whether nobody will read what is written to a stream.
    pub(crate) fn is_lost(&self, id: StreamId) -> bool {
        self.get(id).is_none_or(|stream| stream.is_reset)
    }

    /// Saves what only the streams of a pool have.
    pub(crate) fn save_parking(&self, s: &mut Saver) {
        s.number(self.pooled.unwrap_or_default().into());
        for stream in &self.streams {
            s.optional(stream.parked_at).flag(stream.has_changed);
        }
    }

    pub(crate) fn load_parking(&mut self, l: &mut Loader<'_>) {
        self.pooled = Some(l.count(WASI_LISTENERS_MAX - 1, "listeners") as u8);
        for stream in &mut self.streams {
            stream.parked_at = l.optional();
            stream.has_changed = l.flag();
        }
    }
}
