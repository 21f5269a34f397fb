//! Commands for sets.

use alloc::vec::Vec;

use bytes::Bytes;
use keyspace::Kind;

use super::{Collection, Executed, Shape, Workspace, algebra, count, sampling};
use crate::machine::Event;
use crate::resp::Reply;

pub fn execute(work: &Workspace<'_>, name: &'static str, key: &Bytes, args: &[Bytes]) -> Executed {
    let open = || work.open(key, Kind::Set);
    match name {
        "sadd" => add(open()?, args),
        "sismember" => count(open()?.contains(&args[0]).into()),
        "smismember" => {
            let mut set = open()?;
            set.expect(args.len())?;
            let replies = args.iter().map(|member| Reply::Integer(set.contains(member).into()));
            Ok(Reply::Array(Vec::from_iter(replies)).into())
        }
        "smembers" => open().map(|set| set.list(0..set.len(), false, Shape::Members)),
        "smove" => move_member(work, key, &args[0], &args[1]),
        "spop" => sampling::pop(work, key, args),
        _ => algebra::execute(work, name, Kind::Set),
    }
}

fn add(mut set: Collection<'_, '_>, members: &[Bytes]) -> Executed {
    set.expect(members.len())?;
    let mut added = 0;
    for member in members {
        if !set.contains(member) {
            added += usize::from(set.put(&[member])?);
        }
    }
    if added > 0 {
        set.save(&[Event::SAdd])?;
    }
    count(added)
}

fn move_member(work: &Workspace<'_>, from: &Bytes, to: &Bytes, member: &Bytes) -> Executed {
    let mut source = work.open(from, Kind::Set)?;
    if source.len() == 0 {
        return count(0);
    }
    let destination = work.open(to, Kind::Set)?;
    let is_member = source.contains(member);
    if is_member && from != to {
        source.remove(member)?;
        source.save(&[Event::SRem])?;
        add(destination, core::slice::from_ref(member))?;
    }
    count(is_member.into())
}
