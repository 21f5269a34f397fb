//! Multiprocessor operation: each processor has a queue pair of the NIC, a pool and a worker of its own,
//! and the first one also the console. No locks are shared while frames are processed.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::Instant;
use base::limits::{PACKET_BUFFERS, RING_SIZE};
use net::device::FrameDevice;
use netio::NetStatistics;
use pktgen::group::{Member, WORKERS_MAX};
use pktgen::nic::Nic;
use pktgen::recall::Recall;
use pktgen::tcp::Tcp;
use pktgen::{BURST, Worker};
use platform::clock::Clock;
use platform::idle::Idle;
use platform::processors::Processors;
use platform::{devices, memory};
use pool::{PAGE_BYTES, Region};
use virtio::net::{LinkState, MultiQueueConfig, MultiQueueNet, NetConfig, NicPair, Outgoing, Rss};
use virtio::transport::{PciDevice, PciDoorbell};

use crate::terminal::Terminal;
use crate::{CHECK_EVERY, ITERATIONS_BETWEEN_KEYS, cut_pool, refuse, seed};

/// Memory for the buffers of all pairs; the rest of the memory accessible to devices is for rings.
const PACKETS_BYTES: usize = memory::ARENA_MIN_BYTES as usize / 32 * 31;
/// Memory for the two rings of a pair, which have at most the default size.
const RINGS_BYTES: usize = 2 * 2 * PAGE_BYTES;
const _: () = assert!(
    PACKETS_BYTES + (WORKERS_MAX + 1) * RINGS_BYTES <= memory::ARENA_MIN_BYTES as usize,
    "rings have a place, too"
);

/// Number of buffers per pair; half of them are for templates.
const fn buffers_each(pairs: usize) -> usize {
    let part = PACKETS_BYTES / PAGE_BYTES / pairs / 2;
    if part < PACKET_BUFFERS { part } else { PACKET_BUFFERS }
}

const _: () = assert!(buffers_each(WORKERS_MAX) >= 2 * BURST);

/// Starts a worker on each processor, and does not return, if there are several processors and the NIC can
/// interrupt them. Otherwise the NIC is left in place, and the other processors stay halted.
#[inline(never)]
pub(crate) fn start_several(
    nic: &mut Option<PciDevice>,
    ring_size: u16,
    arena: &mut Option<Region>,
) {
    let (processors, _) = Processors::start(WORKERS_MAX);
    if let Some(mut nic) = nic.take_if(|nic| pairs(processors, nic) > 1) {
        if ring_size > RING_SIZE {
            refuse(&format_args!("with several processors pktgen.ring is at most {RING_SIZE}"));
        }
        let pairs = pairs(processors, &mut nic);
        start(processors, nic, (pairs, ring_size), arena)
    }
}

/// Number of queue pairs: one for each processor that the NIC can interrupt. If the NIC has an interrupt
/// line, the first processor forwards its interrupts.
fn pairs(processors: Processors, nic: &mut PciDevice) -> usize {
    if nic.has_line() {
        return processors.count();
    }
    let further = 1..processors.count();
    1 + further
        .take_while(|pair| devices::send_pair_to(nic, *pair as u16, processors.message(*pair)))
        .count()
}

