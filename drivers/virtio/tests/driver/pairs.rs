//! Tests of NICs with several queue pairs, each on a core of its own, and of the control queue.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use netio::limits::INDIRECTION_ENTRIES;
use netio::{MICROSOFT_KEY, Steering};
use pool::{Frame, PAGE_BYTES, Pool};
use virtio::fake::{FakeDoorbell, FakeNetwork, FakeOptions, FakeTransport, PACKED, allocate};
use virtio::net::{
    FurtherPairs, LinkState, MultiQueueConfig, NetConfig, NicPair, Rss, Spreading, Started,
};
use virtio::queue::QueueError;
use virtio::{InitError, MultiQueueNet, VirtioNet};

type Nic = MultiQueueNet<FakeTransport>;
type Pair = NicPair<FakeDoorbell>;

/// 16 for receiving, and as many transmitted ones as are recovered together.
const BUFFERS: usize = 96;
const DEPTH: u16 = 16;
const CONFIG: MultiQueueConfig = MultiQueueConfig {
    pair: NetConfig { queue_size_max: 32, receive_buffers: DEPTH, ..NetConfig::DEFAULT },
    rss: None,
};
/// Maximum number of polls of a worker before it reports missing frames.
const TURNS_MAX: u32 = 20_000_000;
const OK: u8 = 0;
const REFUSED: u8 = 1;
const RSS: u64 = 1 << 60;

fn pools(count: usize) -> Vec<Pool> {
    (0..count).map(|_| Pool::on_heap(BUFFERS, PAGE_BYTES)).collect()
}

fn frame(pool: &Pool, bytes: &[u8]) -> Frame {
    let mut frame = pool.allocate_frame().unwrap();
    frame.append_copy(bytes);
    frame
}

/// Reports the end, also when a test fails, so that nobody waits for it.
struct Over<'a>(&'a AtomicBool);

impl Drop for Over<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

/// Runs `work` while another thread calls `serve` again and again.
pub fn while_serving<R>(mut serve: impl FnMut() + Send, work: impl FnOnce() -> R) -> R {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Acquire) {
                serve();
                thread::yield_now();
            }
        });
        let _over = Over(&is_over);
        work()
    })
}

/// Runs `work` while the NIC answers every command on its last queue with `answer`. Also returns the
/// commands.
fn with_commands<R>(
    network: &FakeNetwork,
    queue: u16,
    answer: u8,
    work: impl FnOnce() -> R,
) -> (R, Vec<Vec<u8>>) {
    let mut commands = Vec::new();
    let result = while_serving(|| commands.extend(network.serve_control(queue, answer)), work);
    (result, commands)
}

fn start_with(
    options: FakeOptions,
    config: MultiQueueConfig,
    pools: &[Pool],
    answer: u8,
) -> (Result<Started<FakeTransport>, InitError>, FakeNetwork, Vec<Vec<u8>>) {
    let control = options.queue_sizes.len() as u16 - 1;
    let (transport, network) = FakeNetwork::new(options);
    let start = || MultiQueueNet::start(transport, config, pools, allocate);
    let (started, commands) = with_commands(&network, control, answer, start);
    (started, network, commands)
}

fn start(pairs: u16, rings: u64) -> (Nic, Vec<Pair>, FakeNetwork, Vec<Pool>) {
    let mut options = FakeNetwork::options_with_pairs(pairs);
    options.features |= rings;
    let pools = pools(usize::from(pairs));
    let (started, network, _) = start_with(options, CONFIG, &pools, OK);
    let (nic, pairs) = started.unwrap();
    (nic, pairs, network, pools)
}

#[test]
fn p16_commands_go_to_the_queue_behind_all_pairs_that_the_nic_has() {
    for rings in [0, PACKED] {
        let mut options = FakeNetwork::options_with_pairs(8);
        options.features |= rings;
        let pools = pools(3);
        let (started, network, commands) = start_with(options, CONFIG, &pools, OK);
        let (nic, pairs) = started.unwrap();
        assert_eq!(commands, [[4, 0, 3, 0]], "VQ_PAIRS_SET, 3");
        assert_eq!((pairs.len(), nic.spreading()), (3, Spreading::Automatic));
        assert_eq!(network.device().kicks(16), 1);
        assert_eq!((nic.mac().0[5], nic.mtu(), nic.link()), (1, 1500, LinkState::Up));
        for (pair, pool) in pairs.iter().zip(&pools) {
            assert_eq!(pair.statistics().receive_buffers, DEPTH);
            assert_eq!(pool.free(), BUFFERS - usize::from(DEPTH), "each has its own pool");
        }
    }
}

