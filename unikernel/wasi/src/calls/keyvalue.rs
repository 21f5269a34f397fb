//! Requests to the store that need no path, so that a key may contain any bytes. The adapter of components
//! implements `wasi:keyvalue` with them.
//!
//! Like those of a [pool](super::pool), they are further kinds of `fd_advise`. Its `offset` is the address of
//! five numbers of 32 bits: the address and length of the key, those of the value, and room for the length of
//! the answer. Its `length` is the operation's number. A second call fetches the answer, for which the
//! program has made room by then.

use core::ops::RangeInclusive;

use base::limits::KEY_MAX_BYTES;

use super::{Context, Outcome};
use crate::errno::{Errno, require};
use crate::exchange::Stage;
use crate::store::{Operation, Request};

pub(super) const ADVICE: RangeInclusive<u64> = 260..=268;

const BLOCK_BYTES: u64 = 20;
/// Where the length of the answer goes in the block.
const ANSWER_LENGTH_AT: u64 = 16;

impl Context<'_> {
    pub(super) fn advise_store(&mut self, advice: u64, address: u64, number: u64) -> Outcome<()> {
        require(address <= u32::MAX.into(), Errno::Fault)?;
        let operation = match advice {
            260 => Operation::Get,
            261 => Operation::Put,
            262 => Operation::Delete,
            263 => Operation::Exists,
            264 => Operation::Add(number.cast_signed()),
            265 => Operation::Version,
            266 => Operation::Swap(number),
            267 => Operation::Scan(number),
            _ => return self.fetch_answer(address, number),
        };
        let answer = self.ask_with(&|context| context.read_request(operation, address))?;
        self.write(address + ANSWER_LENGTH_AT, &(answer.len() as u32).to_le_bytes())?;
        if !answer.is_empty() {
            self.task.exchange.stage = Stage::Kept(answer);
        }
        Ok(())
    }

    fn read_request(&mut self, operation: Operation, address: u64) -> Outcome<Request> {
        let block = self.read(address, BLOCK_BYTES)?;
        let word = |index: usize| u64::from(u32::from_le_bytes(block.as_chunks().0[index]));
        let (key_at, key_bytes) = (word(0), word(1));
        let (value_at, value_bytes) = (word(2), word(3));
        require(key_bytes <= KEY_MAX_BYTES as u64, Errno::NameTooLong)?;
        require(value_bytes <= self.system.store.written_bytes_max() as u64, Errno::Fbig)?;
        let key = self.read(key_at, key_bytes)?;
        Ok(Request { operation, key, value: self.read(value_at, value_bytes)? })
    }

    /// Copies the answer to the latest request into a buffer of exactly its length, and forgets it.
    fn fetch_answer(&mut self, address: u64, length: u64) -> Outcome<()> {
        match core::mem::take(&mut self.task.exchange.stage) {
            Stage::Kept(answer) if answer.len() as u64 == length => self.write(address, &answer),
            _ => Err(Errno::Inval.into()),
        }
    }
}
