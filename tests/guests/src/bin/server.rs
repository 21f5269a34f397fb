//! An HTTP server on the first listener. It counts in `/kv`, and reaches other services through `/net`.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::FromRawFd;

fn main() -> io::Result<()> {
    // SAFETY: Descriptor 3 is the first listener, and nothing else uses it.
    let listener = unsafe { TcpListener::from_raw_fd(3) };
    for stream in listener.incoming() {
        if let Err(error) = serve(stream?) {
            eprintln!("client: {}", error.kind());
        }
    }
    Ok(())
}

fn serve(mut stream: TcpStream) -> io::Result<()> {
    let mut lines = BufReader::new(&stream).lines();
    let request = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;
    while !lines.next().ok_or(io::ErrorKind::UnexpectedEof)??.is_empty() {}
    println!("{request}");
    let (status, body) = match respond(request.split(' ').nth(1).unwrap_or("/")) {
        Ok(body) => ("200 OK", body),
        Err(error) => ("502 Bad Gateway", format!("{}\n", error.kind())),
    };
    let head = format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes())
}

fn respond(path: &str) -> io::Result<String> {
    if path == "/count" {
        let count: u64 = match fs::read_to_string("/kv/count") {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            text => text?.parse().map_err(io::Error::other)?,
        };
        fs::write("/kv/count", (count + 1).to_string())?;
        Ok(format!("{}\n", count + 1))
    } else if let Some(service) = path.strip_prefix("/ask/") {
        let mut stream = File::options().read(true).write(true).open(format!("/net/{service}"))?;
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    } else if let Some(file) = path.strip_prefix("/size") {
        Ok(format!("{}\n", fs::read(file)?.len()))
    } else if let Some(count) = path.strip_prefix("/lines/") {
        let count: u32 = count.parse().map_err(io::Error::other)?;
        Ok((0..count).map(|number| format!("line {number}\n")).collect())
    } else {
        Ok("hello\n".into())
    }
}
