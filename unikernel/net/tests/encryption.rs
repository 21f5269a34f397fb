//! Encrypted links, on a wire that loses, delays, changes and replays frames.

use std::collections::{BTreeMap, BTreeSet};

use base::{ClusterId, Duration, Instant, NodeId, Prng};
use crypto::{LinkKey, Random, SigningKey};
use net::links::{Arrival, Config, Disposition, Links, Protection, Secrets};
use pool::{PAGE_BYTES, Pool};
use wire::sealed::{self, Purpose};
use wire::{FrameError, Lane, ServiceId, TraceContext};

const CLUSTER: ClusterId = ClusterId(9);
/// After the headers of Ethernet, IPv4 and UDP.
const PAYLOAD: usize = 42;
const MARK: &[u8] = b"a marked secret";

fn node(number: u16) -> NodeId {
    NodeId::new(number).unwrap()
}

fn link_key(masters: &[u8], owner: u16) -> LinkKey {
    let derive = |it: &u8| (SigningKey::take(&mut [*it; 32]), crypto::SealingKey::new([*it; 32]));
    let (own, secret) = ((CLUSTER, node(owner)), [owner as u8 ^ masters.len() as u8; 32]);
    let mut file = LinkKey::issue(&Vec::from_iter(masters.iter().map(derive)), own, secret);
    LinkKey::take(own, &mut file).unwrap()
}

/// Which key a machine has.
#[derive(Clone, Copy, PartialEq)]
enum Key {
    None,
    Own,
    OwnMixed,
    OfOtherCluster,
    OfNode(u16),
}

struct Wire {
    now: Instant,
    links: BTreeMap<u16, Links>,
    pool: Pool,
    prng: Prng,
    /// In percent.
    loss: u64,
    delay_min_ms: u64,
    /// What is added to that at random.
    delay_max_ms: u64,
    in_flight: Vec<(Instant, Vec<u8>)>,
    sent: Vec<Vec<u8>>,
    /// Receiver, sender and number.
    received: Vec<(u16, u16, u32)>,
}

impl Wire {
    fn new(seed: u64) -> Wire {
        let (links, in_flight, sent, received) = Default::default();
        let (now, pool, prng) = (Instant::ORIGIN, Pool::on_heap(8, PAGE_BYTES), Prng::new(seed));
        Wire {
            now,
            links,
            pool,
            prng,
            loss: 0,
            delay_min_ms: 0,
            delay_max_ms: 0,
            in_flight,
            sent,
            received,
        }
    }

    fn pair(keys: [Key; 2]) -> Wire {
        let mut wire = Wire::new(1);
        wire.start(1, 1, &[2], keys[0]);
        wire.start(2, 1, &[1], keys[1]);
        wire.run(10);
        wire
    }

    fn machine(&mut self, id: u16, epoch: u32, peers: &[u16], key: Key) -> Links {
        let (peers, nonce) = (peers.iter().copied().map(node).collect(), epoch);
        let (cluster, memory_bytes) = (CLUSTER, 1 << 20);
        let config = Config { id: node(id), cluster, peers, epoch, nonce, mtu: 1500, memory_bytes };
        let (authority, owner) = match key {
            Key::None => return Links::new(config, self.pool.clone()),
            Key::Own | Key::OwnMixed => (1, id),
            Key::OfOtherCluster => (2, id),
            Key::OfNode(owner) => (1, owner),
        };
        let secrets = Secrets {
            accepts_clear: key == Key::OwnMixed,
            key: link_key(&[authority], owner),
            random: Random::predictable(self.prng.next_u64()),
        };
        Links::encrypted(config, self.pool.clone(), secrets, self.now)
    }

    fn start(&mut self, id: u16, epoch: u32, peers: &[u16], key: Key) {
        let links = self.machine(id, epoch, peers, key);
        self.links.insert(id, links);
    }

    fn of(&mut self, id: u16) -> &mut Links {
        self.links.get_mut(&id).unwrap()
    }

    fn say(&mut self, from: u16, to: u16, number: u32) {
        let content = [&number.to_le_bytes(), &MARK.repeat(number as usize % 200)[..]].concat();
        let (now, trace) = (self.now, TraceContext::default());
        self.of(from)
            .send(node(to), ServiceId::RAFT, Lane::Bulk, trace, content.into(), now)
            .unwrap();
    }

