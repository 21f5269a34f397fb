//! The table of commands: their names, arity, and the metadata that `COMMAND` returns.

use acl::Permission;

use super::name::Name;

/// Which arguments of a command are keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keys {
    /// None.
    None,
    /// The first argument.
    First,
    /// The first two arguments.
    FirstTwo,
    /// Every argument.
    All,
    /// Every second argument, starting with the first.
    Pairs,
}

/// A row of the command table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Spec {
    /// Identifies the command.
    pub(super) id: Name,
    /// The name, in lower case.
    pub name: &'static str,
    /// The number of words, including the name. If negative, its absolute value is the minimum.
    pub arity: i64,
    /// The flags, as named by Redis.
    pub flags: &'static [&'static str],
    /// Which arguments are keys.
    pub keys: Keys,
    /// The command's group in the manual.
    pub group: &'static str,
    /// The version of Redis that introduced the command.
    pub since: &'static str,
    /// A short description.
    pub summary: &'static str,
    /// What a user needs for it, beside rights to its keys.
    pub permission: Permission,
}

impl Spec {
    /// A command of another service of the node. The fields of [`Spec`] describe the parameters.
    pub const fn of_service(
        name: &'static str,
        arity: i64,
        permission: Permission,
        group: &'static str,
        summary: &'static str,
    ) -> Spec {
        let flags = if permission.is_change { WRITE_SLOW } else { READ_SLOW };
        let id = Name::Service;
        let keys = Keys::None;
        let since = "7.0.0";
        Spec { id, name, arity, flags, keys, group, since, summary, permission }
    }

    /// Whether a client may send it before it has authenticated.
    pub fn is_for_anybody(&self) -> bool {
        matches!(self.id, Name::Auth | Name::Hello | Name::Quit | Name::Reset)
    }

    /// Whether the command changes data.
    pub fn is_write(&self) -> bool {
        self.flags.contains(&"write")
    }

    /// Whether the command accepts this number of words, including the name.
    pub fn accepts(&self, words: usize) -> bool {
        let words = i64::try_from(words).unwrap_or(i64::MAX);
        if self.arity < 0 { words >= -self.arity } else { words == self.arity }
    }
}

const fn row(
    id: Name,
    name: &'static str,
    arity: i64,
    flags: &'static [&'static str],
    keys: Keys,
    (group, since, summary): (&'static str, &'static str, &'static str),
) -> Spec {
    let permission = super::needs::of_row(name, flags, group);
    Spec { id, name, arity, flags, keys, group, since, summary, permission }
}

const READ: &[&str] = &["readonly", "fast"];
const READ_SLOW: &[&str] = &["readonly"];
const WRITE: &[&str] = &["write", "fast"];
const WRITE_SLOW: &[&str] = &["write"];
const GROW: &[&str] = &["write", "denyoom", "fast"];
const GROW_SLOW: &[&str] = &["write", "denyoom"];
const LOCAL: &[&str] = &["loading", "stale", "fast"];
const SERVER: &[&str] = &["loading", "stale"];
const CONNECTION: &[&str] = &["noscript", "loading", "stale", "fast", "no_auth", "allow_busy"];
/// Commands with subcommands. Redis gives flags only to the subcommands.
const CONTAINER: &[&str] = &[];

const EVAL_RO: &[&str] =
    &["readonly", "noscript", "stale", "skip_monitor", "no_mandatory_keys", "movablekeys"];
const EVAL: &[&str] = EVAL_RO.split_at(1).1;
const PUBSUB: &[&str] = &["pubsub", "noscript", "loading", "stale"];
const TRANSACTION: &[&str] = &["noscript", "loading", "stale", "fast", "allow_busy"];

