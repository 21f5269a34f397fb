//! Decisions that most replicas accept because f + 1 others vouch for their certificates.

use std::sync::Arc;

use base::Duration;
use bft::{Behaviour, BftNode, Message, Output, QuorumCertificate, Sequence, ViewNumber, VoterSet};
use crypto::{Digest, Signature};
use sim::byzantine::cluster::Cluster;
use sim::byzantine::network::Network;

fn large(checkpoint_every: u64, vouches: bool) -> Cluster {
    Cluster::with(32, 1, Network::calm(), |config| {
        config.checkpoint_every = checkpoint_every;
        config.window = 64;
        config.vouches = vouches;
    })
}

/// One client at this replica, which sends each request when it has the answer to the last.
fn decide_at(cluster: &mut Cluster, index: usize, count: u64) {
    for _ in 0..count {
        let next = cluster.node(index).executed().next();
        cluster.submit(index);
        cluster.wait_until(1_000, |cluster| cluster.node(index).executed() == next);
        cluster.run(Duration::from_millis(100));
    }
}

#[test]
fn a_decision_of_32_replicas_costs_400_checks_instead_of_950() {
    const DECISIONS: u64 = 32;
    let cost = |vouches| {
        let mut cluster = large(32, vouches);
        decide_at(&mut cluster, 1, DECISIONS);
        cluster.expect_everything(Duration::from_secs(1));
        cluster.verified() / DECISIONS
    };
    let (with, without) = (cost(true), cost(false));
    assert!(with <= 400 && without >= 928, "{with} and {without} checks");
}

#[test]
fn a_primary_whose_timers_are_late_waits_for_full_bundles() {
    let mut cluster = large(32, true);
    decide_at(&mut cluster, 0, 4);
    cluster.now += Duration::from_secs(1);
    let before = cluster.verified();
    cluster.copies[0].node.as_mut().unwrap().handle_timeout(cluster.now);
    decide_at(&mut cluster, 0, 8);
    cluster.expect_everything(Duration::from_secs(1));
    let calm = before / 4;
    let late = (cluster.verified() - before) / 8;
    assert!(calm >= 480 && late <= 400, "{calm} and {late} checks");
}

/// Smaller bundles would make a busy host busier, and the next decisions slower still.
#[test]
fn bundles_stay_full_when_a_busy_host_takes_longer_for_each_decision() {
    for (gap_ms, delay_ms) in [(300, 100), (600, 200), (1_000, 500)] {
        let mut cluster = large(32, true);
        for _ in 0..32 {
            let now = cluster.now;
            for node in cluster.copies.iter_mut().filter_map(|copy| copy.node.as_mut()) {
                node.note_delay(Duration::from_millis(delay_ms), now);
            }
            cluster.submit(1);
            cluster.run(Duration::from_millis(gap_ms));
        }
        cluster.expect_everything(Duration::from_secs(2));
        let checks = cluster.verified() / 32;
        assert!(checks <= 400, "{checks} checks for decisions that are {gap_ms} ms apart");
        assert!(cluster.statuses().all(|it| it.view.0 == 0));
    }
}

/// The other replicas do not share its patience, and fetch what it holds back.
#[test]
fn a_primary_that_alone_is_late_keeps_its_view_and_nobody_behind() {
    let mut cluster = large(32, true);
    for _ in 0..12 {
        let now = cluster.now;
        cluster.copies[0].node.as_mut().unwrap().note_delay(Duration::from_millis(500), now);
        cluster.submit(1);
        cluster.run(Duration::from_secs(1));
        let newest = cluster.node(1).executed().0;
        assert!((0..32).all(|at| cluster.node(at).executed().0 + 3 >= newest));
    }
    cluster.expect_everything(Duration::from_secs(2));
    assert!(cluster.statuses().all(|it| it.view.0 == 0));
}

