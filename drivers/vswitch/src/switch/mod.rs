//! The event loop: ports, control socket, delayed frames and timers.

mod forward;
mod polling;
mod ports;

use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use vmm_sys_util::epoll::{ControlOperation, Epoll, EpollEvent, EventSet};

use crate::PORTS_MAX;
use crate::capture::Capture;
use crate::clock::Clock;
use crate::control::ControlSocket;
use crate::fabric::{AddressTable, DelayQueue, Faults, MacAddress, PortId};
use crate::frame::Completer;
use crate::port::{Port, PortKind, Watch};
use polling::nap_after;
use ports::Ports;

/// In the 64 bits of an `epoll` event the lowest 48 belong to a port. These mark the other sources.
const CONTROL: u64 = 1 << 48;
const SIGNAL: u64 = 2 << 48;
const OWNER: u64 = 0xffff << 48;

/// How many events are read at once.
const EVENTS: usize = 64;
/// While ports are polled, sockets and notifications are checked once in this many iterations.
const ITERATIONS_BETWEEN_EVENTS: u32 = 32;

/// The configuration of a switch.
#[derive(Clone, Debug)]
pub struct Config {
    /// The control socket.
    pub control: PathBuf,
    /// The ports it starts with.
    pub ports: Vec<PortConfig>,
    /// The seed of all random decisions.
    pub seed: u64,
    /// A descriptor that becomes readable when the switch should stop, such as a `signalfd`.
    pub stop: Option<std::os::fd::RawFd>,
}

/// The configuration of a port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PortConfig {
    /// Its name.
    pub name: String,
    /// How it is connected.
    pub kind: PortKind,
    /// The socket on which it listens.
    pub path: PathBuf,
    /// The only address that may send from this port, and from no other, if it is pinned.
    pub station: Option<MacAddress>,
}

/// A switch.
#[derive(Debug)]
pub struct Switch {
    epoll: Arc<Epoll>,
    ports: Ports,
    addresses: AddressTable,
    faults: Faults,
    delayed: DelayQueue,
    completer: Completer,
    /// Ports that are polled in every iteration.
    active: Vec<PortId>,
    /// Ports whose machines may need a notification at the end of this iteration.
    touched: Vec<PortId>,
    /// When idle ports are next checked for missed notifications.
    recheck_at: Option<Duration>,
    /// How many frames arrived in this iteration.
    frames: usize,
    /// How many threads can run in parallel.
    processors: usize,
    /// When frames last arrived, the switch and the machines involved needed more processors than that.
    is_overcommitted: bool,
    control: ControlSocket,
    /// How often it has called `epoll_wait`, and how often it has slept to let frames accumulate.
    waits: u64,
    naps: u64,
    clock: Clock,
    /// The time at which this iteration began.
    now: Duration,
    is_stopping: bool,
}

impl Switch {
    /// Opens the ports and the control socket.
    ///
    /// # Errors
    /// If one cannot be opened, or another switch listens on the control socket.
    pub fn new(config: &Config) -> anyhow::Result<Switch> {
        let epoll = Arc::new(Epoll::new()?);
        let control = ControlSocket::open(&config.control)?;
        epoll.ctl(
            ControlOperation::Add,
            control.as_raw_fd(),
            EpollEvent::new(EventSet::IN, CONTROL),
        )?;
        if let Some(stop) = config.stop {
            epoll.ctl(ControlOperation::Add, stop, EpollEvent::new(EventSet::IN, SIGNAL))?;
        }
        let mut switch = Switch {
            epoll,
            ports: Ports::default(),
            addresses: AddressTable::default(),
            faults: Faults::new(config.seed),
            delayed: DelayQueue::default(),
            completer: Completer::default(),
            active: Vec::new(),
            touched: Vec::new(),
            recheck_at: None,
            frames: 0,
            processors: std::thread::available_parallelism()?.get(),
            is_overcommitted: false,
            control,
            waits: 0,
            naps: 0,
            clock: Clock::start(),
            now: Duration::ZERO,
            is_stopping: false,
        };
        for port in &config.ports {
            switch.add_port(port)?;
        }
        Ok(switch)
    }

    /// Runs until it is told to stop.
    ///
    /// # Errors
    /// If `epoll` fails.
    pub fn run(&mut self) -> io::Result<()> {
        let mut iterations = 0_u32;
        while !self.is_stopping {
            iterations = iterations.wrapping_add(1);
            if self.active.is_empty() || iterations.is_multiple_of(ITERATIONS_BETWEEN_EVENTS) {
                self.take_events()?;
            }
            self.now = self.clock.now();
            self.recheck_idle_ports();
            self.switch_bursts();
            self.announce_losses();
            self.release_delayed();
            let frames = std::mem::take(&mut self.frames);
            self.update_overcommitment(frames);
            self.poll_for_replies(frames);
            self.flush();
            if self.should_nap(frames) {
                self.naps += 1;
                std::thread::sleep(nap_after(self.clock.now() - self.now));
            }
        }
        self.finish_captures();
        Ok(())
    }

    fn finish_captures(&mut self) {
        let mut captures: Vec<_> =
            self.ports.ids().filter_map(|id| self.ports.get_mut(id)?.capture.take()).collect();
        // All stop first, so that their timeouts run at the same time.
        captures.iter_mut().for_each(Capture::stop);
        captures.into_iter().for_each(|capture| drop(capture.finish()));
    }

    /// Handles events, and waits for them if there is nothing else to do.
    fn take_events(&mut self) -> io::Result<()> {
        let mut events = [EpollEvent::default(); EVENTS];
        let timeout = self.timeout();
        self.waits += 1;
        let count = match self.epoll.wait(timeout, &mut events) {
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => 0,
            Err(error) => return Err(error),
        };
        self.now = self.clock.now();
        events[..count].iter().for_each(|event| self.handle(event));
        Ok(())
    }

