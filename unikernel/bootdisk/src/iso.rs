//! ISO 9660 (ECMA-119), with the long names of Joliet and Rock Ridge.

use alloc::vec::Vec;

use crate::Medium;
use crate::volume::{Extents, Format, Volume, contiguous, number, text};

const BLOCK_BYTES: usize = 2048;
/// The blocks that are searched for volume descriptors.
const DESCRIPTORS: core::ops::Range<u64> = 16..24;
const PRIMARY: u8 = 1;
const SUPPLEMENTARY: u8 = 2;
/// The place of the root directory's record in a descriptor, and of the name in a record.
const ROOT: usize = 156;
const NAME: usize = 33;

pub(crate) struct Geometry {
    /// The first byte of the volume.
    start: u64,
}

pub(crate) fn open(medium: &mut dyn Medium, start: u64) -> Option<Volume> {
    let read = |block| medium.read(start + block * BLOCK_BYTES as u64, BLOCK_BYTES);
    let descriptors: Vec<_> =
        DESCRIPTORS.map_while(read).take_while(|it| it[1..6] == *b"CD001").collect();
    let primary = descriptors.iter().find(|it| it[0] == PRIMARY)?;
    let joliet = descriptors.iter().find(|it| it[0] == SUPPLEMENTARY && it[88..90] == *b"%/");
    let geometry = Geometry { start };
    let root = geometry.extents(&joliet.unwrap_or(primary)[ROOT..]);
    Some(Volume { label: text(&primary[40..72]), root, format: Format::Iso(geometry) })
}

impl Geometry {
    /// Looks for a name among the records of a directory.
    pub(crate) fn find(&self, records: &[u8], name: &str) -> Option<Extents> {
        let name = name.to_ascii_uppercase();
        for mut rest in records.chunks(BLOCK_BYTES) {
            while let Some(record) =
                rest.get(..number(rest, 0, 1) as usize).filter(|it| it.len() > NAME)
            {
                rest = &rest[record.len()..];
                let length = usize::from(record[NAME - 1]);
                // Joliet has two bytes for each character.
                let own = record[NAME..].iter().take(length).copied().filter(|byte| *byte != 0);
                let own = text(&own.take_while(|byte| *byte != b';').collect::<Vec<_>>());
                let extensions = record.get((NAME + length).next_multiple_of(2)..);
                if own.trim_end_matches('.') == name
                    || extensions.and_then(alternate_name).is_some_and(|it| text(it) == name)
                {
                    return Some(self.extents(record));
                }
            }
        }
        None
    }

    fn extents(&self, record: &[u8]) -> Extents {
        contiguous(self.start + number(record, 2, 4) * BLOCK_BYTES as u64, number(record, 10, 4))
    }
}

/// The name of Rock Ridge among the extensions of a record.
fn alternate_name(mut rest: &[u8]) -> Option<&[u8]> {
    loop {
        let (entry, later) = rest.split_at_checked(usize::from(*rest.get(2)?).max(4))?;
        if entry.starts_with(b"NM") {
            return entry.get(5..);
        }
        rest = later;
    }
}