#[test]
fn a_nic_with_one_pair_is_told_nothing() {
    // The NIC has only one pair, or no control queue, or only one pair is requested.
    let mut without_commands = FakeNetwork::options_with_pairs(4);
    without_commands.features &= !(1 << 17);
    let cases = [
        (FakeNetwork::options(), 4),
        (without_commands, 4),
        (FakeNetwork::options_with_pairs(4), 1),
    ];
    for (options, wanted) in cases {
        let pools = pools(wanted);
        let (started, network, commands) = start_with(options, CONFIG, &pools, REFUSED);
        let (nic, pairs) = started.unwrap();
        assert_eq!((pairs.len(), nic.spreading()), (1, Spreading::None));
        assert!(commands.is_empty());
        assert_eq!(network.device().accepted_features() & (1 << 17 | 1 << 22), 0);
    }
}

#[test]
fn a_nic_that_hashes_is_told_the_key_and_the_table() {
    let steering = Steering::new(3);
    let rss = Rss { key: MICROSOFT_KEY, table: *steering.indirection() };
    let mut options = FakeNetwork::options_with_pairs(4);
    options.features |= RSS;
    options.configuration.resize(24, 0);
    options.configuration[17] = 40;
    options.configuration[18..20].copy_from_slice(&128_u16.to_le_bytes());
    options.configuration[20..24].copy_from_slice(&0b1_1101_1111_u32.to_le_bytes());
    let config = MultiQueueConfig { rss: Some(rss), ..CONFIG };
    let (started, _, commands) = start_with(options.clone(), config, &pools(3), OK);
    let (nic, pairs) = started.unwrap();
    assert_eq!((pairs.len(), nic.spreading()), (3, Spreading::Rss));
    let command = &commands[0];
    assert_eq!(commands.len(), 1);
    assert_eq!(command[..2], [4, 1]);
    assert_eq!(command[2..6], [0b01_1111, 0, 0, 0], "what both know");
    assert_eq!(command[6..10], [127, 0, 0, 0], "the mask, and where the rest goes");
    let table: Vec<u16> = command[10..10 + 2 * INDIRECTION_ENTRIES]
        .chunks(2)
        .map(|pair| u16::from_le_bytes([pair[0], pair[1]]))
        .collect();
    assert!(table.iter().enumerate().all(|(entry, pair)| usize::from(*pair) == entry % 3));
    let rest = &command[10 + 2 * INDIRECTION_ENTRIES..];
    assert_eq!(rest[..3], [3, 0, 40], "transmit queues, bytes of the key");
    assert_eq!(rest[3..], MICROSOFT_KEY);
    drop((nic, pairs));

    // The NIC has fewer pairs than the table refers to: they share the flows of the others.
    let mut fewer = options.clone();
    fewer.configuration[8] = 2;
    fewer.queue_sizes.truncate(5);
    let (started, _, commands) = start_with(fewer, config, &pools(3), OK);
    assert_eq!(started.unwrap().1.len(), 2);
    let entry = |entry: usize| commands[0][10 + 2 * entry];
    assert_eq!([0, 1, 2, 3, 4, 5].map(entry), [0, 1, 0, 0, 1, 0]);

    // Without a request, or without support, the NIC distributes flows by itself.
    let (started, ..) = start_with(options.clone(), CONFIG, &pools(3), OK);
    assert_eq!(started.unwrap().0.spreading(), Spreading::Automatic);
    // The NIC claims to support it, but does not.
    options.configuration[17] = 39;
    let (started, ..) = start_with(options, config, &pools(3), OK);
    assert_eq!(started.unwrap_err(), InitError::Configuration);
}

