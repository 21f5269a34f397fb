//! The driver of the NIC, with a faulty NIC: on rings of either format, with and without all
//! that it could take over.

use std::collections::VecDeque;

use pool::{PAGE_BYTES, Pool};
use virtio::VirtioNet;
use virtio::fake::{EVENT_INDEX, FakeNetwork, PACKED, allocate};
use virtio::net::{
    NetConfig, OffloadSet, Outgoing, PartialChecksum, RECEIVE_QUEUE, SegmentKind, Segmentation,
    TRANSMIT_QUEUE, TransmitOffload,
};

use crate::injector::FaultInjector;
use crate::input::Input;

const BUFFERS: usize = 24;
const STEPS_MAX: usize = 1_000;

/// Bits 0, 1, 7 to 9, 11 to 13 and 15 of the features of a NIC: its offloads.
const OFFLOADS: u64 = 0b1011_1011_1000_0011;

pub(super) fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let pool = Pool::on_heap(BUFFERS, PAGE_BYTES);
    let kind = input.u8();
    let mut options = FakeNetwork::options();
    options.features &= if kind & 1 == 0 { !EVENT_INDEX } else { u64::MAX };
    options.features |= if kind & 2 == 0 { 0 } else { PACKED };
    options.features |= if kind & 4 == 0 { 0 } else { OFFLOADS };
    let (transport, network) = FakeNetwork::new(options);
    let config = NetConfig { queue_size_max: 16, receive_buffers: 12, offloads: OffloadSet::ALL };
    let mut nic = VirtioNet::new(transport, config, pool.clone(), allocate).expect("it starts");
    let mut injectors = [RECEIVE_QUEUE, TRANSMIT_QUEUE]
        .map(|queue| FaultInjector::new(network.device().clone(), queue));
    let mut waiting = VecDeque::new();
    for step in 0..STEPS_MAX {
        if input.is_empty() {
            break;
        }
        let choice = input.u8();
        injectors[step % 2].step(choice, &mut input);
        nic.receive_packets(4, |packet| {
            assert!(packet.frames.bytes() >= 14);
            let room = packet.frames.frames().len() * PAGE_BYTES;
            assert!(packet.frames.bytes() <= room);
        });
        if let Some(mut frame) = pool.allocate_frame().filter(|_| waiting.len() < 8) {
            frame.append(60).fill(choice);
            waiting.push_back(Outgoing { frame, offload: offload(choice, &mut input) });
        }
        nic.send_packets(&mut waiting);
        if step.is_multiple_of(4) {
            nic.reclaim();
        }
        // Whether something has come already does not matter here: it is looked at anyway.
        let _ = nic.arm_interrupts();
        nic.disarm_interrupts();
        if choice == 0 {
            nic.check_link();
        }
        let is_accused = nic.fault().is_some();
        assert!(
            !is_accused || injectors.iter().any(|injector| injector.has_misbehaved),
            "an honest NIC was accused"
        );
    }
    drop((nic, waiting));
    assert_eq!(pool.free(), BUFFERS, "no buffer is lost");
}

/// Nothing most of the time, and else what a caller may ask by mistake.
fn offload(choice: u8, input: &mut Input<'_>) -> TransmitOffload {
    if !choice.is_multiple_of(8) {
        return TransmitOffload::None;
    }
    let checksum = PartialChecksum { start: input.u16(), offset: u16::from(input.u8()) };
    let kind = if choice & 16 == 0 { SegmentKind::Tcp4 } else { SegmentKind::Tcp6 };
    let (header_bytes, segment_bytes) = (u16::from(input.u8()), u16::from(input.u8()));
    let segmentation =
        Segmentation { kind, has_ecn: choice & 32 != 0, header_bytes, segment_bytes };
    if choice & 64 == 0 {
        TransmitOffload::Checksum(checksum)
    } else {
        TransmitOffload::Segment(segmentation, checksum)
    }
}
