//! Random entries against a model that keeps every revision. A second keyspace of another size gets the same
//! entries, while it is saved, restored and lends its memory.

use std::collections::BTreeMap;

use base::codec::{Reader, Writer};
use base::{LogIndex, Prng};
use keyspace::{
    CellId, ENTRY_CELLS_MAX, Keys, Keyspace, Kind, Lineage, Metadata, NEVER, NewItem, Part,
    Properties, tag_of,
};

const CAPACITY: usize = 2_000;

type State = BTreeMap<Vec<u8>, (Vec<u8>, u64, Metadata)>;

fn copy<'a>(pieces: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    pieces.flatten().copied().collect()
}

fn describe(keyspace: &Keyspace, item: CellId) -> (Vec<u8>, (Vec<u8>, u64, Metadata)) {
    let cells = keyspace.cells();
    let metadata = cells.metadata(item).unwrap();
    (copy(cells.key(item)), (copy(cells.value(item)), cells.modified(item).0, metadata))
}

/// Some span several cells, and some equal the ID of a lease.
fn key(random: &mut Prng) -> Vec<u8> {
    let number = random.below(40);
    match number % 3 {
        0 => (number / 3).to_be_bytes().to_vec(),
        _ => [vec![b'k'; number as usize / 8 * 19], vec![number as u8]].concat(),
    }
}

#[derive(Clone)]
enum Write {
    Put(Vec<u8>, Vec<u8>, Properties),
    Delete(Vec<u8>),
    Undone(Vec<Write>),
    Grant(u64),
    Revoke(u64),
    Compact(u64),
    Flush,
}

fn write_of_key(random: &mut Prng) -> Write {
    if random.below(3) == 0 {
        return Write::Delete(key(random));
    }
    let (deadline_ms, lease) =
        [(random.below(9), 0), (NEVER, random.below(4))][random.below(2) as usize];
    let value = vec![random.below(256) as u8; random.below(400) as usize];
    Write::Put(key(random), value, Properties { kind: Kind::Hash, deadline_ms, lease })
}

fn entry(random: &mut Prng, current: u64) -> Vec<Write> {
    match random.below(200) {
        0 => return vec![write_of_key(random), Write::Flush, write_of_key(random)],
        1..4 => return vec![Write::Compact(current.saturating_sub(random.below(9)))],
        _ => {}
    }
    let write = |random: &mut Prng| match random.below(20) {
        0 => Write::Grant(1 + random.below(3)),
        1 => Write::Revoke(1 + random.below(3)),
        2..5 => Write::Undone((0..random.below(40)).map(|_| write_of_key(random)).collect()),
        _ => write_of_key(random),
    };
    (0..[1, 2, 20][random.below(3) as usize]).map(|_| write(random)).collect()
}

fn execute(keyspace: &mut Keyspace, write: &Write) {
    match write {
        Write::Put(key, value, properties) => keyspace.put(key, &[Part::Bytes(value)], *properties),
        Write::Delete(key) => {
            if let Some(item) = keyspace.item_of(key) {
                keyspace.remove(item);
            }
        }
        Write::Undone(writes) => {
            keyspace.begin_undo();
            writes.iter().for_each(|write| execute(keyspace, write));
            keyspace.roll_back();
        }
        Write::Grant(id) => keyspace.put_lease(*id, 5, 7),
        Write::Revoke(id) => {
            keyspace.put_lease(*id, 5, 7);
            let lease = keyspace.lease(*id).unwrap().item;
            let items = Vec::from_iter(keyspace.keys_of_lease(lease).chain([lease]));
            items.into_iter().for_each(|it| keyspace.remove(it));
        }
        Write::Compact(revision) => keyspace.compact(*revision),
        Write::Flush => keyspace.clear(),
    }
}

fn apply(keyspace: &mut Keyspace, index: u64, writes: &[Write]) {
    keyspace.begin_entry(LogIndex(index));
    writes.iter().for_each(|write| execute(keyspace, write));
    keyspace.seal(CAPACITY);
}

