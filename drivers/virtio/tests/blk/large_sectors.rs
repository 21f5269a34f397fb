//! Disks whose sectors are larger than 512 bytes. The fake panics at a request for a part of one.

use block::{BlockCompletion, BlockDevice, BlockError, SECTOR_BYTES};
use pool::Pool;
use proptest::prelude::*;
use virtio::blk::{BlkConfig, REQUEST_QUEUE};
use virtio::fake::{FakeDisk, FakeOptions, STATUS_IO_ERROR, STATUS_OK, allocate};
use virtio::{InitError, VirtioBlk};

use crate::RINGS;
use crate::cases::{Disk, flush, read, results, start, write};

const SECTORS: u64 = 512;

fn options(sectors: u64, block_bytes: u32) -> FakeOptions {
    let mut options = FakeDisk::options_with_blocks(sectors, block_bytes);
    options.features |= RINGS;
    options
}

fn usual() -> (Disk, FakeDisk, Pool) {
    start(options(SECTORS, 4096), BlkConfig::default())
}

/// Completes all requests; `choose` picks the next one out of so many.
fn finish(
    disk: &mut Disk,
    fake: &mut FakeDisk,
    mut choose: impl FnMut(usize) -> usize,
) -> Vec<BlockCompletion> {
    let mut done = Vec::new();
    loop {
        done.extend(core::iter::from_fn(|| disk.poll()));
        match fake.fetch() {
            0 => return done,
            pending => fake.complete(choose(pending), STATUS_OK),
        }
    }
}

fn in_order(disk: &mut Disk, fake: &mut FakeDisk) -> Vec<Result<(), BlockError>> {
    finish(disk, fake, |_| 0).iter().map(|done| done.result).collect()
}

/// The first byte of each of the first eight sectors.
fn first_block(fake: &FakeDisk) -> Vec<u8> {
    fake.bytes().iter().step_by(SECTOR_BYTES).take(8).copied().collect()
}

proptest! {
    /// Concurrent writes to neighbouring sectors, in any order of completion and with any size of ring.
    #[test]
    fn it_behaves_like_a_disk_with_small_sectors(
        block_bytes in prop::sample::select(vec![1024_u32, 2048, 4096]),
        queue_size_max in prop::sample::select(vec![4_u16, 128]),
        rounds in prop::collection::vec((0_u64..300, prop::collection::vec(1_u32..=8, 1..20)), 1..8),
        order in prop::collection::vec(any::<usize>(), 1..30),
    ) {
        let config = BlkConfig { queue_size_max, ..BlkConfig::default() };
        let (mut disk, mut fake, pool) = start(options(SECTORS, block_bytes), config);
        let (mut model, mut tag) = (vec![0; fake.bytes().len()], 0);
        let mut order = order.iter().cycle();
        let mut choose = |pending| order.next().unwrap() % pending;
        for (first, lengths) in rounds {
            let mut sector = first;
            for &sectors in &lengths {
                tag += 1;
                disk.submit(write(&pool, tag, sector, sectors)).unwrap();
                let bytes = sectors as usize * SECTOR_BYTES;
                model[sector as usize * SECTOR_BYTES..][..bytes].fill(tag as u8);
                sector += u64::from(sectors);
            }
            disk.submit(flush(0)).unwrap();
            let done = finish(&mut disk, &mut fake, &mut choose);
            prop_assert_eq!(done.iter().filter(|done| done.result.is_ok()).count(), lengths.len() + 1);
            prop_assert!(fake.bytes() == model);
            disk.submit(read(&pool, 0, first + 1, 7)).unwrap();
            let buffer = finish(&mut disk, &mut fake, &mut choose).remove(0).buffer.unwrap();
            let (found, rest) = buffer.split_at(7 * SECTOR_BYTES);
            prop_assert!(model[(first as usize + 1) * SECTOR_BYTES..].starts_with(found));
            prop_assert!(rest.iter().all(|byte| *byte == 0xee));
        }
    }
}

#[test]
fn other_sizes_are_refused_and_a_part_of_a_sector_is_not_used() {
    for bytes in [0, 256, 520, 4097, 8192, 1 << 31] {
        let (transport, _fake) = FakeDisk::new(options(SECTORS, bytes));
        let refusal = VirtioBlk::new(transport, BlkConfig::default(), allocate).unwrap_err();
        assert_eq!(refusal, InitError::SectorSize(bytes));
    }
    let (mut disk, mut fake, pool) = start(options(23, 4096), BlkConfig::default());
    assert_eq!(disk.capacity_sectors(), 16);
    disk.submit(write(&pool, 1, 16, 1)).unwrap();
    disk.submit(write(&pool, 2, 15, 1)).unwrap();
    assert_eq!(in_order(&mut disk, &mut fake), [Err(BlockError::OutOfRange), Ok(())]);
}

