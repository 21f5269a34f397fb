//! Edge-triggered `epoll`. A descriptor is registered once, and leaves when it is closed.

use std::io;
use std::os::fd::AsRawFd;
use std::time::Duration;

use vmm_sys_util::epoll::{ControlOperation, Epoll, EpollEvent, EventSet};

use crate::frames::Ports;

/// How many events are read at once.
const EVENTS: usize = 256;

/// The source of an event. The numbers are those of nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Token {
    Commands,
    Uplink,
    Listeners(u16),
    Connection(u16, Ports),
    Exposed,
    Dns(u16),
}

impl Token {
    fn encode(self) -> u64 {
        let fields = match self {
            Token::Commands => [0, 0, 0, 0],
            Token::Uplink => [1, 0, 0, 0],
            Token::Listeners(node) => [2, node, 0, 0],
            Token::Connection(node, ports) => [3, node, ports.gateway, ports.node],
            Token::Exposed => [4, 0, 0, 0],
            Token::Dns(node) => [5, node, 0, 0],
        };
        fields.into_iter().fold(0, |data, field| data << 16 | u64::from(field))
    }

    fn decode(data: u64) -> Token {
        match [48, 32, 16, 0].map(|shift| (data >> shift) as u16) {
            [0, ..] => Token::Commands,
            [1, ..] => Token::Uplink,
            [2, node, ..] => Token::Listeners(node),
            [3, id, gateway, node] => Token::Connection(id, Ports { gateway, node }),
            [5, node, ..] => Token::Dns(node),
            _ => Token::Exposed,
        }
    }
}

pub(crate) struct Poller {
    epoll: Epoll,
    events: Vec<EpollEvent>,
}

impl Poller {
    pub(crate) fn new() -> io::Result<Poller> {
        Ok(Poller { epoll: Epoll::new()?, events: vec![EpollEvent::default(); EVENTS] })
    }

    pub(crate) fn add(&self, source: &impl AsRawFd, token: Token) -> io::Result<()> {
        let mut events = EventSet::IN | EventSet::EDGE_TRIGGERED;
        if matches!(token, Token::Connection(..)) {
            events |= EventSet::OUT | EventSet::READ_HANG_UP;
        }
        let event = EpollEvent::new(events, token.encode());
        self.epoll.ctl(ControlOperation::Add, source.as_raw_fd(), event)
    }

    /// Removes a descriptor that lives on in a duplicate.
    pub(crate) fn remove(&self, source: &impl AsRawFd) -> io::Result<()> {
        self.epoll.ctl(ControlOperation::Delete, source.as_raw_fd(), EpollEvent::default())
    }

    /// Waits for events, forever if there is no timeout.
    pub(crate) fn wait(
        &mut self,
        timeout: Option<Duration>,
    ) -> io::Result<impl Iterator<Item = (Token, EventSet)>> {
        // Rounded up, so that the last fraction of a millisecond is not spent in a busy loop.
        let ms =
            |wait: Duration| i32::try_from(wait.as_micros().div_ceil(1_000)).unwrap_or(i32::MAX);
        let count = match self.epoll.wait(timeout.map_or(-1, ms), &mut self.events) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => 0,
            result => result?,
        };
        let events = self.events[..count].iter();
        Ok(events.map(|event| (Token::decode(event.data()), event.event_set())))
    }
}
