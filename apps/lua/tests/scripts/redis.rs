//! Runs each script in Redis 7.0, and in the engine with that Redis as its host.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use lua::{Edition, Engine, Exceeded, Host};
use sessions::Reply;

use crate::{SCRIPTS, SECOND_SCRIPTS};

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // Errors are ignored, because this may happen during a panic.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

struct Redis(BufReader<UnixStream>);

impl Redis {
    fn execute(&mut self, words: &[impl AsRef<[u8]>]) -> Reply {
        let mut request = format!("*{}\r\n", words.len()).into_bytes();
        for word in words.iter().map(AsRef::as_ref) {
            request.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
        }
        self.0.get_mut().write_all(&request).unwrap();
        self.read()
    }

    fn read(&mut self) -> Reply {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        match line[..line.len() - 2].split_at(1) {
            ("+", "OK") => Reply::Ok,
            ("+", text) => Reply::Simple(text.to_owned().leak()),
            ("-", text) => Reply::Error(text.to_owned().into()),
            (":", number) => Reply::Integer(number.parse().unwrap()),
            (_, "-1") => Reply::Nil,
            ("*", count) => {
                Reply::Array((0..count.parse().unwrap()).map(|_| self.read()).collect())
            }
            (_, size) => {
                let mut data = vec![0; size.parse::<usize>().unwrap() + 2];
                self.0.read_exact(&mut data).unwrap();
                Reply::Bulk(Bytes::copy_from_slice(&data[..data.len() - 2]))
            }
        }
    }
}

impl Host for Redis {
    fn call(&mut self, words: &[Bytes], _: u32) -> Result<(Reply, u32), Exceeded> {
        Ok((self.execute(words), 0))
    }
}

pub fn compare(edition: Edition, scripts: impl IntoIterator<Item = String>) {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("socket");
    // Under this name, the program from `redis-tools` is the server.
    let mut command = Command::new("redis-check-rdb");
    command.arg0("redis-server").env("LC_ALL", "C").current_dir(&folder).stdout(Stdio::null());
    command.args(["--port", "0", "--save", "", "--unixsocket"]).arg(&socket);
    let _process = Process(command.spawn().expect("scripts/setup has installed Redis 7.0"));
    let stream = (0..500).find_map(|_| {
        std::thread::sleep(Duration::from_millis(20));
        UnixStream::connect(&socket).ok()
    });
    let mut redis = Redis(BufReader::new(stream.expect("Redis listens")));
    let mut engine = Engine::new(edition);
    let mut differences = Vec::<String>::new();
    let (keys, arguments) = (["a", "b"].map(Bytes::from), ["10", "x"].map(Bytes::from));
    for script in scripts {
        redis.execute(&["FLUSHALL"]);
        let theirs = redis.execute(&["EVAL", &script, "2", "a", "b", "10", "x"]);
        redis.execute(&["FLUSHALL"]);
        let ours =
            engine.run(script.as_bytes(), &keys, &arguments, 0, &mut { u32::MAX }, &mut redis);
        if ours.as_ref() != Ok(&theirs) {
            differences.push(format!("{script}\n  {ours:?}\n     {theirs:?}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn scripts_have_the_same_replies() {
    compare(Edition::First, SCRIPTS.lines().map(String::from));
    compare(Edition::Second, SCRIPTS.lines().chain(SECOND_SCRIPTS.lines()).map(String::from));
}

#[test]
fn first_lines_have_the_same_effect() {
    let lines =
        ["lua", "lua flags=", "lua flags=no-writes,allow-oom", "js", "lua a=b", "lua flags=x"];
    compare(Edition::Second, lines.map(|line| format!("#!{line}\n\nerror('here')")));
    assert!(lua::is_read_only(b"#!lua flags=allow-stale,no-writes\n"));
    assert!(!lua::is_read_only(b"#!lua\n-- flags=no-writes"));
}

#[test]
fn numbers_have_the_same_text() {
    let mut scripts: Vec<String> = Vec::new();
    for letter in "diouxXeEfgGs".chars() {
        let large = if "ouxX".contains(letter) { "" } else { "1e308, 1/0, -1/0" };
        for flags in ["", "-", "+", " ", "#", "0", "+0", "#0", "-0"] {
            scripts.extend(["", "12", ".0", ".1", "20.3", ".17", "99.99"].map(|size| {
                format!(
                    "local r = '' for _, x in ipairs{{0, tonumber('-0'), 1, -1, 0.5, 1.5, 2.5, 25,
                     0.125, -255.75, 1/3, 1e-4, 9.9e-5, 999999, 1e6, 1e14, 1e15, 1798761600.123456,
                     2^53, 2^63, 5e-324, {large}}}
                     do r = r .. string.format('%{flags}{size}{letter}|', x) end return r"
                )
            }));
        }
    }
    compare(Edition::Second, scripts);
}
