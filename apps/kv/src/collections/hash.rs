//! Commands for hashes.

use alloc::string::ToString;

use bytes::Bytes;
use keyspace::Kind;

use super::{Collection, Executed, Shape, Workspace, count, values_of};
use crate::command::{CommandError, Decimal, DecimalError, integer};
use crate::machine::Event;
use crate::resp::{Reply, parse_i64};

pub fn execute(work: &Workspace<'_>, name: &'static str, key: &Bytes, args: &[Bytes]) -> Executed {
    let open = || work.open(key, Kind::Hash);
    let list = |shape| open().map(|hash| hash.list(0..hash.len(), false, shape));
    match name {
        "hset" | "hmset" if args.len() % 2 == 1 => Err(CommandError::Arity(name)),
        "hsetnx" if open()?.contains(&args[0]) => count(0),
        "hset" | "hsetnx" => count(set(open()?, args, &[Event::HSet])?),
        "hmset" => set(open()?, args, &[Event::HSet]).map(|_| Reply::Ok.into()),
        "hincrby" => add(integer(&args[1])?, open()?, &args[0]),
        "hincrbyfloat" => add_decimal(Decimal::parse(&args[1])?, open()?, &args[0]),
        "hget" => Ok(open()?.value_of(&args[0]).map_or(Reply::Nil, Reply::Bulk).into()),
        "hmget" => values_of(open()?, args, Reply::Bulk),
        "hexists" => count(open()?.contains(&args[0]).into()),
        "hstrlen" => count(open()?.length_of(&args[0]).unwrap_or(0)),
        "hkeys" => list(Shape::Names),
        "hvals" => list(Shape::Values),
        "hgetall" => list(Shape::Fields),
        _ => Err(CommandError::Syntax),
    }
}

/// Sets fields, each of which is followed by its value. Returns the number of new ones.
fn set(
    mut hash: Collection<'_, '_>,
    pairs: &[Bytes],
    events: &'static [Event],
) -> Result<usize, CommandError> {
    hash.expect(pairs.len() / 2)?;
    let mut added = 0;
    for [field, value] in pairs.as_chunks().0 {
        added += usize::from(hash.put(&[field, value])?);
    }
    hash.save(events).map(|()| added)
}

fn add(delta: i64, hash: Collection<'_, '_>, field: &Bytes) -> Executed {
    let number = hash.value_of(field).map_or(Some(0), |text| parse_i64(&text));
    let sum =
        number.ok_or(CommandError::Other("ERR hash value is not an integer"))?.checked_add(delta);
    let sum = sum.ok_or(CommandError::Other("ERR increment or decrement would overflow"))?;
    set(hash, &[field.clone(), sum.to_string().into()], &[Event::HIncrBy])?;
    Ok(Reply::Integer(sum).into())
}

fn add_decimal(delta: Decimal, hash: Collection<'_, '_>, field: &Bytes) -> Executed {
    let number = match Decimal::parse(hash.value_of(field).as_deref().unwrap_or(b"0")) {
        Err(DecimalError::Malformed) => {
            return Err(CommandError::Other("ERR hash value is not a float"));
        }
        number => number?,
    };
    let sum = Bytes::from(number.checked_add(delta).ok_or(DecimalError::TooLarge)?.to_string());
    set(hash, &[field.clone(), sum.clone()], &[Event::HIncrByFloat])?;
    Ok(Reply::Bulk(sum).into())
}
