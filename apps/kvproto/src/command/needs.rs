//! The permissions that commands need.

use acl::{Access, Categories, Denied, Permission, Rights};
use bytes::Bytes;

use super::{
    Call, Command, Local, ObjectField, PubSub, Read, SetAnswer, SetCondition, Spec, Transfer, Write,
};
use crate::sentinel::is_open_topic;

/// The permission for a row of the table, with the categories that Redis gives it.
pub(super) const fn of_row(name: &'static str, flags: &[&str], group: &str) -> Permission {
    if has(flags, "no_auth") {
        return Permission::ANY;
    }
    let kind = match Categories::named(group) {
        Some(kind) => kind,
        None if has(&["sorted-set"], group) => Categories::of(&["sortedset"]),
        None if has(&["transactions"], group) => Categories::of(&["transaction"]),
        None if has(&["command", "select", "wait"], name) => Categories::of(&["connection"]),
        None if has(&["config", "info", "time"], name) => Categories::ALL,
        None if has(&["sort", "sort_ro"], name) => Categories::of(&["set", "sortedset", "list"]),
        None if has(&["memory"], name) => Categories::of(&["read"]),
        None => Categories::of(&["keyspace"]),
    };
    let is_change = has(flags, "write");
    let is_dangerous = has(&["flushall", "flushdb", "info", "keys", "sort", "sort_ro"], name);
    let categories = Categories::of(&[
        if has(flags, "fast") { "fast" } else { "slow" },
        if has(flags, "readonly") && !has(&["scripting"], group) { "read" } else { "all" },
        if is_change { "write" } else { "all" },
        if is_dangerous { "dangerous" } else { "all" },
        if has(flags, "blocking") { "blocking" } else { "all" },
    ]);
    Permission { name, categories: categories.and(kind), is_change }
}

const fn has(words: &[&str], word: &str) -> bool {
    match words {
        [] => false,
        [first, rest @ ..] => first.eq_ignore_ascii_case(word) || has(rest, word),
    }
}

impl Command {
    /// The permission for the command that was parsed by this row. Some subcommands have their own.
    #[inline]
    pub fn permission(&self, spec: &Spec) -> Permission {
        const ADMIN: Categories = Categories::of(&["admin", "dangerous"]);
        let Permission { categories, .. } = spec.permission;
        let (name, categories) = match self {
            Command::Write(Write::Notify(_)) => ("config|set", categories.and(ADMIN)),
            Command::Local(Local::ConfigGet(_)) => ("config|get", categories.and(ADMIN)),
            Command::Local(Local::ClientList(_)) => ("client|list", categories.and(ADMIN)),
            Command::Local(Local::ClientKill(_)) => ("client|kill", categories.and(ADMIN)),
            Command::Read(Read::Object(ObjectField::Memory, _)) => ("memory|usage", categories),
            Command::Local(Local::ClientReply(_)) => ("client|reply", categories),
            Command::Write(Write::LoadScript(_)) => ("script|load", categories),
            Command::Write(Write::FlushScripts) => ("script|flush", categories),
            Command::Read(Read::HasScripts(_)) => ("script|exists", categories),
            Command::Local(Local::ClientId) => ("client|id", categories),
            Command::Local(Local::ClientInfo) => ("client|info", categories),
            Command::Local(Local::ClientGetName) => ("client|getname", categories),
            Command::Local(Local::ClientSetName(_)) => ("client|setname", categories),
            Command::Local(Local::ClientSetLibrary(_) | Local::ClientSetLibraryVersion(_)) => {
                ("client|setinfo", categories)
            }
            _ => return spec.permission,
        };
        Permission { name, categories, ..spec.permission }
    }

    /// Like [`Command::check`], and checks the selected database too.
    ///
    /// # Errors
    /// As for [`Command::check`].
    #[inline]
    pub fn check_in(
        &self,
        database: u8,
        rights: &Rights,
        is_in_transaction: bool,
    ) -> Result<(), Denied> {
        if !rights.may_use_database(database) && self.uses_database() {
            return Err(Denied::Key);
        }
        self.check(rights, is_in_transaction)
    }

