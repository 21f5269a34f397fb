//! What a node needs from the firmware's ACPI tables (ACPI 6.5, chapter 5): its power button, the ways to
//! power off and to reset, its processors and interrupt controllers, and virtio devices without a bus.
//!
//! There is no interpreter for AML. Hypervisors describe all of this with constants, which a search finds.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

mod power;
mod processors;
#[cfg(test)]
mod tests;

use heapless::Vec;
pub use power::{Address, Command};
pub use processors::Processors;

/// The memory of the BIOS, where the root pointer is if no boot loader has its address.
const BIOS: (u64, usize) = (0xe_0000, 0x2_0000);
const HEADER_BYTES: usize = 36;
/// Longer tables are ignored.
const TABLE_MAX_BYTES: usize = 1 << 20;
/// Further tables are ignored.
const TABLES_MAX: usize = 64;
/// The resources of a device follow its hardware ID within this distance.
const DEVICE_MAX_BYTES: usize = 128;

/// Offsets in the Fixed ACPI Description Table, and its flags.
mod fadt {
    pub const DSDT: usize = 40;
    pub const SCI_INTERRUPT: usize = 46;
    pub const SMI_COMMAND: usize = 48;
    pub const ACPI_ENABLE: usize = 52;
    pub const PM1A_EVENTS: usize = 56;
    pub const PM1A_CONTROL: usize = 64;
    pub const PM1B_CONTROL: usize = 68;
    pub const PM1_EVENTS_BYTES: usize = 88;
    pub const FLAGS: usize = 112;
    pub const RESET: usize = 116;
    pub const RESET_VALUE: usize = 128;
    pub const X_DSDT: usize = 140;
    pub const X_PM1A_CONTROL: usize = 172;
    pub const X_PM1B_CONTROL: usize = 184;
    pub const SLEEP_CONTROL: usize = 244;
    pub const NO_FIXED_BUTTON: u32 = 1 << 4;
    pub const HAS_RESET: u32 = 1 << 10;
    pub const HARDWARE_REDUCED: u32 = 1 << 20;
}

/// The machine, as its firmware describes it. The default is a machine without tables.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tables {
    /// The power button of a PC.
    pub button: Option<Button>,
    /// The interrupt line of the Generic Event Device, which takes its place on other machines.
    pub event_line: Option<u32>,
    /// What powers the machine off, in this order; empty if the tables do not say.
    pub soft_off: Vec<Command, 2>,
    /// What resets the machine.
    pub reset: Option<Command>,
    /// The processors, including the one that boots.
    pub processors: Processors,
    /// The interrupt controllers.
    pub io_apics: Vec<IoApic, 8>,
    /// The virtio-mmio devices.
    pub virtio: Vec<Device, 32>,
}

/// The ports of a power button in the fixed hardware (section 4.8.2.2.1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Button {
    /// The interrupt line of all fixed events.
    pub line: u32,
    /// The PM1 status register.
    pub status: u16,
    /// The PM1 enable register.
    pub enable: u16,
    /// The PM1 control register.
    pub control: u16,
    /// A port, and the byte for it that takes the events from the firmware.
    pub hand_over: Option<(u16, u8)>,
}

/// An I/O APIC.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IoApic {
    /// The address of its registers.
    pub address: u32,
    /// The number of its first input among all lines of the machine.
    pub first_line: u32,
}

/// A device without a bus.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Device {
    /// The address of its registers.
    pub base: u64,
    /// Its interrupt line.
    pub line: u32,
}

impl Tables {
    /// Reads the tables. `root` is the address of the root pointer, if the boot loader has it; `memory`
    /// returns so many bytes at an address. What is missing or damaged is left out.
    pub fn read<'a>(root: Option<u64>, memory: impl Fn(u64, usize) -> Option<&'a [u8]>) -> Tables {
        let mut tables = Tables::default();
        let memory = Memory(memory);
        let listed = memory.listed_tables(root).unwrap_or_default();
        let find = |name| listed.iter().find_map(|address| memory.table(*address, name));
        let (fixed, interrupts) = (find(b"FACP").unwrap_or(&[]), find(b"APIC").unwrap_or(&[]));
        tables.processors = processors::in_madt(entries(interrupts));
        if tables.processors.is_empty() {
            tables.processors = processors::in_mp_table(&memory).unwrap_or_default();
        }
        tables.io_apics = entries(interrupts).filter_map(io_apic).take(8).collect();
        let flags = u32_at(fixed, fadt::FLAGS).unwrap_or(0);
        let is_reduced = flags & fadt::HARDWARE_REDUCED != 0;
        let wide = u64_at(fixed, fadt::X_DSDT).filter(|address| *address != 0);
        let address = wide.or(u32_at(fixed, fadt::DSDT).map(u64::from));
        let code = address.and_then(|address| memory.table(address, b"DSDT")).unwrap_or(&[]);
        let more_code = listed.iter().filter_map(|address| memory.table(*address, b"SSDT"));
        if let Some(types) = [code].into_iter().chain(more_code).find_map(power::sleep_types) {
            tables.soft_off = power::soft_off(fixed, is_reduced, types);
        }
        tables.reset = power::reset(fixed).filter(|_| flags & fadt::HAS_RESET != 0);
        if is_reduced {
            tables.virtio = devices(code, b"LNRO0005").filter_map(device).take(32).collect();
            tables.event_line = devices(code, b"ACPI0013").find_map(line);
        } else if flags & fadt::NO_FIXED_BUTTON == 0 {
            tables.button = button(fixed, interrupts);
        }
        tables
    }

    /// Forgets the commands for registers in memory at whose address no device can be.
    pub fn keep_registers(&mut self, may_be_device: impl Fn(u64) -> bool) {
        let is_sound = |command: &Command| match command.address() {
            Address::Port(_) => true,
            Address::Memory(address) => may_be_device(address),
        };
        // One half of the commands would not do.
        if !self.soft_off.iter().all(is_sound) {
            self.soft_off.clear();
        }
        self.reset = self.reset.filter(is_sound);
    }
}

