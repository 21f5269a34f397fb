//! Execution of reads.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;

use base::limits;
use bytes::Bytes;
use keyspace::{CellId, Kind, NEVER, position_of};

use super::KvMachine;
use super::answer::{Answer, Field, List, Pinned};
use crate::collections::{Usage, type_of};
use crate::command::{BitPos, Call, ObjectField, Range, Read, Scan, ValueType, WRONG_TYPE};
use crate::glob::{Exhausted, Matcher};
use crate::resp::Reply;

/// `SCAN` stops after this many buckets, which takes about a millisecond, even if it has found few keys.
const SCAN_BUCKETS_MAX: usize = 1 << 18;
/// Cursors have 53 bits, because some clients parse them as floating-point numbers.
const CURSOR_BITS: u32 = 53;
/// Number of bits in a cursor below the tag of the bucket. They are zero. Cursors of the first release have
/// 63 bits; their lower bits are ones if this version created the cursor, and arbitrary otherwise.
const CURSOR_BELOW_TAG: u32 = CURSOR_BITS - u32::BITS;

/// Values up to this length are stored with their header by Redis.
const EMBEDDED_MAX_BYTES: usize = 44;
/// The error for a client that asks for the value of a collection that is too large to have one.
pub const OVERSIZED: &str = "ERR the key is a collection of more than 16384 elements or 1 MiB: \
                             only Redis commands can read it";
const NOT_RECORDED: Reply = Reply::error("ERR accesses to keys are not recorded");

impl KvMachine {
    /// Like [`Read::cost`], for a read that has just been executed. That of a collection is set high, so that
    /// the service checks its memory after each long reply.
    #[inline]
    pub(crate) fn cost_of(&self, read: &Read) -> usize {
        read.cost() + if let Read::Collection(_) = read { self.usage.steps / 4 } else { 0 }
    }

    /// Executes a read of a collection between entries.
    fn read_collection(&mut self, call: &Call) -> Answer {
        self.usage = Usage { choices: self.usage.choices, ..Usage::default() };
        self.beside_entries(|machine| machine.execute_call(call, false))
    }

