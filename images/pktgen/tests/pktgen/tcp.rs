//! A source and a sink on a simulated wire, with NICs that support different offloads.

use std::net::Ipv4Addr;

use base::{Duration, Instant, Prng};
use net::device::{FrameDevice, Offloads};
use netio::{OffloadSet, Outgoing, TransmitOffload};
use pktgen::settings::Offloading;
use pktgen::tcp::{Ending, Outcome, PORT, SILENT_MAX, SINKS_MAX, Tcp};
use pool::{Frame, FrameChain, LARGE_BUFFER_BYTES, PAGE_BYTES, Pool};

use crate::assert_whole;

const STEP: Duration = Duration::from_micros(50);

struct End {
    tcp: Tcp,
    offloading: Offloading,
    pool: Pool,
    large: Pool,
}

impl End {
    /// The stack of a machine whose NIC supports `offered`, with these offloads requested.
    fn new(number: u8, offered: OffloadSet, offloading: Offloading, now: Instant) -> End {
        let pool = Pool::on_heap(512, PAGE_BYTES);
        let large = Pool::on_heap(24, LARGE_BUFFER_BYTES);
        let is_large = offloading == Offloading::All;
        let offloads = (offloading != Offloading::None).then(|| {
            Offloads::new(offered, offloading.wanted(), pool.clone(), large.clone(), is_large)
        });
        let device = FrameDevice::new(pool.clone(), 1500, offloads);
        let tcp = Tcp::new([2, 0x77, 0, 0, 0, number], device, u64::from(number), now);
        End { tcp, offloading, pool, large }
    }

    /// A packet received from the NIC: in buffers of a page each, unless it fits in one.
    fn receive(&mut self, bytes: &[u8], is_verified: bool) {
        let mut chain: Option<FrameChain> = None;
        for part in bytes.chunks(PAGE_BYTES - pool::HEADROOM_BYTES) {
            let mut frame = self.pool.allocate_frame().expect("the pool suffices");
            frame.append(part.len()).copy_from_slice(part);
            match &mut chain {
                None => chain = Some(FrameChain::new(frame)),
                Some(chain) => chain.push(frame).expect("64 KiB are 17 parts"),
            }
        }
        let Some(frame) = chain.and_then(|chain| self.tcp.gather(chain)) else { return };
        self.tcp.handle_frame(frame, is_verified);
    }
}

struct World {
    now: Instant,
    ends: [End; 2],
    prng: Prng,
    /// Number of lost frames per 1000.
    loss: u64,
    largest: usize,
}

impl World {
    fn new(offered: OffloadSet, offloading: Offloading) -> World {
        let now = Instant::from_millis(1);
        let ends = [1, 2].map(|number| End::new(number, offered, offloading, now));
        World { now, ends, prng: Prng::new(7), loss: 0, largest: 0 }
    }

    fn step(&mut self) {
        self.now += STEP;
        for from in 0..2 {
            self.ends[from].tcp.poll(self.now);
            while let Some(Outgoing { frame, offload }) = self.ends[from].tcp.poll_transmit() {
                self.largest = self.largest.max(frame.len());
                assert!(frame.len() <= 1514 || matches!(offload, TransmitOffload::Segment(..)));
                if !self.prng.chance(self.loss, 1000) {
                    self.deliver(1 - from, &frame, offload);
                }
            }
        }
    }

    /// Like a switch: partial checksums are passed on if the receiver supports them.
    fn deliver(&mut self, to: usize, frame: &Frame, offload: TransmitOffload) {
        let is_verified = offload != TransmitOffload::None;
        let end = &mut self.ends[to];
        assert!(!is_verified || end.offloading != Offloading::None);
        end.receive(frame, is_verified);
    }

    /// The second machine listens, and the first begins to send to it.
    fn connect(&mut self, duration: Duration) {
        let to = self.ends[1].tcp.address();
        self.ends[1].tcp.listen(PORT);
        self.ends[0].tcp.connect(to, PORT, duration, self.now);
    }

