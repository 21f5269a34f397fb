//! `wasi:sockets`. A socket that listens gets the container's listener, whatever its address. Each name
//! resolves to a made-up address, and connecting to that reaches the service or the outside host with the
//! name. There is no UDP.

use alloc::rc::Rc;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::cell::{Cell, RefCell};
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::Global;
use crate::abi::{Slice, exports, lower_as};
use crate::channel::{Channel, LARGE_BYTES};
use crate::handles::{Own, own};
use crate::stream::{Input, Output, input, output, pollable};
use crate::system::{self, Errno, LISTENER, NONBLOCK, SECOND};
use crate::wait::Wait;

/// The cases of `error-code` that occur.
#[derive(Clone, Copy)]
enum Error {
    NotSupported = 2,
    InvalidArgument = 3,
    NotInProgress = 7,
    WouldBlock = 8,
    InvalidState = 9,
    NewSocketLimit = 10,
    AddressInUse = 12,
    RemoteUnreachable = 13,
    ConnectionRefused = 14,
    NameUnresolvable = 18,
}

type Result<T, E = Error> = core::result::Result<T, E>;

impl From<Errno> for Error {
    fn from(errno: Errno) -> Error {
        match errno {
            Errno::AGAIN => Error::WouldBlock,
            Errno::MFILE | Errno::NOBUFS => Error::NewSocketLimit,
            _ => Error::RemoteUnreachable,
        }
    }
}

lower_as!(Error => u8, |it| it as u8);
lower_as!(IpAddr => Result<[u8; 4], [u16; 8]>, |it| match it {
    IpAddr::V4(ip) => Ok(ip.octets()),
    IpAddr::V6(ip) => Err(ip.segments()),
});
lower_as!(SocketAddr => Result<(u16, [u8; 4]), (u16, u32, [u16; 8], u32)>, |it| match it.ip() {
    IpAddr::V4(ip) => Ok((it.port(), ip.octets())),
    IpAddr::V6(ip) => Err((it.port(), 0, ip.segments(), 0)),
});

/// The address of the first name, in a range that is never routed (RFC 2544).
const FIRST_ADDRESS: u32 = Ipv4Addr::new(198, 18, 0, 1).to_bits();
const NAMES_MAX: usize = 1_024;
const NAME_MAX_BYTES: usize = 254;
/// For an end of a connection that has not chosen one.
const SOME_PORT: u16 = 49_152;

static NAMES: Global<Vec<Vec<u8>>> = Global::new(Vec::new());

fn require(condition: bool, error: Error) -> Result<()> {
    if condition { Ok(()) } else { Err(error) }
}

fn resolve(name: Vec<u8>) -> Result<IpAddr> {
    let literal = if name == b"localhost" { Ok("127.0.0.1") } else { str::from_utf8(&name) };
    if let Ok(Ok(address)) = literal.map(str::parse) {
        return Ok(address);
    }
    let is_valid = name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(byte));
    require(is_valid && (1..=NAME_MAX_BYTES).contains(&name.len()), Error::InvalidArgument)?;
    let mut names = NAMES.get();
    let index = names.iter().position(|it| *it == name).unwrap_or(names.len());
    require(index < NAMES_MAX, Error::NameUnresolvable)?;
    if index == names.len() {
        names.push(name);
    }
    Ok(Ipv4Addr::from_bits(FIRST_ADDRESS + index as u32).into())
}

/// An `ip-socket-address`. For IPv6, the first word is the flow.
fn socket_address(is_v6: bool, port: u16, words: [u16; 9]) -> SocketAddr {
    let [a, b, c, d, ..] = words.map(|word| word as u8);
    let [_, segments @ ..] = words;
    SocketAddr::new(if is_v6 { segments.into() } else { [a, b, c, d].into() }, port)
}

#[derive(Clone)]
enum State {
    Unbound,
    Binding,
    Bound,
    StartingToListen,
    Listening(u32),
    Connecting(Rc<Channel>, SocketAddr),
    Connected(Rc<Channel>, SocketAddr),
    Closed,
}

/// The options of a socket, which are remembered but have no effect.
#[derive(Clone)]
struct Options {
    keeps_alive: Cell<bool>,
    idle_time: Cell<u64>,
    interval: Cell<u64>,
    count: Cell<u32>,
    hop_limit: Cell<u8>,
    receive_bytes: Cell<u64>,
    send_bytes: Cell<u64>,
}

fn set<T: Default + PartialEq>(option: &Cell<T>, value: T) -> Result<()> {
    require(value != T::default(), Error::InvalidArgument).map(|()| option.set(value))
}

#[derive(Clone)]
struct Socket {
    state: RefCell<State>,
    local: Cell<SocketAddr>,
    options: Options,
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let State::Listening(fd) = self.state() {
            *LISTENER.get() = Some(fd);
        }
    }
}

fn loopback(is_v6: bool) -> SocketAddr {
    let ip = if is_v6 { Ipv6Addr::LOCALHOST.into() } else { Ipv4Addr::LOCALHOST.into() };
    SocketAddr::new(ip, SOME_PORT)
}

