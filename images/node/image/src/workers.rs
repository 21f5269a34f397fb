//! Runs the node's jobs and shards on the further processors. Each has a mailbox in each direction, and at
//! most one job.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cell::{Cell, RefCell};

use base::{Duration, Instant};
use mailbox::{Mailbox, Receiver};
use node::{FinishedJob, Job, Node};
use platform::clock::Clock;
use platform::idle::Idle;
use platform::memory;
use platform::processors::{self, Processors};
use pool::Pool;
use shard::{Parcel, Plan};

use crate::moment::Moment;
use crate::shard::{Pair, Post, ShardLoop};

/// A worker looks for further work for this long before it halts, because waking it takes longer.
const POLL_FOR: Duration = Duration::from_micros(50);
/// A worker [flushes its TLB](memory::flush_translations) whenever it has worked for this long.
const FLUSH_EVERY: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Mailboxes {
    jobs: Mailbox<Box<dyn Job>>,
    results: Mailbox<FinishedJob>,
}

/// The workers, as the first processor sees them.
pub struct Workers {
    processors: Processors,
    /// Those of processor 1 come first.
    mailboxes: &'static [Mailboxes],
    /// The processors that have a job. The event loop looks at no others.
    busy: Vec<usize>,
    /// `None` without shards.
    post: Option<Post>,
    /// What the shards need, from that of processor 1 on, until they start.
    equipment: Vec<(Post, Option<Pair>)>,
}

impl Workers {
    /// Prepares the workers. `pools` has that of each processor with a stack, unless only the first has one.
    /// The shards have a queue pair each, or none.
    #[optimize(size)]
    pub fn new(processors: Processors, pools: &[Pool], pairs: Vec<Pair>) -> Workers {
        tls::identify_processors(processors::current);
        let mailboxes =
            &*Vec::from_iter((1..processors.count()).map(|_| Mailboxes::default())).leak();
        let (mut posts, mut pairs) = (Post::connect(pools, processors), pairs.into_iter());
        let (post, equipment) = (posts.next(), posts.map(|post| (post, pairs.next())).collect());
        Workers {
            processors,
            mailboxes,
            busy: Vec::with_capacity(mailboxes.len()),
            post,
            equipment,
        }
    }

    /// Lets all processors but the first wait for jobs, and the first of them run these shards.
    #[optimize(size)]
    pub fn start(&mut self, plans: Vec<Plan>) {
        let (processors, mut shards) =
            (self.processors, plans.into_iter().zip(self.equipment.drain(..)));
        for (processor, own) in (1..).zip(self.mailboxes) {
            let shard = shards.next();
            processors.run(processor, move || {
                let clock = Clock::new();
                let shard =
                    shard.map(|(plan, (post, pair))| ShardLoop::new(plan, post, pair, clock));
                let shard = shard.map(|it| (it.into(), Idle::new(clock)));
                Worker { processor, own, processors, clock, shard }.work()
            });
        }
    }

    /// Leaves a parcel for a shard. [`Workers::flush`] must follow.
    #[inline(never)]
    pub fn send(&mut self, processor: usize, parcel: Parcel) {
        self.post.as_mut().expect("the node has shards").send(processor, parcel);
    }

    /// Wakes the shards that have been sent something.
    #[inline]
    pub fn flush(&mut self) {
        if let Some(post) = &mut self.post {
            post.flush();
        }
    }

    /// Sends the shards their frames, so that they work while the node does, and passes their parcels to the
    /// node. Returns whether there were any of those.
    #[inline]
    pub fn exchange_parcels(&mut self, node: &mut Node, moment: &mut Moment) -> bool {
        let Some(post) = &mut self.post else { return false };
        while let Some((processor, parcel)) = node.poll_parcel() {
            post.send(processor, parcel);
        }
        post.flush();
        let deliver = |from, parcel| {
            let now = moment.of_input(node);
            node.handle_parcel(from, parcel, now);
        };
        post.receive(deliver) > 0
    }

