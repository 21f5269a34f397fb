//! Tests of connections that send fast, read slowly, or use a lot of memory.

mod blocking;
mod collections;
mod crowds;
mod databases;
mod large_collections;
mod long_commands;
mod notifications;
mod scripts;
mod transcripts;

use std::collections::BTreeMap;

use base::{Duration, Instant, LogIndex, NodeId, Prng, Term, limits};
use bytes::Bytes;
use kv::Connection;
use kv::machine::{PREFIX_BYTES, Settings};
use kv::service::ClientId;
use kv::testing::{Fixture, Output};
use sessions::Config;

/// A cluster of one node, and its connections.
struct Server {
    service: Fixture,
    connections: BTreeMap<ClientId, Connection>,
    log_length: u64,
    /// Whether proposals are committed.
    commits: bool,
    proposals: Vec<Bytes>,
    now: Instant,
}

impl Server {
    /// A server with the formats of the first release, and the clients from 1 to `count`.
    fn new(count: u64) -> Server {
        let mut server = Server::start(1, Term(1), 0);
        (1..=count).for_each(|client| server.open(client));
        server
    }

    fn start(epoch: u64, term: Term, wall_ms: u64) -> Server {
        const NOW: Instant = Instant::ORIGIN;
        let id = NodeId::new(1).unwrap();
        let mut service = Fixture::new(Config { id, epoch }, wall_ms, NOW);
        service.handle_leader(Some(id), term, NOW);
        Server {
            service,
            connections: BTreeMap::new(),
            log_length: 0,
            commits: true,
            proposals: Vec::new(),
            now: NOW,
        }
    }

    /// A server whose cluster has agreed on the new formats, with the clients from 1 to `count`.
    fn upgraded(count: u64) -> Server {
        let mut server = Server::new(count);
        server.agree_on(1);
        server
    }

    /// A server whose cluster has agreed on the version with collections and scripts.
    fn with_types(count: u64) -> Server {
        let mut server = Server::new(count);
        server.agree_on(kv::machine::TYPES_VERSION);
        server
    }

    /// A server whose cluster has agreed on the version with databases and large collections.
    fn current(count: u64) -> Server {
        let mut server = Server::new(count);
        server.agree_on(kv::machine::APPLICATIONS_VERSION);
        server
    }

    fn agree_on(&mut self, version: u32) {
        self.log_length += 1;
        let settings = Settings { version, store_bytes: 16 << 20 };
        self.service.handle_settings(LogIndex(self.log_length), settings, self.now);
    }

    /// Sends a command for each line. Returns all that the client gets, with spaces for line ends.
    fn ask(&mut self, client: u64, lines: &str) -> String {
        let encode = |line: &str| request(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        let bytes: Vec<u8> = lines.lines().flat_map(encode).collect();
        assert_eq!(self.send(client, &bytes), bytes.len());
        String::from_utf8(self.read(client, usize::MAX)).unwrap().trim_end().replace("\r\n", " ")
    }

    fn open(&mut self, client: u64) {
        let address = "10.0.2.2:40000".parse().unwrap();
        let client = ClientId(client);
        let connection = Connection::open(client, address, &mut self.service, self.now);
        self.connections.insert(client, connection);
    }

    fn close(&mut self, client: u64) {
        self.connections.remove(&ClientId(client)).unwrap().close(&mut self.service, self.now);
    }

    fn wait(&mut self, millis: u64) {
        self.now += Duration::from_millis(millis);
        self.drain();
    }

    fn drain(&mut self) {
        loop {
            while let Some(output) = self.service.poll_output(self.now) {
                self.handle(output);
                // The check visits every client.
                if self.connections.len() < 1_000 {
                    self.service.check_invariants();
                }
            }
            if self.service.poll_timeout().is_none_or(|at| at > self.now) {
                return;
            }
            self.service.handle_timeout(self.now);
        }
    }

    fn handle(&mut self, output: Output) {
        match output {
            Output::Log(sessions::Output::Propose { payload, is_first_release, .. }) => {
                self.proposals
                    .push(payload.slice(if is_first_release { 0 } else { PREFIX_BYTES }..));
                self.commit();
            }
            Output::Log(sessions::Output::ReadIndex { context }) => {
                self.service.handle_read_ready(context, LogIndex(self.log_length), self.now);
            }
            Output::Service(kv::service::Output::Reply { .. }) => {
                panic!("every client has a connection")
            }
            Output::Service(kv::service::Output::Ready { client }) => {
                assert!(self.connections.contains_key(&client))
            }
            Output::Service(kv::service::Output::Close { client }) => {
                self.connections.get_mut(&client).unwrap().handle_close()
            }
            Output::Service(kv::service::Output::Abort { client }) => {
                _ = self.connections.remove(&client)
            }
            Output::Service(kv::service::Output::Broadcast { .. }) => {}
            Output::Log(sessions::Output::Forward { .. })
            | Output::Service(kv::service::Output::Send { .. })
            | Output::Service(kv::service::Output::Call { .. }) => {
                panic!("a cluster of one forwards nothing")
            }
        }
    }

    fn commit(&mut self) {
        if self.commits {
            for payload in std::mem::take(&mut self.proposals) {
                while !self.service.can_apply() && self.service.reclaim() {}
                assert!(self.service.can_apply(), "nothing holds an entry up");
                self.log_length += 1;
                self.service.handle_applied(LogIndex(self.log_length), &payload, self.now);
            }
        }
    }

    /// Lets the store free its memory.
    fn settle(&mut self) {
        while self.service.reclaim() {}
        self.service.check_invariants();
    }

    /// Offers bytes once. Returns how many were accepted.
    fn offer(&mut self, client: u64, bytes: &[u8]) -> usize {
        let Some(connection) = self.connections.get_mut(&ClientId(client)) else {
            return 0;
        };
        let taken = self.service.receive(connection, bytes, self.now);
        self.drain();
        taken
    }

    /// Offers bytes until no more are accepted. Returns how many were.
    fn send(&mut self, client: u64, bytes: &[u8]) -> usize {
        let mut taken = 0;
        while taken < bytes.len() {
            match self.offer(client, &bytes[taken..]) {
                0 => break,
                count => taken += count,
            }
        }
        taken
    }

    /// Reads available bytes, up to `count_max`.
    fn read(&mut self, client: u64, count_max: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        while bytes.len() < count_max {
            let connection = self.connections.get_mut(&ClientId(client)).unwrap();
            let offered = connection.transmit(usize::MAX, &mut self.service, self.now);
            let count = offered.len().min(count_max - bytes.len());
            if count == 0 {
                break;
            }
            bytes.extend_from_slice(&offered[..count]);
            connection.sent(count);
            self.drain();
        }
        bytes
    }
}

fn request(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend(format!("${}\r\n", word.len()).bytes());
        bytes.extend_from_slice(word);
        bytes.extend(b"\r\n");
    }
    bytes
}

