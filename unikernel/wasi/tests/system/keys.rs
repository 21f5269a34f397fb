//! `/kv`: which requests a call makes, and how failures reach the program.

use base::limits::{KEY_MAX_BYTES, WASI_LISTED_KEYS_MAX, WASI_VALUES_MIN_BYTES};
use wasi::Operation::{self, Append, Create, Delete, Get, List, Overwrite, Put};
use wasi::{Limits, Reply, ReplyError, Request, Status, Ticket};

use crate::support::{
    ACCES, APPEND, BADF, BLOCKED, CREATE, DATA, DIRECTORY, EXCLUSIVE, EXIST, FBIG, IO, NAMETOOLONG,
    NETDOWN, NOENT, NOSPC, PERM, Puppet, RESULT, TRUNCATE, pattern,
};

pub fn request(operation: Operation, key: &str, value: &[u8]) -> Request {
    Request { operation, key: key.into(), value: value.into() }
}

fn open_existing(puppet: &mut Puppet, flags: u64, value: &[u8]) -> Result<u64, u8> {
    assert_eq!(puppet.open("kv/k", flags), Err(BLOCKED));
    puppet.answer(request(Get, "k", b""), Reply::Value(value))
}

#[test]
fn replacing_a_value_is_one_request_and_returns_when_that_is_committed() {
    let mut puppet = Puppet::moving(Limits::default());
    let fd = puppet.open("kv/a/../b", CREATE | TRUNCATE).unwrap();
    let value = pattern(40_000);
    assert_eq!(puppet.write(fd, &value), Err(BLOCKED));
    assert_eq!((puppet.wait(100_000), puppet.process.poll_timeout()), (Err(BLOCKED), None));
    assert_eq!(puppet.answer(request(Put, "a/../b", &value), Reply::Done), Ok(40_000));
    assert_eq!((puppet.close(fd), puppet.outputs().len()), (Ok(0), 0));
}

#[test]
fn other_writes_send_only_their_bytes() {
    let mut puppet = Puppet::moving(Limits::default());
    let fd = open_existing(&mut puppet, 0, b"hello").unwrap();
    assert_eq!(puppet.read(fd, 2).unwrap(), b"he");
    puppet.write(fd, b"L").unwrap_err();
    assert_eq!(puppet.answer(request(Overwrite(2), "k", b"L"), Reply::Done), Ok(1));
    puppet.call("fd_filestat_set_size", &[fd, 4]).unwrap_err();
    puppet.answer(request(Put, "k", b"heLl"), Reply::Done).unwrap();

    puppet.open("kv/k", CREATE | APPEND).unwrap_err();
    assert_eq!(puppet.answer(request(Create, "k", b""), Reply::Exists), Err(BLOCKED));
    let fd = puppet.answer(request(Get, "k", b""), Reply::Value(b"one")).unwrap();
    puppet.write(fd, b"two").unwrap_err();
    assert_eq!(puppet.answer(request(Append, "k", b"two"), Reply::Done), Ok(3));
    puppet.seek(fd, 0);
    assert_eq!(puppet.read(fd, 9).unwrap(), b"onetwo");
}

#[test]
fn a_failed_write_is_reported_and_does_not_truncate() {
    for (reply, errno) in [
        (Reply::Full, NOSPC),
        (Reply::Denied, ACCES),
        (Reply::Unavailable, NETDOWN),
        (Reply::Unknown, IO),
    ] {
        let mut puppet = Puppet::moving(Limits::default());
        let fd = open_existing(&mut puppet, TRUNCATE, b"old").unwrap();
        for _ in 0..2 {
            puppet.write(fd, b"new").unwrap_err();
            assert_eq!(puppet.answer(request(Put, "k", b"new"), reply), Err(errno));
        }
        assert_eq!((puppet.close(fd), puppet.outputs().len()), (Ok(0), 0));
    }
}

