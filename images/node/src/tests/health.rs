//! Every state of health, on whole nodes where a test can cause it, and otherwise from facts.

use base::{Duration, Instant, LogIndex, NodeId, Term};
use raft::{DamageStatus, Download, Pace, Probes};
use replica::health::{Facts, Health, Monitor, OBSERVE_EVERY};
use replica::members::Standing;

use crate::tests::world::World;
use crate::view::HealthSource;

/// The state that `/livez` names, and the status codes of `/healthz`, `/readyz` and `/livez`.
fn pages(world: &mut World) -> String {
    let answers = ["/healthz", "/readyz", "/livez"].map(|path| world.request("GET", path));
    let state = answers[2].1.split([':', '\n']).next().unwrap();
    assert!(answers[2].0.contains(&format!("Coterie-Health: {state}")), "{answers:?}");
    format!("{state} {}", answers.each_ref().map(|(header, _)| &header[9..12]).join(" "))
}

fn reason(world: &World) -> String {
    world.node.health(world.now()).reason.unwrap_or_default()
}

fn type_in(world: &mut World, number: u16, line: &str) {
    let now = world.now();
    world.node_mut(number).handle_console(format!("\x1et {line}\n").as_bytes(), now);
}

/// Three nodes, of which this one leads.
fn led_by(leader: u16) -> World {
    let mut world = World::with_three_nodes();
    let current = world.node.raft().unwrap().leader().unwrap().get();
    type_in(&mut world, current, &format!("raft transfer {leader}"));
    world.pass_ms(100);
    assert_eq!(world.node.raft().unwrap().leader(), NodeId::new(leader));
    world
}

/// The states that node 1 passes through, while node 3 writes ten times a second.
fn states_under_load(world: &mut World, seconds: usize) -> Vec<&'static str> {
    let mut states = Vec::new();
    for step in 0..seconds * 1_000 {
        if step % 100 == 0 {
            let (words, now) = (["INCR", "n"].map(bytes::Bytes::from).to_vec(), world.now());
            world.node_mut(3).execute(words, now);
        }
        world.step();
        states.push(world.node.health(world.now()).state.name());
    }
    states.dedup();
    states
}

