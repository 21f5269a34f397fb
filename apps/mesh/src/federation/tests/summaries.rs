//! How regions are registered, and what they learn from each other.

use base::Prng;
use base::limits::{MESH_REGIONS_MAX, MESH_SERVICES_MAX};

use super::*;
use crate::config::Region;
use crate::federation::summary::{Poll, Progress};
use crate::registry::{Kind, Registry};

fn page(version: &str, ttl_ms: &str, services: &[u8]) -> ResponseHead {
    let mut head = ResponseHead { status: 200, ..ResponseHead::default() };
    head.fields.add("coterie-version", version.as_bytes());
    head.fields.add("coterie-ttl-ms", ttl_ms.as_bytes());
    head.fields.add("coterie-services", services);
    head
}

fn poll_with(pages: &[ResponseHead]) -> Poll {
    let mut poll = Poll::new("west".parse().unwrap(), "host:1".parse().unwrap(), Instant::ORIGIN);
    pages.iter().for_each(|page| poll.handle_response(page));
    poll
}

fn is_refused(pages: &[ResponseHead]) -> bool {
    poll_with(pages).progress == Progress::Unanswered
}

#[test]
fn regions_are_limited_compared_exported_and_pruned() {
    let parse = |nodes: &[u16]| Region::parse(region(nodes).to_string().as_bytes());
    for (count, is_valid) in [(0, false), (1, true), (8, true), (9, false), (1_000, false)] {
        assert_eq!(parse(&(0..count).collect::<Vec<_>>()).is_ok(), is_valid);
    }
    assert!(parse(&[1, 1]).is_err());
    let mut registry = Registry::new();
    for number in 0..100 {
        let (name, region) = (format!("r{number}").parse().unwrap(), parse(&[1]).unwrap());
        let result = registry.apply(&Command::PutRegion { name, region }.encode());
        assert_eq!(result.is_ok(), number < MESH_REGIONS_MAX);
    }
    registry.check_invariants();
    let exported = Manifest::parse(registry.to_manifest().to_json().as_bytes()).unwrap();
    assert_eq!(registry.diff(&exported, Prune::Yes).unwrap().changes, []);
    let changes = registry.diff(&Manifest::default(), Prune::Yes).unwrap().changes;
    assert_eq!(
        changes.iter().map(|it| it.kind).collect::<Vec<_>>(),
        [Kind::Region; MESH_REGIONS_MAX]
    );
}

#[test]
fn an_isolated_region_keeps_stale_entries_and_recovers() {
    let mut world = World::federated(&[json!({}), orders(&[11])]);
    let saved: Vec<_> = world.nodes.iter().map(|node| node.registry().save()).collect();
    world.closed = vec![MESH_PORTS, MESH_PORTS + 1];
    world.run(1_300);
    assert_eq!(world.state(), RegionState::Unreachable);
    world.run(3_700);
    assert_eq!((world.state(), world.remote().services().count()), (RegionState::Stale, 1));
    assert_eq!((world.send(0, get("orders")).status, world.remote().requests), (503, 0));
    world.closed.clear();
    world.run(1_300);
    assert_eq!(world.answers("orders", 1), [11]);
    assert!(world.nodes.iter().map(|node| node.registry().save()).eq(saved));
    world.execute(0, &Command::DeleteRegion { name: "r1".parse().unwrap() });
    assert!(world.nodes[0].host("orders").is_none() && world.nodes[0].poll_timeout().is_none());
}

#[test]
fn an_older_version_counts_only_after_the_expiry() {
    let mut world = World::new(&[json!({}), orders(&[11]), json!({})]);
    world.add_region(0, "west", &[1, 2]);
    world.run(10_000);
    assert_eq!(world.answers("orders", 20), [11; 20]);
    world.closed.push(MESH_PORTS + 1);
    world.run(3_000);
    assert_eq!(world.remote().version(), Some(1));
    world.run(5_000);
    assert_eq!((world.state(), world.remote().version()), (RegionState::Fresh, Some(0)));
}

#[test]
fn a_node_that_is_behind_has_no_summary() {
    let mut world = World::new(&[orders(&[1])]);
    let command = Command::DeleteService { name: "orders".parse().unwrap() };
    world.nodes[0].apply(&command.encode()).unwrap();
    assert_eq!(world.send(0, get(crate::federation::SUMMARY_HOST)).status, 503);
}

#[test]
fn summaries_of_all_sizes_arrive_in_pages() {
    for count in [0, 63, 64, 65, MESH_SERVICES_MAX] {
        let services: Value =
            (0..count).map(|number| (format!("{number:063}"), json!({}))).collect();
        let world = World::federated(&[json!({}), json!({ "services": services })]);
        assert_eq!((world.state(), world.remote().services().count()), (RegionState::Fresh, count));
        assert!(world.nodes[0].federation().memory_bytes() < 220 + 64 * count);
    }
}

#[test]
fn pages_are_bounded() {
    let of = |range: core::ops::Range<usize>| {
        let entries: Vec<_> = range.map(|number| format!("s{number:05} http 1 1")).collect();
        page("1", "99999999999", entries.join(",").as_bytes())
    };
    let full = [of(0..64), of(64..128), of(128..192), of(192..256)];
    for (last, progress) in [(256, Progress::Complete), (257, Progress::Unanswered)] {
        let poll = poll_with(&[&full[..], &[of(256..last)]].concat());
        assert_eq!(
            (poll.progress, poll.summary.expires_at),
            (progress, Instant::from_millis(30_000))
        );
    }
    let older = page("0", "5000", b"");
    for pages in [&[of(0..65)][..], &[of(0..10_000)], &[of(0..64), of(0..64)], &[of(0..64), older]]
    {
        assert!(is_refused(pages));
    }
}

#[test]
fn garbage_is_refused() {
    for services in [
        "a",
        "A http 1 1",
        "a udp 1 1",
        "a http 0 1",
        "a http 1 0",
        "a http 257 257",
        "a http 1 65536",
        "a http 1 1 1",
        "b http 1 1,a http 1 1",
        "a http 1 1,a http 1 1",
        ",",
    ] {
        assert!(is_refused(&[page("1", "1", services.as_bytes())]));
    }
    assert!(is_refused(&[page("-1", "1", b"")]));
    let mut prng = Prng::new(1);
    for _ in 0..5_000 {
        let mut bytes = b"a http 1 100,b http2 256 16776960,c tcp 0 0".to_vec();
        let position = prng.below(bytes.len() as u64) as usize;
        bytes[position] = b" ,09az-\xff"[prng.below(8) as usize];
        bytes.truncate(prng.between(0, 60) as usize);
        let poll = poll_with(&[page("18446744073709551615", "18446744073709551615", &bytes)]);
        assert!(poll.summary.offers.is_sorted_by(|first, second| first.name < second.name));
    }
}