/// Most client libraries send a whole pipeline before they read the first reply.
#[test]
fn a_client_may_send_everything_before_it_reads() {
    let mut server = Server::new(1);
    let value = vec![b'v'; 1_000];
    let set = request(&[b"SET", b"k", &value]);
    assert_eq!(server.send(1, &set), set.len());
    let gets = request(&[b"GET", b"k"]).repeat(100_000);
    assert_eq!(server.send(1, &gets), gets.len());
    assert!(server.service.client_bytes() < 2_600_000, "a reply that waits is small");
    assert_eq!(server.service.status().counters.evicted, 0);
    let replies = server.read(1, usize::MAX);
    let reply = [b"$1000\r\n", &value[..], b"\r\n"].concat();
    assert_eq!(replies.len(), 5 + 100_000 * reply.len());
    assert!(replies[5..].chunks(reply.len()).all(|one| one == reply));
    // Only the buffer of a line remains.
    assert!(server.service.client_bytes() < 64);
}

#[test]
fn replies_have_the_values_of_their_time() {
    let mut server = Server::new(1);
    let (mut commands, mut expected) = (Vec::new(), Vec::new());
    for step in 0..1_500 {
        let value = format!("{step}").repeat(1_200).into_bytes();
        commands.extend(request(&[b"SET", b"k", &value]));
        commands.extend(request(&[b"GET", b"k"]));
        expected.extend(format!("+OK\r\n${}\r\n", value.len()).bytes());
        expected.extend(value);
        expected.extend(b"\r\n");
    }
    let sent = server.send(1, &commands);
    assert!(sent > 2_000_000, "values that only replies need have room, too: {sent}");
    assert!(server.service.client_bytes() <= server.service.client_bytes_max());
    let mut received = server.read(1, usize::MAX);
    assert_eq!(server.send(1, &commands[sent..]), commands.len() - sent);
    received.extend(server.read(1, usize::MAX));
    assert!(received == expected, "every reply came, in order");
    assert_eq!(server.service.machine().orphan_bytes(), 0);
}

/// While memory is short, the service does not read from clients that have unsent replies. A client that
/// never reads them is disconnected with an error.
#[test]
fn who_never_reads_is_disconnected_in_the_end() {
    let mut server = Server::new(2);
    let pings = b"PING\r\n".repeat(400_000);
    let sent = server.send(1, &pings);
    assert!(sent < pings.len() && sent > 6 * 100_000, "{sent} bytes were taken");
    server.send(2, b"PING\r\n");
    assert_eq!(server.read(2, 100), b"+PONG\r\n", "others are served");
    for _ in 0..20 {
        server.wait(limits::KV_CLIENT_IDLE_MS / 10);
    }
    let received = server.read(1, usize::MAX);
    let text = String::from_utf8(received).unwrap();
    assert!(text.starts_with("-ERR disconnected: the node is out of memory for clients"), "{text}");
    assert!(server.connections[&ClientId(1)].is_finished(&server.service));
    assert_eq!(server.service.status().counters.evicted, 1);
}

