//! Files from the hypervisor (QEMU's `fw_cfg`, accessed through ports), for data that does not belong on a
//! command line.

use x86_64::instructions::port::Port;

const SELECTOR: u16 = 0x510;
const DATA: u16 = 0x511;

/// Item selectors of the device.
const SIGNATURE: u16 = 0x0000;
const DIRECTORY: u16 = 0x0019;
const NAME_BYTES: usize = 56;
/// Maximum number of files, more than any hypervisor provides.
const FILES_MAX: u32 = 1024;

/// The file does not fit in the buffer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TooLong;

/// Whether the machine has the device, as all of QEMU's do.
pub(crate) fn is_present() -> bool {
    select(SIGNATURE).take::<4>() == *b"QEMU"
}

/// Reads the file with this name into `room`; returns its length, or `None` if it does not exist.
///
/// # Errors
/// If it is longer than `room`.
pub fn read_file(name: &str, room: &mut [u8]) -> Result<Option<usize>, TooLong> {
    if !is_present() {
        return Ok(None);
    }
    let mut directory = select(DIRECTORY);
    let files = u32::from_be_bytes(directory.take()).min(FILES_MAX);
    for _ in 0..files {
        let length = u32::from_be_bytes(directory.take()) as usize;
        let item = u16::from_be_bytes(directory.take());
        let [_, _] = directory.take();
        let found: [u8; NAME_BYTES] = directory.take();
        if found.split(|byte| *byte == 0).next() != Some(name.as_bytes()) {
            continue;
        }
        let room = room.get_mut(..length).ok_or(TooLong)?;
        let mut file = select(item);
        room.fill_with(|| file.byte());
        return Ok(Some(length));
    }
    Ok(None)
}

/// An item, which is read byte by byte.
struct Item(Port<u8>);

fn select(item: u16) -> Item {
    // SAFETY: selecting an item has no other effect; on a machine without the device nobody listens.
    unsafe { Port::<u16>::new(SELECTOR).write(item) };
    Item(Port::new(DATA))
}

impl Item {
    fn byte(&mut self) -> u8 {
        // SAFETY: reading gives the item's next byte, and zeros or ones where there is none.
        unsafe { self.0.read() }
    }

    fn take<const N: usize>(&mut self) -> [u8; N] {
        core::array::from_fn(|_| self.byte())
    }
}
