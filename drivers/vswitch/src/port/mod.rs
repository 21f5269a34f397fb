//! A port: where a machine plugs in, by one of two ways, again and again.

mod backlog;
mod memory;
mod pair;
mod queue;
mod spread;
mod stream;
mod vhost_user;

use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use socket2::{Domain, SockAddr, Socket, Type};
use vmm_sys_util::epoll::{ControlOperation, Epoll, EpollEvent, EventSet};

use crate::capture::Capture;
use crate::fabric::{MacAddress, PortId};
use crate::frame::Packet;
use crate::statistics::Statistics;
use stream::Stream;
use vhost_user::Session;

const MEMORY_LOST: &str = "its memory was truncated";

/// How machines connect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PortKind {
    /// vhost-user: shared memory.
    VhostUser,
    /// A Unix socket.
    Stream,
}

impl PortKind {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            PortKind::VhostUser => "vhost-user",
            PortKind::Stream => "stream",
        }
    }
}

/// What has happened at a port, as the loop's `epoll` tells it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source {
    /// A machine is connecting.
    Listener,
    /// The machine's socket is readable.
    Session,
    /// A notification of the machine: it has processed its receive ring, or filled its transmit ring.
    Kick(u8),
}

/// Where `epoll` reports events of one port.
#[derive(Clone, Debug)]
pub struct Watch {
    epoll: Arc<Epoll>,
    port: PortId,
}

impl Watch {
    const LISTENER: u64 = 0;
    const SESSION: u64 = 1;
    const KICK: u64 = 2;

    /// The events of this port.
    pub fn new(epoll: Arc<Epoll>, port: PortId) -> Watch {
        Watch { epoll, port }
    }

    /// The port and source of an event.
    pub fn decode(data: u64) -> (PortId, Source) {
        let port = PortId(u32::try_from(data >> 16 & 0xffff_ffff).expect("32 bits"));
        let source = match data & 0xff {
            Watch::LISTENER => Source::Listener,
            Watch::SESSION => Source::Session,
            kick => Source::Kick(u8::try_from(kick - Watch::KICK).expect("8 bits")),
        };
        (port, source)
    }

    fn encode(&self, source: Source) -> u64 {
        let source = match source {
            Source::Listener => Watch::LISTENER,
            Source::Session => Watch::SESSION,
            Source::Kick(queue) => Watch::KICK + u64::from(queue),
        };
        u64::from(self.port.0) << 16 | source
    }

    fn add(&self, fd: RawFd, source: Source) -> io::Result<()> {
        self.control(ControlOperation::Add, fd, source, EventSet::IN)
    }

    /// Starts or stops waiting until the socket is writable.
    fn set_writable(&self, fd: RawFd, source: Source, is_wanted: bool) -> io::Result<()> {
        let events = if is_wanted { EventSet::IN | EventSet::OUT } else { EventSet::IN };
        self.control(ControlOperation::Modify, fd, source, events)
    }

    fn remove(&self, fd: RawFd) {
        // It may be gone already: the kernel removes closed descriptors.
        let _ = self.epoll.ctl(ControlOperation::Delete, fd, EpollEvent::default());
    }

    fn control(
        &self,
        operation: ControlOperation,
        fd: RawFd,
        source: Source,
        events: EventSet,
    ) -> io::Result<()> {
        self.epoll.ctl(operation, fd, EpollEvent::new(events, self.encode(source)))
    }
}

#[derive(Debug)]
enum Plug {
    VhostUser(Session),
    Stream(Stream),
}

/// A port.
#[derive(Debug)]
pub struct Port {
    /// Its name.
    pub name: String,
    /// How frames get in and out.
    pub kind: PortKind,
    /// Its pinned address.
    pub station: Option<MacAddress>,
    /// Its counters.
    pub statistics: Statistics,
    /// Its capture, which stays here for its report if it ends by itself.
    pub capture: Option<Capture>,
    /// Why the last machine was disconnected, if it violated the protocol.
    pub last_fault: Option<String>,
    path: PathBuf,
    listener: UnixListener,
    watch: Watch,
    plug: Option<Plug>,
    /// A machine has disconnected, and this was not yet reported.
    is_lost: bool,
}