#[test]
fn commands_behind_a_waiting_write_are_bounded_too() {
    let mut server = Server { commits: false, ..Server::new(1) };
    server.send(1, b"SET k v\r\n");
    let echo = request(&[b"ECHO", &vec![b'e'; limits::VALUE_MAX_BYTES]]);
    let echoes = echo.repeat(20);
    let taken = server.send(1, &echoes);
    assert!(taken < 2 * echo.len() + 8_192, "{taken} bytes were taken");
    server.commits = true;
    server.commit();
    server.drain();
    assert!(server.read(1, 1 << 30).starts_with(b"+OK\r\n$1048576\r\neee"));
}

#[test]
fn any_cut_of_the_stream_gives_the_same_replies() {
    let mut stream = Vec::new();
    for step in 0..200 {
        stream.extend(request(&[b"APPEND", b"k", format!("{step},").as_bytes()]));
        stream.extend(b"GET k\r\nnonsense \"a b\"\r\n");
        stream.extend(request(&[b"SET", &vec![b'k'; limits::KEY_MAX_BYTES + step % 2], b"v"]));
        stream.extend(b"INCR n\r\nINCR n\r\nPING\r\n");
    }
    stream.extend(b"*1\r\n$x\r\nPING\r\n");
    let replies = |seed: u64| {
        let mut prng = Prng::new(seed);
        let mut server = Server::new(1);
        let (mut received, mut sent) = (Vec::new(), 0);
        loop {
            let length = usize::try_from(prng.between(1, 3_000)).unwrap().min(stream.len() - sent);
            sent += server.offer(1, &stream[sent..sent + length]);
            let bytes = server.read(1, usize::try_from(prng.between(1, 2_000)).unwrap());
            received.extend(bytes);
            if server.connections[&ClientId(1)].is_finished(&server.service) {
                return received;
            }
        }
    };
    let expected = replies(0);
    assert!(expected.ends_with(b"+PONG\r\n-ERR Protocol error: invalid bulk length\r\n"));
    for seed in 1..20 {
        assert_eq!(replies(seed), expected);
    }
}

/// All clients send most of a long value. While memory is short, only one of them may continue at a time.
/// Clients that never send the rest are disconnected.
#[test]
fn long_commands_come_in_one_after_the_other_when_memory_is_short() {
    let mut server = Server::new(0);
    let set = request(&[b"SET", b"k", &vec![b'v'; limits::VALUE_MAX_BYTES]]);
    let clients = 0..128;
    let mut sent = Vec::new();
    for client in clients.clone() {
        server.open(client);
        sent.push(server.send(client, &set[..set.len() - 1]));
        assert!(server.service.client_bytes() <= server.service.client_bytes_max());
    }
    assert!(sent.iter().filter(|sent| **sent == set.len() - 1).count() >= 3);
    assert_eq!(server.service.status().counters.evicted, 0, "all of them wait");
    server.open(1_000);
    server.send(1_000, b"PING\r\n");
    assert_eq!(server.read(1_000, 100), b"+PONG\r\n", "who asks for little is served");
    // Half of the clients continue, and the others never do.
    let mut served = 0;
    for _ in 0..400 {
        for client in clients.clone().filter(|client| client % 2 == 0) {
            let done = &mut sent[client as usize];
            *done += server.send(client, &set[*done..]);
            served += server.read(client, 100).iter().filter(|byte| **byte == b'+').count();
        }
        server.wait(100);
    }
    assert_eq!(served, 64, "everybody who goes on is served");
}

#[test]
fn the_end_of_input_comes_after_the_last_reply() {
    let mut server = Server { commits: false, ..Server::new(1) };
    server.send(1, b"SET k v\r\nSTRLEN k\r\n");
    let connection = server.connections.get_mut(&ClientId(1)).unwrap();
    server.service.receive_end(connection, server.now);
    server.drain();
    assert!(!server.connections[&ClientId(1)].is_finished(&server.service));
    server.commits = true;
    server.commit();
    server.drain();
    assert_eq!(server.read(1, 100), b"+OK\r\n:1\r\n");
    assert!(server.connections[&ClientId(1)].is_finished(&server.service));
    server.close(1);
    assert_eq!(server.service.status().clients, 0);
}

#[test]
fn a_burst_of_costly_reads_is_spread_over_several_calls() {
    let mut server = Server::new(1);
    for number in 0..100 {
        server.send(1, format!("SET key-{number} v\r\n").as_bytes());
    }
    server.read(1, 1 << 20);
    server.send(1, &b"KEYS nothing\r\n".repeat(50));
    assert_eq!(server.read(1, 1 << 20), b"*0\r\n".repeat(50));
}

#[test]
fn garbage_never_harms_anybody_else() {
    let mut prng = Prng::new(3);
    let mut server = Server::new(0);
    server.open(0);
    for client in 1..300 {
        server.open(client);
        let mut bytes = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2\r\nvv\r\n".repeat(4);
        for _ in 0..prng.between(1, 6) {
            let at = usize::try_from(prng.below(bytes.len() as u64)).unwrap();
            bytes[at] = prng.next_u64().to_le_bytes()[0];
        }
        server.send(client, &bytes);
        server.send(0, b"PING\r\n");
        assert_eq!(server.read(0, 100), b"+PONG\r\n");
        server.close(client);
    }
    assert_eq!(server.service.status().clients, 1);
}