#[test]
fn a_nic_that_refuses_or_says_nothing_is_not_used() {
    let pools = pools(2);
    let free = |pools: &[Pool]| pools.iter().all(|pool| pool.free() == BUFFERS);
    let options = FakeNetwork::options_with_pairs(2);
    let (started, network, _) = start_with(options.clone(), CONFIG, &pools, REFUSED);
    assert_eq!(started.unwrap_err(), InitError::ControlRefused);
    assert!(network.device().status().is_empty() && free(&pools), "it was reset");

    let (transport, network) = FakeNetwork::new(options.clone());
    let started = MultiQueueNet::start(transport, CONFIG, &pools, allocate);
    assert_eq!(started.unwrap_err(), InitError::ControlSilent);
    assert!(network.device().status().is_empty() && free(&pools));

    type Change = fn(&mut FakeOptions);
    let refusals: [(Change, InitError); 4] = [
        (|it| it.queue_sizes.truncate(3), InitError::NoQueue(3)),
        (|it| it.queue_sizes.truncate(4), InitError::NoQueue(4)),
        (|it| it.configuration[9] = 0xff, InitError::Configuration),
        (|it| it.configuration[8] = 0, InitError::Configuration),
    ];
    for (refusal, error) in refusals {
        let mut options = options.clone();
        refusal(&mut options);
        let (transport, _network) = FakeNetwork::new(options);
        let started = MultiQueueNet::start(transport, CONFIG, &pools, allocate);
        assert_eq!(started.unwrap_err(), error);
        assert!(free(&pools));
    }
}

#[test]
fn each_pair_works_on_a_thread_of_its_own() {
    const FRAMES: u64 = 20_000;
    for rings in [0, PACKED] {
        let (nic, mut pairs, network, pools) = start(3, rings);
        let echo = || (0..3).for_each(|number| _ = network.pair(number).echo());
        while_serving(echo, || {
            thread::scope(|scope| {
                for (pair, pool) in pairs.iter_mut().zip(&pools) {
                    scope.spawn(move || work(pair, pool, FRAMES));
                }
            });
        });
        for (number, pair) in (0..).zip(&pairs) {
            let statistics = pair.statistics();
            assert_eq!((statistics.sent_frames, statistics.received_frames), (FRAMES, FRAMES));
            let device = network.device();
            assert_eq!(statistics.kicks, device.kicks(2 * number) + device.kicks(2 * number + 1));
            assert!(device.kicks(2 * number + 1) > 0);
        }
        drop(nic);
        drop(pairs);
        assert!(pools.iter().all(|pool| pool.free() == BUFFERS));
    }
}

/// Sends numbered frames on this pair, and waits for each to return.
fn work(pair: &mut Pair, pool: &Pool, frames: u64) {
    let (mut sent, mut received) = (0_u64, 0_u64);
    for _ in 0..TURNS_MAX {
        if received == frames {
            return;
        }
        let mut outgoing = VecDeque::new();
        while sent < frames && sent < received + 8 {
            let number = sent << 8 | u64::from(pair.number());
            outgoing.push_back(frame(pool, &[&number.to_le_bytes()[..], &[0; 52]].concat()));
            sent += 1;
        }
        pair.send_burst(&mut outgoing);
        assert!(outgoing.is_empty());
        let number = pair.number();
        pair.receive_burst(8, |frame| {
            assert_eq!(frame[..8], (received << 8 | u64::from(number)).to_le_bytes());
            received += 1;
        });
        thread::yield_now();
    }
    panic!("pair {} stands still", pair.number());
}

#[test]
fn a_violation_on_one_pair_leaves_the_others_alone_until_the_restart() {
    for rings in [0, PACKED] {
        let (mut nic, mut pairs, network, pools) = start(3, rings);
        network.device().with_ring(2, |ring| {
            ring.raw_complete(31, 60);
            ring.announce();
        });
        assert_eq!(pairs[1].receive_burst(8, drop), 0);
        assert_eq!(pairs[1].fault(), Some(QueueError::NotOutstanding));
        // In a packed ring the violation has overwritten a buffer that the NIC had not fetched.
        let is_split = rings != PACKED;
        assert_eq!(network.pair(1).deliver(&[vec![1; 60]]), usize::from(is_split));
        assert_eq!(pairs[1].receive_burst(8, drop), 0, "it is never believed again");
        for number in [0, 2] {
            assert_eq!(network.pair(number).deliver(&[vec![7; 60]]), 1);
            let pair = &mut pairs[usize::from(number)];
            assert_eq!((pair.receive_burst(8, drop), pair.fault()), (1, None));
        }

        pairs[0].send_burst(&mut VecDeque::from([frame(&pools[0], &[1; 60])]));
        network.device().demand_reset();
        assert!(nic.needs_reset());
        let (restarted, commands) = with_commands(&network, 6, OK, || nic.restart(&mut pairs));
        assert_eq!((restarted, commands), (Ok(()), vec![vec![4, 0, 3, 0]]));
        for (number, pair) in (0..).zip(&mut pairs) {
            assert_eq!((pair.fault(), pair.statistics().transmit_buffers), (None, 0));
            assert_eq!(pools[usize::from(number)].free(), BUFFERS - usize::from(DEPTH));
            let mut outgoing = VecDeque::from([frame(&pools[usize::from(number)], &[9; 60])]);
            pair.send_burst(&mut outgoing);
            assert_eq!(network.pair(number).echo(), 1);
            assert_eq!(pair.receive_burst(8, drop), 1);
        }
        // The NIC is dropped first: the buffers of its pairs are recovered with them.
        drop(nic);
        pairs.pop();
        assert_eq!(pools[2].free(), BUFFERS);
        drop(pairs);
        assert!(pools.iter().all(|pool| pool.free() == BUFFERS));
    }
}