    /// Checks the keys and channels of the command. What `KEYS` and `SCAN` find is filtered instead, but not
    /// in a transaction, which all nodes execute.
    ///
    /// # Errors
    /// If the rights do not cover one of the keys or channels.
    #[inline]
    pub fn check(&self, rights: &Rights, is_in_transaction: bool) -> Result<(), Denied> {
        let (is_allowed, denied) = match self {
            Command::Write(write) => (write.is_within(rights), Denied::Key),
            Command::Read(read) => (read.is_within(rights, is_in_transaction), Denied::Key),
            Command::Local(Local::Select(number)) => {
                (rights.may_use_database(*number), Denied::Key)
            }
            Command::Local(local) => {
                let is_subscription = matches!(local, Local::Subscribe(_));
                let is_allowed =
                    |it: &Bytes| rights.allow_channel(it) || is_subscription && is_open_topic(it);
                (local.channels().iter().all(is_allowed), Denied::Channel)
            }
            Command::Service(_) => return Ok(()),
        };
        if is_allowed { Ok(()) } else { Err(denied) }
    }
}

impl Write {
    fn is_within(&self, rights: &Rights) -> bool {
        let writes = |key: &Bytes| rights.allow_key(key, Access::Write);
        let changes = |key: &Bytes| rights.allow_key(key, Access::Both);
        match self {
            Write::Set(set) => match (&set.condition, set.answer) {
                (SetCondition::Equal(_) | SetCondition::Different(_), _)
                | (_, SetAnswer::Previous) => changes(&set.key),
                _ => writes(&set.key),
            },
            Write::Del(keys) => keys.iter().all(writes),
            Write::MSet(pairs) | Write::MSetNx(pairs) => pairs.iter().all(|(key, _)| writes(key)),
            Write::Append { key, .. }
            | Write::Expire { key, .. }
            | Write::ExpireAt { key, .. }
            | Write::Persist(key)
            | Write::SetRange { key, .. } => writes(key),
            Write::GetDel(key)
            | Write::Add { key, .. }
            | Write::AddDecimal { key, .. }
            | Write::DelIf { key, .. }
            | Write::GetEx { key, .. }
            | Write::SetBit { key, .. } => changes(key),
            Write::Transfer { from, to, mode: Transfer::Copy | Transfer::CopyReplace } => {
                rights.allow_key(from, Access::Read) && writes(to)
            }
            Write::Transfer { from, to, .. } => changes(from) && writes(to),
            Write::TransferTo { from, to, mode, database } => {
                let transfer = Write::Transfer { from: from.clone(), to: to.clone(), mode: *mode };
                rights.may_use_database(*database) && transfer.is_within(rights)
            }
            Write::Collection(call) => call.is_within(rights),
            Write::Flush | Write::FlushAll => rights.allow_all_keys(Access::Write),
            Write::Notify(_) | Write::LoadScript(_) | Write::FlushScripts => true,
            // Every node checks each command that it calls.
            Write::Eval(_) => true,
            // Its commands are checked one by one.
            Write::Transaction(_) => false,
            // Only nodes write it.
            Write::Waiters { .. } => false,
        }
    }
}

impl Call {
    fn is_within(&self, rights: &Rights) -> bool {
        self.keys().all(|(key, access)| rights.allow_key(key, access))
    }
}

impl Read {
    fn is_within(&self, rights: &Rights, is_in_transaction: bool) -> bool {
        let reads = |key: &Bytes| rights.allow_key(key, Access::Read);
        match self {
            Read::Get(key)
            | Read::Value(key)
            | Read::StrLen(key)
            | Read::Ttl(key)
            | Read::PTtl(key)
            | Read::Type(key)
            | Read::ExpireTime(key)
            | Read::PExpireTime(key)
            | Read::Object(_, key)
            | Read::GetRange(key, _)
            | Read::GetBit(key, _)
            | Read::BitCount(key, _)
            | Read::Changed(key, _) => reads(key),
            Read::Collection(call) => call.is_within(rights),
            Read::BitPos(sought) => reads(&sought.key),
            Read::Exists(keys) | Read::MGet(keys) | Read::Watch(keys) => keys.iter().all(reads),
            Read::Lcs(lcs) => lcs.keys.iter().all(reads),
            Read::Keys(_) | Read::Scan(_) if !is_in_transaction => true,
            Read::Keys(_) | Read::Scan(_) | Read::RandomKey => rights.allow_all_keys(Access::Read),
            Read::DbSize | Read::HasScripts(_) | Read::Time | Read::Subscribe(_) => true,
        }
    }
}

impl Local {
    fn channels(&self) -> &[Bytes] {
        match self {
            Local::Subscribe(change) if change.is_added => &change.names,
            Local::Publish(message) => core::slice::from_ref(&message.channel),
            Local::PubSub(PubSub::Subscribers(names)) => names,
            _ => &[],
        }
    }
}