fn apply_to_model(state: &mut State, index: u64, write: &Write) {
    match write {
        Write::Put(key, value, Properties { lease, .. }) => {
            let (created, version) = state.get(key).map_or((index, 1), |(_, modified, old)| {
                (old.created, old.version + u64::from(*modified < index))
            });
            state.insert(
                key.clone(),
                (value.clone(), index, Metadata { created, version, lease: *lease }),
            );
        }
        Write::Delete(key) => drop(state.remove(key)),
        Write::Revoke(id) => state.retain(|_, (_, _, metadata)| metadata.lease != *id),
        Write::Flush => state.clear(),
        Write::Undone(_) | Write::Grant(_) | Write::Compact(_) => {}
    }
}

/// `states` has the state after each entry.
fn compare(keyspace: &Keyspace, states: &[State], random: &mut Prng) {
    keyspace.check_invariants();
    let oldest = keyspace.oldest_in_memory();
    assert!(oldest <= keyspace.revisions().dropped && keyspace.history_cells() <= CAPACITY / 4);
    let past = oldest + random.below(states.len() as u64 - oldest);
    let present = states.len() as u64 - 1;
    let start = key(random);
    let end = key(random);
    let is_descending = random.below(2) == 0;
    let keys = [Keys::One(&start), Keys::Range(&start, None), Keys::Range(&start, Some(&end))]
        [random.below(3) as usize];
    for revision in [past, present] {
        let mut expected = Vec::from_iter(states[revision as usize].clone());
        expected.retain(|(key, _)| match keys {
            Keys::One(one) => key == one,
            Keys::Range(start, end) => start <= &key[..] && end.is_none_or(|end| &key[..] < end),
        });
        if is_descending {
            expected.reverse();
        }
        let items = keyspace.scan(keys, revision, is_descending).filter_map(|visit| visit.item);
        assert_eq!(Vec::from_iter(items.map(|item| describe(keyspace, item))), expected);
        assert!(revision < present || keyspace.count_present(keys) == expected.len());
    }
    let mut replayed = states[past as usize].clone();
    for change in keyspace.changes_after(past) {
        let before = replayed.remove_entry(&describe(keyspace, change.item()).0);
        assert_eq!(before, change.old.map(|old| describe(keyspace, old)));
        replayed.extend(change.new.map(|new| describe(keyspace, new)));
    }
    assert_eq!(replayed, states[present as usize]);
}

/// Starts a snapshot, and returns the keyspace that it goes to.
fn begin_copy(from: &mut Keyspace, last: u64) -> Keyspace {
    let mut to = Keyspace::new(ENTRY_CELLS_MAX + 20_000).unwrap();
    let mut order = Vec::new();
    // The cells of the last banks are used first, so that lending has to move items.
    let filler = [(&b"a"[..], 900_000), (b"b", 900_000), (b"c", 300_000)];
    filler.iter().for_each(|(key, bytes)| to.put(key, &[Part::Zeros(*bytes)], Properties::PLAIN));
    filler.iter().for_each(|(key, _)| to.remove(to.item_of(key).unwrap()));
    from.encode_order(&mut Writer::new(&mut order));
    from.begin_walk(LogIndex(last));
    to.restore_order(&mut Reader::new(&order), LogIndex(last)).unwrap();
    to
}

/// Returns whether there was another item.
fn copy_item(from: &mut Keyspace, to: &mut Keyspace) -> bool {
    let Some(item) = from.next_walked() else { return false };
    let (cells, lineage): (_, Option<Lineage>) = (from.cells(), from.lineage(item));
    let key = &copy(cells.key(item));
    let value = copy(cells.value(item));
    let kind = cells.kind(item);
    let deadline_ms = cells.deadline_ms(item);
    let modified = cells.modified(item);
    let new = NewItem {
        tag: tag_of(key),
        database: 0,
        is_tree: false,
        kind,
        key,
        value_bytes: value.len(),
        deadline_ms,
        modified,
    };
    to.begin(new, lineage).unwrap();
    to.append(&value);
    to.complete().unwrap();
    true
}