struct Memory<F>(F);

impl<'a, F: Fn(u64, usize) -> Option<&'a [u8]>> Memory<F> {
    /// The addresses in the XSDT, or else in the RSDT.
    fn listed_tables(&self, root: Option<u64>) -> Option<Vec<u64, TABLES_MAX>> {
        let is_root =
            |it: &&[u8]| it.starts_with(b"RSD PTR ") && it.get(..20).is_some_and(is_intact);
        let root =
            root.and_then(|address| (self.0)(address, HEADER_BYTES)).filter(is_root).or_else(
                || (self.0)(BIOS.0, BIOS.1)?.windows(HEADER_BYTES).step_by(16).find(is_root),
            )?;
        let is_extended = root.get(15).is_some_and(|revision| *revision >= 2);
        let extended = u64_at(root, 24).filter(|_| is_extended);
        let (table, width) = match extended.and_then(|address| self.table(address, b"XSDT")) {
            Some(table) => (table, 8),
            None => (self.table(u32_at(root, 16)?.into(), b"RSDT")?, 4),
        };
        let address = |bytes| u64_at(bytes, 0).or(u32_at(bytes, 0).map(u64::from));
        Some(
            table[HEADER_BYTES..]
                .chunks_exact(width)
                .filter_map(address)
                .take(TABLES_MAX)
                .collect(),
        )
    }

    /// The table at this address with its header, if it has this name and is intact.
    fn table(&self, address: u64, name: &[u8; 4]) -> Option<&'a [u8]> {
        let header = (self.0)(address, HEADER_BYTES).filter(|header| header.starts_with(name))?;
        let length = u32_at(header, 4)? as usize;
        let is_plausible = (HEADER_BYTES..=TABLE_MAX_BYTES).contains(&length);
        is_plausible.then(|| (self.0)(address, length))?.filter(|table| is_intact(table))
    }
}

fn is_intact(bytes: &[u8]) -> bool {
    bytes.iter().fold(0_u8, |sum, byte| sum.wrapping_add(*byte)) == 0
}

fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    bytes.get(offset..)?.first_chunk().copied().map(u32::from_le_bytes)
}

fn u64_at(bytes: &[u8], offset: usize) -> Option<u64> {
    bytes.get(offset..)?.first_chunk().copied().map(u64::from_le_bytes)
}

fn button(fixed: &[u8], interrupts: &[u8]) -> Option<Button> {
    let port = |offset| u16::try_from(u32_at(fixed, offset)?).ok().filter(|port| *port != 0);
    let status = port(fadt::PM1A_EVENTS)?;
    let legacy_line = *fixed.get(fadt::SCI_INTERRUPT)?;
    let moved = entries(interrupts).find_map(|entry| match entry {
        [2, _, _, source, ..] if *source == legacy_line => u32_at(entry, 4),
        _ => None,
    });
    Some(Button {
        line: moved.unwrap_or(legacy_line.into()),
        status,
        enable: status.checked_add(u16::from(*fixed.get(fadt::PM1_EVENTS_BYTES)? / 2))?,
        control: port(fadt::PM1A_CONTROL)?,
        hand_over: port(fadt::SMI_COMMAND).zip(fixed.get(fadt::ACPI_ENABLE).copied()),
    })
}

/// The entries of the Multiple APIC Description Table, which begin with their kind and their length.
fn entries(table: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = table.get(HEADER_BYTES + 8..).unwrap_or(&[]);
    core::iter::from_fn(move || {
        let length = rest.get(1).copied().filter(|length| *length >= 2)?;
        rest.split_off(..usize::from(length))
    })
}

fn io_apic(entry: &[u8]) -> Option<IoApic> {
    let found = IoApic { address: u32_at(entry, 4)?, first_line: u32_at(entry, 8)? };
    (entry[0] == 1).then_some(found)
}

/// What follows each occurrence of a hardware ID in AML.
fn devices<'a>(code: &'a [u8], id: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    let mut rest = code;
    core::iter::from_fn(move || {
        rest = after(rest, id)?;
        rest.chunks(DEVICE_MAX_BYTES).next()
    })
}

fn after<'a>(bytes: &'a [u8], marker: &[u8]) -> Option<&'a [u8]> {
    // Comparing the first byte saves a call for nearly each position, while the machine boots.
    let position = bytes.windows(marker.len()).position(|it| it[0] == marker[0] && it == marker)?;
    Some(&bytes[position + marker.len()..])
}

/// Reads a 32-bit fixed memory range descriptor (section 6.4.3.4), and the interrupt after it.
fn device(code: &[u8]) -> Option<Device> {
    let range = after(code, &[0x86, 9, 0])?;
    Some(Device { base: u32_at(range, 1)?.into(), line: line(range.get(9..)?)? })
}

/// Reads an extended interrupt descriptor with one line (section 6.4.3.6).
fn line(code: &[u8]) -> Option<u32> {
    u32_at(after(code, &[0x89, 6, 0])?, 2)
}