#[test]
fn a_healthy_node_says_so_everywhere() {
    let mut world = World::start();
    assert_eq!(pages(&mut world), "healthy 200 200 200");
    assert_eq!(world.request("GET", "/healthz").1, "ok\n");
    assert_eq!(world.request("GET", "/readyz").1, "healthy\n");
    let status = world.request("GET", "/v1/raft/status").1;
    assert!(status.contains(r#""health":"healthy","health_reason":null"#), "{status}");
    assert_eq!(world.metric("coterie_health{state=\"healthy\"}"), 1);
    assert_eq!(world.metric("coterie_health{state=\"stuck\"}"), 0);
    world.restart();
    assert_eq!(world.node.health(world.now()), Health::reading_disk());
}

#[test]
fn a_node_without_the_others_starts_and_is_then_isolated_but_live() {
    let mut world = World::with("coterie.id=1 coterie.peers=1,3,4");
    assert_eq!(pages(&mut world), "starting 503 503 200");
    world.pass_ms(12_000);
    assert_eq!(pages(&mut world), "isolated 503 503 200");
    assert_eq!(world.request("GET", "/healthz").1, "isolated: no leader is known\n");
}

#[test]
fn a_node_that_is_not_admitted_is_joining() {
    let mut world = World::with("coterie.id=1 coterie.join=3");
    world.pass_ms(3_000);
    assert_eq!(pages(&mut world), "joining 503 503 200");
}

#[test]
fn a_follower_that_hears_but_is_not_heard_is_isolated_even_in_an_idle_cluster() {
    let mut world = led_by(3);
    world.is_mute = true;
    world.pass_ms(3_000);
    assert_eq!(pages(&mut world), "isolated 503 503 200");
    assert!(reason(&world).contains("hears the leader, node 3, but is not heard"));
    world.is_mute = false;
    world.pass_ms(300);
    assert_eq!(pages(&mut world), "healthy 200 200 200");
}

#[test]
fn a_leader_without_a_majority_is_isolated_after_an_election_timeout() {
    let mut world = led_by(1);
    world.kill(3);
    world.kill(4);
    world.pass_ms(302);
    assert!(reason(&world).contains("stepped down"));
    assert_eq!(pages(&mut world), "isolated 503 503 200");
}

#[test]
fn load_and_a_failover_leave_a_node_healthy() {
    let mut world = led_by(4);
    assert_eq!(states_under_load(&mut world, 2), ["healthy"]);
    world.kill(4);
    assert_eq!(states_under_load(&mut world, 2), ["healthy"]);
}

#[test]
fn a_follower_with_a_stalled_disk_falls_behind_is_stuck_and_recovers() {
    let mut world = led_by(3);
    world.is_disk_stalled = true;
    assert_eq!(states_under_load(&mut world, 6), ["healthy", "catching_up", "stuck"]);
    assert_eq!(pages(&mut world), "stuck 503 503 503");
    assert!(reason(&world).contains("the disk has not completed a write"));
    world.is_disk_stalled = false;
    assert_eq!(states_under_load(&mut world, 2).last(), Some(&"healthy"));
}

#[test]
fn a_single_node_with_a_stalled_disk_is_stuck() {
    let mut world = World::start();
    world.is_disk_stalled = true;
    let now = world.now();
    world.node.execute(["INCR", "n"].map(bytes::Bytes::from).to_vec(), now);
    world.pass_ms(5_200);
    assert_eq!(pages(&mut world), "stuck 503 503 503");
}

#[test]
fn a_removed_node_says_so() {
    let mut world = led_by(3);
    type_in(&mut world, 3, "raft remove 1");
    world.pass_ms(1_500);
    assert_eq!(pages(&mut world), "removed 503 503 503");
}

/// A follower whose leader answers every probe.
struct Follower {
    monitor: Monitor,
    facts: Facts,
    now: Instant,
}

impl Follower {
    fn new() -> Follower {
        let facts = Facts {
            standing: Standing::Voter,
            leader: NodeId::new(2),
            is_leader: false,
            term: Term(1),
            last_index: LogIndex(5),
            commit: LogIndex(5),
            applied: LogIndex(5),
            pace: Pace::default(),
            round_trip: Duration::ZERO,
            damage: DamageStatus::default(),
            lacks_memory: false,
            is_taking_snapshot: false,
            snapshots_abandoned: 0,
            restored_bytes: 0,
        };
        let mut follower = Follower { monitor: Monitor::default(), facts, now: Instant::ORIGIN };
        assert_eq!(follower.run(10, |_, _| {}), ["starting", "healthy"]);
        follower
    }

    /// Changes the facts ten times a second, and returns the states that result.
    fn run(&mut self, ticks: u64, change: impl Fn(&mut Facts, u64)) -> Vec<&'static str> {
        let mut states = Vec::new();
        for tick in 0..ticks {
            self.now += OBSERVE_EVERY;
            change(&mut self.facts, tick);
            if self.monitor.observe(self.facts, self.now) {
                self.facts.pace.probes.answered += 1;
            }
            states.push(self.health().state.name());
        }
        states.dedup();
        states
    }

    fn health(&self) -> Health {
        self.monitor.health(&self.facts)
    }

    /// The leader has committed much more than this follower's own commit index shows.
    fn behind() -> Follower {
        let mut follower = Follower::new();
        let probes = &mut follower.facts.pace.probes;
        *probes = Probes { commit: LogIndex(1_000), ..*probes };
        follower
    }
}

fn download(index: u64, stored_bytes: u64) -> Option<Download> {
    Some(Download { index: LogIndex(index), stored_bytes, waits_for_caller: false })
}

#[test]
fn a_node_that_is_always_a_little_behind_does_not_flap() {
    for (ticks_behind, states) in [(19, &["healthy"][..]), (22, &["healthy", "catching_up"])] {
        let seen = Follower::new().run(600, |facts, tick| {
            facts.pace.probes.commit = LogIndex(6 + tick);
            facts.applied = LogIndex((6 + tick).saturating_sub(ticks_behind).max(5));
        });
        assert_eq!(seen, states);
    }
}

#[test]
fn a_long_transfer_is_progress() {
    let mut follower = Follower::behind();
    let states = follower.run(600, |facts, tick| facts.pace.download = download(900, tick));
    assert_eq!(states, ["healthy", "catching_up"]);
    assert_eq!(follower.run(600, |facts, tick| facts.restored_bytes = tick), ["catching_up"]);
    assert_eq!(follower.run(1, |facts, _| facts.applied = LogIndex(1_000)), ["healthy"]);
}

#[test]
fn a_node_without_progress_is_stuck_and_says_why() {
    type Change = fn(&mut Facts, u64);
    let refused: Change = |facts, tick| {
        facts.pace.download = download(900, tick % 5);
        facts.pace.snapshots_refused = tick / 5;
    };
    let abandoned: Change = |facts, tick| {
        facts.is_taking_snapshot = true;
        facts.snapshots_abandoned = tick / 5;
    };
    let causes: [(Change, &str, bool); 8] = [
        (|facts, _| facts.lacks_memory = true, "too little memory", false),
        (|facts, _| facts.pace.is_log_full = true, "is full", false),
        (|facts, _| facts.commit = LogIndex(9), "does not deliver", false),
        (refused, "fail again and again", false),
        (abandoned, "fail again and again", false),
        (|facts, tick| facts.pace.download = download(tick / 5, tick), "faster than", true),
        (|facts, _| facts.damage.first = Some(LogIndex(6)), "no intact copy", true),
        (|_, _| {}, "do not arrive", true),
    ];
    for (change, words, is_live) in causes {
        let mut follower = Follower::behind();
        assert_eq!(follower.run(130, change), ["healthy", "catching_up", "stuck"], "{words}");
        let health = follower.health();
        assert_eq!(health.is_live, is_live, "{words}");
        assert!(health.reason.is_some_and(|it| it.contains(words) && it.contains("995")));
        // Without the others, it cannot be expected to make progress.
        assert_eq!(follower.run(10, |facts, _| facts.leader = None).last(), Some(&"isolated"));
        assert!(follower.health().is_live);
    }
}

#[test]
fn an_entry_without_a_copy_is_not_cured_by_a_restart() {
    let mut follower = Follower::new();
    assert_eq!(follower.run(1, |facts, _| facts.damage.nowhere = Some(LogIndex(6))), ["stuck"]);
    assert!(follower.health().is_live);
}

#[test]
fn a_rejected_node_must_be_replaced() {
    let mut follower = Follower::new();
    assert_eq!(follower.run(1, |facts, _| facts.standing = Standing::Rejected), ["rejected"]);
    assert!(!follower.health().is_live);
}

#[test]
fn a_leader_that_cannot_commit_is_isolated() {
    let mut node = Follower::new();
    let leads = |facts: &mut Facts, _| {
        facts.is_leader = true;
        facts.last_index = LogIndex(9);
    };
    assert_eq!(node.run(101, leads), ["healthy", "isolated"]);
    assert!(node.health().is_live);
}

#[test]
fn a_pause_of_the_machine_is_not_blamed_on_the_node() {
    let mut follower = Follower::behind();
    follower.now += Duration::from_secs(60);
    follower.facts.pace.disk_busy = Duration::from_secs(60);
    assert!(follower.health().is_live);
    assert_eq!(follower.run(10, |_, _| {}), ["isolated", "catching_up"]);
}

#[test]
fn a_follower_that_is_in_contact_probes_new_leaders_no_more_often_than_one() {
    let probes = |change: fn(&mut Facts, u64)| {
        let mut follower = Follower::new();
        assert_eq!(follower.run(20, change), ["healthy"]);
        follower.facts.pace.probes.answered
    };
    let elect = |facts: &mut Facts, tick| facts.leader = NodeId::new(2 + (tick % 2) as u16);
    assert_eq!(probes(elect), probes(|_, _| {}));
}