    /// Gives a job to a processor that has none.
    #[inline(never)]
    pub fn lend(&mut self, processor: usize, job: Box<dyn Job>) {
        self.busy.push(processor);
        if self.mailboxes[processor - 1].jobs.put(job) == Receiver::Asleep {
            self.processors.call(processor);
        }
    }

    /// Returns the jobs that have ended to the node.
    #[inline]
    pub fn return_jobs(&mut self, node: &mut Node, now: Instant) {
        if self.awaited().any(|it| it.results.is_full()) {
            self.busy.retain(|&processor| {
                let result = self.mailboxes[processor - 1].results.take();
                result.map(|finished| node.handle_job(finished, now)).is_none()
            });
        }
    }

    /// Whether a job has ended, or a parcel has come.
    #[inline]
    pub fn has_input(&self) -> bool {
        self.awaited().any(|it| it.results.is_full())
            || self.post.as_ref().is_some_and(|it| it.ends.has_input())
    }

    /// Lets such input interrupt the first processor. Returns whether there is some already.
    #[inline]
    pub fn arm(&self) -> bool {
        self.awaited().any(|it| it.results.arm())
            || self.post.as_ref().is_some_and(|it| it.ends.arm())
    }

    /// Undoes [`Workers::arm`].
    #[inline]
    pub fn disarm(&self) {
        self.awaited().for_each(|it| it.results.disarm());
        self.post.iter().for_each(|it| it.ends.disarm());
    }

    #[inline]
    fn awaited(&self) -> impl Iterator<Item = &Mailboxes> {
        self.busy.iter().map(|processor| &self.mailboxes[processor - 1])
    }
}

/// A worker, on its own processor.
struct Worker {
    processor: usize,
    own: &'static Mailboxes,
    processors: Processors,
    clock: Clock,
    /// Only a worker with a shard has a timer.
    shard: Option<(RefCell<ShardLoop>, Idle)>,
}

impl Worker {
    fn work(mut self) -> ! {
        let (mut unflushed, mut halt_at) = (Duration::ZERO, Instant::ORIGIN);
        loop {
            let now = self.clock.now();
            let served = self.serve_shard(now);
            if let Some(job) = self.own.jobs.take() {
                self.run(job);
            } else if served.is_none() {
                if now < halt_at {
                    core::hint::spin_loop()
                } else {
                    self.rest()
                }
                continue;
            }
            let end = self.clock.now();
            halt_at = end + POLL_FOR;
            unflushed = unflushed + end.since(now);
            if unflushed >= FLUSH_EVERY {
                unflushed = Duration::ZERO;
                memory::flush_translations();
            }
        }
    }

    fn serve_shard(&self, now: Instant) -> Option<Duration> {
        self.shard.as_ref()?.0.borrow_mut().serve(now)
    }

    /// A job asks for the time between its steps. The shard gets its turns then, on a clock that the job
    /// does not see.
    fn run(&self, mut job: Box<dyn Job>) {
        let began = Cell::new(self.clock.now());
        job.run(&|| {
            let now = self.clock.now();
            let elapsed = now.since(began.get());
            began.set(began.get() + self.serve_shard(now).unwrap_or_default());
            elapsed
        });
        let took = self.clock.now().since(began.get());
        if self.own.results.put(FinishedJob { job, processor: self.processor, took })
            == Receiver::Asleep
        {
            self.processors.call(0);
        }
    }

    fn rest(&mut self) {
        let has_job = self.own.jobs.arm();
        match &mut self.shard {
            _ if has_job => {}
            Some((shard, idle)) => {
                let shard = shard.get_mut();
                if !shard.arm() {
                    idle.wait(shard.due);
                }
                shard.disarm();
            }
            None => processors::await_call(),
        }
        self.own.jobs.disarm();
    }
}