#[test]
fn a_truncation_alone_is_committed_by_sync_close_or_exit() {
    let mut puppet = Puppet::moving(Limits::default());
    for (name, afterwards) in [("fd_sync", Ok(0)), ("fd_close", Err(BADF))] {
        let fd = puppet.open("kv/k", CREATE | TRUNCATE).unwrap();
        assert_eq!(puppet.call(name, &[fd]), Err(BLOCKED));
        let (reply, outcome) =
            if name == "fd_sync" { (Reply::Done, Ok(0)) } else { (Reply::Unknown, Err(IO)) };
        assert_eq!(puppet.answer(request(Put, "k", b""), reply), outcome);
        assert_eq!(puppet.close(fd), afterwards);
    }
    puppet.open("kv/k", CREATE | TRUNCATE).unwrap();
    puppet.call("proc_exit", &[1]).unwrap_err();
    assert_eq!(puppet.process.status(), Status::Waiting);
    puppet.answer(request(Put, "k", b""), Reply::Done).unwrap_err();
    assert_eq!(puppet.process.status(), Status::Exited(1));
}

#[test]
fn a_file_that_is_renamed_into_the_store_is_one_write() {
    let mut puppet = Puppet::moving(with_memory(512 << 10));
    let fd = puppet.open("tmp/new", CREATE).unwrap();
    assert_eq!([puppet.write(fd, b"one "), puppet.write(fd, b"two")], [Ok(4), Ok(3)]);
    let resize =
        |puppet: &mut Puppet, size| puppet.call("fd_filestat_set_size", &[fd, size as u64]);
    resize(&mut puppet, WASI_VALUES_MIN_BYTES + 1).unwrap();
    assert_eq!(puppet.rename("tmp/new", "kv/k"), Err(FBIG));
    resize(&mut puppet, WASI_VALUES_MIN_BYTES).unwrap();
    let mut value = b"one two".to_vec();
    value.resize(WASI_VALUES_MIN_BYTES, 0);
    for (reply, outcome) in [(Reply::Full, Err(NOSPC)), (Reply::Done, Ok(0))] {
        assert_eq!(puppet.rename("tmp/new", "kv/k"), Err(BLOCKED));
        assert_eq!(puppet.answer(request(Put, "k", &value), reply), outcome);
        assert_eq!(puppet.stat("tmp/new").is_ok(), outcome.is_err());
    }
}

#[test]
fn missing_and_existing_keys() {
    let mut puppet = Puppet::moving(Limits::default());
    puppet.open("kv/k", 0).unwrap_err();
    assert_eq!(puppet.answer(request(Get, "k", b""), Reply::Missing), Err(NOENT));
    for (reply, outcome) in [(Reply::Exists, Err(EXIST)), (Reply::Done, Ok(5))] {
        puppet.open("kv/k", CREATE | EXCLUSIVE | TRUNCATE).unwrap_err();
        assert_eq!(puppet.answer(request(Create, "k", b""), reply), outcome);
    }
    for (reply, outcome) in [(Reply::Missing, Err(NOENT)), (Reply::Done, Ok(0))] {
        puppet.at("path_unlink_file", "kv/k").unwrap_err();
        assert_eq!(puppet.answer(request(Delete, "k", b""), reply), outcome);
    }
    assert_eq!(puppet.at("path_create_directory", "kv/d"), Err(PERM));
}

#[test]
fn a_request_is_reported_once_and_takes_only_its_reply() {
    let mut puppet = Puppet::new(Limits::default());
    puppet.open("kv/k", 0).unwrap_err();
    let (ticket, _) = puppet.request();
    let now = puppet.now;
    puppet.process.streams_mut().connect(0).unwrap();
    assert_eq!((puppet.finish(), puppet.outputs().len()), (Err(BLOCKED), 0));
    let mut reply = |ticket, reply| puppet.process.handle_reply(ticket, reply, now);
    assert_eq!(reply(Ticket(ticket.0 + 1), Reply::Missing), Err(ReplyError::NotPending));
    assert_eq!(reply(ticket, Reply::Done), Err(ReplyError::Mismatch));
    assert_eq!(reply(ticket, Reply::Missing), Ok(()));
    assert_eq!(reply(ticket, Reply::Value(b"")), Err(ReplyError::NotPending));
    assert_eq!(puppet.finish(), Err(NOENT));
}

