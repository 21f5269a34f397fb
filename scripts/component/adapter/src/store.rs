//! Requests to the node's store, with keys that no path could name. `keyvalue` builds on them.

use alloc::vec;
use alloc::vec::Vec;

use crate::abi::Slice;
use crate::memory::address;
use crate::system::{self, Errno, Result};
use crate::{joiner, keys};

/// The node's own kinds of `fd_advise`.
#[derive(Clone, Copy)]
pub enum Operation {
    Get = 260,
    Put,
    Delete,
    /// Fails with `NOENT` for a missing key.
    Exists,
    /// Adds the number, and answers with the sum.
    Add,
    /// Answers with 0 for a missing key.
    Version,
    /// Puts the value if the key has the number as its version, and otherwise fails with `BUSY`.
    Swap,
    /// Answers with a page of the keys that match a pattern. The number is the cursor.
    Scan,
}

const FETCH: u32 = 268;

/// The bytes of an answer, which the node keeps until the next request.
pub struct Answer {
    length: u32,
}

/// A node of release 0.3.0 fails with `BADF`, because a directory takes no advice.
fn advise(advice: u32, at: u32, number: u64) -> Result<()> {
    let root = system::ROOT.get().ok_or(Errno::BADF)?;
    system::fd_advise(root, at.into(), number, advice)
}

/// Returns when the store has answered. The value is in the guest's memory, so it needs no copy.
pub fn ask(operation: Operation, key: &[u8], value: Slice, number: u64) -> Result<Answer> {
    keys::settle();
    let mut block = [address(key), key.len() as u32, value.at, value.length, 0];
    advise(operation as u32, address(&raw mut block), number)?;
    Ok(Answer { length: block[4] })
}

impl Answer {
    fn fetch(self, to: u32) -> Result<()> {
        if self.length == 0 { Ok(()) } else { advise(FETCH, to, self.length.into()) }
    }

    /// Puts it into a new allocation of the guest.
    pub fn give(self) -> Result<Slice> {
        let bytes = Slice { at: joiner::realloc(0, 0, 1, self.length), length: self.length };
        self.fetch(bytes.at).map(|()| bytes)
    }

    pub fn bytes(self) -> Result<Vec<u8>> {
        let mut bytes = vec![0; self.length as usize];
        self.fetch(address(bytes.as_mut_ptr())).map(|()| bytes)
    }

    pub fn number(self) -> Result<u64> {
        let mut number = 0;
        assert!(self.length == 8, "the store has answered without a number");
        self.fetch(address(&raw mut number)).map(|()| number)
    }
}

/// The items in the answer to a [`Operation::Scan`]: the next cursor in decimal, and then the keys. The
/// cursor is empty after the last page.
pub fn items(mut page: &[u8]) -> impl Iterator<Item = &[u8]> {
    core::iter::from_fn(move || {
        let (length, rest) = page.split_first_chunk()?;
        let (item, rest) = rest.split_at_checked(u16::from_le_bytes(*length).into())?;
        page = rest;
        Some(item)
    })
}
