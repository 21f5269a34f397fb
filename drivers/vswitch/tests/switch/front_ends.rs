//! What the vhost-user specification allows a front end, and QEMU rarely does.

use std::time::Duration;

use crate::guest::{Guest, RECEIVE, RING, TRANSMIT, Without};
use crate::{RINGS, Running, frame};

/// Checks that frames pass in both directions between the machines on ports 1 and 2.
fn talk(one: &mut Guest, two: &mut Guest, content: &[u8]) {
    one.send_to(two, &frame(2, 1, content));
    two.send_to(one, &frame(1, 2, content));
}

#[test]
fn a_machine_without_call_descriptors_finds_its_frames_by_polling() {
    let switch = Running::new(&RINGS[..2]);
    let mut polling = Guest::plug_in_without(&switch.port(1), Without::Calls);
    polling.offer_buffers(RING);
    talk(&mut polling, &mut switch.plug_in(2), b"polled");
    assert_eq!(switch.of_port(1, "/statistics/calls"), 0);
}

#[test]
fn a_disabled_ring_discards_what_is_sent_and_receives_nothing() {
    let (switch, mut one, mut two) = Running::with_two_guests();
    talk(&mut one, &mut two, b"before");
    one.enable(TRANSMIT, false);
    one.enable(RECEIVE, false);
    // More than the ring holds: the buffers come back.
    for _ in 0..3 * RING {
        one.send(&frame(2, 1, b"discarded"));
    }
    two.send(&frame(1, 2, b"not supplied"));
    assert!(one.receives_nothing() && two.receives_nothing());
    assert_eq!(switch.of_port(1, "/statistics/refused/disabled"), 3 * RING);
    one.enable(TRANSMIT, true);
    one.enable(RECEIVE, true);
    talk(&mut one, &mut two, b"after");
}

#[test]
fn a_stopped_ring_is_left_alone_even_if_it_is_disabled() {
    let (_switch, mut one, mut two) = Running::with_two_guests();
    talk(&mut one, &mut two, b"before");
    one.enable(TRANSMIT, false);
    assert_eq!(one.stop(TRANSMIT), 1);
    one.put_in_silence(&frame(2, 1, b"kept"));
    // The port is polled for this one.
    two.send(&frame(1, 2, b"wakes"));
    std::thread::sleep(Duration::from_millis(50));
    assert!(!one.was_taken());
    one.start(TRANSMIT);
    one.enable(TRANSMIT, true);
    assert_eq!(two.receive(), Some(frame(2, 1, b"kept")));
}

#[test]
fn reset_owner_disables_the_rings_and_forgets_nothing() {
    let (_switch, mut one, mut two) = Running::with_two_guests();
    talk(&mut one, &mut two, b"before");
    one.reset_owner();
    two.send(&frame(1, 2, b"not supplied"));
    assert!(one.receives_nothing());
    one.enable(RECEIVE, true);
    one.enable(TRANSMIT, true);
    talk(&mut one, &mut two, b"after");
    one.reset_owner();
    assert_eq!([RECEIVE, TRANSMIT].map(|ring| one.stop(ring)), [2, 2], "it knows how far it was");
}

#[test]
fn without_protocol_features_a_ring_is_enabled_when_it_starts_again() {
    let switch = Running::new(&RINGS[..2]);
    let mut one = Guest::plug_in_without(&switch.port(1), Without::ProtocolFeatures);
    let mut two = switch.plug_in(2);
    one.offer_buffers(RING);
    talk(&mut one, &mut two, b"before");
    one.reset_owner();
    one.start(RECEIVE);
    one.start(TRANSMIT);
    talk(&mut one, &mut two, b"after");
}