#[test]
fn a_pair_that_goes_before_its_nic_keeps_what_the_nic_may_write_to() {
    let (nic, mut pairs, network, pools) = start(2, 0);
    drop(pairs.pop());
    assert_eq!(network.pair(1).deliver(&[vec![1; 60]]), 1, "it still does");
    assert_eq!(pools[1].free(), BUFFERS - usize::from(DEPTH));
    drop(nic);
    assert_eq!(network.pair(0).deliver(&[vec![1; 60]]), 0, "the NIC is stopped");
    drop(pairs);
    assert_eq!([pools[0].free(), pools[1].free()], [BUFFERS, BUFFERS - usize::from(DEPTH)]);
}

#[test]
#[should_panic(expected = "all of its pairs")]
fn a_nic_is_not_restarted_under_a_pair_that_is_elsewhere() {
    let (mut nic, mut pairs, _network, _pools) = start(2, 0);
    let _elsewhere = pairs.pop();
    let _ = nic.restart(&mut pairs);
}

#[test]
fn a_pair_that_the_nic_has_not_moved_is_notified_again_by_itself() {
    for rings in [0, PACKED] {
        let (nic, mut pairs, network, pools) = start(2, rings);
        let kicks = || [0, 1, 2, 3].map(|queue| network.device().kicks(queue));
        let start = kicks();
        let more = |more: [u64; 4]| [0, 1, 2, 3].map(|queue| start[queue] + more[queue]);
        pairs[1].send_burst(&mut VecDeque::from([frame(&pools[1], &[1; 60])]));
        assert_eq!(kicks(), more([0, 0, 0, 1]));
        pairs[1].remind();
        assert_eq!(kicks(), more([0, 0, 1, 2]), "the frame is still there, and nothing has come");
        assert_eq!(network.pair(1).echo(), 1);
        assert_eq!(pairs[1].receive_burst(8, drop), 1);
        let kicked = kicks();
        pairs[1].remind();
        assert_eq!(kicks(), kicked, "it works");
        drop((nic, pairs));
    }
}

#[test]
fn a_nic_starts_all_of_its_further_pairs_or_none() {
    let start = |options: FakeOptions| {
        let (pools, control) = (pools(3), options.queue_sizes.len() as u16 - 1);
        let rss = Rss { key: MICROSOFT_KEY, table: *Steering::new(3).indirection() };
        let further = FurtherPairs { pools: &pools[1..], config: CONFIG.pair, rss };
        let (transport, network) = FakeNetwork::new(options);
        let first = (CONFIG.pair, pools[0].clone());
        let start = || VirtioNet::with_further_pairs(transport, first, &further, allocate).unwrap();
        let ((nic, pairs), commands) = with_commands(&network, control, OK, start);
        assert!(pairs.iter().all(|pair| pair.statistics().receive_buffers == DEPTH));
        (nic.spreading(), Vec::from_iter(pairs.iter().map(Pair::number)), commands.concat())
    };
    assert_eq!(start(FakeNetwork::options_with_pairs(2)), (Spreading::None, vec![], vec![]));
    let mut options = FakeNetwork::options_with_pairs(4);
    assert_eq!(start(options.clone()), (Spreading::Automatic, vec![1, 2], vec![4, 0, 3, 0]));
    options.features |= RSS;
    options.configuration.resize(24, 0);
    options.configuration[17..21].copy_from_slice(&[40, 128, 0, 0b11_1111]);
    let (spreading, _, command) = start(options);
    assert_eq!(
        (spreading, &command[..3]),
        (Spreading::Rss, &[4, 1, 0b10][..]),
        "only TCP is hashed"
    );
}
