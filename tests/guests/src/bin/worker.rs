//! Servers and jobs, good and bad, for the tests of daily operation. The argument chooses one.

use std::fs::{self, File};
use std::hint::black_box;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::FromRawFd;
use std::time::Duration;
use std::{env, process, thread};

fn main() -> io::Result<()> {
    match env::args().nth(1).as_deref() {
        Some("hang") => hang(),
        Some("fail") => {
            eprintln!("DATABASE is not set");
            process::exit(3)
        }
        // Under emulation, floats take far more time for their fuel than integers.
        Some("compute") => loop {
            black_box((0..1_000).fold(black_box(2.0_f64), |x, _| (x + 1.5).sqrt().sqrt().sqrt()));
        },
        Some("job") => job(),
        Some("links") => links(),
        _ => serve(),
    }
}

fn hang() -> ! {
    loop {
        thread::sleep(Duration::from_secs(1));
    }
}

/// Records its start and its end in the key `runs`, and waits in between while the key `hold` exists.
fn job() -> io::Result<()> {
    let mut runs = File::options().append(true).create(true).open("/kv/runs")?;
    runs.write_all(b"(")?;
    while fs::exists("/kv/hold")? {
        thread::sleep(Duration::from_millis(100));
    }
    runs.write_all(b")")
}

fn links() -> io::Result<()> {
    fs::write("/dev/null", "nothing")?;
    fs::write("/tmp/file", "linked")?;
    fs::hard_link("/tmp/file", "/tmp/hard")?;
    fs::remove_file("/tmp/file")?;
    #[expect(deprecated, reason = "its successor for WASI is not stable")]
    fs::soft_link("hard", "/tmp/soft")?;
    println!("{}{}", fs::read_to_string("/dev/null")?, fs::read_to_string("/tmp/soft")?);
    Ok(())
}

fn serve() -> io::Result<()> {
    // SAFETY: Descriptor 3 is the first listener, and nothing else uses it.
    let listener = unsafe { TcpListener::from_raw_fd(3) };
    let mut count = 0;
    for stream in listener.incoming() {
        // A check may leave without a request.
        let _ = respond(stream?, &mut count);
    }
    Ok(())
}

fn respond(mut stream: TcpStream, count: &mut u64) -> io::Result<()> {
    let mut lines = BufReader::new(&stream).lines();
    let request = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;
    while !lines.next().ok_or(io::ErrorKind::UnexpectedEof)??.is_empty() {}
    let path = request.split(' ').nth(1).unwrap_or("/");
    let body = match path {
        "/count" => {
            *count += 1;
            count.to_string()
        }
        _ if let Some(word) = path.strip_prefix("/say/") => {
            println!("WARN {word}");
            word.into()
        }
        "/store" => fs::write("/kv/stored", "yes").map_or("refused", |()| "stored").into(),
        _ => env::var("VERSION").unwrap_or_default(),
    };
    let head = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
    if path == "/hang" { hang() } else { Ok(()) }
}
