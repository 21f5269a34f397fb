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
    let mut table = vec![0; 276];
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
fn enabled_processors_are_listed_once() {
    let local = |id, flags| vec![0, 8, 0, id, flags, 0, 0, 0];
    let wide = |id: u32| [&[9, 16, 0, 0][..], &id.to_le_bytes(), &[1, 0, 0, 0], &[0; 4]].concat();
    let list =
        [local(0, 1), local(4, 1), local(5, 0), local(6, 2), local(255, 1), wide(4), wide(9)];
    let memory = machine(&[(b"APIC", [vec![0; 8], list.concat(), wide(0x107)].concat())]);
    assert_eq!(read(&memory, None).processors, [0, 4, 9]);
    let crowd = (0..2_000).flat_map(|id| wide(id % 700));
    let memory = machine(&[(b"APIC", [0; 8].into_iter().chain(crowd).collect())]);
    assert_eq!(read(&memory, None).processors.len(), 255);
}

#[test]
fn without_acpi_the_mp_table_has_the_processors() {
    const TABLE: usize = 0x9_fc10;
    let sum = |bytes: &[u8]| bytes.iter().fold(0_u8, |sum, byte| sum.wrapping_sub(*byte));
    let processor = |id, flags| [&[0, id, 0x14, flags][..], &[0; 16]].concat();
    let buses = vec![1; 24];
    let mut table =
        [vec![0; 44], processor(0, 3), processor(1, 0), processor(2, 1), buses].concat();
    let length = table.len() as u8;
    table[..5].copy_from_slice(&[b'P', b'C', b'M', b'P', length]);
    table[7] = sum(&table);
    let mut pointer = [&b"_MP_"[..], &(TABLE as u32).to_le_bytes(), &[0; 8]].concat();
    pointer[10] = sum(&pointer);
    for place in [0x9_fc00, 0xf_5a00] {
        let mut memory = vec![0; 1 << 20];
        memory[place..][..16].copy_from_slice(&pointer);
        memory[TABLE..][..table.len()].copy_from_slice(&table);
        assert_eq!(read(&memory, None).processors, [0, 2]);
        for damaged in (place..place + 16).chain(TABLE..TABLE + table.len()) {
            memory[damaged] ^= 1;
            assert_eq!(read(&memory, None).processors, [], "{damaged:#x}");
            memory[damaged] ^= 1;
        }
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

/// `Name (_S5, Package () { 5, 6, 0, 0 })`
const S5: &[u8] = b"\x08_S5_\x12\x08\x04\x0a\x05\x0a\x06\0\0";

/// The tables of a machine with these fields, and this code in its DSDT.
fn with_code(fields: &[(usize, u32)], code: &[u8]) -> Tables {
    let fields = [fields, &[(fadt::DSDT, 0x2000)]].concat();
    read(&machine(&[fixed(&fields), (b"DSDT", code.into())]), None)
}

/// The fields of a generic address.
fn generic(offset: usize, space: u32, address: u32) -> [(usize, u32); 2] {
    [(offset, space), (offset + 4, address)]
}

#[test]
fn a_pc_powers_off_by_its_control_registers() {
    use fadt::*;
    let pm1 = |port, bits| Command::Pm1(Address::Port(port), bits);
    let narrow = [(PM1A_CONTROL, 0x4004), (PM1B_CONTROL, 0x4104)];
    assert_eq!(with_code(&narrow, S5).soft_off, [pm1(0x4004, 0x3400), pm1(0x4104, 0x3800)]);
    assert_eq!(with_code(&narrow[1..], S5).soft_off, []);
    assert_eq!(with_code(&[(PM1A_CONTROL, 0x1_0604)], S5).soft_off, []);
    let wide = [
        (1, 0x1804, pm1(0x1804, 0x3400)),
        (0, 0xfe00_0004, Command::Pm1(Address::Memory(0xfe00_0004), 0x3400)),
        // The narrow field counts if the wide one is of no use.
        (0, 0xfe00_0005, pm1(0x4004, 0x3400)),
        (1, 0x1_0000, pm1(0x4004, 0x3400)),
        (1, 0, pm1(0x4004, 0x3400)),
        (2, 0x1804, pm1(0x4004, 0x3400)),
    ];
    for (space, address, command) in wide {
        let fields = [&narrow[..1], &generic(X_PM1A_CONTROL, space, address)].concat();
        assert_eq!(with_code(&fields, S5).soft_off, [command], "{space} {address:#x}");
    }
}

#[test]
fn reduced_hardware_has_registers_for_sleep_and_reset() {
    use fadt::*;
    let (sleep, reset) = (generic(SLEEP_CONTROL, 0, 0xfea0_0200), generic(RESET, 1, 0x600));
    let with_flags = |flags| {
        let more = [(FLAGS, flags), (RESET_VALUE, 0x42), (PM1A_CONTROL, 0x604)];
        with_code(&[&sleep[..], &reset, &more].concat(), S5)
    };
    assert_eq!(with_flags(HARDWARE_REDUCED).reset, None);
    let mut tables = with_flags(HARDWARE_REDUCED | HAS_RESET);
    tables.keep_registers(|address| address == 0xfea0_0200);
    assert_eq!(tables.soft_off, [Command::Byte(Address::Memory(0xfea0_0200), 0x34)]);
    tables.keep_registers(|_| false);
    assert_eq!(tables.soft_off, []);
    assert_eq!(tables.reset, Some(Command::Byte(Address::Port(0x600), 0x42)));
    assert_eq!(with_code(&[(FLAGS, HARDWARE_REDUCED)], S5).soft_off, [], "as on Firecracker");
}

#[test]
fn the_sleep_types_are_constants_in_a_package() {
    let cases: [(&[u8], _); 11] = [
        (b"\x08_S5_\x12\x06\x04\0\0\0\0", Some([0, 0])),
        (b"\x08\\_S5_\x12\x04\x01\x0a\x05", Some([5, 0])),
        (b"\x08_S5_\x12\x05\x01\x0b\x05\x07", Some([5, 7])),
        (b"\x08_S5_\x12\x49\0\x02\x01\x0c\x07\0\0\0", Some([1, 7])),
        (b"\x08_S5_\x12\x0c\x02\x0e\x02\0\0\0\0\0\0\0\x01", Some([2, 1])),
        (b"\x0d_S5_\x12\x04\x02\0\0\x08_S5_\x0a\x08_S5_\x12\x04\x02\x01\x01", Some([1, 1])),
        (b"\x08_S5_\x12\x05\x02\x0a\x08\0", None),
        (b"\x08_S5_\x12\x07\x02TYPE\0", None),
        (b"\x08_S5_\x12\x02\0\0\0", None),
        (b"\x08_S4_\x12\x04\x02\0\0", None),
        (b"_S5_\x12\x04\x02\0\0", None),
    ];
    for (code, types) in cases {
        assert_eq!(power::sleep_types(code), types, "{code:?}");
    }
    assert!((0..S5.len() - 2).all(|cut| power::sleep_types(&S5[..cut]).is_none()));
}

#[test]
fn the_sleep_types_may_be_in_a_secondary_table() {
    let fields = [(fadt::DSDT, 0x2000), (fadt::PM1A_CONTROL, 0xb004)];
    let tables = [fixed(&fields), (b"DSDT", vec![]), (b"SSDT", vec![1]), (b"SSDT", S5.into())];
    assert_eq!(
        read(&machine(&tables), None).soft_off,
        [Command::Pm1(Address::Port(0xb004), 0x3400)]
    );
    assert_eq!(read(&machine(&tables[..3]), None).soft_off, []);
}