#[test]
fn a_listing_continues_across_pages_and_skips_keys_without_a_path() {
    let mut puppet = Puppet::moving(Limits::default());
    let fd = puppet.open("kv", DIRECTORY).unwrap();
    puppet.call("fd_readdir", &[fd, DATA, 1_000, 0, RESULT]).unwrap_err();
    let (ticket, _) = puppet.request();
    let too_many = Reply::Keys { keys: &[&b"k"[..]; WASI_LISTED_KEYS_MAX + 1], cursor: b"" };
    assert_eq!(
        puppet.process.handle_reply(ticket, too_many, puppet.now),
        Err(ReplyError::Mismatch)
    );
    assert_eq!(puppet.finish(), Err(BLOCKED));
    let first = Reply::Keys { keys: &[b"a", b"/x", b"../y", b"z\0", b"", b"b/c"], cursor: b"1" };
    puppet.answer(request(List, "", b""), first).unwrap_err();
    puppet.answer(request(List, "1", b""), Reply::Keys { keys: &[], cursor: b"2" }).unwrap_err();
    let length = puppet.answer(request(List, "2", b""), Reply::Keys { keys: &[b"d"], cursor: b"" });
    let names: Vec<_> = puppet.entries(length.unwrap()).into_iter().map(|(_, name)| name).collect();
    assert_eq!(names, [".", "..", "a", "b/c", "d"]);

    // A failure must not look like the end.
    puppet.call("fd_readdir", &[fd, DATA, 1_000, 3, RESULT]).unwrap_err();
    puppet.answer(request(List, "", b""), first).unwrap_err();
    assert_eq!(puppet.answer(request(List, "1", b""), Reply::Unknown), Err(IO));
}

#[test]
fn the_limits_on_keys_and_values() {
    for length in [WASI_VALUES_MIN_BYTES, WASI_VALUES_MIN_BYTES + 1, 3 * WASI_VALUES_MIN_BYTES] {
        let mut puppet = Puppet::new(with_memory(512 << 10));
        let fits = length == WASI_VALUES_MIN_BYTES;
        let fd = puppet.open("kv/k", CREATE | TRUNCATE).unwrap();
        assert_eq!(puppet.write(fd, &pattern(length)), Err(if fits { BLOCKED } else { FBIG }));
        let mut puppet = Puppet::new(with_memory(512 << 10));
        assert_eq!(open_existing(&mut puppet, 0, &pattern(length)).is_ok(), fits);
        // The limit applies to all open keys together.
        assert_eq!(open_existing(&mut puppet, 0, b"x").err(), fits.then_some(FBIG));
        puppet.seek(5, i64::MAX as u64);
        assert_eq!(puppet.write(5, b"x"), Err(FBIG));
    }
    let mut puppet = Puppet::new(Limits::default());
    let lengths = [KEY_MAX_BYTES, KEY_MAX_BYTES + 1, 2_000];
    let outcomes =
        lengths.map(|it| puppet.open(&format!("kv/{}", "k".repeat(it)), CREATE | TRUNCATE));
    assert_eq!(outcomes, [Ok(5), Err(NAMETOOLONG), Err(NAMETOOLONG)]);
}

pub fn with_memory(touched_bytes: u64) -> Limits {
    Limits { runtime: wasm::Limits { touched_bytes, ..Default::default() }, ..Limits::default() }
}

#[test]
fn with_more_memory_values_may_be_as_large_as_those_of_clients() {
    for (memory_mib, most) in [(1, 256 << 10), (4, 1 << 20), (64, 1536 << 10)] {
        for length in [most, most + 1] {
            let mut puppet = Puppet::new(with_memory(memory_mib << 20));
            let opened = open_existing(&mut puppet, 0, &pattern(length));
            assert_eq!(opened.err(), (length > most).then_some(FBIG), "{memory_mib} MiB");
        }
    }
}
