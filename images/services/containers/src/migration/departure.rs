//! The source's side of a migration: rounds of chunks while the program runs, and the rest while it is
//! paused.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::codec::Writer;
use base::limits::{
    MIGRATION_PAUSED_SILENCE_MAX_MS, MIGRATION_PREPARATION_MAX_MS,
    MIGRATION_PREPARATION_PER_MIB_MS, MIGRATION_ROUNDS_MAX, MIGRATION_SILENCE_MAX_MS,
};
use base::{Duration, Instant, NodeId};
use bytes::Bytes;
use sched::Epoch;
use sched::state::{Ending, Measurement};
use service::{Delivery, Effect};
use wasm::{CHUNK_BYTES, Chunks};

use super::{CHUNK_ENTRY_BYTES, CHUNKS, LAST_STATE, STATE, message};
use crate::outbox::Outbox;
use crate::runs::RunningReplica;
use crate::spans::MigrationTimes;

const PART_CHUNKS: usize = 8;
const PART_BYTES: usize = PART_CHUNKS * CHUNK_ENTRY_BYTES;
/// So many parts are under way. More would only make the log and the tunnels wait behind them.
const WINDOW: usize = 3;
/// Unconfirmed parts are sent again after this time. Links lose messages only when they are reset or full.
const REPEAT_AFTER: Duration = Duration::from_millis(250);

/// The program is paused when the chunks that are left fit two parts.
const REST_BYTES: u64 = 2 * (PART_CHUNKS * CHUNK_BYTES) as u64;
/// The program is also paused when this much is left, and further rounds do not help.
const STUBBORN_REST_BYTES: u64 = 4 * REST_BYTES;
/// A program that writes faster than its memory is copied rests for this long after each slice.
const THROTTLE_MIN: Duration = Duration::from_millis(1);
/// The rest doubles with each round. Once it has reached this length, the program is paused anyway.
const THROTTLE_MAX: Duration = Duration::from_millis(16);
/// A part takes so many round trips while the window of the link grows.
const PART_ROUND_TRIPS: u64 = 4;
/// How often the source looks whether the store has answered a paused program.
const STORE_POLL: Duration = Duration::from_millis(1);

enum Stage {
    /// The target is loading the image.
    Preparing,
    /// The departure waits for other departures.
    Ready,
    /// The source sends these chunks, from this index on.
    Round {
        which: Chunks,
        from: u32,
    },
    /// The source waits for the parts that are under way, because a pause would last until they arrive.
    BetweenRounds,
    /// The source waits for the store's answer to the program, because the target must not repeat the
    /// request.
    Settling {
        look_at: Instant,
    },
    /// The program is frozen. So many bytes of its state are sent.
    State {
        state: Vec<u8>,
        sent: usize,
    },
    /// All is sent, and the source waits for the log.
    Sent,
    Failed,
}

/// Whether a departure goes on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    Going,
    Failed(Ending),
}

/// A program that is being copied to another node.
pub(super) struct Departure {
    /// The epoch of the replica here.
    pub(super) epoch: Epoch,
    /// The epoch of the replica at the target.
    pub(super) next: Epoch,
    pub(super) to: NodeId,
    /// Whether a worker still has the process, which is not lent again.
    pub(super) awaits_process: bool,
    stage: Stage,
    /// The parts that the target has not confirmed. Invariant: at most [`WINDOW`].
    window: VecDeque<Bytes>,
    /// The number of parts before the window. It wraps around.
    confirmed: u32,
    repeat_at: Instant,
    give_up_at: Instant,
    /// How much longer an answer may take because of the distance.
    allowance: Duration,
    /// The size of the latest round.
    round_bytes: u64,
    rounds: u16,
    sent_bytes: u64,
    /// When the first round has begun.
    began_at: Option<Instant>,
    /// When the program was paused for the last round.
    paused_at: Option<Instant>,
    /// When the target has taken over.
    ended_at: Option<Instant>,
}

/// How long the target may take to fetch and load an image of this size.
pub(crate) fn preparation_max(image_bytes: u32) -> Duration {
    let loading_ms = u64::from(image_bytes >> 20) * MIGRATION_PREPARATION_PER_MIB_MS;
    Duration::from_millis(MIGRATION_PREPARATION_MAX_MS + loading_ms)
}

