//! The ports of the host that lead to any node. The nodes that answer take turns.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use socket2::Socket;

use crate::Forward;
use crate::listeners::Listeners;
use crate::peer::{Peer, Shared};
use crate::poller::Token;

/// How many clients are turned away in one iteration of the loop.
const RESETS_MAX: usize = 64;

pub(crate) struct Exposed {
    pub(crate) listeners: Listeners,
    /// The node that got the last client.
    last_node: u16,
    /// Clients whose node has ended before it answered, with the ports that they want.
    pub(crate) orphans: VecDeque<(Socket, u16)>,
}

impl Exposed {
    pub(crate) fn new() -> Exposed {
        let listeners = Listeners::new(Token::Exposed, Vec::new());
        Exposed { listeners, last_node: 0, orphans: VecDeque::new() }
    }

    /// Listens on these ports, and on no others.
    pub(crate) fn set(&mut self, forwards: Vec<Forward>, shared: &Shared) {
        self.listeners.replace(forwards);
        self.listeners.open(&shared.poller, shared.now);
    }

    /// When [`Exposed::work`] is due without any event.
    pub(crate) fn due(&self, peers: &BTreeMap<u16, Peer>) -> Option<Duration> {
        let has_clients = self.has_clients(peers);
        let can_serve = || peers.values().any(Peer::is_available) || are_all_down(peers);
        if has_clients && can_serve() { Some(Duration::ZERO) } else { self.listeners.retry_at }
    }

    /// Passes waiting clients to nodes: first those whose node does not answer, then new ones.
    pub(crate) fn work(&mut self, peers: &mut BTreeMap<u16, Peer>, shared: &mut Shared) {
        self.listeners.retry_if_due(&shared.poller, shared.now);
        if self.has_clients(peers) && are_all_down(peers) {
            return self.reset_clients(shared.now);
        }
        while self.has_clients(peers)
            && let Some(node) = self.next_node(peers)
        {
            let stranded = peers.values_mut().find_map(|peer| peer.take_stranded(&shared.poller));
            let client = stranded.or_else(|| self.next_client(shared.now));
            let (Some((client, node_port)), Some(peer)) = (client, peers.get_mut(&node)) else {
                break;
            };
            self.last_node = node;
            if let Err(error) = peer.adopt(client, node_port, shared) {
                self.listeners.complain(format_args!("a client was reset: {error}"), shared.now);
                // Clients that retry at once must not keep this loop busy.
                break;
            }
        }
    }

    fn has_clients(&self, peers: &BTreeMap<u16, Peer>) -> bool {
        self.listeners.is_readable
            || !self.orphans.is_empty()
            || peers.values().any(Peer::has_stranded)
    }

    fn next_client(&mut self, now: Duration) -> Option<(Socket, u16)> {
        self.orphans.pop_front().or_else(|| self.listeners.accept(now))
    }

    fn next_node(&self, peers: &BTreeMap<u16, Peer>) -> Option<u16> {
        let available = peers.iter().filter(|(_, peer)| peer.is_available());
        available.map(|(node, _)| *node).min_by_key(|node| *node <= self.last_node)
    }

    /// The ports stay open while there is no node, so that no other program takes them.
    fn reset_clients(&mut self, now: Duration) {
        for (client, _) in std::iter::from_fn(|| self.next_client(now)).take(RESETS_MAX) {
            // It is closed in any case.
            let _ = client.set_linger(Some(Duration::ZERO));
        }
    }
}

fn are_all_down(peers: &BTreeMap<u16, Peer>) -> bool {
    !peers.values().any(Peer::is_up)
}
