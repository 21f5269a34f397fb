//! For tests: a whole node, or three, and clients over TCP.

use base::{Duration, Instant, NodeId};
use crypto::{LinkKey, Random, SealingKey, SigningKey};
use net::addresses::{CLUSTER_PREFIX, cluster_ip, cluster_mac, node_of_mac};
use net::host::{Capacity, Config, ConnectionId, HostStack, Need};
use pool::{Frame, PAGE_BYTES, Pool};
use service::Nic;
use service::testing::{Disk, id};

use crate::hardware::Hardware;
use crate::node::Node;
use crate::output::Output;
use crate::settings::{HTTP_PORT, RESP_PORT, Settings};
use crate::tests::workers::{self, Workers};

/// The port on which the machine with the clients listens.
pub(crate) const COLLECTOR_PORT: u16 = 4318;
/// 128 MiB.
const DISK_SECTORS: u64 = 256 * 1024;
/// A response is complete when nothing has followed for this many milliseconds.
const SILENCE_MS: usize = 100;

/// Node 1, which usually leads alone, and a machine with clients that has the address of node 2.
pub(crate) struct World {
    pub(crate) node: Node,
    pub(crate) workers: Workers,
    disk: Disk,
    /// The other nodes that are running.
    others: Vec<(u16, Node, Disk)>,
    packets: Pool,
    pub(crate) machine: HostStack,
    now: Instant,
    /// Whether the frames of node 1 to other nodes are lost.
    pub(crate) is_mute: bool,
    /// Whether those in both directions are.
    pub(crate) is_cut_off: bool,
    /// Whether the disk of node 1 completes nothing.
    pub(crate) is_disk_stalled: bool,
    /// If set, slices last for the millisecond of an iteration, and each of their steps takes this long.
    pub(crate) time_per_step: Option<Duration>,
    /// If there is one, new connections use TLS.
    pub(crate) tls: Option<tls::Client>,
    /// The name or the address that they expect in the certificate.
    pub(crate) tls_host: &'static str,
    /// The connections that use TLS.
    encrypted: Vec<ConnectionId>,
    /// The date of the clients when their clock began, in seconds since 1970.
    pub(crate) origin_unix_seconds: u64,
    settings: String,
}

/// The key of the secrets of nodes whose settings name `coterie.secure`.
pub(crate) fn sealing_key() -> SealingKey {
    SealingKey::new([5; 32])
}

/// Boots a node with these settings, by default node 1 of a cluster of one.
pub(crate) fn boot(settings: &str, has_containers: bool, packets: &Pool, now: Instant) -> Node {
    let alone = if settings.contains("coterie.id=") { "" } else { "coterie.id=1 coterie.peers=1" };
    let has_key = settings.contains("coterie.secure=");
    let line = format!("{alone} coterie.cluster=1 coterie.format=yes");
    let settings = Settings::parse(&format!("{line} {settings}")).expect("the settings are good");
    // With containers, it has room for an image of 19 MiB.
    let disk_sectors = if has_containers { DISK_SECTORS / 4 * 5 } else { DISK_SECTORS };
    let images = has_containers.then(|| (store::Kind::IMAGES, Pool::on_heap(1, 4 * PAGE_BYTES)));
    let mut hardware = Hardware::simulated(packets.clone(), disk_sectors, 48 << 20)
        .with_volumes(&[], images.as_slice());
    if settings.id.get() == 1 {
        workers::equip(&mut hardware);
    }
    if has_key {
        let (own, authority) = ((settings.cluster, settings.id), SigningKey::take(&mut [4; 32]));
        let mut file = LinkKey::issue(&[(authority, sealing_key())], own, [own.1.get() as u8; 32]);
        hardware.link_key = LinkKey::take(own, &mut file).ok();
        hardware.random = Random::predictable(now.as_millis() << 8 | u64::from(own.1.get()));
    }
    let raft = settings.consensus();
    let seed = now.as_millis() + (u64::from(settings.id.get() - 1) << 32);
    Node::new(settings, raft, hardware, seed, now).expect("the settings work")
}

/// The number of the node that a frame is for. The machine with the clients gets the broadcasts.
fn receiver(frame: &[u8]) -> u16 {
    let address = frame.first_chunk().expect("a frame begins with its destination");
    node_of_mac(*address).map_or(2, NodeId::get)
}

impl World {
    pub(crate) fn start() -> World {
        World::with("")
    }

    /// Starts the node with further settings.
    pub(crate) fn with(settings: &str) -> World {
        World::of(settings, false)
    }

