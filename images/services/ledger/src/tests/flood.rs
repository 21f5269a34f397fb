//! Measures what a flooding node costs the others.

use bft::Behaviour;

use super::*;

/// A replica that does not become primary during the test, and the primary.
const ADVERSARY: u16 = 4;
const PRIMARY: u16 = 1;
const ENTRIES: u64 = 20;

/// Signatures that an honest replica has verified, and messages that it has sent to the malicious one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Cost {
    verified: u64,
    to_adversary: u64,
    millis: u64,
    /// The view at the end.
    view: u64,
}

/// Appends through all honest nodes while `adversary` misbehaves. Returns the highest cost of any honest
/// node.
fn appending(adversary: u16, behaviour: Option<Behaviour>) -> Cost {
    let mut world = World::new(3);
    let now = world.now;
    let honest: Vec<u16> = (1..=4).filter(|node| *node != adversary).collect();
    world.nodes[usize::from(adversary) - 1].as_mut().unwrap().set_behaviour(behaviour, now);
    let begun: Vec<Cost> = honest.iter().map(|node| cost(&world, *node, adversary)).collect();
    for at in 0..ENTRIES {
        let node = honest[at as usize % honest.len()];
        let reply = world.answer(node, Command::Append(Bytes::from(format!("entry {at}"))));
        assert_eq!(position(&reply), at as i64 + 1);
        world.run(20);
    }
    let ended: Vec<Cost> = honest.iter().map(|node| cost(&world, *node, adversary)).collect();
    let most = |of: fn(&Cost) -> u64| {
        ended.iter().zip(&begun).map(|(end, begin)| of(end) - of(begin)).max()
    };
    Cost {
        verified: most(|cost| cost.verified).unwrap(),
        to_adversary: most(|cost| cost.to_adversary).unwrap(),
        millis: world.now.since(now).as_millis(),
        view: ended[0].view,
    }
}

fn cost(world: &World, node: u16, adversary: u16) -> Cost {
    let status = world.of(node).bft().unwrap().status();
    let to_adversary = world.sent.get(&(node, adversary)).copied().unwrap_or_default();
    Cost { verified: status.counters.verified, to_adversary, millis: 0, view: status.view.0 }
}

/// Checks the documented bounds: per interval, one peer can cause only a limited number of useless signature
/// checks and replies, and decisions are not delayed.
#[test]
fn a_flood_costs_no_more_than_it_may() {
    let (calm, flooded) =
        (appending(ADVERSARY, None), appending(ADVERSARY, Some(Behaviour::Flood)));
    assert!(flooded.verified > calm.verified, "there was a flood: {flooded:?} and {calm:?}");
    let spans = flooded.millis / limits::BFT_ALLOWANCE_EVERY_MS + 1;
    // The last message before the peer is muted may contain a certificate, and so may the last reply.
    let in_vain = u64::from(limits::BFT_BAD_SIGNATURES_MAX)
        + limits::BFT_WASTED_CHECKS_MAX
        + limits::BFT_REPLICAS_MAX as u64;
    assert!(flooded.verified <= calm.verified + spans * in_vain, "{flooded:?} and {calm:?}");
    let answers = u64::from(limits::BFT_ANSWERS_MAX) + limits::BFT_FETCH_BATCHES_MAX as u64 + 1;
    assert!(
        flooded.to_adversary <= calm.to_adversary + spans * answers,
        "{flooded:?} and {calm:?}"
    );
    assert!(flooded.millis <= calm.millis + calm.millis / 4, "{flooded:?} and {calm:?}");
}

/// The proposals of a flooding primary are lost in its flood. It is replaced sooner than a silent primary
/// would be, and then performance is back to normal.
#[test]
fn a_primary_that_floods_is_left() {
    let calm = appending(PRIMARY, None);
    let flooded = appending(PRIMARY, Some(Behaviour::Flood));
    assert!(calm.view == 0 && flooded.view > 0, "{flooded:?} and {calm:?}");
    let change = limits::BFT_PROGRESS_TIMEOUT_MS;
    assert!(flooded.millis <= calm.millis + calm.millis / 4 + change, "{flooded:?} and {calm:?}");
}
