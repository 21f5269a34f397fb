//! The table of commands: their names, arity, and the metadata that `COMMAND` returns.

use acl::Permission;

use super::name::Name;
use super::spec::{Keys, READ_SLOW, Spec, WRITE_SLOW};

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
const WRITE: &[&str] = &["write", "fast"];
const GROW: &[&str] = &["write", "denyoom", "fast"];
const GROW_SLOW: &[&str] = &["write", "denyoom"];
const READ_MOVABLE: &[&str] = &["readonly", "movablekeys"];
const WRITE_MOVABLE: &[&str] = &["write", "movablekeys"];
const GROW_MOVABLE: &[&str] = &["write", "denyoom", "movablekeys"];
const BLOCK: &[&str] = &["write", "noscript", "blocking"];
const BLOCK_FAST: &[&str] = &["write", "noscript", "blocking", "fast"];
const BLOCK_GROW: &[&str] = &["write", "denyoom", "noscript", "blocking"];
const BLOCK_MOVABLE: &[&str] = &["write", "blocking", "movablekeys"];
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
    row(Name::LaterCollection, "blmove", 6, BLOCK_GROW, Keys::FirstTwo,
        ("list", "6.2.0", "Move an element, or wait for one")),
    row(Name::LaterCollection, "blmpop", -5, BLOCK_MOVABLE, Keys::CountedSecond,
        ("list", "7.0.0", "Take elements, or wait for them")),
    row(Name::LaterCollection, "blpop", -3, BLOCK, Keys::AllButLast,
        ("list", "2.0.0", "Take the first element, or wait for one")),
    row(Name::LaterCollection, "brpop", -3, BLOCK, Keys::AllButLast,
        ("list", "2.0.0", "Take the last element, or wait for one")),
    row(Name::LaterCollection, "brpoplpush", 4, BLOCK_GROW, Keys::FirstTwo,
        ("list", "2.2.0", "Move the last element, or wait for one")),
    row(Name::LaterCollection, "bzmpop", -5, BLOCK_MOVABLE, Keys::CountedSecond,
        ("sorted-set", "7.0.0", "Take members, or wait for them")),
    row(Name::LaterCollection, "bzpopmax", -3, BLOCK_FAST, Keys::AllButLast,
        ("sorted-set", "5.0.0", "Take the last member, or wait for one")),
    row(Name::LaterCollection, "bzpopmin", -3, BLOCK_FAST, Keys::AllButLast,
        ("sorted-set", "5.0.0", "Take the first member, or wait for one")),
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
    row(Name::LaterCollection, "hrandfield", -2, READ_SLOW, Keys::First,
        ("hash", "6.2.0", "Get random fields")),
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
    row(Name::LaterCollection, "linsert", 5, GROW_SLOW, Keys::First,
        ("list", "2.2.0", "Add an element beside another")),
    row(Name::LaterCollection, "llen", 2, READ, Keys::First,
        ("list", "1.0.0", "Count the elements")),
    row(Name::LaterCollection, "lmove", 5, GROW_SLOW, Keys::FirstTwo,
        ("list", "6.2.0", "Move an element")),
    row(Name::LaterCollection, "lmpop", -4, WRITE_MOVABLE, Keys::Counted,
        ("list", "7.0.0", "Take elements from one of several lists")),
    row(Name::LaterCollection, "lpop", -2, WRITE, Keys::First,
        ("list", "1.0.0", "Take the first elements")),
    row(Name::LaterCollection, "lpos", -3, READ_SLOW, Keys::First,
        ("list", "6.0.6", "Find an element")),
    row(Name::Collection, "lpush", -3, GROW, Keys::First,
        ("list", "1.0.0", "Prepend elements")),
    row(Name::LaterCollection, "lpushx", -3, GROW, Keys::First,
        ("list", "2.2.0", "Prepend elements if the list exists")),
    row(Name::LaterCollection, "lrange", 4, READ_SLOW, Keys::First,
        ("list", "1.0.0", "Get a range of elements")),
    row(Name::LaterCollection, "lrem", 4, WRITE_SLOW, Keys::First,
        ("list", "1.0.0", "Remove equal elements")),
    row(Name::LaterCollection, "lset", 4, GROW_SLOW, Keys::First,
        ("list", "1.0.0", "Replace an element")),
    row(Name::Collection, "ltrim", 4, WRITE_SLOW, Keys::First,
        ("list", "1.0.0", "Keep a range of elements")),
    row(Name::Memory, "memory", -2, CONTAINER, Keys::None,
        ("server", "4.0.0", "Get the memory of a key")),
    row(Name::MGet, "mget", -2, READ, Keys::All,
        ("string", "1.0.0", "Get the values of all the given keys")),
    row(Name::Move, "move", 3, WRITE, Keys::First,
        ("generic", "1.0.0", "Move a key to another database")),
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
    row(Name::LaterCollection, "rpop", -2, WRITE, Keys::First,
        ("list", "1.0.0", "Take the last elements")),
    row(Name::LaterCollection, "rpoplpush", 3, GROW_SLOW, Keys::FirstTwo,
        ("list", "1.2.0", "Move the last element")),
    row(Name::LaterCollection, "rpush", -3, GROW, Keys::First,
        ("list", "1.0.0", "Append elements")),
    row(Name::LaterCollection, "rpushx", -3, GROW, Keys::First,
        ("list", "2.2.0", "Append elements if the list exists")),
    row(Name::LaterCollection, "sadd", -3, GROW, Keys::First,
        ("set", "1.0.0", "Add members")),
    row(Name::Scan, "scan", -2, READ_SLOW, Keys::None,
        ("generic", "2.8.0", "Incrementally iterate the keys space")),
    row(Name::LaterCollection, "scard", 2, READ, Keys::First,
        ("set", "1.0.0", "Count the members")),
    row(Name::Script, "script", -2, CONTAINER, Keys::None,
        ("scripting", "2.6.0", "Manage the cache of scripts")),
    row(Name::LaterCollection, "sdiff", -2, READ_SLOW, Keys::All,
        ("set", "1.0.0", "Get a difference")),
    row(Name::LaterCollection, "sdiffstore", -3, GROW_SLOW, Keys::All,
        ("set", "1.0.0", "Store a difference")),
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
    row(Name::LaterCollection, "sinter", -2, READ_SLOW, Keys::All,
        ("set", "1.0.0", "Get an intersection")),
    row(Name::LaterCollection, "sintercard", -3, READ_MOVABLE, Keys::Counted,
        ("set", "7.0.0", "Count an intersection")),
    row(Name::LaterCollection, "sinterstore", -3, GROW_SLOW, Keys::All,
        ("set", "1.0.0", "Store an intersection")),
    row(Name::LaterCollection, "sismember", 3, READ, Keys::First,
        ("set", "1.0.0", "Determine if a member exists")),
    row(Name::LaterCollection, "smembers", 2, READ_SLOW, Keys::First,
        ("set", "1.0.0", "Get all members")),
    row(Name::LaterCollection, "smismember", -3, READ, Keys::First,
        ("set", "6.2.0", "Determine which members exist")),
    row(Name::LaterCollection, "smove", 4, WRITE, Keys::FirstTwo,
        ("set", "1.0.0", "Move a member")),
    row(Name::LaterCollection, "sort", -2, GROW_MOVABLE, Keys::First,
        ("generic", "1.0.0", "Get or store sorted elements")),
    row(Name::LaterCollection, "sort_ro", -2, READ_MOVABLE, Keys::First,
        ("generic", "7.0.0", "Get sorted elements")),
    row(Name::LaterCollection, "spop", -2, WRITE, Keys::First,
        ("set", "1.0.0", "Take random members")),
    row(Name::LaterCollection, "srandmember", -2, READ_SLOW, Keys::First,
        ("set", "1.0.0", "Get random members")),
    row(Name::LaterCollection, "srem", -3, WRITE, Keys::First,
        ("set", "1.0.0", "Remove members")),
    row(Name::LaterCollection, "sscan", -3, READ_SLOW, Keys::First,
        ("set", "2.8.0", "Find members")),
    row(Name::StrLen, "strlen", 2, READ, Keys::First,
        ("string", "2.2.0", "Get the length of the value stored in a key")),
    row(Name::Subscribe, "subscribe", -2, PUBSUB, Keys::None,
        ("pubsub", "2.0.0", "Listen for messages to the given channels")),
    row(Name::SubStr, "substr", 4, READ_SLOW, Keys::First,
        ("string", "1.0.0", "Get a part of a value")),
    row(Name::LaterCollection, "sunion", -2, READ_SLOW, Keys::All,
        ("set", "1.0.0", "Get a union")),
    row(Name::LaterCollection, "sunionstore", -3, GROW_SLOW, Keys::All,
        ("set", "1.0.0", "Store a union")),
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
    row(Name::LaterCollection, "zdiff", -3, READ_MOVABLE, Keys::Counted,
        ("sorted-set", "6.2.0", "Get a difference")),
    row(Name::LaterCollection, "zdiffstore", -4, GROW_MOVABLE, Keys::FirstAndCounted,
        ("sorted-set", "6.2.0", "Store a difference")),
    row(Name::Collection, "zincrby", 4, GROW, Keys::First,
        ("sorted-set", "1.2.0", "Add to a score")),
    row(Name::LaterCollection, "zinter", -3, READ_MOVABLE, Keys::Counted,
        ("sorted-set", "6.2.0", "Get an intersection")),
    row(Name::LaterCollection, "zintercard", -3, READ_MOVABLE, Keys::Counted,
        ("sorted-set", "7.0.0", "Count an intersection")),
    row(Name::LaterCollection, "zinterstore", -4, GROW_MOVABLE, Keys::FirstAndCounted,
        ("sorted-set", "2.0.0", "Store an intersection")),
    row(Name::LaterCollection, "zlexcount", 4, READ, Keys::First,
        ("sorted-set", "2.8.9", "Count members by name")),
    row(Name::LaterCollection, "zmpop", -4, WRITE_MOVABLE, Keys::Counted,
        ("sorted-set", "7.0.0", "Take members from one of several sets")),
    row(Name::Collection, "zmscore", -3, READ, Keys::First,
        ("sorted-set", "6.2.0", "Get scores")),
    row(Name::Collection, "zpopmax", -2, WRITE, Keys::First,
        ("sorted-set", "5.0.0", "Take the last members")),
    row(Name::Collection, "zpopmin", -2, WRITE, Keys::First,
        ("sorted-set", "5.0.0", "Take the first members")),
    row(Name::LaterCollection, "zrandmember", -2, READ_SLOW, Keys::First,
        ("sorted-set", "6.2.0", "Get random members")),
    row(Name::Collection, "zrange", -4, READ_SLOW, Keys::First,
        ("sorted-set", "1.2.0", "Get a range of members")),
    row(Name::Collection, "zrangebylex", -4, READ_SLOW, Keys::First,
        ("sorted-set", "2.8.9", "Get members by name")),
    row(Name::Collection, "zrangebyscore", -4, READ_SLOW, Keys::First,
        ("sorted-set", "1.0.5", "Get members by score")),
    row(Name::LaterCollection, "zrangestore", -5, GROW_SLOW, Keys::FirstTwo,
        ("sorted-set", "6.2.0", "Store a range of members")),
    row(Name::Collection, "zrank", 3, READ, Keys::First,
        ("sorted-set", "2.0.0", "Get the rank of a member")),
    row(Name::Collection, "zrem", -3, WRITE, Keys::First,
        ("sorted-set", "1.2.0", "Remove members")),
    row(Name::LaterCollection, "zremrangebylex", 4, WRITE_SLOW, Keys::First,
        ("sorted-set", "2.8.9", "Remove members by name")),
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
    row(Name::LaterCollection, "zunion", -3, READ_MOVABLE, Keys::Counted,
        ("sorted-set", "6.2.0", "Get a union")),
    row(Name::LaterCollection, "zunionstore", -4, GROW_MOVABLE, Keys::FirstAndCounted,
        ("sorted-set", "2.0.0", "Store a union")),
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

/// For each letter, the number of commands that begin with an earlier one. It halves the cost of a search.
static LETTER_STARTS: [usize; 27] = {
    let (mut starts, mut letter, mut at) = ([0; 27], 0, 0);
    while letter < starts.len() {
        while at < TABLE.len() && TABLE[at].name.as_bytes()[0] < b'a' + letter as u8 {
            at += 1;
        }
        starts[letter] = at;
        letter += 1;
    }
    starts
};

/// Finds a command by name, ignoring case, in the table of the store or in `others`.
pub fn find(name: &[u8], others: OtherCommands) -> Option<&'static Spec> {
    let order = |spec: &Spec| {
        let lower = name.iter().map(u8::to_ascii_lowercase);
        spec.name.bytes().cmp(lower)
    };
    let letter = usize::from(name.first()?.to_ascii_lowercase().clamp(b'a', b'z') - b'a');
    let rows = &TABLE[LETTER_STARTS[letter]..LETTER_STARTS[letter + 1]];
    match rows.binary_search_by(order) {
        Ok(at) => Some(&rows[at]),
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
        assert_eq!([find(b"", &[]), find(b"1", &[]), find(b"\xff", &[])], [None; 3]);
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
