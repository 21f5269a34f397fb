//! Disks that lack blocks, because their node was away or they are damaged.

use std::cell::RefCell;

use ledger::Decision;
use store::anatomy::Anatomy;

use super::*;

pub(super) fn entry(position: u64) -> Bytes {
    format!("<entry {position}>").into()
}

impl World {
    pub(super) fn append_up_to(&mut self, last: u64) {
        let node = self.voters()[0];
        for at in self.length(node) + 1..=last {
            assert_eq!(position(&self.answer(node, Command::Append(entry(at)))), at.cast_signed());
        }
        self.run(300);
    }

    pub(super) fn damage(&mut self, node: u16, bytes: &[u8]) -> usize {
        self.disks[usize::from(node) - 1].corrupt(Region::of(SECTORS).entries, bytes)
    }

    /// Destroys sectors of headers and of bodies on an intact disk, but none that these blocks need.
    fn destroy_sectors(&mut self, node: u16, spared: &[u64], rarity: u64) {
        let catalog = &self.replica(node).history.catalog;
        let spared = Vec::from_iter(spared.iter().map(|it| catalog.find(*it).unwrap().start));
        let part = Region::of(SECTORS).entries;
        let disk = RefCell::new(&mut self.disks[usize::from(node) - 1]);
        let read = |at| *disk.borrow_mut().sector(part.first + at);
        let image = Anatomy::without_snapshots(part.sectors).unwrap().look(&read).unwrap();
        let mut is_needed = BTreeMap::<u64, bool>::new();
        for record in image.records {
            for at in
                (record.copy.sector..=record.payload.unwrap().1.sector).chain([record.slot.sector])
            {
                *is_needed.entry(at).or_default() |= spared.contains(&record.index.0);
            }
        }
        for (at, _) in is_needed.into_iter().filter(|it| !it.1 && self.prng.chance(1, rarity)) {
            disk.borrow_mut().sector(part.first + at).fill(at as u8 % 2);
        }
    }

    /// Runs until all nodes have all of so many entries. Then each must serve and prove them alone.
    pub(super) fn expect_complete(&mut self, length: u64) {
        let is_complete = |world: &World, node| {
            world.of(node).replica.as_ref().is_some_and(|it| {
                it.history.durable() == format!("1-{length}")
                    && it.history.catalog.damaged().is_empty()
                    && it.missing_blocks() == 0
            })
        };
        let began = self.now;
        while let Some(node) = self.voters().into_iter().find(|node| !is_complete(self, *node)) {
            let is_late = self.now.since(began).as_millis() > 20_000;
            assert!(!is_late, "{:?} {:#?}", self.of(node).show_status(), self.notes);
            self.run(20);
        }
        self.run(50);
        self.voters().into_iter().for_each(|node| self.crash(node));
        for node in self.voters() {
            self.start(node, false);
            while self.of(node).replica.is_none() {
                self.run(1);
            }
            assert!(is_complete(self, node), "{:?}", self.of(node).show_status());
            self.ask(node, Command::Verify { is_anew: true });
            for at in 1..=length {
                assert_eq!(self.answer(node, Command::Get(at)), Reply::Bulk(entry(at)));
            }
            self.run(100 + 8 * length);
            let shown = format!("{:?}", self.of(node).show_verification());
            let head = self.replica(node).ledger.head().to_string();
            assert!(shown.contains("verified") && shown.contains(&head), "{shown}");
            self.crash(node);
        }
        self.restart_all();
        self.run(1_000);
    }
}

/// A ledger of 111 entries. Node 4 was down for all but the first, and has just installed a state.
fn left_behind() -> World {
    let mut world = World::new(3);
    world.append_up_to(1);
    world.crash(4);
    world.append_up_to(111);
    world.start(4, false);
    while world.length(4) < 96 {
        world.run(1);
    }
    assert!(world.replica(4).history.positions.find(50).is_none(), "it was away");
    world
}

#[test]
fn a_node_that_was_away_ends_up_with_everything() {
    let mut world = left_behind();
    world.run(40);
    assert!((20..90).contains(&world.replica(4).missing_blocks()), "it is under way");
    world.crash(4);
    world.start(4, false);
    world.run(50);
    assert_eq!(world.proof(4, 90), world.proof(1, 90));
    world.expect_complete(111);
    assert_eq!(world.of(4).ledger(), world.of(1).ledger());
    assert_eq!(position(&world.answer(4, Command::Append("back".into()))), 112);
}

#[test]
fn one_copy_is_enough_and_none_is_reported() {
    let mut world = left_behind();
    (1..=3).for_each(|node| world.crash(node));
    assert!(format!("{:?}", world.answer(4, Command::Get(70))).contains("TRYAGAIN"));
    assert!(world.replica(4).missing_blocks() > 60);
    world.start(2, false);
    assert_eq!(world.answer(4, Command::Get(70)), Reply::Bulk(entry(70)));
}

/// After a restart, consensus only has the batches that the replica has voted for.
#[test]
fn a_restarted_node_passes_on_decisions_that_it_has_only_fetched() {
    let mut world = World::new(5);
    world.crash(3);
    world.append_up_to(10);
    world.start(3, false);
    world.run(5_000);
    assert_eq!(world.length(3), 10);
    (1..=4).for_each(|node| world.crash(node));
    world.disks[3] = Disk::default();
    world.start(3, false);
    world.start(4, true);
    world.run(20_000);
    assert_eq!(world.length(4), 10, "{:#?}", world.notes);
    assert_eq!(world.of(4).ledger(), world.of(3).ledger());
}