    /// Sends datagrams as a leader does, and returns the time until one arrives.
    fn beat(&mut self, from: u16, to: u16) -> Option<u64> {
        let (before, trace) = (self.received.len(), TraceContext::default());
        (0..100).map(|beat| beat * 50).find(|_| {
            self.of(from)
                .send_datagram(node(to), ServiceId::RAFT, trace, vec![0; 4].into())
                .unwrap();
            self.run(50);
            self.received.len() > before
        })
    }

    fn deliver(&mut self, bytes: &[u8]) -> Option<FrameError> {
        let to = u16::from_be_bytes([bytes[4], bytes[5]]);
        let (links, mut frame) = (self.links.get_mut(&to)?, self.pool.allocate_frame().unwrap());
        frame.append_copy(bytes);
        let disposition = links.handle_frame(frame, self.now);
        while let Some(Arrival::Message(message)) = links.poll_arrival() {
            let number = u32::from_le_bytes(*message.content.first_chunk().unwrap());
            assert_eq!(message.content[4..], MARK.repeat(number as usize % 200));
            self.received.push((to, message.from.get(), number));
        }
        if let Disposition::Refused(error) = disposition { Some(error) } else { None }
    }

    fn run(&mut self, millis: u64) {
        let end = self.now + Duration::from_millis(millis);
        while self.now < end {
            for links in self.links.values_mut() {
                if links.poll_timeout().is_some_and(|due| due <= self.now) {
                    links.handle_timeout(self.now);
                }
                while let Some((_, frame)) = links.poll_transmit(self.now) {
                    assert!(frame.len() <= 1_514);
                    self.sent.push(frame.to_vec());
                    let delay = Duration::from_millis(
                        self.delay_min_ms + self.prng.below(self.delay_max_ms + 1),
                    );
                    if !self.prng.chance(self.loss, 100) {
                        self.in_flight.push((self.now + delay, frame.to_vec()));
                    }
                }
                links.check_invariants();
                assert!(links.poll_timeout().is_none_or(|due| due > self.now), "it never rests");
            }
            let now = self.now;
            for (_, bytes) in Vec::from_iter(self.in_flight.extract_if(.., |it| it.0 <= now)) {
                self.deliver(&bytes);
            }
            self.now += Duration::from_millis(1);
        }
    }

    /// Repeats do not count: they need no arithmetic on the curve.
    fn count(&self, purpose: Purpose) -> usize {
        let is_meant = |it: &&Vec<u8>| it[PAYLOAD..][..2] == [sealed::VERSION, purpose as u8];
        BTreeSet::from_iter(self.sent.iter().filter(is_meant)).len()
    }

    fn refused(&mut self, id: u16, error: FrameError) -> u64 {
        self.of(id).counters().refused[error as usize]
    }

    fn shows_mark(&self) -> bool {
        self.sent.iter().any(|frame| frame.windows(MARK.len()).any(|it| it == MARK))
    }
}

#[test]
fn each_pair_shakes_hands_once_and_then_rests() {
    for apart_ms in [0, 1, 700] {
        let mut wire = Wire::new(1);
        for id in [3, 1, 5, 2, 4] {
            wire.start(id, 1, &[1, 2, 3, 4, 5], Key::Own);
            wire.run(apart_ms);
        }
        wire.run(10);
        assert_eq!([Purpose::Response, Purpose::Conclusion].map(|it| wire.count(it)), [10, 10]);
        for links in wire.links.values() {
            assert!(links.status(wire.now).all(|(_, it)| it.is_encrypted));
            assert_eq!(links.poll_timeout(), None);
        }
    }
}

/// So do the followers of a large cluster talk, and each further frame would wake a machine.
#[test]
fn occasional_messages_take_no_more_frames_than_in_clear() {
    // A slow link also sends pings.
    for delay_ms in [0, 30] {
        let [clear, encrypted] = [Key::None, Key::Own].map(|key| {
            let mut wire = Wire::pair([key; 2]);
            wire.delay_min_ms = delay_ms;
            wire.sent.clear();
            for from in [1, 2, 1, 1, 2, 2, 1] {
                wire.say(from, 3 - from, 1);
                wire.run(1_000);
            }
            assert_eq!(wire.received.len(), 7);
            wire.sent.len()
        });
        assert_eq!(encrypted, clear, "{delay_ms} ms");
    }
}

#[test]
fn the_first_message_waits_for_the_handshake() {
    let mut wire = Wire::new(1);
    wire.start(1, 1, &[], Key::Own);
    wire.start(2, 1, &[1], Key::Own);
    assert_eq!(wire.beat(2, 1), Some(0));
}

