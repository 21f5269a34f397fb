//! Reads at the end of the ledger.

use super::*;

#[test]
fn an_acknowledged_entry_is_read_everywhere_at_once() {
    let mut world = World::new(1);
    for at in 1..=24 {
        let entry = Bytes::from("x".repeat(at as usize - 1));
        assert_eq!(
            position(&world.answer(1 + at % 4, Command::Append(entry.clone()))),
            i64::from(at)
        );
        let asked = [1, 2, 3, 4]
            .map(|node| [at, at + 1].map(|it| world.ask(node, Command::Get(it.into()))));
        world.run(100);
        for pair in asked {
            assert_eq!(
                pair.map(|it| world.replies[&it].clone()),
                [Reply::Bulk(entry.clone()), Reply::Nil]
            );
        }
    }
}

#[test]
fn a_node_that_cannot_know_says_where_it_is() {
    let mut world = World::new(2);
    world.answer(4, Command::Append("one".into()));
    world.run(100);
    world.crash(4);
    world.answer(1, Command::Append("two".into()));
    assert_eq!(world.answer(1, Command::Get(3)), Reply::Nil, "a quorum is enough");
    (1..=3).for_each(|node| world.crash(node));
    world.run(10);
    world.start(4, false);
    world.run(100);
    let asked = Vec::from_iter((0..5_000).map(|_| world.ask(4, Command::Get(2))));
    world.run(10);
    assert_eq!(world.replies.len(), asked.len() - limits::LEDGER_WAITING_MAX);
    // One liar is no quorum, however often it answers.
    for round in [(2 << 32) + 1; 3] {
        world.wires.push_back((2, 4, Exchange::Frontier { round, block: 0 }.encode()));
    }
    world.run(limits::LEDGER_READ_WITHIN_MS);
    for reply in asked.iter().map(|it| format!("{:?}", world.replies[it])) {
        assert!(reply.contains("TRYAGAIN this node is at position 1,"), "{reply}");
    }
    let asked = world.ask(4, Command::Get(2));
    (1..=3).for_each(|node| world.start(node, false));
    world.run(1_900);
    assert_eq!(world.replies[&asked], Reply::Bulk("two".into()));
}
