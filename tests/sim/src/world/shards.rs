//! Runs the shards of the machines. Each ring between two processors keeps its order, and has delays of its
//! own.

use base::{Duration, NodeId};
use shard::{Output, PARCELS_MAX, Parcel, Shard};

use super::World;
use super::event::Event;
use crate::counts::Kind;

/// The range of the usual time until a processor takes a parcel.
const DELAY: (Duration, Duration) = (Duration::from_micros(5), Duration::from_micros(300));
/// While faults are injected, the receiver of one parcel in so many stands still first.
const STALLS_EVERY: u64 = 40;
const STALL_MAX: Duration = Duration::from_secs(1);

impl World {
    pub(super) fn post(&mut self, id: NodeId, (from, to): (usize, usize), parcel: Parcel) {
        self.counts.increment(Kind::Parcels);
        let mut at = self.now + self.prng.duration_between(DELAY.0, DELAY.1);
        if self.injects_faults && self.prng.chance(1, STALLS_EVERY) {
            // Stalls of all orders of magnitude are equally likely.
            let most = Duration::from_nanos(STALL_MAX.as_nanos() >> self.prng.below(8));
            at += self.prng.duration_between(Duration::ZERO, most);
        }
        let machine = self.machine_mut(id);
        let ring = machine.shards.rings.entry((from, to)).or_default();
        ring.parcels.push_back(parcel);
        assert!(ring.parcels.len() <= PARCELS_MAX, "a ring between processors overflows");
        ring.clear_at = ring.clear_at.max(at);
        let (at, boot) = (ring.clear_at, machine.boot);
        self.queue.push(at, Event::Parcel { id, boot, from, to });
    }

    pub(super) fn deliver_parcel(&mut self, id: NodeId, boot: u64, (from, to): (usize, usize)) {
        let now = self.now;
        let machine = self.machine_mut(id);
        let (local, is_current) = (machine.local(now), machine.boot == boot);
        let ring = machine.shards.rings.get_mut(&(from, to)).filter(|_| is_current);
        let Some((parcel, node)) =
            ring.and_then(|it| it.parcels.pop_front()).zip(machine.node.as_mut())
        else {
            return;
        };
        if to == 0 {
            node.handle_parcel(from, parcel, local);
            return self.drain(id);
        }
        self.run_shard(id, to, |shard| shard.handle_parcel(parcel, local));
    }

    pub(super) fn wake_shard(&mut self, id: NodeId, processor: usize, at: base::Instant) {
        let seat = self.machine_mut(id).shards.seats.get_mut(processor - 1);
        if seat.is_some_and(|it| it.wake.take_if(|wake| *wake == at).is_some()) {
            self.run_shard(id, processor, |_| ());
        }
    }

    /// Gives a shard an input, lets it work, and carries out its outputs.
    pub(super) fn run_shard(
        &mut self,
        id: NodeId,
        processor: usize,
        input: impl FnOnce(&mut Shard),
    ) {
        let now = self.now;
        let machine = self.machine_mut(id);
        let local = machine.local(now);
        let seat = &mut machine.shards.seats[processor - 1];
        input(&mut seat.shard);
        seat.shard.work(local);
        seat.shard.check_invariants();
        let outputs = Vec::from_iter(std::iter::from_fn(|| seat.shard.poll_output()));
        let wanted = seat.shard.poll_timeout(local).map(|at| now + machine.clock.until(at, now));
        if let Some(at) = wanted.filter(|at| seat.wake.is_none_or(|known| *at < known)) {
            seat.wake = Some(at);
            self.queue.push(at, Event::WakeShard { id, processor, at });
        }
        for output in outputs {
            match output {
                Output::Transmit(frame) => self.transmit(id, &frame),
                Output::Parcel(to, parcel) => self.post(id, (processor, to), parcel),
            }
        }
    }
}
