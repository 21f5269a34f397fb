//! Checks that no memory is allocated for a frame: the driver is called ten thousand times with each ring
//! format, while a counting allocator is active. Allocations of the simulated NIC do not count.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::collections::VecDeque;
use std::hint::black_box;

use pool::{Frame, PAGE_BYTES, Pool};
use virtio::VirtioNet;
use virtio::fake::{EVENT_INDEX, FakeNetwork, FakeTransport, PACKED, allocate};
use virtio::net::{NetConfig, Outgoing, TransmitOffload};

const BURSTS: usize = 10_000;
const BURST: usize = 32;
const RINGS: [u64; 4] = [EVENT_INDEX, 0, EVENT_INDEX | PACKED, PACKED];

thread_local! {
    /// Number of allocations of this thread.
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

/// The system's allocator with a counter.
struct Counting;

// SAFETY: it is the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: the caller's promise.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: the caller's promise.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Runs `work`, and returns the number of allocations.
fn allocations(work: impl FnOnce()) -> u64 {
    let before = ALLOCATIONS.get();
    work();
    ALLOCATIONS.get() - before
}

fn start(rings: u64) -> (VirtioNet<FakeTransport>, FakeNetwork, Pool) {
    let pool = Pool::on_heap(512, PAGE_BYTES);
    let mut options = FakeNetwork::options();
    options.features = options.features & !EVENT_INDEX | rings;
    let (transport, network) = FakeNetwork::new(options);
    let config = NetConfig { queue_size_max: 64, receive_buffers: 48, ..NetConfig::DEFAULT };
    let nic = VirtioNet::new(transport, config, pool.clone(), allocate).unwrap();
    (nic, network, pool)
}

/// All calls of a typical loop around `turn`, which receives and returns a burst. Bursts have all lengths, so
/// that rings wrap at every position, and are found empty and full.
fn count_turns(rings: u64, mut turn: impl FnMut(&mut VirtioNet<FakeTransport>) -> usize) {
    let (mut nic, network, pool) = start(rings);
    let arrivals = vec![vec![7; 60]; BURST];
    let mut allocated = 0;
    for number in 0..BURSTS {
        let delivered = network.deliver(&arrivals[..1 + number % BURST]);
        allocated += allocations(|| {
            assert_eq!(turn(&mut nic), delivered);
            nic.reclaim();
            let _ = nic.arm_interrupts();
            nic.disarm_interrupts();
            black_box(nic.check_link());
            black_box(nic.statistics());
        });
        network.take_packets(BURST);
    }
    assert_eq!(allocated, 0, "rings {rings:#x}");
    assert!(pool.statistics().exhausted == 0 && nic.fault().is_none());
}

#[test]
fn an_allocation_would_be_noticed() {
    assert_eq!(allocations(|| drop(black_box(Box::new(7)))), 1);
}

#[test]
fn frames_go_in_and_out_without_the_heap() {
    for rings in RINGS {
        let mut frames: VecDeque<Frame> = VecDeque::with_capacity(BURST);
        count_turns(rings, |nic| {
            let received = nic.receive_burst(BURST, |frame| frames.push_back(frame));
            nic.send_burst(&mut frames);
            received
        });
    }
}

#[test]
fn packets_go_in_and_out_without_the_heap() {
    for rings in RINGS {
        let mut packets: VecDeque<Outgoing> = VecDeque::with_capacity(BURST);
        count_turns(rings, |nic| {
            let received = nic.receive_packets(BURST, |received| {
                let frame =
                    received.frames.into_single().expect("a NIC without offloads fills one");
                packets.push_back(Outgoing { frame, offload: TransmitOffload::None });
            });
            nic.send_packets(&mut packets);
            received
        });
    }
}