/// If all verified its certificate, every 32nd client would wait for 620 further checks.
#[test]
fn a_checkpoint_of_32_replicas_is_vouched_for() {
    let cost = |checkpoint_every| {
        let mut cluster = large(checkpoint_every, true);
        decide_at(&mut cluster, 1, 12);
        cluster.expect_everything(Duration::from_secs(1));
        let stable = Sequence(12 / checkpoint_every * checkpoint_every);
        assert!((0..32).all(|at| cluster.node(at).log().low() == stable));
        cluster.verified()
    };
    let (with, without) = (cost(8), cost(32));
    assert!(with <= without + 250, "{with} and {without} checks");
}

/// The first backups are the first vouchers.
#[test]
fn lying_vouchers_delay_no_client_and_keep_nobody_behind() {
    for behaviour in Behaviour::ALL {
        let mut cluster = Cluster::new(12, 2, Network::calm());
        (2..5).for_each(|index| cluster.make_byzantine(index, behaviour));
        decide_at(&mut cluster, 1, 10);
        cluster.expect_everything(Duration::from_secs(2));
        assert_eq!(cluster.node(1).status().view, ViewNumber(0), "{behaviour:?}");
    }
}

#[test]
fn decisions_that_are_held_back_survive_their_primary() {
    let mut cluster = Cluster::new(12, 3, Network::calm());
    cluster.submit(1);
    cluster.wait_until(1_000, |cluster| cluster.node(1).executed() == Sequence(1));
    assert_eq!(cluster.node(11).executed(), Sequence(0));
    cluster.crash(0);
    let has_it = |cluster: &Cluster| (1..12).all(|at| cluster.node(at).executed() >= Sequence(1));
    cluster.wait_until(10_000, has_it);
}

/// Passes a message of the primary, and returns the answers.
fn tell(cluster: &mut Cluster, slot: usize, message: Message) -> Vec<Message> {
    let now = cluster.now;
    let node: &mut BftNode = cluster.copies[slot].node.as_mut().unwrap();
    node.handle_message(sim::plan::node(1), message, now);
    while node.is_busy() {
        node.handle_timeout(now);
    }
    let sent =
        |output| if let Output::Send { message, .. } = output { Some(message) } else { None };
    std::iter::from_fn(|| node.poll_output()).filter_map(sent).collect()
}

fn vouch(cluster: &mut Cluster, slot: usize, identity: Digest) -> Option<Signature> {
    let answers = tell(cluster, slot, Message::AskVouch { identities: vec![identity] });
    answers.into_iter().find_map(|answer| match answer {
        Message::Vouch { signature, .. } => Some(signature),
        _ => None,
    })
}

/// A group of twelve whose first decision only the primary knows, and the signatures of four vouchers.
fn vouched() -> (Cluster, Arc<QuorumCertificate>, Vec<Signature>) {
    let mut cluster = Cluster::new(12, 4, Network::calm());
    cluster.submit(0);
    cluster.wait_until(1_000, |cluster| cluster.node(0).executed() == Sequence(1));
    let proof = cluster.node(0).log().certificate(Sequence(1)).unwrap().clone();
    let sign = |slot| {
        tell(&mut cluster, slot, Message::Certificate(proof.clone()));
        vouch(&mut cluster, slot, proof.identity()).expect("it has verified it")
    };
    let signatures = (1..5).map(sign).collect();
    (cluster, proof, signatures)
}

/// A copy of a certificate with one invalid signature.
fn spoilt(proof: &QuorumCertificate) -> Arc<QuorumCertificate> {
    let mut proof = proof.clone();
    proof.signatures[5].0[40] ^= 1;
    Arc::new(proof)
}

#[test]
fn nobody_vouches_for_what_it_has_not_accepted() {
    let (mut cluster, proof, _) = vouched();
    assert_eq!(vouch(&mut cluster, 9, proof.identity()), None);
    for slot in [1, 9] {
        tell(&mut cluster, slot, Message::Certificate(spoilt(&proof)));
        assert_eq!(vouch(&mut cluster, slot, spoilt(&proof).identity()), None);
    }
}

