//! A connection that never blocks. Output that does not fit is queued, and sent during any later wait.

use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::{Cell, RefCell};

use crate::memory::address;
use crate::stream::{Failure, Sink, Source, StreamError};
use crate::system::{self, Errno, NONBLOCK, SECOND};
use crate::wait::Wait;
use crate::{Global, keys, pool};

/// What each connection may buffer.
pub const SMALL_BYTES: usize = 4 * 1_024;
/// What a few may buffer, so that many slow clients cannot use up the program's memory.
pub const LARGE_BYTES: usize = 64 * 1_024;
const LARGE_BUFFERS_MAX: usize = 4;
/// The most that the guest reads or writes at once.
pub const STEP_BYTES: usize = 16 * 1_024;
/// How long a peer may take no output that the guest has left behind.
const LINGER: u64 = 30 * SECOND;
/// The flag of `sock_shutdown` that ends the output.
const SHUTDOWN_WRITE: u32 = 2;

/// The channels with queued output.
static SENDING: Global<Vec<Rc<Channel>>> = Global::new(Vec::new());
static LARGE_BUFFERS: Global<usize> = Global::new(0);

#[derive(Default)]
pub struct Channel {
    pub fd: u32,
    pub input: RefCell<Vec<u8>>,
    output: RefCell<Vec<u8>>,
    input_end: Cell<Option<system::Result<()>>>,
    /// Why no more output is accepted.
    output_end: Cell<Option<Errno>>,
    is_large: Cell<bool>,
    /// Whether the node has taken the descriptor back.
    is_parked: bool,
    /// When queued output has last moved.
    sent_at: Cell<u64>,
    /// The bytes that were sent and received.
    pub moved_bytes: Cell<u64>,
}

impl Channel {
    /// Takes over a non-blocking descriptor.
    pub fn new(fd: u32) -> Rc<Channel> {
        let mut channel = Channel::default();
        channel.fd = fd;
        Rc::new(channel)
    }

    /// Begins to connect to a service or an outside host; the node decides which one a name stands for.
    /// `scheme` is `http:`, `https:` or empty.
    pub fn connect(scheme: &str, host: &[u8], port: u16) -> system::Result<Rc<Channel>> {
        let host = host.strip_suffix(b".").unwrap_or(host).to_ascii_lowercase();
        let service = host.strip_suffix(b".mesh").or(host.strip_suffix(b".localhost"));
        let name = service.unwrap_or(&host);
        let port = if service.is_some() && scheme != "https:" {
            String::new()
        } else {
            format!(":{port}")
        };
        match Channel::open(&[b"net/", scheme.as_bytes(), name, port.as_bytes()].concat()) {
            // Release 0.3.0 knows only the bare names of services.
            Err(Errno::NOENT) if scheme != "https:" => Channel::open(&[b"net/", name].concat()),
            result => result,
        }
    }

    fn open(path: &[u8]) -> system::Result<Rc<Channel>> {
        let root = system::ROOT.get().ok_or(Errno::BADF)?;
        let rights = system::rights(true, true);
        let at = address(path.as_ptr());
        let length = path.len() as u32;
        system::path_open(root, 0, at, length, 0, rights, 0, NONBLOCK).map(Channel::new)
    }

    /// Adds to the input, and says whether there was any. `Err(None)` is its regular end.
    pub fn fill(&self, length: usize, wait: &mut Wait) -> Result<bool, Option<Errno>> {
        if let Some(end) = self.input_end.get() {
            return Err(end.err());
        }
        match system::read(self.fd, length, None) {
            Ok(bytes) if !bytes.is_empty() => {
                self.moved_bytes.update(|it| it + bytes.len() as u64);
                self.input.borrow_mut().extend_from_slice(&bytes);
                Ok(true)
            }
            Err(Errno::AGAIN) => {
                wait.readable(self.fd);
                Ok(false)
            }
            end => {
                let end = end.map(drop);
                self.input_end.set(Some(end));
                Err(end.err())
            }
        }
    }

    pub fn take_input(&self, length: usize) -> Vec<u8> {
        take_front(&mut self.input.borrow_mut(), length)
    }

    /// After an error, the bytes are dropped.
    pub fn send(self: &Rc<Self>, bytes: &[u8]) {
        keys::settle();
        if !self.is_open() || bytes.is_empty() {
            return;
        }
        let was_sending = self.is_sending();
        let rest = if was_sending { bytes } else { &bytes[self.transmit(bytes)..] };
        if !rest.is_empty() {
            self.output.borrow_mut().extend_from_slice(rest);
            self.enlarge();
            if !was_sending {
                self.sent_at.set(system::now());
                SENDING.get().push(self.clone());
            }
        }
    }

