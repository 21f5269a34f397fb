//! What a processor needs before it can run code in ring 3: segments, a top page table of its own, a way
//! back, and a stack for the interrupts that cannot be masked.

use alloc::boxed::Box;
use core::cell::Cell;
use core::ptr::{null_mut, with_exposed_provenance, with_exposed_provenance_mut};
use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicPtr, AtomicU64};

use sandbox::{OutOfMemory, Outcome};
use x86_64::instructions::segmentation::{FS, GS, Segment};
use x86_64::instructions::{interrupts as flag, tables};
use x86_64::registers::control::{Cr3, Cr4, Cr4Flags, Efer, EferFlags};
use x86_64::registers::model_specific::{GsBase, LStar, Msr, SFMask};
use x86_64::registers::rflags::RFlags;
use x86_64::structures::DescriptorTablePointer;
use x86_64::structures::gdt::{DescriptorFlags, SegmentSelector};
use x86_64::structures::paging::{PageTableFlags, PhysFrame};
use x86_64::structures::tss::TaskStateSegment;
use x86_64::{PhysAddr, PrivilegeLevel, VirtAddr};

use super::space::{self, Stamp, address_of};
use super::switch::{self, Progress};
use crate::paging::Table;
use crate::processors::{PROCESSORS_MAX, current};
use crate::{apic, heap, interrupts};

/// The entry of the top table for sandboxes, and their address. The kernel uses 0, 128 and the last.
const SLOT: usize = 64;
pub(super) const BASE: u64 = (SLOT as u64) << 39;

/// Each processor has these descriptors: none, code, data, and two halves for its task state.
const KERNEL_DESCRIPTORS: usize = 5;
const KERNEL_CODE: u64 = 1 << 3;
const KERNEL_DATA: SegmentSelector = SegmentSelector::new(2, PrivilegeLevel::Ring0);
/// `sysret` takes the two selectors after this one.
const BEFORE_USER: u64 = (KERNEL_DESCRIPTORS as u64 - 1) << 3 | 3;
const STAR: u32 = 0xc000_0081;

/// The first processor reports failures on this stack, as on the kernel's for faults.
const FIRST_STACK_BYTES: usize = 32 << 10;

/// What only its own processor uses.
pub(super) struct Prepared {
    pub(super) number: usize,
    /// Its entry for sandboxes.
    pub(super) link: &'static AtomicU64,
    /// The run whose translations it may still have.
    pub(super) latest: Cell<Stamp>,
    /// Where its task state has the stack for interrupts of ring 3. It is not aligned.
    pub(super) interrupt_stack: *mut u64,
    pub(super) has_avx: bool,
    kernel_data: VirtAddr,
    /// The following are about the current run.
    pub(super) on_fault: Cell<u64>,
    pub(super) outcome: Cell<Outcome>,
    pub(super) progress: Cell<Progress>,
}

static ALL: [AtomicPtr<Prepared>; PROCESSORS_MAX] =
    [const { AtomicPtr::new(null_mut()) }; PROCESSORS_MAX];

fn of(number: usize) -> Option<&'static Prepared> {
    // SAFETY: it is never freed, and the callers ask only for that of their own processor.
    unsafe { ALL.get(number)?.load(Relaxed).as_ref() }
}

#[inline]
pub(super) fn if_prepared() -> Option<&'static Prepared> {
    of(current::number())
}

/// The state of this processor, which is prepared if it is not yet.
#[inline]
pub(super) fn prepared() -> Result<&'static Prepared, OutOfMemory> {
    if_prepared().map_or_else(|| flag::without_interrupts(prepare), Ok)
}

/// The state of this processor if it is prepared, for handlers of interrupts. It repairs the segments first.
pub(super) fn interrupted() -> Option<&'static Prepared> {
    let own = of(switch::number_of_entry(LStar::read().as_u64())?)?;
    own.repair_segments();
    Some(own)
}

impl Prepared {
    /// Ring 3 can load FS and GS, which clears their bases. It cannot load the selector that they have here.
    #[inline]
    pub(super) fn repair_segments(&self) {
        if FS::get_reg() != KERNEL_DATA || GS::get_reg() != KERNEL_DATA {
            self.load_segments();
        }
    }

    #[cold]
    fn load_segments(&self) {
        // SAFETY: the selector is valid, and the bases are set before anything uses them.
        unsafe {
            FS::set_reg(KERNEL_DATA);
            GS::set_reg(KERNEL_DATA);
        }
        current::set(self.number);
        GsBase::write(self.kernel_data);
    }
}