    /// How long to wait for events, in milliseconds: forever, unless ports are polled or rechecked or frames
    /// are delayed.
    fn timeout(&self) -> i32 {
        if !self.active.is_empty() {
            return 0;
        }
        let next = self.delayed.next_at().into_iter().chain(self.recheck_at).min();
        let Some(at) = next else { return -1 };
        let wait = at.saturating_sub(self.clock.now());
        // Rounded up, so that the last fraction of a millisecond is not spent in a busy loop.
        i32::try_from(wait.as_micros().div_ceil(1_000)).unwrap_or(i32::MAX)
    }

    fn handle(&mut self, event: &EpollEvent) {
        let data = event.data();
        match data & OWNER {
            CONTROL => self.control.take_jobs().into_iter().for_each(|job| job(self)),
            SIGNAL => self.is_stopping = true,
            _ => {
                let (id, source) = Watch::decode(data);
                let Some(port) = self.ports.get_mut(id) else { return };
                if port.handle(source, event.event_set()) {
                    self.activate(id);
                }
                self.touch(id);
            }
        }
    }

    /// Adds a port.
    ///
    /// # Errors
    /// If the name is taken, there are too many ports, the address is pinned elsewhere, or the socket cannot
    /// be created.
    pub fn add_port(&mut self, config: &PortConfig) -> anyhow::Result<()> {
        let PortConfig { name, kind, path, station } = config;
        let is_name = !name.is_empty()
            && name.len() <= 64
            && name.chars().all(|character| character.is_ascii_graphic());
        anyhow::ensure!(is_name, "invalid port name: use 1 to 64 printable ASCII characters");
        anyhow::ensure!(self.find(name).is_err(), "port '{name}' already exists");
        anyhow::ensure!(self.ports.len() < PORTS_MAX, "a switch has at most {PORTS_MAX} ports");
        let id = self.ports.next_id();
        let watch = Watch::new(self.epoll.clone(), id);
        let mut port = Port::open(name, *kind, path, watch)
            .map_err(|error| anyhow::anyhow!("port '{name}' at {}: {error}", path.display()))?;
        if let Some(station) = *station {
            self.addresses.pin(id, station, self.now)?;
            port.station = Some(station);
        }
        self.ports.add(port);
        Ok(())
    }

    /// Connects a port to a machine that listens on `path`, unless it has a machine already.
    ///
    /// # Errors
    /// If there is no such port, or nobody listens there.
    pub fn connect(&mut self, name: &str, path: &Path) -> anyhow::Result<()> {
        let id = self.find(name)?;
        let connected = self.ports.get_mut(id).expect("it was found").connect(path);
        connected.map_err(|error| anyhow::anyhow!("cannot connect to {}: {error}", path.display()))
    }

    /// Whether partitions do not apply to the port of that name.
    pub fn is_exempt(&self, name: &str) -> bool {
        self.find(name).is_ok_and(|id| self.faults.is_exempt(id))
    }

    /// Removes the pinned address of a port: its machine may use any address, and other ports this one.
    ///
    /// # Errors
    /// If there is none of that name.
    pub fn unpin(&mut self, name: &str) -> anyhow::Result<()> {
        let id = self.find(name)?;
        self.addresses.unpin(id);
        self.ports.get_mut(id).expect("it was found").station = None;
        Ok(())
    }

    /// Removes a port and disconnects its machine.
    ///
    /// # Errors
    /// If there is none of that name.
    pub fn remove_port(&mut self, name: &str) -> anyhow::Result<()> {
        let id = self.find(name)?;
        self.announce_loss(id);
        self.addresses.forget(id);
        self.ports.take(id);
        self.faults.forget(id);
        Ok(())
    }

    /// The port of that name.
    ///
    /// # Errors
    /// If there is none.
    pub fn find(&self, name: &str) -> anyhow::Result<PortId> {
        let found = self.ports.iter().find(|(_, port)| port.name == name);
        found.map(|(id, _)| id).ok_or_else(|| anyhow::anyhow!("no such port: '{name}'"))
    }

    /// Gives a port another capture or none, and returns the one that it had.
    ///
    /// # Errors
    /// If there is no such port.
    pub fn replace_capture(
        &mut self,
        name: &str,
        new: Option<Capture>,
    ) -> anyhow::Result<Option<Capture>> {
        let id = self.find(name)?;
        Ok(std::mem::replace(&mut self.ports.get_mut(id).expect("it was found").capture, new))
    }

    /// All ports.
    pub fn ports(&self) -> impl Iterator<Item = &Port> {
        self.ports.iter().map(|(_, port)| port)
    }

    /// How often it has called `epoll_wait`, and how often it has slept to let frames accumulate: the system
    /// calls of the loop that are not counted for any port.
    pub fn rests(&self) -> (u64, u64) {
        (self.waits, self.naps)
    }

    /// All learnt addresses, each with its port and the time since its last frame.
    pub fn addresses(&self) -> impl Iterator<Item = (String, &str, Duration)> {
        let now = self.now;
        self.addresses.iter().filter_map(move |(address, port, heard)| {
            let port = self.ports.get(port)?;
            Some((address.to_string(), port.name.as_str(), now.saturating_sub(heard)))
        })
    }

    /// The faults that are injected.
    pub fn faults_mut(&mut self) -> &mut Faults {
        &mut self.faults
    }

    /// Ends [`Switch::run`].
    pub fn stop(&mut self) {
        self.is_stopping = true;
    }
}