impl Departure {
    pub(super) fn new(
        epoch: Epoch,
        next: Epoch,
        to: NodeId,
        image_bytes: u32,
        now: Instant,
    ) -> Departure {
        Departure {
            epoch,
            next,
            to,
            awaits_process: false,
            stage: Stage::Preparing,
            window: VecDeque::new(),
            confirmed: 0,
            repeat_at: now,
            give_up_at: now + preparation_max(image_bytes),
            allowance: Duration::ZERO,
            round_bytes: 0,
            rounds: 0,
            sent_bytes: 0,
            began_at: None,
            paused_at: None,
            ended_at: None,
        }
    }

    pub(super) fn set_round_trip(&mut self, round_trip: Duration) {
        self.allowance = round_trip.times(PART_ROUND_TRIPS);
    }

    fn repeat_after(&self) -> Duration {
        REPEAT_AFTER + self.allowance
    }

    pub(super) fn is_ready(&self) -> bool {
        matches!(self.stage, Stage::Ready) && !self.awaits_process
    }

    pub(super) fn is_copying(&self) -> bool {
        !matches!(self.stage, Stage::Preparing | Stage::Ready | Stage::Sent | Stage::Failed)
    }

    /// Whether [`Departure::send_part`] would make progress.
    pub(super) fn can_send(&self) -> bool {
        match self.stage {
            Stage::Ready | Stage::Round { .. } | Stage::State { .. } => self.window.len() < WINDOW,
            Stage::BetweenRounds => self.window.is_empty(),
            Stage::Preparing | Stage::Settling { .. } | Stage::Sent | Stage::Failed => false,
        }
    }

    /// The target has taken so many parts.
    pub(super) fn handle_progress(&mut self, taken: u32, now: Instant) {
        if matches!(self.stage, Stage::Preparing) {
            self.stage = Stage::Ready;
        }
        let count = taken.wrapping_sub(self.confirmed) as usize;
        // A target that hears nothing, or cannot commit, goes on reporting.
        let is_idle = count == 0 && self.window.is_empty() && self.paused_at.is_none();
        if is_idle || (1..=self.window.len()).contains(&count) {
            self.window.drain(..count);
            self.confirmed = taken;
            self.repeat_at = now + self.repeat_after();
            self.give_up_at = now + self.timeout();
        }
    }

    /// How long the target may stay silent.
    fn timeout(&self) -> Duration {
        let is_paused = self.paused_at.is_some();
        let near_ms =
            if is_paused { MIGRATION_PAUSED_SILENCE_MAX_MS } else { MIGRATION_SILENCE_MAX_MS };
        Duration::from_millis(near_ms) + self.allowance
    }

    /// The target runs the program.
    pub(super) fn handle_takeover(&mut self, now: Instant) {
        self.ended_at.get_or_insert(now);
    }

    pub(super) fn give_up(&mut self, now: Instant) {
        self.give_up_at = now;
    }

    fn is_over(&self) -> bool {
        matches!(self.stage, Stage::Failed) || self.ended_at.is_some()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let look_at =
            if let Stage::Settling { look_at } = self.stage { Some(look_at) } else { None };
        let repeat_at = (!self.window.is_empty()).then_some(self.repeat_at);
        Instant::earliest([Some(self.give_up_at), look_at, repeat_at]).filter(|_| !self.is_over())
    }

    pub(super) fn handle_timeout(&mut self, outbox: &mut Outbox, now: Instant) -> Progress {
        if self.is_over() {
            return Progress::Going;
        }
        if now >= self.give_up_at {
            return self.fail(Ending::TimedOut);
        }
        if matches!(self.stage, Stage::Settling { look_at } if look_at <= now) {
            self.stage = Stage::Round { which: Chunks::Changed, from: u32::MAX };
        }
        if !self.window.is_empty() && now >= self.repeat_at {
            self.repeat_at = now + self.repeat_after();
            let parts = self.window.iter().cloned();
            outbox
                .effects
                .extend(parts.map(|content| Effect::Send(self.to, Delivery::Ordered, content)));
        }
        Progress::Going
    }

    fn fail(&mut self, ending: Ending) -> Progress {
        self.stage = Stage::Failed;
        self.window.clear();
        Progress::Failed(ending)
    }

