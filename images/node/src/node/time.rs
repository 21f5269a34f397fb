//! Connects the node to its timekeeper, and detects that the machine was paused or that its clock jumped.

use alloc::vec::Vec;

use base::{Duration, Instant, NodeId, limits};
use kv::Mutant;
use log::Level;
use service::{Event, SigningEvent};
use sessions::{ClockMessage, ClockOutput, Situation, Skew};
use wire::ServiceId;

use super::Node;
use crate::reports::clock_difference;
use crate::state::Serving;

/// Identifies the messages of timekeepers.
pub(super) const MESSAGES: ServiceId = ServiceId::new(8);
/// The version of the cluster that introduced the messages of timekeepers.
const VERSION: u32 = 5;
const _: () = assert!(VERSION <= crate::services::VERSION);

pub(super) const NANOS_PER_MS: u64 = 1_000_000;
/// The real-time clock shows whole seconds, so the time may be this much later than a reading.
const READING_ERROR_MS: u64 = 999;
/// Services are told of the date when what they know is further off than this.
const DATE_ERROR_MAX_NANOS: u64 = 1_000_000_000;
/// Restoring a machine takes longer than this, and a busy host delays it for less.
const STANDSTILL_MIN: Duration = Duration::from_secs(1);
/// A timer that is later than this shows that the machine was paused, or that its clock has jumped.
const JUMP_MIN: Duration = Duration::from_millis(limits::TIME_JUMP_MIN_MS);

/// The date of [`Instant::ORIGIN`] in nanoseconds since 1970, if the date at `now` is `unix_ms`.
fn date_of_origin(unix_ms: u64, now: Instant) -> u64 {
    unix_ms.saturating_mul(NANOS_PER_MS).saturating_sub(now.as_nanos())
}

impl Node {
    /// How often to call [`Node::handle_wall_clock`]. It is no whole second, so that the readings find the
    /// instant at which the clock's second changes.
    pub const WALL_CLOCK_EVERY: Duration = Duration::from_millis(730);

    /// Handles a reading of the machine's real-time clock, in seconds since 1970. If one is due, it must
    /// precede all other input: the monotonic clock may have jumped.
    pub fn handle_wall_clock(&mut self, unix_seconds: u64, now: Instant) {
        self.timekeeper.handle_wall_clock(
            unix_seconds.saturating_mul(1_000),
            READING_ERROR_MS,
            now,
        );
        let origin = date_of_origin(self.timekeeper.wall_ms(now), now);
        if origin.abs_diff(self.own_origin_unix_nanos) > DATE_ERROR_MAX_NANOS {
            self.own_origin_unix_nanos = origin;
            self.services.broadcast(&|| Event::Signing(SigningEvent::OwnDate(origin)), now);
            self.reseed(now);
        }
    }

    /// The machine has stood still, so it may be one of several that go on from the same snapshot.
    #[cold]
    fn reseed(&mut self, now: Instant) {
        self.random.reseed(&(self.fresh_bits)());
        self.random.reseed(&self.timekeeper.wall_ms(now).to_le_bytes());
        self.replica.renew_links(self.random.fork(), now);
        if let Some(routed) = &mut self.routed {
            routed.reseed(self.random.number());
        }
        self.clients.reseed(&self.random.bytes());
        let entropy = self.random.number();
        self.services.broadcast(&|| Event::Entropy(entropy), now);
    }

    /// The machine may have been saved and restored, or migrated, without its clock showing it. Reads do not
    /// use the lease until a majority has confirmed it again. Must precede all input that has arrived since.
    pub fn handle_clock_doubt(&mut self) {
        self.replica.forget_lease();
    }

    /// Whether this node knows that all members count elapsed time.
    pub fn keeps_elapsed_time(&self) -> bool {
        self.kv().is_some_and(|kv| kv.machine().settings().version >= VERSION)
    }

    /// Records the time of a call. If it is much later than the node's next deadline, the state of the
    /// cluster may have changed without this node.
    pub(super) fn note_time(&mut self, now: Instant) {
        self.probe.get().begin_iteration(now);
        let before = core::mem::replace(&mut self.called, now);
        if now.since(before) > JUMP_MIN {
            self.check_lateness(before, now);
        }
        // Not earlier: services that are told of a gap have work, which looks like a missed deadline.
        self.count_time(now);
    }

    /// The node has been unable to react for so long. Services have too few timers to notice that themselves.
    pub(super) fn note_delay(&mut self, delay: Duration, now: Instant) {
        self.replica.note_delay(delay, now);
        if delay > JUMP_MIN {
            self.services.broadcast(&|| Event::Late(delay), now);
        }
    }

    #[cold]
    fn check_lateness(&mut self, before: Instant, now: Instant) {
        let Some(wanted) = self.poll_timeout(before) else { return };
        let late = now.since(wanted.max(before));
        // Before the jump restarts the timers, which then no longer look late.
        self.note_delay(late, now);
        if late > JUMP_MIN && self.replica.handle_time_jump(now) {
            let text = format_args!(
                "timer fired {} ms late: the host is busy, the VM was paused, or its clock jumped",
                late.as_millis()
            );
            log::warn!(logger: self.log.at(now), target: "node", "{text}");
        }
        if late > STANDSTILL_MIN {
            self.reseed(now);
        }
    }

