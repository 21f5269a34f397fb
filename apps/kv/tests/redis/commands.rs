//! Random commands.
//!
//! No key expires while the test runs, because the two stores would not agree on the moment: deadlines are in
//! the past, or at least a quarter of an hour away. Within a run, they are ten seconds apart, so that
//! `EXPIRE … GT` has the same result on both.

use base::Prng;
use bytes::Bytes;

use crate::collections;

const KEYS: &[&str] = &["a", "b", "c", "key:1", "key:2", ""];

/// Words in lower case are replaced by random ones.
const FORMS: &[&str] = &[
    "APPEND key value",
    "BITCOUNT key",
    "BITCOUNT key at at",
    "BITCOUNT key at at unit",
    "BITPOS key bit",
    "BITPOS key bit at",
    "BITPOS key bit at at",
    "BITPOS key bit at at unit",
    "CLIENT GETNAME",
    "CLIENT NO-EVICT on",
    "CLIENT SETNAME value",
    "COMMAND GETKEYS MSET key value key value",
    "COMMAND GETKEYS RENAME key key",
    "COMMAND GETKEYS ECHO key key",
    "CONFIG GET notify-*",
    "CONFIG SET notify-keyspace-events classes",
    "COPY key key",
    "COPY key key REPLACE",
    "COPY key key DB 0 REPLACE",
    "DECR key",
    "DECRBY key integer",
    "DEL key key",
    "DISCARD",
    "ECHO value",
    "EXISTS key key key",
    "EXPIRE key seconds",
    "EXPIRE key seconds condition",
    "EXPIRE key seconds condition condition",
    "EXPIREAT key unix",
    "EXPIREAT key unix condition",
    "EXPIRETIME key",
    "GET key",
    "GETBIT key offset",
    "GETDEL key",
    "GETEX key",
    "GETEX key EX seconds",
    "GETEX key EXAT unix",
    "GETEX key PERSIST",
    "GETEX key PX millis",
    "GETEX key PXAT unixmillis",
    "GETRANGE key at at",
    "GETSET key value",
    "INCR key",
    "INCRBY key integer",
    "INCRBYFLOAT key decimal",
    "INCRBYFLOAT key value",
    "INCRBYFLOAT key 0x10",
    "KEYS pattern",
    "LCS key key",
    "LCS key key IDX",
    "LCS key key IDX MINMATCHLEN at WITHMATCHLEN",
    "LCS key key LEN",
    "MGET key key key",
    "MSET key value key value",
    "MSETNX key value key value",
    "OBJECT ENCODING key",
    "OBJECT REFCOUNT key",
    "OBJECT FREQ key",
    "PERSIST key",
    "PEXPIRE key millis",
    "PEXPIRE key millis condition",
    "PEXPIREAT key unixmillis",
    "PEXPIREAT key unixmillis condition",
    "PEXPIRETIME key",
    "PSETEX key millis value",
    "PTTL key",
    "PUBLISH key value",
    "PUBSUB CHANNELS",
    "PUBSUB NUMPAT",
    "PUBSUB NUMSUB key key",
    "RANDOMKEY",
    "RENAME key key",
    "RENAMENX key key",
    "SCAN 0 COUNT 1000 MATCH pattern",
    "SELECT 0",
    "SET key decimal",
    "SET key value",
    "SET key value EX seconds",
    "SET key value EXAT unix option",
    "SET key value KEEPTTL option",
    "SET key value option PX millis",
    "SET key value PXAT unixmillis",
    "SET key value option option",
    "SETBIT key offset bit",
    "SETEX key seconds value",
    "SETNX key value",
    "SETRANGE key offset value",
    "STRLEN key",
    "SUBSTR key at at",
    "TIME",
    "TOUCH key key",
    "TTL key",
    "TYPE key",
    "UNLINK key key",
    "UNWATCH",
];

/// The forms that only runs with several databases have.
const DATABASE_FORMS: &[&str] = &[
    "SELECT database",
    "SELECT database",
    "SELECT database",
    "SELECT database",
    "MOVE key database",
    "MOVE any database",
    "MOVE queue database",
    "COPY key key DB database",
    "COPY any any DB database REPLACE",
    "DBSIZE",
    "KEYS *",
    "RANDOMKEY",
    "SCAN 0 COUNT 2",
    "EVAL call 0 SELECT database",
    "EVAL elsewhere 1 key database value",
    "flush",
];