    /// Sends the next part, or begins the next stage. `save` returns all of the program but its chunks.
    pub(super) fn send_part(
        &mut self,
        run: &mut RunningReplica,
        save: &dyn Fn(&mut RunningReplica) -> Option<Vec<u8>>,
        outbox: &mut Outbox,
        now: Instant,
    ) -> Progress {
        if run.ending.is_some() {
            return self.fail(Ending::ProgramEnded);
        }
        match self.stage {
            Stage::Ready => {
                let usage = run.process.usage();
                self.began_at = Some(now);
                self.begin_round(Chunks::All, usage.memory_bytes + usage.file_bytes);
            }
            Stage::BetweenRounds => self.decide(run, now),
            _ => {}
        }
        if let Stage::Round { which, from } = self.stage
            && !self.send_chunks(run, which, from, outbox, now)
        {
            if self.paused_at.is_none() {
                self.stage = Stage::BetweenRounds;
            } else if run.process.awaits_store() {
                self.stage = Stage::Settling { look_at: now + STORE_POLL };
            } else {
                let Some(state) = save(run) else { return self.fail(Ending::Rejected) };
                run.is_frozen = true;
                self.stage = Stage::State { state, sent: 0 };
            }
        }
        if self.window.len() < WINDOW {
            self.send_state(outbox, now);
        }
        Progress::Going
    }

    fn begin_round(&mut self, which: Chunks, bytes: u64) {
        self.stage = Stage::Round { which, from: 0 };
        self.round_bytes = bytes;
        self.rounds += 1;
    }

    /// Begins another round, for which the program may be slowed down or paused.
    fn decide(&mut self, run: &mut RunningReplica, now: Instant) {
        let rest = run.process.changed_bytes();
        // The last round has saved less than a quarter.
        let is_stubborn = 4 * rest > 3 * self.round_bytes;
        let is_small = rest <= if is_stubborn { STUBBORN_REST_BYTES } else { REST_BYTES };
        let is_hopeless =
            (is_stubborn && run.rest >= THROTTLE_MAX) || self.rounds >= MIGRATION_ROUNDS_MAX;
        if is_small || is_hopeless {
            self.paused_at = Some(now);
            run.paused_at = Some(now);
            self.give_up_at = now + self.timeout();
        } else if is_stubborn {
            run.rest = run.rest.times(2).max(THROTTLE_MIN);
        }
        self.begin_round(Chunks::Changed, rest);
    }

    /// Sends one part with the chunks from this index on. Returns whether the round has further chunks.
    fn send_chunks(
        &mut self,
        run: &mut RunningReplica,
        which: Chunks,
        mut from: u32,
        outbox: &mut Outbox,
        now: Instant,
    ) -> bool {
        let mut part = self.begin_part(CHUNKS, PART_BYTES);
        let mut count = 0;
        while count < PART_CHUNKS
            && let Some((index, bytes)) = run.process.take_chunk(which, from)
        {
            Writer::new(&mut part).u32(index).bytes(bytes);
            from = index + 1;
            count += 1;
        }
        self.stage = Stage::Round { which, from };
        if count > 0 {
            self.send(part, outbox, now);
        }
        count == PART_CHUNKS
    }

    fn send_state(&mut self, outbox: &mut Outbox, now: Instant) {
        let Stage::State { state, sent } = &self.stage else { return };
        let piece = &state[*sent..state.len().min(sent + PART_BYTES)];
        let end = sent + piece.len();
        let is_last = end == state.len();
        let mut part = self.begin_part(if is_last { LAST_STATE } else { STATE }, piece.len());
        part.extend_from_slice(piece);
        match &mut self.stage {
            Stage::State { sent, .. } if !is_last => *sent = end,
            stage => *stage = Stage::Sent,
        }
        self.send(part, outbox, now);
    }

    fn begin_part(&self, kind: u8, capacity: usize) -> Vec<u8> {
        let mut part = message(kind, self.next, capacity);
        Writer::new(&mut part).u32(self.confirmed.wrapping_add(self.window.len() as u32));
        part
    }

    fn send(&mut self, part: Vec<u8>, outbox: &mut Outbox, now: Instant) {
        if self.window.is_empty() {
            self.repeat_at = now + self.repeat_after();
        }
        self.sent_bytes += part.len() as u64;
        let content = Bytes::from(part);
        self.window.push_back(content.clone());
        outbox.effects.push_back(Effect::Send(self.to, Delivery::Ordered, content));
    }

    /// The times and the figures of the migration; `None` if the copy has not begun.
    pub(super) fn measure(&self, now: Instant) -> Option<(MigrationTimes, Measurement)> {
        let began = self.began_at?;
        let ended = self.ended_at.unwrap_or(now);
        let micros =
            |since: Instant| u32::try_from(ended.since(since).as_micros()).unwrap_or(u32::MAX);
        let measurement = Measurement {
            rounds: self.rounds,
            sent_bytes: self.sent_bytes,
            duration_us: micros(began),
            pause_us: self.paused_at.map_or(0, micros),
        };
        Some((MigrationTimes { began, paused: self.paused_at, ended }, measurement))
    }
}