#[test]
fn the_longest_request_works_at_every_offset() {
    let (mut disk, mut fake, _) = usual();
    let pool = Pool::on_heap(1, 128 * 1024);
    for sector in 0..8 {
        disk.submit(write(&pool, 1, sector, 128)).unwrap();
        assert_eq!(in_order(&mut disk, &mut fake), [Ok(())]);
    }
    for sectors in [130, 256] {
        disk.submit(write(&pool, 1, 7, sectors)).unwrap();
        assert_eq!(in_order(&mut disk, &mut fake), [Err(BlockError::Unsupported)]);
    }
}

#[test]
fn requests_are_bounded() {
    let (mut disk, mut fake, _) = usual();
    (0..32).for_each(|tag| disk.submit(flush(tag)).unwrap());
    assert_eq!(disk.submit(flush(32)).unwrap_err().tag, 32);
    assert_eq!(in_order(&mut disk, &mut fake), [Ok(()); 32]);
}

#[test]
fn appending_to_a_sector_reads_it_only_at_first() {
    let (mut disk, mut fake, pool) = usual();
    for sector in 0..8 {
        disk.submit(write(&pool, sector + 1, sector, 1)).unwrap();
        assert_eq!(in_order(&mut disk, &mut fake), [Ok(())]);
    }
    assert_eq!(first_block(&fake), [1, 2, 3, 4, 5, 6, 7, 8]);
    assert_eq!(disk.statistics().sectors_read, 2 * 8);
}

/// Answers the next request, a read, with these bytes instead of the disk's.
fn read_astray(disk: &mut Disk, fake: &FakeDisk, byte: u8) -> Vec<(u64, Result<(), BlockError>)> {
    fake.device().with_ring(REQUEST_QUEUE, |ring| {
        let chain = ring.take().unwrap();
        ring.write(&chain, 0, &[&[byte; 4096][..], &[STATUS_OK]].concat());
        ring.complete(chain, 4097);
        ring.announce();
    });
    results(disk)
}

#[test]
fn a_wrong_reading_is_never_written_back() {
    let (mut disk, mut fake, pool) = usual();
    disk.submit(write(&pool, 1, 0, 8)).unwrap();
    in_order(&mut disk, &mut fake);
    disk.submit(write(&pool, 2, 3, 1)).unwrap();
    let done: Vec<_> = (10..14).flat_map(|byte| read_astray(&mut disk, &fake, byte)).collect();
    assert_eq!(done, [(2, Err(BlockError::Device))], "no two readings agree");
    disk.submit(write(&pool, 3, 3, 1)).unwrap();
    assert_eq!(read_astray(&mut disk, &fake, 9), []);
    assert_eq!(in_order(&mut disk, &mut fake), [Ok(())]);
    assert_eq!(first_block(&fake), [1, 1, 1, 3, 1, 1, 1, 1]);
}

#[test]
fn a_failed_write_is_not_remembered() {
    let (mut disk, mut fake, pool) = usual();
    disk.submit(write(&pool, 1, 0, 1)).unwrap();
    in_order(&mut disk, &mut fake);
    disk.submit(write(&pool, 2, 1, 1)).unwrap();
    fake.fetch();
    fake.complete(0, STATUS_IO_ERROR);
    assert_eq!(results(&mut disk), [(2, Err(BlockError::Device))]);
    disk.submit(write(&pool, 3, 2, 1)).unwrap();
    assert_eq!(in_order(&mut disk, &mut fake), [Ok(())]);
    assert_eq!(first_block(&fake), [1, 0, 3, 0, 0, 0, 0, 0]);
}

#[test]
fn everything_ends_when_the_disk_fails_and_keeps_its_buffers() {
    let (mut disk, fake, pool) = usual();
    (0..20).for_each(|tag| disk.submit(write(&pool, tag, 8 * tag, 1)).unwrap());
    fake.device().change(|options| options.ignores_reset = true);
    fake.device().demand_reset();
    assert!(disk.check_device().is_some());
    let done = results(&mut disk);
    assert!(done.len() == 20 && done.iter().all(|(_, result)| result.is_err()), "{done:?}");
}
