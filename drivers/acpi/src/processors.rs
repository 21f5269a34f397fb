//! The processors of a machine, from the MADT or else from the MP table (MultiProcessor Specification 1.4,
//! chapter 4). Firecracker and a microvm without ACPI have only the latter.

use heapless::Vec;

use crate::{Memory, is_intact, u32_at};

/// The number of IDs to which a local APIC can send in each of its modes. The next one means all.
const APIC_IDS: usize = 255;
const ENABLED: u32 = 1;

/// Where the pointer to the MP table may be: in the last KiB of conventional memory, or in the BIOS.
const POINTER_AREAS: [(u64, usize); 2] = [(0x9_fc00, 0x400), (0xf_0000, 0x1_0000)];
const POINTER_BYTES: usize = 16;
const MP_HEADER_BYTES: usize = 44;
const MP_PROCESSOR_BYTES: usize = 20;

/// The APIC IDs of the enabled processors, in the firmware's order. Invariant: each occurs once.
pub type Processors = Vec<u8, APIC_IDS>;

/// The processors among the entries of the MADT.
pub(crate) fn in_madt<'a>(entries: impl Iterator<Item = &'a [u8]>) -> Processors {
    collect(entries.filter_map(|entry| match entry {
        [0, _, _, id, ..] => Some((u32::from(*id), u32_at(entry, 4)?)),
        [9, ..] => Some((u32_at(entry, 4)?, u32_at(entry, 8)?)),
        _ => None,
    }))
}

/// The processors of the MP table, if the machine has one.
pub(crate) fn in_mp_table<'a>(
    memory: &Memory<impl Fn(u64, usize) -> Option<&'a [u8]>>,
) -> Option<Processors> {
    let areas = POINTER_AREAS.into_iter().filter_map(|(start, bytes)| (memory.0)(start, bytes));
    let mut candidates = areas.flat_map(|area| area.chunks_exact(POINTER_BYTES));
    let pointer = candidates.find(|it| it.starts_with(b"_MP_") && is_intact(it))?;
    let address = u32_at(pointer, 4)?.into();
    let header = (memory.0)(address, MP_HEADER_BYTES).filter(|it| it.starts_with(b"PCMP"))?;
    let length = u32_at(header, 4)? & 0xffff;
    let table = (memory.0)(address, length as usize).filter(|it| is_intact(it))?;
    // The entries are sorted by their kind, and processors come first.
    let entries = table.get(MP_HEADER_BYTES..)?.chunks_exact(MP_PROCESSOR_BYTES);
    Some(collect(entries.take_while(|it| it[0] == 0).map(|it| (it[1].into(), it[3].into()))))
}

/// Takes pairs of an ID and its flags.
fn collect(listed: impl Iterator<Item = (u32, u32)>) -> Processors {
    let mut processors = Processors::new();
    for (id, flags) in listed {
        if flags & ENABLED != 0 && (id as usize) < APIC_IDS && !processors.contains(&(id as u8)) {
            processors.push(id as u8).expect("there is room for each ID");
        }
    }
    processors
}
