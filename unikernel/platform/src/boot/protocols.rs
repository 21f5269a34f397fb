//! The data passed by the hypervisor: `hvm_start_info` of the x86/HVM direct boot ABI ("PVH"), or
//! `boot_params` of Linux's 64-bit boot protocol (Documentation/arch/x86/zero-page.rst).

use core::ops::Range;
use core::ptr::{with_exposed_provenance, with_exposed_provenance_mut};

use crate::paging::{MAPPED_BYTES, MEMORY_END_MAX, PAGE_BYTES};

/// Offsets in `hvm_start_info`, version 1.
mod pvh {
    pub const MAGIC: u32 = 0x336e_c578;
    pub const VERSION: u64 = 4;
    pub const MODULE_COUNT: u64 = 12;
    pub const MODULES: u64 = 16;
    pub const COMMAND_LINE: u64 = 24;
    pub const ACPI_ROOT: u64 = 32;
    pub const MEMORY_MAP: u64 = 40;
    pub const MEMORY_MAP_ENTRIES: u64 = 48;
    pub const ENTRY_BYTES: u64 = 24;
}

/// Offsets in `boot_params`.
mod linux {
    pub const ACPI_ROOT: u64 = 0x70;
    pub const MEMORY_MAP_ENTRIES: u64 = 0x1e8;
    pub const HEADER: u64 = 0x202;
    pub const INITRD: u64 = 0x218;
    pub const INITRD_BYTES: u64 = 0x21c;
    pub const COMMAND_LINE: u64 = 0x228;
    pub const MEMORY_MAP: u64 = 0x2d0;
    pub const ENTRY_BYTES: u64 = 20;
}

/// No table lies below this address, where a page is not mapped.
const TABLES_FIRST: u64 = 0x1_0000;

/// In both protocols an entry of the memory map starts with address, size and kind.
const KIND_RAM: u32 = 1;

/// A range of physical memory.
#[derive(Clone, Copy)]
pub struct MemoryRange {
    /// Its first byte.
    pub start: u64,
    /// Its size in bytes.
    pub size: u64,
}

impl MemoryRange {
    /// The address after its last byte.
    pub fn end(self) -> u64 {
        self.start + self.size
    }

    /// Whether the range contains `address`.
    pub fn contains(self, address: u64) -> bool {
        self.start <= address && address < self.end()
    }

    /// The part before `end`, which must be in the range.
    pub fn until(self, end: u64) -> MemoryRange {
        MemoryRange { start: self.start, size: end - self.start }
    }
}

/// What the hypervisor says about the machine.
pub struct Description {
    command_line: u64,
    acpi_root: u64,
    initrd: MemoryRange,
    memory_map: u64,
    entries: u64,
    entry_bytes: u64,
}

/// # Safety
/// An integer or an array of bytes of this type is at that address, in mapped memory.
unsafe fn read<T>(address: u64) -> T {
    // SAFETY: as the caller says.
    unsafe { with_exposed_provenance::<T>(address as usize).read_unaligned() }
}

