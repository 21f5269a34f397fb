//! Replicas that crash, restart, and have lost data.

use base::{Duration, Instant, Prng, limits};
use bft::{Behaviour, Event, Sequence, SigningRecord};

use sim::byzantine::cluster::Cluster;
use sim::byzantine::network::Network;

const SECOND: Duration = Duration::from_millis(1_000);

/// Replicas crash one by one or all at once, on a lossy network. No decision is reverted, and no replica
/// contradicts itself.
#[test]
fn crashes_at_any_time() {
    for seed in 0..20 {
        let mut prng = Prng::new(seed);
        let stable_from = Instant::from_millis(8_000);
        let mut cluster = Cluster::new(4, seed, Network::lossy(50, stable_from));
        for at in 0..60 {
            cluster.submit(at % 4);
            cluster.run(Duration::from_millis(prng.between(1, 120)));
            let index = prng.below(4) as usize;
            if cluster.copies[index].node.is_none() {
                cluster.restart(index, None);
            } else if prng.chance(1, 4) {
                cluster.crash(index);
            }
            if prng.chance(1, 20) {
                (0..4).for_each(|index| cluster.crash(index));
                (0..4).for_each(|index| cluster.restart(index, None));
            }
        }
        cluster.start_all();
        // Requests that a replica had not forwarded are lost in its crash. Clients send them again.
        cluster.submit_all_again(&[0, 1, 2, 3]);
        cluster.expect_everything(Duration::from_secs(30));
        assert!(cluster.checkers.votes > 100);
    }
}

/// A primary that restarts repeats its proposal and counts its own vote again. A backup is off, so there is
/// no quorum without the primary.
#[test]
fn a_restarted_primary_continues() {
    for seed in 0..10 {
        let mut cluster = Cluster::new(4, seed, Network::calm());
        cluster.crash(3);
        cluster.submit(1);
        cluster.wait_until(100, |cluster| !cluster.copies[0].disk.is_empty());
        cluster.run(Duration::from_millis(seed));
        cluster.crash(0);
        cluster.run(Duration::from_millis(20));
        cluster.restart(0, None);
        cluster.expect_everything(Duration::from_millis(450));
        assert_eq!(cluster.node(0).status().view.0, 0);
    }
}

/// A replica that missed several windows fetches the state in parts, and then the later decisions.
#[test]
fn a_replica_left_behind_fetches_the_state() {
    for seed in 0..5 {
        let mut cluster = Cluster::new(4, seed, Network::calm());
        cluster.crash(3);
        cluster.submit_many(60, &[0, 1, 2], 15);
        cluster.restart(3, None);
        cluster.expect_everything(Duration::from_secs(5));
        let status = cluster.node(3).status();
        assert!(status.counters.states_installed > 0, "{status:?}");
        cluster.submit(3);
        cluster.expect_everything(Duration::from_secs(2));
    }
}

/// A replica that missed a few decisions only fetches these, and not the state.
#[test]
fn a_replica_that_missed_little_fetches_decisions() {
    let mut cluster = Cluster::new(4, 5, Network::calm());
    cluster.crash(3);
    cluster.submit_many(5, &[1], 20);
    cluster.restart(3, None);
    cluster.expect_everything(Duration::from_secs(3));
    assert_eq!(cluster.node(3).status().counters.states_installed, 0);
}

/// The certificate of a checkpoint may overtake the last decisions before it, and may cross a request for
/// them. A state in their place would leave a gap in the replica's ledger.
#[test]
fn a_replica_that_is_overtaken_by_a_checkpoint_fetches_decisions() {
    for seed in 0..10 {
        let mut network = Network::stable_from_ms(60_000);
        network.conditions.delay_max = Duration::from_millis(15);
        let mut cluster = Cluster::new(4, seed, network);
        cluster.submit_many(200, &[1, 2], 30);
        cluster.expect_everything(SECOND);
        let states = [0, 1, 2, 3].map(|at| cluster.node(at).status().counters.states_installed);
        assert_eq!(states, [0; 4], "seed {seed}");
    }
}

/// A replica has left its view, but the others have not, and their primary sends it nothing. The others send
/// it their decisions, and checkpoints so that it can follow beyond its window.
#[test]
fn a_replica_that_waits_alone_for_another_view_follows() {
    for seed in 0..5 {
        let mut cluster = Cluster::new(4, seed, Network::stable_from_ms(60_000));
        for primary in 0..2 {
            cluster.crash(primary);
            cluster.submit(3);
            cluster.run(SECOND.times(2));
            cluster.restart(primary, None);
            cluster.run(SECOND);
        }
        assert_eq!(cluster.node(3).status().view.0, 2);
        cluster.make_byzantine(2, Behaviour::Withhold);
        cluster.partition(vec![0, 0, 0, 1]);
        cluster.submit(3);
        cluster.run(SECOND.times(3));
        let status = cluster.node(3).status();
        assert!(status.view.0 == 3 && !status.is_active, "{status:?}");

        cluster.partition(Vec::new());
        cluster.submit_many(40, &[0, 1], 50);
        cluster.wait_until(3_000, Cluster::has_executed_everything);
        let status = cluster.node(3).status();
        assert!(!status.is_active && status.low >= Sequence(32), "{status:?}");
    }
}