impl Socket {
    fn new(is_v6: bool) -> Socket {
        let options = Options {
            keeps_alive: false.into(),
            idle_time: (7_200 * SECOND).into(),
            interval: (75 * SECOND).into(),
            count: 9.into(),
            hop_limit: 64.into(),
            receive_bytes: (LARGE_BYTES as u64).into(),
            send_bytes: (LARGE_BYTES as u64).into(),
        };
        Socket { state: State::Unbound.into(), local: loopback(is_v6).into(), options }
    }

    fn state(&self) -> State {
        self.state.borrow().clone()
    }

    fn enter(&self, state: State) -> Result<()> {
        self.state.replace(state);
        Ok(())
    }

    fn is_v6(&self) -> bool {
        self.local.get().is_ipv6()
    }

    fn bind(&self, mut address: SocketAddr) -> Result<()> {
        require(matches!(self.state(), State::Unbound), Error::InvalidState)?;
        require(address.is_ipv6() == self.is_v6(), Error::InvalidArgument)?;
        if address.port() == 0 {
            address.set_port(SOME_PORT);
        }
        self.local.set(address);
        self.enter(State::Binding)
    }

    fn connect(&self, address: SocketAddr) -> Result<()> {
        require(matches!(self.state(), State::Unbound | State::Bound), Error::InvalidState)?;
        require(address.is_ipv6() == self.is_v6(), Error::InvalidArgument)?;
        self.enter(State::Closed)?;
        let IpAddr::V4(ip) = address.ip() else { return Err(Error::RemoteUnreachable) };
        let names = NAMES.get();
        let index = ip.to_bits().wrapping_sub(FIRST_ADDRESS);
        let literal = ip.to_string().into_bytes();
        let name = names.get(index as usize).unwrap_or(&literal);
        require(!ip.is_unspecified() && !ip.is_loopback(), Error::RemoteUnreachable)?;
        self.enter(State::Connecting(Channel::connect("", name, address.port())?, address))
    }

    fn finish_connecting(&self) -> Result<(Own<Input>, Own<Output>)> {
        let State::Connecting(channel, peer) = self.state() else {
            return Err(Error::NotInProgress);
        };
        if self.poll(&mut Wait::default()).ok_or(Error::WouldBlock)? {
            return self.enter(State::Closed).and(Err(Error::ConnectionRefused));
        }
        self.enter(State::Connected(channel.clone(), peer))?;
        Ok((input(channel.clone()), output(channel)))
    }

    fn accept(&self) -> Result<(Own<Socket>, Own<Input>, Own<Output>)> {
        let State::Listening(fd) = self.state() else { return Err(Error::InvalidState) };
        let channel = Channel::new(system::sock_accept(fd, NONBLOCK)?);
        let accepted = self.clone();
        accepted.enter(State::Connected(channel.clone(), loopback(self.is_v6())))?;
        Ok((own(accepted), input(channel.clone()), output(channel)))
    }

    /// Whether what it waits for has failed, or `None` while it waits.
    fn poll(&self, wait: &mut Wait) -> Option<bool> {
        let (fd, subscribe): (u32, fn(&mut Wait, u32)) = match self.state() {
            State::Listening(fd) => (fd, Wait::readable),
            State::Connecting(channel, _) => (channel.fd, Wait::writable),
            _ => return Some(false),
        };
        let mut probe = Wait::default();
        subscribe(wait, fd);
        subscribe(&mut probe, fd);
        probe.until(0);
        probe.sleep().of(fd)
    }

    fn shut_down(&self, receiving: bool, sending: bool) -> Result<()> {
        let State::Connected(channel, _) = self.state() else { return Err(Error::InvalidState) };
        if receiving {
            channel.close_input();
        }
        if sending {
            channel.close_output();
        }
        Ok(())
    }
}

fn ok<T>(value: T) -> Result<T> {
    Ok(value)
}

exports! { "wasi:sockets/instance-network": "instance-network"() -> u32 { own(()) } }

exports! { "wasi:sockets/ip-name-lookup":
    "resolve-addresses"(_network: u32, name[n]: Slice) -> memory {
        resolve(name.bytes()).map(|address| own(Cell::new(Some(address))))
    }
    "[method]resolve-address-stream.resolve-next-address"(this: Rc<Cell<Option<IpAddr>>>) -> memory {
        ok(this.take())
    }
    "[method]resolve-address-stream.subscribe"(_this: u32) -> u32 { pollable(|_| true) }
}

exports! { "wasi:sockets/udp-create-socket":
    "create-udp-socket"(_is_v6: bool) -> memory { Err::<Own<()>, _>(Error::NotSupported) }
}

exports! { "wasi:sockets/tcp-create-socket":
    "create-tcp-socket"(is_v6: bool) -> memory { ok(own(Socket::new(is_v6))) }
}

