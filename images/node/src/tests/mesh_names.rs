//! Host names and DNS in the mesh of a whole node. The machine with the clients is also the DNS server.

use mesh::MESH_PORT;
use net::host::{ConnectionId, Event};
use serde_json::{Value, json};
use service::Datagram;

use crate::tests::world::{Answer, COLLECTOR_PORT, World};

const A: u8 = 1;
const SRV: u8 = 33;
const NXDOMAIN: u8 = 3;

fn request(path: &str, body: &Value) -> String {
    let length = body.to_string().len();
    format!("PUT /v1/mesh{path} HTTP/1.1\r\nHost: node\r\nContent-Length: {length}\r\n\r\n{body}")
}

fn put(world: &mut World, path: &str, body: &Value) {
    let answer = world.exchange(&request(path, body));
    assert_eq!(answer.status, 200, "{}", answer.body);
}

/// Adds the service `web` with instances at these addresses.
fn with_web(mut world: World, addresses: &[&str]) -> World {
    world.machine.set_udp_ports(vec![53..=53, 5_000..=5_000]);
    put(&mut world, "/services/web", &json!({"check": {"enabled": false}, "requests_max": 1}));
    for (index, address) in addresses.iter().enumerate() {
        put(&mut world, &format!("/services/web/instances/i{index}"), &json!({"address": address}));
    }
    world
}

/// Sends a request to the mesh. Returns what the instance gets, or else the response.
fn get(world: &mut World, host: &str) -> String {
    let client = world.connect_many(MESH_PORT, 1)[0];
    let response = world.send(client, &format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n"));
    let accepted =
        |event| if let Event::Accepted(id, COLLECTOR_PORT) = event { Some(id) } else { None };
    let instance = core::iter::from_fn(|| world.machine.poll_event()).find_map(accepted);
    instance.map_or(response, |instance| world.send(instance, ""))
}

fn query(name: &str, kind: u8) -> Vec<u8> {
    let header = [0, 0, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, name.len() as u8];
    [&header, name.as_bytes(), b"\x04mesh\0", &[0, kind, 0, 1]].concat()
}

fn next_datagram(world: &mut World) -> Datagram {
    let poll = |_| {
        world.step();
        world.machine.poll_datagram()
    };
    (0..6_000).find_map(poll).expect("the node sends one")
}

fn ask(world: &mut World, name: &str, kind: u8) -> Vec<u8> {
    let (peer, now) = ("10.77.0.1:53".parse().unwrap(), world.now());
    world.machine.send_datagram(Datagram { port: 5_000, peer, content: query(name, kind) }, now);
    next_datagram(world).content
}

/// Answers the next query for `web.test`, with a TTL of two seconds.
fn resolve(world: &mut World, address: Option<[u8; 4]>) {
    let (Datagram { port, peer, content }, now) = (next_datagram(world), world.now());
    let (rcode, count) = address.map_or((NXDOMAIN, 0), |_| (0, 1));
    let header = [content[0], content[1], 0x81, 0x80 | rcode, 0, 1, 0, count, 0, 0, 0, 0];
    let mut content = [&header[..], b"\x03web\x04test\0\0\x01\0\x01"].concat();
    if let Some(address) = address {
        content.extend([0xc0, 12, 0, A, 0, 1, 0, 0, 0, 2, 0, 4].into_iter().chain(address));
    }
    world.machine.send_datagram(Datagram { port, peer, content }, now);
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|it| it == part)
}

fn receive(world: &mut World, connection: ConnectionId) -> Vec<u8> {
    let mut received = Vec::new();
    for _ in 0..100 {
        world.step();
        world.machine.receive(connection, |bytes| {
            received.extend_from_slice(bytes);
            bytes.len()
        });
    }
    received
}

