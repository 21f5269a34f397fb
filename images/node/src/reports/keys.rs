//! Pages of the keys with a prefix.

use acl::Caller;
use base::limits;
use bytes::Bytes;
use kv::KvMachine;
use service::Response;
use service::query::number;
use shell::{Listing, Record, Value};

/// Approximate size of a key's JSON object, without the key.
const ROW_BYTES: usize = 40;

/// The response to `GET /v1/kv`.
pub(crate) fn page(arguments: &[Bytes], caller: &Caller, data: &KvMachine) -> Response {
    let [prefix, cursor, limit] = arguments else { return Response::Usage };
    let limit = number("limit", limit, 1..=limits::PAGE_KEYS_MAX);
    match (number("cursor", cursor, 0..=u64::MAX), limit) {
        (Err(error), _) | (_, Err(error)) => Response::Error(error),
        _ if data.is_restoring() => Response::RESTORING,
        (Ok(cursor), Ok(limit)) => {
            let limit = limit.unwrap_or(limits::PAGE_KEYS) as usize;
            list(data, prefix, caller, cursor.unwrap_or(0), limit).into()
        }
    }
}

fn list(data: &KvMachine, prefix: &[u8], caller: &Caller, cursor: u64, limit: usize) -> Record {
    let mut keys = Listing::new(&["key", "version", "bytes"]);
    let (mut count, mut bytes) = (0, 0);
    let next = data.keys_with_prefix(prefix, cursor, &mut |key| {
        // Other keys have no path.
        if let (Ok(text), Some(length)) = (str::from_utf8(key), data.value_length(key))
            && caller.may_read(key)
        {
            keys.push([Value::text(text), data.version(key).0.into(), length.into()]);
            count += 1;
            bytes += key.len() + ROW_BYTES;
        }
        count >= limit || bytes >= limits::PAGE_KEYS_MAX_BYTES
    });
    Record::default().with("keys", keys).with("cursor", (next != 0).then_some(next))
}
