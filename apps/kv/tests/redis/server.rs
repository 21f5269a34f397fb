//! Redis itself, on a Unix socket in a temporary folder.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::peer::{CONNECTIONS, Peer};
use crate::reply::Reply;

/// Programs that are a Redis server if they are called `redis-server`. Debian's package `redis-server` only
/// contains a link to the second one.
const PROGRAMS: [&str; 2] = ["redis-server", "redis-check-rdb"];
const VERSION: &str = "v=7.0.";
const SOCKET: &str = "socket";
const START_TRIES: u32 = 500;

/// A process with a folder of its own. It stops when it is dropped.
struct Process {
    child: Child,
    folder: tempfile::TempDir,
}

/// A running Redis server, and the connections to it.
pub struct Server {
    process: Process,
    streams: [BufReader<UnixStream>; CONNECTIONS],
}

fn redis(program: &str) -> Command {
    let mut command = Command::new(program);
    // `SORT … ALPHA` follows the locale.
    command.arg0("redis-server").env("LC_ALL", "C").stdin(Stdio::null());
    command
}

fn is_redis_7_0(program: &&str) -> bool {
    let output = redis(program).arg("--version").output();
    output.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains(VERSION))
}

impl Server {
    /// Starts an empty server.
    pub fn start() -> Server {
        let program = PROGRAMS.iter().find(|program| is_redis_7_0(program));
        let program = program.expect("scripts/setup has installed Redis 7.0");
        let folder = tempfile::tempdir().expect("there is a temporary folder");
        let socket = folder.path().join(SOCKET);
        let mut command = redis(program);
        command.args(["--port", "0", "--save", "", "--appendonly", "no"]);
        // Redis then keeps fields in the order of their creation, too.
        command.args(["--hash-max-listpack-value", "1000", "--hash-max-listpack-entries", "10000"]);
        command.arg("--unixsocket").arg(&socket).arg("--dir").arg(folder.path());
        let child = command.stdout(Stdio::null()).spawn().expect("Redis starts");
        let process = Process { child, folder };
        for _ in 0..START_TRIES {
            if UnixStream::connect(&socket).is_ok() {
                return Server { process, streams: std::array::from_fn(|_| connect(&socket)) };
            }
            thread::sleep(Duration::from_millis(20));
        }
        panic!("Redis does not listen on {}", socket.display());
    }

    /// Replaces the connections, which may be blocked or have unread messages.
    pub fn reconnect(&mut self) {
        self.streams.fill_with(|| connect(&self.process.folder.path().join(SOCKET)));
    }
}

fn connect(socket: &Path) -> BufReader<UnixStream> {
    BufReader::new(UnixStream::connect(socket).expect("Redis listens"))
}

impl Peer for Server {
    fn send(&mut self, connection: usize, request: &[u8]) {
        self.streams[connection].get_mut().write_all(request).expect("the server takes commands");
    }

    fn receive(&mut self, connection: usize) -> Reply {
        Reply::read(&mut self.streams[connection])
    }

    fn has_reply(&mut self, connection: usize) -> bool {
        let stream = &mut self.streams[connection];
        stream.get_ref().set_nonblocking(true).expect("the socket is open");
        let has_bytes = stream.fill_buf().is_ok();
        stream.get_ref().set_nonblocking(false).expect("the socket is open");
        has_bytes
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Errors are ignored, because this may happen during a panic.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The time in milliseconds since 1970, as Redis sees it.
#[expect(clippy::disallowed_methods, reason = "Redis uses the same clock")]
pub fn unix_ms() -> u64 {
    let time = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is later than 1970");
    time.as_millis() as u64
}