    /// Lets the first machine send to the second for this time. All data must arrive, at its position.
    #[track_caller]
    fn transfer(&mut self, duration: Duration) -> Outcome {
        self.connect(duration);
        let outcome = self.outcome();
        assert_whole(&outcome);
        outcome
    }

    fn outcome(&mut self) -> Outcome {
        for _ in 0..2_000_000 {
            self.step();
            if let Some(outcome) = self.ends[0].tcp.take_outcome() {
                return outcome;
            }
        }
        panic!("it does not end");
    }

    fn assert_nothing_is_held(&mut self) {
        (0..1_000).for_each(|_| self.step());
        for End { pool, large, .. } in &self.ends {
            let (pool, large) = (pool.statistics(), large.statistics());
            assert_eq!((pool.free, large.free), (pool.buffers, large.buffers));
        }
    }
}

#[test]
fn without_a_nic_that_helps_the_stack_does_everything() {
    let mut world = World::new(OffloadSet::NONE, Offloading::None);
    let outcome = world.transfer(Duration::from_millis(100));
    assert_eq!((outcome.repeats.segments, world.largest), (0, 1514));
    assert_eq!(outcome.used.summed_here, 0, "smoltcp does it");
    let sink = world.ends[1].tcp.sink_statistics();
    assert_eq!((sink.finished, sink.bytes, sink.port), (1, outcome.sent, Some(PORT)));
    world.assert_nothing_is_held();
}

#[test]
fn a_nic_that_computes_checksums_gets_all_of_them() {
    let offered = Offloading::Checksums.wanted();
    let mut world = World::new(offered, Offloading::Checksums);
    let outcome = world.transfer(Duration::from_millis(50));
    let used = outcome.used;
    assert!(used.summed_by_card > 100 && used.verified_by_card > 10);
    assert_eq!((used.summed_here, used.verified_here, used.cut_by_card), (0, 0, 0));
    assert_eq!(world.largest, 1514);
    world.assert_nothing_is_held();
}

#[test]
fn a_nic_that_cuts_gets_segments_of_64_kib() {
    let mut world = World::new(Offloading::All.wanted(), Offloading::All);
    let outcome = world.transfer(Duration::from_millis(50));
    assert!(outcome.used.cut_by_card > 10);
    assert_eq!(outcome.used.cut_here, 0);
    assert!((60_000..=14 + 65_535).contains(&world.largest), "{}", world.largest);
    let copied = [0, 1].map(|end: usize| world.ends[end].tcp.copied_bytes());
    let merge = world.ends[1].tcp.offload_status().used.merge;
    assert_eq!((merge.received, merge.merged), (0, 0), "the NIC of the other end merges");
    assert_eq!(copied[0], 0, "from TCP's window to the NIC in one buffer");
    assert!(copied[1] > 0, "put together, where the NIC has buffers of a page only");
    world.assert_nothing_is_held();
}

#[test]
fn where_the_nic_cuts_nothing_the_processor_does() {
    let mut world = World::new(OffloadSet::NONE, Offloading::All);
    let outcome = world.transfer(Duration::from_millis(50));
    let used = outcome.used;
    assert!(used.cut_here > 10 && used.cut_into > 10 * used.cut_here, "{used:?}");
    assert!(used.verified_here > 10 && used.bad_checksum == 0);
    assert_eq!((used.cut_by_card, used.refused, world.largest), (0, 0, 1514));
    assert!(world.ends[0].tcp.copied_bytes() > 1_000_000);
    // The receiver merges the segments of a burst, and its stack sees fewer and longer ones.
    let merge = world.ends[1].tcp.offload_status().used.merge;
    assert!(merge.merged > 10 && merge.appended > 5 * merge.merged, "{merge:?}");
    world.assert_nothing_is_held();
}

#[test]
fn what_is_lost_is_sent_again_and_counted() {
    for offloading in [Offloading::None, Offloading::All] {
        let mut world = World::new(Offloading::All.wanted(), offloading);
        world.loss = 20;
        let outcome = world.transfer(Duration::from_secs(2));
        assert!(outcome.repeats.segments > 0 && outcome.repeats.bytes > 0, "{outcome:?}");
        world.loss = 0;
        world.assert_nothing_is_held();
    }
}

