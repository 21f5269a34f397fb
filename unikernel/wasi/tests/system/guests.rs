//! Ordinary C and Rust programs, from `tests/guests`.

use std::path::{Path, PathBuf};
use std::process::Command;

use base::{Duration, Instant, Prng};
use wasi::{Config, Limits, Output, Process, Rate, Status, StreamId, testing};
use wasm::Trap;

use crate::support::{START, log_from, pattern, receive_all};

const MOTD: &[u8] = b"welcome\n";

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// A process, with a store and a service named `backend`.
struct Owner {
    process: Process,
    limits: Limits,
    now: Instant,
    store: testing::Store,
    /// The number of requests to the store.
    requests: usize,
    /// Chooses slices, and when to replace the process by its snapshot.
    chaos: Option<Prng>,
}

impl Owner {
    fn start(name: &str, argument: &str, limits: Limits) -> Owner {
        let file = in_repository(&format!("target/guests/{name}.wasm"));
        let mut binary = std::fs::read(file).expect("tests/guests/build has built the program");
        wasi::append_files(&mut binary, &[("etc/motd", Some(MOTD))]).unwrap();
        let arguments = &[name, argument];
        let environment = &["GREETING=good day"];
        let config = Config { arguments, environment, listeners: 1, unix_nanos: 1 << 61, limits };
        let process = Process::new(testing::program(&binary), &config, [1; 32], START).unwrap();
        Owner {
            process,
            limits,
            now: START,
            store: testing::Store::default(),
            requests: 0,
            chaos: None,
        }
    }

    /// Runs until the process waits for a client or a time, or has ended.
    fn settle(&mut self) -> Status {
        loop {
            while self.process.status() == Status::Runnable {
                let fuel = self.chaos.as_mut().map_or(u64::MAX, |prng| 1 << prng.below(13));
                self.process.run(fuel, self.now);
                if self.chaos.as_mut().is_some_and(|prng| prng.chance(1, 16)) {
                    self.process = testing::migrate(&mut self.process, self.limits, self.now);
                }
            }
            self.serve();
            if self.process.status() != Status::Runnable {
                return self.process.status();
            }
        }
    }

    /// Lets time pass as well.
    fn finish(&mut self) -> Status {
        while let (Status::Waiting, Some(timeout)) = (self.settle(), self.process.poll_timeout()) {
            self.now = timeout;
            self.process.run(0, self.now);
        }
        self.process.status()
    }

    fn serve(&mut self) {
        while let Some(output) = self.process.poll_output() {
            match output {
                Output::Open { stream, service: "backend" } => {
                    let streams = self.process.streams_mut();
                    streams.handle_connected(stream);
                    streams.send(stream, b"from the backend");
                    streams.close(stream);
                }
                Output::Open { stream, .. } => self.process.streams_mut().abort(stream),
                Output::Store { ticket, request } => {
                    let request = request.clone();
                    self.requests += 1;
                    self.store.answer(&mut self.process, ticket, request, self.now);
                }
                _ => {}
            }
        }
    }

    /// The body of the response.
    fn get(&mut self, path: &str) -> String {
        let stream = self.process.streams_mut().connect(0).unwrap();
        let mut response = Vec::new();
        self.process
            .streams_mut()
            .send(stream, format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n").as_bytes());
        while !self.process.streams().is_finished(stream) {
            assert_eq!(self.settle(), Status::Waiting, "{}", self.log());
            response.extend(receive_all(&mut self.process, stream));
        }
        self.process.streams_mut().close(stream);
        String::from_utf8(response).unwrap().split_once("\r\n\r\n").unwrap().1.into()
    }

    fn log(&self) -> String {
        String::from_utf8(log_from(&self.process, 0).1).unwrap()
    }
}

/// Plays a scenario twice: the second time in random slices, and with random moves. Both end in one state.
fn play(name: &str, scenario: impl Fn(&mut Owner)) {
    let digests = [None, Some(Prng::new(1))].map(|chaos| {
        let mut owner = Owner { chaos, ..Owner::start(name, "two words", Limits::default()) };
        scenario(&mut owner);
        assert_eq!(owner.process.usage().unsupported_calls, 0);
        owner.process.digest(owner.now).unwrap()
    });
    assert_eq!(digests[0], digests[1]);
}

fn under_wasmtime(name: &str) -> (Status, String) {
    let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("wasmtime-{name}"));
    _ = std::fs::remove_dir_all(&root);
    std::fs::create_dir_all(root.join("etc")).unwrap();
    std::fs::write(root.join("etc/motd"), MOTD).unwrap();
    let output = Command::new("python3")
        .env("PYTHONPATH", in_repository("target/guests/sources/python"))
        .arg(in_repository("tests/guests/under_wasmtime.py"))
        .args([in_repository(&format!("target/guests/{name}.wasm")), root])
        .args(["GREETING=good day", name, "two words"])
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "", "run tests/guests/build again");
    (
        Status::Exited(output.status.code().unwrap() as u32),
        String::from_utf8(output.stdout).unwrap(),
    )
}

fn compare_with_wasmtime(name: &str) {
    let expected = std::cell::LazyCell::new(|| under_wasmtime(name));
    play(name, |owner| assert_ends_as(owner, &expected));
}