    /// Starts a node that runs containers.
    pub(crate) fn with_containers() -> World {
        World::with_containers_and("")
    }

    /// Starts a node that runs containers, with further settings.
    pub(crate) fn with_containers_and(settings: &str) -> World {
        World::of(settings, true)
    }

    /// Starts the nodes 1, 3 and 4, which run containers.
    pub(crate) fn with_three_nodes() -> World {
        World::with_three_nodes_and("")
    }

    /// Starts the nodes 1, 3 and 4, all with these further settings.
    pub(crate) fn with_three_nodes_and(more: &str) -> World {
        World::with_three_nodes_each(&|_| more.into())
    }

    /// Starts the nodes 1, 3 and 4, each with further settings of its own.
    pub(crate) fn with_three_nodes_each(more: &dyn Fn(u16) -> String) -> World {
        let settings = |number| format!("coterie.id={number} coterie.peers=1,3,4 {}", more(number));
        let mut world = World::of(&settings(1), true);
        for number in [3, 4] {
            let node = boot(&settings(number), true, &world.packets, world.now);
            world.others.push((number, node, Disk::default()));
        }
        world.pass_ms(1_500);
        world
    }

    /// A node that is running.
    pub(crate) fn node_mut(&mut self, number: u16) -> &mut Node {
        let other = self.others.iter_mut().find(|(other, ..)| *other == number);
        other.map_or(&mut self.node, |(_, node, _)| node)
    }

    /// The power of node 3 or 4 fails.
    pub(crate) fn kill(&mut self, number: u16) {
        self.others.retain(|(other, ..)| *other != number);
    }

    fn of(settings: &str, has_containers: bool) -> World {
        let (packets, now) = (Pool::on_heap(4_096, PAGE_BYTES), Instant::from_millis(1));
        let mut node = boot(settings, has_containers, &packets, now);
        let config = Config {
            mac: cluster_mac(id(2)),
            address: cluster_ip(id(2)),
            prefix: CLUSTER_PREFIX,
            gateway: None,
            ports: vec![COLLECTOR_PORT],
            mtu: 1500,
        };
        let mut machine = HostStack::new(config, packets.clone(), 2, now);
        machine.set_capacity(Capacity { connections: 5_000, buffer_bytes: 256 << 20 });
        let (disk, others, is_mute, is_cut_off, is_disk_stalled) = Default::default();
        let mut world = World {
            workers: Workers::start(&mut node, now),
            node,
            disk,
            others,
            packets,
            machine,
            now,
            is_mute,
            is_cut_off,
            is_disk_stalled,
            time_per_step: None,
            tls: None,
            tls_host: security::NODE_HOST,
            encrypted: Vec::new(),
            origin_unix_seconds: 0,
            settings: settings.into(),
        };
        world.pass_ms(1_000);
        world
    }

    /// The power of a node with containers fails, and it starts again.
    pub(crate) fn restart(&mut self) {
        self.disk.crash();
        self.node = boot("", true, &self.packets, self.now);
        self.workers = Workers::start(&mut self.node, self.now);
    }

    /// The power of node 1 fails, and it starts again with the settings of its first start.
    pub(crate) fn restart_as_before(&mut self) {
        self.disk.crash();
        self.node = boot(&self.settings, true, &self.packets, self.now);
        self.workers = Workers::start(&mut self.node, self.now);
    }

    /// Flips a bit wherever the disk of node 1 has these bytes, and returns how often.
    pub(crate) fn corrupt(&mut self, bytes: &[u8]) -> usize {
        let all = store::Partition { kind: store::Kind::IMAGES, first: 0, sectors: u64::MAX };
        self.disk.corrupt(all, bytes)
    }

