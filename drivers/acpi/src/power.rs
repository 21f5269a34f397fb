//! The registers that power a machine off and reset it (sections 4.8.3 and 7.4.2).

use heapless::Vec;

use crate::{after, fadt, u32_at, u64_at};

/// Where a sleep type and the bit that enters it are, in a PM1 control and in a sleep control register.
const PM1_TYPE_SHIFT: u16 = 10;
const REDUCED_TYPE_SHIFT: u16 = 2;
const TYPE_MASK: u16 = 0b111;
const ENABLE: u16 = 0b1000;

/// Opcodes of AML (section 20.2).
mod aml {
    pub const ZERO: u8 = 0x00;
    pub const ONE: u8 = 0x01;
    pub const NAME: u8 = 0x08;
    pub const BYTE: u8 = 0x0a;
    pub const WORD: u8 = 0x0b;
    pub const DWORD: u8 = 0x0c;
    pub const QWORD: u8 = 0x0e;
    pub const PACKAGE: u8 = 0x12;
    pub const ROOT: u8 = b'\\';
}

/// The place of a register, which is not 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Address {
    /// An I/O port.
    Port(u16),
    /// A physical address, which is aligned to the size of the register.
    Memory(u64),
}

/// What is to be written to a register.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Command {
    /// The register has one byte, and gets this value.
    Byte(Address, u8),
    /// The register is a PM1 control register of two bytes. These bits replace [`Command::PM1_SLEEP_BITS`].
    Pm1(Address, u16),
}

impl Command {
    /// The bits of a PM1 control register that concern sleep. The others must be kept.
    pub const PM1_SLEEP_BITS: u16 = (ENABLE | TYPE_MASK) << PM1_TYPE_SHIFT;

    /// The place of its register.
    pub fn address(self) -> Address {
        let (Command::Byte(address, _) | Command::Pm1(address, _)) = self;
        address
    }
}

/// The commands that enter the state S5, whose sleep types are `[a, b]`.
pub(crate) fn soft_off(fixed: &[u8], is_reduced: bool, [a, b]: [u16; 2]) -> Vec<Command, 2> {
    if is_reduced {
        let value = ((ENABLE | a) << REDUCED_TYPE_SHIFT) as u8;
        let register = address(fixed, fadt::SLEEP_CONTROL, 1);
        return register.map(|it| Command::Byte(it, value)).into_iter().collect();
    }
    let command = |wide, narrow, kind: u16| {
        let register = address(fixed, wide, 2).or_else(|| port(u32_at(fixed, narrow)?.into()))?;
        Some(Command::Pm1(register, (ENABLE | kind) << PM1_TYPE_SHIFT))
    };
    let Some(first) = command(fadt::X_PM1A_CONTROL, fadt::PM1A_CONTROL, a) else {
        return Vec::new();
    };
    [first].into_iter().chain(command(fadt::X_PM1B_CONTROL, fadt::PM1B_CONTROL, b)).collect()
}

pub(crate) fn reset(fixed: &[u8]) -> Option<Command> {
    Some(Command::Byte(address(fixed, fadt::RESET, 1)?, *fixed.get(fadt::RESET_VALUE)?))
}

/// Reads the generic address (section 5.2.3.2) of a register with so many bytes.
fn address(fixed: &[u8], offset: usize, bytes: u64) -> Option<Address> {
    let address = u64_at(fixed, offset + 4)?;
    match fixed[offset] {
        0 if address != 0 && address.is_multiple_of(bytes) => Some(Address::Memory(address)),
        1 => port(address),
        _ => None,
    }
}

fn port(number: u64) -> Option<Address> {
    u16::try_from(number).ok().filter(|port| *port != 0).map(Address::Port)
}

/// The sleep types of S5 for the two PM1 control registers, if the code names a package of constants `_S5`.
pub(crate) fn sleep_types(code: &[u8]) -> Option<[u16; 2]> {
    let mut rest = code;
    loop {
        rest = after(rest, b"_S5_")?;
        let before = &code[..code.len() - rest.len() - 4];
        if matches!(before, [.., aml::NAME] | [.., aml::NAME, aml::ROOT])
            && let Some(types) = package(rest)
        {
            return Some(types);
        }
    }
}

fn package(code: &[u8]) -> Option<[u16; 2]> {
    // The upper bits of the length's first byte count its further bytes.
    let [aml::PACKAGE, length, rest @ ..] = code else { return None };
    let (count, mut rest) = rest.get(usize::from(length >> 6)..)?.split_first()?;
    let types = match count {
        0 => return None,
        // Old firmware has both types in one number.
        1 => integer(&mut rest).map(|both| [both & 0xff, both >> 8])?,
        _ => [integer(&mut rest)?, integer(&mut rest)?],
    };
    types.iter().all(|it| *it <= TYPE_MASK.into()).then(|| types.map(|it| it as u16))
}

fn integer(code: &mut &[u8]) -> Option<u64> {
    let bytes = match *code.split_off_first()? {
        aml::ZERO => return Some(0),
        aml::ONE => return Some(1),
        aml::BYTE => 1,
        aml::WORD => 2,
        aml::DWORD => 4,
        aml::QWORD => 8,
        _ => return None,
    };
    Some(code.split_off(..bytes)?.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
}
