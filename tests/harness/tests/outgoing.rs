//! The TCP stack of a node connects to the host through the gateway. Both crates meet only in this layer.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use base::{Instant, NodeId};
use gateway::{Gateway, Handle, Port, Station};
use net::addresses::{CLUSTER_PREFIX, GATEWAY_IP, GATEWAY_MAC, cluster_ip, cluster_mac};
use net::host::{Config, Event, HostStack};
use pool::{PAGE_BYTES, Pool};

/// No frame is lost, so the node needs no timers.
const NOW: Instant = Instant::ORIGIN;

struct Node {
    stack: HostStack,
    pool: Pool,
    cable: UnixStream,
}

impl Node {
    fn attach(id: u16, gateway: &Handle) -> Node {
        let (port, cable) = UnixStream::pair().unwrap();
        cable.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        gateway.plug(Port::Stream(port));
        let node = NodeId::new(id).unwrap();
        let (mac, address) = (cluster_mac(node), cluster_ip(node));
        let station = Station { mac: mac.0, ip: address };
        gateway.attach(gateway::Node { id, station, forwards: Vec::new() });
        let (prefix, ports) = (CLUSTER_PREFIX, Vec::new());
        let config = Config { mac, address, prefix, gateway: None, ports, mtu: 1_500 };
        let pool = Pool::on_heap(64, PAGE_BYTES);
        Node { stack: HostStack::new(config, pool.clone(), 1, NOW), pool, cable }
    }

    /// Exchanges frames until `check` has a result.
    fn run_until<T>(&mut self, mut check: impl FnMut(&mut HostStack) -> Option<T>) -> T {
        loop {
            self.stack.poll(NOW);
            self.stack.flush(NOW);
            while let Some(frame) = self.stack.poll_transmit() {
                self.cable.write_all(&(frame.len() as u32).to_be_bytes()).unwrap();
                self.cable.write_all(&frame).unwrap();
            }
            if let Some(result) = check(&mut self.stack) {
                return result;
            }
            let (mut length, mut frame) = ([0; 4], self.pool.allocate_frame().unwrap());
            self.cable.read_exact(&mut length).unwrap();
            self.cable.read_exact(frame.append(u32::from_be_bytes(length) as usize)).unwrap();
            self.stack.handle_frame(frame, NOW);
        }
    }
}

#[test]
fn a_node_reaches_a_port_of_the_host_while_it_is_allowed() {
    let (gateway, handle) =
        Gateway::new(Station { mac: GATEWAY_MAC.0, ip: GATEWAY_IP }, 8).unwrap();
    std::thread::spawn(|| gateway.run().unwrap());
    let mut node = Node::attach(254, &handle);
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = server.local_addr().unwrap().port();

    let refused = node.stack.connect((GATEWAY_IP, port).into()).unwrap();
    assert_eq!(node.run_until(HostStack::poll_event), Event::Closed(refused));

    handle.allow([port].into());
    let id = node.stack.connect((GATEWAY_IP, port).into()).unwrap();
    assert_eq!(node.run_until(HostStack::poll_event), Event::Connected(id));
    let (mut accepted, _) = server.accept().unwrap();
    node.stack.send(id, b"ping");
    accepted.write_all(b"hello").unwrap();
    node.run_until(|stack| (stack.readable(id) == 5).then_some(()));
    let mut received = [0; 4];
    accepted.read_exact(&mut received).unwrap();
    assert_eq!(&received, b"ping");

    handle.allow([].into());
    assert_eq!(node.run_until(HostStack::poll_event), Event::Closed(id));
}

#[test]
fn a_connection_for_a_container_never_reaches_a_port_that_leads_back_to_a_node() {
    let (gateway, handle) =
        Gateway::new(Station { mac: GATEWAY_MAC.0, ip: GATEWAY_IP }, 8).unwrap();
    std::thread::spawn(|| gateway.run().unwrap());
    let mut node = Node::attach(254, &handle);
    let servers = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [plain, of_node, exposed] = servers.each_ref().map(|it| it.local_addr().unwrap().port());
    let forward = |host_port| vec![gateway::Forward { host_port, node_port: 80 }];
    let station = Station { mac: [2, 0, 0, 0, 0, 1], ip: [10, 77, 0, 1].into() };
    handle.attach(gateway::Node { id: 1, station, forwards: forward(of_node) });
    handle.expose(forward(exposed));
    handle.allow([plain, of_node, exposed].into());
    for (port, is_forwarded, is_reached) in [
        (plain, true, true),
        (of_node, true, false),
        (exposed, true, false),
        (of_node, false, true),
    ] {
        let id = node.stack.connect((GATEWAY_IP, port).into()).unwrap();
        if is_forwarded {
            node.stack.mark_forwarded(id);
        }
        let expected = if is_reached { Event::Connected(id) } else { Event::Closed(id) };
        assert_eq!(node.run_until(HostStack::poll_event), expected);
    }
}
