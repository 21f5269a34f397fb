//! Replicas that join and leave.

use base::codec::Codec;
use ledger::{Endorsement, Subject};

use super::*;

fn key(node: u16) -> SigningKey {
    SigningKey::take(&mut [node as u8; 32])
}

/// Nothing for a founder.
pub(super) fn invitation(node: u16, signers: &[u16]) -> Vec<u8> {
    if node <= 4 {
        return Vec::new();
    }
    let founders = Identity::take(id(1), ClusterId(1), &mut file(1, 4)).unwrap().keyring;
    let statement =
        Subject::Invitation(id(node), key(node).verifying_key().to_bytes()).statement(&founders);
    let mut invitation = Endorsement::default();
    signers.iter().for_each(|it| invitation.add(id(*it), key(*it).sign(&statement)));
    invitation.to_bytes()
}

impl World {
    fn tell_membership(&mut self) {
        self.nodes
            .iter_mut()
            .flatten()
            .for_each(|it| it.handle_membership(&self.membership, self.now));
    }

    pub(super) fn add(&mut self) -> u16 {
        self.nodes.push(None);
        self.disks.push(Disk::default());
        let node = self.nodes.len() as u16;
        self.membership.voters.push(id(node));
        self.tell_membership();
        self.start(node, true);
        while self.of(node).replica.is_none() {
            self.run(1);
        }
        node
    }

    fn remove(&mut self, node: u16) {
        self.crash(node);
        self.membership.voters.retain(|it| *it != id(node));
        self.membership.retired.push(id(node));
        self.tell_membership();
    }

    pub(super) fn replace(&mut self, node: u16) {
        self.add();
        self.expect_replicas(&self.voters());
        self.remove(node);
        self.expect_replicas(&self.voters());
    }

    /// Whether all of these that run take part in a group of exactly these.
    fn has_replicas(&self, nodes: &[u16]) -> bool {
        let nodes = Vec::from_iter(nodes.iter().copied().map(id));
        let mut running = self.nodes.iter().flatten().filter(|it| nodes.contains(&it.id));
        running.all(|it| it.keyring.nodes() == nodes && it.bft().is_some())
    }

    pub(super) fn expect_replicas(&mut self, nodes: &[u16]) {
        let began = self.now;
        while !self.has_replicas(nodes) {
            assert!(self.now.since(began).as_millis() < 20_000, "{nodes:?} {:#?}", self.notes);
            self.run(5);
        }
    }
}

#[test]
fn all_founders_are_replaced_and_no_writer_waits_long() {
    let mut world = World::new(1);
    world.append_up_to(70);
    let old = world.proof(1, 3);
    let mut length = 70;
    for founder in 1..=4 {
        for is_adding in [true, false] {
            let gateway = *world.voters().last().unwrap();
            if is_adding {
                _ = world.add()
            } else {
                world.remove(founder)
            }
            while !world.has_replicas(&world.voters()) {
                let began = world.now;
                length += 1;
                assert_eq!(
                    position(&world.answer(gateway, Command::Append(repair::entry(length)))),
                    length as i64
                );
                assert!(
                    world.now.since(began).as_millis() < 150 && length < 1_000,
                    "{:#?}",
                    world.notes
                );
            }
        }
    }
    world.expect_complete(length);
    assert_eq!(world.proof(8, 3)["group"], old["group"]);
    assert_eq!(world.json(8, Command::Members)["changes"].as_array().unwrap().len(), 8);
    // The next one finds none of the nodes whose keys it was given.
    world.replace(5);
}

#[test]
fn a_replica_that_has_missed_several_epochs_returns() {
    let mut world = World::new(2);
    world.append_up_to(5);
    world.crash(4);
    for founder in 1..=3 {
        world.append_up_to(u64::from(founder) * 80);
        world.add();
        world.expect_replicas(&world.voters());
        for node in world.voters().into_iter().filter(|node| *node != 4) {
            world.ask(node, Command::Dismiss(id(founder)));
        }
        world.expect_replicas(&world.voters()[1..]);
        world.remove(founder);
    }
    world.start(4, false);
    world.crash(5);
    assert_eq!(position(&world.answer(6, Command::Append("needs node 4".into()))), 241);
}

