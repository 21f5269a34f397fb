//! Unary calls of gRPC with the programs of nghttp2. Libraries for gRPC would take the processors away from
//! the proxies.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Program, program};
use tempfile::TempDir;

use super::proxies::SERVICE;
use crate::machines;

pub(super) const CHANNELS: usize = 8;
/// The calls in progress on each channel.
pub(super) const STREAMS: usize = 8;
const REQUEST_BYTES: u32 = 16;
const REPLY_BYTES: u32 = 1_024;
/// A file of the server, which chooses the content type by the extension.
const METHOD: &str = "Orders/Get.grpc";
const HINT: &str = "run scripts/setup --peers";

/// A server that answers every call with the same message.
pub(super) struct Server {
    pub(super) port: u16,
    _process: Program,
    folder: TempDir,
}

impl Server {
    pub(super) fn start() -> Result<Server> {
        ensure!(program::is_installed("h2load"), "h2load is not installed; {HINT}");
        let folder = TempDir::new()?;
        fs::create_dir(folder.path().join("Orders"))?;
        fs::write(folder.path().join(METHOD), message(REPLY_BYTES))?;
        fs::write(folder.path().join("request"), message(REQUEST_BYTES))?;
        fs::write(folder.path().join("types"), "application/grpc grpc\n")?;
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let process = Command::new("/usr/sbin/nghttpd")
            .args(["--no-tls", "--address=127.0.0.1", "--mime-types-file=types"])
            .args(["--no-content-length", "--trailer=grpc-status: 0", &port.to_string()])
            .current_dir(&folder)
            .spawn()
            .with_context(|| format!("cannot start nghttpd; {HINT}"))?;
        let server = Server { port, _process: Program(process), folder };
        machines::wait_until("nghttpd listens", || {
            Ok(TcpStream::connect(("127.0.0.1", port)).is_ok())
        })?;
        Ok(server)
    }

    /// Makes so many calls, at least [`CHANNELS`], through this port. All must succeed. Returns their rate.
    pub(super) fn call(&self, port: u16, calls: usize) -> Result<f64> {
        let mut command = Command::new("h2load");
        command
            .args([format!("-n{calls}"), format!("-c{CHANNELS}"), format!("-m{STREAMS}")])
            .args(["--data=request", "--connection-inactivity-timeout=15"])
            .args(["-Hcontent-type: application/grpc", "-Hte: trailers"])
            .args([
                format!("-H:authority: {SERVICE}"),
                format!("http://127.0.0.1:{port}/{METHOD}"),
            ]);
        let output = program::run(command.current_dir(&self.folder))?;
        // A call that fails has status 200 too, but no message.
        let bytes = calls * message(REPLY_BYTES).len();
        let expected = [format!(" {calls} succeeded"), format!("({bytes}) data")];
        ensure!(expected.iter().all(|it| output.contains(it)), "calls have failed: {output}");
        let rate = output.split(", ").find_map(|part| part.strip_suffix(" req/s")?.parse().ok());
        rate.with_context(|| format!("no rate in: {output}"))
    }

    /// Warms up the path through this port, and returns how many calls take about this long.
    pub(super) fn calls_within(&self, port: u16, time: Duration) -> Result<usize> {
        let fewest = CHANNELS * STREAMS;
        (0..3).try_fold(fewest, |calls, _| {
            Ok(fewest.max((self.call(port, calls)? * time.as_secs_f64()) as usize))
        })
    }
}

/// An uncompressed message with its prefix.
fn message(bytes: u32) -> Vec<u8> {
    [&[0][..], &bytes.to_be_bytes(), &vec![b'x'; bytes as usize]].concat()
}
