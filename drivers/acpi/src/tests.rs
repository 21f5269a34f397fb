//! Tables in a simulated memory.

use std::vec::Vec;

use super::*;

const ROOT: usize = 0xf_0010;

/// A MiB of memory with a root pointer in the BIOS. Table `i` is at `0x1000 * (i + 1)`; the RSDT lists all.
fn machine(tables: &[(&[u8; 4], Vec<u8>)]) -> Vec<u8> {
    let seal = |bytes: &mut [u8], at: usize| {
        bytes[at] = bytes.iter().fold(0_u8, |sum, byte| sum.wrapping_sub(*byte));
    };
    let mut memory = vec![0; 1 << 20];
    let list = (1..=tables.len() as u32).flat_map(|index| (index << 12).to_le_bytes()).collect();
    for (index, (name, content)) in [(b"RSDT", list)].iter().chain(tables).enumerate() {
        let table = &mut memory[index << 12..][..HEADER_BYTES + content.len()];
        table[..4].copy_from_slice(*name);
        table[4..8].copy_from_slice(&((HEADER_BYTES + content.len()) as u32).to_le_bytes());
        table[HEADER_BYTES..].copy_from_slice(content);
        seal(table, 9);
    }
    memory[ROOT..][..8].copy_from_slice(b"RSD PTR ");
    seal(&mut memory[ROOT..][..20], 8);
    memory
}

fn fixed(fields: &[(usize, u32)]) -> (&'static [u8; 4], Vec<u8>) {
    let mut table = vec![0; 116];
    for (offset, value) in fields {
        table[*offset..][..4].copy_from_slice(&value.to_le_bytes());
    }
    (b"FACP", table.split_off(HEADER_BYTES))
}

fn read(memory: &[u8], root: Option<u64>) -> Tables {
    Tables::read(root, |address, bytes| memory.get(address as usize..)?.get(..bytes))
}

fn pc() -> Vec<u8> {
    use fadt::*;
    let fields =
        [(SCI_INTERRUPT, 9), (PM1A_EVENTS, 0x600), (PM1A_CONTROL, 0x604), (PM1_EVENTS_BYTES, 4)];
    let io_apic = [1, 12, 0, 0, 0, 0, 0xc0, 0xfe, 0, 0, 0, 0];
    let moved = [2, 10, 0, 9, 20, 0, 0, 0, 0, 0];
    machine(&[fixed(&fields), (b"APIC", [&[0; 8][..], &io_apic, &moved].concat())])
}

#[test]
fn a_pc_has_a_button() {
    let button = Button { line: 20, status: 0x600, enable: 0x602, control: 0x604, hand_over: None };
    for root in [None, Some(ROOT as u64), Some(7), Some(u64::MAX)] {
        let tables = read(&pc(), root);
        assert_eq!(tables.button, Some(button));
        assert_eq!(tables.io_apics, [IoApic { address: 0xfec0_0000, first_line: 0 }]);
    }
}

#[test]
fn a_damaged_table_is_left_out() {
    for address in [ROOT + 9, 40, 0x1000 + fadt::PM1A_EVENTS] {
        let mut memory = pc();
        memory[address] ^= 1;
        assert_eq!(read(&memory, None).button, None);
    }
}

#[test]
fn devices_are_found_in_the_code_up_to_their_limit() {
    let interrupt = |line| [0x89, 6, 0, 1, 1, line, 0, 0, 0];
    let virtio = |index| {
        let range = [0x86, 9, 0, 1, 0, index, 0xb0, 0xfe, 0, 2, 0, 0];
        [&b"_HID\rLNRO0005\0_CRS"[..], &range, &interrupt(24 + index)].concat()
    };
    for count in [0, 1, 32, 33, 90] {
        let mut code = [&b"ACPI0013\0"[..], &interrupt(9)].concat();
        code.extend((0..count).flat_map(virtio));
        let fields = [(fadt::DSDT, 0x2000), (fadt::FLAGS, fadt::HARDWARE_REDUCED)];
        let tables = read(&machine(&[fixed(&fields), (b"DSDT", code)]), None);
        let device =
            |index: u32| Device { base: (0xfeb0_0000 + (index << 8)).into(), line: 24 + index };
        assert!(tables.virtio.into_iter().eq((0..count.min(32).into()).map(device)));
        assert_eq!((tables.event_line, tables.button), (Some(9), None));
    }
}
