//! Restoring over disks that have data.

use std::cell::Cell;

use base::codec::Codec;
use node::admission::PeerProgress;
use security::{Action, Change};

use super::overwriting::Failing;
use super::*;
use crate::{Beginning, INDEX_GAP, InPlace, Occasion};

/// A log of a current cluster, with one key.
fn with_key(value: &[u8]) -> History {
    of_version(crate::in_place::GENERATIONS_VERSION, value)
}

fn of_version(version: u32, value: &[u8]) -> History {
    let mut history = History::after(0);
    let settings = Settings { version, store_bytes: 16 << 20 }.encode();
    history.push([&NamedCommand::header(StateMachineId(2))[..], &settings].concat().into());
    history.write(&[b"SET", b"key", value]);
    history
}

fn change(history: &mut History, action: Action) {
    history
        .command(security_service::MACHINE.0, &Change { actor: "admin".into(), action }.to_bytes());
}

fn restore(file: &[u8], disks: &mut [Sparse], writes: usize) -> anyhow::Result<LogIndex> {
    restore_after(Beginning::default(), file, disks, writes).map(|it| LogIndex(it.index))
}

fn restore_after(
    after: Beginning,
    file: &[u8],
    disks: &mut [Sparse],
    writes: usize,
) -> anyhow::Result<Beginning> {
    let left = Cell::new(writes);
    let mut failing = (1..).zip(disks).map(|(node, it)| (id(node), Failing(it, &left))).collect();
    let occasion = &Occasion { actor: "admin".into(), text: "restore".into(), unix_ms: 5 };
    let mut backup = open(file)?;
    let place = InPlace { cluster: OLD, occasion, index_gap: INDEX_GAP, after };
    let plan = backup.plan_in_place(place, &mut failing)?;
    let beginning = plan.beginning;
    backup.write_in_place(plan, &mut failing).map(|()| beginning)
}

#[test]
fn a_damaged_entry_on_one_disk_brings_no_user_back() {
    let mut history = with_key(b"a");
    change(&mut history, Action::SetUser { name: "thief".into(), rules: Vec::new() });
    let file = write(collect(&[history.disk(1, &[])], keys(OLD, 1)));
    history.write(&[b"SET", b"key", b"#2nd#"]);
    change(&mut history, Action::DeleteUsers(vec!["thief".into()]));
    for damaged in 0..3 {
        let mut disks = [1, 2, 3].map(|node| history.disk(node, &[]));
        corrupt(&mut disks[damaged], b"#2nd#");
        restore(&file, &mut disks, usize::MAX).unwrap();
        let state = replay(&disks[0], OLD, None).unwrap().state;
        assert!(state.security().policy.named("thief").is_none(), "{damaged}");
    }
}

#[test]
fn disks_from_before_an_earlier_restore_begin_later_than_that_did() {
    let disks = [with_key(b"a").disk(1, &[])];
    let file = write(collect(&disks, keys(OLD, 1)));
    let first = restore_after(Beginning::default(), &file, &mut disks.clone(), usize::MAX).unwrap();
    let second = restore_after(first, &file, &mut disks.clone(), usize::MAX).unwrap();
    assert!(second.index > first.index + INDEX_GAP && second.start > first.start, "{second:?}");
}

#[test]
fn the_data_comes_back_and_a_deleted_user_does_not_wherever_it_is_interrupted() {
    let mut history = with_key(&[7; 70_000]);
    let images = [vec![1; 20_000]];
    history.upload(&images);
    change(&mut history, Action::SetUser { name: "thief".into(), rules: Vec::new() });
    let file = write(collect(&[history.disk(1, &images)], keys(OLD, 1)));
    let behind = history.disk(3, &[]);
    history.write(&[b"FLUSHALL"]);
    change(&mut history, Action::DeleteUsers(vec!["thief".into()]));
    let blank = Sparse::new(behind.sectors);
    let before = [history.disk(1, &[]), blank, behind];
    for writes in (0..).step_by(3) {
        let mut disks = before.clone();
        let is_finished = restore(&file, &mut disks, writes).is_ok();
        let index =
            restore(&file, &mut disks, usize::MAX).unwrap_or_else(|it| panic!("{writes}: {it:#}"));
        assert!(index.0 > history.last().0 + INDEX_GAP);
        for (node, disk) in (1..).zip(&disks) {
            let disk = NodeDisk::open(disk, OLD, id(node)).unwrap();
            let Replayed { state, end, .. } = disk.replay(None, MEMORY_BYTES).unwrap();
            assert_eq!((end.index, state.store().items().count()), (index, 1), "{writes}");
            let trail =
                Vec::from_iter(state.security().trail.records.iter().map(|it| it.text.as_str()));
            assert_eq!(trail, ["set user thief:", "delete user thief", "restore"], "{writes}");
            assert!(state.security().policy.named("thief").is_none());
            let found = disk.recovered().unwrap();
            let records = PeerProgress::decode(&found.notes).unwrap().records;
            assert!(records.len() == 2 && found.epoch > 1_000_000, "{writes}: {records:?}");
            assert!(records.values().all(|it| u64::from(it.life.epoch) + 1 == found.epoch));
        }
        if is_finished {
            return assert!(writes > 10);
        }
    }
}

#[test]
fn later_images_make_room_for_those_of_the_backup() {
    let [old, new] = [1, 2].map(|byte| [vec![byte; 5 << 20]]);
    let mut history = with_key(b"a");
    history.upload(&old);
    let file = write(collect(&[history.disk(1, &old)], keys(OLD, 1)));
    let mut disks = [with_key(b"b").disk(1, &new)];
    restore(&file, &mut disks, usize::MAX).unwrap();
    let mut images = Images::open(&mut disks[0], &shape(1, 64).images()).unwrap();
    assert_eq!(images.read(Digest::of(&old[0])).unwrap().as_ref(), Some(&old[0]));
}

#[test]
fn a_cluster_of_release_0_3_0_must_be_upgraded_first() {
    let file = write(collect(&[History::new().disk(1, &[])], keys(OLD, 1)));
    let mut disks = [of_version(10, b"a").disk(1, &[])];
    assert!(restore(&file, &mut disks, 0).unwrap_err().to_string().contains("upgrade it first"));
}