    /// Executes a read on the current state. `now_ms` is the node's estimate of the cluster's time, which is
    /// only used to compute times to live. Which keys are visible depends on [`clock_ms`](Self::clock_ms)
    /// alone.
    pub fn read(&mut self, read: &Read, now_ms: u64) -> Answer {
        match read {
            Read::Get(key) | Read::Value(key) => match self.visible(key) {
                item if self.is_collection(item) && matches!(read, Read::Get(_)) => {
                    WRONG_TYPE.into()
                }
                Some(item) if self.keyspace.cells().is_oversized(item) => {
                    Reply::error(OVERSIZED).into()
                }
                Some(item) => Answer::Value(self.pin(item)),
                None => Reply::Nil.into(),
            },
            Read::Collection(call) => self.read_collection(call),
            Read::StrLen(key)
            | Read::GetRange(key, _)
            | Read::GetBit(key, _)
            | Read::BitCount(key, _)
            | Read::BitPos(BitPos { key, .. })
                if self.has_collection(key) =>
            {
                WRONG_TYPE.into()
            }
            Read::MGet(keys) => self.get_several(keys),
            Read::Exists(keys) => {
                Reply::count(keys.iter().filter(|key| self.visible(key).is_some()).count()).into()
            }
            Read::StrLen(key) => {
                let length = |item| self.keyspace.cells().value_bytes(item);
                Reply::count(self.visible(key).map_or(0, length)).into()
            }
            Read::Ttl(key) => {
                self.ttl(key, now_ms, |ttl_ms| ttl_ms.saturating_add(500) / 1000).into()
            }
            Read::PTtl(key) => self.ttl(key, now_ms, |ttl_ms| ttl_ms).into(),
            Read::Type(key) => {
                let found = self.visible(key).and_then(|item| type_of(self.kind(item)));
                Reply::Simple(found.map_or("none", ValueType::name)).into()
            }
            Read::Keys(pattern) => self.keys(pattern, limits::KV_PATTERN_STEPS_MAX),
            Read::HasScripts(names) => self.scripts.has_each(names).into(),
            Read::Scan(scan) => self.scan(scan),
            Read::DbSize => Reply::count(self.keyspace.len_of(self.keyspace.selected())).into(),
            // The service remembers the keys of its client.
            Read::Watch(_) | Read::Subscribe(_) => Reply::Ok.into(),
            Read::RandomKey => self.random_key().into(),
            Read::ExpireTime(key) => {
                self.expire_time(key, |unix_ms| unix_ms.saturating_add(500) / 1000).into()
            }
            Read::PExpireTime(key) => self.expire_time(key, |unix_ms| unix_ms).into(),
            // Outside a transaction, the service answers with a date that need not be in the log yet.
            Read::Time => {
                KvMachine::time(self.unix_ms_of(now_ms.max(self.clock_ms())).unsigned_abs()).into()
            }
            Read::Object(field, key) => self.object(*field, key).into(),
            Read::GetRange(key, range) => self.get_range(key, *range),
            Read::GetBit(key, offset) => {
                let at = (offset / 8) as usize;
                let mask = 0x80 >> (offset % 8);
                let byte = self.visible(key).map_or(0, |item| self.byte_at(item, at));
                Reply::count(usize::from(byte & mask != 0)).into()
            }
            Read::BitCount(key, range) => {
                let count = |item| self.count_bits(item, *range);
                self.visible(key).map_or(Reply::Integer(0), count).into()
            }
            Read::BitPos(sought) => match self.visible(&sought.key) {
                Some(item) => self.find_bit(item, sought).into(),
                None => Reply::Integer(if sought.bit { -1 } else { 0 }).into(),
            },
            // The service holds the read back until the version differs.
            Read::Changed(key, _) => Reply::Integer(self.version(key).0.cast_signed()).into(),
            Read::Lcs(lcs) => self.common_subsequence(lcs).into(),
        }
    }

    /// The length of a key's value, if the key exists. That of an [oversized](Self::is_oversized) one is 0.
    pub fn value_length(&self, key: &[u8]) -> Option<usize> {
        self.visible(key).map(|item| self.keyspace.cells().value_bytes(item))
    }

    /// Whether a key is a collection that is too large to be read as a value.
    pub fn is_oversized(&self, key: &[u8]) -> bool {
        self.visible(key).is_some_and(|item| self.keyspace.cells().is_oversized(item))
    }

    /// A reference to a part of a key's value, if the value has that part.
    pub(crate) fn lend(&mut self, key: &[u8], part: core::ops::Range<usize>) -> Option<Pinned> {
        let item = self.visible(key)?;
        let length = self.keyspace.cells().value_bytes(item);
        (part.start <= part.end && part.end <= length).then(|| self.pin_part(item, part))
    }

    fn get_range(&mut self, key: &Bytes, range: Range) -> Answer {
        let Some(item) = self.visible(key).filter(|_| !range.is_reversed()) else {
            return Reply::text("").into();
        };
        let part = range.within(self.length(item) as u64);
        Answer::Value(self.pin_part(item, part.start as usize..part.end as usize))
    }

    fn random_key(&mut self) -> Reply {
        let Some(item) = self.keyspace.random(self.clock_ms()) else {
            return Reply::Nil;
        };
        let mut key = Vec::new();
        self.keyspace.cells().copy_key(item, &mut key);
        Reply::Bulk(key.into())
    }

    /// The time since 1970, in seconds and microseconds.
    pub(crate) fn time(unix_ms: u64) -> Reply {
        let seconds = unix_ms / 1000;
        let micros = unix_ms % 1000 * 1000;
        Reply::Array(Vec::from([seconds, micros].map(|number| Reply::from(number.to_string()))))
    }

