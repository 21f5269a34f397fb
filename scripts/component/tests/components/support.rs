//! Runs a joined component, and plays its clients, its services and the store.

use std::path::Path;

use base::{Duration, Instant};
use wasi::{
    Config, Limits, Output, PoolLimits, Process, Reply, Request, Status, StreamId, Ticket, testing,
};

pub fn built(path: &str) -> Vec<u8> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target").join(path);
    std::fs::read(path).expect("'scripts/image --adapter --adapter-guest' has built it")
}

pub fn join(component: &[u8]) -> anyhow::Result<Vec<u8>> {
    component::join(component, &built("coterie-adapter.wasm"))
}

pub fn binary(text: &str) -> Vec<u8> {
    let buffer = wast::parser::ParseBuffer::new(text).unwrap();
    wast::parser::parse::<wast::Wat>(&buffer).unwrap().encode().unwrap()
}

pub struct Node {
    pub image: Vec<u8>,
    pub process: Process,
    pub now: Instant,
    /// `None` for a node of release 0.3.0.
    pool: Option<PoolLimits>,
    pub store: testing::Store,
    /// The reply to each request, instead of the store's.
    pub reply: Option<Reply<'static>>,
    /// While this is set, the requests to the store collect in it, and stay open.
    pub held: Option<Vec<(Ticket, Request)>>,
    /// A restored process repeats the requests up to this one.
    last_ticket: Ticket,
    /// Whether the process is replaced by its snapshot after each slice.
    pub migrates: bool,
    /// The streams to the service `backend`. The service `silent` never accepts, and all others refuse.
    pub calls: Vec<StreamId>,
    /// What the store has been asked to do.
    pub writes: Vec<Request>,
}

impl Node {
    pub fn start(module: &[u8], arguments: &[&str]) -> Node {
        Node::with_pool(
            module,
            arguments,
            Some(PoolLimits { instances: None, memory_bytes: u64::MAX }),
        )
    }

    pub fn with_pool(module: &[u8], arguments: &[&str], pool: Option<PoolLimits>) -> Node {
        let mut module = module.to_vec();
        let now = Instant::from_nanos(0);
        let limits = Limits::default();
        wasi::append_files(&mut module, &[("etc/motd", Some(b"welcome"))]).unwrap();
        let environment = &["A=b=c"];
        let config = Config { arguments, environment, listeners: 1, unix_nanos: 1 << 61, limits };
        let process = Process::new(testing::program(&module), &config, [1; 32], now).unwrap();
        Node {
            image: module,
            process,
            now,
            pool,
            store: testing::Store::default(),
            reply: None,
            held: None,
            last_ticket: Ticket(0),
            migrates: false,
            calls: Vec::new(),
            writes: Vec::new(),
        }
    }

    /// Runs until the process waits or has ended.
    pub fn settle(&mut self) -> Status {
        for _ in 0..20_000 {
            self.run(10_000);
            if self.process.status() != Status::Runnable {
                return self.process.status();
            }
        }
        panic!("it never rests: {}", self.report())
    }

    /// Gives the process one slice.
    pub fn run(&mut self, fuel: u64) {
        self.pool.into_iter().for_each(|pool| self.process.allow_pool(pool));
        self.process.run(fuel, self.now);
        let memory_bytes = self.pool.map_or(u64::MAX, |pool| pool.memory_bytes);
        while self.process.usage().total_bytes() > memory_bytes {
            assert!(self.process.end_an_instance(), "{}", self.report());
        }
        if self.migrates {
            self.process = testing::migrate(&mut self.process, Limits::default(), self.now);
        }
        self.serve();
    }

    fn serve(&mut self) {
        while let Some(output) = self.process.poll_output() {
            match output {
                Output::Open {
                    stream,
                    service: "backend" | "http:backend" | "http:backend:80",
                } => {
                    self.process.streams_mut().handle_connected(stream);
                    self.calls.push(stream);
                }
                Output::Open { service: "http:silent:80" | "https:silent.example:443", .. } => {}
                Output::Open { stream, .. } => self.process.streams_mut().abort(stream),
                Output::Store { ticket, request } if ticket > self.last_ticket => {
                    let request = request.clone();
                    self.last_ticket = ticket;
                    self.writes.push(request.clone());
                    match (&mut self.held, self.reply) {
                        (Some(held), _) => held.push((ticket, request)),
                        (_, Some(it)) => self.process.handle_reply(ticket, it, self.now).unwrap(),
                        _ => self.store.answer(&mut self.process, ticket, request, self.now),
                    }
                }
                _ => {}
            }
        }
    }

    /// The number of requests to the store that are held.
    pub fn held_count(&self) -> usize {
        self.held.as_ref().map_or(0, Vec::len)
    }

    /// Carries out one of the requests that are held.
    pub fn release(&mut self, index: usize) {
        let (ticket, request) = self.held.as_mut().unwrap().remove(index);
        self.store.answer(&mut self.process, ticket, request, self.now);
        self.settle();
    }

    fn wait(&mut self) {
        assert_eq!(self.settle(), Status::Waiting, "{}", self.report());
    }

    pub fn pass_ms(&mut self, ms: u64) {
        self.now += Duration::from_millis(ms);
        self.settle();
    }

    pub fn connect(&mut self) -> StreamId {
        self.process.streams_mut().connect(0).unwrap()
    }

    /// Sends as much as the process takes, and returns how much that is.
    pub fn send(&mut self, stream: StreamId, text: &str) -> usize {
        let mut sent = 0;
        loop {
            let count = self.process.streams_mut().send(stream, &text.as_bytes()[sent..]);
            self.wait();
            sent += count;
            if count == 0 || sent == text.len() {
                return sent;
            }
        }
    }

    pub fn receive(&mut self, stream: StreamId) -> String {
        let mut all = Vec::new();
        loop {
            let before = all.len();
            self.settle();
            self.process.streams_mut().receive(stream, &mut |bytes| {
                all.extend_from_slice(bytes);
                bytes.len()
            });
            if all.len() == before {
                return String::from_utf8(all).unwrap();
            }
        }
    }

    pub fn exchange(&mut self, stream: StreamId, mut text: &str) -> String {
        let mut all = String::new();
        loop {
            let sent = self.send(stream, text);
            let received = self.receive(stream);
            text = &text[sent..];
            all += &received;
            if text.is_empty() || sent + received.len() == 0 {
                return all;
            }
        }
    }

    /// Sends text on a new connection, and returns what has come back so far.
    pub fn ask(&mut self, text: &str) -> (StreamId, String) {
        let stream = self.connect();
        (stream, self.exchange(stream, text))
    }

    pub fn is_closed(&self, stream: StreamId) -> bool {
        self.process.streams().is_finished(stream)
    }

    pub fn report(&self) -> String {
        let log = String::from_utf8_lossy(self.process.log().read(0).1);
        format!("{log}{:?}", self.process.stack_trace().collect::<Vec<_>>())
    }
}

pub fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nhost: a\r\n\r\n")
}

pub fn post(path: &str, length: usize) -> String {
    format!("POST {path} HTTP/1.1\r\nhost: a\r\ncontent-length: {length}\r\n\r\n")
}

pub fn ok(body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}
