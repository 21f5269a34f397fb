//! ACPI tables with any content, behind valid headers: reading them ends, and never panics.

use acpi::{Address, Command, Tables};

/// Appends a table, and returns its address.
fn add(memory: &mut Vec<u8>, name: &[u8; 4], content: &[u8]) -> [u8; 4] {
    let start = memory.len();
    memory.extend(name.iter().chain(&(36 + content.len() as u32).to_le_bytes()));
    memory.extend([0; 28].iter().chain(content));
    memory[start + 9] = checksum(&memory[start..]);
    (start as u32).to_le_bytes()
}

fn checksum(bytes: &[u8]) -> u8 {
    bytes.iter().fold(0, |sum, byte| sum.wrapping_sub(*byte))
}

pub(super) fn run(bytes: &[u8]) {
    let mut memory = b"RSD PTR ".to_vec();
    memory.resize(36, 0);
    // Chance would never write what the search looks for.
    let (s5, whole_s5) = (b"\x08_S5_\x12", b"\x08_S5_\x12\x05\x02\x01\x0a");
    let words: [&[u8]; 6] = [b"LNRO0005", b"ACPI0013", &[0x86, 9, 0], &[0x89, 6, 0], s5, whole_s5];
    let word = |byte| words.get(usize::from(byte) % 16).map_or(vec![byte], |word| word.to_vec());
    let code = add(&mut memory, b"DSDT", &bytes.iter().copied().flat_map(word).collect::<Vec<_>>());
    // Most fields of real tables are zero, also the address that would hide the DSDT.
    let sparse = bytes.iter().take(240).map(|byte| if *byte < 160 { byte / 128 } else { *byte });
    let mut fixed = [code, code].concat();
    match bytes.len() % 2 {
        0 => fixed.extend(&bytes[..bytes.len().min(90)]),
        _ => fixed.extend(sparse),
    }
    fixed.iter_mut().skip(104).take(8).for_each(|byte| *byte = 0);
    let list = [add(&mut memory, b"FACP", &fixed), add(&mut memory, b"APIC", bytes)].concat();
    let list = add(&mut memory, b"RSDT", &[&list, bytes].concat());
    memory[16..20].copy_from_slice(&list);
    memory[8] = checksum(&memory[..20]);
    let tables =
        Tables::read(Some(0), |address, bytes| memory.get(address as usize..)?.get(..bytes));
    assert!(tables.button.is_none() || tables.virtio.is_empty(), "a machine is of one kind");
    assert!(tables.button.is_none_or(|button| button.status != 0 && button.control != 0));
    for command in tables.soft_off.into_iter().chain(tables.reset) {
        assert!(![Address::Port(0), Address::Memory(0)].contains(&command.address()));
        if let Command::Pm1(address, bits) = command {
            assert_eq!(bits & !Command::PM1_SLEEP_BITS, 0);
            assert!(!matches!(address, Address::Memory(at) if at % 2 != 0));
        }
    }
}