    fn expire_time(&self, key: &Bytes, unit: fn(i64) -> i64) -> Reply {
        match self.visible(key).map(|item| self.keyspace.cells().deadline_ms(item)) {
            None => Reply::Integer(-2),
            Some(NEVER) => Reply::Integer(-1),
            Some(deadline_ms) => Reply::Integer(unit(self.unix_ms_of(deadline_ms))),
        }
    }

    fn object(&self, field: ObjectField, key: &Bytes) -> Reply {
        let Some(item) = self.visible(key) else {
            return Reply::Nil;
        };
        match field {
            ObjectField::Encoding if self.keyspace.cells().is_tree(item) => {
                Reply::text(match self.kind(item) {
                    Kind::List => "quicklist",
                    Kind::SortedSet => "skiplist",
                    _ => "hashtable",
                })
            }
            ObjectField::Encoding if self.is_collection(Some(item)) => Reply::text("listpack"),
            ObjectField::Encoding if self.number(item).is_some() => Reply::text("int"),
            ObjectField::Encoding if self.length(item) <= EMBEDDED_MAX_BYTES => {
                Reply::text("embstr")
            }
            ObjectField::Encoding => Reply::text("raw"),
            ObjectField::Memory => {
                Reply::count(self.keyspace.cells().cells_of(item) * super::CELL_BYTES)
            }
            ObjectField::RefCount => Reply::Integer(1),
            ObjectField::IdleTime | ObjectField::Freq => NOT_RECORDED,
        }
    }

    fn get_several(&mut self, keys: &[Bytes]) -> Answer {
        let string = |key: &Bytes| self.visible(key).filter(|it| !self.is_collection(Some(*it)));
        let items: Vec<Option<CellId>> = keys.iter().map(string).collect();
        let length = |item: &CellId| self.keyspace.cells().value_bytes(*item);
        let total: usize = items.iter().flatten().map(length).sum();
        if total > limits::KV_REPLY_MAX_BYTES {
            let text = format!(
                "ERR the values have {total} bytes, a reply at most {}: ask for fewer keys",
                limits::KV_REPLY_MAX_BYTES
            );
            return Reply::Error(Bytes::from(text)).into();
        }
        let items = items.into_iter().map(|item| item.map(|item| self.pin(item))).collect();
        Answer::List(Box::new(List { cursor: None, field: Field::Value, items }))
    }

    fn ttl(&self, key: &Bytes, now_ms: u64, unit: fn(u64) -> u64) -> Reply {
        match self.visible(key).map(|item| self.keyspace.cells().deadline_ms(item)) {
            None => Reply::Integer(-2),
            Some(NEVER) => Reply::Integer(-1),
            Some(deadline_ms) => {
                let left_ms = deadline_ms.saturating_sub(now_ms.max(self.clock_ms()));
                Reply::Integer(i64::try_from(unit(left_ms)).unwrap_or(i64::MAX))
            }
        }
    }

    /// The items in a bucket that are not expired.
    fn items_in(&self, bucket: usize) -> impl Iterator<Item = CellId> {
        let cells = self.keyspace.cells();
        self.keyspace.items(bucket).filter(|item| cells.deadline_ms(*item) > self.clock_ms())
    }

    pub(super) fn keys(&mut self, pattern: &[u8], steps_max: u64) -> Answer {
        if self.len() > limits::KV_KEYS_LISTED_MAX {
            let text = format!(
                "ERR KEYS lists at most {} keys and there are {}: use SCAN",
                limits::KV_KEYS_LISTED_MAX,
                self.len()
            );
            return Reply::Error(Bytes::from(text)).into();
        }
        let mut matcher = Matcher::new(steps_max);
        let mut found = Vec::new();
        let mut key = Vec::new();
        let mut next = 0;
        while let Some(bucket) = self.keyspace.table().next_used(next) {
            for item in self.items_in(bucket) {
                self.keyspace.cells().copy_key(item, &mut key);
                match matcher.matches(pattern, &key) {
                    Ok(true) => found.push(item),
                    Ok(false) => {}
                    Err(Exhausted) => {
                        return Reply::error(
                            "ERR the pattern is too much work for so many keys: use SCAN",
                        )
                        .into();
                    }
                }
            }
            next = bucket + 1;
        }
        self.list_keys(None, found)
    }

