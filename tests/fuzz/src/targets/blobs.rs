//! Blobs on a disk with any content, with peers that send anything.

use base::{Duration, Instant, NodeId};
use blobs::{BLOCK_BYTES, Blobs, Output, Store};
use block::{BlockCompletion, BlockRequest, Operation, SECTOR_BYTES};
use crypto::Digest;
use pool::Pool;

use crate::input::Input;

/// Four entries and 31 blocks.
const SECTORS: u64 = 1_024;
const ENTRY_BYTES: usize = 4_096;
const WANTED: &[u8] = b"x";

pub(super) fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut disk = vec![0; SECTORS as usize * SECTOR_BYTES];
    for offset in 0..4 {
        // With a valid frame, so that the fields are reached.
        let mut entry = [&b"COTBLOB1"[..], &[offset, 0], &[input.u8() % 4; 32]].concat();
        let size = u32::from(input.u16());
        entry.extend(size.to_le_bytes());
        (0..(size as usize).div_ceil(BLOCK_BYTES)).for_each(|_| entry.extend([input.u8() % 40, 0]));
        entry.extend(base::checksum::crc32c(&entry).to_le_bytes());
        disk[usize::from(offset) * ENTRY_BYTES..][..entry.len()].copy_from_slice(&entry);
    }
    let mut blobs = Blobs::new(Store::new(0, SECTORS, Pool::on_heap(1, BLOCK_BYTES), 1));
    let (peer, digest, mut now) =
        (NodeId::new(2).expect("it is a number"), Digest::of(WANTED), Instant::ORIGIN);
    while !input.is_empty() {
        drain(&mut blobs, &mut disk, now);
        let (choice, length) = (input.u8(), usize::from(input.u8() % 48));
        let about = if choice & 0x80 == 0 { digest.0 } else { [choice >> 4 & 3; 32] };
        let message = match choice % 4 {
            0 => input.take(length).to_vec(),
            1 | 2 => {
                [&[input.u8() % 3][..], &about, &[input.u8() % 3, 0, 0, 0], input.take(length % 3)]
                    .concat()
            }
            _ => {
                now += Duration::from_millis(600);
                blobs.handle_timeout(now);
                blobs.fetch(digest, length as u32 % 3, peer, now);
                continue;
            }
        };
        let _ = blobs.handle_message(peer, &message.into(), now);
    }
    drain(&mut blobs, &mut disk, now);
    assert!(blobs.store.size_bytes(&digest).is_none_or(|size| size as usize == WANTED.len()));
}

fn drain(blobs: &mut Blobs, disk: &mut [u8], now: Instant) {
    while let Some(output) = blobs.poll_output(now) {
        let Output::Disk(BlockRequest { tag, operation, mut buffer }) = output else { continue };
        if let (
            Operation::Read { sector, sectors } | Operation::Write { sector, sectors },
            Some(buffer),
        ) = (operation, &mut buffer)
        {
            let length = sectors as usize * SECTOR_BYTES;
            let (stored, buffer) =
                (&mut disk[sector as usize * SECTOR_BYTES..][..length], &mut buffer[..length]);
            if matches!(operation, Operation::Read { .. }) {
                buffer.copy_from_slice(stored)
            } else {
                stored.copy_from_slice(buffer)
            }
        }
        blobs.store.handle_completion(BlockCompletion { tag, operation, buffer, result: Ok(()) });
    }
    blobs.store.check_invariants();
}