#[test]
fn the_cluster_alone_can_neither_add_a_replica_nor_weaken_the_group() {
    let mut world = World::new(3);
    world.replace(1);
    // Its genuine invitation does not arrive.
    world.loss = Some(1);
    let stranger = world.add();
    world.crash(stranger);
    world.run(5);
    world.loss = None;
    world.remove(2);
    for invitation in [vec![], invitation(stranger, &[1, 2]), invitation(7, &[1, 2, 3])] {
        let key = key(stranger).verifying_key().to_bytes();
        let message = Exchange::Following { block: u64::MAX, key, invitation: invitation.into() };
        world.wires.extend((3..=5).map(|to| (stranger, to, message.encode())));
        world.run(2_500);
    }
    for node in 3..=5 {
        assert!(world.has_replicas(&[2, 3, 4, 5]), "the owner has not told a quorum");
        world.answer(node, Command::Dismiss(id(2)));
        world.run(2_500);
    }
    assert!(world.has_replicas(&[3, 4, 5]));
}

#[test]
fn nothing_changes_during_an_upgrade_and_a_dismissal_expires() {
    let mut world = World::new(4);
    world.membership.version = VERSION - 1;
    world.add();
    world.run(3_000);
    assert!(world.has_replicas(&[1, 2, 3, 4]));
    assert!(format!("{:?}", world.answer(5, Command::Append("x".into()))).contains("TRYAGAIN"));
    world.membership.version = VERSION;
    world.tell_membership();
    world.expect_replicas(&[1, 2, 3, 4, 5]);
    (1..=5).for_each(|node| _ = world.ask(node, Command::Dismiss(id(1))));
    world.expect_replicas(&[2, 3, 4, 5]);
    world.run(30_000);
    world.expect_replicas(&[1, 2, 3, 4, 5]);
}

#[test]
fn the_first_32_are_replicas_and_the_next_takes_a_free_seat() {
    let mut world = World::new(5);
    world.append_up_to(2);
    (5..=34).for_each(|_| _ = world.add());
    world.expect_replicas(&Vec::from_iter(1..=32));
    world.run(1_000);
    assert!(world.of(33).is_standby() && world.of(34).is_standby());
    world.remove(7);
    world.expect_replicas(&world.voters()[..32]);
    assert_eq!(position(&world.answer(33, Command::Append("x".into()))), 3);
}

/// Its votes of the first epoch are gone, so it must not vote there again, whatever its entry log says.
#[test]
fn a_replica_that_damage_holds_in_an_old_epoch_only_follows() {
    let mut world = World::new(6);
    world.append_up_to(3);
    world.replace(1);
    world.append_up_to(6);
    world.voters().into_iter().for_each(|node| world.crash(node));
    assert_eq!(world.damage(2, &repair::entry(2)), 1);
    world.start(2, false);
    world.run(1_000);
    assert!(
        world.of(2).is_member() && world.of(2).keyring.epoch() == 0 && world.of(2).bft().is_none()
    );
    world.start(5, false);
    world.expect_replicas(&[2, 3, 4, 5]);
}

#[test]
fn a_replica_that_was_dismissed_while_it_was_off_returns() {
    let mut world = World::new(9);
    world.crash(1);
    (2..=4).for_each(|node| _ = world.ask(node, Command::Dismiss(id(1))));
    world.expect_replicas(&[2, 3, 4]);
    world.run(31_000);
    world.start(1, false);
    world.expect_replicas(&[1, 2, 3, 4]);
    world.append_up_to(1);
}

#[test]
fn a_replica_that_abstains_signs_again_in_the_next_epoch() {
    let mut world = World::new(10);
    world.replace(1);
    world.append_up_to(3);
    assert!(world.disks[3].corrupt(Region::of(SECTORS).signed, &repair::entry(2)) > 0);
    for abstains in [true, false] {
        world.restart_all();
        world.run(500);
        assert_eq!(world.of(4).bft().unwrap().status().is_abstaining, abstains);
        world.replace(world.voters()[0]);
    }
}