    fn list_keys(&mut self, cursor: Option<u64>, found: Vec<CellId>) -> Answer {
        let items = found.into_iter().map(|item| Some(self.pin(item))).collect();
        Answer::List(Box::new(List { cursor, field: Field::Key, items }))
    }

    /// Visits at least `count` keys, up to the end of a bucket; fewer if the pattern is too expensive to
    /// match.
    fn scan(&mut self, scan: &Scan) -> Answer {
        let mut matcher = Matcher::new(limits::KV_PATTERN_STEPS_MAX);
        let mut found = Vec::new();
        let mut seen = 0;
        let cursor = self.visit_from(scan.cursor, &mut |item, key| {
            seen += 1;
            let verdict = scan.pattern.as_ref().map_or(Ok(true), |it| matcher.matches(it, key));
            // If the matcher exhausts its steps, the other keys of the bucket are returned without
            // matching them, so that no match is ever missed.
            let has_type = |wanted: ValueType| type_of(self.kind(item)) == Some(wanted);
            if scan.kind.is_none_or(|wanted| wanted.is_some_and(has_type)) && verdict != Ok(false) {
                found.push(item);
            }
            seen >= scan.count || verdict == Err(Exhausted)
        });
        self.list_keys(Some(cursor), found)
    }

    /// Passes one page of the keys that begin with `prefix` to `found`, and returns the cursor of the next
    /// page. Cursors are those of `SCAN`: 0 is the beginning and the end.
    ///
    /// A page ends with the bucket in which `found` returns true, so a few more keys can follow. The work is
    /// bounded, so it can also end earlier, or be empty, although it is not the last.
    pub fn keys_with_prefix(
        &self,
        prefix: &[u8],
        cursor: u64,
        found: &mut dyn FnMut(&[u8]) -> bool,
    ) -> u64 {
        let mut seen = 0;
        self.visit_from(cursor, &mut |_, key| {
            seen += 1;
            key.starts_with(prefix) && found(key) || seen >= limits::KV_KEYS_LISTED_MAX
        })
    }

    /// Visits keys up to the end of the bucket in which `visit` returns true. Returns the next cursor.
    #[inline(never)]
    fn visit_from(&self, cursor: u64, visit: &mut dyn FnMut(CellId, &[u8]) -> bool) -> u64 {
        let table = self.keyspace.table();
        let mut key = Vec::new();
        let mut is_enough = false;
        let from = position_of_cursor(cursor);
        let first = table.bucket_of((from >> 31) as u32);
        let mut next = Some(first);
        while let Some(bucket) = next.and_then(|next| table.next_used(next)) {
            for item in self.items_in(bucket) {
                self.keyspace.cells().copy_key(item, &mut key);
                if bucket != first || position_of(&key) >= from {
                    is_enough |= visit(item, &key);
                }
            }
            next = (bucket + 1 < table.buckets()).then_some(bucket + 1);
            if is_enough || bucket - first >= SCAN_BUCKETS_MAX {
                break;
            }
        }
        let rest =
            next.and_then(|next| table.next_used(next)).and_then(|next| table.first_tag(next));
        rest.map_or(0, |tag| self.cursor_at(tag))
    }

    /// The cursor of the keys whose hash begins with `tag` or a greater value.
    fn cursor_at(&self, tag: u32) -> u64 {
        match self.settings.version {
            0 => (u64::from(tag) << 31) - 1,
            _ => u64::from(tag) << CURSOR_BELOW_TAG,
        }
    }
}

/// The 63-bit hash at which a cursor continues. The cursor may be one of this version or of the first
/// release.
fn position_of_cursor(cursor: u64) -> u64 {
    let is_new = cursor >> CURSOR_BITS == 0 && cursor.is_multiple_of(1 << CURSOR_BELOW_TAG);
    if is_new { cursor << (63 - CURSOR_BITS) } else { cursor.min(u64::MAX >> 1) }
}
