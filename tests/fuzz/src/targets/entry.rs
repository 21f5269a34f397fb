//! The entries of the log: what a node reads from its disk, and from its peers.

use base::LogIndex;
use bytes::Bytes;
use kv::KvMachine;
use kv::command::Write;
use kv::machine::{
    APPLICATIONS_VERSION, Entry, Outcome, PREFIX_BYTES, Request, Settings, Stamp, TYPES_VERSION,
};

use crate::input::Input;

const ENTRIES_MAX: usize = 64;
const STORE_BYTES: u64 = 16 << 20;
const PREFIX: [u8; PREFIX_BYTES] = *b"abcd";

pub(super) fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let (mut one, mut other) = (KvMachine::new(), KvMachine::new());
    // The first release and later versions execute different writes.
    let version = [0, 1, TYPES_VERSION, APPLICATIONS_VERSION][usize::from(input.below(4))];
    let mut index = LogIndex(1);
    for machine in [&mut one, &mut other] {
        machine.apply_settings(index, Settings { version, store_bytes: STORE_BYTES });
    }
    while input.next_step(ENTRIES_MAX) {
        let length = usize::from(input.u16());
        let payload = Bytes::copy_from_slice(input.take(length));
        check_write(&payload);
        if let Ok(entry) = Entry::decode(&payload) {
            assert_eq!(encode(&entry), payload, "{entry:?}");
            if let Entry::Request { request, .. } = &entry {
                check_write(&request.command);
            }
        }
        // What is no entry is applied as well: all nodes must do the same with it.
        index = index.next();
        for machine in [&mut one, &mut other] {
            while !machine.can_apply() {
                machine.reclaim();
            }
            if let Outcome::Executed(answer) = machine.apply(index, &payload).outcome {
                machine.release(answer);
            }
        }
        one.check_invariants();
    }
    assert_eq!(one.digest(), other.digest());
    assert_eq!(one.applied(), index);
}

fn check_write(bytes: &Bytes) {
    if let Ok(write) = Write::decode(bytes) {
        let mut written = Vec::new();
        write.encode(&mut written);
        // The name of a call may be in any case.
        let is_call = matches!(write, Write::Collection(_) | Write::Eval(_));
        assert!(is_call || written == Write::split(bytes).1, "{write:?} has one form");
    }
}

fn encode(entry: &Entry) -> Bytes {
    match entry {
        Entry::Tick { stamp } => without_prefix(*stamp, Entry::tick(*stamp, PREFIX)),
        Entry::Request { stamp, request } => {
            let mut bytes = Vec::new();
            let Request { id, after, low_water, command } = request;
            Request::encode(*id, *after, *low_water, command, &mut bytes);
            without_prefix(*stamp, Entry::request(*stamp, &bytes, PREFIX))
        }
    }
}

/// Entries of the first release have none.
fn without_prefix(stamp: Stamp, payload: Bytes) -> Bytes {
    if stamp.offset_ms.is_none() {
        return payload;
    }
    assert!(payload.starts_with(&PREFIX));
    payload.slice(PREFIX_BYTES..)
}
