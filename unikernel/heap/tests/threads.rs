//! Threads share a heap as processors do: the first uses it directly, and the others have reserves.

use std::alloc::Layout;
use std::ptr::NonNull;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Barrier, LazyLock};
use std::time::{Duration, Instant};

use base::Prng;
use heap::{PATIENCE, Reserve, SharedHeap};

const THREADS: usize = 4;
const TURNS: usize = 20_000;
const STANDBY_BYTES: usize = 512 << 10;

#[expect(clippy::disallowed_methods, reason = "the threads are real")]
fn clock() -> Duration {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    ORIGIN.elapsed()
}

/// A heap with so many bytes beside its standby, and what is in use at first.
fn heap(bytes: usize) -> (SharedHeap, usize) {
    let bytes = bytes + STANDBY_BYTES;
    let (heap, memory) = (SharedHeap::new(), Box::leak(Box::<[u8]>::new_uninit_slice(bytes)));
    // SAFETY: the memory is nobody else's.
    unsafe { heap.lock().give(NonNull::from_mut(memory).cast(), bytes) };
    heap.add_standby(STANDBY_BYTES, clock);
    let in_use = in_use(&heap);
    (heap, in_use)
}

fn in_use(heap: &SharedHeap) -> usize {
    heap.lock().status().in_use
}

fn layout(bytes: usize) -> Layout {
    Layout::from_size_align(bytes, 8).unwrap()
}

fn size(random: &mut Prng) -> usize {
    let power = random.between(1, 13);
    1 + random.below(1 << power) as usize
}

/// An allocation in which each byte has the value `mark`.
#[derive(Debug)]
struct Block {
    memory: NonNull<u8>,
    bytes: usize,
    mark: u8,
}

// SAFETY: the block is the only owner of its memory.
unsafe impl Send for Block {}

impl Block {
    fn fill(memory: NonNull<u8>, bytes: usize, mark: u8) -> Block {
        // SAFETY: the callers have just got so many bytes there.
        unsafe { memory.write_bytes(mark, bytes) };
        Block { memory, bytes, mark }
    }

    fn check(&self) {
        // SAFETY: `fill` has written them.
        let bytes = unsafe { std::slice::from_raw_parts(self.memory.as_ptr(), self.bytes) };
        assert!(bytes.iter().all(|byte| *byte == self.mark), "two blocks overlap");
    }
}

/// A processor. Only the first one has no reserve.
struct Processor<'a> {
    heap: &'a SharedHeap,
    reserve: Option<Reserve<'a>>,
}

