//! Snapshots of a process with forged bytes and a matching digest: one that is accepted is saved again
//! unchanged, and stays sound whatever happens next.
//!
//! The input is the number of changes, four positions (two bytes) and values, the number of steps before the
//! snapshot, and the steps.

use crypto::{DIGEST_BYTES, Digest};
use wasi::testing;

use crate::container::{Container, limits};
use crate::input::Input;

/// Where the length of the instance's record is. That record has its own digest, and its own target.
const INSTANCE_OFFSET: usize = 12;

pub(super) fn run(bytes: &[u8]) {
    let (mut container, mut input) = (Container::new(false), Input::new(bytes));
    let count = 1 + usize::from(input.below(4));
    let changes = [(); 4].map(|()| (usize::from(input.u16()), input.u8()));
    for _ in 0..input.below(64) {
        container.step(&mut input);
    }
    let mut record = container.process.save_state(container.now).unwrap();
    record.truncate(record.len() - DIGEST_BYTES);
    let start = INSTANCE_OFFSET + 8 + Input::new(&record[INSTANCE_OFFSET..]).u64() as usize;
    let length = record.len() - start;
    for (position, value) in &changes[..count] {
        // Most fields are small numbers.
        record[start + position % length] = if value % 2 == 0 { value / 32 } else { *value };
    }
    record.extend(Digest::of(&record).0);
    let restorer = testing::restorer_with_chunks(&mut container.process, limits());
    let Ok(process) = restorer.finish(&record, container.now) else { return };
    container.process = process;
    assert_eq!(container.process.save_state(container.now).unwrap(), record);
    while !input.is_empty() {
        container.step(&mut input);
    }
}
