//! Two nodes with link keys, and somebody between them who drops, repeats, changes and invents frames.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use base::{ClusterId, Duration, Instant};
use crypto::{LinkKey, Random, SigningKey};
use net::addresses::LINK_PORT;
use net::links::{Arrival, Config, Links, Secrets};
use pool::{PAGE_BYTES, Pool};
use wire::sealed::Purpose;
use wire::{ServiceId, TraceContext};

use crate::input::Input;
use crate::{ip, node};

const CLUSTER: ClusterId = ClusterId(9);
const BUFFERS: usize = 4;
const STEPS_MAX: usize = 60;

static KEYS: LazyLock<[LinkKey; 2]> = LazyLock::new(|| {
    [1, 2].map(|number| {
        let (own, authority) = ((CLUSTER, node(number)), SigningKey::take(&mut [7; 32]));
        let mut file = LinkKey::issue(
            &[(authority, crypto::SealingKey::new([7; 32]))],
            own,
            [number as u8; 32],
        );
        LinkKey::take(own, &mut file).expect("it is new")
    })
});

pub(super) fn run(bytes: &[u8]) {
    let (mut input, pool) = (Input::new(bytes), Pool::on_heap(BUFFERS, PAGE_BYTES));
    let (mut now, mut epoch, mut said) = (Instant::ORIGIN, 1, 0_u8);
    let mut sides = [0, 1].map(|side| start(side, epoch, &pool, now));
    // What each side was sent, how much of that has been passed on in order, and what it has heard.
    let (mut frames, mut passed) = ([Vec::<Vec<u8>>::new(), Vec::new()], [0, 0]);
    let mut heard = BTreeSet::new();
    while input.next_step(STEPS_MAX) {
        let (choice, side) = (input.below(12), usize::from(input.below(2)));
        let (links, other) = (&mut sides[side], node(2 - side as u16));
        let mut deliver = |payload: &[u8]| {
            let mut frame = pool.allocate_frame().expect("all buffers are free");
            frame.append_copy(&ip::udp(LINK_PORT, payload));
            links.handle_frame(frame, now);
        };
        let earlier = frames[side].get(usize::from(input.u8()) % frames[side].len().max(1));
        match (choice, earlier) {
            (0, Some(frame)) => deliver(frame),
            (1, Some(frame)) => deliver(&input.flip_bits(frame.clone())),
            (2, Some(frame)) => deliver(&frame[..usize::from(input.u8()).min(frame.len())]),
            (3, Some(frame)) => {
                let purpose = Purpose::ALL[usize::from(input.below(5))];
                let (prefix, length) =
                    (purpose.prefix(CLUSTER, other, node(1 + side as u16)), input.u8());
                let (number, mut body) =
                    (&frame[frame.len() - 4..], input.take(length.into()).to_vec());
                if length % 2 == 0 {
                    // A removed node can make these.
                    body = KEYS[0].stamp(&[&prefix, number].concat(), &body);
                }
                deliver(&[&prefix, &body[..], number].concat());
            }
            (4, _) => {
                epoch += 1;
                *links = start(side, epoch, &pool, now);
            }
            (5, _) => now += Duration::from_millis(16 * u64::from(input.u8())),
            (6, _) => links.renew(Random::predictable(now.as_nanos() ^ u64::from(said)), now),
            (7 | 8, _) => {
                said += 1;
                let (content, trace) = (vec![side as u8, said].into(), TraceContext::default());
                links.send_datagram(other, ServiceId::RAFT, trace, content).expect("it is a peer");
            }
            _ => {
                frames[side][passed[side]..].iter().for_each(|frame| deliver(frame));
                passed[side] = frames[side].len();
            }
        }
        links.handle_timeout(now);
        while let Some(Arrival::Message(message)) = links.poll_arrival() {
            let is_said =
                matches!(*message.content, [by, it] if usize::from(by) != side && it <= said);
            assert!(is_said && message.from == other, "it was never sent");
            assert!(heard.insert(message.content), "it has come before");
        }
        while let Some((_, frame)) = links.poll_transmit(now) {
            frames[1 - side].push(frame[ip::HEADERS_BYTES..].to_vec());
            assert!(frames[1 - side].len() < 10_000, "it never stops sending");
        }
        links.check_invariants();
        assert_eq!(pool.free(), BUFFERS, "no buffer is lost");
    }
}

fn start(side: usize, epoch: u32, pool: &Pool, now: Instant) -> Links {
    let (id, peers) = (node(1 + side as u16), vec![node(1), node(2)]);
    let config =
        Config { id, cluster: CLUSTER, peers, epoch, nonce: 1, mtu: 1500, memory_bytes: 1 << 20 };
    let random = Random::predictable(2 * u64::from(epoch) + side as u64);
    let secrets = Secrets { key: KEYS[side].clone(), random, accepts_clear: false };
    Links::encrypted(config, pool.clone(), secrets, now)
}
