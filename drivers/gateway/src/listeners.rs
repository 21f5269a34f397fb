//! The ports of the host that lead to one node.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::poller::{Poller, Token};
use crate::uplink::unless_blocked;
use crate::{Forward, Log};

/// Linux reduces this to `net.core.somaxconn`.
const BACKLOG: i32 = 65_535;
/// The wait after a failure: a port is in use, or the process is out of descriptors.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// Failures are logged at most this often.
const LOG_EVERY: Duration = Duration::from_secs(60);

pub(crate) struct Listeners {
    node: u16,
    unbound: Vec<Forward>,
    /// They take turns, so that a crowd at one port does not hold up the others.
    bound: VecDeque<(Forward, Socket)>,
    /// Clients may be waiting.
    pub(crate) is_readable: bool,
    /// When to call [`Listeners::open`] again.
    pub(crate) retry_at: Option<Duration>,
    log: Log,
    log_at: Duration,
}

impl Listeners {
    /// The ports stay closed until [`Listeners::open`].
    pub(crate) fn new(node: u16, unbound: Vec<Forward>, log: Log) -> Listeners {
        let (bound, log_at) = (VecDeque::new(), Duration::ZERO);
        Listeners { node, unbound, bound, is_readable: false, retry_at: None, log, log_at }
    }

    /// Listens on the ports that are still closed.
    pub(crate) fn open(&mut self, poller: &Poller, now: Duration) {
        (self.retry_at, self.is_readable) = (None, true);
        for forward in std::mem::take(&mut self.unbound) {
            match self.listen(forward.host_port, poller) {
                Ok(socket) => self.bound.push_back((forward, socket)),
                Err(error) => {
                    self.unbound.push(forward);
                    self.note_failure(forward, &error, now);
                }
            }
        }
    }

    fn listen(&self, port: u16, poller: &Poller) -> io::Result<Socket> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())?;
        socket.listen(BACKLOG)?;
        poller.add(&socket, Token::Listeners(self.node))?;
        Ok(socket)
    }

    /// The next client, and the port of the node that it wants.
    pub(crate) fn accept(&mut self, now: Duration) -> Option<(Socket, u16)> {
        for _ in 0..self.bound.len() {
            self.bound.rotate_left(1);
            let (forward, listener) = &self.bound[0];
            match unless_blocked(listener.accept()) {
                Ok(Some((client, _))) => return Some((client, forward.node_port)),
                Ok(None) => {}
                Err(error) => self.note_failure(*forward, &error, now),
            }
        }
        self.is_readable = false;
        None
    }

    fn note_failure(&mut self, forward: Forward, error: &io::Error, now: Duration) {
        self.retry_at = Some(now + RETRY_AFTER);
        self.complain(format_args!("port {}: {error}; retrying", forward.host_port), now);
    }

    /// Logs a failure, unless another one was logged recently.
    pub(crate) fn complain(&mut self, text: std::fmt::Arguments<'_>, now: Duration) {
        if self.log_at <= now {
            self.log_at = now + LOG_EVERY;
            (self.log)(&format!("node {}: {text}", self.node));
        }
    }
}