/// All commands of the store, sorted by name.
#[rustfmt::skip]
pub static TABLE: &[Spec] = &[
    row(Name::Append, "append", 3, GROW, Keys::First,
        ("string", "2.0.0", "Append a value to a key")),
    row(Name::Auth, "auth", -2, CONNECTION, Keys::None,
        ("connection", "1.0.0", "Authenticate to the server")),
    row(Name::BitCount, "bitcount", -2, READ_SLOW, Keys::First,
        ("bitmap", "2.6.0", "Count the bits that are set")),
    row(Name::BitPos, "bitpos", -3, READ_SLOW, Keys::First,
        ("bitmap", "2.8.7", "Find the first bit that is set or clear")),
    row(Name::Client, "client", -2, CONTAINER, Keys::None,
        ("connection", "2.4.0", "Look at and name connections")),
    row(Name::Command, "command", -1, SERVER, Keys::None,
        ("server", "2.8.13", "Get details about commands")),
    row(Name::Config, "config", -2, CONTAINER, Keys::None,
        ("server", "2.0.0", "Get settings")),
    row(Name::Copy, "copy", -3, GROW_SLOW, Keys::FirstTwo,
        ("generic", "6.2.0", "Copy a key")),
    row(Name::DbSize, "dbsize", 1, READ, Keys::None,
        ("server", "1.0.0", "Return the number of keys in the selected database")),
    row(Name::Decr, "decr", 2, GROW, Keys::First,
        ("string", "1.0.0", "Decrement the integer value of a key by one")),
    row(Name::DecrBy, "decrby", 3, GROW, Keys::First,
        ("string", "1.0.0", "Decrement the integer value of a key by the given number")),
    row(Name::Del, "del", -2, WRITE_SLOW, Keys::All,
        ("generic", "1.0.0", "Delete a key")),
    row(Name::DelEx, "delex", -2, WRITE, Keys::First,
        ("string", "8.4.0", "Delete a key if its value is as expected")),
    row(Name::DelIfEq, "delifeq", 3, WRITE, Keys::First,
        ("string", "9.0.0", "Delete a key if it has the given value")),
    row(Name::Discard, "discard", 1, TRANSACTION, Keys::None,
        ("transactions", "2.0.0", "Discard all commands issued after MULTI")),
    row(Name::Echo, "echo", 2, LOCAL, Keys::None,
        ("connection", "1.0.0", "Echo the given string")),
    row(Name::Eval, "eval", -3, EVAL, Keys::None,
        ("scripting", "2.6.0", "Run a script")),
    row(Name::Eval, "eval_ro", -3, EVAL_RO, Keys::None,
        ("scripting", "7.0.0", "Run a script that only reads")),
    row(Name::Eval, "evalsha", -3, EVAL, Keys::None,
        ("scripting", "2.6.0", "Run a cached script")),
    row(Name::Eval, "evalsha_ro", -3, EVAL_RO, Keys::None,
        ("scripting", "7.0.0", "Run a cached script that only reads")),
    row(Name::Exec, "exec", 1, &["noscript", "loading", "stale", "skip_slowlog"], Keys::None,
        ("transactions", "1.2.0", "Execute all commands issued after MULTI")),
    row(Name::Exists, "exists", -2, READ, Keys::All,
        ("generic", "1.0.0", "Determine if a key exists")),
    row(Name::Expire, "expire", -3, WRITE, Keys::First,
        ("generic", "1.0.0", "Set a key's time to live in seconds")),
    row(Name::ExpireAt, "expireat", -3, WRITE, Keys::First,
        ("generic", "1.2.0", "Set the Unix time at which a key expires")),
    row(Name::ExpireTime, "expiretime", 2, READ, Keys::First,
        ("generic", "7.0.0", "Get the Unix time at which a key expires")),
    row(Name::FlushAll, "flushall", -1, WRITE_SLOW, Keys::None,
        ("server", "1.0.0", "Remove all keys from all databases")),
    row(Name::FlushDb, "flushdb", -1, WRITE_SLOW, Keys::None,
        ("server", "1.0.0", "Remove all keys from the current database")),
    row(Name::Get, "get", 2, READ, Keys::First,
        ("string", "1.0.0", "Get the value of a key")),
    row(Name::GetBit, "getbit", 3, READ, Keys::First,
        ("bitmap", "2.2.0", "Get a bit of a value")),
    row(Name::GetDel, "getdel", 2, WRITE, Keys::First,
        ("string", "6.2.0", "Get the value of a key and delete the key")),
    row(Name::GetEx, "getex", -2, WRITE, Keys::First,
        ("string", "6.2.0", "Get the value of a key and set its expiration")),
    row(Name::GetRange, "getrange", 4, READ_SLOW, Keys::First,
        ("string", "2.4.0", "Get a part of a value")),
    row(Name::GetSet, "getset", 3, GROW, Keys::First,
        ("string", "1.0.0", "Set the value of a key and return the old one")),
    row(Name::Collection, "hdel", -3, WRITE, Keys::First,
        ("hash", "2.0.0", "Delete fields")),
    row(Name::Hello, "hello", -1, CONNECTION, Keys::None,
        ("connection", "6.0.0", "Handshake with Redis")),
    row(Name::Collection, "hexists", 3, READ, Keys::First,
        ("hash", "2.0.0", "Determine if a field exists")),
    row(Name::Collection, "hget", 3, READ, Keys::First,
        ("hash", "2.0.0", "Get the value of a field")),
    row(Name::Collection, "hgetall", 2, READ_SLOW, Keys::First,
        ("hash", "2.0.0", "Get all fields and values")),
    row(Name::Collection, "hincrby", 4, GROW, Keys::First,
        ("hash", "2.0.0", "Add an integer to a field")),
    row(Name::Collection, "hincrbyfloat", 4, GROW, Keys::First,
        ("hash", "2.6.0", "Add a decimal number to a field")),
    row(Name::Collection, "hkeys", 2, READ_SLOW, Keys::First,
        ("hash", "2.0.0", "Get all fields")),
    row(Name::Collection, "hlen", 2, READ, Keys::First,
        ("hash", "2.0.0", "Count the fields")),
    row(Name::Collection, "hmget", -3, READ, Keys::First,
        ("hash", "2.0.0", "Get the values of fields")),
    row(Name::Collection, "hmset", -4, GROW, Keys::First,
        ("hash", "2.0.0", "Set fields")),
    row(Name::Collection, "hscan", -3, READ_SLOW, Keys::First,
        ("hash", "2.8.0", "Find fields")),
    row(Name::Collection, "hset", -4, GROW, Keys::First,
        ("hash", "2.0.0", "Set fields")),
    row(Name::Collection, "hsetnx", 4, GROW, Keys::First,
        ("hash", "2.0.0", "Set a field if it does not exist")),
    row(Name::Collection, "hstrlen", 3, READ, Keys::First,
        ("hash", "3.2.0", "Get the length of a value")),
    row(Name::Collection, "hvals", 2, READ_SLOW, Keys::First,
        ("hash", "2.0.0", "Get all values")),
    row(Name::Incr, "incr", 2, GROW, Keys::First,
        ("string", "1.0.0", "Increment the integer value of a key by one")),
    row(Name::IncrBy, "incrby", 3, GROW, Keys::First,
        ("string", "1.0.0", "Increment the integer value of a key by the given amount")),
    row(Name::IncrByFloat, "incrbyfloat", 3, GROW, Keys::First,
        ("string", "2.6.0", "Increment the decimal number of a key")),
    row(Name::Info, "info", -1, SERVER, Keys::None,
        ("server", "1.0.0", "Get information and statistics about the server")),
    row(Name::Keys, "keys", 2, READ_SLOW, Keys::None,
        ("generic", "1.0.0", "Find all keys matching the given pattern")),
    row(Name::Lcs, "lcs", -3, READ_SLOW, Keys::FirstTwo,
        ("string", "7.0.0", "Find the longest common subsequence")),
    row(Name::Collection, "lindex", 3, READ_SLOW, Keys::First,
        ("list", "1.0.0", "Get an element")),
    row(Name::Collection, "lpush", -3, GROW, Keys::First,
        ("list", "1.0.0", "Prepend elements")),
    row(Name::Collection, "ltrim", 4, WRITE_SLOW, Keys::First,
        ("list", "1.0.0", "Keep a range of elements")),
    row(Name::Memory, "memory", -2, CONTAINER, Keys::None,
        ("server", "4.0.0", "Get the memory of a key")),
    row(Name::MGet, "mget", -2, READ, Keys::All,
        ("string", "1.0.0", "Get the values of all the given keys")),
    row(Name::MSet, "mset", -3, GROW_SLOW, Keys::Pairs,
        ("string", "1.0.1", "Set multiple keys to multiple values")),
    row(Name::MSetNx, "msetnx", -3, GROW_SLOW, Keys::Pairs,
        ("string", "1.0.1", "Set multiple keys if none of them exists")),
    row(Name::Multi, "multi", 1, TRANSACTION, Keys::None,
        ("transactions", "1.2.0", "Mark the start of a transaction block")),
    row(Name::Object, "object", -2, CONTAINER, Keys::None,
        ("generic", "2.2.3", "Get details about a value")),
    row(Name::Persist, "persist", 2, WRITE, Keys::First,
        ("generic", "2.2.0", "Remove the expiration from a key")),
    row(Name::PExpire, "pexpire", -3, WRITE, Keys::First,
        ("generic", "2.6.0", "Set a key's time to live in milliseconds")),
    row(Name::PExpireAt, "pexpireat", -3, WRITE, Keys::First,
        ("generic", "2.6.0", "Set the Unix time at which a key expires in ms")),
    row(Name::PExpireTime, "pexpiretime", 2, READ, Keys::First,
        ("generic", "7.0.0", "Get the Unix time at which a key expires in ms")),
    row(Name::Ping, "ping", -1, &["fast"], Keys::None,
        ("connection", "1.0.0", "Ping the server")),
    row(Name::PSetEx, "psetex", 4, GROW_SLOW, Keys::First,
        ("string", "2.6.0", "Set a value and its time to live in milliseconds")),
    row(Name::PSubscribe, "psubscribe", -2, PUBSUB, Keys::None,
        ("pubsub", "2.0.0", "Listen for messages to channels that match a pattern")),
    row(Name::PTtl, "pttl", 2, READ, Keys::First,
        ("generic", "2.6.0", "Get the time to live for a key in milliseconds")),
    row(Name::Publish, "publish", 3, &["pubsub", "loading", "stale", "fast"], Keys::None,
        ("pubsub", "2.0.0", "Post a message to a channel")),
    row(Name::PubSub, "pubsub", -2, CONTAINER, Keys::None,
        ("pubsub", "2.8.0", "Look at subscriptions")),
    row(Name::PUnsubscribe, "punsubscribe", -1, PUBSUB, Keys::None,
        ("pubsub", "2.0.0", "Stop listening for messages to channels that match a pattern")),
    row(Name::Quit, "quit", -1, CONNECTION, Keys::None,
        ("connection", "1.0.0", "Close the connection")),
    row(Name::RandomKey, "randomkey", 1, READ_SLOW, Keys::None,
        ("generic", "1.0.0", "Return a random key")),
    row(Name::Rename, "rename", 3, WRITE_SLOW, Keys::FirstTwo,
        ("generic", "1.0.0", "Rename a key")),
    row(Name::RenameNx, "renamenx", 3, WRITE, Keys::FirstTwo,
        ("generic", "1.0.0", "Rename a key if the new name is free")),
    row(Name::Reset, "reset", 1, CONNECTION, Keys::None,
        ("connection", "6.2.0", "Reset the connection")),
    row(Name::Service, "role", 1, &["noscript", "loading", "stale", "fast"], Keys::None,
        ("connection", "2.8.12", "Return the role of the server")),
    row(Name::Scan, "scan", -2, READ_SLOW, Keys::None,
        ("generic", "2.8.0", "Incrementally iterate the keys space")),
    row(Name::Script, "script", -2, CONTAINER, Keys::None,
        ("scripting", "2.6.0", "Manage the cache of scripts")),
    row(Name::Select, "select", 2, LOCAL, Keys::None,
        ("connection", "1.0.0", "Change the selected database for the current connection")),
    row(Name::Service, "sentinel", -2, CONTAINER, Keys::None,
        ("connection", "2.8.4", "Find the primary")),
    row(Name::Set, "set", -3, GROW_SLOW, Keys::First,
        ("string", "1.0.0", "Set the string value of a key")),
    row(Name::SetBit, "setbit", 4, GROW_SLOW, Keys::First,
        ("bitmap", "2.2.0", "Set or clear a bit of a value")),
    row(Name::SetEx, "setex", 4, GROW_SLOW, Keys::First,
        ("string", "2.0.0", "Set a value and its time to live in seconds")),
    row(Name::SetNx, "setnx", 3, GROW, Keys::First,
        ("string", "1.0.0", "Set the value of a key if it does not exist")),
    row(Name::SetRange, "setrange", 4, GROW_SLOW, Keys::First,
        ("string", "2.2.0", "Overwrite a part of a value")),
    row(Name::StrLen, "strlen", 2, READ, Keys::First,
        ("string", "2.2.0", "Get the length of the value stored in a key")),
    row(Name::Subscribe, "subscribe", -2, PUBSUB, Keys::None,
        ("pubsub", "2.0.0", "Listen for messages to the given channels")),
    row(Name::SubStr, "substr", 4, READ_SLOW, Keys::First,
        ("string", "1.0.0", "Get a part of a value")),
    row(Name::Time, "time", 1, LOCAL, Keys::None,
        ("server", "2.6.0", "Return the current time")),
    row(Name::Touch, "touch", -2, READ, Keys::All,
        ("generic", "3.2.1", "Count the keys that exist")),
    row(Name::Ttl, "ttl", 2, READ, Keys::First,
        ("generic", "1.0.0", "Get the time to live for a key in seconds")),
    row(Name::Type, "type", 2, READ, Keys::First,
        ("generic", "1.0.0", "Determine the type stored at key")),
    row(Name::Unlink, "unlink", -2, WRITE, Keys::All,
        ("generic", "4.0.0", "Delete a key")),
    row(Name::Unsubscribe, "unsubscribe", -1, PUBSUB, Keys::None,
        ("pubsub", "2.0.0", "Stop listening for messages to the given channels")),
    row(Name::Unwatch, "unwatch", 1, TRANSACTION, Keys::None,
        ("transactions", "2.2.0", "Forget about all watched keys")),
    row(Name::Wait, "wait", 3, &["noscript"], Keys::None,
        ("generic", "3.0.0", "Count the replicas that have all writes")),
    row(Name::Watch, "watch", -2, TRANSACTION, Keys::All,
        ("transactions", "2.2.0", "Watch keys, on which the next transaction depends")),
    row(Name::Collection, "zadd", -4, GROW, Keys::First,
        ("sorted-set", "1.2.0", "Add members or set their scores")),
    row(Name::Collection, "zcard", 2, READ, Keys::First,
        ("sorted-set", "1.2.0", "Count the members")),
    row(Name::Collection, "zcount", 4, READ, Keys::First,
        ("sorted-set", "2.0.0", "Count members by score")),
    row(Name::Collection, "zincrby", 4, GROW, Keys::First,
        ("sorted-set", "1.2.0", "Add to a score")),
    row(Name::Collection, "zmscore", -3, READ, Keys::First,
        ("sorted-set", "6.2.0", "Get scores")),
    row(Name::Collection, "zpopmax", -2, WRITE, Keys::First,
        ("sorted-set", "5.0.0", "Take the last members")),
    row(Name::Collection, "zpopmin", -2, WRITE, Keys::First,
        ("sorted-set", "5.0.0", "Take the first members")),
    row(Name::Collection, "zrange", -4, READ_SLOW, Keys::First,
        ("sorted-set", "1.2.0", "Get a range of members")),
    row(Name::Collection, "zrangebylex", -4, READ_SLOW, Keys::First,
        ("sorted-set", "2.8.9", "Get members by name")),
    row(Name::Collection, "zrangebyscore", -4, READ_SLOW, Keys::First,
        ("sorted-set", "1.0.5", "Get members by score")),
    row(Name::Collection, "zrank", 3, READ, Keys::First,
        ("sorted-set", "2.0.0", "Get the rank of a member")),
    row(Name::Collection, "zrem", -3, WRITE, Keys::First,
        ("sorted-set", "1.2.0", "Remove members")),
    row(Name::Collection, "zremrangebyrank", 4, WRITE_SLOW, Keys::First,
        ("sorted-set", "2.0.0", "Remove members by rank")),
    row(Name::Collection, "zremrangebyscore", 4, WRITE_SLOW, Keys::First,
        ("sorted-set", "1.2.0", "Remove members by score")),
    row(Name::Collection, "zrevrange", -4, READ_SLOW, Keys::First,
        ("sorted-set", "1.2.0", "Get members by rank, last first")),
    row(Name::Collection, "zrevrangebylex", -4, READ_SLOW, Keys::First,
        ("sorted-set", "2.8.9", "Get members by name, last first")),
    row(Name::Collection, "zrevrangebyscore", -4, READ_SLOW, Keys::First,
        ("sorted-set", "2.2.0", "Get members by score, last first")),
    row(Name::Collection, "zrevrank", 3, READ, Keys::First,
        ("sorted-set", "2.0.0", "Get the rank from the end")),
    row(Name::Collection, "zscan", -3, READ_SLOW, Keys::First,
        ("sorted-set", "2.8.0", "Find members")),
    row(Name::Collection, "zscore", 3, READ, Keys::First,
        ("sorted-set", "1.2.0", "Get a score")),
];

