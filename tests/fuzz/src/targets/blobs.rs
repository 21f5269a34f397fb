//! Blobs on a disk with any content, with peers that send anything.

use base::checksum::crc32c;
use base::{Duration, Instant};
use blobs::{BLOCK_BYTES, Blobs, Output, Store};
use block::SECTOR_BYTES;
use crypto::Digest;
use pool::Pool;

use crate::disk::Disk;
use crate::input::Input;
use crate::node;

/// Four entries and 31 blocks.
const SECTORS: u64 = 1_024;
const ENTRY_SECTORS: u64 = 4_096 / SECTOR_BYTES as u64;
const WANTED: &[u8] = b"x";

pub(super) fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    if input.u8() % 16 == 1 {
        return open_large_blob(&mut input);
    }
    let mut disk = Disk::new(SECTORS);
    for offset in 0..4 {
        // With a valid frame, so that the fields are reached.
        let mut entry = [&b"COTBLOB1"[..], &[offset, 0], &[input.u8() % 4; 32]].concat();
        let size = u32::from(input.u16());
        entry.extend(size.to_le_bytes());
        (0..(size as usize).div_ceil(BLOCK_BYTES)).for_each(|_| entry.extend([input.u8() % 40, 0]));
        entry.extend(crc32c(&entry).to_le_bytes());
        write(&mut disk, u64::from(offset) * ENTRY_SECTORS, &entry);
    }
    let mut blobs = Blobs::new(Store::new(0, SECTORS, Pool::on_heap(1, BLOCK_BYTES), 1));
    let (peer, digest, mut now) = (node(2), Digest::of(WANTED), Instant::ORIGIN);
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

/// The entry of a blob of more than 16 MiB refers to a list of its blocks. One of those is arbitrary.
fn open_large_blob(input: &mut Input<'_>) {
    let (entries, block_sectors) = (160, (BLOCK_BYTES / SECTOR_BYTES) as u64);
    let mut disk = Disk::new(entries * 32 * ENTRY_SECTORS);
    let capacity = (disk.capacity - entries * ENTRY_SECTORS) / block_sectors;
    let (size, place) = ((16 << 20) + 1 + 64 * u32::from(input.u16()), input.u16() % 1_400);
    let mut blocks = Vec::from_iter(0..size.div_ceil(BLOCK_BYTES as u32) as u16);
    blocks[usize::from(input.u8())] = 900 + input.u16() % 500;
    let list = Vec::from_iter(blocks.iter().flat_map(|block| block.to_le_bytes()));
    let mut entry = [&b"COTBLOB1\0\0"[..], &[7; 32], &size.to_le_bytes()].concat();
    entry.extend(place.to_le_bytes());
    entry.extend(crc32c(&list).to_le_bytes());
    entry.extend(crc32c(&entry).to_le_bytes());
    write(&mut disk, 0, &entry);
    write(&mut disk, entries * ENTRY_SECTORS + u64::from(place) * block_sectors, &list);

    let mut blobs = Blobs::new(Store::new(0, disk.capacity, Pool::on_heap(1, BLOCK_BYTES), 1));
    drain(&mut blobs, &mut disk, Instant::ORIGIN);
    blocks.push(place);
    blocks.sort_unstable();
    let is_valid =
        blocks.is_sorted_by(|a, b| a < b) && blocks.iter().all(|it| u64::from(*it) < capacity);
    assert_eq!(blobs.store.size_bytes(&Digest([7; 32])), is_valid.then_some(size));
}

fn write(disk: &mut Disk, first_sector: u64, bytes: &[u8]) {
    for (sector, part) in (first_sector..).zip(bytes.chunks(SECTOR_BYTES)) {
        disk.sectors.entry(sector).or_insert([0; SECTOR_BYTES])[..part.len()].copy_from_slice(part);
    }
}

fn drain(blobs: &mut Blobs, disk: &mut Disk, now: Instant) {
    while let Some(output) = blobs.poll_output(now) {
        let Output::Disk(request) = output else { continue };
        let completion = disk.serve(request);
        assert_eq!(completion.result, Ok(()), "it stays on the disk");
        blobs.store.handle_completion(completion);
    }
    blobs.store.check_invariants();
}
