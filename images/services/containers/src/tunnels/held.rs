//! The letters for programs whose processes are lent.

use alloc::vec::Vec;

use base::NodeId;
use bytes::Bytes;
use sched::Epoch;

use super::batcher::Incoming;
use crate::assignment::Assignment;

/// The letters of a program may take this part of its memory limit, which is more than the windows of its
/// tunnels usually allow. Further letters count as lost, and their tunnels repeat them.
const MEMORY_PART: u64 = 8;

/// The letters of one program, in the order of their arrival.
struct Mail {
    epoch: Epoch,
    letters: Vec<Incoming>,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct Held(Vec<Mail>);

impl Held {
    /// Keeps a copy of an encoded letter, if there is room. Its message may be in a packet buffer.
    pub(super) fn hold(&mut self, to: &Assignment, from: NodeId, letter: &[u8]) {
        let epoch = to.epoch;
        let index = self.0.iter().position(|mail| mail.epoch == epoch).unwrap_or_else(|| {
            self.0.push(Mail { epoch, letters: Vec::new(), bytes: 0 });
            self.0.len() - 1
        });
        let mail = &mut self.0[index];
        if (mail.bytes as u64) < to.memory_max_bytes() / MEMORY_PART {
            mail.bytes += letter.len() + size_of::<Incoming>();
            mail.letters.push(Incoming { from, letters: Bytes::copy_from_slice(letter) });
        }
    }

    pub(super) fn release(&mut self, epoch: Epoch) -> Vec<Incoming> {
        let index = self.0.iter().position(|mail| mail.epoch == epoch);
        index.map_or_else(Vec::new, |index| self.0.swap_remove(index).letters)
    }
}
