//! Further processors: each halts until it is given work, and runs that to completion with interrupts
//! disabled, like the first processor. The kernel does not know them.

pub(crate) mod current;
pub(crate) mod failure;
mod startup;

use alloc::boxed::Box;
use core::sync::atomic::{AtomicU8, Ordering};

pub use base::limits::PROCESSORS_MAX;
use spin::Mutex;
use x86_64::instructions;

use crate::interrupts::{self, Message};
use crate::{apic, boot, heap};

/// Further processors may take this fraction of the heap.
const HEAP_PART: usize = 16;
/// No processor has this APIC ID.
const NOBODY: u8 = u8::MAX;

type Work = Box<dyn FnOnce() + Send>;

struct Processor {
    /// Known once the processor waits for work.
    apic_id: AtomicU8,
    work: Mutex<Option<Work>>,
}

static ALL: [Processor; PROCESSORS_MAX] =
    [const { Processor { apic_id: AtomicU8::new(NOBODY), work: Mutex::new(None) } };
        PROCESSORS_MAX];

/// The processors that run, including the first one, whose number is 0.
#[derive(Clone, Copy, Debug)]
pub struct Processors {
    count: usize,
    /// What the heap has set aside because there are several.
    standby_bytes: usize,
}

/// Why processors of the machine do not run.
#[derive(Clone, Copy, Debug)]
pub struct Unused {
    /// So many would take too much memory.
    pub without_memory: usize,
    /// So many have not answered.
    pub silent: usize,
}

impl Processors {
    /// Starts further processors, so that at most `limit` and at most [`PROCESSORS_MAX`] run, and returns
    /// when they wait. Called once, by the first processor, after [`interrupts::Interrupts::install`].
    pub fn start(limit: usize) -> (Processors, Unused) {
        let first = apic::id();
        ALL[0].apic_id.store(first, Ordering::Release);
        let others = boot::tables().processors.iter().copied().filter(|id| *id != first);
        let wanted = others.clone().count().min(limit.clamp(1, PROCESSORS_MAX) - 1);
        let affordable = wanted.min(heap::capacity() / HEAP_PART / startup::MEMORY_BYTES);
        let standby_bytes = if affordable > 0 { heap::add_standby() } else { 0 };
        let started = startup::start(others.take(affordable));
        for processor in 1..=started {
            while apic_id(processor) == NOBODY {
                core::hint::spin_loop();
            }
        }
        let unused = Unused { without_memory: wanted - affordable, silent: affordable - started };
        (Processors { count: 1 + started, standby_bytes }, unused)
    }

    /// Number of processors.
    pub fn count(self) -> usize {
        self.count
    }

    /// What the further processors have taken from the heap.
    pub fn memory_bytes(self) -> usize {
        (self.count - 1) * startup::MEMORY_BYTES + self.standby_bytes
    }

    /// The interrupt message with which a device interrupts a processor.
    ///
    /// # Panics
    /// If there is no such processor.
    pub fn message(self, processor: usize) -> Message {
        assert!(processor < self.count, "no such processor");
        interrupts::call_message(apic_id(processor))
    }

    /// Interrupts a processor that is waiting, or about to.
    ///
    /// # Panics
    /// If there is no such processor.
    pub fn call(self, processor: usize) {
        assert!(processor < self.count, "no such processor");
        apic::send(apic_id(processor), interrupts::VECTOR_CALL);
    }

    /// Passes work to a processor other than the first. It is done after any earlier work.
    ///
    /// # Panics
    /// If there is no such processor, or it has not started its previous work yet.
    pub fn run(self, processor: usize, work: impl FnOnce() + Send + 'static) {
        assert!((1..self.count).contains(&processor), "no such processor");
        let waiting = ALL[processor].work.lock().replace(Box::new(work));
        assert!(waiting.is_none(), "the processor has not started its previous work");
        self.call(processor);
    }
}

/// The number of the processor that calls this, after [`interrupts::Interrupts::install`].
pub fn current() -> usize {
    current::number()
}

/// Halts a further processor until it is [called](Processors::call), without a timer. A call that has arrived
/// since its last halt ends this one at once.
pub fn await_call() {
    instructions::interrupts::enable_and_hlt();
    instructions::interrupts::disable();
}

fn apic_id(processor: usize) -> u8 {
    ALL[processor].apic_id.load(Ordering::Acquire)
}

/// Does the work of a further processor.
fn serve(processor: usize) -> ! {
    ALL[processor].apic_id.store(apic::id(), Ordering::Release);
    loop {
        let work = ALL[processor].work.lock().take();
        work.map_or_else(await_call, |work| work());
    }
}