/// Transactions omit forms with these parts: their replies depend on the time, are random, need further
/// commands, or have intended differences.
const INEXACT: &[&str] = &[
    "BITCOUNT", "BITPOS", "CLIENT", "COMMAND", "CONFIG", "FLOAT", "FLUSH", "flush", "GETEX",
    "KEYS", "LCS", "OBJECT", "PUB", "RAND", "SCAN", "SORT", "SPOP", "TIME", "TTL key", "XAT",
];

const VALUES: &[&[u8]] = &[
    b"",
    b"0",
    b"1",
    b"-7",
    b"42",
    b"007",
    b" 1",
    b"abc",
    b"hello world",
    b"3.25",
    b"1e3",
    b"inf",
    b"9223372036854775807",
    b"-9223372036854775808",
    b"9223372036854775808",
    b"\xff\xff\xff",
    b"\0\0\0\x01",
];
const DECIMALS: &[&str] =
    &["0", "0.1", "-0.1", "1.5", "+2", "-3.75", ".5", "10.", "1e1", "-25e-2", "1.2.3"];
const INTEGERS: &[&str] =
    &["0", "1", "-1", "17", "-100", "9223372036854775807", "-9223372036854775808", "1.5", "", "x"];
const POSITIONS: &[&str] = &[
    "0",
    "1",
    "2",
    "3",
    "7",
    "8",
    "20",
    "70",
    "200",
    "1000",
    "-1",
    "-2",
    "-3",
    "-9",
    "-60",
    "-1000",
    "x",
    "9223372036854775807",
    "-9223372036854775808",
];
const OFFSETS: &[&str] =
    &["0", "1", "6", "7", "8", "23", "59", "60", "61", "500", "2000", "-1", "x", "4294967296000"];
const TIMES: &[&str] = &["0", "-1", "x", "1.5", "9223372036854775807", "-9223372036854775808"];
const OPTIONS: &[&str] = &["NX", "xx", "GET", "KEEPTTL", "foo"];
const CONDITIONS: &[&str] = &["NX", "XX", "gt", "LT", "foo"];
const PATTERNS: &[&str] = &["*", "?", "[a-b]", "key:*", "k*2", "[^a]*", "\\a", "m1*"];
const DATABASES: &[&str] = &["0", "0", "0", "1", "1", "1", "15", "15", "16", "-1", "x"];
const WRITE_ELSEWHERE: &str =
    "redis.call('select', ARGV[1]) return redis.call('set', KEYS[1], ARGV[2])";

/// Generates the commands of a seed.
pub struct Generator {
    prng: Prng,
    deadlines: u64,
    has_collections: bool,
    begins_large: bool,
    has_databases: bool,
}

/// The words of a line.
pub fn words(line: &str) -> Vec<Bytes> {
    line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
}

/// Commands that reveal the whole state of a database.
fn final_reads(database: &str) -> impl Iterator<Item = Vec<Bytes>> {
    let reads = ["GET", "PTTL"]
        .iter()
        .flat_map(|name| KEYS.iter().map(move |key| words(&format!("{name} {key}"))));
    let collections = [
        "KEYS *",
        "DBSIZE",
        "HGETALL h",
        "SMEMBERS s",
        "SMEMBERS t",
        "LRANGE l 0 -1",
        "LRANGE k 0 -1",
        "LRANGE q 0 -1",
        "ZRANGE z 0 -1 WITHSCORES",
        "ZRANGE y 0 -1 WITHSCORES",
        "ZRANGE tied 0 -1",
    ];
    [words(&format!("SELECT {database}"))].into_iter().chain(reads).chain(collections.map(words))
}