#[test]
fn messages_arrive_unseen_once_and_in_order_on_a_bad_wire() {
    for seed in 0..20 {
        let mut wire = Wire { loss: 20, delay_max_ms: 8, ..Wire::new(seed) };
        wire.start(1, 1, &[2], Key::Own);
        wire.start(2, 1, &[1], Key::Own);
        wire.run(5_000);
        wire.loss = 5;
        for number in 0..200 {
            wire.say(1, 2, number);
            wire.run(3);
        }
        wire.run(5_000);
        assert_eq!(wire.received, Vec::from_iter((0..200).map(|it| (2, 1, it))), "seed {seed}");
        assert!(!wire.shows_mark());
    }
}

#[test]
fn each_changed_frame_is_refused_and_changes_nothing() {
    let mut wire = Wire::pair([Key::Own; 2]);
    wire.loss = 100;
    wire.say(1, 2, 3);
    wire.run(1);
    let (frame, before) = (wire.sent.pop().unwrap(), wire.of(2).counters());
    for bit in 8 * PAYLOAD..8 * frame.len() {
        let mut changed = frame.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(wire.deliver(&changed).is_some(), "bit {bit}");
    }
    let (now, after) = (wire.now, wire.of(2).counters());
    let refused = after.refused.iter().sum::<u64>() - before.refused.iter().sum::<u64>();
    assert_eq!((refused as usize, after.received), (8 * (frame.len() - PAYLOAD), before.received));
    assert!(wire.received.is_empty() && wire.of(2).poll_transmit(now).is_none());
    assert_eq!((wire.deliver(&frame), &wire.received[..]), (None, &[(2, 1, 3)][..]));
}

#[test]
fn replays_deliver_nothing_and_end_no_session_also_after_a_restart() {
    let mut wire = Wire::pair([Key::Own; 2]);
    assert_eq!([wire.beat(1, 2), wire.beat(2, 1)], [Some(0); 2]);
    let recorded = wire.sent.clone();
    for (epoch, error) in [(2, FrameError::Replayed), (3, FrameError::Session)] {
        let (received, accepted) = (wire.received.len(), wire.of(2).counters().received);
        recorded.iter().for_each(|frame| _ = wire.deliver(frame));
        wire.run(10);
        assert_eq!((wire.received.len(), wire.of(2).counters().received), (received, accepted));
        assert!(wire.refused(2, error) > 0, "{error}");
        assert!(wire.beat(2, 1).is_some() && wire.beat(1, 2).is_some());
        wire.start(2, epoch, &[1], Key::Own);
        wire.run(10);
    }
}

#[test]
fn a_machine_without_the_key_of_its_number_is_not_heard() {
    for (key, error) in [
        (Key::None, FrameError::Clear),
        (Key::OfOtherCluster, FrameError::Forged),
        (Key::OfNode(3), FrameError::Forged),
    ] {
        let mut wire = Wire::pair([Key::Own, key]);
        assert_eq!([wire.beat(2, 1), wire.beat(1, 2)], [None; 2]);
        assert!(wire.refused(1, error) > 0 && !wire.of(1).is_encrypted(node(2)));
        assert_eq!(wire.of(1).counters().received, 0);
    }
}

#[test]
fn a_restarted_peer_is_reached_whether_or_not_it_knows_this_node() {
    for (id, other) in [(1, 2), (2, 1)] {
        for (peers, within_ms) in [(&[other][..], 50), (&[], 650)] {
            let mut wire = Wire::pair([Key::Own; 2]);
            wire.start(id, 2, peers, Key::Own);
            let took = wire.beat(other, id).unwrap();
            assert!(took <= within_ms, "{took} ms");
        }
    }
}

#[test]
fn neither_a_partition_nor_traffic_without_answers_leaves_work_behind() {
    let mut wire = Wire::pair([Key::Own; 2]);
    (0..100).for_each(|_| assert_eq!(wire.beat(1, 2), Some(0)));
    assert_eq!(wire.count(Purpose::Response), 1);
    wire.loss = 100;
    assert_eq!(wire.beat(1, 2), None);
    assert_eq!(wire.of(1).poll_timeout(), None, "a peer that is gone costs no timer");
    wire.loss = 0;
    assert_eq!(wire.beat(1, 2), Some(0));
    assert!(wire.count(Purpose::Response) <= 2 && wire.of(1).poll_timeout().is_none());
}