    #[cfg(feature = "mutants")]
    fn has_bug(&self, mutant: Mutant) -> bool {
        self.kv_mutant == Some(mutant)
    }

    #[cfg(not(feature = "mutants"))]
    fn has_bug(&self, _mutant: Mutant) -> bool {
        false
    }

    fn count_time(&mut self, now: Instant) {
        if self.has_bug(Mutant::ClockCountsPauses) {
            return;
        }
        if let Some(coordinator) = self.state.coordinator_mut()
            && let Some(since) = self.timekeeper.handle_time(coordinator.clock_mut(), now)
        {
            self.services.broadcast(&|| Event::Paused(since), now);
        }
    }

    /// Lets the timekeeper work if its turn has come, or if the leader has changed.
    pub(super) fn keep_time(&mut self, now: Instant) {
        self.count_time(now);
        self.timekeeper.handle_round(self.raft().map_or(0, raft::RaftNode::full_round), now);
        if self.is_timekeeper_due(now) {
            self.advance_time(None, now);
        }
    }

    pub(super) fn is_timekeeper_due(&self, now: Instant) -> bool {
        self.raft().is_some_and(|raft| self.timekeeper.is_due(raft.leader(), raft.term(), now))
    }

    /// Entries or a snapshot were applied, which a new leader may have waited for.
    pub(super) fn resume_time(&mut self, now: Instant) {
        if self.state.coordinator().is_some_and(|it| self.timekeeper.is_waiting(it.clock())) {
            self.advance_time(None, now);
        }
    }

    /// Lets the timekeeper work, after it has handled a message if there is one.
    #[inline(never)]
    pub(super) fn advance_time(&mut self, message: Option<(NodeId, ClockMessage)>, now: Instant) {
        let is_upgraded = self.keeps_elapsed_time() && !self.has_bug(Mutant::ClockFollowsWall);
        let (Some(Serving { kv, coordinator }), Some(member)) =
            (self.state.serving_mut(), self.replica.member())
        else {
            return;
        };
        let (raft, machine) = (&member.raft, kv.machine());
        let members: Vec<NodeId> = raft.configuration().members().collect();
        let situation = Situation {
            leader: raft.leader(),
            term: raft.term(),
            voters: &raft.configuration().voters,
            members: &members,
            last_index: raft.last_index(),
            applied: if machine.is_restoring() { Default::default() } else { machine.applied() },
            is_upgraded,
            offset_ms: machine.sessions().clock_offset_ms(),
            deadline_ms: machine.next_deadline_ms(),
        };
        let has_opened = coordinator.steer_clock(machine.sessions(), now, |clock| match message {
            Some((from, message)) => {
                self.timekeeper.handle_message(from, message, clock, &situation, now);
            }
            None => self.timekeeper.advance(clock, &situation, now),
        });
        if has_opened {
            kv.advance(coordinator, now);
        }
        let origin = date_of_origin(coordinator.clock().unix_ms(now), now);
        if origin.abs_diff(self.origin_unix_nanos) > DATE_ERROR_MAX_NANOS {
            self.origin_unix_nanos = origin;
            self.clients.set_date(origin / NANOS_PER_MS);
            self.services.broadcast(&|| Event::Date(origin), now);
        }
        while let Some(output) = self.timekeeper.poll_output() {
            self.take_from_timekeeper(output, now);
        }
    }

    /// Lets the certificates allow for the clocks that disagree with the majority.
    fn follow_skews(&mut self) {
        let seconds =
            || self.timekeeper.skews().iter().map(|skew| skew.ahead_ms / 1_000).chain([0]);
        let [behind, ahead] =
            [seconds().min(), seconds().max()].map(|it| it.unwrap_or(0).unsigned_abs());
        self.clients.set_clock_spread(security::Spread { behind, ahead });
    }

    fn take_from_timekeeper(&mut self, output: ClockOutput, now: Instant) {
        if matches!(output, ClockOutput::Disagrees(_) | ClockOutput::Agrees(_)) {
            self.follow_skews();
        }
        let mut note = |level, text: core::fmt::Arguments<'_>| {
            log::log!(logger: self.log.at(now), target: "clock", level, "{text}");
        };
        match output {
            ClockOutput::Send(to, message) => {
                self.replica.send_datagram(MESSAGES, to, message.encode().into());
            }
            ClockOutput::Disagrees(Skew { node, ahead_ms }) => note(
                Level::Warn,
                format_args!(
                    "the wall clock of node {node} is {}, compared with the majority: either that clock or \
                     the others are wrong; 'coterie doctor' tells which",
                    clock_difference(ahead_ms)
                ),
            ),
            ClockOutput::Agrees(node) => {
                note(Level::Info, format_args!("the wall clock of node {node} is right again"));
            }
            ClockOutput::Corrected(moved_ms) => note(
                Level::Info,
                format_args!(
                    "the cluster's date was {} and is corrected; times to live are not affected",
                    clock_difference(moved_ms.saturating_neg())
                ),
            ),
        }
    }
}
