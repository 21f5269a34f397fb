//! Tests of the encoding of writes.

use super::*;
use crate::Command;
use proptest::prelude::*;

fn write(line: &str) -> Write {
    let words: Vec<Bytes> =
        line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
    match Command::parse(&words) {
        Ok(Command::Write(write)) => write,
        other => panic!("{line} is {other:?}"),
    }
}

fn encode(write: &Write) -> Bytes {
    let mut bytes = Vec::new();
    write.encode(&mut bytes);
    Bytes::from(bytes)
}

const WRITES: &[&str] = &[
    "SET k v",
    "SET k v NX GET PX 17",
    "SET k v XX KEEPTTL",
    "GETDEL k",
    "DEL a b c",
    "INCRBY k -9",
    "APPEND k tail",
    "MSET a 1 b 2",
    "EXPIRE k -1",
    "EXPIRE k 10 NX",
    "PEXPIRE k 10 XX",
    "PEXPIRE k 10 GT",
    "PEXPIRE k 10 LT",
    "PEXPIRE k 10 XX GT",
    "PEXPIRE k 10 XX LT",
    "PERSIST k",
    "FLUSHDB",
];

/// Writes that members of the first release cannot decode.
const NEW_WRITES: &[&str] = &[
    "SET k v IFEQ old EXAT 17",
    "SET k v IFNE old PXAT 17 GET",
    "SET k v EXAT 17",
    "SETNX k v",
    "MSETNX a 1 b 2",
    "DELEX k IFEQ v",
    "DELEX k IFNE v",
    "DELIFEQ k v",
    "GETEX k EX 9",
    "GETEX k PERSIST",
    "EXPIREAT k 17 NX",
    "PEXPIREAT k -17",
    "RENAME a b",
    "RENAMENX a b",
    "COPY a b",
    "COPY a b DB 0 REPLACE",
    "SETRANGE k 7 part",
    "SETBIT k 8388607 1",
    "INCRBYFLOAT k -0.1",
];

const TYPED_WRITES: &[&str] =
    &["HSET k f v", "ZPOPMIN k", "EVAL return 1 k a", "SCRIPT LOAD return", "SCRIPT FLUSH"];

const APPLICATION_WRITES: &[&str] = &["FLUSHALL", "MOVE k 3", "SADD k a", "BLPOP a b 1"];

fn version_before_databases(line: &str) -> u32 {
    Command::Write(write(line)).before_databases().unwrap().needs_version()
}

/// What has become a command of its own is still the `SET` or `DEL` that every member knows.
#[test]
fn only_new_writes_need_a_new_version() {
    for line in WRITES.iter().chain(&["SETEX k 1 v", "PSETEX k 1 v", "GETSET k v", "UNLINK a b"]) {
        assert_eq!(write(line).needs_version(), 0, "{line}");
    }
    for line in TYPED_WRITES {
        assert_eq!(write(line).needs_version(), TYPES_VERSION, "{line}");
    }
    for line in NEW_WRITES {
        assert_eq!(version_before_databases(line), 1, "{line}");
    }
    for line in APPLICATION_WRITES {
        assert_eq!(write(line).needs_version(), APPLICATIONS_VERSION, "{line}");
    }
    assert_eq!(version_before_databases("FLUSHALL"), 0);
}

#[test]
fn every_write_comes_back_and_no_part_of_one_is_one() {
    for line in WRITES.iter().chain(NEW_WRITES).chain(TYPED_WRITES).chain(APPLICATION_WRITES) {
        let (write, bytes) = (write(line), encode(&write(line)));
        let spare = write.encoded_length().checked_sub(bytes.len());
        assert!(spare.is_some_and(|spare| spare < 24), "{line}: {spare:?}");
        assert_eq!(Write::decode(&bytes), Ok(write), "{line}");
        for length in 0..bytes.len() {
            assert_eq!(Write::decode(&bytes.slice(..length)), Err(DecodeError), "{line}");
        }
        let longer = Bytes::from([&bytes[..], b"x"].concat());
        assert_eq!(Write::decode(&longer), Err(DecodeError), "{line}");
    }
}

#[test]
fn keys_and_values_are_held_to_their_limits() {
    let at = Write::Append {
        key: Bytes::from(vec![b'k'; limits::KEY_MAX_BYTES]),
        tail: Bytes::from(vec![b'v'; limits::VALUE_MAX_BYTES]),
    };
    assert_eq!(Write::decode(&encode(&at)), Ok(at));
    let key = Bytes::from(vec![b'k'; limits::KEY_MAX_BYTES + 1]);
    assert_eq!(Write::decode(&encode(&Write::Persist(key))), Err(DecodeError));
    let tail = Bytes::from(vec![b'v'; limits::VALUE_MAX_BYTES + 1]);
    let above = Write::Append { key: Bytes::new(), tail };
    assert_eq!(Write::decode(&encode(&above)), Err(DecodeError));
    assert_eq!(Write::decode(&encode(&Write::Del(vec![]))), Err(DecodeError));
    let range =
        |offset| Write::SetRange { key: Bytes::new(), offset, bytes: Bytes::from_static(b"x") };
    let end = limits::VALUE_MAX_BYTES as u32;
    assert!(Write::decode(&encode(&range(end - 1))).is_ok());
    assert_eq!(Write::decode(&encode(&range(end))), Err(DecodeError));
    let bit = Write::SetBit { key: Bytes::new(), offset: 8 * end, bit: true };
    assert_eq!(Write::decode(&encode(&bit)), Err(DecodeError));
    let keys = vec![Bytes::new(); limits::COMMAND_WORDS_MAX + 1];
    assert_eq!(Write::decode(&encode(&Write::Del(keys))), Err(DecodeError));
}

proptest! {
    #[test]
    fn any_bytes_are_read_without_panic(
        mut bytes in proptest::collection::vec(any::<u8>(), 0..60),
        tag in 0u8..20,
    ) {
        if let Some(first) = bytes.first_mut() {
            *first = tag;
        }
        let bytes = Bytes::from(bytes);
        if let Ok(write) = Write::decode(&bytes) {
            prop_assert_eq!(encode(&write), bytes);
        }
    }
}
