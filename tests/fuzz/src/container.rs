//! A process that makes any call, and an owner that does anything to it.

use std::sync::Arc;

use base::{Duration, Instant};
use wasi::{
    Config, Limits, Output, PoolLimits, Process, Program, Rate, Reply, Status, StreamId, Ticket,
    testing,
};

use crate::input::Input;

/// Addresses in the memory of the process.
const RESULT: u64 = 128;
const VECTORS: u64 = 256;
const SUBSCRIPTIONS: u64 = 512;
const PATHS: u64 = 1_024;
const DATA: u64 = 3_072;

const NAMES: [&str; 16] = [
    "f",
    "g",
    "d",
    "d/f",
    "d/e",
    "d/e/",
    "e/../f",
    ".",
    "kv",
    "kv/a",
    "kv/b",
    "net/a",
    "g/f",
    "tmp",
    "dev/zero",
    "dev/random",
];

/// So many of them are for `SHAPES`.
const PLAIN_NAMES: u8 = 12;

/// Calls, and a letter for each argument: descriptor, root, path, vectors, subscriptions, buffer, result,
/// flags, size, or a digit. Any argument may be replaced, and other functions get random ones.
const SHAPES: &[(&str, &str)] = &[
    ("path_open", "o0pfW00r"),
    ("path_open", "o0p1W0fr"),
    ("path_open", "d0p2200r"),
    ("path_create_directory", "op"),
    ("path_remove_directory", "op"),
    ("path_unlink_file", "op"),
    ("path_rename", "opop"),
    ("path_filestat_get", "o0pb"),
    ("fd_read", "dvr"),
    ("fd_write", "dvr"),
    ("fd_write", "dvr"),
    ("fd_pread", "dvsr"),
    ("fd_pwrite", "dvsr"),
    ("fd_seek", "ds0r"),
    ("fd_filestat_set_size", "ds"),
    ("fd_fdstat_set_flags", "df"),
    ("fd_readdir", "dbsfr"),
    ("fd_renumber", "dd"),
    ("fd_close", "d"),
    ("sock_accept", "3fr"),
    ("sock_recv", "dvfrr"),
    ("sock_shutdown", "df"),
    ("poll_oneoff", "ub2r"),
    ("random_get", "bf"),
];

/// Calls on links, devices, times and rights, with `P` for any name. They have their own table, since the
/// seeds depend on the length of the other.
const LINK_SHAPES: &[(&str, &str)] = &[
    ("path_link", "ofPoP"),
    ("path_symlink", "PoP"),
    ("path_open", "o1P0W00r"),
    ("path_readlink", "oPbsr"),
    ("path_rename", "oPoP"),
    ("path_unlink_file", "oP"),
    ("path_filestat_set_times", "ofPssf"),
    ("fd_allocate", "dss"),
    ("fd_fdstat_set_rights", "dWs"),
];

const POOL: PoolLimits = PoolLimits { instances: Some(3), memory_bytes: u64::MAX };

pub(crate) fn limits() -> Limits {
    Limits {
        runtime: wasm::Limits { touched_bytes: 32_768, ..wasm::Limits::default() },
        cpu: Some(Rate { per_second: 1_000_000, burst: 20_000 }),
        bandwidth: Some(Rate { per_second: 10_000, burst: 1_000 }),
        descriptors: 12,
        streams: 3,
        stream_buffer_bytes: 300,
        file_bytes: 16_384,
        inodes: 5,
        log_bytes: 200,
    }
}

pub(crate) struct Container {
    pub(crate) process: Process,
    pub(crate) now: Instant,
    /// Whether it runs in slices, and is replaced by its snapshot between them.
    is_restless: bool,
    may_have_pool: bool,
    /// Of the latest request to the store, and of all that have no reply.
    ticket: Ticket,
    pending: Vec<Ticket>,
    /// What it has told its owner, without what a restored process repeats.
    pub(crate) history: Vec<String>,
}

fn program() -> Arc<Program> {
    let mut binary = testing::puppet_binary();
    wasi::append_files(&mut binary, &[("f", Some(&[7; 5_000])), ("d/f", Some(b"file"))]).unwrap();
    testing::program(&binary)
}

fn size(input: &mut Input<'_>) -> u64 {
    [0, 1, 30, 299, 301, 4_095, 4_097, 9_000][usize::from(input.below(8))]
}

