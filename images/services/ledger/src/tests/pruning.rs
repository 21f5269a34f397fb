//! Ledgers whose first blocks are in an archive.

use crypto::Digest;
use ledger::Filter;

use super::repair::entry;
use super::*;
use crate::query::Search;
use crate::surveying::Order;

impl World {
    fn running(&self) -> Vec<u16> {
        let is_running = |node: &u16| self.nodes[usize::from(*node) - 1].is_some();
        self.voters().into_iter().filter(is_running).collect()
    }

    /// The order to prune up to the block with this entry, which must be its last.
    fn order(&mut self, node: u16, position: u64) -> Order {
        let proof = self.proof(node, position);
        let head = Digest(hex::FromHex::from_hex(proof["digest"].as_str().unwrap()).unwrap());
        Order { block: proof["batch"]["number"].as_u64().unwrap(), head, place: "the vault".into() }
    }

    fn pruned(&self, node: u16) -> u64 {
        self.of(node).replica.as_ref().map_or(0, |it| it.history.pruned_entries())
    }

    /// Tells all running nodes again and again, as `coterie` does, until all have pruned.
    fn prune(&mut self, node: u16, position: u64) {
        let (order, began) = (self.order(node, position), self.now);
        while self.running().into_iter().any(|node| self.pruned(node) < position) {
            assert!(self.now.since(began).as_millis() < 60_000, "{:#?}", self.notes);
            self.running()
                .into_iter()
                .for_each(|it| _ = self.ask(it, Command::Prune(order.clone())));
            self.run(500);
        }
    }

    /// Waits until all nodes have exactly these entries. Each must prove them after a restart.
    fn expect_only(&mut self, first: u64, last: u64) {
        for _ in 0..2 {
            let began = self.now;
            let is_complete = |world: &World, node| {
                world.of(node).replica.as_ref().is_some_and(|it| {
                    it.history.durable() == format!("{first}-{last}")
                        && it.history.catalog.damaged().is_empty()
                        && it.missing_blocks() == 0
                })
            };
            while let Some(node) = self.voters().into_iter().find(|it| !is_complete(self, *it)) {
                let is_late = self.now.since(began).as_millis() > 30_000;
                assert!(!is_late, "{:?} {:#?}", self.of(node).show_status(), self.notes);
                self.run(20);
            }
            self.run(100);
            self.restart_all();
            self.run(1_000);
        }
        let proof = |world: &mut World, node| {
            world.ask(node, Command::Verify { is_anew: true });
            let mut page =
                world.json(node, Command::Page { from: first, limit: 2, wait: Duration::ZERO });
            page["certificate"]["signatures"].take();
            world.run(8 * (last - first) + 300);
            assert!(format!("{:?}", world.of(node).show_verification()).contains("verified"));
            page
        };
        let proofs = Vec::from_iter(self.voters().into_iter().map(|node| proof(self, node)));
        assert!(proofs.windows(2).all(|two| two[0] == two[1]), "{proofs:#?}");
    }

    fn is_gone(&mut self, node: u16, command: Command) -> bool {
        let Reply::Error(text) = self.answer(node, command) else { return false };
        text.starts_with(b"GONE") && text.ends_with(b"the vault")
    }
}

fn search(filter: Filter, from: u64) -> Command {
    Command::Search(Search { filter, from, limit: 1 })
}

#[test]
fn the_proofs_of_later_entries_stay_the_same_and_earlier_reads_name_the_archive() {
    let mut world = World::new(1);
    world.append_up_to(150);
    let content = |position| Filter::Content(Digest::of(&entry(position)));
    for last in [1, 45, 64, 127] {
        let reads = [
            Command::Page { from: last + 1, limit: 9, wait: Duration::ZERO },
            Command::Consistency { from: last + 2, to: None },
            search(content(last + 1), 1),
        ];
        let answers = |world: &mut World| {
            reads.clone().map(|read| {
                let mut answer = world.json(2, read);
                answer["certificate"]["signatures"].take();
                answer
            })
        };
        let before = answers(&mut world);
        let used = world.of(2).entries.store.status().body_bytes_used;
        world.prune(1, last);
        assert!(last == 1 || world.of(2).entries.store.status().body_bytes_used < used);
        assert_eq!(answers(&mut world), before);
        world.expect_only(last + 1, 150);
        assert_eq!(answers(&mut world), before);
        for read in [
            Command::Get(1),
            Command::Proof(last),
            Command::Page { from: last, limit: 9, wait: Duration::ZERO },
            Command::Consistency { from: last, to: None },
            Command::Blocks(last),
            search(content(last), 1),
            search(Filter::Since(1), 1),
        ] {
            assert!(world.is_gone(3, read.clone()), "{read:?}");
        }
        assert_eq!(world.answer(3, search(content(last), last + 1)), Reply::Nil);
    }
}

