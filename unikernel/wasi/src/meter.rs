//! What a process has used, and how much more it may use now.

use crate::config::Limits;
use crate::record::{Loader, Saver};

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// A process that has used up its allowance waits for this fraction of a second's worth, so that it does
/// not wake up for every unit.
const REFILLS_PER_SECOND: u64 = 100;

/// A limit on fuel or bytes, as a token bucket that starts full. Both numbers are at least 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rate {
    /// What may be used in the long run.
    pub per_second: u64,
    /// What may be used at once after a pause.
    pub burst: u64,
}

/// What a process has used since it started, on any machine, and what it occupies now.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Usage {
    /// Fuel for its instructions and its calls.
    pub fuel: u64,
    /// The part of that fuel which compiled code has used on this machine.
    pub compiled_fuel: u64,
    /// The written chunks of its memory.
    pub memory_bytes: u64,
    /// Its globals and tables.
    pub table_bytes: u64,
    /// The written blocks of its files.
    pub file_bytes: u64,
    /// The heap memory of its log, streams, descriptors, inodes and open keys.
    pub system_bytes: u64,
    /// Bytes that it has read from streams and the store.
    pub bytes_in: u64,
    /// Bytes that the process has written to streams and the store.
    pub bytes_out: u64,
    /// Calls that returned `ENOSYS`.
    pub unsupported_calls: u64,
}

impl Usage {
    /// The sum of all kinds of memory.
    pub fn total_bytes(&self) -> u64 {
        self.memory_bytes + self.table_bytes + self.file_bytes + self.system_bytes
    }
}

#[derive(Default)]
pub(crate) struct Meter {
    pub(crate) cpu: Bucket,
    pub(crate) bandwidth: Bucket,
    /// The fuel of the instructions of all instances that the process has had. It is saved with those.
    pub(crate) instruction_fuel: u64,
    /// The part of that which compiled code has used. It is not saved.
    pub(crate) compiled_fuel: u64,
    /// The fuel of calls.
    pub(crate) call_fuel: u64,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    pub(crate) unsupported_calls: u64,
}

#[derive(Default)]
pub(crate) struct Bucket {
    rate: Option<Rate>,
    /// What is missing from a full bucket, in billionths, so that no refill is rounded. It may exceed the
    /// burst: an overdraft is paid back.
    owed: u128,
    is_exhausted: bool,
}

impl Meter {
    pub(crate) fn new(limits: &Limits) -> Meter {
        let bucket = |rate| Bucket { rate, ..Bucket::default() };
        Meter { cpu: bucket(limits.cpu), bandwidth: bucket(limits.bandwidth), ..Meter::default() }
    }

    pub(crate) fn fuel_used(&self) -> u64 {
        self.instruction_fuel + self.call_fuel
    }

    pub(crate) fn note_in(&mut self, bytes: usize) {
        self.bytes_in += bytes as u64;
        self.bandwidth.spend(bytes as u64);
    }

    pub(crate) fn note_out(&mut self, bytes: usize) {
        self.bytes_out += bytes as u64;
        self.bandwidth.spend(bytes as u64);
    }

    pub(crate) fn save(&self, s: &mut Saver) {
        for bucket in [&self.cpu, &self.bandwidth] {
            s.number((bucket.owed >> 64) as u64)
                .number(bucket.owed as u64)
                .flag(bucket.is_exhausted);
        }
        s.number(self.call_fuel).number(self.bytes_in).number(self.bytes_out);
        s.number(self.unsupported_calls);
    }

    pub(crate) fn load(l: &mut Loader<'_>, limits: &Limits) -> Meter {
        let mut meter = Meter::new(limits);
        for bucket in [&mut meter.cpu, &mut meter.bandwidth] {
            bucket.owed = u128::from(l.counter()) << 64 | u128::from(l.number());
            bucket.is_exhausted = l.flag();
        }
        meter.call_fuel = l.counter();
        meter.bytes_in = l.counter();
        meter.bytes_out = l.counter();
        meter.unsupported_calls = l.counter();
        meter
    }
}

impl Bucket {
    /// How much may be used now.
    pub(crate) fn available(&self) -> u64 {
        match self.rate {
            None => u64::MAX,
            Some(_) if self.is_exhausted => 0,
            Some(rate) => rate.burst.saturating_sub(clamp(self.owed.div_ceil(NANOS_PER_SECOND))),
        }
    }

    pub(crate) fn spend(&mut self, amount: u64) {
        if self.rate.is_some() {
            self.owed += u128::from(amount) * NANOS_PER_SECOND;
            self.is_exhausted = self.available() == 0;
        }
    }

    pub(crate) fn refund(&mut self, amount: u64) {
        self.repay(u128::from(amount) * NANOS_PER_SECOND);
    }

    pub(crate) fn refill(&mut self, nanos: u64) {
        self.repay(u128::from(nanos) * u128::from(self.rate.map_or(0, |rate| rate.per_second)));
    }

    fn repay(&mut self, billionths: u128) {
        if let Some(rate) = self.rate.filter(|_| billionths > 0) {
            self.owed = self.owed.saturating_sub(billionths);
            self.is_exhausted &= self.owed > rate.owed_on_resuming();
        }
    }

    /// In how many nanoseconds something is available, if nothing is now.
    pub(crate) fn delay(&self) -> Option<u64> {
        let rate = self.rate.filter(|_| self.available() == 0)?;
        let excess = self.owed.saturating_sub(rate.owed_on_resuming());
        Some(clamp(excess.div_ceil(rate.per_second.into())).max(1))
    }
}

impl Rate {
    /// At most half of the burst is waited for, or a late timer would find the bucket overflowing.
    fn owed_on_resuming(self) -> u128 {
        let portion = (self.per_second / REFILLS_PER_SECOND).min(self.burst / 2).max(1);
        u128::from(self.burst - portion) * NANOS_PER_SECOND
    }
}

fn clamp(number: u128) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}
