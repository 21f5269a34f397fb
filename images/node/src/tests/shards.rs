//! What the manual promises for a node also holds if its requests are spread over shards.

use mesh::MESH_PORT;
use net::host::ConnectionId;
use serde_json::{Value, json};

use crate::tests::mesh::{INSTANCE, json, request, split, with_orders};
use crate::tests::workers::{QUEUES, QUEUES_VARIABLE};
use crate::tests::world::{World, statuses};

const GET: &str = "GET /cart HTTP/1.1\r\nHost: orders\r\n\r\n";
const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
const FAILED: &str = "HTTP/1.1 500 Failed\r\nContent-Length: 0\r\n\r\n";

/// A node with two shards and the service `orders`, its instance, and clients on both shards.
struct Rig {
    world: World,
    clients: Vec<ConnectionId>,
    instances: Vec<ConnectionId>,
}

impl Rig {
    fn new(has_queues: bool, clients: usize) -> Rig {
        QUEUES.set(Some(has_queues));
        let mut world = with_orders();
        let clients = world.connect_many(MESH_PORT, clients);
        Rig { world, clients, instances: Vec::new() }
    }

    fn put(&mut self, path: &str, document: Value) {
        json(&mut self.world, "PUT", path, &document.to_string());
    }

    /// Each client sends a request. Returns the statuses of the immediate answers, and the connections of the
    /// instance that have got a request.
    fn ask(&mut self) -> (Vec<String>, Vec<ConnectionId>) {
        let answers = self.world.send_all(&self.clients, GET).concat();
        (statuses(&answers).into_iter().map(String::from).collect(), self.asked())
    }

    fn asked(&mut self) -> Vec<ConnectionId> {
        self.instances.extend(core::iter::from_fn(|| self.world.accept()));
        let received = self.world.send_all(&self.instances, "");
        self.instances
            .iter()
            .zip(received)
            .filter(|(_, text)| !text.is_empty())
            .map(|(id, _)| *id)
            .collect()
    }

    /// Answers requests, and returns what the clients get.
    fn answer(&mut self, asked: &[ConnectionId], response: &str) -> String {
        asked.iter().for_each(|id| {
            assert_eq!(self.world.machine.send(*id, response.as_bytes()), response.len())
        });
        self.world.send_all(&self.clients, "").concat()
    }

    /// Serves one request of each client. Returns how many the instance has got.
    fn serve(&mut self, response: &str) -> usize {
        let (_, asked) = self.ask();
        self.answer(&asked, response);
        asked.len()
    }

    fn requests_by_processor(&mut self) -> [usize; 3] {
        [0, 1, 2].map(|it| {
            self.world
                .metric(&format!("coterie_mesh_processor_requests_total{{processor=\"{it}\"}}"))
        })
    }
}

#[test]
fn requests_are_spread_and_counted_for_the_node_and_then_the_shards_rest() {
    for has_queues in [false, true] {
        let mut rig = Rig::new(has_queues, 64);
        let (_, asked) = rig.ask();
        let status = rig.world.json("/v1/mesh");
        assert_eq!(
            [
                &status["in_progress"],
                &status["client_connections"],
                &status["usage"][0]["in_progress"]
            ],
            [64; 3]
        );
        assert_eq!(statuses(&rig.answer(&asked, OK)), ["200"; 64]);
        let [first, one, two] = rig.requests_by_processor();
        assert!(first == 0 && one + two == 64 && one.min(two) >= 23, "{one} and {two}");
        for name in ["service_requests_total{service=\"orders\"}", "requests_total"] {
            assert_eq!(rig.world.metric(&format!("coterie_mesh_{name}")), 64, "{name}");
        }
        rig.world.pass_ms(500);
        assert_eq!(rig.world.metric("coterie_connections_outgoing"), 64);
        assert!(rig.world.metric("coterie_processor_flows{processor=\"1\"}") >= 4 * one);
        rig.clients.iter().chain(&rig.instances).for_each(|id| rig.world.machine.abort(*id));
        rig.world.pass_ms(70_000);
        assert!(rig.world.workers.are_idle(rig.world.now()));
    }
}

#[test]
fn a_rate_limit_and_requests_max_hold_for_the_node() {
    let mut rig = Rig::new(true, 16);
    rig.put(
        "/routes/orders",
        json!({ "rules": [{ "rate_limit": { "per_second": 1, "burst": 5 } }] }),
    );
    let (refused, asked) = rig.ask();
    assert_eq!((refused, asked.len()), (vec!["429".into(); 11], 5));
    rig.answer(&asked, OK);
    assert_eq!(rig.world.json("/v1/mesh/routes")["rules"][0]["limited"], 11);
    json(&mut rig.world, "DELETE", "/routes/orders", "");
    rig.put("/services/orders", json!({ "check": { "enabled": false }, "requests_max": 3 }));
    for _ in 0..2 {
        let (refused, asked) = rig.ask();
        assert_eq!((refused, asked.len()), (vec!["503".into(); 13], 3));
        rig.answer(&asked, OK);
    }
    assert_eq!(rig.world.json("/v1/mesh")["exhausted"][0]["resource"], "requests_max");
}