/// With f = 3, it takes four valid signatures of different replicas on exactly this certificate.
#[test]
fn only_a_complete_list_replaces_the_verification() {
    let (_, proof, good) = vouched();
    let all = VoterSet(0b11110);
    let bad = spoilt(&proof);
    let accepts = |proof: &Arc<QuorumCertificate>, signers, signatures: &[Signature]| {
        let (mut cluster, ..) = vouched();
        let certificates = vec![proof.clone()];
        let signatures = signatures.to_vec();
        let before = cluster.node(11).status().counters.verified;
        tell(&mut cluster, 11, Message::Vouched { certificates, signers, signatures });
        assert!(cluster.node(11).status().counters.verified <= before + 4);
        cluster.node(11).log().certificate(Sequence(1)).is_some()
    };
    assert!(accepts(&proof, all, &good));
    assert!(!accepts(&proof, VoterSet(0b1110), &good[..3]));
    assert!(!accepts(&proof, all, &good[..3]));
    assert!(!accepts(&proof, all, &[good[0]; 4]));
    assert!(!accepts(&proof, VoterSet(0b1110 | 1 << 31), &good));
    assert!(!accepts(&bad, all, &good));
}

/// The replicas' own timers are on time, so only their nodes can tell them that the host is busy.
#[test]
fn slow_decisions_on_a_busy_host_are_vouched_for_and_cost_no_view() {
    let run = |delay_ms| {
        let mut cluster = large(32, true);
        decide_at(&mut cluster, 1, 1);
        cluster.network = Network::stable_from_ms(60_000);
        let conditions = &mut cluster.network.conditions;
        [conditions.delay_min, conditions.delay_max] = [900, 1_000].map(Duration::from_millis);
        let before = cluster.verified();
        for second in 0..24 {
            for copy in &mut cluster.copies {
                copy.node
                    .as_mut()
                    .unwrap()
                    .note_delay(Duration::from_millis(delay_ms), cluster.now);
            }
            if second % 6 == 0 {
                cluster.submit(1);
            }
            cluster.run(Duration::from_secs(1));
        }
        let view = cluster.statuses().map(|it| it.view.0).max().unwrap();
        (view, cluster.node(1).executed().0, (cluster.verified() - before) / 4)
    };
    let (unaware, aware) = (run(0), run(300));
    assert!(unaware.0 > 0 && matches!(aware, (0, 5, ..700)), "{unaware:?} and {aware:?}");
}

#[test]
fn a_cold_group_on_a_busy_host_gives_up_the_fast_path_before_the_client_times_out() {
    let mut cluster = large(32, true);
    (32 - 7..32).for_each(|index| cluster.crash(index));
    cluster.submit(0);
    cluster.copies[0].node.as_mut().unwrap().note_delay(Duration::from_millis(500), cluster.now);
    cluster.run(Duration::from_millis(900));
    assert_eq!(cluster.node(0).executed(), Sequence(0));
    cluster.wait_until(1_000, |cluster| cluster.node(0).executed() == Sequence(1));
}

#[test]
fn a_replica_with_a_request_spends_half_of_each_iteration_on_tables() {
    let mut cluster = Cluster::with(10, 1, Network::calm(), |config| {
        config.keyring = config.keyring.clone().with_tables();
    });
    let node = cluster.copies[1].node.as_mut().unwrap();
    let now = cluster.now;
    node.propose("request".into(), now).unwrap();
    for tables in 0..12 {
        node.handle_timeout(now);
        let mut checks = 0;
        while !node.is_spent() {
            node.note_verified(base::NodeId::new(1).unwrap(), true);
            checks += 1;
        }
        assert_eq!(checks, if tables < 10 { 8 } else { 16 });
    }
}