/// The old group has certified a block behind its change, and a peer offers that in place of a damaged one.
#[test]
fn a_block_of_a_group_that_had_ended_is_not_believed() {
    let mut world = World::new(7);
    world.add();
    world.expect_replicas(&[1, 2, 3, 4, 5]);
    world.append_up_to(1);
    let mut other = World::new(7);
    other.append_up_to(2);
    other.wires.push_back((3, 1, Exchange::AskBlocks { first: 2, count: 1 }.encode()));
    let void = loop {
        other.run(1);
        other.step(0);
        if let Some(sent) = other.wires.iter().find(|it| it.2[0] == 0x83) {
            break sent.2.clone();
        }
    };
    [1, 3, 4, 5].into_iter().for_each(|node| world.crash(node));
    assert_eq!(world.damage(2, &repair::entry(1)), 1);
    world.ask(2, Command::Get(1));
    for _ in 0..30 {
        world.wires.push_back((1, 2, void.clone()));
        world.run(100);
    }
    let refused = world.of(2).bft().unwrap().status().counters.bad_signatures;
    assert!(refused > 0 && world.replica(2).missing_blocks() == 1);
}

/// Members are replaced while clients write, messages are lost, and the power fails.
#[test]
fn changes_amid_faults_lose_and_repeat_nothing() {
    for seed in seeds(4) {
        let mut world = World::new(seed);
        let mut prng = Prng::new(!seed);
        let mut asked = Vec::new();
        world.loss = Some(prng.between(10, 200));
        for step in 0..150 {
            let voters = world.voters();
            let node = voters[prng.below(voters.len() as u64) as usize];
            match prng.below(40) {
                0 => world.restart_all(),
                1..=3 => {
                    world.crash(node);
                    world.start(node, false);
                }
                4..=14 if world.has_replicas(&voters) && voters.len() > 3 + seed as usize % 2 => {
                    world.remove(node)
                }
                4..=14 if voters.len() < 4 + seed as usize % 2 => _ = world.add(),
                _ => asked.push((world.ask(node, Command::Append(repair::entry(step))), step)),
            }
            let longest = if prng.chance(1, 5) { 300 } else { 6 };
            world.run(prng.below(longest));
        }
        world.loss = None;
        let last = world.add();
        world.expect_replicas(&world.voters());
        let length = position(&world.answer(last, Command::Append("last".into()))) as u64;
        let all = Vec::from_iter((1..=length).map(|at| world.answer(last, Command::Get(at))));
        assert!(all.iter().enumerate().all(|(at, it)| !all[..at].contains(it)), "{all:?}");
        for (question, step) in asked {
            if let Some(reply @ Reply::Array(_)) = world.replies.get(&question) {
                assert_eq!(all[position(reply) as usize - 1], Reply::Bulk(repair::entry(step)));
            }
        }
        let heads = Vec::from_iter(
            world.voters().into_iter().map(|it| world.proof(it, length)["digest"].take()),
        );
        assert!(heads.iter().all(|head| *head == heads[0]));
    }
}

/// Whatever one replica does, the others admit its successor and get rid of it.
#[cfg(feature = "adversary")]
#[test]
fn a_byzantine_replica_cannot_prevent_changes() {
    for behaviour in bft::Behaviour::ALL {
        let mut world = World::new(8);
        let now = world.now;
        world.service(1).set_behaviour(Some(behaviour), now);
        world.add();
        while world.of(5).bft().is_none() {
            assert!(world.now.as_millis() < 10_000, "{behaviour} {:#?}", world.notes);
            world.run(10);
        }
        assert_eq!(position(&world.answer(5, Command::Append("x".into()))), 1, "{behaviour}");
        world.remove(1);
        world.expect_replicas(&[2, 3, 4, 5]);
    }
}