#[test]
fn it_takes_the_owner_at_a_quorum_and_the_right_head() {
    let mut world = World::new(2);
    world.append_up_to(40);
    let (order, unstable) = (world.order(1, 20), world.order(1, 39));
    let wrong = Order { head: unstable.head, ..order.clone() };
    for (order, nodes) in [(&order, 1..=2), (&wrong, 1..=4), (&unstable, 1..=4)] {
        nodes.for_each(|node| _ = world.ask(node, Command::Prune(order.clone())));
        world.run(31_000);
        assert!(
            (1..=4).all(|node| world.pruned(node) == 0 && world.replica(node).survey.is_none())
        );
    }
    (2..=4).for_each(|node| _ = world.ask(node, Command::Prune(order.clone())));
    world.expect_only(21, 40);
}

#[test]
fn a_full_ledger_goes_on_again_and_again() {
    let mut world = World::new(3);
    let large = Command::Append(vec![7; limits::LEDGER_ENTRY_MAX_BYTES].into());
    for round in 1..=3 {
        let (length, left) = (world.length(1), world.of(1).entries_left());
        while !matches!(world.answer(1, large.clone()), Reply::Error(_)) {}
        let appended = world.length(1) - length;
        assert!(
            appended > 200 && left.is_none_or(|it| it.abs_diff(appended) < 10),
            "{left:?} {appended}"
        );
        let warnings = world.notes.iter().filter(|it| it.starts_with("1: the ledger is 100 %"));
        assert_eq!(warnings.count(), round);
        world.run(500);
        world.prune(1, world.length(1) - 40);
        world.run(100);
    }
}

/// It may have missed the decision alone, the blocks before it as well, or even a change of the replicas.
#[test]
fn a_replica_that_was_away_and_a_new_one_go_on_after_the_prefix() {
    for (crash_at, has_change) in [(130, false), (10, false), (10, true), (130, true)] {
        let mut world = World::new(4);
        world.append_up_to(crash_at);
        world.crash(4);
        world.append_up_to(140);
        world.prune(1, 100);
        if has_change {
            world.add();
            world.expect_replicas(&[1, 2, 3, 4, 5]);
            world.append_up_to(240);
            world.prune(5, 170);
        }
        world.start(4, false);
        let (first, last) = if has_change { (171, 240) } else { (101, 140) };
        world.expect_only(first, last);
        assert_eq!(world.json(4, Command::Members), world.json(1, Command::Members));
        world.crash(2);
        assert_eq!(position(&world.answer(4, Command::Append("it votes".into()))) as u64, last + 1);
    }
}

#[test]
fn a_damaged_prefix_is_written_or_fetched_again() {
    let mut world = World::new(5);
    world.append_up_to(80);
    world.prune(1, 50);
    world.run(100);
    world.crash(2);
    assert!(world.damage(2, b"the vault") > 0 && world.damage(3, b"the vault") > 0);
    world.start(2, false);
    world.run(40_000);
    assert!(world.notes.iter().any(|it| it.starts_with("3: in the entry log")));
    world.expect_only(51, 80);
}

/// Nodes crash, messages are lost and one node lies, while the owner prunes and clients append.
#[test]
fn no_acknowledged_entry_after_the_prefix_is_lost() {
    for seed in seeds(3) {
        let mut world = World::new(seed);
        let mut acknowledged = BTreeMap::new();
        world.loss = Some(60);
        for round in 0..12 {
            let victim = world.prng.between(1, 4) as u16;
            let honest = victim % 4 + 1;
            #[cfg(feature = "adversary")]
            if round % 3 == 2 {
                let lie = bft::Behaviour::ALL
                    [world.prng.below(bft::Behaviour::ALL.len() as u64) as usize];
                world.ask(victim, Command::Behaviour(Some(lie)));
            }
            if round % 3 == 1 {
                world.crash(victim);
            }
            let mut asked = Vec::new();
            for at in 0..60 {
                let text = format!("{round} {at}");
                asked.push((world.append(honest, &text), text));
                world.run(40);
            }
            world.run(3_000);
            for (question, text) in asked {
                if let Some(reply @ Reply::Array(_)) = world.replies.remove(&question) {
                    assert_eq!(acknowledged.insert(position(&reply) as u64, text), None);
                }
            }
            order_stable_prefix(&mut world, honest);
            let pause = world.prng.between(1, 900);
            world.run(pause);
            if world.prng.chance(1, 3) {
                world.restart_all();
            }
            world.crash(victim);
            world.start(victim, false);
            world.run(2_000);
        }
        world.loss = None;
        let last = position(&world.answer(1, Command::Append("the end".into()))) as u64;
        world.run(10_000);
        let first = (1..=4).map(|node| world.pruned(node)).max().unwrap() + 1;
        assert!(first > 50, "{:#?}", world.notes);
        world.expect_only(first, last);
        for (position, text) in acknowledged.split_off(&first) {
            assert_eq!(
                world.answer(1 + position as u16 % 4, Command::Get(position)),
                Reply::Bulk(text.into())
            );
        }
    }
}

/// Orders the pruning of all that is stable at a node, without waiting for it.
fn order_stable_prefix(world: &mut World, node: u16) {
    let replica = world.replica(node);
    let low = replica.bft.as_ref().map_or(0, |bft| bft.log().low().0);
    let Some(stable) =
        replica.history.positions.span(1..low).filter(|_| !replica.history.has_gaps())
    else {
        return;
    };
    let order = world.order(node, stable.end - 1);
    world.running().into_iter().for_each(|it| _ = world.ask(it, Command::Prune(order.clone())));
}