fn ordered() -> Keyspace {
    let mut keyspace = Keyspace::new(4 * ENTRY_CELLS_MAX).unwrap();
    keyspace.order_more(LogIndex(0), LogIndex(1));
    keyspace
}

#[test]
fn every_revision_is_that_of_the_model_on_all_nodes() {
    let random = &mut Prng::new(1);
    let mut calm = ordered();
    let mut busy = ordered();
    let mut next = None;
    let mut states = vec![State::new(); 2];
    let mut log = vec![Vec::new(); 2];
    let mut copies = 0;
    for index in 2..2_500 {
        let writes = entry(random, calm.revisions().current);
        let mut state = states.last().unwrap().clone();
        writes.iter().for_each(|write| apply_to_model(&mut state, index, write));
        states.push(state);
        for keyspace in [&mut calm, &mut busy] {
            apply(keyspace, index, &writes);
            keyspace.reclaim(random.below(20) as usize);
            compare(keyspace, &states, random);
        }
        log.push(writes);
        assert_eq!(calm.digest(), busy.digest());
        busy.settle_loan();
        match index % 100 {
            0 => {
                assert!(!busy.cells().owes(), "the memory was returned");
                next = Some((index, begin_copy(&mut busy, index)));
            }
            30 => busy.lend(12_000),
            _ => busy.hold(Some(index - index % 10)),
        }
        if let Some((last, mut to)) =
            next.take_if(|(_, to)| !(0..8).all(|_| copy_item(&mut busy, to)))
        {
            to.complete_history().unwrap();
            (last + 1..=index).for_each(|index| apply(&mut to, index, &log[index as usize]));
            busy = to;
            copies += 1;
        }
    }
    assert_eq!(copies, 24);
}

#[test]
fn the_number_of_changes_is_bounded_whatever_the_memory() {
    let mut keyspace = Keyspace::new(400_000).unwrap();
    keyspace.order_more(LogIndex(0), LogIndex(1));
    keyspace.hold(Some(1));
    for index in 2..150_000 {
        keyspace.begin_entry(LogIndex(index));
        keyspace.put(b"a", &[], Properties::PLAIN);
        keyspace.seal(usize::MAX);
        let dropped = index.saturating_sub(keyspace::CHANGES_MAX as u64).max(1);
        assert_eq!(keyspace.revisions().dropped, dropped);
        assert_eq!(keyspace.oldest_in_memory(), dropped.saturating_sub(32_768).max(1));
    }
}

#[test]
fn keys_are_ordered_in_the_same_steps_whatever_the_size_of_the_table() {
    let put = |number: u64| Write::Put(number.to_string().into(), vec![1], Properties::PLAIN);
    let mut nodes = [20_000, 400_000].map(|cells| Keyspace::new(cells).unwrap());
    nodes.iter_mut().for_each(|node| apply(node, 1, &Vec::from_iter((0..3_000).map(put))));
    for step in 1..=6 {
        assert!(!nodes[0].is_ordered());
        for node in &mut nodes {
            apply(node, 2 * step, &Vec::from_iter((0..50).map(|it| put(it * step))));
            node.order_more(LogIndex(0), LogIndex(2 * step + 1));
            node.check_invariants();
        }
        let mut restored = begin_copy(&mut nodes[1], 2 * step + 1);
        while copy_item(&mut nodes[1], &mut restored) {}
        restored.complete_history().unwrap();
        assert_eq!([nodes[1].digest(), restored.digest()], [nodes[0].digest(); 2]);
    }
    assert!(nodes[0].is_ordered());
    assert_eq!(
        (nodes[0].count_present(Keys::Range(b"", None)), nodes[0].data_cells()),
        (3_000, 6_000)
    );
}
