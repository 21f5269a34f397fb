//! The rate of a link over a distance.

use super::*;

const MESSAGE_BYTES: usize = 20_000;
const SECONDS: usize = 60;

/// Bytes per second in the bulk lane, with this round trip and so many losses in 1,000 frames.
fn rate(round_trip_ms: u64, loss: u64) -> usize {
    let mut network = Network::new(2, 1);
    let delay = Duration::from_millis(round_trip_ms / 2);
    network.delay_min = delay;
    network.delay_max = delay;
    network.loss = loss;
    for _ in 0..SECONDS {
        while network.send(1, 2, Lane::Bulk, vec![0; MESSAGE_BYTES]).is_ok() {}
        network.run(Duration::from_secs(1));
    }
    network.received[&node(2)].len() * MESSAGE_BYTES / SECONDS
}

#[test]
fn a_distant_link_fills_its_window() {
    let rate = rate(400, 0);
    assert!(rate > 700_000, "{rate} B/s");
}

/// Per round trip, TCP Reno carries 1.22 segments divided by the square root of the loss rate (M. Mathis and
/// others, 1997).
#[test]
fn a_distant_link_with_losses_is_as_fast_as_tcp() {
    for (round_trip_ms, loss) in [(40, 10), (400, 1), (400, 10), (400, 50)] {
        let segments = 1.22 / (loss as f64 / 1_000.0).sqrt();
        let of_tcp = (segments * 1_460.0 * 1_000.0) as usize / round_trip_ms as usize;
        let rate = rate(round_trip_ms, loss);
        assert!(rate >= of_tcp, "{round_trip_ms} ms, {loss} in 1,000: {rate} B/s, not {of_tcp}");
    }
}

/// On a busy host all links are slow, and pings would make it busier.
#[test]
fn quiet_links_share_a_few_pings() {
    let mut network = Network::new(32, 1);
    network.delay_min = Duration::from_millis(30);
    network.delay_max = Duration::from_millis(30);
    let messages = 300;
    for to in (2..=32).cycle().take(messages) {
        network.send(1, to, Lane::Urgent, vec![0; 32]).unwrap();
        network.run(Duration::from_millis(200));
    }
    let now = network.now;
    let links = &mut network.nodes.get_mut(&node(1)).unwrap().0;
    assert_eq!(links.poll_round_trip(now), Some(Duration::from_millis(60)));
    let resent: u64 = links.status(now).map(|(_, status)| status.resent).sum();
    // Each message and each copy has an acknowledgement.
    let others = network.frames - 2 * (messages as u64 + resent);
    assert!(others < messages as u64 / 2, "{others} further frames");
}