impl Container {
    pub(crate) fn new(is_restless: bool) -> Container {
        thread_local!(static PROGRAM: Arc<Program> = program());
        let config =
            Config { arguments: &["a"], listeners: 1, limits: limits(), ..Config::default() };
        let (program, now) = (PROGRAM.with(Arc::clone), Instant::ORIGIN);
        let mut process = Process::new(program, &config, [0; 32], now).unwrap();
        for (name, offset) in NAMES.iter().zip(0..) {
            testing::poke(&mut process, PATHS + 16 * offset, name.as_bytes());
        }
        Container {
            process,
            now,
            is_restless,
            may_have_pool: false,
            ticket: Ticket(0),
            pending: Vec::new(),
            history: Vec::new(),
        }
    }

    /// As [`Container::step`], but the program often serves clients from a pool, and its instances may end.
    pub(crate) fn step_in_pool(&mut self, input: &mut Input<'_>) {
        const LISTENER: u64 = 3;
        const JOIN: u64 = 256;
        const BEGIN: u64 = 257;
        const END: u64 = 258;
        const PARK: u64 = 259;
        self.may_have_pool = true;
        let client = 5 + u64::from(input.below(2));
        let (name, arguments) = match input.below(16) {
            _ if testing::errno(&self.process).is_none() => return self.step(input),
            _ if self.process.pool_status().is_none() => ("fd_advise", [LISTENER, 0, 0, JOIN]),
            0..3 => ("sock_accept", [LISTENER, 0, RESULT, 0]),
            3..6 => ("fd_advise", [client, 1, 0, BEGIN]),
            6 => ("fd_advise", [client, 0, 0, END]),
            7 => ("fd_advise", [client, 0, 0, PARK]),
            8 => ("proc_exit", [1; 4]),
            9 => {
                self.process.end_an_instance();
                return self.run();
            }
            10..13 => {
                let streams = self.process.streams_mut();
                return streams.connect(0).into_iter().for_each(|it| _ = streams.send(it, b"GET"));
            }
            13 => return self.now += Duration::from_secs(input.below(64).into()),
            14 => ("fd_advise", self.request_without_path(input)),
            _ => return self.step(input),
        };
        testing::begin(&mut self.process, name, &arguments);
        self.run();
    }

    /// The arguments for one of the requests of `wasi:keyvalue`, or for fetching its answer.
    fn request_without_path(&mut self, input: &mut Input<'_>) -> [u64; 4] {
        const ROOT: u64 = 4;
        const FIRST_ADVICE: u64 = 260;
        const FETCH: u64 = 268;
        let value_at = [DATA, testing::MEMORY_BYTES - 30][usize::from(input.below(2))];
        let block = [PATHS | size(input) << 32, value_at | size(input) << 32];
        testing::poke(&mut self.process, VECTORS, block.map(u64::to_le_bytes).as_flattened());
        let advice = FETCH.min(FIRST_ADVICE + u64::from(input.below(12)));
        [ROOT, VECTORS, input.below(10).into(), advice]
    }

    /// One call or one action of the owner, and what follows from it.
    pub(crate) fn step(&mut self, input: &mut Input<'_>) {
        if testing::errno(&self.process).is_some() && input.below(4) > 0 {
            self.begin_call(input);
        } else {
            self.act(input);
        }
        self.run();
    }

    fn run(&mut self) {
        let end = self.process.fuel_used() + 2_500;
        self.allow_pool();
        for slice in [1, 7, 150, 300].into_iter().filter(|_| self.is_restless) {
            self.process.run(slice.min(end.saturating_sub(self.process.fuel_used())), self.now);
        }
        // The owner of a pool keeps all instances together within the limit of one.
        let touched_bytes = limits().runtime.touched_bytes;
        if self.is_restless && self.process.usage().memory_bytes <= touched_bytes {
            self.process = testing::migrate(&mut self.process, limits(), self.now);
            self.allow_pool();
        }
        let status = self.process.run(end.saturating_sub(self.process.fuel_used()), self.now);
        assert!(status != Status::Runnable || self.process.fuel_used() >= end);
        assert!(self.process.poll_timeout().is_none_or(|timeout| timeout > self.now));
        self.drain();
        self.process.check_invariants();
    }

    fn allow_pool(&mut self) {
        if self.may_have_pool {
            self.process.allow_pool(POOL);
        }
    }

