//! Checks of `wasi:keyvalue`, `wasi:config` and `wasi:logging`, and what the handler does with them.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};

use crate::drafts::{self as kv, Bytes, Either, Error, List, Maybe, Pair};

fn text(bytes: Bytes) -> String {
    String::from_utf8_lossy(bytes.items()).into()
}

fn maybe_text(value: Maybe<Bytes>) -> Option<String> {
    value.option().map(text)
}

fn explain(error: Error) -> String {
    if let Error::Other(reason) = error { text(reason) } else { format!("{error:?}") }
}

pub fn keyvalue() {
    let [all, default, app] = ["", "default", "app"].map(|it| kv::open(it.as_bytes()).unwrap());
    let value = |bucket, key: &str| maybe_text(kv::get(bucket, key.as_bytes()).unwrap());
    kv::set(app, b"/../\0", b"odd").unwrap();
    assert!([all, default].iter().all(|it| value(*it, "app:/../\0").unwrap() == "odd"));
    assert!(kv::open(&[b'b'; 255]).is_ok());
    assert!(matches!(kv::open(&[b'b'; 256]), Err(Error::NoSuchStore)));
    assert!(!kv::exists(app, &[b'k'; 1_020]).unwrap());
    assert!(explain(kv::exists(app, &[b'k'; 1_021]).unwrap_err()).contains("1024 bytes"));

    let [x, y, none] = [&b"x"[..], b"y", b"none"].map(List::of);
    kv::set_many(app, &[Pair(x, List::of(b"1")), Pair(y, List::of(b""))]).unwrap();
    assert_eq!((value(app, "y"), value(app, "none")), (Some(String::new()), None));
    assert_eq!(kv::increment(app, b"x", 41).unwrap(), 42);
    assert_eq!(kv::increment2(app, b"x", -44).unwrap(), -2);
    assert!(explain(kv::increment(app, b"x", 1).unwrap_err()).contains("negative"));
    assert!(explain(kv::increment(app, b"x", 1 << 63).unwrap_err()).contains("out of range"));
    assert!(explain(kv::increment(app, b"y", 1).unwrap_err()).contains("not an integer"));

    let found = kv::get_many(app, &[x, none]).unwrap();
    let found = found.items().iter().map(|it| it.option().map(|it| [text(it.0), text(it.1)]));
    assert!(found.eq([Some(["x".into(), "-1".into()]), None]));
    let found = kv::get_many2(app, &[x, none]).unwrap();
    let found = found.items().iter().map(|it| (text(it.0), maybe_text(it.1)));
    assert!(found.eq([("x".into(), Some("-1".into())), ("none".into(), None)]));
    kv::delete_many(app, &[none, x]).unwrap();
    assert!(kv::exists(app, b"y").unwrap() && !kv::exists(app, b"x").unwrap());
    kv::delete(app, b"y").and(kv::delete(app, b"y")).unwrap();
}

/// The number of keys in each page of a bucket, which is the same in both drafts.
pub fn pages(bucket: &str) -> String {
    let bucket = kv::open(bucket.as_bytes()).unwrap();
    assert!(explain(kv::list2(bucket, true, b"x").err().unwrap()).contains("cursor"));
    let mut counts = Vec::new();
    let mut cursor: Option<u64> = None;
    loop {
        let Pair(keys, next) = kv::list(bucket, cursor.is_some(), cursor.unwrap_or(9)).unwrap();
        let as_text = cursor.unwrap_or(9).to_string();
        let Pair(keys2, next2) = kv::list2(bucket, cursor.is_some(), as_text.as_bytes()).unwrap();
        assert!(keys.items().iter().map(List::items).eq(keys2.items().iter().map(List::items)));
        assert!(keys.items().iter().all(|key| key.items().starts_with(b"key")));
        counts.push(keys.items().len());
        cursor = next.option();
        assert_eq!(cursor.map(|it| it.to_string()), maybe_text(next2));
        if cursor.is_none() {
            return format!("{counts:?}");
        }
    }
}

/// Adds 1 to the key `count`, and returns the sum or the error.
pub fn increment() -> String {
    kv::increment(kv::open(b"").unwrap(), b"count", 1).map_or_else(explain, |sum| sum.to_string())
}

/// As [`increment`], but by compare-and-swap.
pub fn swap() -> String {
    let mut cas = kv::new_cas(kv::open(b"").unwrap(), b"count").unwrap();
    loop {
        let count = maybe_text(kv::current(cas).unwrap()).map_or(0, |it| it.parse().unwrap());
        let sum = (count + 1_u32).to_string();
        match kv::swap(cas, sum.as_bytes()) {
            Ok(()) => return sum,
            Err(Either::First(error)) => return explain(error),
            Err(Either::Second(again)) => cas = again,
        }
    }
}

/// Writes a value and reads it back. Returns its length or the error.
pub fn large(length: usize) -> String {
    let bucket = kv::open(b"").unwrap();
    let read = kv::set(bucket, b"large", &vec![7; length]).and_then(|()| kv::get(bucket, b"large"));
    read.map_or_else(explain, |value| value.option().unwrap().items().len().to_string())
}

/// Prints some single settings, and then all.
pub fn config() {
    for key in ["A", "a", "token", "binary", "", "..", "../../etc/motd", "\0", &"k".repeat(3_000)] {
        let value = kv::setting(key.as_bytes()).map(maybe_text);
        let value = value.unwrap_or_else(|error| error.option().map(text));
        kv::log(2, "", &value.unwrap_or("none".into()));
    }
    for Pair(name, value) in kv::settings().ok().unwrap().items() {
        kv::log(2, &text(*name), &text(*value));
    }
}

pub fn logging() {
    (0..6).for_each(|level| kv::log(level, "here", "two\nlines\r\x1b\n"));
    kv::log(2, &"c".repeat(256), &"m".repeat(4_096));
    kv::log(2, &"c".repeat(257), &("m".repeat(4_095) + "é"));
    kv::log(6, "", "");
}
