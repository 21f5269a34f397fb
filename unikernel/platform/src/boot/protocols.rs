//! The data passed by the hypervisor: `hvm_start_info` of the x86/HVM direct boot ABI ("PVH"),
//! `boot_params` of Linux's 64-bit boot protocol (Documentation/arch/x86/zero-page.rst), or the information
//! of Multiboot 2.

use core::ops::Range;
use core::ptr::{with_exposed_provenance, with_exposed_provenance_mut};

use crate::paging::{MAPPED_BYTES, MEMORY_END_MAX, PAGE_BYTES};
use crate::screen::Mode;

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

/// The tags of Multiboot 2. Each has its kind and its size in front.
mod multiboot {
    pub const END: u32 = 0;
    pub const COMMAND_LINE: u32 = 1;
    pub const MEMORY_MAP: u32 = 6;
    pub const SCREEN: u32 = 8;
    pub const OLD_ACPI_ROOT: u32 = 14;
    pub const ACPI_ROOT: u32 = 15;
    pub const SCREEN_OF_TEXT: u8 = 2;
}

/// In all protocols an entry of the memory map starts with address, size and kind.
const KIND_RAM: u32 = 1;
/// OVMF keeps what it needs to resume from sleep at 8 MiB, where the image is. A node never sleeps.
const KIND_KEPT_IN_SLEEP: u32 = 4;
const RESUME_END: u64 = 16 << 20;
/// Further ranges of RAM are not used.
const RANGES_MAX: usize = 64;

/// A range of physical memory.
#[derive(Clone, Copy, Default)]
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
    /// A copy, because a boot loader leaves the map in memory that is about to be used. The rest is empty.
    ranges: [MemoryRange; RANGES_MAX],
    pub(crate) screen: Option<Mode>,
}

/// # Safety
/// An integer or an array of bytes of this type is at that address, in mapped memory.
unsafe fn read<T>(address: u64) -> T {
    // SAFETY: as the caller says.
    unsafe { with_exposed_provenance::<T>(address as usize).read_unaligned() }
}

/// The ranges of RAM in a memory map. Those that touch are joined.
///
/// # Safety
/// So many entries of this size are at that address, in mapped memory.
unsafe fn ranges(map: u64, entries: u64, entry_bytes: u64) -> [MemoryRange; RANGES_MAX] {
    let mut ranges = [MemoryRange::default(); RANGES_MAX];
    let mut count = 0;
    for entry in (0..entries).map(|number| map + number * entry_bytes) {
        // SAFETY: as the caller says.
        let (start, size, kind) =
            unsafe { (read(entry), read(entry + 8), read::<u32>(entry + 16)) };
        let range = MemoryRange { start, size };
        if kind != KIND_RAM
            && (kind != KIND_KEPT_IN_SLEEP || start < 1 << 20 || range.end() > RESUME_END)
        {
            continue;
        }
        match ranges[..count].last_mut().filter(|last| last.end() == start) {
            Some(last) => last.size += size,
            None if count < RANGES_MAX => {
                ranges[count] = range;
                count += 1;
            }
            None => {}
        }
    }
    ranges
}

impl Description {
    /// # Safety
    /// See [`Description::at`].
    unsafe fn of_multiboot(address: u64) -> Description {
        let initrd = MemoryRange::default();
        let empty = [MemoryRange::default(); RANGES_MAX];
        let mut found =
            Description { command_line: 0, acpi_root: 0, initrd, ranges: empty, screen: None };
        let mut tag = address + 8;
        // SAFETY: the protocol promises tags with these fields, up to the last one, in mapped memory.
        unsafe {
            loop {
                let word = |offset| u64::from(read::<u32>(tag + offset));
                let content = tag + 8;
                match word(0) as u32 {
                    multiboot::END => return found,
                    multiboot::COMMAND_LINE => found.command_line = content,
                    multiboot::MEMORY_MAP => {
                        found.ranges = ranges(tag + 16, (word(4) - 16) / word(8), word(8))
                    }
                    multiboot::OLD_ACPI_ROOT | multiboot::ACPI_ROOT => found.acpi_root = content,
                    multiboot::SCREEN => {
                        let [pitch, width, height] =
                            [16, 20, 24].map(|offset| word(offset) as usize);
                        let [bits, kind] = read::<[u8; 2]>(tag + 28);
                        let pixel_bytes =
                            (kind != multiboot::SCREEN_OF_TEXT).then_some(bits.div_ceil(8).into());
                        found.screen = Some(Mode {
                            address: read(content),
                            pitch,
                            width,
                            height,
                            pixel_bytes,
                        });
                    }
                    _ => {}
                }
                tag += word(4).next_multiple_of(8);
            }
        }
    }

    /// Reads the structure of any protocol.
    ///
    /// # Panics
    /// If it follows none, in which case nothing can be trusted.
    ///
    /// # Safety
    /// The address is the one from the hypervisor, and what it refers to stays intact while this is used.
    pub unsafe fn at(address: u64, is_multiboot: bool) -> Description {
        if is_multiboot {
            // SAFETY: as the caller says.
            return unsafe { Description::of_multiboot(address) };
        }
        // SAFETY: both protocols promise a map of this size, in mapped memory.
        let ranges =
            |map, entries: u32, entry_bytes| unsafe { ranges(map, entries.into(), entry_bytes) };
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
                ranges: ranges(
                    long(address + pvh::MEMORY_MAP),
                    word(pvh::MEMORY_MAP_ENTRIES),
                    pvh::ENTRY_BYTES,
                ),
                screen: None,
            };
        }
        assert!(word(linux::HEADER).to_le_bytes() == *b"HdrS", "the boot protocol is known");
        let [start, size] = [linux::INITRD, linux::INITRD_BYTES].map(|at| word(at).into());
        Description {
            command_line: word(linux::COMMAND_LINE).into(),
            acpi_root: long(address + linux::ACPI_ROOT),
            initrd: MemoryRange { start, size },
            ranges: ranges(
                address + linux::MEMORY_MAP,
                word(linux::MEMORY_MAP_ENTRIES) & 0xff,
                linux::ENTRY_BYTES,
            ),
            screen: None,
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
        let mut tables = acpi::Tables::read(Some(self.acpi_root), |address, bytes| {
            let is_mapped =
                (1..MAPPED_BYTES).contains(&address) && bytes as u64 <= MAPPED_BYTES - address;
            // SAFETY: it is mapped, and nobody writes to memory while this function runs.
            is_mapped.then(|| unsafe {
                core::slice::from_raw_parts(with_exposed_provenance(address as usize), bytes)
            })
        });
        // Writing to RAM might fault, or change the code that is about to stop the machine.
        let is_ram = |address| address < 1 << 20 || self.memory().any(|it| it.contains(address));
        tables.keep_registers(|address| !is_ram(address));
        tables
    }

    /// All ranges of RAM, in the hypervisor's order.
    fn memory(&self) -> impl Iterator<Item = MemoryRange> + Clone {
        self.ranges.iter().copied().filter(|range| range.size > 0)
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