impl Port {
    /// Listens on `path`. A stale socket is removed.
    ///
    /// # Errors
    /// If the socket cannot be created, or another kind of file exists there.
    pub fn open(name: &str, kind: PortKind, path: &Path, watch: Watch) -> io::Result<Port> {
        let listener = listen(path)?;
        watch.add(listener.as_raw_fd(), Source::Listener)?;
        Ok(Port {
            name: name.into(),
            kind,
            station: None,
            statistics: Statistics::default(),
            capture: None,
            last_fault: None,
            path: path.into(),
            listener,
            watch,
            plug: None,
            is_lost: false,
        })
    }

    /// Whether a machine has disconnected since the last call.
    pub fn take_loss(&mut self) -> bool {
        std::mem::take(&mut self.is_lost)
    }

    /// Whether a machine is connected.
    pub fn is_plugged(&self) -> bool {
        self.plug.is_some()
    }

    /// Handles an event. Returns true if there may be frames.
    pub fn handle(&mut self, source: Source, events: EventSet) -> bool {
        let result = match (source, &mut self.plug) {
            (Source::Listener, _) => self.accept(),
            (Source::Session, Some(Plug::VhostUser(session))) => session.handle_request(),
            (Source::Session, Some(Plug::Stream(stream))) => {
                stream.handle(events, &mut self.statistics)
            }
            (Source::Kick(queue), Some(Plug::VhostUser(session))) => {
                self.statistics.kicks += 1;
                session.handle_kick(queue);
                Ok(true)
            }
            // The machine disconnected after the event was reported.
            (Source::Session | Source::Kick(_), _) => Ok(false),
        };
        self.settle(result)
    }

    /// Disconnects a machine that violated the protocol.
    fn settle(&mut self, result: Result<bool, Unplug>) -> bool {
        match result {
            Ok(may_have_frames) => may_have_frames,
            Err(Unplug::Left) => {
                self.unplug();
                false
            }
            Err(Unplug::Fault(reason)) => {
                // Lost memory reads as zeros, so the reported error is only a consequence.
                let reason = if self.has_lost_memory() { MEMORY_LOST.into() } else { reason };
                log::warn!("port {}: disconnected: {reason}", self.name);
                self.statistics.faults += 1;
                self.last_fault = Some(reason);
                self.unplug();
                false
            }
        }
    }

    fn has_lost_memory(&self) -> bool {
        matches!(&self.plug, Some(Plug::VhostUser(session)) if session.has_lost_memory())
    }

    fn check_memory(&self) -> Result<bool, Unplug> {
        if self.has_lost_memory() { Err(Unplug::Fault(MEMORY_LOST.into())) } else { Ok(false) }
    }

    fn unplug(&mut self) {
        self.is_lost = self.plug.take().is_some();
    }

    /// A new connection replaces the old one, whose machine may have died silently.
    fn accept(&mut self) -> Result<bool, Unplug> {
        let (socket, _) = match self.listener.accept() {
            Ok(accepted) => accepted,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(error) => {
                log::warn!("port {}: cannot accept a connection: {error}", self.name);
                return Ok(false);
            }
        };
        self.plug_in(socket)
    }

    /// Connects to a machine that listens on `path`, unless the port has a machine already.
    ///
    /// # Errors
    /// If nobody listens there, or the backlog is full: the switch does not wait.
    pub fn connect(&mut self, path: &Path) -> io::Result<()> {
        if !self.is_plugged() {
            let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
            socket.set_nonblocking(true)?;
            socket.connect(&SockAddr::unix(path)?)?;
            let result = self.plug_in(OwnedFd::from(socket).into());
            self.settle(result);
        }
        Ok(())
    }

