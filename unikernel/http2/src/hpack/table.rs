//! The static and the dynamic table of HPACK (RFC 7541, section 2.3).

use alloc::boxed::Box;
use alloc::collections::VecDeque;

/// Maximum size of the dynamic table. A peer may assume this much before it has seen any setting.
pub const TABLE_MAX_BYTES: usize = 4_096;

/// What an entry counts in addition to its name and value.
const ENTRY_OVERHEAD_BYTES: usize = 32;

/// The names of the static table. The first one has the index 1.
pub static STATIC_NAMES: [&str; 61] = [
    ":authority",
    ":method",
    ":method",
    ":path",
    ":path",
    ":scheme",
    ":scheme",
    ":status",
    ":status",
    ":status",
    ":status",
    ":status",
    ":status",
    ":status",
    "accept-charset",
    "accept-encoding",
    "accept-language",
    "accept-ranges",
    "accept",
    "access-control-allow-origin",
    "age",
    "allow",
    "authorization",
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-length",
    "content-location",
    "content-range",
    "content-type",
    "cookie",
    "date",
    "etag",
    "expect",
    "expires",
    "from",
    "host",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-range",
    "if-unmodified-since",
    "last-modified",
    "link",
    "location",
    "max-forwards",
    "proxy-authenticate",
    "proxy-authorization",
    "range",
    "referer",
    "refresh",
    "retry-after",
    "server",
    "set-cookie",
    "strict-transport-security",
    "transfer-encoding",
    "user-agent",
    "vary",
    "via",
    "www-authenticate",
];

/// The values of its first entries. Those of the others are empty.
pub static STATIC_VALUES: [&str; 16] = [
    "",
    "GET",
    "POST",
    "/",
    "/index.html",
    "http",
    "https",
    "200",
    "204",
    "206",
    "304",
    "400",
    "404",
    "500",
    "",
    "gzip, deflate",
];

/// A field in the dynamic table.
pub struct Entry {
    name_and_value: Box<[u8]>,
    name_bytes: usize,
}

impl Entry {
    /// Copies a field.
    pub fn new(name: &[u8], value: &[u8]) -> Entry {
        Entry { name_and_value: [name, value].concat().into(), name_bytes: name.len() }
    }

    fn size(&self) -> usize {
        self.name_and_value.len() + ENTRY_OVERHEAD_BYTES
    }
}

/// The fields that the peer can refer to by index.
pub struct Table {
    /// The dynamic entries, the newest first.
    entries: VecDeque<Entry>,
    size: usize,
    capacity: usize,
}

impl Table {
    /// A table without dynamic entries.
    pub fn new() -> Table {
        Table { entries: VecDeque::new(), size: 0, capacity: TABLE_MAX_BYTES }
    }

    /// The name and the value at an index.
    pub fn get(&self, index: usize) -> Option<(&[u8], &[u8])> {
        let position = index.checked_sub(1)?;
        if let Some(name) = STATIC_NAMES.get(position) {
            return Some((name.as_bytes(), STATIC_VALUES.get(position).unwrap_or(&"").as_bytes()));
        }
        let entry = self.entries.get(position - STATIC_NAMES.len())?;
        Some(entry.name_and_value.split_at(entry.name_bytes))
    }

    /// Adds an entry and evicts the oldest ones. An entry that is larger than the table empties it.
    pub fn insert(&mut self, entry: Entry) {
        self.size += entry.size();
        self.entries.push_front(entry);
        self.evict();
    }

    /// Changes the capacity, in bytes. Returns `None` if it is above [`TABLE_MAX_BYTES`].
    pub fn resize(&mut self, capacity: usize) -> Option<()> {
        (capacity <= TABLE_MAX_BYTES).then(|| {
            self.capacity = capacity;
            self.evict();
        })
    }

    /// The size of the dynamic entries as HPACK counts it, which is close to the memory that they take.
    pub fn size(&self) -> usize {
        self.size
    }

    fn evict(&mut self) {
        while self.size > self.capacity
            && let Some(entry) = self.entries.pop_back()
        {
            self.size -= entry.size();
        }
    }
}
