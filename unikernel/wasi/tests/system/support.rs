//! What the tests share. The numbers are those of WASI's specification, not taken from the crate.

use std::sync::Arc;

use base::{Duration, Instant};
use wasi::{
    Config, Limits, Output, Process, Program, Reply, Request, Status, StreamId, Ticket, testing,
};

pub const ACCES: u8 = 2;
pub const AGAIN: u8 = 6;
pub const BADF: u8 = 8;
pub const BUSY: u8 = 10;
pub const CONNREFUSED: u8 = 14;
pub const CONNRESET: u8 = 15;
pub const DOM: u8 = 18;
pub const EXIST: u8 = 20;
pub const FAULT: u8 = 21;
pub const FBIG: u8 = 22;
pub const INVAL: u8 = 28;
pub const IO: u8 = 29;
pub const LOOP: u8 = 32;
pub const MFILE: u8 = 33;
pub const NAMETOOLONG: u8 = 37;
pub const NETDOWN: u8 = 38;
pub const NOBUFS: u8 = 42;
pub const NOENT: u8 = 44;
pub const NOSPC: u8 = 51;
pub const NOSYS: u8 = 52;
pub const NOTEMPTY: u8 = 55;
pub const NOTSUP: u8 = 58;
pub const PERM: u8 = 63;
pub const PIPE: u8 = 64;
pub const XDEV: u8 = 75;
pub const NOTCAPABLE: u8 = 76;
/// Not an error number: the call has not returned.
pub const BLOCKED: u8 = 255;

/// Flags of `path_open`, and above them those of the descriptor.
pub const CREATE: u64 = 1;
pub const DIRECTORY: u64 = 2;
pub const EXCLUSIVE: u64 = 4;
pub const TRUNCATE: u64 = 8;
pub const APPEND: u64 = 1 << 8;
pub const NONBLOCK: u64 = 4 << 8;

pub const LISTENER: u64 = 3;
pub const ROOT: u64 = 4;

/// Addresses in the puppet's memory.
pub const RESULT: u64 = 128;
pub const VECTOR: u64 = 256;
pub const PATH: u64 = 1_024;
pub const DATA: u64 = 65_536;

pub const START: Instant = Instant::from_millis(5_000);

/// A process that makes the calls that the test gives it.
pub struct Puppet {
    pub process: Process,
    pub limits: Limits,
    pub now: Instant,
    /// Whether it is replaced by its snapshot after every step of a call.
    pub moves: bool,
}

pub fn puppet_program(files: &[(&str, Option<&[u8]>)]) -> Arc<Program> {
    let mut binary = testing::puppet_binary();
    wasi::append_files(&mut binary, files).unwrap();
    testing::program(&binary)
}

pub fn pattern(length: usize) -> Vec<u8> {
    (0..length).map(|index| (index % 251) as u8).collect()
}

/// The output from an offset on, and the offset at which it really begins.
pub fn log_from(process: &Process, from: u64) -> (u64, Vec<u8>) {
    let (start, front) = process.log().read(from);
    (start, [front, process.log().read(start + front.len() as u64).1].concat())
}

pub fn receive_all(process: &mut Process, stream: StreamId) -> Vec<u8> {
    let mut received = Vec::new();
    process.streams_mut().receive(stream, &mut |bytes| {
        received.extend_from_slice(bytes);
        bytes.len()
    });
    received
}

impl Puppet {
    pub fn new(limits: Limits) -> Puppet {
        Puppet::of(puppet_program(&[]), &Config { listeners: 1, limits, ..Config::default() })
    }

    pub fn moving(limits: Limits) -> Puppet {
        Puppet { moves: true, ..Puppet::new(limits) }
    }

    pub fn of(program: Arc<Program>, config: &Config<'_>) -> Puppet {
        let process = Process::new(program, config, [7; 32], START).unwrap();
        Puppet { process, limits: config.limits, now: START, moves: false }
    }

    pub fn poke(&mut self, address: u64, bytes: &[u8]) {
        testing::poke(&mut self.process, address, bytes);
    }

    pub fn poke_words(&mut self, address: u64, words: &[u64]) {
        self.poke(address, &words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<_>>());
    }

    pub fn peek(&self, address: u64, length: u64) -> Vec<u8> {
        testing::peek(&self.process, address, length as usize)
    }

    pub fn word(&self, address: u64) -> u64 {
        u64::from_le_bytes(self.peek(address, 8).try_into().unwrap())
    }

    /// Makes a call, and returns the word at `RESULT`.
    pub fn call(&mut self, name: &str, arguments: &[u64]) -> Result<u64, u8> {
        self.poke_words(RESULT, &[0]);
        testing::begin(&mut self.process, name, arguments);
        self.finish()
    }

    /// Goes on with the current call.
    pub fn finish(&mut self) -> Result<u64, u8> {
        loop {
            let status = self.process.run(200, self.now);
            if self.moves {
                self.process = testing::migrate(&mut self.process, self.limits, self.now);
            }
            match testing::errno(&self.process) {
                Some(0) => return Ok(self.word(RESULT)),
                Some(errno) => return Err(errno),
                None if status != Status::Runnable => return Err(BLOCKED),
                None => {}
            }
        }
    }

    pub fn wait(&mut self, millis: u64) -> Result<u64, u8> {
        self.now += Duration::from_millis(millis);
        self.finish()
    }

    /// A call whose arguments are the root directory and a path.
    pub fn at(&mut self, name: &str, path: &str) -> Result<u64, u8> {
        self.poke(PATH, path.as_bytes());
        self.call(name, &[ROOT, PATH, path.len() as u64])
    }

