//! A machine with HTTP clients, on the network of the nodes' outside NICs. That network has no faults.

use std::net::Ipv4Addr;

use base::{Duration, Instant, NodeId};
use net::addresses::{
    CLUSTER_PREFIX, GATEWAY_IP, GATEWAY_MAC, cluster_ip, cluster_mac, outside_mac,
};
use net::host::{Config, ConnectionId, HostStack};
use node::Outside;
use pool::{Frame, PAGE_BYTES, Pool};

/// The address of the machine.
pub const HOST_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 254);
const PACKET_BUFFERS: usize = 128;
/// A client gives up after this time.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The address of a node's outside NIC.
pub fn outside(id: NodeId) -> Outside {
    Outside { address: [10, 0, 2, id.get() as u8], prefix: 24, gateway: None }
}

/// A request.
#[derive(Clone, Debug)]
pub struct Request {
    /// The service that the mesh is asked for, or `None` for the node itself.
    pub service: Option<&'static str>,
    /// The method and the path.
    pub line: String,
    /// The body.
    pub body: Vec<u8>,
}

impl Request {
    /// A request to the node itself, without a body.
    pub fn new(line: impl Into<String>) -> Request {
        Request { service: None, line: line.into(), body: Vec::new() }
    }
}

/// What a client has received when its connection has ended or timed out.
#[derive(Debug, Default)]
pub struct Response {
    /// The status, or 0 if the header is incomplete.
    pub status: u16,
    /// The body, which may be incomplete.
    pub body: Vec<u8>,
}

impl Response {
    fn parse(bytes: &[u8]) -> Option<Response> {
        let end = bytes.windows(4).position(|window| window == b"\r\n\r\n")?;
        let status = str::from_utf8(bytes.get(9..12)?).ok()?.parse().ok()?;
        Some(Response { status, body: bytes[end + 4..].to_vec() })
    }
}

/// A request in progress.
#[derive(Debug)]
pub struct Call {
    connection: ConnectionId,
    is_on_cluster: bool,
    unsent: Vec<u8>,
    received: Vec<u8>,
    until: Instant,
}

/// The machine.
#[derive(Debug)]
pub struct Host {
    pub(crate) stack: HostStack,
    /// If it has this second NIC, its requests to the mesh use the network of the cluster, where shards are.
    cluster: Option<HostStack>,
    packets: Pool,
}

impl Host {
    /// A machine without connections, which listens on these ports.
    pub fn new(seed: u64, ports: Vec<u16>) -> Host {
        let config = Config {
            mac: GATEWAY_MAC,
            address: HOST_ADDRESS,
            prefix: 24,
            gateway: None,
            ports,
            mtu: 1_500,
        };
        let packets = Pool::on_heap(PACKET_BUFFERS, PAGE_BYTES);
        Host {
            stack: HostStack::new(config, packets.clone(), seed, Instant::ORIGIN),
            cluster: None,
            packets,
        }
    }

    /// Gives it the address of the gateway on the network of the cluster, without the faults of that.
    pub(crate) fn join_cluster_network(&mut self, seed: u64) {
        let (mac, address, prefix) = (GATEWAY_MAC, GATEWAY_IP, CLUSTER_PREFIX);
        let config = Config { mac, address, prefix, gateway: None, ports: Vec::new(), mtu: 1_500 };
        let mut stack = HostStack::new(config, self.packets.clone(), seed, Instant::ORIGIN);
        let ids = (1..=base::limits::CLUSTER_NODES_MAX as u16).map(crate::plan::node);
        stack.set_neighbours(ids.map(|id| (cluster_ip(id), cluster_mac(id))));
        self.cluster = Some(stack);
    }

    /// Tells it the hardware addresses of all nodes. By itself, it asks for only one per second.
    pub(crate) fn introduce_nodes(&mut self) {
        let ids = (1..=base::limits::CLUSTER_NODES_MAX as u16).map(crate::plan::node);
        self.stack.set_neighbours(ids.map(|id| (outside(id).address.into(), outside_mac(id))));
    }

    pub(crate) fn connect(&mut self, id: NodeId, port: u16) -> ConnectionId {
        let connection = self.stack.connect((outside(id).address, port).into());
        connection.expect("there is room for a connection")
    }

    /// Starts a request, on a connection of its own.
    ///
    /// # Panics
    /// If too many are in progress.
    pub fn call(&mut self, id: NodeId, request: &Request, now: Instant) -> Call {
        let Request { service, line, body } = request;
        let port = if service.is_some() { mesh::MESH_PORT } else { node::HTTP_PORT };
        let cluster = self.cluster.as_mut().filter(|_| service.is_some());
        let on_cluster =
            cluster.map(|it| it.connect((cluster_ip(id), port).into()).expect("there is room"));
        let connection = on_cluster.unwrap_or_else(|| self.connect(id, port));
        let host = service.unwrap_or("node");
        let length = body.len();
        let head = format!(
            "{line} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n"
        );
        Call {
            connection,
            is_on_cluster: on_cluster.is_some(),
            unsent: [head.as_bytes(), body].concat(),
            received: Vec::new(),
            until: now + TIMEOUT,
        }
    }

    /// Sends and receives what is possible. Returns the response if the call has ended.
    pub fn advance(&mut self, call: &mut Call, now: Instant) -> Option<Response> {
        let stack = self.cluster.as_mut().filter(|_| call.is_on_cluster).unwrap_or(&mut self.stack);
        stack.poll(now);
        call.unsent.drain(..stack.send(call.connection, &call.unsent));
        receive_all(stack, call.connection, &mut call.received);
        let mut is_over = now >= call.until;
        is_over |= !call.received.is_empty() && stack.is_finished(call.connection);
        is_over |= stack.remote(call.connection).is_none();
        is_over.then(|| {
            stack.abort(call.connection);
            Response::parse(&call.received).unwrap_or_default()
        })
    }

    /// Appends all bytes that have arrived on a connection.
    pub(crate) fn receive(&mut self, connection: ConnectionId, buffer: &mut Vec<u8>) {
        receive_all(&mut self.stack, connection, buffer);
    }

    /// Takes a frame from a node on the network of the cluster.
    pub(crate) fn handle_cluster_frame(&mut self, bytes: &[u8], now: Instant) {
        if let Some((stack, mut frame)) = self.cluster.as_mut().zip(self.packets.allocate_frame()) {
            frame.append_copy(bytes);
            stack.handle_frame(frame, now);
        }
    }

    /// Takes a frame from a node.
    pub fn handle_frame(&mut self, bytes: &[u8], now: Instant) {
        if let Some(mut frame) = self.packets.allocate_frame() {
            frame.append_copy(bytes);
            self.stack.handle_frame(frame, now);
        }
    }

    /// The frames to send now.
    pub fn flush(&mut self, now: Instant) -> Vec<Frame> {
        let mut frames = Vec::new();
        for stack in [&mut self.stack].into_iter().chain(&mut self.cluster) {
            stack.poll(now);
            stack.flush(now);
            while stack.poll_event().is_some() {}
            frames.extend(std::iter::from_fn(|| stack.poll_transmit()));
        }
        frames
    }
}

fn receive_all(stack: &mut HostStack, connection: ConnectionId, buffer: &mut Vec<u8>) {
    while stack.readable(connection) > 0 {
        stack.receive(connection, |bytes| {
            buffer.extend(bytes);
            bytes.len()
        });
    }
}
