//! The far end of a stream of a node's proxy.

use proxy::StreamId;
use proxy::testing::{MemoryNetwork, PeerState};

use super::node::Node;

pub struct Socket {
    /// The index of the node in its cluster.
    pub node: usize,
    /// The start of the node to which the stream belongs.
    start: u64,
    id: StreamId,
    /// What was read, and not used yet.
    pub input: Vec<u8>,
    /// What is still to be written.
    pub output: Vec<u8>,
}

impl Socket {
    pub fn new(node: &Node, id: StreamId) -> Socket {
        Socket { node: node.index, start: node.start, id, input: Vec::new(), output: Vec::new() }
    }

    /// `None` if the node has restarted since.
    fn network<'a>(&self, nodes: &'a mut [Node]) -> Option<&'a mut MemoryNetwork> {
        let node = &mut nodes[self.node];
        (node.start == self.start).then_some(&mut node.network)
    }

    /// Reads up to `limit` bytes, and returns whether there were any.
    pub fn read(&mut self, nodes: &mut [Node], limit: usize) -> bool {
        let bytes = self.network(nodes).map(|it| it.read(self.id, limit)).unwrap_or_default();
        self.input.extend(&bytes);
        !bytes.is_empty()
    }

    /// Writes up to `limit` bytes, and returns whether there were any.
    pub fn write(&mut self, nodes: &mut [Node], limit: usize) -> bool {
        let bytes = &self.output[..limit.min(self.output.len())];
        let count = self.network(nodes).map_or(0, |network| network.write(self.id, bytes));
        self.output.drain(..count);
        count > 0
    }

    pub fn state(&self, nodes: &mut [Node]) -> PeerState {
        self.network(nodes).map_or(PeerState::Reset, |network| network.state(self.id))
    }

    /// Closes this side.
    pub fn finish(&self, nodes: &mut [Node]) {
        if let Some(network) = self.network(nodes) {
            network.finish(self.id);
        }
    }

    /// Resets the stream, unless both sides have closed it.
    pub fn release(&self, nodes: &mut [Node]) {
        if let Some(network) = self.network(nodes) {
            network.forget(self.id);
        }
    }
}