#[test]
fn a_wildcard_routes_and_a_full_service_shows_in_health() {
    let mut world = with_web(World::start(), &["10.77.0.2:4318"]);
    put(
        &mut world,
        "/routes/%2A.example.com",
        &json!({"rules": [{"backends": [{"service": "web"}]}]}),
    );
    assert_eq!(world.json("/v1/mesh/routes/*.example.com")["name"], "*.example.com");
    assert!(get(&mut world, "shop.example.com").starts_with("GET /"));
    assert_eq!(world.json("/v1/mesh")["usage"][0]["in_progress"], 1);
    assert_eq!(world.json("/v1/mesh/health")["exhausted"], json!([]));
    assert_eq!(Answer::of(&get(&mut world, "web.localhost:9101")).status, 503);
    let shortage = json!({"service": "web", "resource": "requests_max", "seconds_ago": 0});
    assert_eq!(world.json("/v1/mesh/health")["exhausted"], json!([shortage]));
    assert!(world.json("/v1/raft/status")["warnings"].as_str().unwrap().contains("requests_max"));
}

#[test]
fn an_instance_follows_its_dns_name() {
    let mut world = with_web(World::with("coterie.dns=10.77.0.2"), &[]);
    let operator = world.connect();
    let registration = request("/services/web/instances/a", &json!({"address": "web.test:4318"}));
    assert_eq!(world.send(operator, &registration), "", "it waits for the answer");
    resolve(&mut world, Some([10, 77, 0, 9]));
    assert_eq!(Answer::of(&world.send(operator, "")).status, 200);
    assert_eq!(world.json("/v1/mesh/health")["instances"][0]["note"], "10.77.0.9:4318");
    resolve(&mut world, None);
    assert!(get(&mut world, "web").contains("DNS name has no address"));
    let row = &world.json("/v1/mesh/health")["instances"][0];
    assert_eq!([&row["address"], &row["health"]], ["web.test:4318", "unhealthy"]);
    assert!(row["note"].as_str().unwrap().contains("does not exist"), "{row}");
    resolve(&mut world, Some([10, 77, 0, 2]));
    assert!(get(&mut world, "web").starts_with("GET /"));
}

#[test]
fn the_zone_has_usable_instances_and_the_node_for_containers() {
    let addresses = ["10.77.0.7:81", "240.0.0.1:1", "240.0.0.2:1", "unresolved.test:1"];
    let mut world = with_web(World::with_containers(), &addresses);
    put(&mut world, "/services/web/instances/off", &json!({"address": "10.77.0.8:1", "weight": 0}));
    let answer = ask(&mut world, "web", A);
    assert!(
        answer[7] == 2 && [7, 1].iter().all(|host| contains(&answer, &[10, 77, 0, *host])),
        "{answer:?}"
    );
    let services = ask(&mut world, "web", SRV);
    assert!(contains(&services, &[0, 100, 0, 81]) && contains(&services, &[0, 200, 0x1f, 0x90]));
    assert_eq!(ask(&mut world, "db", A)[3] & 15, NXDOMAIN);
    put(&mut world, "/config", &json!({"instances": {"db": {"a": {"address": "10.77.0.2:1"}}}}));
    world.pass_ms(3_000);
    let dead = ask(&mut world, "db", A);
    assert_eq!((dead[3] & 15, dead[7]), (0, 0));
}

#[test]
fn connections_for_dns_are_answered_limited_and_ended() {
    let mut world = with_web(World::start(), &["10.77.0.2:4318"]);
    let framed = |message: Vec<u8>| [vec![0, message.len() as u8], message].concat().repeat(30);
    let first = world.connect_many(53, 1)[0];
    world.machine.send(first, &framed(query("web", A)));
    assert_eq!(receive(&mut world, first), framed(ask(&mut world, "web", A)));
    for expected in [11, 12] {
        let idle = world.connect_many(53, 40);
        for (wait_ms, open) in [(100, expected), (5_100, 0)] {
            world.pass_ms(wait_ms);
            assert_eq!(idle.iter().filter(|it| !world.is_closed(**it)).count(), open);
        }
    }
    put(&mut world, "/services/web", &json!({"protocol": "tcp", "port": 53}));
    world.connect_many(53, 1);
    assert_eq!(world.json("/v1/mesh")["in_progress"], 1, "a TCP service keeps its port");
}