fn assert_ends_as(owner: &mut Owner, expected: &(Status, String)) {
    let status = owner.finish();
    let log = owner.log();
    log.lines().zip(expected.1.lines()).for_each(|(ours, theirs)| assert_eq!(ours, theirs));
    assert_eq!((status, log), *expected);
}

#[test]
#[ignore = "needs tests/guests/build"]
fn c_programs_behave_as_under_wasmtime() {
    ["greet", "posix"].into_iter().for_each(compare_with_wasmtime);
}

#[test]
#[ignore = "needs tests/guests/build"]
fn random_calls_on_links_and_files_behave_as_under_wasmtime() {
    let mut owner = Owner::start("links", "", Limits { log_bytes: 1 << 20, ..Limits::default() });
    assert_ends_as(&mut owner, &under_wasmtime("links"));
    assert_eq!(owner.process.status(), Status::Exited(0));
    owner.process.check_invariants();
}

#[test]
#[ignore = "needs tests/guests/build"]
fn rust_programs_behave_as_under_wasmtime() {
    ["hello", "files"].into_iter().for_each(compare_with_wasmtime);
}

#[test]
#[ignore = "needs tests/guests/build"]
fn an_http_server_uses_the_store_and_other_services() {
    play("server", |owner| {
        assert_eq!(owner.get("/"), "hello\n");
        assert_eq!([owner.get("/count"), owner.get("/count")], ["1\n", "2\n"]);
        assert_eq!(owner.store.values[&b"count"[..]], b"2");
        assert_eq!(owner.get("/ask/backend"), "from the backend");
        assert_eq!(owner.get("/ask/absent"), "connection refused\n");
        assert_eq!(owner.get("/lines/3000").lines().count(), 3_000);
        let stream = owner.process.streams_mut().connect(0).unwrap();
        owner.settle();
        owner.process.streams_mut().abort(stream);
        owner.settle();
        assert!(owner.log().ends_with("GET /lines/3000 HTTP/1.1\nclient: connection reset\n"));
    });
}

#[test]
#[ignore = "needs tests/guests/build"]
fn keys_are_files() {
    play("keys", |owner| {
        assert_eq!(owner.finish(), Status::Exited(0), "{}", owner.log());
        let expected =
            "300 keys, the last is 299\n7 bytes\nOk(())\nErr(AlreadyExists)\nErr(NotFound)\n";
        assert_eq!(owner.log(), expected);
        assert_eq!(
            owner.store.values,
            [(b"journal".into(), b"one TWO".into()), (b"lock".into(), vec![])].into()
        );
    });
}

#[test]
#[ignore = "needs tests/guests/build"]
fn a_c_program_replaces_values_in_one_request_each() {
    play("values", |owner| {
        assert_eq!(owner.finish(), Status::Exited(0), "{}", owner.log());
        let lengths = Vec::from_iter(owner.store.values.values().map(Vec::len));
        assert_eq!((lengths, owner.requests), (vec![60_000, 200_000], 2));
    });
}

#[test]
#[ignore = "needs tests/guests/build"]
fn a_c_server_polls_many_clients() {
    play("echo", |owner| {
        let streams = [(); 20].map(|()| owner.process.streams_mut().connect(0).unwrap());
        let message = |stream: StreamId| pattern(400 * stream.0 as usize);
        for stream in streams {
            owner.process.streams_mut().send(stream, &message(stream));
        }
        owner.settle();
        assert!(streams.iter().all(|it| receive_all(&mut owner.process, *it) == message(*it)));
        owner.process.streams_mut().close(streams[0]);
        owner.process.streams_mut().abort(streams[1]);
        assert_eq!(
            (owner.finish(), owner.now.since(START)),
            (Status::Exited(0), Duration::from_secs(5))
        );
        assert_eq!(owner.log(), "client 6: reset\nclient 5: closed\nidle\n");
    });
}

#[test]
#[ignore = "needs tests/guests/build"]
fn programs_that_misbehave_are_stopped() {
    let runtime = wasm::Limits { touched_bytes: 1 << 20, ..wasm::Limits::default() };
    let limits = Limits { runtime, ..Limits::default() };
    for (fault, trap, function) in [
        ("crash", Trap::Unreachable, "crash"),
        ("hog", Trap::MemoryLimit, "main"),
        ("recurse", Trap::StackExhausted, "recurse"),
    ] {
        let mut owner = Owner::start("faults", fault, limits);
        assert_eq!(owner.finish(), Status::Trapped(trap));
        let mut names = owner.process.stack_trace().filter_map(|frame| frame.name);
        assert!(names.any(|name| name.contains(function)), "{fault}");
        assert_eq!(owner.log().contains("on purpose"), fault == "crash");
        assert!(owner.process.usage().memory_bytes <= 1 << 20);
    }
    let cpu = Some(Rate { per_second: 1_000_000, burst: 1_000_000 });
    let mut owner = Owner::start("faults", "spin", Limits { cpu, ..limits });
    assert_eq!((owner.settle(), owner.process.fuel_used()), (Status::Waiting, 1_000_000));
}