exports! { "wasi:sockets/tcp":
    "[method]tcp-socket.start-bind"(
        this: Rc<Socket>, _network: u32, is_v6: bool, port: u16,
        a: u16, b: u16, c: u16, d: u16, e: u16, f: u16, g: u16, h: u16, i: u16, _scope: u32
    ) -> memory {
        this.bind(socket_address(is_v6, port, [a, b, c, d, e, f, g, h, i]))
    }
    "[method]tcp-socket.finish-bind"(this: Rc<Socket>) -> memory {
        require(matches!(this.state(), State::Binding), Error::NotInProgress)?;
        this.enter(State::Bound)
    }
    "[method]tcp-socket.start-connect"(
        this: Rc<Socket>, _network: u32, is_v6: bool, port: u16,
        a: u16, b: u16, c: u16, d: u16, e: u16, f: u16, g: u16, h: u16, i: u16, _scope: u32
    ) -> memory {
        this.connect(socket_address(is_v6, port, [a, b, c, d, e, f, g, h, i]))
    }
    "[method]tcp-socket.finish-connect"(this: Rc<Socket>) -> memory { this.finish_connecting() }
    "[method]tcp-socket.start-listen"(this: Rc<Socket>) -> memory {
        require(matches!(this.state(), State::Bound), Error::InvalidState)?;
        this.enter(State::StartingToListen)
    }
    "[method]tcp-socket.finish-listen"(this: Rc<Socket>) -> memory {
        require(matches!(this.state(), State::StartingToListen), Error::NotInProgress)?;
        this.enter(State::Closed)?;
        this.enter(State::Listening(LISTENER.get().take().ok_or(Error::AddressInUse)?))
    }
    "[method]tcp-socket.accept"(this: Rc<Socket>) -> memory { this.accept() }
    "[method]tcp-socket.subscribe"(this: Rc<Socket>) -> u32 { pollable(move |it| this.poll(it).is_some()) }
    "[method]tcp-socket.shutdown"(this: Rc<Socket>, how: u32) -> memory { this.shut_down(how != 1, how != 0) }

    "[method]tcp-socket.local-address"(this: Rc<Socket>) -> memory {
        let is_bound = !matches!(this.state(), State::Unbound | State::Binding | State::Closed);
        require(is_bound, Error::InvalidState).map(|()| this.local.get())
    }
    "[method]tcp-socket.remote-address"(this: Rc<Socket>) -> memory {
        if let State::Connected(_, peer) = this.state() { Ok(peer) } else { Err(Error::InvalidState) }
    }
    "[method]tcp-socket.is-listening"(this: Rc<Socket>) -> u32 { matches!(this.state(), State::Listening(_)) }
    "[method]tcp-socket.address-family"(this: Rc<Socket>) -> u32 { this.is_v6() }

    "[method]tcp-socket.set-listen-backlog-size"(_this: Rc<Socket>, value: u64) -> memory {
        require(value > 0, Error::InvalidArgument)
    }
    "[method]tcp-socket.set-keep-alive-enabled"(this: Rc<Socket>, value: bool) -> memory {
        this.options.keeps_alive.set(value);
        ok(())
    }
    "[method]tcp-socket.set-keep-alive-idle-time"(this: Rc<Socket>, value: u64) -> memory {
        set(&this.options.idle_time, value)
    }
    "[method]tcp-socket.set-keep-alive-interval"(this: Rc<Socket>, value: u64) -> memory {
        set(&this.options.interval, value)
    }
    "[method]tcp-socket.set-keep-alive-count"(this: Rc<Socket>, value: u32) -> memory {
        set(&this.options.count, value)
    }
    "[method]tcp-socket.set-hop-limit"(this: Rc<Socket>, value: u8) -> memory {
        set(&this.options.hop_limit, value)
    }
    "[method]tcp-socket.set-receive-buffer-size"(this: Rc<Socket>, value: u64) -> memory {
        set(&this.options.receive_bytes, value)
    }
    "[method]tcp-socket.set-send-buffer-size"(this: Rc<Socket>, value: u64) -> memory {
        set(&this.options.send_bytes, value)
    }
    "[method]tcp-socket.keep-alive-enabled"(it: Rc<Socket>) -> memory { ok(it.options.keeps_alive.get()) }
    "[method]tcp-socket.keep-alive-idle-time"(it: Rc<Socket>) -> memory { ok(it.options.idle_time.get()) }
    "[method]tcp-socket.keep-alive-interval"(it: Rc<Socket>) -> memory { ok(it.options.interval.get()) }
    "[method]tcp-socket.keep-alive-count"(it: Rc<Socket>) -> memory { ok(it.options.count.get()) }
    "[method]tcp-socket.hop-limit"(it: Rc<Socket>) -> memory { ok(it.options.hop_limit.get()) }
    "[method]tcp-socket.receive-buffer-size"(it: Rc<Socket>) -> memory { ok(it.options.receive_bytes.get()) }
    "[method]tcp-socket.send-buffer-size"(it: Rc<Socket>) -> memory { ok(it.options.send_bytes.get()) }
}
