//! Restoring into a cluster that exists.

use std::cell::Cell;
use std::io;

use super::{History, OLD, back_up, id, keys, open, replay, write};
use crate::{Device, NotEmpty, Sparse};

/// A disk whose node becomes unreachable after so many writes to all disks.
pub(super) struct Failing<'a>(pub(super) &'a mut Sparse, pub(super) &'a Cell<usize>);

impl Device for Failing<'_> {
    fn sectors(&self) -> u64 {
        self.0.sectors()
    }

    fn read(&self, sector: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.0.read(sector, bytes)
    }

    fn write(&mut self, sector: u64, bytes: &[u8]) -> io::Result<()> {
        self.1.set(self.1.get().checked_sub(1).ok_or(io::ErrorKind::TimedOut)?);
        self.0.write(sector, bytes)
    }
}

fn with_key(value: &[u8]) -> History {
    let mut history = History::new();
    history.write(&[b"SET", b"key", value]);
    history
}

#[test]
fn a_restore_that_is_interrupted_anywhere_can_be_repeated() {
    let mut history = with_key(&[7; 100_000]);
    let images = [vec![1; 70_000]];
    history.upload(&images);
    let file = write(super::collect(&[history.disk(1, &images)], keys(OLD, 1)));
    let empty = [1, 2].map(|node| History::new().disk(node, &[]));
    for writes in 0.. {
        let mut disks = empty.clone();
        let mut restore = |writes| {
            let left = Cell::new(writes);
            let mut failing = Vec::from_iter(
                (1..).zip(&mut disks).map(|(node, it)| (id(node), Failing(it, &left))),
            );
            open(&file).unwrap().restore_over(OLD, &mut failing)
        };
        let is_finished = restore(writes).is_ok();
        let index =
            restore(usize::MAX).unwrap_or_else(|error| panic!("after {writes} writes: {error:#}"));
        let ends = [1, 2].map(|node| {
            let disk = crate::NodeDisk::open(&disks[usize::from(node) - 1], OLD, id(node)).unwrap();
            disk.log_end().unwrap()
        });
        assert!(ends[0] == ends[1] && ends[0].index == index, "after {writes} writes: {ends:?}");
        assert_eq!(replay(&disks[0], OLD, None).unwrap().state.store().items().count(), 1);
        if is_finished {
            return assert!(writes > 10);
        }
    }
}

#[test]
fn no_disk_is_written_if_one_has_other_data() {
    let backup = |value: &[u8]| back_up(&[with_key(value).disk(1, &[])], keys(OLD, 1));
    let mut restored = [(id(2), History::new().disk(2, &[]))];
    backup(&[1; 9_999]).restore_over(OLD, &mut restored).unwrap();
    for used in [(id(2), with_key(b"a").disk(2, &[])), restored[0].clone()] {
        let empty = History::new().disk(1, &[]);
        let mut disks = [(id(1), empty.clone()), used];
        assert!(backup(b"b").restore_over(OLD, &mut disks).unwrap_err().is::<NotEmpty>());
        assert!(disks[0].1.written == empty.written);
    }
}