impl Generator {
    /// The lowest bit of the seed is left for the protocol.
    pub fn new(seed: u64) -> Generator {
        Generator {
            prng: Prng::new(seed),
            deadlines: 0,
            has_collections: seed % 8 >= 2,
            begins_large: seed % 8 >= 4,
            has_databases: seed / 8 % 3 == 2,
        }
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.prng.below(choices.len() as u64) as usize]
    }

    fn form(&mut self) -> &'static str {
        if self.has_databases && self.prng.chance(1, 6) {
            return self.pick(DATABASE_FORMS);
        }
        let is_typed = self.has_collections && self.prng.chance(5, 6);
        self.pick(if is_typed { collections::FORMS } else { FORMS })
    }

    /// At least `count` commands, and then reads of all that they have left.
    pub fn commands(&mut self, count: usize) -> Vec<Vec<Bytes>> {
        let filling = if self.begins_large { collections::FILLING } else { &[] };
        let mut commands = Vec::from_iter(filling.iter().map(|form| self.command(form)));
        while commands.len() < count {
            if self.prng.chance(1, 30) {
                self.transaction(&mut commands);
            }
            let form = self.form();
            commands.push(self.command(form));
        }
        let databases = if self.has_databases { &["0", "1", "15"][..] } else { &["0"] };
        commands.extend(databases.iter().flat_map(|database| final_reads(database)));
        commands
    }

    fn transaction(&mut self, commands: &mut Vec<Vec<Bytes>>) {
        let watch = self.command("WATCH key key");
        for (start, count_max) in [(watch, 4), (words("MULTI"), 10)] {
            commands.push(start);
            for _ in 0..self.prng.below(count_max) {
                let form = self.form();
                if !INEXACT.iter().any(|part| form.contains(part)) {
                    commands.push(self.command(form));
                }
            }
        }
        commands.push(words("EXEC"));
    }

    /// A command of this form. Some have a word too many or too few.
    fn command(&mut self, form: &str) -> Vec<Bytes> {
        let mut words = Vec::new();
        for kind in form.split(' ') {
            match collections::many(kind, &mut self.prng) {
                Some(many) => words.extend(many.into_iter().map(Bytes::from)),
                None => words.push(self.word(kind)),
            }
        }
        match self.prng.below(60) {
            0 if words.len() > 1 => drop(words.pop()),
            1 => words.push(Bytes::from_static(self.pick(OPTIONS).as_bytes())),
            _ => {}
        }
        words
    }

    fn word(&mut self, kind: &str) -> Bytes {
        let text = match kind {
            "key" => self.pick(KEYS),
            "value" => return self.value(),
            "decimal" => self.pick(DECIMALS),
            "integer" => self.pick(INTEGERS),
            "at" => self.pick(POSITIONS),
            "offset" => self.pick(OFFSETS),
            "bit" => self.pick(&["0", "1", "0", "1", "0", "1", "2", "x"]),
            "unit" => self.pick(&["BIT", "byte", "BIT", "byte", "foo"]),
            "option" => self.pick(OPTIONS),
            "condition" => self.pick(CONDITIONS),
            // Not `A` with `n`: Redis 7.0 forgets the `n` in `CONFIG GET` and after a failed `CONFIG SET`.
            "classes" => self.pick(&["KEA", "nxKE$g", "Eg$", "K$n", "Kgx", "Esl", "A", "", "Kq"]),
            "database" => self.pick(DATABASES),
            "flush" => self.pick(&["FLUSHDB", "FLUSHDB", "FLUSHALL"]),
            "elsewhere" => WRITE_ELSEWHERE,
            "pattern" => self.pick(PATTERNS),
            "seconds" | "millis" | "unix" | "unixmillis" => return self.time(kind),
            other => match collections::choices(other) {
                Some(choices) => self.pick(choices),
                None => return Bytes::copy_from_slice(other.as_bytes()),
            },
        };
        Bytes::from_static(text.as_bytes())
    }

    fn value(&mut self) -> Bytes {
        if self.prng.chance(2, 3) {
            return Bytes::from_static(self.pick(VALUES));
        }
        // Few different bytes, so that values have something in common.
        let length = self.prng.below(200);
        (0..length).map(|_| self.pick(b"ab\0\xff")).collect()
    }

    fn time(&mut self, kind: &str) -> Bytes {
        if self.prng.chance(1, 8) {
            return Bytes::from_static(self.pick(TIMES).as_bytes());
        }
        self.deadlines += 1;
        // A permutation, so that all times of a run are different.
        let seconds = 1_000 + 10 * (self.deadlines * 7_919 % 10_007);
        let (start, unit) = match kind {
            "seconds" => (0, 1),
            "millis" => (0, 1_000),
            // In the year 2096, or in 1970.
            "unix" if self.prng.chance(4, 5) => (4_000_000_000, 1),
            "unixmillis" if self.prng.chance(4, 5) => (4_000_000_000, 1_000),
            _ => (0, 1),
        };
        Bytes::from(((start + seconds) * unit).to_string())
    }
}
