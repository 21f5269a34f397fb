//! Links find the largest packet that their path carries.

use super::*;

impl Network {
    /// The changes that node 1 has reported.
    fn mtus(&mut self) -> Vec<usize> {
        let (links, _) = self.nodes.get_mut(&node(1)).unwrap();
        std::iter::from_fn(|| links.poll_mtu()).map(|(_, mtu)| mtu).collect()
    }

    /// Sends a long message every 100 ms, until one arrives. Returns how long that has taken.
    fn time_to_deliver(&mut self) -> Duration {
        let start = self.now;
        self.received.clear();
        while self.received.is_empty() {
            assert!(self.now.since(start) < Duration::from_secs(30), "nothing arrives");
            self.send(1, 2, Lane::Bulk, content(7, 3000)).unwrap();
            self.run(Duration::from_millis(100));
        }
        assert!(self.received[&node(2)].iter().all(|it| it.content == content(7, 3000)));
        self.now.since(start)
    }
}

#[test]
fn every_smaller_mtu_is_found_within_a_second() {
    for mtu in 576..1500 {
        let mut network = Network { mtu, ..Network::new(2, 1) };
        assert!(network.time_to_deliver() < Duration::from_secs(1), "{mtu}");
        network.run(Duration::from_secs(1));
        assert_eq!(network.mtus(), [mtu]);
        assert_eq!(network.nodes[&node(1)].0.poll_timeout(), None, "the link rests");
    }
}

#[test]
fn a_smaller_mtu_is_found_in_spite_of_losses() {
    for seed in 0..200 {
        let mut network = Network { mtu: 1400, loss: 200, ..Network::new(2, seed) };
        network.time_to_deliver();
        assert!(matches!(network.mtus()[..], [1390..=1400]), "seed {seed}");
    }
}

#[test]
fn a_path_is_followed_down_at_once_and_up_after_ten_minutes() {
    let mut network = Network::new(2, 1);
    let steps: [(_, _, &[usize]); 5] = [
        (1500, 0, &[]),
        (1400, 0, &[1400]),
        (1300, 0, &[1300]),
        (1500, 590, &[]),
        (1500, 10, &[1500]),
    ];
    for (mtu, seconds, reported) in steps {
        network.mtu = mtu;
        network.run(Duration::from_secs(seconds));
        network.time_to_deliver();
        network.run(Duration::from_secs(1));
        assert_eq!(network.mtus(), reported);
    }
}

#[test]
fn a_peer_that_is_gone_or_old_says_nothing_about_the_path() {
    for (loss, drops_probes) in [(1000, false), (300, true)] {
        let mut network = Network { loss, drops_probes, ..Network::new(2, 1) };
        for number in 0..50 {
            network.send(1, 2, Lane::Bulk, content(number, 3000)).unwrap();
            network.run(Duration::from_millis(200));
        }
        network.run(Duration::from_secs(10));
        assert_eq!((network.mtus(), network.nodes[&node(1)].0.poll_timeout()), (vec![], None));
    }
}

#[test]
fn an_announced_mtu_needs_no_search() {
    let mut network = Network::new(2, 1);
    for (mtu, announced) in [(1400, Some(1400)), (576, Some(0)), (1500, Some(9000)), (1500, None)] {
        network.mtu = mtu;
        network.nodes.get_mut(&node(1)).unwrap().0.limit_mtu(announced);
        assert_eq!(network.time_to_deliver(), Duration::from_millis(100), "{announced:?}");
        network.run(Duration::from_secs(1));
        assert_eq!(network.mtus(), [0; 0]);
    }
    // A narrower path is still found, and remembered.
    network.mtu = 1300;
    network.time_to_deliver();
    network.run(Duration::from_secs(1));
    assert_eq!(network.mtus(), [1300]);
    network.nodes.get_mut(&node(1)).unwrap().0.limit_mtu(Some(1400));
    assert_eq!(network.time_to_deliver(), Duration::from_millis(100));
}
