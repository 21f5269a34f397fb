//! The boot process between hypervisor and kernel: PVH entry, memory map, command line, boot information.
//!
//! There is no boot loader: QEMU, Firecracker and Cloud Hypervisor load the ELF image themselves.

mod device_tree;
mod start_info;

use core::arch::{asm, global_asm};
use core::num::NonZeroU64;

use hermit_entry::boot_info::{
    BootInfo, DeviceTreeAddress, HardwareInfo, LoadInfo, PlatformInfo, RawBootInfo, SerialPortBase,
};

use self::device_tree::DeviceTree;
use self::start_info::StartInfo;
use crate::{clock, memory};

global_asm!(include_str!("entry.s"));

unsafe extern "C" {
    /// The first byte of the image; defined by the linker script.
    static image_start: u8;
    /// The end of the image's content; defined by the linker script.
    static image_used_end: u8;
    /// The end of the last 2 MiB page of the image: the kernel uses no memory before that.
    static image_end: u8;
    /// The kernel's entry point.
    fn _start(boot_info: &'static RawBootInfo, cpu: u32) -> !;
}

/// Maximum length of the kernel command line; a longer one is rejected at boot.
pub const COMMAND_LINE_MAX_BYTES: usize = 2048;

/// Conventional memory, between the start code of further processors and the data of the firmware.
const LOW_MEMORY: core::ops::Range<u64> = 0x1_0000..0x9_f000;

/// The first COM port, where the kernel reports its own errors.
const COM1: u16 = 0x3f8;

/// Data that the boot code passes to the kernel and the node. Written once, before the kernel runs.
struct Handover {
    boot_info: Option<RawBootInfo>,
    device_tree: [u8; device_tree::SIZE_MAX_BYTES],
    command_line: [u8; COMMAND_LINE_MAX_BYTES],
    /// The length of the command line, or `None` if it was too long or not UTF-8.
    command_line_length: Option<usize>,
}

static mut HANDOVER: Handover = Handover {
    boot_info: None,
    device_tree: [0; device_tree::SIZE_MAX_BYTES],
    command_line: [0; COMMAND_LINE_MAX_BYTES],
    command_line_length: None,
};

/// The kernel command line, or `None` if it is longer than [`COMMAND_LINE_MAX_BYTES`] or not UTF-8.
pub fn command_line() -> Option<&'static str> {
    // SAFETY: nothing writes the hand-over after `pvh_main`, which ran before anything else.
    let handover = unsafe { &*(&raw const HANDOVER) };
    let length = handover.command_line_length?;
    core::str::from_utf8(&handover.command_line[..length]).ok()
}

/// The first Rust function: passes the description of the machine to the kernel, and enters it.
///
/// # Safety
/// Called once, by `entry.s`, with the address from the hypervisor.
#[unsafe(no_mangle)]
unsafe extern "C" fn pvh_main(start_info: &'static StartInfo) -> ! {
    // SAFETY: this is the only code that runs, and nobody else has a reference.
    let handover = unsafe { &mut *(&raw mut HANDOVER) };
    take_command_line(handover, start_info);
    let image = (&raw const image_start).expose_provenance() as u64
        ..(&raw const image_end).expose_provenance() as u64;

    let mut tree = DeviceTree::new(&mut handover.device_tree);
    tree.tsc_frequency(clock::calibrate());
    for range in start_info.usable_memory().filter(|range| range.end() > image.end) {
        if range.contains(image.end) {
            // SAFETY: the memory behind the image is nobody's yet, and one range only has the image's end.
            let kernel_end = unsafe { memory::divide(image.end, range.end()) };
            tree.memory(range.until(kernel_end));
            let used_end = (&raw const image_used_end).expose_provenance() as u64;
            let hypervisors = core::ptr::from_ref(start_info).expose_provenance() as u64;
            for free in [range.start..image.start, used_end..image.end] {
                if !free.is_empty() && !free.contains(&hypervisors) {
                    // SAFETY: nobody uses it, and the kernel takes nothing before the end of the image.
                    unsafe { memory::give_to_heap(free.start, free.end) };
                }
            }
        } else {
            // SAFETY: it is nobody's, and the kernel does not hear of it.
            unsafe { memory::give_to_heap(range.start, range.end()) };
        }
    }
    tree.finish();
    if let Some(low) = start_info.usable_memory().find(|range| range.contains(LOW_MEMORY.start))
        && low.end() >= LOW_MEMORY.end
        && low.end() <= image.start
        && !LOW_MEMORY.contains(&(core::ptr::from_ref(start_info).expose_provenance() as u64))
    {
        // SAFETY: it is RAM of which the kernel does not hear, and the hypervisor's data has been read.
        unsafe { memory::give_to_heap(LOW_MEMORY.start, LOW_MEMORY.end) };
    }

    handover.boot_info = Some(RawBootInfo::from(BootInfo {
        hardware_info: HardwareInfo {
            // The kernel also needs space for everything between this and the end of the image.
            phys_addr_range: image.end..image.end,
            serial_port_base: SerialPortBase::new(COM1),
            device_tree: DeviceTreeAddress::new(handover.device_tree.as_ptr().expose_provenance() as u64),
        },
        load_info: LoadInfo {
            kernel_image_addr_range: image,
            tls_info: None, // The linker script refuses thread-local data.
        },
        platform_info: PlatformInfo::LinuxBootParams {
            // The kernel would complain about unknown words.
            command_line: None,
            boot_params_addr: NonZeroU64::new(core::ptr::from_ref(start_info).expose_provenance() as u64)
                .expect("a reference is never null"),
        },
    }));
    let boot_info = handover.boot_info.as_ref().expect("it was just set");
    // SAFETY: `_start` expects RDI = boot information, ESI = 0 for the first processor, and RSP = the low
    // end of a stack of at least its KERNEL_STACK_SIZE, all of which hold. It never returns, and nothing
    // that it is given lies on this function's stack, which it reuses.
    unsafe {
        asm!(
            "lea rsp, [rip + kernel_boot_stack]",
            "xor esi, esi",
            "jmp {start}",
            start = sym _start,
            in("rdi") boot_info,
            options(noreturn)
        )
    }
}

fn take_command_line(handover: &mut Handover, start_info: &StartInfo) {
    let given = start_info.command_line();
    if let Some(room) = handover.command_line.get_mut(..given.len()) {
        room.copy_from_slice(given);
        handover.command_line_length = Some(given.len());
    }
}
