//! Leases on two nodes that share one registry.

use base::limits::MESH_RENEWALS_MAX;
use base::{Duration, Instant, Prng};
use serde_json::json;

use super::{node, put_instance, run};
use crate::registry::{LeaseId, LeaseOutput, Leases, Registry, Renewal};

struct Cluster {
    now: Instant,
    registry: Registry,
    nodes: [Leases; 2],
    prng: Prng,
    loss_percent: u64,
    proposals_to_fail: usize,
    proposals: usize,
    done: Vec<Renewal>,
}

impl Cluster {
    /// Node 1 leads, and there are so many instances with a TTL of 3 s.
    fn new(instances: usize) -> Cluster {
        let mut cluster = Cluster {
            now: Instant::ORIGIN,
            registry: Registry::new(),
            nodes: [1, 2].map(|number| Leases::new(node(number), 0)),
            prng: Prng::new(1),
            loss_percent: 0,
            proposals_to_fail: 0,
            proposals: 0,
            done: Vec::new(),
        };
        cluster.elect(Some(1));
        let json = json!({"address": "host:1", "ttl_seconds": 3});
        for number in 0..instances {
            let command = put_instance(&format!("s{}", number / 16), &format!("i{number}"), &json);
            run(&mut cluster.registry, &command).unwrap();
        }
        cluster.settle();
        cluster
    }

    fn elect(&mut self, leader: Option<u16>) {
        for leases in &mut self.nodes {
            leases.handle_leader(self.now, leader.map(node), &self.registry);
        }
    }

    fn renew_on_second_node(&mut self) {
        self.nodes[1].renew(self.now, LeaseId(0), 0);
        self.settle();
    }

    fn settle(&mut self) {
        while let Some((from, output)) =
            (0..2).find_map(|from| Some((from, self.nodes[from].poll_output()?)))
        {
            match output {
                LeaseOutput::Send { .. } if self.prng.chance(self.loss_percent, 100) => {}
                LeaseOutput::Send { to, message } => {
                    self.nodes[usize::from(to.get() - 1)].handle_message(
                        self.now,
                        node(from as u16 + 1),
                        &message,
                    );
                }
                LeaseOutput::Propose(command) => {
                    self.proposals += 1;
                    if self.proposals > self.proposals_to_fail {
                        self.registry.apply(&command).unwrap();
                    }
                }
                LeaseOutput::Done { renewal, .. } => self.done.push(renewal),
            }
        }
        while let Some(name) = self.registry.poll_changed() {
            self.nodes
                .iter_mut()
                .for_each(|leases| leases.handle_change(self.now, &name, &self.registry));
        }
        self.nodes.iter().for_each(Leases::check_invariants);
    }

    /// Lets time pass, and returns the number of instances that are left.
    fn wait(&mut self, millis: u64) -> usize {
        let end = self.now + Duration::from_millis(millis);
        while let Some(next) =
            self.nodes.iter().filter_map(Leases::poll_timeout).min().filter(|&at| at <= end)
        {
            self.now = self.now.max(next);
            self.nodes.iter_mut().for_each(|leases| leases.handle_timeout(self.now));
            self.settle();
        }
        self.now = end;
        self.registry.instance_count()
    }
}

#[test]
fn renewals_survive_loss_and_are_not_logged() {
    let mut cluster = Cluster::new(1);
    cluster.loss_percent = 20;
    for _ in 0..50 {
        cluster.renew_on_second_node();
        assert_eq!(cluster.wait(1_000), 1);
    }
    assert_eq!(cluster.proposals, 0);
    assert_eq!(cluster.wait(4_000), 0);
    assert_eq!(cluster.done, [Renewal::Renewed; 50]);
    assert!(cluster.nodes.iter().all(|leases| leases.poll_timeout().is_none()));
}

#[test]
fn leases_expire_in_batches_and_never_early() {
    let mut cluster = Cluster::new(257);
    assert_eq!(cluster.wait(2_999), 257);
    assert_eq!((cluster.wait(20), cluster.proposals), (0, 2));
}

#[test]
fn an_expiring_lease_is_not_renewed_and_its_expiry_is_repeated() {
    let mut cluster = Cluster::new(1);
    cluster.proposals_to_fail = 2;
    assert_eq!(cluster.wait(3_500), 1);
    cluster.renew_on_second_node();
    assert_eq!(cluster.done, [Renewal::Lapsed]);
    assert_eq!((cluster.wait(1_500), cluster.proposals), (0, 3));
}

#[test]
fn a_new_or_paused_leader_grants_a_full_ttl() {
    let events: [fn(&mut Cluster); 2] =
        [|cluster| cluster.elect(Some(2)), |cluster| cluster.now += Duration::from_secs(60)];
    for event in events {
        let mut cluster = Cluster::new(1);
        cluster.wait(2_900);
        event(&mut cluster);
        assert_eq!((cluster.wait(2_999), cluster.wait(251)), (1, 0));
    }
}

#[test]
fn a_renewal_waits_for_a_leader_but_not_for_ever() {
    let mut cluster = Cluster::new(1);
    cluster.elect(None);
    (0..=MESH_RENEWALS_MAX).for_each(|_| cluster.renew_on_second_node());
    cluster.wait(2_499);
    assert_eq!(cluster.done, [Renewal::Failed]);
    cluster.wait(1);
    assert_eq!(core::mem::take(&mut cluster.done), [Renewal::Failed; MESH_RENEWALS_MAX + 1]);
    cluster.renew_on_second_node();
    cluster.elect(Some(2));
    cluster.settle();
    assert_eq!(cluster.done, [Renewal::Renewed]);
}

#[test]
fn garbage_does_not_answer_a_renewal() {
    let mut cluster = Cluster::new(1);
    cluster.loss_percent = 100;
    cluster.renew_on_second_node();
    for length in (0..20).cycle().take(2_000) {
        let message: Vec<u8> = (0..length).map(|_| cluster.prng.below(4) as u8).collect();
        cluster.nodes[0].handle_message(cluster.now, node(2), &message);
        cluster.nodes[1].handle_message(cluster.now, node(1), &message);
        cluster.settle();
    }
    assert_eq!(cluster.done, []);
}
