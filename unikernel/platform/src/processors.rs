//! Additional processors: each runs one task of the kernel, which halts until it is given work, and runs it
//! to completion with interrupts disabled, like the first processor.

use alloc::boxed::Box;
use core::sync::atomic::{AtomicU32, Ordering};

use spin::Mutex;
use x86_64::instructions;

use crate::apic;
use crate::clock::Clock;
use crate::idle::Idle;
pub use crate::interrupts::PROCESSORS_MAX;
use crate::interrupts::{self, Message};

/// Stack size of the task.
const STACK_BYTES: usize = 256 * 1024;
/// The kernel's priority for normal tasks (`NORMAL_PRIO`).
const PRIORITY: u8 = 2;
/// The kernel's vector for waking a processor to run new tasks (`WAKEUP_INTERRUPT_NUMBER`).
const VECTOR_KERNEL_WAKE: u8 = 121;
/// An invalid APIC ID, as far as interrupt messages are concerned.
const NOBODY: u32 = u32::MAX;

/// Work for a processor, which is passed its own [`Idle`].
type Work = Box<dyn FnOnce(Idle) + Send>;

struct Mailbox {
    /// The APIC ID of the processor, once it waits for work.
    apic_id: AtomicU32,
    work: Mutex<Option<Work>>,
}

static MAILBOXES: [Mailbox; PROCESSORS_MAX] =
    [const { Mailbox { apic_id: AtomicU32::new(NOBODY), work: Mutex::new(None) } }; PROCESSORS_MAX];

/// The processors of the machine, including the first one. Processors beyond [`PROCESSORS_MAX`] stay halted.
#[derive(Clone, Copy, Debug)]
pub struct Processors {
    count: usize,
}

impl Processors {
    /// Starts the task of each processor, and returns when all of them are waiting. Called once, by the first
    /// processor, after [`interrupts::Interrupts::install`].
    pub fn start() -> Processors {
        let all = hermit::syscalls::sys_get_processor_count();
        MAILBOXES[0].apic_id.store(apic::id().into(), Ordering::Release);
        for processor in 1..all {
            let selector = isize::try_from(processor).expect("the number of processors is small");
            // SAFETY: the kernel calls `serve` once, with that argument, on a stack of that size.
            unsafe {
                hermit::syscalls::sys_spawn2(serve, processor, PRIORITY, STACK_BYTES, selector);
            }
        }
        // System calls enable interrupts.
        instructions::interrupts::disable();
        if all > 1 {
            // The kernel only interrupts a processor that it has seen halt, and none at all if processors
            // wait with MWAIT: one that was about to wait would miss its task.
            apic::send_to_others(VECTOR_KERNEL_WAKE);
        }
        let count = all.min(PROCESSORS_MAX);
        for mailbox in &MAILBOXES[..count] {
            while mailbox.apic_id.load(Ordering::Acquire) == NOBODY {
                core::hint::spin_loop();
            }
        }
        Processors { count }
    }

    /// Number of processors.
    pub fn count(self) -> usize {
        self.count
    }

    fn apic_id(self, processor: usize) -> u8 {
        // Interrupt messages have eight bits for the APIC ID, and `start` has checked it.
        MAILBOXES[processor].apic_id.load(Ordering::Relaxed) as u8
    }

    /// The interrupt message with which a device interrupts a processor.
    ///
    /// # Panics
    /// If there is no such processor.
    pub fn message(self, processor: usize) -> Message {
        assert!(processor < self.count, "no such processor");
        interrupts::call_message(processor, self.apic_id(processor))
    }

    /// Interrupts a processor that is waiting, or about to.
    ///
    /// # Panics
    /// If there is no such processor.
    pub fn call(self, processor: usize) {
        assert!(processor < self.count, "no such processor");
        apic::send(self.apic_id(processor), interrupts::call_vector(processor));
    }

    /// Passes work to a processor other than the first. It is done after any earlier work.
    ///
    /// # Panics
    /// If there is no such processor, or it has not started its previous work yet.
    pub fn run(self, processor: usize, work: impl FnOnce(Idle) + Send + 'static) {
        assert!((1..self.count).contains(&processor), "no such processor");
        let waiting = MAILBOXES[processor].work.lock().replace(Box::new(work));
        assert!(waiting.is_none(), "the processor has not started its previous work");
        self.call(processor);
    }
}

/// The task of an additional processor.
extern "C" fn serve(processor: usize) {
    interrupts::join();
    let Some(mailbox) = MAILBOXES.get(processor) else {
        loop {
            instructions::hlt();
        }
    };
    mailbox.apic_id.store(apic::id().into(), Ordering::Release);
    loop {
        let work = mailbox.work.lock().take();
        match work {
            Some(work) => work(Idle::on(processor, Clock::new())),
            // An interrupt that arrived in the meantime is pending, and ends the halt.
            None => {
                instructions::interrupts::enable_and_hlt();
                instructions::interrupts::disable();
            }
        }
    }
}
