//! The event loop of a shard, which its worker runs between jobs and between the steps of a job.

use alloc::collections::VecDeque;

use base::{Duration, Instant};
use mailbox::ring::{self, Ends};
use platform::clock::Clock;
use platform::processors::Processors;
use pool::{Frame, Pool};
use shard::{Output, PARCELS_MAX, Parcel, Plan, Shard};
use virtio::net::NicPair;
use virtio::transport::PciDoorbell;

const _: () = assert!(PARCELS_MAX <= ring::CAPACITY);

/// Maximum number of frames that an iteration takes from the NIC.
const BURST: usize = 32;
/// Maximum number of frames in the transmit ring.
const TRANSMIT_FRAMES_MAX: usize = 64;
/// A shard with traffic checks its queue pair at this interval.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// A queue pair for a worker.
pub type Pair = NicPair<PciDoorbell>;

/// One processor's rings to all others that have a stack, and the pool whose frames it lends to them.
pub struct Post {
    pub ends: Ends<Parcel>,
    pool: Pool,
    processors: Processors,
}

impl Post {
    /// One for each pool, in the order of the processors.
    pub fn connect(pools: &[Pool], processors: Processors) -> impl Iterator<Item = Post> {
        let all = ring::connect(pools.len()).into_iter().zip(pools.iter().cloned());
        all.map(move |(ends, pool)| Post { ends, pool, processors })
    }

    /// Passes the parcels that have arrived to `take`, each with its sender. Returns their number.
    pub fn receive(&mut self, take: impl FnMut(usize, Parcel)) -> usize {
        self.pool.collect_loans();
        self.ends.receive(PARCELS_MAX, take)
    }

    /// Leaves a parcel for a processor. [`Post::flush`] must follow.
    pub fn send(&mut self, to: usize, parcel: Parcel) {
        parcel.frame().into_iter().for_each(Frame::lend);
        self.ends.send(to, parcel);
    }

    /// Wakes the processors that have been sent something.
    pub fn flush(&mut self) {
        self.ends.wake(|processor| self.processors.call(processor));
    }
}

/// A shard and its devices.
pub struct ShardLoop {
    shard: Shard,
    post: Post,
    pair: Option<Pair>,
    /// The frames that the queue pair has not accepted yet.
    waiting: VecDeque<Frame>,
    clock: Clock,
    /// When the shard has to work without any input.
    pub due: Option<Instant>,
    check_at: Instant,
}

impl ShardLoop {
    /// Must be called on the shard's processor.
    pub fn new(plan: Plan, post: Post, pair: Option<Pair>, clock: Clock) -> ShardLoop {
        let (shard, waiting) =
            (Shard::new(plan, clock.now()), VecDeque::with_capacity(TRANSMIT_FRAMES_MAX));
        ShardLoop { shard, post, pair, waiting, clock, due: None, check_at: Instant::ORIGIN }
    }

    /// Runs an iteration if there is anything to do. Returns how long that took.
    pub fn serve(&mut self, now: Instant) -> Option<Duration> {
        let has_input =
            self.post.ends.has_input() || self.pair.as_ref().is_some_and(Pair::has_input);
        if !has_input && self.due.is_none_or(|due| now < due) {
            return None;
        }
        let ShardLoop { shard, post, pair, waiting, .. } = self;
        // A frame that has come by way of another processor is older than those of its flow in the own ring.
        post.receive(|_, parcel| shard.handle_parcel(parcel, now));
        if let Some(pair) = pair {
            pair.receive_burst(BURST, |frame| shard.handle_frame(frame, now));
            pair.reclaim();
            let taken = usize::from(pair.in_flight()) + waiting.len();
            shard.handle_queue(TRANSMIT_FRAMES_MAX.saturating_sub(taken), pair.statistics());
        }
        shard.work(now);
        while let Some(output) = shard.poll_output() {
            match output {
                Output::Transmit(frame) => waiting.push_back(frame),
                Output::Parcel(to, parcel) => post.send(to, parcel),
            }
        }
        post.flush();
        self.transmit(now);
        self.due = self.shard.poll_timeout(now);
        let took = self.clock.now().since(now);
        self.shard.handle_iteration(took);
        Some(took)
    }

    /// # Panics
    /// If the NIC has violated the protocol, which ends the machine as it would on the first processor.
    fn transmit(&mut self, now: Instant) {
        let Some(pair) = &mut self.pair else { return };
        if now >= self.check_at {
            self.check_at = now + CHECK_EVERY;
            pair.remind();
        }
        if !self.waiting.is_empty() {
            pair.send_burst(&mut self.waiting);
        }
        if let Some(fault) = pair.fault() {
            panic!("a NIC failed: {fault}");
        }
    }

    /// Lets input interrupt the processor. Returns whether there is some already.
    pub fn arm(&mut self) -> bool {
        self.post.pool.collect_loans();
        self.pair.as_mut().is_some_and(Pair::arm_interrupts) || self.post.ends.arm()
    }

    /// Undoes [`ShardLoop::arm`].
    pub fn disarm(&mut self) {
        self.pair.iter_mut().for_each(Pair::disarm_interrupts);
        self.post.ends.disarm();
    }
}