#[test]
fn old_sessions_and_those_of_a_restored_machine_are_replaced_without_a_loss() {
    for is_restored in [false, true] {
        let mut wire = Wire::pair([Key::Own; 2]);
        let (now, numbers) = (wire.now, wire.sent.last().unwrap().last_chunk::<12>().copied());
        match is_restored {
            true => wire.of(2).renew(Random::predictable(5), now),
            false => wire.now += Duration::from_secs(3_600),
        }
        let (old_session, first) = (numbers.unwrap()[8..].to_vec(), wire.sent.len());
        for _ in 0..320 {
            assert_eq!([wire.beat(2, 1), wire.beat(1, 2)], [Some(0); 2]);
        }
        let counter = u64::from_le_bytes(
            *wire.sent[first].last_chunk::<12>().unwrap().first_chunk().unwrap(),
        );
        assert_eq!(counter > 1 << 32, is_restored, "the first nonce is {counter}");
        assert_eq!(wire.count(Purpose::Conclusion), 2);
        assert!(wire.sent.iter().rev().take(2).all(|it| !it.ends_with(&old_session)));
    }
}

/// Followers only talk to each other in an election, and each would begin a handshake with all others.
#[test]
fn idle_sessions_that_are_old_are_replaced_well_after_their_next_use_and_not_at_once() {
    for is_restored in [false, true] {
        let (mut wire, others) = (Wire::new(1), Vec::from_iter(2..=32));
        wire.start(1, 1, &others, Key::Own);
        others.iter().for_each(|id| wire.start(*id, 1, &[1], Key::Own));
        wire.run(100);
        let now = wire.now;
        if is_restored {
            wire.of(1).renew(Random::predictable(5), now);
        }
        wire.now += Duration::from_secs(if is_restored { 60 } else { 7_200 });
        wire.sent.clear();
        others.iter().for_each(|id| wire.say(1, *id, 0));
        wire.run(1_000);
        assert_eq!((wire.received.len(), wire.count(Purpose::Initiation)), (31, 0));
        for _ in 0..30 {
            let before = wire.count(Purpose::Conclusion);
            wire.run(1_000);
            assert!(wire.count(Purpose::Conclusion) - before <= 6);
        }
        assert_eq!(wire.count(Purpose::Conclusion), 31);
        assert!(wire.links.values().all(|it| it.poll_timeout().is_none()));
    }
}

#[test]
fn a_link_follows_an_upgrade_and_a_rollback_until_clear_frames_are_refused() {
    let mut wire = Wire::pair([Key::OwnMixed, Key::None]);
    assert_eq!([1, 2].map(|id| wire.of(id).protection()), [Protection::Mixed, Protection::Clear]);
    for (epoch, key) in (2..).zip([Key::OwnMixed, Key::None, Key::Own]) {
        wire.start(2, epoch, &[1], key);
        assert!(wire.beat(2, 1) <= Some(50) && wire.beat(1, 2) == Some(0), "start {epoch}");
        wire.sent.clear();
        wire.say(1, 2, 199);
        wire.run(10);
        assert_eq!(
            (wire.received.last(), wire.shows_mark()),
            (Some(&(2, 1, 199)), key == Key::None)
        );
    }
    wire.of(1).refuse_clear();
    wire.start(2, 9, &[1], Key::None);
    assert_eq!((wire.beat(2, 1), wire.of(1).protection()), (None, Protection::Encrypted));
}

#[test]
fn a_flood_of_handshakes_is_limited_and_passes() {
    let mut wire = Wire::pair([Key::Own; 2]);
    wire.loss = 100;
    let mut initiations = Vec::new();
    for id in 3..=254 {
        let (mut links, now) = (wire.machine(id, 1, &[1], Key::Own), wire.now);
        initiations.push(links.poll_transmit(now).unwrap().1.to_vec());
    }
    initiations.iter().for_each(|frame| _ = wire.deliver(frame));
    assert!(wire.refused(1, FrameError::Throttled) >= 252 - 160);
    wire.loss = 0;
    assert_eq!([wire.beat(1, 2), wire.beat(2, 1)], [Some(0); 2]);
    wire.start(3, 1, &[1], Key::Own);
    assert_eq!(wire.beat(3, 1), Some(0));
}

/// On a busy host, frames wait for seconds. Further handshakes would make that worse.
#[test]
fn a_slow_peer_costs_one_handshake() {
    for (first, second) in [(1, 2), (2, 1)] {
        let mut wire = Wire { delay_min_ms: 1_200, ..Wire::new(1) };
        wire.start(first, 1, &[second], Key::Own);
        wire.run(2_000);
        wire.start(second, 1, &[first], Key::Own);
        wire.run(8_000);
        (0..40).for_each(|_| _ = wire.beat(first, second));
        assert!(wire.received.len() > 20);
        assert_eq!([Purpose::Response, Purpose::Conclusion].map(|it| wire.count(it)), [1, 1]);
    }
}

