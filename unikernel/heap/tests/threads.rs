//! Threads share a heap as processors do: one locks it each time, and the others have reserves.

use std::alloc::Layout;
use std::ptr::NonNull;
use std::sync::mpsc::{Receiver, Sender, channel};

use base::Prng;
use heap::{Heap, Reserve};
use spin::Mutex;

const THREADS: usize = 4;
const TURNS: usize = 20_000;

fn heap(bytes: usize) -> Mutex<Heap> {
    let (mut heap, memory) = (Heap::new(), Box::leak(Box::<[u8]>::new_uninit_slice(bytes)));
    // SAFETY: the memory is nobody else's.
    unsafe { heap.give(NonNull::from_mut(memory).cast(), bytes) };
    Mutex::new(heap)
}

fn layout(bytes: usize) -> Layout {
    Layout::from_size_align(bytes, 8).unwrap()
}

fn size(random: &mut Prng) -> usize {
    let power = random.between(1, 13);
    1 + random.below(1 << power) as usize
}

/// An allocation in which each byte has the value `mark`.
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

    fn resize(self, bytes: usize, reserve: &mut Reserve<'_>) -> Block {
        // SAFETY: the block has this layout, and is consumed.
        let memory = unsafe { reserve.reallocate(self.memory, layout(self.bytes), bytes) }.unwrap();
        Block { memory, bytes: bytes.min(self.bytes), ..self }.check();
        Block::fill(memory, bytes, self.mark)
    }

    fn free(self, heap: &Mutex<Heap>, reserve: Option<&mut Reserve<'_>>) {
        self.check();
        match reserve {
            // SAFETY: the block has this layout, and is consumed.
            Some(reserve) => unsafe { reserve.deallocate(self.memory, layout(self.bytes)) },
            // SAFETY: as above.
            None => unsafe { heap.lock().deallocate(self.memory, layout(self.bytes)) },
        }
    }
}

/// Passes new blocks to the next thread, and frees those of the previous one.
fn work(number: usize, heap: &Mutex<Heap>, next: Sender<Block>, previous: Receiver<Block>) {
    let mut random = Prng::new(number as u64);
    let mut reserve = (number > 0).then(|| Reserve::new(heap));
    for turn in 0..TURNS {
        let bytes = size(&mut random);
        let memory = match &mut reserve {
            Some(reserve) => reserve.allocate(layout(bytes)),
            None => heap.lock().allocate(layout(bytes)),
        };
        next.send(Block::fill(memory.unwrap(), bytes, turn as u8)).unwrap();
        // The threads may be 500 turns apart.
        let Some(mut block) = (turn >= 500).then(|| previous.recv().unwrap()) else { continue };
        if let Some(reserve) = &mut reserve {
            block = block.resize(size(&mut random), reserve);
        }
        block.free(heap, reserve.as_mut());
    }
    drop(next);
    previous.into_iter().for_each(|block| block.free(heap, reserve.as_mut()));
}

#[test]
fn blocks_that_pass_between_threads_stay_apart_and_all_return() {
    let heap = &heap(32 << 20);
    let (mut senders, receivers): (Vec<_>, Vec<_>) = (0..THREADS).map(|_| channel()).unzip();
    senders.rotate_left(1);
    std::thread::scope(|scope| {
        for (number, (next, previous)) in senders.into_iter().zip(receivers).enumerate() {
            scope.spawn(move || work(number, heap, next, previous));
        }
    });
    assert_eq!(heap.lock().status().in_use, 0);
}

#[test]
fn a_reserve_keeps_little_and_serves_small_blocks_while_the_heap_is_locked() {
    let heap = &heap(32 << 20);
    let mut reserve = Reserve::new(heap);
    let mut cycle = |count| {
        for bytes in (8..500).step_by(8) {
            let allocate = |_| Block::fill(reserve.allocate(layout(bytes)).unwrap(), bytes, 1);
            let blocks = Vec::from_iter((0..count).map(allocate));
            blocks.into_iter().for_each(|block| block.free(heap, Some(&mut reserve)));
        }
    };
    cycle(1_000);
    let locked = heap.lock();
    assert!((1..=Reserve::MAX_BYTES).contains(&locked.status().in_use), "{:?}", locked.status());
    cycle(1);
}

#[test]
fn a_reserve_of_a_full_heap_refuses_to_grow_a_block_but_shrinks_it() {
    let heap = &heap(1 << 20);
    let mut reserve = Reserve::new(heap);
    let block = Block::fill(reserve.allocate(layout(100_000)).unwrap(), 100_000, 7);
    for bytes in [10_000, 100, 8] {
        while reserve.allocate(layout(bytes)).is_some() {}
    }
    // SAFETY: the block has this layout.
    assert_eq!(unsafe { reserve.reallocate(block.memory, layout(block.bytes), 500_000) }, None);
    block.resize(100, &mut reserve).check();
}
