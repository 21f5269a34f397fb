//! Which entries of the ledger exist on only one disk. A replica that has caught up by taking over a state
//! lacks the entries before it for a while, so ranges are compared, not lengths.

use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use backup::audit::audit_disk;

use super::keys;
use super::launch::Progress;
use super::state::Description;
use super::{client, disks, is_running};

/// How long running replicas may take to store entries that were decided a moment ago.
const STORE_TIMEOUT: Duration = Duration::from_secs(3);
/// A message names at most this many ranges.
const NAMED_MAX: usize = 5;

/// What the other replicas lack of a node's entries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Lack {
    /// Nothing.
    Nothing,
    /// These entries, in words.
    Entries(String),
    /// Nothing of what could be read, but that is not all of the disk.
    Unknown {
        /// Whether the others have all entries up to the last one that they know.
        are_others_gapless: bool,
    },
}

/// Compares the ledger of a node with those of the other replicas.
pub(super) fn lack(description: &Description, node: u16) -> Lack {
    if !description.has_key(node) {
        return Lack::Nothing;
    }
    let mut progress = Progress::new();
    let (mut only, is_complete) = stored(description, node, &mut progress);
    let mut others: Vec<_> =
        description.node_numbers().filter(|it| description.has_key(*it) && *it != node).collect();
    // Asking is quicker than reading a disk.
    others.sort_by_cached_key(|other| !is_running(*other));
    let (mut elsewhere, mut deadline) = (Vec::new(), None);
    loop {
        for other in &others {
            if !only.is_empty() || !is_complete {
                elsewhere.extend(stored(description, *other, &mut progress).0);
                only = subtract(only, &elsewhere);
            }
        }
        others.retain(|other| is_running(*other));
        let is_late =
            progress.elapsed() >= *deadline.get_or_insert(progress.elapsed() + STORE_TIMEOUT);
        if only.is_empty() || others.is_empty() || is_late {
            break;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    let all = 1..elsewhere.iter().map(|range| range.end).max().unwrap_or(1);
    match (only.is_empty(), is_complete) {
        (false, _) => Lack::Entries(in_words(&only)),
        (true, true) => Lack::Nothing,
        (true, false) => {
            Lack::Unknown { are_others_gapless: subtract(Vec::from([all]), &elsewhere).is_empty() }
        }
    }
}

/// The positions on the disk of a node, and whether these are all.
fn stored(
    description: &Description,
    node: u16,
    progress: &mut Progress,
) -> (Vec<Range<u64>>, bool) {
    // A running machine may hold a file that has been deleted or replaced.
    let is_in_place = matches!(disks::problem(description, node), Ok(None));
    let ask =
        || parse(client::page(description.http(node), "/v1/ledger").ok()?["stored"].as_str()?);
    if let Some(ranges) = (is_in_place && is_running(node)).then(ask).flatten() {
        return (ranges, true);
    }
    let mut show = |done: u64, of: u64| {
        progress
            .show(&format!("read {} % of the ledger of node {node}", done * 10 / of.max(1) * 10));
    };
    let keys = keys::read_public(&keys::public_path(Path::new(".")));
    // What a running machine writes meanwhile may look like damage.
    let disk = File::open(disks::path(description, node));
    let audit = keys.and_then(|keys| Ok(audit_disk(&disk?, &keys, None, &mut show)?));
    audit.map(|audit| (audit.stored, audit.flaw.is_none())).unwrap_or_default()
}

/// Reads `stored` of `bft status`, such as `1-3 9-12`.
fn parse(text: &str) -> Option<Vec<Range<u64>>> {
    let range = |word: &str| {
        let (first, last) = word.split_once('-')?;
        Some(first.parse().ok()?..last.parse::<u64>().ok()?.checked_add(1)?)
    };
    text.split_whitespace().map(range).collect()
}

fn subtract(mut ranges: Vec<Range<u64>>, holes: &[Range<u64>]) -> Vec<Range<u64>> {
    for hole in holes {
        let around =
            |it: Range<u64>| [it.start..it.end.min(hole.start), it.start.max(hole.end)..it.end];
        ranges = ranges.into_iter().flat_map(around).filter(|it| !it.is_empty()).collect();
    }
    ranges.retain(|it| !it.is_empty());
    ranges
}

fn in_words(ranges: &[Range<u64>]) -> String {
    let words = ranges.iter().take(NAMED_MAX).map(|range| match range.end - range.start {
        1 => range.start.to_string(),
        _ => format!("{} to {}", range.start, range.end - 1),
    });
    let is_one = matches!(ranges, [range] if range.end - range.start == 1);
    let more = if ranges.len() > NAMED_MAX { " and more" } else { "" };
    format!(
        "{} {}{more}",
        if is_one { "entry" } else { "entries" },
        words.collect::<Vec<_>>().join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_compared_and_not_lengths() {
        let only = |own, others| in_words(&subtract(parse(own).unwrap(), &parse(others).unwrap()));
        assert_eq!(only("1-200", "1-1 129-300"), "entries 2 to 128");
        assert_eq!(only("1-9", "1-4 3-8"), "entry 9");
        assert_eq!(only("1-3 9-12", "2-10"), "entries 1, 11 to 12");
        assert_eq!(only("1-9", "2-2 4-4 6-6 8-8"), "entries 1, 3, 5, 7, 9");
        assert_eq!(only("1-99", "2-2 4-4 6-6 8-8 10-10"), "entries 1, 3, 5, 7, 9 and more");
        for own in ["", "1-200", "5-5 7-9"] {
            assert_eq!(subtract(parse(own).unwrap(), &parse("101-200 1-100").unwrap()), []);
        }
        for text in ["1", "1-", "a-b", "1-18446744073709551615"] {
            assert_eq!(parse(text), None);
        }
    }
}