impl<'a> Processor<'a> {
    fn new(number: usize, heap: &'a SharedHeap) -> Processor<'a> {
        Processor { heap, reserve: (number > 0).then(|| Reserve::new(heap)) }
    }

    fn allocate(&mut self, bytes: usize, mark: u8) -> Option<Block> {
        let memory = match &mut self.reserve {
            Some(reserve) => reserve.allocate(layout(bytes)),
            None => self.heap.allocate(layout(bytes)),
        };
        Some(Block::fill(memory?, bytes, mark))
    }

    /// Returns the block unchanged as the error if there is no memory.
    fn resize(&mut self, block: Block, bytes: usize) -> Result<Block, Block> {
        let old = layout(block.bytes);
        let memory = match &mut self.reserve {
            // SAFETY: the block has this layout, and is consumed.
            Some(reserve) => unsafe { reserve.reallocate(block.memory, old, bytes) },
            // SAFETY: as above.
            None => unsafe { self.heap.reallocate(block.memory, old, bytes) },
        };
        let Some(memory) = memory else { return Err(block) };
        Block { memory, bytes: bytes.min(block.bytes), ..block }.check();
        Ok(Block::fill(memory, bytes, block.mark))
    }

    fn free(&mut self, block: Block) {
        block.check();
        match &mut self.reserve {
            // SAFETY: the block has this layout, and is consumed.
            Some(reserve) => unsafe { reserve.deallocate(block.memory, layout(block.bytes)) },
            // SAFETY: as above.
            None => unsafe { self.heap.deallocate(block.memory, layout(block.bytes)) },
        }
    }

    /// Replaces and resizes blocks at random.
    fn churn(&mut self, blocks: &mut Vec<Block>, random: &mut Prng) {
        for turn in 0..TURNS {
            let block = blocks.swap_remove(random.below(blocks.len() as u64) as usize);
            blocks.push(if turn % 2 == 0 {
                self.resize(block, size(random)).unwrap()
            } else {
                self.free(block);
                self.allocate(size(random), turn as u8).unwrap()
            });
        }
    }
}

/// Passes new blocks to the next thread, and frees those of the previous one. Now and then, it stands still
/// with the lock.
fn work(number: usize, heap: &SharedHeap, next: Sender<Block>, previous: Receiver<Block>) {
    let (mut random, mut processor) = (Prng::new(number as u64), Processor::new(number, heap));
    for turn in 0..TURNS {
        if random.below(TURNS as u64 / 4) == 0 {
            let _locked = heap.lock();
            std::thread::sleep(2 * PATIENCE);
        }
        next.send(processor.allocate(size(&mut random), turn as u8).unwrap()).unwrap();
        // The threads may be 500 turns apart.
        let Some(block) = (turn >= 500).then(|| previous.recv().unwrap()) else { continue };
        let block = processor.resize(block, size(&mut random)).unwrap();
        processor.free(block);
    }
    drop(next);
    previous.into_iter().for_each(|block| processor.free(block));
}

#[test]
fn blocks_that_pass_between_threads_stay_apart_and_all_return() {
    let (heap, at_first) = &heap(32 << 20);
    let (mut senders, receivers): (Vec<_>, Vec<_>) = (0..THREADS).map(|_| channel()).unzip();
    senders.rotate_left(1);
    std::thread::scope(|scope| {
        for (number, (next, previous)) in senders.into_iter().zip(receivers).enumerate() {
            scope.spawn(move || work(number, heap, next, previous));
        }
    });
    assert_eq!(in_use(heap), *at_first);
}

#[test]
fn a_reserve_keeps_little_and_serves_small_blocks_without_the_lock() {
    let (heap, at_first) = &heap(32 << 20);
    let mut worker = Processor::new(1, heap);
    let mut cycle = |count| {
        for bytes in (8..500).step_by(8) {
            let blocks = Vec::from_iter((0..count).map(|_| worker.allocate(bytes, 1).unwrap()));
            blocks.into_iter().for_each(|block| worker.free(block));
        }
    };
    cycle(1_000);
    assert!((1..=Reserve::MAX_BYTES).contains(&(in_use(heap) - at_first)), "{}", in_use(heap));
    let _locked = heap.lock();
    cycle(1);
    assert_eq!(heap.contention().standby_allocations, 0);
}

#[test]
fn a_full_heap_refuses_to_grow_a_block_but_shrinks_it() {
    for number in [0, 1] {
        let (heap, _) = &heap(1 << 20);
        let mut processor = Processor::new(number, heap);
        let block = processor.allocate(100_000, 7).unwrap();
        for bytes in [10_000, 100, 8] {
            while processor.allocate(bytes, 1).is_some() {}
        }
        let block = processor.resize(block, 500_000).unwrap_err();
        processor.resize(block, 100).unwrap().check();
    }
}

#[test]
fn all_go_on_while_the_holder_of_the_lock_stands_still_and_no_block_is_lost() {
    let (heap, at_first) = &heap(32 << 20);
    let (mut processors, mut random) = ([0, 1].map(|it| Processor::new(it, heap)), Prng::new(1));
    let mut blocks = Vec::from_iter((0..50).map(|it| processors[0].allocate(5_000, it).unwrap()));
    for _ in 0..3 {
        let (locked, before) = (heap.lock(), heap.contention().waited);
        processors.iter_mut().for_each(|it| it.churn(&mut blocks, &mut random));
        let waited = heap.contention().waited - before;
        assert!(waited >= PATIENCE, "it has not waited for this holder");
        assert_eq!(heap.status(), None);
        assert_eq!(heap.contention().waited - before, waited, "it waits only once");
        drop(locked);
        processors.iter_mut().for_each(|it| it.churn(&mut blocks, &mut random));
    }
    blocks.into_iter().for_each(|block| processors[1].free(block));
    drop(processors);
    assert_eq!(in_use(heap), *at_first);
}

#[test]
fn workers_leave_half_of_the_standby_to_the_first_and_then_wait() {
    let (heap, _) = &heap(32 << 20);
    let (locked, began) = (heap.lock(), Barrier::new(2));
    std::thread::scope(|scope| {
        let worker = scope.spawn(|| {
            let mut worker = Processor::new(1, heap);
            worker.allocate(STANDBY_BYTES / 3, 1).unwrap();
            began.wait();
            worker.allocate(STANDBY_BYTES / 3, 2).unwrap().check();
        });
        began.wait();
        std::thread::sleep(5 * PATIENCE);
        Processor::new(0, heap).allocate(STANDBY_BYTES / 2, 3).unwrap();
        assert!(!worker.is_finished());
        drop(locked);
    });
}

#[test]
fn a_heap_that_seems_full_takes_back_what_was_freed_beside_the_lock() {
    let (heap, _) = &heap(1 << 20);
    let mut first = Processor::new(0, heap);
    let block = first.allocate(800_000, 1).unwrap();
    let locked = heap.lock();
    first.free(block);
    drop(locked);
    assert!(first.allocate(800_000, 2).is_some());
}