    /// Time passes while no machine runs. Returns the time after that.
    pub(crate) fn pause_ms(&mut self, millis: u64) -> Instant {
        self.now += Duration::from_millis(millis);
        self.now
    }

    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    /// A millisecond passes.
    pub(crate) fn step(&mut self) {
        self.now += Duration::from_millis(1);
        let mut frames = self.workers.step(&mut self.node, self.now);
        let others = self.others.iter_mut().map(|(_, node, disk)| (node, disk, false));
        for (node, disk, is_first) in
            [(&mut self.node, &mut self.disk, true)].into_iter().chain(others)
        {
            let is_stalled = is_first && self.is_disk_stalled;
            while !is_stalled && let Some(completion) = disk.finish() {
                node.handle_completion(completion, self.now);
            }
            match self.time_per_step {
                Some(time) => compute_for_a_millisecond(node, time, self.now),
                None => node.handle_timeout(self.now),
            }
            while let Some(output) = if is_stalled {
                node.poll_output(self.now)
            } else {
                next_output(node, disk, self.now)
            } {
                match output {
                    Output::Disk(request) => disk.requests.push_back(request),
                    Output::Transmit(_, frame)
                        if is_first
                            && (self.is_mute || self.is_cut_off)
                            && receiver(&frame) != 2 => {}
                    Output::Transmit(Nic::Cluster, frame) => frames.push(frame.to_vec()),
                    output => self.workers.take(output),
                }
            }
        }
        frames.iter().for_each(|frame| self.deliver(frame));
        self.machine.poll(self.now);
        for id in &self.encrypted {
            // A connection whose handshake fails is closed.
            while self.machine.prepare(*id) == Need::Handshake
                && self.machine.shake_hands(*id, None).is_ok()
            {}
        }
        while self.machine.poll_stalled().is_some() {}
        self.machine.set_room(|_| 32);
        self.machine.flush(self.now);
        while let Some(frame) = self.machine.poll_transmit() {
            self.workers.receive(&mut self.node, copy(&self.packets, &frame), self.now);
        }
        self.node.handle_iteration(1, Duration::from_micros(100));
    }

    fn deliver(&mut self, bytes: &[u8]) {
        let (to, frame) = (receiver(bytes), copy(&self.packets, bytes));
        let other = self.others.iter_mut().find(|(number, ..)| *number == to);
        match (to, other) {
            (_, Some((_, node, _))) => node.handle_frame(Nic::Cluster, frame, self.now),
            (1, _) if !self.is_cut_off => self.node.handle_frame(Nic::Cluster, frame, self.now),
            (2, _) => self.machine.handle_frame(frame, self.now),
            _ => {}
        }
    }

    pub(crate) fn pass_ms(&mut self, count: usize) {
        (0..count).for_each(|_| self.step());
        self.node.check_invariants();
        self.workers.check_invariants();
    }

    /// Connects an HTTP client.
    pub(crate) fn connect(&mut self) -> ConnectionId {
        self.connect_many(HTTP_PORT, 1)[0]
    }

    /// Connects several clients at once.
    pub(crate) fn connect_many(&mut self, port: u16, count: usize) -> Vec<ConnectionId> {
        let connections = self.start_connecting(port, count);
        self.pass_ms(10 + count / 4);
        if let Some(client) = self.tls.clone() {
            self.start_tls(&client, &connections);
            self.pass_ms(10 + 3 * count);
        }
        connections
    }

    /// Begins the handshakes of TLS on these connections.
    pub(crate) fn start_tls(&mut self, client: &tls::Client, connections: &[ConnectionId]) {
        self.encrypted.retain(|id| self.machine.session(*id).is_some());
        for (number, id) in (self.now.as_millis() << 16..).zip(connections) {
            let server = tls::Expected { host: self.tls_host.into(), uri: None };
            let date = self.origin_unix_seconds + self.now.as_millis() / 1_000;
            let session = client.connect(server, date, Random::predictable(number));
            self.machine.start_tls(*id, session.unwrap());
        }
        self.encrypted.extend(connections);
    }

    /// The next connection that the node has opened to the machine with the clients.
    pub(crate) fn accept(&mut self) -> Option<ConnectionId> {
        core::iter::from_fn(|| self.machine.poll_event()).find_map(|event| match event {
            net::host::Event::Accepted(id, COLLECTOR_PORT) => Some(id),
            _ => None,
        })
    }

    /// Answers the handshake that the node begins on a connection, with this chain and key.
    pub(crate) fn serve_tls(&mut self, connection: ConnectionId, identity: tls::Identity) {
        let session = tls::Server::public(identity, &["http/1.1"]).accept(Random::predictable(1));
        self.machine.start_tls(connection, session);
        self.encrypted.push(connection);
    }

    /// Connects several clients, without waiting for the handshakes.
    pub(crate) fn start_connecting(&mut self, port: u16, count: usize) -> Vec<ConnectionId> {
        let address = (cluster_ip(id(1)), port).into();
        (0..count).map(|_| self.machine.connect(address).expect("there is room")).collect()
    }

    /// Sends text on a connection. Returns everything that the node sends until it is silent.
    pub(crate) fn send(&mut self, connection: ConnectionId, text: &str) -> String {
        self.send_all(&[connection], text).remove(0)
    }

