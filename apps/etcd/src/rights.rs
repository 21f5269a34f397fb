//! What requests need of a user: the permissions of the corresponding Redis commands, for all of their keys.

use acl::{Access, Caller, Denied, Permission};
use keyspace::Keys;
use kv::command::permission_of;

use crate::request::Operation;

pub(crate) const GET: Permission = permission_of("get");
pub(crate) const SET: Permission = permission_of("set");
const SCAN: Permission = permission_of("scan");
const DEL: Permission = permission_of("del");

fn check(
    caller: &Caller,
    permission: &Permission,
    keys: Keys<'_>,
    access: Access,
) -> Result<(), Denied> {
    caller.check(permission)?;
    let is_allowed = caller.has(|rights| match keys {
        _ if !rights.may_use_database(0) => false,
        Keys::One(key) => rights.allow_key(key, access),
        Keys::Range(..) => rights.allow_prefix(keys.prefix(), access),
    });
    if is_allowed { Ok(()) } else { Err(Denied::Key) }
}

pub(crate) fn to_read(caller: &Caller, keys: Keys<'_>) -> Result<(), Denied> {
    if let Keys::Range(..) = keys {
        caller.check(&SCAN)?;
    }
    check(caller, &GET, keys, Access::Read)
}

pub(crate) fn to_put(caller: &Caller, keys: Keys<'_>) -> Result<(), Denied> {
    check(caller, &SET, keys, Access::Write)
}

pub(crate) fn to_delete(caller: &Caller, keys: Keys<'_>) -> Result<(), Denied> {
    check(caller, &DEL, keys, Access::Write)
}

/// Checks the rights to an operation. A transaction needs the rights to both of its branches.
pub(crate) fn to_run(caller: &Caller, operation: &Operation<'_>) -> Result<(), Denied> {
    let to_see = |keys, is_wanted| if is_wanted { to_read(caller, keys) } else { Ok(()) };
    match operation {
        Operation::Range(range) => to_read(caller, range.keys),
        Operation::Put(put) => {
            to_put(caller, Keys::One(put.key)).and(to_see(Keys::One(put.key), put.wants_previous))
        }
        &Operation::Delete { keys, wants_previous } => {
            to_delete(caller, keys).and(to_see(keys, wants_previous))
        }
        Operation::Txn { compares, success, failure } => {
            compares.iter().try_for_each(|it| to_read(caller, it.keys))?;
            success.iter().chain(failure).try_for_each(|it| to_run(caller, it))
        }
    }
}
