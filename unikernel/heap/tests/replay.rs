//! A heap does not degrade in a long run.

mod workload;

use std::alloc::Layout;
use std::ops::RangeInclusive;
use std::ptr::NonNull;

use base::Prng;
use heap::Heap;
use workload::{MEMORY_BYTES, Node, PHASES, give, heap, layout};

/// Sizes of the blocks to fill the heap with, and the minimum result at the end in percent of the first one.
/// With contiguous blocks of 1 MiB, a few long-lived ones are in the way.
const FILLINGS: [(RangeInclusive<usize>, usize); 4] =
    [(60..=140, 95), (1_000..=1_000, 95), (16..=64 << 10, 95), (1 << 20..=1 << 20, 65)];

#[test]
fn memory_stays_usable_for_every_size() {
    for seed in 0..4 {
        let mut node = Node::new(seed);
        let mut first = None;
        for entry_bytes in PHASES.iter().cycle().take(3 * PHASES.len()) {
            node.run_phase(*entry_bytes);
            let stored = FILLINGS.map(|(sizes, _)| node.fill(sizes));
            let first = first.get_or_insert(stored);
            for ((stored, first), (sizes, percent)) in stored.iter().zip(first).zip(FILLINGS) {
                let is_enough = stored * 100 >= *first * percent;
                assert!(is_enough, "seed {seed}: {stored} bytes of {sizes:?} fit, and {first} did");
            }
        }
        assert_eq!(node.failures, 0, "of {} allocations with seed {seed}", node.allocations);
    }
}

#[test]
fn blocks_keep_their_bytes_when_their_size_changes() {
    let mut heap = heap();
    let mut random = Prng::new(1);
    let mut blocks: Vec<(NonNull<u8>, usize, u8)> = Vec::new();
    for turn in 0..20_000_usize {
        let [bytes, changed] = [(); 2].map(|()| {
            let power = random.between(1, 14);
            1 + random.below(1 << power) as usize
        });
        let block = heap.allocate(layout(bytes)).expect("there is room");
        // SAFETY: the block has that many bytes.
        unsafe { block.write_bytes(turn as u8, bytes) };
        blocks.push((block, bytes, turn as u8));
        let which = random.below(blocks.len() as u64) as usize;
        let (block, bytes, mark) = blocks[which];
        // SAFETY: the heap gave it, with this layout, and from now on it is used only where it is then.
        let block = unsafe { heap.reallocate(block, layout(bytes), changed) };
        let block = block.expect("there is room");
        // SAFETY: so many bytes were written before, and are within the new size.
        let kept = unsafe { std::slice::from_raw_parts(block.as_ptr(), bytes.min(changed)) };
        assert!(kept.iter().all(|byte| *byte == mark), "from {bytes} to {changed} bytes");
        // SAFETY: the block has that many bytes.
        unsafe { block.write_bytes(mark, changed) };
        blocks[which] = (block, changed, mark);
        if blocks.len() > 500 {
            let (block, bytes, _) = blocks.swap_remove(which);
            // SAFETY: the heap gave it, and nobody uses it any more.
            unsafe { heap.deallocate(block, layout(bytes)) };
        }
    }
    let status = heap.status();
    let bytes: usize = blocks.iter().map(|block| block.1).sum();
    assert!((bytes..bytes + 500 * 64).contains(&status.in_use), "{bytes} bytes: {status:?}");
    assert!(status.peak >= status.in_use && status.capacity == MEMORY_BYTES, "{status:?}");
    for (block, bytes, _) in blocks {
        // SAFETY: as above.
        unsafe { heap.deallocate(block, layout(bytes)) };
    }
    assert_eq!(heap.status().in_use, 0);
}

#[test]
fn memory_comes_in_pieces() {
    let mut heap = Heap::new();
    let large = Layout::from_size_align(MEMORY_BYTES / 2, 4096).expect("it is a layout");
    assert_eq!(heap.allocate(large), None, "there is no memory yet");
    give(&mut heap);
    give(&mut heap);
    assert!(heap.allocate(large).is_some() && heap.allocate(large).is_some());
    assert_eq!(heap.status().capacity, 2 * MEMORY_BYTES);
}