    /// Returns how many bytes are dealt with.
    fn transmit(&self, bytes: &[u8]) -> usize {
        match system::write(self.fd, bytes, None) {
            Ok(count) => {
                self.moved_bytes.update(|it| it + count as u64);
                count
            }
            Err(Errno::AGAIN) => 0,
            Err(errno) => {
                self.output_end.set(Some(errno));
                bytes.len()
            }
        }
    }

    fn flush(&self) {
        let mut output = self.output.take();
        let count = self.transmit(&output);
        if count > 0 {
            self.sent_at.set(system::now());
        }
        if count < output.len() {
            output.drain(..count);
            self.output.replace(output);
        } else {
            self.shrink();
            if !self.is_open() {
                self.close_output();
            }
        }
    }

    pub fn is_sending(&self) -> bool {
        !self.output.borrow().is_empty()
    }

    pub fn is_open(&self) -> bool {
        self.output_end.get().is_none()
    }

    /// What is queued is still sent.
    pub fn close_output(&self) {
        self.output_end.update(|it| it.or(Some(Errno::PIPE)));
        if !self.is_sending() {
            _ = system::sock_shutdown(self.fd, SHUTDOWN_WRITE);
        }
    }

    pub fn close_input(&self) {
        self.input_end.set(Some(Ok(())));
        self.input.take();
    }

    /// Gives an idle connection back to the node's pool, unless it has unread input or is still in use.
    /// After success, it may only be dropped.
    pub fn park(self: &mut Rc<Self>) -> bool {
        Rc::get_mut(self).is_some_and(|channel| {
            channel.is_parked = channel.input.get_mut().is_empty() && pool::park(channel.fd);
            channel.is_parked
        })
    }

    /// Gives up on a peer that is too slow.
    pub fn abort(&self) {
        self.input_end.set(Some(Err(Errno::TIMEDOUT)));
        self.output_end.set(Some(Errno::TIMEDOUT));
        self.output.take();
        self.close_output();
    }

    pub fn can_enlarge(&self) -> bool {
        self.is_large.get() || *LARGE_BUFFERS.get() < LARGE_BUFFERS_MAX
    }

    /// Asks for the right to a large buffer.
    pub fn enlarge(&self) -> bool {
        if self.can_enlarge() && !self.is_large.replace(true) {
            *LARGE_BUFFERS.get() += 1;
        }
        self.is_large.get()
    }

    pub fn shrink(&self) {
        *LARGE_BUFFERS.get() -= usize::from(self.is_large.take());
    }

    /// When to give up, if only the queue keeps it open.
    fn linger_deadline(self: &Rc<Self>) -> Option<u64> {
        (Rc::strong_count(self) == 1).then(|| self.sent_at.get() + LINGER)
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.shrink();
        if !self.is_parked {
            _ = system::fd_close(self.fd);
        }
    }
}

impl Source for Rc<Channel> {
    fn is_ready(&self, wait: &mut Wait) -> bool {
        !self.input.borrow().is_empty() || self.fill(STEP_BYTES, wait) != Ok(false)
    }

    fn read(&self, length: usize) -> Result<Vec<u8>, StreamError> {
        if self.input.borrow().is_empty() {
            let filled = self.fill(STEP_BYTES, &mut Wait::default());
            filled.map_err(|end| end.map_or(StreamError::Closed, StreamError::from))?;
        }
        Ok(self.take_input(length))
    }
}

impl Sink for Rc<Channel> {
    fn room(&self, wait: &mut Wait) -> Result<usize, StreamError> {
        let limit = match self.output_end.get() {
            Some(Errno::PIPE) => return Err(StreamError::Closed),
            Some(errno) => return Err(StreamError::Failed(Failure::System(errno))),
            None if self.can_enlarge() => LARGE_BYTES,
            None => SMALL_BYTES,
        };
        let room = limit.saturating_sub(self.output.borrow().len());
        if room < SMALL_BYTES {
            wait.writable(self.fd);
            return Ok(0);
        }
        Ok(room.min(STEP_BYTES))
    }

    fn write(&self, bytes: &[u8]) -> Result<(), StreamError> {
        self.send(bytes);
        self.room(&mut Wait::default()).map(drop)
    }
}

/// Removes up to `length` bytes. An empty buffer keeps no memory.
pub fn take_front(buffer: &mut Vec<u8>, length: usize) -> Vec<u8> {
    let rest = buffer.split_off(length.min(buffer.len()));
    core::mem::replace(buffer, rest)
}

/// Sends what can be sent now.
pub fn flush_all() {
    SENDING.get().retain(|channel| {
        channel.flush();
        channel.is_sending() && channel.linger_deadline().is_none_or(|it| system::now() < it)
    });
}

pub fn is_all_sent() -> bool {
    SENDING.get().is_empty()
}

pub fn subscribe(wait: &mut Wait) {
    for channel in SENDING.get().iter() {
        wait.writable(channel.fd);
        if let Some(deadline) = channel.linger_deadline() {
            wait.until(deadline);
        }
    }
}