    /// Like [`World::send`], on several connections at once.
    pub(crate) fn send_all(&mut self, connections: &[ConnectionId], text: &str) -> Vec<String> {
        self.send_bytes(connections, text.as_bytes())
    }

    /// Like [`World::send_all`], for a request that is not text.
    pub(crate) fn send_bytes(&mut self, connections: &[ConnectionId], bytes: &[u8]) -> Vec<String> {
        let mut clients = vec![(bytes, Vec::new()); connections.len()];
        let mut silence = 0;
        while silence < SILENCE_MS {
            silence += 1;
            for (connection, (unsent, received)) in connections.iter().zip(&mut clients) {
                let (sent, before) = (self.machine.send(*connection, unsent), received.len());
                *unsent = &unsent[sent..];
                self.machine.receive(*connection, |bytes| {
                    received.extend_from_slice(bytes);
                    bytes.len()
                });
                if sent > 0 || received.len() > before {
                    silence = 0;
                }
            }
            self.step();
        }
        assert!(clients.iter().all(|(unsent, _)| unsent.is_empty()), "the node takes everything");
        clients
            .into_iter()
            .map(|(_, bytes)| String::from_utf8(bytes).expect("it is text"))
            .collect()
    }

    /// The value of a metric without labels.
    pub(crate) fn metric(&mut self, name: &str) -> usize {
        let (_, page) = self.request("GET", "/metrics");
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.and_then(|value| value.parse().ok()).expect("the metric is a number")
    }

    /// Sends a request on a new connection. Returns the header and the body of the response.
    pub(crate) fn request(&mut self, method: &str, path: &str) -> (String, String) {
        let answer = self.exchange(&format!("{method} {path} HTTP/1.1\r\nHost: node\r\n\r\n"));
        (answer.header, answer.body)
    }

    /// Sends the text of an HTTP request on a new connection, which ends after the response.
    pub(crate) fn exchange(&mut self, request: &str) -> Answer {
        let connection = self.connect();
        let response = self.send(connection, request);
        self.machine.abort(connection);
        Answer::of(&response)
    }

    /// Fetches a JSON document.
    pub(crate) fn json(&mut self, path: &str) -> serde_json::Value {
        let body = self.request("GET", path).1;
        body.parse().expect(&body)
    }

    /// Sends inline commands, separated by `; `, on a new connection. Returns their replies.
    pub(crate) fn redis(&mut self, commands: &str) -> String {
        let connection = self.connect_many(RESP_PORT, 1)[0];
        self.send(connection, &(commands.replace("; ", "\r\n") + "\r\n"))
    }

    /// Whether the node has closed its side of the connection.
    pub(crate) fn is_closed(&self, connection: ConnectionId) -> bool {
        self.machine.is_finished(connection)
    }
}

/// An HTTP response.
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) header: String,
    pub(crate) body: String,
}

impl Answer {
    pub(crate) fn of(response: &str) -> Answer {
        let (header, body) = response.split_once("\r\n\r\n").expect("it has a header");
        Answer { status: header[9..12].parse().unwrap(), header: header.into(), body: body.into() }
    }

    pub(crate) fn field(&self, name: &str) -> &str {
        let value =
            self.header.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        value.unwrap_or_default()
    }
}

/// The node's next output, except for requests to its disk, which are completed at once.
pub(crate) fn next_output(node: &mut Node, disk: &mut Disk, now: Instant) -> Option<Output> {
    loop {
        match node.poll_output(now)? {
            Output::Disk(request) => disk.requests.push_back(request),
            output => return Some(output),
        }
        node.handle_completion(disk.finish().expect("there is a request"), now);
    }
}

/// The status codes of several responses.
pub(crate) fn statuses(text: &str) -> Vec<&str> {
    text.split("HTTP/1.1 ").skip(1).map(|response| &response[..3]).collect()
}

/// A frame with these bytes.
pub(crate) fn copy(packets: &Pool, bytes: &[u8]) -> Frame {
    let mut frame = packets.allocate_frame().expect("the pool suffices");
    frame.append_copy(bytes);
    frame
}

fn compute_for_a_millisecond(node: &mut Node, time_per_step: Duration, now: Instant) {
    let clock = std::cell::Cell::new(time_per_step);
    let elapsed = || clock.replace(clock.get() + time_per_step);
    node.handle_deadline(now);
    node.run_slice(&elapsed, &|| false, Duration::ZERO, Some(now + Duration::from_millis(1)), now);
}
