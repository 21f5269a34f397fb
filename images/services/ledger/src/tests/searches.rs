//! Finding entries by their content and their time.

use crypto::Digest;
use ledger::Filter;

use super::*;
use crate::query::Search;

fn by_content(content: &str, from: u64) -> Command {
    let filter = Filter::Content(Digest::of(content.as_bytes()));
    Command::Search(Search { filter, from, limit: 1 })
}

fn since(time_ms: u64) -> Command {
    Command::Search(Search { filter: Filter::Since(time_ms), from: 1, limit: 3 })
}

/// Appends the entries `0` to `99` so many times, each in order.
fn fill(world: &mut World, times: u64) {
    for _ in 0..times {
        (0..100).for_each(|at| _ = world.append(1, &format!("{at}")));
        world.run(100);
    }
    assert_eq!(world.length(2), 100 * times);
}

/// Without memory, every entry is a candidate. The tree of node 3 is ahead of its index.
#[test]
fn all_copies_are_found_with_any_amount_of_memory() {
    let mut world = World::new(1);
    fill(&mut world, 12);
    world.restart_all();
    world.run(500);
    world.service(4).lookup_bytes_max = 0;
    world.json(3, Command::Consistency { from: 1, to: None });
    assert!(world.replica(3).prover.lookup.is_none(), "nobody has searched");
    for node in 2..=4 {
        let mut from = 1;
        for copy in 0..12 {
            let page = world.json(node, by_content("41", from));
            assert_eq!(page["entries"][0]["seq"], 100 * copy + 42);
            assert_eq!(page["certificate"]["size"], 1_200);
            from = page["next"].as_u64().unwrap();
        }
        for command in [by_content("41", from), by_content("41", 1 << 40), by_content("100", 1)] {
            assert_eq!(world.answer(node, command), Reply::Nil);
        }
    }
}

#[test]
fn an_acknowledged_entry_is_found_at_every_node() {
    let mut world = World::new(2);
    assert_eq!(world.answer(2, by_content("0", 1)), Reply::Nil);
    world.loss = Some(10);
    for at in 0..40 {
        let position = position(&world.answer(1, Command::Append(format!("{at}").into())));
        let page = world.json(2 + at % 3, by_content(&format!("{at}"), 1));
        assert_eq!(page["entries"][0]["seq"], position);
    }
}

#[test]
fn a_node_without_a_quorum_does_not_say_that_an_entry_is_missing() {
    let mut world = World::new(3);
    fill(&mut world, 1);
    (3..=4).for_each(|node| world.crash(node));
    assert!(format!("{:?}", world.answer(1, by_content("100", 1))).contains("TRYAGAIN"));
}

#[test]
fn a_page_begins_with_the_first_entry_of_its_time() {
    let mut world = World::new(4);
    fill(&mut world, 5);
    let times = Vec::from_iter((1..=500).map(|at| world.proof(2, at)["time_ms"].as_u64().unwrap()));
    for time in [1, times[0], times[0] + 1, times[250], times[499]] {
        let first = times.iter().position(|it| *it >= time).unwrap() + 1;
        let page = world.json(3, since(time));
        assert_eq!(page["entries"][0]["seq"], first);
        assert_eq!(page["next"], first + 3);
    }
    assert_eq!(world.json(3, since(times[499] + 1)).to_string(), r#"{"entries":[],"next":501}"#);
}

#[test]
fn every_search_of_a_crowd_is_answered() {
    let mut world = World::new(5);
    fill(&mut world, 3);
    world.replies.clear();
    let crowd = 4 * limits::LEDGER_WAITING_MAX;
    (0..crowd).for_each(|at| _ = world.ask(2, by_content(&format!("{}", at % 100), 1)));
    world.run(5_000);
    assert_eq!(world.replies.len(), crowd);
    assert!(world.replies.values().all(|it| *it != Reply::Nil));
    assert_eq!(world.json(2, by_content("7", 1))["entries"][0]["seq"], 8);
}