    fn plug_in(&mut self, socket: UnixStream) -> Result<bool, Unplug> {
        self.statistics.connections += 1;
        self.plug = None;
        self.plug = Some(match self.kind {
            PortKind::VhostUser => Plug::VhostUser(Session::new(socket, self.watch.clone())?),
            PortKind::Stream => Plug::Stream(Stream::new(socket, self.watch.clone())?),
        });
        Ok(false)
    }

    /// Passes a burst of frames from the machine to `forward`. Returns true if there was any work, so that
    /// there may be more.
    pub fn receive(&mut self, mut forward: impl FnMut(&Packet<'_, '_>, &mut Statistics)) -> bool {
        let Port { plug, statistics, capture, .. } = self;
        let mut take = |packet: &Packet<'_, '_>, statistics: &mut Statistics| {
            statistics.frames_in += 1;
            statistics.bytes_in += packet.len() as u64;
            record(capture, packet);
            forward(packet, statistics);
        };
        let result = match plug {
            Some(Plug::VhostUser(session)) => session.receive(statistics, &mut take),
            Some(Plug::Stream(stream)) => stream.receive(statistics, &mut take),
            None => Ok(false),
        };
        self.settle(result)
    }

    /// Whether the machine accepts a packet with pending offloads.
    pub fn accepts(&self, packet: &Packet<'_, '_>) -> bool {
        packet.is_complete()
            || match &self.plug {
                Some(Plug::VhostUser(session)) => session.accepts(&packet.header),
                // The socket protocol cannot describe pending offloads.
                Some(Plug::Stream(_)) => false,
                None => true,
            }
    }

    /// Delivers an accepted frame, at the latest with [`Port::flush`]. Returns true if it waits for a receive
    /// buffer.
    pub fn send(&mut self, packet: &Packet<'_, '_>) -> bool {
        record(&mut self.capture, packet);
        let result = match &mut self.plug {
            Some(Plug::VhostUser(session)) => session.send(packet, &mut self.statistics),
            Some(Plug::Stream(stream)) => {
                stream.send(packet, &mut self.statistics);
                Ok(false)
            }
            None => {
                self.statistics.dropped.unplugged += 1;
                Ok(false)
            }
        };
        self.settle(result)
    }

    /// Enables notifications of the machine. Returns true if it already has frames.
    pub fn arm(&mut self) -> bool {
        let result = match &mut self.plug {
            Some(Plug::VhostUser(session)) => session.arm(),
            // `epoll` reports new data.
            Some(Plug::Stream(_)) | None => Ok(false),
        };
        self.settle(result)
    }

    /// Notifies the machine of all changes to its rings since the last call.
    pub fn flush(&mut self) {
        let result = match &mut self.plug {
            Some(Plug::VhostUser(session)) => {
                session.flush(&mut self.statistics);
                self.check_memory()
            }
            Some(Plug::Stream(stream)) => stream.flush(),
            None => Ok(false),
        };
        self.settle(result);
        if let Some(capture) = &mut self.capture {
            capture.flush();
        }
    }
}

fn record(capture: &mut Option<Capture>, packet: &Packet<'_, '_>) {
    if let Some(capture) = capture {
        capture.add(packet);
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        self.watch.remove(self.listener.as_raw_fd());
        // It may have been removed already.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Listens on a Unix socket; one that is left from before is removed, but nothing else.
///
/// # Errors
/// If that is not possible.
pub(crate) fn listen(path: &Path) -> io::Result<UnixListener> {
    use std::os::unix::fs::FileTypeExt;
    if std::fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket()) {
        std::fs::remove_file(path)?;
    }
    let listener = UnixListener::bind(path)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Why a machine is no longer plugged in.
#[derive(Debug)]
pub(crate) enum Unplug {
    /// It closed the connection.
    Left,
    /// It violated the protocol, for this reason.
    Fault(String),
}

impl From<io::Error> for Unplug {
    fn from(error: io::Error) -> Unplug {
        Unplug::Fault(error.to_string())
    }
}
