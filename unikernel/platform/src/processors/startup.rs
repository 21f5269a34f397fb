//! Starts further processors with INIT and SIPI (Intel SDM volume 3, section 10.4), and prepares each for
//! Rust. Their first instructions are in `entry.s`.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ptr::with_exposed_provenance_mut;
use core::sync::atomic::Ordering::SeqCst;
use core::sync::atomic::{AtomicU64, AtomicUsize};

use base::Duration;
use x86_64::VirtAddr;
use x86_64::instructions::tables::load_tss;
use x86_64::registers::control::{Cr0, Cr0Flags};
use x86_64::registers::model_specific::GsBase;
use x86_64::structures::gdt::{Descriptor, GlobalDescriptorTable};
use x86_64::structures::tss::TaskStateSegment;

use super::{current, serve};
use crate::clock::Clock;
use crate::paging::{self, SmallPage};
use crate::{apic, heap, instructions, interrupts, power};

/// Where processors begin. It is below the memory that the heap gets.
const START_PAGE: u8 = 8;
const STACK_PAGES: usize = 32;
/// The size of the stack for faults, of which an overflow of the other stack is one.
const FAULT_STACK_PAGES: usize = 4;
/// What a processor takes from the heap: its stacks, a page table, its descriptor tables, and free blocks.
pub(super) const MEMORY_BYTES: usize =
    (STACK_PAGES + FAULT_STACK_PAGES + 2) * size_of::<SmallPage>() + heap::RESERVE_BYTES;

/// A processor that is still being reset misses its signal to start, so that is repeated.
const REPEAT_AFTER: Duration = Duration::from_millis(10);
/// The processors that have not answered after so many repetitions are left out. Unlike a time, a count
/// leaves them their chance if the whole machine is paused.
const REPEATS_MAX: u32 = 500;
/// The value of [`ARRIVED`] when it is too late.
const CLOSED: usize = usize::MAX;

unsafe extern "C" {
    static processor_start: u8;
    static processor_start_end: u8;
}

/// The upper end of the stack for each APIC ID, for `entry.s`.
#[unsafe(export_name = "processor_stacks")]
static STACKS: [AtomicU64; 256] = [const { AtomicU64::new(0) }; 256];
/// The number of further processors that have started.
static ARRIVED: AtomicUsize = AtomicUsize::new(0);
/// Where the kernel has its data about the first processor. Its panic handler reads them on all.
static KERNEL_DATA: AtomicU64 = AtomicU64::new(0);

/// Starts the processors with these APIC IDs, and returns how many have answered. Those have the numbers
/// from 1 on. Called once, by the first processor.
pub(super) fn start(apic_ids: impl Iterator<Item = u8>) -> usize {
    let prepared: Vec<u8> = apic_ids.take_while(|id| prepare_stack(*id).is_some()).collect();
    if prepared.is_empty() {
        return 0;
    }
    KERNEL_DATA.store(GsBase::read().as_u64(), SeqCst);
    let (code, end) = (&raw const processor_start, &raw const processor_start_end);
    let page = with_exposed_provenance_mut::<u8>(usize::from(START_PAGE) * size_of::<SmallPage>());
    // SAFETY: the symbols enclose a few bytes of the image. The page is mapped RAM on every PC, and what the
    // boot loader may have left there has been read.
    unsafe { page.copy_from_nonoverlapping(code, end.addr() - code.addr()) };

    prepared.iter().for_each(|id| apic::send_init(*id));
    let (clock, is_complete) = (Clock::new(), || ARRIVED.load(SeqCst) == prepared.len());
    for _ in (0..REPEATS_MAX).take_while(|_| !is_complete()) {
        prepared.iter().for_each(|id| apic::send_startup(*id, START_PAGE));
        let until = clock.now() + REPEAT_AFTER;
        while !is_complete() && clock.now() < until {
            core::hint::spin_loop();
        }
    }
    ARRIVED.swap(CLOSED, SeqCst)
}

fn prepare_stack(apic_id: u8) -> Option<()> {
    let top = paging::map_stack(Box::leak(Box::new_uninit_slice(STACK_PAGES)))?;
    STACKS[usize::from(apic_id)].store(top, SeqCst);
    Some(())
}

/// The first Rust function of a further processor.
///
/// # Safety
/// Called once on each, by `entry.s`, with interrupts disabled.
#[unsafe(no_mangle)]
unsafe extern "C" fn processor_main() -> ! {
    let arrive = |count| (count != CLOSED).then(|| count + 1);
    let Ok(before) = ARRIVED.fetch_update(SeqCst, SeqCst, arrive) else { power::halt_for_ever() };
    let number = before + 1;
    current::set(number);
    GsBase::write(VirtAddr::new(KERNEL_DATA.load(SeqCst)));
    // SAFETY: the first processor has the same flag.
    unsafe { Cr0::update(|flags| flags.insert(Cr0Flags::WRITE_PROTECT)) };
    load_descriptors();
    interrupts::join();
    apic::enable();
    instructions::enable_avx2();
    serve(number)
}

/// Gives this processor a task state, which has the stack for faults.
fn load_descriptors() {
    let stack = Box::leak(Box::<[SmallPage]>::new_uninit_slice(FAULT_STACK_PAGES));
    let mut state = TaskStateSegment::new();
    // No fault returns, so they can share it.
    state.interrupt_stack_table = [VirtAddr::from_ptr(stack.as_mut_ptr_range().end); 7];
    let table: &mut GlobalDescriptorTable = Box::leak(Box::new(GlobalDescriptorTable::new()));
    // These get the selectors that `entry.s` has loaded.
    table.append(Descriptor::kernel_code_segment());
    table.append(Descriptor::kernel_data_segment());
    let selector = table.append(Descriptor::tss_segment(Box::leak(Box::new(state))));
    table.load();
    // SAFETY: the selector is that of a valid task state, which is never freed.
    unsafe { load_tss(selector) };
}