    fn drain(&mut self) {
        while let Some(output) = self.process.poll_output() {
            match output {
                Output::Store { ticket, .. } if ticket > self.ticket => {
                    self.ticket = ticket;
                    self.pending.push(ticket);
                }
                Output::Closed { .. } => {}
                _ => continue,
            }
            self.history.push(format!("{output:?}"));
        }
    }

    fn act(&mut self, input: &mut Input<'_>) {
        let (streams, stream) = (self.process.streams_mut(), StreamId(input.below(4).into()));
        match input.below(12) {
            0 => _ = streams.connect(0),
            1 => streams.handle_connected(stream),
            2 | 3 => _ = streams.send(stream, &[1; 400][..usize::from(input.u8()) + 100]),
            4 => streams.receive(stream, &mut |_| 2 * usize::from(input.u8())),
            5 => streams.close(stream),
            6 => streams.abort(stream),
            7 => self.now += Duration::from_millis(input.u8().into()),
            _ => {
                let keys =
                    Reply::Keys { keys: &[b"a", b"b"], cursor: input.take(1 & stream.0 as usize) };
                let replies = [
                    Reply::Done,
                    Reply::Value(b"value"),
                    keys,
                    Reply::Missing,
                    Reply::Exists,
                    Reply::Unknown,
                ];
                let others = [Reply::Number(7), Reply::Changed];
                let index = stream.0 as usize % self.pending.len().max(1);
                let ticket = self.pending.get(index).copied().unwrap_or(self.ticket);
                self.pending.retain(|it| *it != ticket);
                // The first one that fits.
                let first = usize::from(input.below(16)).saturating_sub(10);
                for reply in others[..first.min(1) + 1].iter().chain(&replies[first..]) {
                    _ = self.process.handle_reply(ticket, *reply, self.now);
                }
            }
        }
        self.now += Duration::from_millis(5);
    }

    fn begin_call(&mut self, input: &mut Input<'_>) {
        let (name, shape) = match input.u8() {
            choice @ ..47 => (testing::functions().nth(choice.into()).unwrap().0, "dbffrsfr"),
            choice @ 201..246 => LINK_SHAPES[usize::from(choice) % LINK_SHAPES.len()],
            choice => SHAPES[usize::from(choice) % SHAPES.len()],
        };
        let mut arguments = Vec::new();
        for letter in shape.bytes() {
            self.add_argument(letter, &mut arguments, input);
        }
        if let Some(argument) = arguments.get_mut(usize::from(input.below(32))) {
            let edge = [0, testing::MEMORY_BYTES, 1 << 32, 1 << 63][usize::from(input.below(4))];
            *argument = edge.wrapping_add_signed((input.u8() as i8).into());
        }
        testing::begin(&mut self.process, name, &arguments);
    }

    fn add_argument(&mut self, letter: u8, arguments: &mut Vec<u64>, input: &mut Input<'_>) {
        let descriptor =
            |input: &mut Input<'_>| [5, 5, 5, 6, 6, 7, 4, 1][usize::from(input.below(8))];
        let mut poke = |address, words: &[u64]| {
            let bytes: Vec<_> = words.iter().flat_map(|word| word.to_le_bytes()).collect();
            testing::poke(&mut self.process, address, &bytes);
            address
        };
        let argument = match letter {
            b'd' => descriptor(input),
            b'o' => 4,
            b'p' | b'P' => {
                let count = if letter == b'p' { PLAIN_NAMES } else { NAMES.len() as u8 };
                let offset = usize::from(input.below(count));
                arguments.push(PATHS + 16 * offset as u64);
                NAMES[offset].len() as u64
            }
            b'v' => {
                arguments
                    .push(poke(VECTORS, &[DATA | size(input) << 32, DATA | size(input) << 32]));
                2
            }
            b'u' => {
                let (tag, fd, timeout) =
                    (input.below(3).into(), descriptor(input), size(input) << 14);
                poke(SUBSCRIPTIONS, &[1, tag, fd, 0, 0, 0, 2, 0, 1, timeout, 0, 0])
            }
            b'b' => DATA,
            b'r' => RESULT,
            b'f' => input.below(16).into(),
            b's' => size(input),
            // The rights to read and write.
            b'W' => 66,
            digit => (digit - b'0').into(),
        };
        arguments.push(argument);
    }
}
