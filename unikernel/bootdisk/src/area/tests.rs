//! The area on a disk that tears writes.

use super::*;

fn slot(area: &mut [u8], sector: u64) -> &mut [u8] {
    &mut area[sector as usize * SECTOR_BYTES..]
}

#[test]
fn a_torn_write_leaves_the_settings_before_it() {
    let mut area = vec![0xa5; BYTES];
    let mut before = Overrides::read(&area);
    assert_eq!(before, Overrides::default());
    for letter in ["a", "b", "c"] {
        let words = letter.repeat(WORDS_MAX_BYTES);
        let next =
            before.followed_by(&words, Some(Trial { words: words.clone(), seconds: u32::MAX }));
        let bytes = next.encode();
        for written in (0..bytes.len()).step_by(SECTOR_BYTES) {
            slot(&mut area, next.sector())[..written].copy_from_slice(&bytes[..written]);
            assert_eq!(Overrides::read(&area), before, "after {written} bytes");
        }
        slot(&mut area, next.sector())[..bytes.len()].copy_from_slice(&bytes);
        assert_eq!(Overrides::read(&area), next);
        before = next;
    }
    let empty = before.followed_by("", Some(Trial { words: String::new(), seconds: 1 }));
    slot(&mut area, empty.sector())[..SETTINGS.slot_bytes].copy_from_slice(&empty.encode());
    assert_eq!((Overrides::read(&area), LastLog::read(&area)), (empty, None));
}

#[test]
fn a_run_finds_the_end_of_the_one_before() {
    let mut area = vec![0; BYTES];
    let endings: [Option<Ending<&dyn core::fmt::Display>>; 3] = [
        Some(Ending::Failed(&"a panic\nin two lines")),
        None,
        Some(Ending::Stopped(&"on request")),
    ];
    let expected = [
        Some(Ending::Failed("a panic in two lines".into())),
        None,
        Some(Ending::Stopped("on request".into())),
    ];
    for (run, (ending, expected)) in (0..).zip(endings.into_iter().zip(expected)) {
        let mut tail = LogTail::after(&area);
        tail.push(&"é".repeat(10_000));
        (0..5_000).for_each(|line| tail.push(&format_args!("[{run}] {line}\nfailed: forged")));
        ending.into_iter().for_each(|it| tail.end(it));
        tail.encode(1_800_000_000 + run, slot(&mut area, tail.sector()));
        let last = LastLog::read(&area).unwrap();
        assert_eq!((last.unix_seconds, last.ending), (1_800_000_000 + run, expected));
        assert!(last.lines.starts_with(&format!("[{run}] 4")), "{}", last.lines);
        assert!(last.lines.ends_with("] 4999 failed: forged\n") && last.lines.len() > 7_000);
    }
}
