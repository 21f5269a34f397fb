//! For tests: the further processors of node 1, which have shards and run jobs without any delay.

use std::cell::Cell;

use base::{Duration, Instant};
use pool::{Frame, PAGE_BYTES, Pool};
use service::{FinishedJob, Nic};
use shard::{Layout, Parcel, Shard, Sharding};

use crate::hardware::Hardware;
use crate::node::Node;
use crate::output::Output;

/// Sets [`QUEUES`] for all tests of a process, to `true` or `false`.
pub(crate) const QUEUES_VARIABLE: &str = "NODE_TEST_QUEUES";

thread_local! {
    /// Whether the nodes 1 of this test have two shards on workers, and if so, whether with queue pairs.
    pub(crate) static QUEUES: Cell<Option<bool>> =
        Cell::new(std::env::var(QUEUES_VARIABLE).ok().and_then(|it| it.parse().ok()));
}

/// Gives a machine the shards that the test has asked for.
pub(crate) fn equip(hardware: &mut Hardware) {
    let Some(has_queues) = QUEUES.get() else { return };
    let layout = Hardware::choose_shards(2, 3, 64 << 20).expect("there is enough memory");
    let pools = (0..layout.workers).map(|_| Pool::on_heap(Layout::BUFFERS, PAGE_BYTES)).collect();
    hardware.processors = 1 + layout.workers;
    hardware.memory_bytes += layout.memory_bytes();
    hardware.sharding = Some(Sharding { layout, pools, has_queues });
}

#[derive(Default)]
pub(crate) struct Workers {
    /// That of processor 1 comes first.
    shards: Vec<Shard>,
    /// Each with its sender and its receiver.
    parcels: Vec<(usize, usize, Parcel)>,
    jobs: Vec<FinishedJob>,
    /// The processor that stands still.
    pub(crate) stalled: Option<usize>,
    /// Whether finished jobs are not returned for now.
    pub(crate) holds_jobs: bool,
}

impl Workers {
    pub(crate) fn start(node: &mut Node, now: Instant) -> Workers {
        let shards = node.take_shards().into_iter().map(|plan| Shard::new(plan, now)).collect();
        Workers { shards, ..Workers::default() }
    }

    /// Carries out an output of the node that is for a worker.
    pub(crate) fn take(&mut self, output: Output) {
        match output {
            Output::Parcel(to, parcel) => self.parcels.push((0, to, parcel)),
            Output::Job(processor, mut job) => {
                let clock = Cell::new(Duration::ZERO);
                job.run(&|| clock.replace(clock.get() + Duration::from_millis(1)));
                self.jobs.push(FinishedJob { job, processor, took: clock.get() });
            }
            _ => {}
        }
    }

    /// Passes a frame to the queue that its source port selects, whoever its owner is.
    pub(crate) fn receive(&mut self, node: &mut Node, frame: Frame, now: Instant) {
        const SOURCE_PORT_END: usize = 14 + 20 + 1;
        let byte = frame.get(SOURCE_PORT_END).copied().filter(|_| QUEUES.get() == Some(true));
        match usize::from(byte.unwrap_or(0)) % (1 + self.shards.len()) {
            0 => node.handle_frame(Nic::Cluster, frame, now),
            processor => self.shards[processor - 1].handle_frame(frame, now),
        }
    }

    /// Lets the workers take their input and work. Returns the frames that they send themselves.
    pub(crate) fn step(&mut self, node: &mut Node, now: Instant) -> Vec<Vec<u8>> {
        if !self.holds_jobs {
            self.jobs.drain(..).for_each(|job| node.handle_job(job, now));
        }
        let mut frames = Vec::new();
        for processor in (1..=self.shards.len()).chain([0]).filter(|it| self.stalled != Some(*it)) {
            let arrived = self.parcels.extract_if(.., |(_, to, _)| *to == processor);
            let Some(shard) = processor.checked_sub(1).map(|index| &mut self.shards[index]) else {
                arrived.for_each(|(from, _, parcel)| node.handle_parcel(from, parcel, now));
                continue;
            };
            arrived.for_each(|(.., parcel)| shard.handle_parcel(parcel, now));
            shard.work(now);
            while let Some(output) = shard.poll_output() {
                match output {
                    shard::Output::Transmit(frame) => frames.push(frame.to_vec()),
                    shard::Output::Parcel(to, parcel) => self.parcels.push((processor, to, parcel)),
                }
            }
        }
        frames
    }

    pub(crate) fn check_invariants(&self) {
        self.shards.iter().for_each(Shard::check_invariants);
    }

    /// Whether no shard has a timer.
    pub(crate) fn are_idle(&self, now: Instant) -> bool {
        self.parcels.is_empty() && self.shards.iter().all(|it| it.poll_timeout(now).is_none())
    }
}
