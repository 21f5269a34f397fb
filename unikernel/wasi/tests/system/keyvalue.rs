//! The requests to the store that need no path.

use base::limits::{KEY_MAX_BYTES, WASI_VALUES_MIN_BYTES};
use wasi::Operation::{Add, Delete, Exists, Get, Put, Scan, Swap, Version};
use wasi::{Limits, Reply, testing};

use crate::keys::{request, with_memory};
use crate::support::{
    BLOCKED, BUSY, DATA, DOM, FAULT, FBIG, INVAL, NAMETOOLONG, NOENT, PATH, Puppet, ROOT, VECTOR,
    pattern,
};

const GET: u64 = 260;
const PUT: u64 = 261;
const FETCH: u64 = 268;

/// No path can name it.
const KEY: &str = "../\0";

fn ask(puppet: &mut Puppet, advice: u64, key: &str, value: &[u8], number: u64) -> Result<u64, u8> {
    puppet.poke(PATH, key.as_bytes());
    puppet.poke(DATA, value);
    let block = [PATH | (key.len() as u64) << 32, DATA | (value.len() as u64) << 32, 0];
    puppet.poke_words(VECTOR, &block);
    puppet.call("fd_advise", &[ROOT, VECTOR, number, advice])
}

fn fetch(puppet: &mut Puppet) -> Result<Vec<u8>, u8> {
    let length = puppet.word(VECTOR + 16);
    if length > 0 {
        puppet.call("fd_advise", &[ROOT, DATA, length, FETCH])?;
    }
    Ok(puppet.peek(DATA, length))
}

#[test]
fn each_operation_survives_snapshots_and_has_its_answer() {
    let mut puppet = Puppet::moving(Limits::default());
    let page = Reply::Keys { keys: &[b"", b"/a"], cursor: b"17" };
    for (advice, operation, reply, outcome) in [
        (GET, Get, Reply::Value(b"value"), Ok(&b"value"[..])),
        (GET, Get, Reply::Missing, Err(NOENT)),
        (PUT, Put, Reply::Done, Ok(b"")),
        (262, Delete, Reply::Done, Ok(b"")),
        (263, Exists, Reply::Done, Ok(b"")),
        (263, Exists, Reply::Missing, Err(NOENT)),
        (264, Add(-1), Reply::Number(-2), Ok(b"\xfe\xff\xff\xff\xff\xff\xff\xff")),
        (264, Add(-1), Reply::NoNumber, Err(DOM)),
        (265, Version, Reply::Number(7), Ok(b"\x07\0\0\0\0\0\0\0")),
        (266, Swap(u64::MAX), Reply::Done, Ok(b"")),
        (266, Swap(u64::MAX), Reply::Changed, Err(BUSY)),
        (267, Scan(u64::MAX), page, Ok(b"\x02\x0017\0\0\x02\0/a")),
    ] {
        assert_eq!(ask(&mut puppet, advice, KEY, b"new", u64::MAX), Err(BLOCKED));
        let answered = puppet.answer(request(operation, KEY, b"new"), reply);
        assert_eq!(
            answered.and_then(|_| fetch(&mut puppet)),
            outcome.map(Vec::from),
            "{operation:?}"
        );
        assert!(puppet.outputs().is_empty(), "{operation:?} is repeated");
    }
}

#[test]
fn an_answer_is_fetched_once_and_never_answers_another_request() {
    let mut puppet = Puppet::moving(Limits::default());
    let get = |puppet: &mut Puppet| {
        assert_eq!(ask(puppet, GET, KEY, b"", 0), Err(BLOCKED));
        puppet.answer(request(Get, KEY, b""), Reply::Value(&pattern(50_000))).unwrap();
    };
    get(&mut puppet);
    get(&mut puppet);
    let holding = puppet.process.usage().system_bytes;
    assert_eq!([fetch(&mut puppet), fetch(&mut puppet)], [Ok(pattern(50_000)), Err(INVAL)]);
    assert_eq!(puppet.process.usage().system_bytes, holding - 50_000);
    for (address, length, errno) in [
        (DATA, 49_999, INVAL),
        (testing::MEMORY_BYTES - 1, 50_000, FAULT),
        (u64::MAX, 50_000, FAULT),
    ] {
        get(&mut puppet);
        assert_eq!(puppet.call("fd_advise", &[ROOT, address, length, FETCH]), Err(errno));
    }
}

#[test]
fn keys_values_pages_and_addresses_are_checked() {
    const MOST: usize = WASI_VALUES_MIN_BYTES;
    let start = || Puppet::new(with_memory(512 << 10));
    for (key_bytes, value_bytes, errno) in
        [(KEY_MAX_BYTES, MOST, BLOCKED), (KEY_MAX_BYTES + 1, 0, NAMETOOLONG), (0, MOST + 1, FBIG)]
    {
        let outcome = ask(&mut start(), PUT, &"k".repeat(key_bytes), &pattern(value_bytes), 0);
        assert_eq!(outcome, Err(errno));
    }
    let mut puppet = start();
    for (length, outcome) in [(MOST, Ok(0)), (MOST + 1, Err(FBIG))] {
        ask(&mut puppet, GET, KEY, b"", 0).unwrap_err();
        assert_eq!(puppet.answer(request(Get, KEY, b""), Reply::Value(&pattern(length))), outcome);
    }
    for (count, outcome) in [(127, Ok(0)), (128, Err(FBIG))] {
        ask(&mut puppet, 267, "*", b"", 0).unwrap_err();
        let page = Reply::Keys { keys: &vec![&[0; KEY_MAX_BYTES][..]; count], cursor: b"" };
        assert_eq!(puppet.answer(request(Scan(0), "*", b""), page), outcome);
    }
    puppet.poke_words(VECTOR, &[0, testing::MEMORY_BYTES | 1 << 32]);
    for block in [VECTOR, testing::MEMORY_BYTES - 19, u64::MAX] {
        assert_eq!(puppet.call("fd_advise", &[ROOT, block, 0, PUT]), Err(FAULT));
    }
    assert!(puppet.outputs().is_empty());
}
