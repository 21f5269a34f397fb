//! What the parser knows the rows of the command table by.

/// Identifies a command. The commands of the store are in alphabetical order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Name {
    /// `APPEND`.
    Append,
    /// `AUTH`.
    Auth,
    /// `BITCOUNT`.
    BitCount,
    /// `BITPOS`.
    BitPos,
    /// `CLIENT`.
    Client,
    /// `COMMAND`.
    Command,
    /// `CONFIG`.
    Config,
    /// `COPY`.
    Copy,
    /// `DBSIZE`.
    DbSize,
    /// `DECR`.
    Decr,
    /// `DECRBY`.
    DecrBy,
    /// `DEL`.
    Del,
    /// `DELEX`.
    DelEx,
    /// `DELIFEQ`.
    DelIfEq,
    /// `DISCARD`.
    Discard,
    /// `ECHO`.
    Echo,
    /// `EVAL`, `EVALSHA`, and their forms that only read.
    Eval,
    /// `EXEC`.
    Exec,
    /// `EXISTS`.
    Exists,
    /// `EXPIRE`.
    Expire,
    /// `EXPIREAT`.
    ExpireAt,
    /// `EXPIRETIME`.
    ExpireTime,
    /// `FLUSHALL`.
    FlushAll,
    /// `FLUSHDB`.
    FlushDb,
    /// `GET`.
    Get,
    /// `GETBIT`.
    GetBit,
    /// `GETDEL`.
    GetDel,
    /// `GETEX`.
    GetEx,
    /// `GETRANGE`.
    GetRange,
    /// `GETSET`.
    GetSet,
    /// `HELLO`.
    Hello,
    /// `INCR`.
    Incr,
    /// `INCRBY`.
    IncrBy,
    /// `INCRBYFLOAT`.
    IncrByFloat,
    /// `INFO`.
    Info,
    /// `KEYS`.
    Keys,
    /// `LCS`.
    Lcs,
    /// `MEMORY`.
    Memory,
    /// `MGET`.
    MGet,
    /// `MOVE`.
    Move,
    /// `MSET`.
    MSet,
    /// `MSETNX`.
    MSetNx,
    /// `MULTI`.
    Multi,
    /// `OBJECT`.
    Object,
    /// `PERSIST`.
    Persist,
    /// `PEXPIRE`.
    PExpire,
    /// `PEXPIREAT`.
    PExpireAt,
    /// `PEXPIRETIME`.
    PExpireTime,
    /// `PING`.
    Ping,
    /// `PSETEX`.
    PSetEx,
    /// `PSUBSCRIBE`.
    PSubscribe,
    /// `PTTL`.
    PTtl,
    /// `PUBLISH`.
    Publish,
    /// `PUBSUB`.
    PubSub,
    /// `PUNSUBSCRIBE`.
    PUnsubscribe,
    /// `QUIT`.
    Quit,
    /// `RANDOMKEY`.
    RandomKey,
    /// `RENAME`.
    Rename,
    /// `RENAMENX`.
    RenameNx,
    /// `RESET`.
    Reset,
    /// `SCAN`.
    Scan,
    /// `SCRIPT`.
    Script,
    /// `SELECT`.
    Select,
    /// `SET`.
    Set,
    /// `SETBIT`.
    SetBit,
    /// `SETEX`.
    SetEx,
    /// `SETNX`.
    SetNx,
    /// `SETRANGE`.
    SetRange,
    /// `STRLEN`.
    StrLen,
    /// `SUBSCRIBE`.
    Subscribe,
    /// `SUBSTR`.
    SubStr,
    /// `TIME`.
    Time,
    /// `TOUCH`.
    Touch,
    /// `TTL`.
    Ttl,
    /// `TYPE`.
    Type,
    /// `UNLINK`.
    Unlink,
    /// `UNSUBSCRIBE`.
    Unsubscribe,
    /// `UNWATCH`.
    Unwatch,
    /// `WAIT`.
    Wait,
    /// `WATCH`.
    Watch,
    /// A command for collections that release 0.3.0 has.
    Collection,
    /// Any other command for collections.
    LaterCollection,
    /// A command of another service.
    Service,
}