/// A state that differs from that of a quorum is refused, and another peer is asked. Only one of three peers
/// has an intact state, each in turn.
#[test]
fn a_state_that_is_not_ours_is_refused() {
    let mut refused = 0;
    for good in 0..3 {
        let mut cluster = Cluster::new(4, 6, Network::calm());
        cluster.crash(3);
        cluster.submit_many(60, &[0, 1, 2], 15);
        for copy in cluster.copies.iter_mut().filter(|copy| copy.slot != good) {
            for snapshot in copy.snapshots.values_mut() {
                let mut bytes = snapshot.to_vec();
                *bytes.last_mut().unwrap() ^= 1;
                *snapshot = bytes.into();
            }
        }
        cluster.restart(3, None);
        cluster.expect_everything(Duration::from_secs(5));
        assert!(cluster.node(3).status().counters.states_installed > 0);
        let is_refusal = |event: &&Event| matches!(event, Event::StateRefused { .. });
        refused += cluster.copies[3].events.iter().filter(is_refusal).count();
    }
    assert!(refused >= 2, "{refused}");
}

/// A replica with a damaged signing record signs nothing until the window has moved beyond everything that it
/// may have signed. Then it participates again.
#[test]
fn without_its_signing_record_a_replica_abstains() {
    for seed in 0..5 {
        let mut cluster = Cluster::new(4, seed, Network::calm());
        cluster.submit_many(20, &[0, 1, 2, 3], 10);
        cluster.crash(3);
        let view = Some(cluster.node(0).status().view);
        cluster.restart(3, Some(SigningRecord::Damaged { view }));
        let executed = cluster.node(0).status().executed;
        let mut signed_again = None;
        for at in 0..80 {
            cluster.submit(at % 4);
            cluster.run(Duration::from_millis(10));
            let status = cluster.node(3).status();
            assert!(!status.is_abstaining || status.counters.signed == 0, "{status:?}");
            if !status.is_abstaining && signed_again.is_none() {
                assert!(status.low >= Sequence(executed.0 + 16), "{status:?} {executed}");
                signed_again = Some(at);
            }
        }
        assert!(signed_again.is_some_and(|at| at > 5), "{signed_again:?}");
        cluster.expect_everything(Duration::from_secs(5));
        // This replica is now needed for a quorum.
        cluster.crash(2);
        cluster.submit(1);
        cluster.expect_everything(Duration::from_secs(5));
    }
}

/// If the record of its views is lost, too, the replica waits for a view that it cannot have left.
#[test]
fn without_any_record_a_replica_waits_for_another_view() {
    let mut cluster = Cluster::new(4, 9, Network::calm());
    cluster.submit(0);
    cluster.run(Duration::from_millis(50));
    cluster.crash(3);
    cluster.restart(3, Some(SigningRecord::Damaged { view: None }));
    cluster.submit_many(60, &[0, 1, 2, 3], 20);
    cluster.expect_everything(Duration::from_secs(5));
    let status = cluster.node(3).status();
    assert!(status.is_abstaining && status.counters.signed == 0, "{status:?}");
    assert!(status.low >= Sequence(17), "the window alone has moved past: {status:?}");
}

#[test]
fn an_idle_group_says_little_and_wakes_with_the_first_request() {
    let mut cluster = Cluster::new(4, 12, Network::calm());
    cluster.submit(1);
    cluster.expect_everything(SECOND);
    cluster.run(SECOND.times(2)); // All replicas exchange their status.

    let received =
        |cluster: &Cluster| cluster.statuses().map(|it| it.counters.received).sum::<u64>();
    let before = received(&cluster);
    cluster.run(SECOND.times(10));
    let calm_ms = limits::BFT_STATUS_EVERY_MS * limits::BFT_STATUS_CALM_FACTOR;
    let told = 4 * SECOND.times(10).as_millis() / calm_ms;
    let said = received(&cluster) - before;
    assert!(said > 0 && said <= told + 4, "{said} messages in ten seconds, not about {told}");

    cluster.submit(2);
    cluster.expect_everything(SECOND);
}

/// The primary executes a request of its own client, and fails for good while the others restart. No request
/// is pending anywhere, and nobody reports the machine as gone.
#[test]
fn a_decision_that_only_the_lost_primary_knew_is_executed() {
    for replicas in [3, 4, 7] {
        let mut cluster = Cluster::new(replicas, 1, Network::calm());
        cluster.submit(0);
        let has_executed = |cluster: &Cluster, index| cluster.node(index).executed() > Sequence(0);
        assert!(cluster.run_until(Instant::from_millis(100), |cluster| has_executed(cluster, 0)));
        (0..replicas).for_each(|index| cluster.crash(index));
        cluster.run(Duration::from_millis(20));
        (1..replicas).for_each(|index| cluster.restart(index, None));
        assert!((1..replicas).all(|index| !has_executed(&cluster, index)));
        let is_known = |cluster: &Cluster| (1..replicas).all(|index| has_executed(cluster, index));
        assert!(cluster.run_until(cluster.now + SECOND.times(10), is_known), "of {replicas}");
    }
}

/// A backup that is cut off after its vote cannot tell that from a failed primary, and must stay in the view.
#[test]
fn a_backup_that_is_cut_off_after_its_vote_stays() {
    let mut cluster = Cluster::new(4, 1, Network::stable_from_ms(20_000));
    cluster.submit(0);
    cluster.wait_until(100, |cluster| !cluster.copies[3].disk.is_empty());
    cluster.partition(vec![0, 0, 0, 1]);
    cluster.run(SECOND.times(10));
    assert_eq!(cluster.node(3).executed(), Sequence(0));
    cluster.expect_everything(SECOND.times(3));
    assert!((0..4).all(|index| cluster.node(index).status().view.0 == 0));
}