#[test]
fn the_errors_of_all_shards_open_one_breaker_which_has_one_trial() {
    let mut rig = Rig::new(true, 16);
    let breaker = json!({ "remote_errors": 16, "backoff_ms": 5_000 });
    rig.put(
        "/services/orders",
        json!({ "check": { "enabled": false }, "breaker": breaker, "panic_percent": 0 }),
    );
    rig.put("/services/orders/instances/spare", json!({ "address": "10.77.0.2:1", "priority": 1 }));
    rig.put("/routes/orders", json!({ "rules": [{ "retries": { "max": 0 } }] }));
    let state =
        |rig: &mut Rig| rig.world.json("/v1/mesh/health")["instances"][0]["breaker"].clone();
    assert_eq!((rig.serve(FAILED), state(&mut rig)), (16, json!("open")));
    assert!(
        rig.requests_by_processor().iter().all(|count| *count < 16),
        "no shard has seen enough alone"
    );
    // The spare instance has no server, and so has to be replaced by one that accepts connections.
    json(
        &mut rig.world,
        "PUT",
        "/services/orders/instances/spare",
        r#"{"address":"10.77.0.1:80","priority":1}"#,
    );
    assert_eq!(rig.serve(OK), 0);
    rig.world.pass_ms(5_000);
    let (_, trial) = rig.ask();
    assert_eq!((trial.len(), state(&mut rig)), (1, json!("half_open")));
    rig.answer(&trial, OK);
    assert_eq!(state(&mut rig), "closed");
    assert_eq!(rig.serve(OK), 16);
}

#[test]
fn a_canary_is_judged_by_the_requests_of_all_shards() {
    let mut rig = Rig::new(false, 32);
    json(&mut rig.world, "PUT", "/services/next", crate::tests::mesh::UNCHECKED);
    json(&mut rig.world, "PUT", "/services/next/instances/a", INSTANCE);
    json(&mut rig.world, "POST", "/routes/orders/canary", r#"{"to":{"service":"next"}}"#);
    assert_eq!(rig.serve(OK) + rig.serve(OK), 64);
    rig.world.pass_ms(2_500);
    let canary = &rig.world.json("/v1/mesh/canaries")["canaries"][0];
    let requests = ["baseline", "canary"].map(|side| canary["evidence"][side]["requests"].as_u64());
    assert_eq!(requests.into_iter().sum::<Option<u64>>(), Some(64), "{canary}");
}

#[test]
fn a_shard_that_stands_still_delays_only_its_own_clients_and_removals() {
    let mut rig = Rig::new(false, 16);
    assert_eq!(rig.serve(OK), 16);
    let [_, one, two] = rig.requests_by_processor();
    rig.world.workers.stalled = Some(1);
    let (_, asked) = rig.ask();
    assert_eq!(statuses(&rig.answer(&asked, OK)).len(), two);
    // Far more frames than it may be lent.
    let flood = rig.world.connect_many(MESH_PORT, 2_000);
    flood.iter().for_each(|id| rig.world.machine.abort(*id));
    assert!(rig.world.metric("coterie_processor_dropped_frames_total{processor=\"0\"}") > 0);
    assert_eq!(rig.world.redis("SET a 1"), "+OK\r\n");
    let operator = rig.world.connect();
    rig.world.send(operator, &request("DELETE", "/services/orders/instances/a?timeout=1", ""));
    rig.world.pass_ms(1_000);
    let (status, body) = split(&rig.world.send(operator, ""));
    assert!(status == 504 && body.contains("old_table"), "{body}");
    rig.world.workers.stalled = None;
    rig.world.pass_ms(5_000);
    let asked = rig.asked();
    assert_eq!(statuses(&rig.answer(&asked, OK)).len(), one);
    assert_eq!(
        json(&mut rig.world, "DELETE", "/services/orders/instances/a", "")["may_stop"],
        true
    );
}

#[test]
fn shards_keep_to_the_node_s_rate_of_traces() {
    let mut rig = Rig::new(true, 64);
    let sampled = |rig: &mut Rig| {
        let operations = rig.world.json("/v1/tracing/sampling")["operations"].take();
        let own = operations.as_array().unwrap().iter().find(|it| it["operation"] == "mesh orders");
        own.unwrap()["sampled"].as_u64().unwrap()
    };
    let serve_for = |rig: &mut Rig, seconds: u64| {
        let end = rig.world.now() + base::Duration::from_secs(seconds);
        while rig.world.now() < end {
            rig.serve(OK);
        }
        sampled(rig)
    };
    let (before, after) = (serve_for(&mut rig, 3), serve_for(&mut rig, 30));
    assert!(
        (100..=210).contains(&(after - before)),
        "{} traces in 30 s, at 5 each second",
        after - before
    );
}

#[test]
fn the_tests_of_the_mesh_also_pass_with_shards() {
    // The other test of traces needs all its requests on one connection to a container.
    let prefixes = ["mesh::", "mesh_names::", "front_door::", "calls::", "containers::traces::a_"];
    let filters = prefixes.map(|it| format!("tests::{it}"));
    for has_queues in ["false", "true"] {
        let mut tests = std::process::Command::new(std::env::current_exe().unwrap());
        // A burst within one report is thinned by each shard on its own.
        tests.args(&filters).arg("--skip=beyond_its_rate");
        let output = tests.env(QUEUES_VARIABLE, has_queues).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && !text.contains("running 0"), "{has_queues}: {text}");
    }
}