/// Each repeat is answered, so with 32 machines on a slow host, repeats cause the delays that cause them.
#[test]
fn nodes_that_are_delayed_themselves_wait_longer_before_they_repeat() {
    let mut wire = Wire { delay_min_ms: 500, ..Wire::new(1) };
    wire.start(1, 1, &[2], Key::Own);
    wire.start(2, 1, &[1], Key::Own);
    let now = wire.now;
    [1, 2].into_iter().for_each(|id| wire.of(id).note_delay(Duration::from_millis(250), now));
    wire.say(1, 2, 0);
    wire.say(2, 1, 0);
    wire.run(4_000);
    assert_eq!(wire.received.len(), 2);
    let is_handshake = |frame: &&Vec<u8>| frame[PAYLOAD + 1] >= Purpose::Initiation as u8;
    let frames = wire.sent.iter().filter(is_handshake).count();
    assert!(frames <= 10, "{frames} frames");
}

/// A node cannot tell a delay of a second from a restored snapshot, and handshakes cause such delays.
#[test]
fn a_busy_node_skips_nonces_at_once_but_keeps_its_handshakes_and_replaces_sessions_later() {
    for (busy, step) in [1, 2].into_iter().flat_map(|id| (0..6).map(move |step| (id, step))) {
        let mut wire = Wire { delay_min_ms: 2, ..Wire::new(1) };
        wire.start(1, 1, &[2], Key::Own);
        wire.start(2, 1, &[1], Key::Own);
        wire.run(2 * step);
        let now = wire.now;
        wire.of(busy).note_delay(Duration::from_millis(1_100), now);
        wire.of(busy).renew(Random::predictable(5), now);
        wire.run(100);
        let first = wire.sent.len();
        assert!(wire.beat(busy, 3 - busy).is_some());
        let counter = *wire.sent[first].last_chunk::<12>().unwrap().first_chunk().unwrap();
        // Before step 2, node 2 has not responded, so its keys come from the new generator.
        assert!(u64::from_le_bytes(counter) > 1 << 32 || (busy == 2 && step < 2), "{busy} {step}");
        let mut handshakes_after = |beats| {
            (0..beats).for_each(|_| assert!(wire.beat(busy, 3 - busy).is_some()));
            wire.count(Purpose::Conclusion)
        };
        assert_eq!(handshakes_after(2_000), 1, "{busy} {step}");
        assert!(handshakes_after(1_200) == 2 || (busy == 2 && step < 2), "{busy} {step}");
    }
}

#[test]
fn the_master_key_changes_without_a_loss_and_the_old_one_is_then_refused() {
    let mut wire = Wire::new(1);
    (1..=3).for_each(|id| wire.start(id, 1, &[1, 2, 3], Key::Own));
    wire.run(10);
    // Node 3 is a thief, who has a session and gets no new key.
    for (masters, is_thief_heard) in [(&[1, 2][..], true), (&[2], false)] {
        for id in [2, 1] {
            let now = wire.now;
            wire.of(id).set_key(link_key(masters, id), now);
            (0..20).for_each(|_| assert_eq!([wire.beat(1, 2), wire.beat(2, 1)], [Some(0); 2]));
        }
        assert_eq!([wire.beat(3, 1), wire.beat(2, 3)].map(|it| it.is_some()), [is_thief_heard; 2]);
    }
    assert_eq!(wire.count(Purpose::Conclusion), 3 + 1);
    assert!(wire.refused(1, FrameError::Forged) > 0);
    wire.start(3, 2, &[1], Key::OfOtherCluster);
    assert_eq!(wire.beat(3, 1), Some(0), "that is the new key");
}

#[test]
fn a_peer_that_forgets_its_part_of_a_handshake_is_soon_reached() {
    for seed in 0..1_000 {
        let mut wire = Wire { delay_max_ms: 3, ..Wire::new(seed) };
        wire.start(1, 1, &[2], Key::Own);
        wire.start(2, 1, &[1], Key::Own);
        wire.run(seed % 8);
        let now = wire.now;
        wire.of(1 + (seed / 8 % 2) as u16).renew(Random::predictable(seed), now);
        assert!(
            [wire.beat(1, 2), wire.beat(2, 1)].iter().all(|it| it.is_some_and(|it| it <= 350)),
            "seed {seed}"
        );
    }
}
