//! A store for tests, which answers the requests of programs.

use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::vec::Vec;

use base::Instant;
use base::limits::WASI_LISTED_KEYS_MAX;

use crate::{Operation, Process, Reply, Request, Ticket};

/// Keys and values in order.
#[derive(Default, Debug)]
pub struct Store {
    /// A test may change these, which leaves their versions as they are.
    pub values: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The number of writes to each key.
    writes: BTreeMap<Vec<u8>, u64>,
}

impl Store {
    /// Carries out a request, and gives the process the reply.
    ///
    /// # Panics
    /// If the process does not wait for the ticket.
    pub fn answer(
        &mut self,
        process: &mut Process,
        ticket: Ticket,
        request: Request,
        now: Instant,
    ) {
        let mut send = |reply: Reply<'_>| process.handle_reply(ticket, reply, now).unwrap();
        let stored = self.values.get(&request.key);
        match request.operation {
            Operation::Get => send(stored.map_or(Reply::Missing, |value| Reply::Value(value))),
            Operation::Exists => send(stored.map_or(Reply::Missing, |_| Reply::Done)),
            Operation::Version => send(Reply::Number(self.version(&request.key).cast_signed())),
            Operation::List => {
                let mut all = self.values.range(request.key..).map(|(key, _)| &key[..]);
                let keys: Vec<_> = all.by_ref().take(WASI_LISTED_KEYS_MAX).collect();
                send(Reply::Keys { keys: &keys, cursor: all.next().unwrap_or_default() })
            }
            // As the real store may, it ignores the pattern.
            Operation::Scan(cursor) => {
                let mut all = self.values.keys().skip(cursor as usize).map(Vec::as_slice);
                let keys: Vec<_> = all.by_ref().take(WASI_LISTED_KEYS_MAX).collect();
                let next = all.next().map(|_| (cursor as usize + keys.len()).to_string());
                send(Reply::Keys { keys: &keys, cursor: next.unwrap_or_default().as_bytes() })
            }
            _ => send(self.write(request)),
        }
    }

    fn version(&self, key: &[u8]) -> u64 {
        self.values.get(key).map_or(0, |_| 1 + self.writes.get(key).unwrap_or(&0))
    }

    fn write(&mut self, Request { operation, key, mut value }: Request) -> Reply<'static> {
        let old = self.values.get(&key);
        let mut reply = Reply::Done;
        match operation {
            Operation::Delete => return self.values.remove(&key).map_or(Reply::Missing, |_| reply),
            Operation::Create if old.is_some() => return Reply::Exists,
            Operation::Swap(version) if version != self.version(&key) => return Reply::Changed,
            Operation::Append | Operation::Overwrite(_) => {
                let mut whole = old.cloned().unwrap_or_default();
                let at = if let Operation::Overwrite(at) = operation {
                    at as usize
                } else {
                    whole.len()
                };
                whole.resize(whole.len().max(at + value.len()), 0);
                whole[at..][..value.len()].copy_from_slice(&value);
                value = whole;
            }
            Operation::Add(delta) => {
                let number = old.map_or(Some(0_i64), |old| str::from_utf8(old).ok()?.parse().ok());
                let Some(sum) = number.and_then(|it| it.checked_add(delta)) else {
                    return Reply::NoNumber;
                };
                value = sum.to_string().into_bytes();
                reply = Reply::Number(sum);
            }
            _ => {}
        }
        *self.writes.entry(key.clone()).or_default() += 1;
        self.values.insert(key, value);
        reply
    }
}
