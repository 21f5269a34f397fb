//! `HSCAN`, `SSCAN` and `ZSCAN`. A cursor is the hash of a name, so it is valid on all nodes.

use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::Bytes;
use keyspace::{Kind, VALUE_ENCODING_MAX_BYTES};

use super::collection::{Form, copy_element};
use super::packed::Packed;
use super::workspace::{BYTES_PER_STEP, LOOKUP_STEPS};
use super::{Collection, Executed, Workspace};
use crate::command::{CommandError, Scan, scan_options};
use crate::glob::Matcher;
use crate::resp::{Reply, parse_u64};

/// Each byte of the elements may be compared with the pattern this often.
const PATTERN_STEPS_PER_BYTE: u64 = 4;
/// The elements count as so many bytes larger for matching, so that a few allow a long pattern.
const PATTERN_EXTRA_BYTES: u64 = 1024;

pub fn execute(work: &Workspace<'_>, key: &Bytes, kind: Kind, args: &[Bytes]) -> Executed {
    parse_u64(&args[0]).ok_or(CommandError::Cursor)?;
    let from = work.open(key, kind)?;
    let mut found = Vec::new();
    let mut cursor = 0;
    if from.len() > 0 {
        let options = scan_options(args)?;
        if options.kind.is_some() {
            return Err(CommandError::Syntax);
        }
        let has_count = args[1..].iter().step_by(2).any(|it| it.eq_ignore_ascii_case(b"count"));
        let bytes;
        (cursor, bytes) = match &from.form {
            Form::Packed(packed) => (0, whole(packed, &mut found)),
            Form::Tree(tree) => page(&from, *tree, &options, has_count, &mut found),
        };
        work.spend(found.len() * LOOKUP_STEPS + bytes / BYTES_PER_STEP)?;
        keep_matches(&mut found, options.pattern.as_deref().unwrap_or(b"*"), bytes)?;
    }
    let parts =
        found.into_iter().flat_map(|it| it.into_iter().take(1 + usize::from(kind.has_pairs())));
    let elements = Reply::Array(parts.map(Reply::Bulk).collect());
    Ok(Reply::Array([cursor.to_string().into(), elements].into()).into())
}

/// All elements at once, as Redis does for small collections. Returns the length of their encoding.
fn whole(packed: &Packed, found: &mut Vec<[Bytes; 2]>) -> usize {
    let copy = |place| <[_; 2]>::from(packed.element(place)).map(Bytes::copy_from_slice);
    found.extend((0..packed.len()).map(copy));
    packed.size_bytes()
}

/// Returns the next cursor, and the length of the encoding of the elements.
fn page(
    from: &Collection<'_, '_>,
    tree: keyspace::Collection,
    options: &Scan,
    has_count: bool,
    found: &mut Vec<[Bytes; 2]>,
) -> (u32, usize) {
    let cells = from.cells();
    // Release 0.3.0 has promised all matches in the first reply.
    if tree.kind().has_pairs() && !has_count && options.cursor == 0 && !tree.is_oversized(&cells) {
        found.extend(from.elements(0..from.len()));
        return (0, tree.encoded_bytes(&cells));
    }
    let mut bytes = 0;
    let next = tree.scan(&cells, options.cursor as u32, &mut |element| {
        bytes += element.encoded_bytes(&cells);
        found.push(copy_element(&cells, element));
        found.len() >= options.count || bytes >= VALUE_ENCODING_MAX_BYTES / 4
    });
    (next.unwrap_or(0), bytes)
}

fn keep_matches(
    found: &mut Vec<[Bytes; 2]>,
    pattern: &[u8],
    bytes: usize,
) -> Result<(), CommandError> {
    let mut matcher = Matcher::new(PATTERN_STEPS_PER_BYTE * (bytes as u64 + PATTERN_EXTRA_BYTES));
    let mut is_exhausted = false;
    found.retain(|[name, _]| {
        matcher.matches(pattern, name).inspect_err(|_| is_exhausted = true) == Ok(true)
    });
    if is_exhausted { Err(CommandError::Other("ERR the pattern is too much work")) } else { Ok(()) }
}
