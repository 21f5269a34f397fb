//! The bytes of an input, taken off the front. When there are none left, everything is zero.

/// The unread part of a fuzzer input.
#[derive(Debug)]
pub(crate) struct Input<'a> {
    bytes: &'a [u8],
    steps: usize,
}

impl<'a> Input<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Input<'a> {
        Input { bytes, steps: 0 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Counts a step. Returns false if the input has ended, or has already had `steps_max` steps.
    pub(crate) fn next_step(&mut self, steps_max: usize) -> bool {
        self.steps += 1;
        self.steps <= steps_max && !self.is_empty()
    }

    /// At most so many bytes.
    pub(crate) fn take(&mut self, count: usize) -> &'a [u8] {
        let (taken, rest) = self.bytes.split_at(count.min(self.bytes.len()));
        self.bytes = rest;
        taken
    }

    /// All that is left.
    pub(crate) fn rest(&mut self) -> &'a [u8] {
        self.take(usize::MAX)
    }

    fn number<const N: usize>(&mut self) -> [u8; N] {
        let taken = self.take(N);
        let mut bytes = [0; N];
        bytes[..taken.len()].copy_from_slice(taken);
        bytes
    }

    pub(crate) fn u8(&mut self) -> u8 {
        u8::from_le_bytes(self.number())
    }

    pub(crate) fn u16(&mut self) -> u16 {
        u16::from_le_bytes(self.number())
    }

    pub(crate) fn u32(&mut self) -> u32 {
        u32::from_le_bytes(self.number())
    }

    pub(crate) fn u64(&mut self) -> u64 {
        u64::from_le_bytes(self.number())
    }

    /// Changes `bytes` with all that is left. Each change is an offset of 16 bits, and the bits to flip
    /// there.
    pub(crate) fn flip_bits(&mut self, mut bytes: Vec<u8>) -> Vec<u8> {
        while !self.is_empty() && !bytes.is_empty() {
            let offset = usize::from(self.u16()) % bytes.len();
            bytes[offset] ^= self.u8();
        }
        bytes
    }

    /// A small number, below `bound`.
    pub(crate) fn below(&mut self, bound: u8) -> u8 {
        self.u8() % bound
    }
}