/// Starts the NIC with this many queue pairs and this ring size, and a worker for each pair that it
/// supports.
fn start(
    processors: Processors,
    nic: PciDevice,
    (pairs, queue_size_max): (usize, u16),
    arena: &mut Option<Region>,
) -> ! {
    let buffers = buffers_each(pairs);
    let mut pools = || (0..pairs).map(|_| cut_pool(arena, buffers, PAGE_BYTES)).collect::<Vec<_>>();
    let (packets, templates) = (pools(), pools());
    let receive_buffers = queue_size_max.min(buffers as u16 / 2);
    let pair = NetConfig { receive_buffers, queue_size_max, ..NetConfig::DEFAULT };
    let has_line = nic.has_line();
    let table = *netio::Steering::new(pairs as u8).indirection();
    let rss = Some(Rss { key: netio::MICROSOFT_KEY, table });
    let started = MultiQueueNet::start(nic, MultiQueueConfig { pair, rss }, &packets, |bytes| {
        devices::cut(arena, bytes)
    });
    let (nic, nic_pairs) = match started {
        Ok(started) => started,
        Err(error) => refuse(&error),
    };
    let (mac, mtu) = (nic.mac().0, usize::from(nic.mtu()));
    let (seed, members) = (seed(), Member::group(nic_pairs.len()).into_iter());
    let workers = members.zip(packets.into_iter().zip(templates)).map(|(member, pools)| {
        let (packets, templates) = pools;
        let device = FrameDevice::new(packets.clone(), mtu, None);
        let tcp = Tcp::new(mac, device, crate::random()[0], Clock::new().now());
        Worker::of_group(mac, packets, templates, tcp, seed, member)
    });
    let recall = Recall::new(nic_pairs.len());
    let workers = nic_pairs.into_iter().zip(workers);
    let mut workers =
        workers.map(|(pair, worker)| EventLoop::new(processors, pair, worker, recall.clone()));
    let first = workers.next().expect("a NIC has a pair");
    for (processor, event_loop) in (1..).zip(workers) {
        processors.run(processor, move || event_loop.run());
    }
    lead(nic, has_line, first)
}

type Pair = NicPair<PciDoorbell>;

/// The data of one processor.
struct EventLoop {
    processors: Processors,
    pair: Pair,
    worker: Worker,
    recall: Recall<Pair>,
    /// Outgoing frames of the TCP/IP stack.
    waiting: VecDeque<Outgoing>,
    clock: Clock,
    iterations: u32,
    check_at: Instant,
    /// Counters of the NIC as a whole, kept by the first worker.
    nic: NetStatistics,
    /// Whether the link is up; only known to the first worker.
    is_link_up: Option<bool>,
}

impl EventLoop {
    fn new(processors: Processors, pair: Pair, worker: Worker, recall: Recall<Pair>) -> EventLoop {
        let (clock, waiting) = (Clock::new(), VecDeque::with_capacity(BURST));
        let check_at = clock.now() + CHECK_EVERY;
        let (nic, is_link_up) = (NetStatistics::default(), None);
        EventLoop {
            processors,
            pair,
            worker,
            recall,
            waiting,
            clock,
            iterations: 0,
            check_at,
            nic,
            is_link_up,
        }
    }

    /// One iteration of the loop: receives a burst, processes it, and transmits a burst. Returns true if
    /// there is time for infrequent work.
    fn step(&mut self) -> bool {
        self.iterations = self.iterations.wrapping_add(1);
        let now = self.clock.now();
        let worker = &mut self.worker;
        let received = self.pair.receive_burst(BURST, |frame| worker.handle_frame(frame, now));
        if worker.is_short_of_buffers() {
            self.pair.reclaim();
        }
        worker.poll(now);
        let sent = self.send();
        let moved = received.max(sent);
        if moved > 0 {
            let end = self.clock.now();
            self.worker.record_iteration(moved, end.since(now), end);
        }
        !self.worker.is_awake(now) || self.iterations.is_multiple_of(ITERATIONS_BETWEEN_KEYS)
    }

    /// Transmits the frames of the worker, and then those of TCP.
    fn send(&mut self) -> usize {
        let sent = self.pair.send_burst(self.worker.outgoing());
        while self.waiting.len() < BURST {
            let Some(outgoing) = self.worker.poll_tcp() else { break };
            self.waiting.push_back(outgoing);
        }
        if self.waiting.is_empty() {
            sent
        } else {
            sent + self.pair.send_packets(&mut self.waiting)
        }
    }

    /// Infrequent work. Returns true if a quarter of a second has passed.
    fn housekeeping(&mut self) -> bool {
        let now = self.clock.now();
        self.worker.set_nic(self.nic_status());
        self.worker.synchronize(now);
        if self.worker.take_call() {
            self.call_others();
        }
        if now < self.check_at {
            return false;
        }
        self.check_at = now + CHECK_EVERY;
        if self.worker.is_awake(now) {
            memory::flush_translations();
        }
        self.pair.remind();
        if let Some(fault) = self.pair.fault() {
            refuse(&fault);
        }
        true
    }

