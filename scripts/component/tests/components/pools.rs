//! Several instances of a handler in one process, and handlers that fail.

use base::limits::WASI_INSTANCES_MAX;
use base::{Duration, Prng};
use wasi::{Archive, Capture, Limits, PoolLimits, Restorer, Status, StreamId, testing};
use wasm::Chunks;

use crate::guest::{HANDLER, handler_with_data};
use crate::support::{Node, get, ok};

pub fn pool(instances: usize, memory_bytes: u64) -> Node {
    Node::with_pool(&HANDLER, &[], Some(PoolLimits { instances: Some(instances), memory_bytes }))
}

/// Sends a request without running the process.
fn post_to(node: &mut Node, path: &str) -> StreamId {
    let client = node.connect();
    node.process.streams_mut().send(client, get(path).as_bytes());
    client
}

/// What has arrived, without running the process.
fn take(node: &mut Node, client: StreamId) -> String {
    let mut text = String::new();
    node.process.streams_mut().receive(client, &mut |bytes| {
        text += str::from_utf8(bytes).unwrap();
        bytes.len()
    });
    text
}

fn instances(node: &Node) -> u64 {
    node.process.pool_status().unwrap().instances
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn a_failure_costs_only_its_own_request_and_the_variables() {
    for (path, note) in [("/trap", "has trapped: unreachable"), ("/exit", "has exited with code 1")]
    {
        let mut node = Node::start(&HANDLER, &[]);
        node.migrates = true;
        let (kept, first) = node.ask(&get("/"));
        let [failing, waiting] = [path, "/"].map(|path| post_to(&mut node, path));
        let answer = node.receive(failing);
        assert!(answer.starts_with("HTTP/1.1 500") && answer.ends_with("its log.\n"), "{answer}");
        assert!(node.is_closed(failing));
        assert_eq!([first, node.receive(waiting)], [ok("request 1"), ok("request 1")]);
        assert_eq!(node.exchange(kept, &get("/")), ok("request 2"));
        assert!(
            node.report().contains(&format!("coterie: an instance {note}")),
            "{}",
            node.report()
        );
        assert_eq!(node.process.pool_status().unwrap().failures, 1);
    }
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn the_answer_to_a_failure_suits_the_request_and_never_follows_a_response() {
    let mut node = Node::start(&HANDLER, &[]);
    assert!(node.ask(&get("/trap").replace("GET", "HEAD")).1.ends_with("close\r\n\r\n"));
    let (client, cut) = node.ask(&get("/cut"));
    assert!(cut.ends_with("1\r\na\r\n") && !node.is_closed(client), "{cut}");
    assert_eq!(node.process.streams().credit(client), 0, "it is reset");
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn without_pools_a_component_serves_and_a_trap_ends_it() {
    let mut node = Node::with_pool(&HANDLER, &[], None);
    let (client, first) = node.ask(&get("/"));
    assert_eq!(first + &node.exchange(client, &get("/")), ok("request 1") + &ok("request 2"));
    post_to(&mut node, "/trap");
    assert!(matches!(node.settle(), Status::Trapped(_)) && node.process.pool_status().is_none());
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn requests_that_wait_do_so_together_in_cheap_instances() {
    let mut node = pool(50, u64::MAX);
    let (client, _) = node.ask(&get("/sleep/1"));
    node.pass_ms(1);
    assert_eq!(node.receive(client), ok("awake"));
    let (one, fuel) = (node.process.usage(), node.process.fuel_used());
    let clients = [(); 51].map(|()| post_to(&mut node, "/sleep/1000"));
    node.settle();
    let all = node.process.usage();
    let overhead = |it: wasi::Usage| it.total_bytes() - it.memory_bytes;
    let each =
        [all.memory_bytes / 50, (overhead(all) - overhead(one)) / 49, (all.fuel - fuel) / 50];
    println!("written bytes, other bytes and fuel of an instance with its first request: {each:?}");
    assert!(each[1] < 100 << 10 && each[2] < 200_000, "{each:?}");

    node.migrates = true;
    node.pass_ms(1_000);
    let answers = clients.map(|client| take(&mut node, client));
    assert_eq!(answers.iter().filter(|it| **it == ok("awake")).count(), 50);
    let status = node.process.pool_status().unwrap();
    assert_eq!((status.instances, status.waits), (50, 1));
    assert!(node.report().contains("see --instances"));
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn short_requests_need_no_further_instance_and_take_turns() {
    let mut node = pool(50, u64::MAX);
    let clients = [(); 20].map(|()| post_to(&mut node, "/"));
    let answers = clients.map(|client| node.receive(client));
    assert_eq!(answers, std::array::from_fn(|index| ok(&format!("request {}", index + 1))));
    node.pass_ms(1);
    node.exchange(clients[0], &get("/"));
    for client in &clients[..2] {
        node.process.streams_mut().send(*client, get("/").as_bytes());
    }
    assert_eq!(node.receive(clients[1]), ok("request 22"), "it has waited for longer");
    assert_eq!(instances(&node), 1);
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn only_an_engine_without_variables_has_several_instances_by_default() {
    for (data, expected) in [("FetchEvent#respondWith", 8), ("componentize_py_runtime", 1)] {
        let mut node = Node::start(&handler_with_data(data), &[]);
        (0..10).for_each(|_| _ = post_to(&mut node, "/sleep/1000"));
        node.settle();
        assert_eq!(instances(&node), expected);
    }
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn a_request_that_never_ends_lets_others_pass_and_is_ended_after_its_client() {
    let mut node = pool(2, u64::MAX);
    node.ask(&get("/"));
    let spinner = post_to(&mut node, "/spin");
    let other = post_to(&mut node, "/");
    node.run(2_000_000);
    assert_eq!(take(&mut node, other), ok("request 1"));

    node.process.streams_mut().abort(spinner);
    node.run(200_000);
    node.now += Duration::from_millis(59_999);
    node.run(200_000);
    assert_eq!(instances(&node), 2, "nobody needs it");
    node.pass_ms(1);
    assert_eq!((instances(&node), node.process.status()), (1, Status::Waiting));
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn an_abandoned_request_soon_makes_room_for_others() {
    let mut node = Node::start(&HANDLER, &[]);
    let (abandoned, _) = node.ask(&get("/sleep/100000"));
    let (other, _) = node.ask(&get("/"));
    node.pass_ms(10_000);
    node.process.streams_mut().abort(abandoned);
    node.settle();
    assert_eq!(node.process.poll_timeout(), Some(node.now + Duration::from_secs(2)));
    node.pass_ms(2_000);
    assert_eq!(node.receive(other), ok("request 1"));
    assert!(node.report().contains("its client has stopped waiting"));
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn the_pool_stays_within_its_memory_and_only_a_hog_is_ended() {
    let mut node = pool(50, 512 << 10);
    node.settle();
    let clients = [(); 50].map(|()| post_to(&mut node, "/sleep/1000"));
    node.settle();
    assert!((3..20).contains(&instances(&node)), "{}", instances(&node));
    (0..25).for_each(|_| node.pass_ms(1_000));
    assert!(clients.iter().all(|client| node.receive(*client) == ok("awake")));
    assert_eq!(node.process.pool_status().unwrap().failures, 0);

    let (sleeper, _) = node.ask(&get("/sleep/1000"));
    assert!(node.ask(&get("/hog")).1.starts_with("HTTP/1.1 500"));
    node.pass_ms(1_000);
    assert_eq!(node.receive(sleeper), ok("awake"));
    assert!(node.report().contains("raise --memory"));
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn a_slow_request_to_the_store_holds_up_no_other_instance_even_if_its_own_is_ended() {
    let mut node = pool(3, u64::MAX);
    node.held = Some(Vec::new());
    let clients = [1, 2, 3].map(|length| node.ask(&get(&format!("/put/{length}"))).0);
    node.release(2);
    assert_eq!(node.receive(clients[2]), ok("true"));
    node.process.streams_mut().abort(clients[0]);
    node.settle();
    node.migrates = true;
    node.pass_ms(60_000);
    assert_eq!((node.held_count(), instances(&node)), (2, 2));
    node.release(1);
    assert_eq!(node.receive(clients[1]), ok("true"));
    assert!(node.process.awaits_store(), "a migration must wait for the ended instance's request");
    node.release(0);
    assert_eq!((node.writes.len(), node.process.awaits_store()), (3, false));
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn the_pending_requests_to_the_store_are_bounded_in_size() {
    for (length, pending) in [((1 << 19) - 1, 3), (1 << 19, 2)] {
        let mut node = pool(4, u64::MAX);
        node.held = Some(Vec::new());
        let clients = [(); 4].map(|()| node.ask(&get(&format!("/put/{length}"))).0);
        assert_eq!(node.held_count(), pending);
        // Together, the open values exceed the limit, which applies to each instance.
        (0..4).for_each(|_| node.release(0));
        assert!(clients.iter().all(|client| node.receive(*client) == ok("true")));
    }
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn the_pending_requests_of_ended_instances_are_bounded_in_number() {
    let mut node = pool(1, u64::MAX);
    node.held = Some(Vec::new());
    for _ in 0..WASI_INSTANCES_MAX {
        let (client, _) = node.ask(&get("/increment"));
        assert!(node.process.end_an_instance());
        assert!(node.receive(client).starts_with("HTTP/1.1 500"));
        node.process.streams_mut().abort(client);
    }
    let (client, _) = node.ask(&get("/increment"));
    assert_eq!(node.held_count(), WASI_INSTANCES_MAX);
    node.release(0);
    node.release(WASI_INSTANCES_MAX - 1);
    assert_eq!(node.receive(client), ok("2"));
}

/// Requests of all kinds arrive and are abandoned, while the process runs in slices of this size.
fn churn(node: &mut Node, prng: &mut Prng, slice: u64) {
    const PATHS: [&str; 7] = ["/", "/trap", "/sleep/3", "/sleep/40", "/zeroes/5", "/cut", "/exit"];
    let client = post_to(node, PATHS[prng.below(PATHS.len() as u64) as usize]);
    node.now += Duration::from_millis(prng.below(5));
    let end = node.process.fuel_used() + prng.below(150_000);
    while node.process.run(0, node.now) == Status::Runnable && node.process.fuel_used() < end {
        node.process.run(slice.min(end - node.process.fuel_used()), node.now);
    }
    node.process.check_invariants();
    if let Some(earlier) = client.0.checked_sub(20) {
        node.process.streams_mut().abort(StreamId(earlier));
    }
    while node.process.poll_output().is_some() {}
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn the_state_of_a_pool_does_not_depend_on_slices_or_migrations() {
    let digests = [(u64::MAX, false), (777, false), (10_000, true)].map(|(slice, migrates)| {
        let (mut node, mut prng) = (pool(8, u64::MAX), Prng::new(1));
        node.settle();
        for _ in 0..60 {
            churn(&mut node, &mut prng, slice);
            if migrates {
                node.process = testing::migrate(&mut node.process, Limits::default(), node.now);
            }
        }
        node.process.digest(node.now).unwrap()
    });
    assert_eq!(digests, [digests[0]; 3]);
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn a_pool_is_copied_while_its_instances_come_and_go() {
    for seed in 0..20 {
        let (mut node, mut prng) = (pool(8, u64::MAX), Prng::new(seed));
        node.settle();
        (0..seed).for_each(|_| churn(&mut node, &mut prng, u64::MAX));

        let mut restorer = Restorer::new(testing::program(&node.image), Limits::default()).unwrap();
        for which in [Chunks::All, Chunks::Changed] {
            let mut from = 0;
            while let Some((index, bytes)) = node.process.take_chunk(which, from) {
                restorer.put_chunk(index, bytes).unwrap();
                from = index + 1;
                if prng.chance(1, 8) {
                    churn(&mut node, &mut prng, u64::MAX);
                }
            }
        }
        testing::send_chunks(&mut node.process, Chunks::Changed, &mut restorer);
        let record = node.process.save_state(node.now).unwrap();
        let mut copy = restorer.finish(&record, node.now).unwrap();
        assert_eq!(copy.digest(node.now), node.process.digest(node.now));

        let (mut capture, mut parts) = (Capture::new(&node.process), Vec::new());
        while !capture.is_complete() {
            if !capture.needs_pause() && !capture.has_state() {
                churn(&mut node, &mut prng, u64::MAX);
            }
            parts.extend(capture.next_part(&mut node.process, node.now).unwrap());
        }
        let file = Archive::new(&node.image, &parts).unwrap().encode();
        let mut copy = Archive::decode(&file).unwrap().restore(node.now).unwrap();
        assert_eq!(copy.digest(node.now), node.process.digest(node.now));
    }
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn a_forged_record_of_a_pool_is_refused_or_harmless() {
    let (mut node, mut prng) = (pool(8, u64::MAX), Prng::new(2));
    node.settle();
    (0..12).for_each(|_| churn(&mut node, &mut prng, u64::MAX));
    let record = node.process.save_state(node.now).unwrap();
    let contents = &record[..record.len() - 32];
    // The state of the pool is at the end, and the list of instances begins at the start.
    for position in (0..40).chain(contents.len() - 400..contents.len()) {
        for byte in [0, 1, 2, 0xff] {
            let mut forged = contents.to_vec();
            forged[position] = byte;
            forged.extend(crypto::Digest::of(&forged).0);
            let restorer = testing::restorer_with_chunks(&mut node.process, Limits::default());
            if let Ok(mut process) = restorer.finish(&forged, node.now) {
                process.run(30_000, node.now + Duration::from_secs(100));
                process.end_an_instance();
                process.check_invariants();
            }
        }
    }
}
