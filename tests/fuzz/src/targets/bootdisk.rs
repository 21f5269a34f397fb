//! Volumes that are damaged anywhere: reading them ends, and a bootable disk's parts stay apart from its
//! data.

use std::io::{Cursor, Write};
use std::sync::LazyLock;

use base::checksum::crc32c;
use bootdisk::area::{self, LastLog, LogTail, Overrides};
use bootdisk::{Layout, Record, UserData, mbr};

use crate::input::Input;

const SECTORS: u64 = 64;
/// The first sector of an ISO 9660 volume's descriptor, and of what follows it.
const DESCRIPTOR: usize = 16 * 2_048;

/// A bootable disk that is small enough for chance to hit its structures.
static DISK: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut disk = vec![0; SECTORS as usize * 512];
    mbr::Partition { index: 0, kind: mbr::SYSTEM, first: 1, sectors: SECTORS - 1 }.write(&mut disk);
    mbr::Partition { index: 1, kind: mbr::DATA, first: SECTORS, sectors: 9 }.write(&mut disk);
    let options =
        fatfs::FormatVolumeOptions::new().volume_label(*b"COTERIE    ").max_root_dir_entries(16);
    let fill = || {
        fatfs::format_volume(Cursor::new(&mut disk[512..]), options)?;
        let system =
            fatfs::FileSystem::new(Cursor::new(&mut disk[512..]), fatfs::FsOptions::new())?;
        system.root_dir().create_dir("coterie")?;
        let names = ["coterie/a", "coterie/b", "coterie/grubenv", "user-data"];
        names
            .iter()
            .try_for_each(|name| system.root_dir().create_file(name)?.write_all(&[b'a'; 600]))
    };
    fill().expect("the files fit");
    assert!(Layout::find(&mut &disk[..], 2 * SECTORS).is_some());
    disk
});

/// A NoCloud CD-ROM whose root directory has these records.
fn cd_rom(records: &[u8]) -> Vec<u8> {
    let mut disk = vec![0; DESCRIPTOR + 2_048];
    let mut put = |offset: usize, bytes: &[u8]| {
        disk[DESCRIPTOR + offset..][..bytes.len()].copy_from_slice(bytes)
    };
    put(0, b"\x01CD001");
    put(40, b"cidata");
    put(156 + 2, &[17]);
    put(156 + 10, &(records.len() as u32).to_le_bytes());
    [&disk, records].concat()
}

/// A machine's area whose slots are intact, and all have this text.
fn area_with(text: &[u8]) -> Vec<u8> {
    let text = &text[..text.len().min(4_000)];
    let checked = [&1_u64.to_le_bytes()[..], &(text.len() as u16).to_le_bytes(), text].concat();
    let mut slot = [b"COTAREA1", &crc32c(&checked).to_le_bytes()[..], &checked].concat();
    slot.resize(area::SETTINGS.slot_bytes, 0);
    slot.repeat(area::BYTES / slot.len())
}

fn read_area(area: &[u8]) {
    let overrides = Overrides::read(area);
    // What a start writes when it takes a trial off the disk.
    overrides.followed_by(&overrides.confirmed, None).encode();
    let _ = (LastLog::read(area), LogTail::after(area));
}

pub(super) fn run(bytes: &[u8]) {
    read_area(bytes);
    read_area(&area_with(bytes));
    read_area(&area_with(&Vec::from_iter(
        bytes.iter().map(|it| b"019 \n:ab"[usize::from(it % 8)]),
    )));
    let mut disk = DISK.clone();
    // Everything but the content of the files is in the first sectors.
    let front = Input::new(bytes).flip_bits(disk[..4_096].to_vec());
    disk[..front.len()].copy_from_slice(&front);
    if let Some(layout) = Layout::find(&mut &disk[..], 2 * SECTORS) {
        let mut ends = layout.slots.iter().map(|slot| slot.end).chain([layout.record + 1]);
        assert!(ends.all(|end| end <= layout.data.start) && layout.data.end <= 2 * SECTORS);
    }
    let named = |byte: u8| if byte == b'u' { b"\x09user-data".to_vec() } else { vec![byte] };
    for disk in [disk, cd_rom(&Vec::from_iter(bytes.iter().copied().flat_map(named)))] {
        let found = bootdisk::find_user_data(&mut &disk[..]).ok().flatten();
        assert!(found.is_none_or(|it| it.len() <= bootdisk::USER_DATA_MAX_BYTES));
    }
    if let Ok(user_data) = UserData::parse(bytes) {
        assert!(user_data.settings.is_ascii() && !user_data.settings.contains(['\n', '\0']));
    }
    let record = Record::decode(bytes);
    assert_eq!(Record::decode(&record.encode()[..512]), record);
}