    /// For reading and writing, unless it is a directory.
    pub fn open(&mut self, path: &str, flags: u64) -> Result<u64, u8> {
        self.poke(PATH, path.as_bytes());
        let rights = if flags & DIRECTORY == 0 { 2 | 64 } else { 2 };
        let length = path.len() as u64;
        self.call("path_open", &[ROOT, 1, PATH, length, flags & 15, rights, 0, flags >> 8, RESULT])
    }

    pub fn close(&mut self, fd: u64) -> Result<u64, u8> {
        self.call("fd_close", &[fd])
    }

    pub fn rename(&mut self, old: &str, new: &str) -> Result<u64, u8> {
        self.poke(PATH, [old, new].concat().as_bytes());
        let length = old.len() as u64;
        self.call("path_rename", &[ROOT, PATH, length, ROOT, PATH + length, new.len() as u64])
    }

    pub fn link(&mut self, old: &str, new: &str) -> Result<u64, u8> {
        self.poke(PATH, [old, new].concat().as_bytes());
        let length = old.len() as u64;
        self.call("path_link", &[ROOT, 0, PATH, length, ROOT, PATH + length, new.len() as u64])
    }

    pub fn symlink(&mut self, target: &str, path: &str) -> Result<u64, u8> {
        self.poke(PATH, [target, path].concat().as_bytes());
        let length = target.len() as u64;
        self.call("path_symlink", &[PATH, length, ROOT, PATH + length, path.len() as u64])
    }

    /// The inode, type, number of links, size, and the times of access, modification and change.
    pub fn stat(&mut self, path: &str) -> Result<[u64; 7], u8> {
        self.poke(PATH, path.as_bytes());
        self.call("path_filestat_get", &[ROOT, 0, PATH, path.len() as u64, DATA])?;
        Ok([1, 2, 3, 4, 5, 6, 7].map(|index| self.word(DATA + 8 * index)))
    }

    pub fn seek(&mut self, fd: u64, offset: u64) {
        assert_eq!(self.call("fd_seek", &[fd, offset, 0, RESULT]), Ok(offset));
    }

    /// Describes the bytes at `DATA` as two buffers.
    pub fn set_vectors(&mut self, length: u64) {
        let first = length / 3;
        self.poke_words(VECTOR, &[DATA | first << 32, (DATA + first) | (length - first) << 32]);
    }

    pub fn write(&mut self, fd: u64, bytes: &[u8]) -> Result<u64, u8> {
        self.poke(DATA, bytes);
        self.set_vectors(bytes.len() as u64);
        self.call("fd_write", &[fd, VECTOR, 2, RESULT])
    }

    pub fn read(&mut self, fd: u64, length: u64) -> Result<Vec<u8>, u8> {
        self.set_vectors(length);
        self.call("fd_read", &[fd, VECTOR, 2, RESULT]).map(|count| self.peek(DATA, count))
    }

    pub fn contents(&mut self, path: &str) -> Result<Vec<u8>, u8> {
        let fd = self.open(path, 0)?;
        let contents = self.read(fd, 200_000);
        self.close(fd).and(contents)
    }

    /// The cookies and names of the complete entries that `fd_readdir` has written.
    pub fn entries(&self, length: u64) -> Vec<(u64, String)> {
        let mut entries = Vec::new();
        let mut at = DATA;
        loop {
            let name_length = u64::from(self.word(at + 16) as u32);
            if at + 24 + name_length > DATA + length {
                return entries;
            }
            entries
                .push((self.word(at), String::from_utf8(self.peek(at + 24, name_length)).unwrap()));
            at += 24 + name_length;
        }
    }

    /// Polls subscriptions (type, clock or descriptor, timeout, flags). Their user data is their position.
    pub fn poll(&mut self, subscriptions: &[[u64; 4]]) -> Result<u64, u8> {
        for ([tag, subject, timeout, flags], index) in subscriptions.iter().zip(0..) {
            self.poke_words(DATA + 48 * index, &[index, *tag, *subject, *timeout, 0, *flags]);
        }
        self.call("poll_oneoff", &[DATA, 2 * DATA, subscriptions.len() as u64, RESULT])
    }

    /// The user data, error number, bytes and flags of an event.
    pub fn event(&self, index: u64) -> [u64; 4] {
        let [data, head, bytes, flags] =
            [0, 8, 16, 24].map(|at| self.word(2 * DATA + 32 * index + at));
        [data, head & 0xffff, bytes, flags]
    }

    /// Offers a stream and accepts it.
    pub fn accept(&mut self, flags: u64) -> (StreamId, u64) {
        let stream = self.process.streams_mut().connect(0).unwrap();
        (stream, self.call("sock_accept", &[LISTENER, flags >> 8, RESULT]).unwrap())
    }

    pub fn outputs(&mut self) -> Vec<String> {
        std::iter::from_fn(|| self.process.poll_output().map(|output| format!("{output:?}")))
            .collect()
    }

    #[track_caller]
    pub fn expect(&mut self, outputs: &[Output<'_>]) {
        assert_eq!(self.outputs(), outputs.iter().map(|it| format!("{it:?}")).collect::<Vec<_>>());
    }

    #[track_caller]
    pub fn request(&mut self) -> (Ticket, Request) {
        match self.process.poll_output() {
            Some(Output::Store { ticket, request }) => (ticket, request.clone()),
            other => panic!("{other:?}"),
        }
    }

    /// Checks the pending request, answers it, and goes on with the call.
    #[track_caller]
    pub fn answer(&mut self, expected: Request, reply: Reply<'_>) -> Result<u64, u8> {
        let (ticket, request) = self.request();
        assert_eq!(request, expected);
        self.process.handle_reply(ticket, reply, self.now).unwrap();
        self.finish()
    }
}