#[test]
fn a_wrong_checksum_costs_its_frame() {
    let mut world = World::new(OffloadSet::NONE, Offloading::Checksums);
    world.connect(Duration::from_secs(1));
    world.ends[0].tcp.poll(world.now);
    (0..10).for_each(|_| world.step());
    // One bit is flipped in all frames from now on.
    for _ in 0..10 {
        world.now += Duration::from_secs(1);
        world.ends[0].tcp.poll(world.now);
        while let Some(outgoing) = world.ends[0].tcp.poll_transmit() {
            let mut bytes = outgoing.frame.to_vec();
            *bytes.last_mut().unwrap() ^= 1;
            world.ends[1].receive(&bytes, false);
        }
    }
    let bytes = world.ends[1].tcp.sink_statistics().bytes;
    world.ends[1].tcp.poll(world.now);
    assert_eq!(world.ends[1].tcp.sink_statistics().bytes, bytes);
    assert!(world.ends[1].tcp.offload_status().used.bad_checksum > 0);
}

#[test]
fn who_is_not_there_or_does_not_listen_is_no_sink() {
    let mut world = World::new(OffloadSet::NONE, Offloading::None);
    let second = Duration::from_secs(1);
    for to in [Ipv4Addr::new(198, 18, 0, 77), world.ends[1].tcp.address()] {
        world.ends[0].tcp.connect(to, 80, second, world.now);
        assert_eq!(world.outcome().ending, Ending::Unanswered);
    }
    world.assert_nothing_is_held();
}

#[test]
fn a_source_that_is_stopped_leaves_a_sink_that_listens() {
    let mut world = World::new(Offloading::All.wanted(), Offloading::All);
    let to = world.ends[1].tcp.address();
    world.ends[1].tcp.listen(PORT);
    for _ in 0..3 * SINKS_MAX {
        world.ends[0].tcp.connect(to, PORT, Duration::from_secs(9), world.now);
        (0..200).for_each(|_| world.step());
        assert_eq!(world.ends[1].tcp.sink_statistics().connections, 1);
        world.ends[0].tcp.stop(world.now);
        (0..200).for_each(|_| world.step());
    }
    assert_eq!(world.ends[1].tcp.sink_statistics().connections, 0);
    world.transfer(Duration::from_millis(50));
    world.assert_nothing_is_held();
}

#[test]
fn who_is_silent_is_disconnected() {
    let mut world = World::new(OffloadSet::NONE, Offloading::None);
    world.connect(Duration::from_secs(3_600));
    (0..100).for_each(|_| world.step());
    // From now on no frames arrive.
    world.loss = 1000;
    world.now += SILENT_MAX;
    (0..10).for_each(|_| world.step());
    assert_eq!(world.ends[1].tcp.sink_statistics().connections, 0);
    world.loss = 0;
    assert!(matches!(world.outcome().ending, Ending::Broken));
    world.transfer(Duration::from_millis(50));
}

#[test]
fn frames_of_strangers_are_survived() {
    let mut world = World::new(Offloading::All.wanted(), Offloading::All);
    world.connect(Duration::from_millis(300));
    for _ in 0..3_000 {
        world.now += STEP;
        for from in 0..2 {
            world.ends[from].tcp.poll(world.now);
            while let Some(Outgoing { frame, offload }) = world.ends[from].tcp.poll_transmit() {
                if world.prng.chance(1, 5) {
                    // Another machine replays frames with modified bits or lengths, and the NIC does not
                    // notice.
                    let mut bytes = frame.to_vec();
                    let headers = bytes.len().min(80) as u64;
                    bytes[world.prng.below(headers) as usize] ^= 1 << world.prng.below(8);
                    bytes.truncate(1 + world.prng.below(bytes.len() as u64) as usize);
                    world.ends[1 - from].receive(&bytes, true);
                }
                world.deliver(1 - from, &frame, offload);
            }
        }
    }
    // Whatever happened to that connection: the next one is served.
    world.ends[0].tcp.stop(world.now);
    (0..100).for_each(|_| world.step());
    world.transfer(Duration::from_millis(50));
}