    /// The status of the NIC for the worker.
    fn nic_status(&self) -> Nic {
        let NetStatistics { link_changes, restarts, .. } = self.nic;
        let statistics = NetStatistics { link_changes, restarts, ..self.pair.statistics() };
        Nic { statistics, is_link_up: self.is_link_up, is_packed: None }
    }

    /// Updates the link state, on the first worker.
    fn note_link(&mut self, link: LinkState) {
        let is_up = link == LinkState::Up;
        let has_changed = self.is_link_up.replace(is_up).is_some_and(|was_up| was_up != is_up);
        self.nic.link_changes += u64::from(has_changed);
    }

    /// Wakes the other workers.
    fn call_others(&self) {
        let own = usize::from(self.pair.number());
        let pairs = usize::from(self.worker.group().map_or(1, Member::lanes));
        (0..pairs).filter(|other| *other != own).for_each(|other| self.processors.call(other));
    }

    /// Sleeps, unless there is something to do, or `is_called`. A command that was given since the last check
    /// comes with an interrupt, which ends the sleep.
    fn rest(
        &mut self,
        idle: &mut Idle,
        serve_at: Option<Instant>,
        is_called: impl FnOnce(&EventLoop) -> bool,
    ) {
        let now = self.clock.now();
        if self.worker.is_awake(now) {
            return;
        }
        if !self.pair.arm_interrupts() && !is_called(self) {
            let due = [self.worker.poll_timeout(now), serve_at, Some(self.check_at)];
            idle.wait(Instant::earliest(due));
        }
        self.pair.disarm_interrupts();
    }

    fn run(mut self) {
        let mut idle = Idle::new(self.clock);
        loop {
            if !self.step() {
                continue;
            }
            if self.recall.is_on() {
                self = self.lend();
            }
            self.housekeeping();
            self.rest(&mut idle, None, |event_loop| event_loop.recall.is_on());
        }
    }

    /// Lends the queue pair to the first worker.
    fn lend(self) -> EventLoop {
        let pair = self.recall.lend(self.pair.number().into(), self.pair);
        EventLoop { pair, ..self }
    }

    /// Restarts the NIC with the pairs of all workers.
    fn restart(mut self, nic: &mut MultiQueueNet<PciDevice>) -> EventLoop {
        self.nic.restarts += 1;
        let (processors, pair) = (self.processors, self.pair);
        let wake = || (1..self.recall.workers()).for_each(|other| processors.call(other));
        let pair = self.recall.with_all(pair, wake, |pairs| {
            if nic.restart(pairs).is_err() {
                refuse(&"the network card could not be restarted after a reset");
            }
        });
        EventLoop { pair, ..self }
    }
}

/// The first processor: a worker that also handles the console and the NIC.
///
/// If the NIC has an interrupt line, the processor that acknowledges it wakes the others. It never sleeps
/// while the line is high, because then the line could not rise again.
fn lead(mut nic: MultiQueueNet<PciDevice>, has_line: bool, mut event_loop: EventLoop) -> ! {
    let mut terminal = Terminal::new(&format_args!(
        "network card {}, {} queue pairs, {} processors",
        nic.mac(),
        event_loop.worker.group().map_or(1, Member::lanes),
        event_loop.processors.count(),
    ));
    event_loop.note_link(nic.link());
    let mut idle = Idle::new(event_loop.clock);
    loop {
        if !event_loop.step() {
            continue;
        }
        let is_console_quiet = terminal.serve(&mut event_loop.worker, event_loop.clock);
        if event_loop.housekeeping() {
            if nic.needs_reset() {
                event_loop = event_loop.restart(&mut nic);
            }
            event_loop.note_link(nic.link());
        }
        if has_line {
            pass_on(&mut nic, &event_loop);
        }
        if is_console_quiet {
            let serve_at = terminal.poll_timeout(event_loop.clock.now());
            event_loop
                .rest(&mut idle, serve_at, |event_loop| has_line && pass_on(&mut nic, event_loop));
        }
    }
}

/// Acknowledges the NIC's interrupt line, and wakes the other workers if it was high.
fn pass_on(nic: &mut MultiQueueNet<PciDevice>, event_loop: &EventLoop) -> bool {
    let is_called = nic.acknowledge_interrupt();
    if is_called {
        event_loop.call_others();
    }
    is_called
}