#[cold]
fn prepare() -> Result<&'static Prepared, OutOfMemory> {
    let (number, top) = (current::number(), space::new_table()?);
    let stack =
        (number == 0).then(|| heap::permanent(FIRST_STACK_BYTES).ok_or(OutOfMemory)).transpose()?;
    let top = &Box::leak(top)[0].0;
    // SAFETY: interrupts are disabled, each processor gets here once, and nobody refers to its task state.
    let state = unsafe {
        use_own_top_table(top);
        let state = add_user_segments();
        // For the others, such an interrupt is fatal, so it can share their stack for faults.
        if let Some(stack) = stack {
            (*state).interrupt_stack_table[usize::from(interrupts::UNMASKABLE_STACK)] =
                VirtAddr::from_ptr(stack.as_mut_ptr_range().end).align_down(16_u64);
        }
        state
    };
    let own = Box::leak(Box::new(Prepared {
        number,
        link: &top[SLOT],
        latest: Cell::default(),
        // SAFETY: the task state is valid.
        interrupt_stack: unsafe { (&raw mut (*state).privilege_stack_table).cast() },
        has_avx: crate::instructions::enable_avx2(),
        kernel_data: GsBase::read(),
        on_fault: Cell::new(0),
        outcome: Cell::new(Outcome::Left),
        progress: Cell::new(Progress::START),
    }));
    ALL[number].store(own, Relaxed);
    // SAFETY: the segments exist now.
    unsafe { enable_ring_3(number) };
    own.load_segments();
    interrupts::expect_ring_3();
    if number > 0 {
        apic::share_timer_settings();
    }
    Ok(own)
}

/// Continues with a copy of the top table, in which nothing is for ring 3.
///
/// # Safety
/// The copy is zeroed, and used by nobody else. The original does not change any more.
unsafe fn use_own_top_table(copy: &'static Table) {
    let (frame, flags) = Cr3::read();
    // SAFETY: it is a table in the image, which is mapped to itself.
    let original =
        unsafe { &*with_exposed_provenance::<Table>(frame.start_address().as_u64() as usize) };
    for (to, from) in copy.iter().zip(original) {
        to.store(from.load(Relaxed) & !PageTableFlags::USER_ACCESSIBLE.bits(), Relaxed);
    }
    assert_eq!(copy[SLOT].load(Relaxed), 0, "the kernel has nothing where sandboxes are");
    // SAFETY: it maps the same.
    unsafe { Cr3::write(PhysFrame::containing_address(PhysAddr::new(address_of(copy))), flags) };
}

/// Continues with a longer copy of the descriptor table, and returns the task state.
///
/// # Safety
/// The current table has the [`KERNEL_DESCRIPTORS`].
unsafe fn add_user_segments() -> *mut TaskStateSegment {
    let current = tables::sgdt();
    assert_eq!(usize::from(current.limit) + 1, 8 * KERNEL_DESCRIPTORS);
    // SAFETY: as the caller says.
    let [null, code, data, low, high] =
        unsafe { current.base.as_ptr::<[u64; KERNEL_DESCRIPTORS]>().read() };
    let user = [DescriptorFlags::USER_DATA, DescriptorFlags::USER_CODE64].map(|it| it.bits());
    let table = Box::leak(Box::new([null, code, data, low, high, user[0], user[1]]));
    let limit = size_of_val(table) as u16 - 1;
    // SAFETY: the selectors in use mean the same in the new table, which is never freed.
    unsafe { tables::lgdt(&DescriptorTablePointer { limit, base: VirtAddr::from_ptr(table) }) };
    // Intel SDM volume 3, figure 9-4.
    with_exposed_provenance_mut((low >> 16 & 0xff_ffff | low >> 56 << 24 | high << 32) as usize)
}

/// # Safety
/// The descriptor table has the segments for ring 3.
unsafe fn enable_ring_3(number: usize) {
    let has_smep =
        raw_cpuid::CpuId::new().get_extended_feature_info().is_some_and(|it| it.has_smep());
    LStar::write(VirtAddr::new(switch::entry_of(number)));
    SFMask::write(RFlags::all());
    // SAFETY: as the caller says. Nothing in the image sets the bases of segments with instructions.
    unsafe {
        Msr::new(STAR).write(BEFORE_USER << 48 | KERNEL_CODE << 32);
        Efer::update(|flags| flags.insert(EferFlags::SYSTEM_CALL_EXTENSIONS));
        Cr4::update(|flags| {
            flags.remove(Cr4Flags::FSGSBASE);
            flags.set(Cr4Flags::SUPERVISOR_MODE_EXECUTION_PROTECTION, has_smep);
        });
    }
}