#[test]
fn memory_may_lie_further_apart_than_4_gib() {
    const PART_BYTES: usize = 1 << 20;
    const DISTANCE: usize = 4 << 30;
    // The host does not provide the pages in between, because they are never touched.
    let memory = Box::leak(Box::<[u8]>::new_uninit_slice(DISTANCE + PART_BYTES));
    let start = NonNull::from_mut(memory).cast::<u8>();
    let mut heap = Box::new(Heap::new());
    heap.widen(vec![1; heap::bitmap_words(DISTANCE + PART_BYTES)].leak());
    // SAFETY: both parts lie in the memory, which is nobody else's.
    [0, DISTANCE].into_iter().for_each(|at| unsafe { heap.give(start.add(at), PART_BYTES) });
    let mut random = Prng::new(1);
    let fill = |heap: &mut Heap, random: &mut Prng| {
        let next = || {
            let layout = layout(if random.chance(1, 40) { 8_000 } else { 200 });
            Some((heap.allocate(layout)?, layout))
        };
        std::iter::from_fn(next).collect::<Vec<_>>()
    };
    for _ in 0..20 {
        let blocks = fill(&mut heap, &mut random);
        assert!(heap.status().in_use > PART_BYTES * 3 / 2, "{:?}", heap.status());
        // SAFETY: each was just allocated with this layout.
        blocks.into_iter().for_each(|(block, layout)| unsafe { heap.deallocate(block, layout) });
    }
    assert!(heap.allocate(layout(PART_BYTES / 2)).is_some(), "the free blocks have merged");
}

fn fill(heap: &mut Heap, layout: Layout) -> Vec<NonNull<u8>> {
    let blocks: Vec<_> = std::iter::from_fn(|| heap.allocate(layout)).collect();
    // SAFETY: each block has that many bytes. If one overlaps what the heap keeps, later calls fail.
    blocks.iter().for_each(|block| unsafe { block.write_bytes(0xff, layout.size()) });
    blocks
}

#[test]
fn pages_waste_little_and_their_memory_serves_others_again() {
    let (mut heap, page) = (heap(), Layout::from_size_align(4_096, 4_096).expect("it is a layout"));
    let mut pages = fill(&mut heap, page);
    assert!(pages.iter().all(|page| page.addr().get() % 4_096 == 0));
    assert!(pages.len() * 4_096 > MEMORY_BYTES / 100 * 97, "{} pages", pages.len());

    // One of two programs ends, whose pages alternate. The store takes their place with its small banks.
    let mut numbers = 0..;
    let freed: Vec<_> =
        pages.extract_if(.., |_| numbers.next().is_some_and(|it| it % 2 == 0)).collect();
    // SAFETY: here and below, each was allocated with this layout.
    freed.iter().for_each(|block| unsafe { heap.deallocate(*block, page) });
    let banks = fill(&mut heap, layout(4_096));
    assert!(banks.len() >= freed.len());
    let small = fill(&mut heap, layout(100));

    for (blocks, layout) in [(banks, layout(4_096)), (pages, page), (small, layout(100))] {
        // SAFETY: as above.
        blocks.into_iter().for_each(|block| unsafe { heap.deallocate(block, layout) });
    }
    assert_eq!(heap.status().in_use, 0);
    assert!(heap.allocate(layout(MEMORY_BYTES / 100 * 99)).is_some(), "all groups are gone");
}

#[test]
fn pages_fill_most_of_the_holes_between_banks_of_the_store() {
    let (mut heap, bank) = (heap(), layout(256 << 10));
    let banks = fill(&mut heap, bank);
    // SAFETY: each was allocated with this layout.
    let holes =
        banks.iter().step_by(2).map(|block| unsafe { heap.deallocate(*block, bank) }).count();
    let pages = fill(&mut heap, Layout::from_size_align(4_096, 4_096).expect("it is a layout"));
    assert!(pages.len() * 4_096 > holes * bank.size() / 100 * 91, "{} pages", pages.len());
}