/// A peer sends a batch under the certificate of another, and with a certificate that nobody has signed.
#[test]
fn a_forged_block_is_not_believed() {
    let mut world = World::new(4);
    world.append_up_to(3);
    let genuine = world.of(1).bft().unwrap().log().certificate(Sequence(2)).unwrap().clone();
    let request = ledger::Request {
        author: Author::Gateway(id(1)),
        serial: 9,
        entries: vec!["forged".into()],
    };
    let batch =
        bft::Batch::new(vec![request.seal(&SigningKey::take(&mut [1; 32]), &world.of(1).keyring)]);
    let altered = bft::QuorumCertificate { digest: batch.digest(), ..(*genuine).clone() };
    (1..=3).for_each(|node| world.crash(node));
    assert_eq!(world.damage(4, &entry(2)), 1);
    for certificate in [genuine, altered.into()] {
        let bad = |world: &World| world.of(4).bft().unwrap().status().counters.bad_signatures;
        let asked = world.ask(4, Command::Get(2));
        let before = bad(&world);
        let blocks = vec![Decision { batch: batch.clone(), certificate }.encode()];
        for _ in 0..30 {
            world.wires.push_back((
                1,
                4,
                Exchange::Blocks { first: 2, blocks: blocks.clone() }.encode(),
            ));
            world.run(100);
        }
        assert!(matches!(world.replies[&asked], Reply::Error(_)) && bad(&world) > before);
    }
    assert_eq!(world.replica(4).history.durable(), "1-1 3-3");
    (1..=3).for_each(|node| world.start(node, false));
    world.expect_complete(3);
}

#[test]
fn a_block_that_nobody_has_does_not_keep_the_next_from_being_repaired() {
    let mut world = World::new(7);
    world.append_up_to(6);
    (1..=4).for_each(|node| assert_eq!(world.damage(node, &entry(3)), 1));
    assert_eq!(world.damage(2, &entry(4)), 1);
    world.ask(2, Command::Get(3));
    assert_eq!(world.answer(2, Command::Get(4)), Reply::Bulk(entry(4)));
}

#[test]
fn a_peer_gets_a_limited_number_of_answers() {
    let mut world = World::new(5);
    world.append_up_to(2);
    for message in [
        Exchange::AskEntry { number: 1, position: 2, with_proof: true },
        Exchange::AskBlocks { first: 1, count: 255 },
        Exchange::AskBlocks { first: u64::MAX, count: 0 },
    ] {
        world.sent.clear();
        world.wires.extend(vec![(3, 1, message.encode()); 500]);
        world.run(150);
        let answered = world.sent[&(1, 3)];
        assert!(answered.abs_diff(limits::BFT_ANSWERS_MAX.into()) <= 5, "{answered}");
    }
}

#[test]
fn damage_is_found_and_repaired_without_a_read() {
    let mut world = World::new(6);
    world.append_up_to(10);
    assert_eq!(world.damage(2, &entry(4)), 1);
    assert!(world.disks[2].corrupt(Region::of(SECTORS).signed, &entry(4)) > 0);
    world.run(31_000);
    assert_eq!(world.replica(2).repair.fetched, 1);
    world.expect_complete(10);
    assert_eq!(world.replica(3).damage, Damage::None);
}

/// Every sector of one disk is destroyed while its node runs, and later while it is off.
#[test]
fn headers_that_are_lost_with_their_copies_are_mere_damage() {
    let mut world = World::new(8);
    world.append_up_to(19);
    world.destroy_sectors(2, &[], 1);
    assert_eq!(world.answer(2, Command::Get(9)), Reply::Bulk(entry(9)));
    world.run(300);
    world.destroy_sectors(3, &[], 1);
    world.restart_all();
    world.expect_complete(19);
}

/// Whole sectors rot on all disks, and later single bits, but each block stays intact on one. The power also
/// fails during the repair, and every other run replaces members.
#[test]
fn bit_rot_on_all_disks_loses_nothing() {
    for seed in seeds(6) {
        let mut world = World::new(seed);
        let mut prng = Prng::new(!seed);
        let mut length = 0;
        for are_sectors in [true, false] {
            let more = prng.between(1, 70);
            if seed % 2 == 1 {
                world.append_up_to(length + prng.below(more));
                world.replace(world.voters()[prng.below(4) as usize]);
            }
            length += more;
            world.append_up_to(length);
            let voters = world.voters();
            let rarity = prng.between(1, 20);
            let last = world.replica(voters[0]).ledger.applied().0;
            let stride = prng.between(1, 16);
            let offset = prng.below(4);
            let keeper = |at: u64| voters[(at / stride + offset) as usize % 4];
            for &node in &voters {
                if are_sectors {
                    world.destroy_sectors(
                        node,
                        &Vec::from_iter((1..=last).filter(|at| keeper(*at) == node)),
                        rarity,
                    );
                } else {
                    let rotten =
                        (1..=length).filter(|at| keeper(*at) != node && prng.chance(1, rarity));
                    rotten.for_each(|at| _ = world.damage(node, &entry(at)));
                }
            }
            world.restart_all();
            world.run(prng.between(1, 400));
            world.crash(keeper(seed));
            world.start(keeper(seed), false);
            world.expect_complete(length);
        }
    }
}