/// The permission for the command of the store with this name.
///
/// # Panics
/// If there is none, which in a constant fails the build.
pub const fn permission_of(name: &str) -> Permission {
    let mut at = 0;
    while !TABLE[at].name.eq_ignore_ascii_case(name) {
        at += 1;
    }
    TABLE[at].permission
}

/// The commands of the node's other services.
pub type OtherCommands = &'static [&'static Spec];

/// Finds a command by name, ignoring case, in the table of the store or in `others`.
pub fn find(name: &[u8], others: OtherCommands) -> Option<&'static Spec> {
    let order = |spec: &Spec| {
        let lower = name.iter().map(u8::to_ascii_lowercase);
        spec.name.bytes().cmp(lower)
    };
    match TABLE.binary_search_by(order) {
        Ok(at) => Some(&TABLE[at]),
        Err(_) => {
            others.iter().copied().find(|spec| name.eq_ignore_ascii_case(spec.name.as_bytes()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_in_order_and_found_in_any_case() {
        assert!(TABLE.is_sorted_by(|a, b| a.name < b.name));
        assert!(
            TABLE.iter().all(|spec| find(spec.name.to_uppercase().as_bytes(), &[]) == Some(spec))
        );
        assert_eq!(find(b"gett", &[]), None);
        assert_eq!(find(b"", &[]), None);
    }

    #[test]
    fn commands_of_other_services_are_found_too() {
        const OTHERS: OtherCommands =
            &[&Spec::of_service("x.add", 2, acl::Area::Mesh.change(), "x", "adds")];
        let add = find(b"X.Add", OTHERS).unwrap();
        assert!(add.name == "x.add" && add.is_write());
        assert!(!find(b"get", OTHERS).unwrap().is_write());
    }

    #[test]
    fn arity_counts_the_name() {
        let get = find(b"get", &[]).unwrap();
        assert!(!get.accepts(1) && get.accepts(2) && !get.accepts(3));
        let del = find(b"del", &[]).unwrap();
        assert!(!del.accepts(1) && del.accepts(2) && del.accepts(1_000));
    }
}