impl Description {
    /// Reads the structure of either protocol.
    ///
    /// # Panics
    /// If it follows neither, in which case nothing can be trusted.
    ///
    /// # Safety
    /// The address is the one from the hypervisor, and what it refers to stays intact while this is used.
    pub unsafe fn at(address: u64) -> Description {
        // SAFETY: both protocols promise these fields, in mapped memory.
        let long = |address| unsafe { read::<u64>(address) };
        // SAFETY: as above.
        let word = |offset| unsafe { read::<u32>(address + offset) };
        if word(0) == pvh::MAGIC {
            assert!(word(pvh::VERSION) >= 1, "the hypervisor gives a memory map");
            let module = (word(pvh::MODULE_COUNT) > 0).then(|| long(address + pvh::MODULES));
            let (start, size) = module.map_or((0, 0), |module| (long(module), long(module + 8)));
            return Description {
                command_line: long(address + pvh::COMMAND_LINE),
                acpi_root: long(address + pvh::ACPI_ROOT),
                initrd: MemoryRange { start, size },
                memory_map: long(address + pvh::MEMORY_MAP),
                entries: word(pvh::MEMORY_MAP_ENTRIES).into(),
                entry_bytes: pvh::ENTRY_BYTES,
            };
        }
        assert!(word(linux::HEADER).to_le_bytes() == *b"HdrS", "the boot protocol is known");
        let [start, size] = [linux::INITRD, linux::INITRD_BYTES].map(|at| word(at).into());
        Description {
            command_line: word(linux::COMMAND_LINE).into(),
            acpi_root: long(address + linux::ACPI_ROOT),
            initrd: MemoryRange { start, size },
            memory_map: address + linux::MEMORY_MAP,
            entries: (word(linux::MEMORY_MAP_ENTRIES) & 0xff).into(),
            entry_bytes: linux::ENTRY_BYTES,
        }
    }

    /// The kernel command line without its final zero; empty if there is none.
    pub fn command_line(&self) -> &[u8] {
        if self.command_line == 0 {
            return &[];
        }
        let address = with_exposed_provenance(self.command_line as usize);
        // SAFETY: both protocols promise a zero-terminated string in mapped memory.
        unsafe { core::ffi::CStr::from_ptr(address) }.to_bytes()
    }

    /// The initial RAM disk; empty if there is none in mapped memory.
    pub fn initrd(&mut self) -> &mut [u8] {
        let MemoryRange { start, size } = self.initrd;
        if start == 0 || start.saturating_add(size) > MAPPED_BYTES {
            return &mut [];
        }
        let first = with_exposed_provenance_mut(start as usize);
        // SAFETY: the hypervisor has loaded it there, and nobody else refers to it.
        unsafe { core::slice::from_raw_parts_mut(first, size as usize) }
    }

    /// What the firmware's tables say.
    pub fn tables(&self) -> acpi::Tables {
        acpi::Tables::read(Some(self.acpi_root), |address, bytes| {
            let is_mapped = (TABLES_FIRST..=MAPPED_BYTES - bytes as u64).contains(&address);
            // SAFETY: it is mapped, and nobody writes to memory while this function runs.
            is_mapped.then(|| unsafe {
                core::slice::from_raw_parts(with_exposed_provenance(address as usize), bytes)
            })
        })
    }

    /// All ranges of RAM, in the hypervisor's order.
    fn memory(&self) -> impl Iterator<Item = MemoryRange> + Clone {
        (0..self.entries).filter_map(|number| {
            let entry = self.memory_map + number * self.entry_bytes;
            // SAFETY: both protocols promise that many entries at that address, in mapped memory.
            let (start, size, kind) =
                unsafe { (read(entry), read(entry + 8), read::<u32>(entry + 16)) };
            (kind == KIND_RAM).then_some(MemoryRange { start, size })
        })
    }

    /// The ranges of RAM that `entry.s` maps.
    pub fn usable_memory(&self) -> impl Iterator<Item = MemoryRange> {
        let low = self.memory().filter(|range| range.start < MAPPED_BYTES);
        low.map(|range| range.until(range.end().min(MAPPED_BYTES)))
    }

    /// The whole pages of RAM above those, up to the limit.
    pub fn high_memory(&self) -> impl Iterator<Item = Range<u64>> + Clone {
        let pages = |range: MemoryRange| {
            range.start.clamp(MAPPED_BYTES, MEMORY_END_MAX).next_multiple_of(PAGE_BYTES)
                ..range.end().min(MEMORY_END_MAX) / PAGE_BYTES * PAGE_BYTES
        };
        self.memory().map(pages).filter(|range| !range.is_empty())
    }

    /// Size of the RAM above the limit.
    pub fn unusable_bytes(&self) -> u64 {
        self.memory().map(|range| range.end().saturating_sub(range.start.max(MEMORY_END_MAX))).sum()
    }
}
