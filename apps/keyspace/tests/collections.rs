//! Trees against plain vectors, while old versions are kept, memory is lent, and databases are flushed.

use base::LogIndex;
use keyspace::{
    CellId, Collection, ENTRY_CELLS_MAX, Finger, Keyspace, Kind, Part, Properties, write_netstring,
};
use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng};

const CELLS: usize = 3 * ENTRY_CELLS_MAX;
const KINDS: [Kind; 4] = [Kind::List, Kind::Hash, Kind::Set, Kind::SortedSet];

/// Names, values and the numbers of a sorted set, in the order of the collection. That of a set is by name.
type Model = Vec<(Vec<u8>, Vec<u8>, u64)>;

struct Store {
    keyspace: Keyspace,
    random: TestRng,
    index: u64,
    /// One key of each kind, in the database with its position.
    models: [Model; 4],
    pinned: Vec<(CellId, Model)>,
}

fn elements(keyspace: &Keyspace, collection: Collection) -> Vec<(Vec<u8>, Vec<u8>)> {
    let cells = keyspace.cells();
    let mut finger = Finger::default();
    let mut found = Vec::from_iter((0..collection.len(cells)).map(|place| {
        let element = collection.at(cells, place, &mut finger);
        (
            element.name(cells).flatten().copied().collect(),
            element.value(cells).flatten().copied().collect(),
        )
    }));
    if collection.kind() == Kind::Set {
        found.sort();
    }
    found
}

fn check(keyspace: &Keyspace, item: CellId, model: &Model) {
    let cells = keyspace.cells();
    let collection = cells.collection(item).unwrap();
    let expected = Vec::from_iter(model.iter().map(|it| (it.0.clone(), it.1.clone())));
    assert_eq!(elements(keyspace, collection), expected);
    if collection.kind() == Kind::Set {
        return;
    }
    let mut encoded = Vec::new();
    for (name, value) in &expected {
        for part in &[name, value][..1 + usize::from(collection.kind().has_pairs())] {
            write_netstring(part, &mut |piece| encoded.extend_from_slice(piece));
        }
    }
    let third = encoded.len() / 3;
    assert!(cells.value(item).flatten().eq(&encoded));
    assert!(cells.value_part(item, third, third).flatten().eq(&encoded[third..2 * third]));
}

impl Store {
    fn new(seed: u8, is_ordered: bool) -> Store {
        let mut keyspace = Keyspace::new(CELLS).unwrap();
        keyspace.set_room(ENTRY_CELLS_MAX);
        if is_ordered {
            keyspace.order_more(LogIndex(0), LogIndex(0));
        }
        let random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
        Store { keyspace, random, index: 1, models: Default::default(), pinned: Vec::new() }
    }

    fn below(&mut self, end: usize) -> usize {
        self.random.next_u64() as usize % end
    }

    fn add(&mut self, tree: &mut Collection, model: &mut Model) {
        let number = self.below(3_000);
        let name = format!("{number:0width$}", width = number % 7 * 12).into_bytes();
        let value = vec![b'v'; self.below(4) * self.below(40)];
        let old = model.iter().position(|it| it.0 == name);
        match tree.kind() {
            Kind::List => {
                let place = [0, model.len(), self.below(model.len() + 1)][self.below(3)];
                tree.insert(&mut self.keyspace, place, &name);
                model.insert(place, (name, Vec::new(), 0));
            }
            Kind::Hash => {
                assert_eq!(tree.put(&mut self.keyspace, &[&name, &value], None), old.is_none());
                match old {
                    Some(place) => model[place].1 = value,
                    None => model.push((name, value, 0)),
                }
            }
            kind => {
                let is_set = kind == Kind::Set;
                let (value, score) =
                    if is_set { (Vec::new(), 0) } else { (value, self.below(50) as u64) };
                let parts = [&name[..], &value];
                tree.put(&mut self.keyspace, &parts[..2 - usize::from(is_set)], Some(score));
                old.map(|place| model.remove(place));
                let place = model.partition_point(|it| (it.2, &it.0) < (score, &name));
                model.insert(place, (name, value, score));
            }
        }
    }

    /// Returns the place of a cut that has left the index behind.
    fn remove(&mut self, tree: &mut Collection, model: &mut Model) -> Option<usize> {
        let start = self.below(model.len());
        let length = [1, 1, 3, 9, model.len() / 3][self.below(5)].clamp(1, model.len() - start);
        let removed = Vec::from_iter(model.drain(start..start + length));
        match tree.kind() {
            Kind::SortedSet if length > 9 && !model.is_empty() => {
                tree.cut(&mut self.keyspace, start..start + length);
                assert_eq!(tree.find(self.keyspace.cells(), &removed[0].0), None);
                return Some(start);
            }
            Kind::List | Kind::SortedSet => {
                tree.remove_range(&mut self.keyspace, start..start + length)
            }
            _ => assert!(removed.iter().all(|it| tree.remove(&mut self.keyspace, &it.0))),
        }
        None
    }

    fn write(&mut self, database: usize) {
        let kind = KINDS[database];
        let mut model = std::mem::take(&mut self.models[database]);
        let item = self.keyspace.item_in(database as u8, b"k");
        let old = item.and_then(|item| self.keyspace.cells().collection(item));
        let mut tree = self.keyspace.share(old.unwrap_or(Collection::new(kind)));
        for _ in 0..[1, 1, 5, 120][self.below(4)] {
            self.add(&mut tree, &mut model);
        }
        let gap = (self.below(2) == 0).then(|| self.remove(&mut tree, &mut model)).flatten();
        match item {
            _ if !model.is_empty() => {
                let properties = Properties { kind, ..Properties::PLAIN };
                self.keyspace.put_in(database as u8, b"k", &[Part::Tree(tree)], properties);
            }
            Some(item) => self.keyspace.remove(item),
            None => {}
        }
        self.keyspace.give_back(tree);
        if let Some(gap) = gap {
            self.keyspace.reindex(self.keyspace.item_in(database as u8, b"k").unwrap(), gap);
        }
        self.models[database] = model;
    }

    fn settle(&mut self) {
        while self.keyspace.can_reclaim() || self.keyspace.has_loan_to_settle() {
            self.keyspace.reclaim(64);
            self.keyspace.settle_loan();
        }
    }

    fn step(&mut self) {
        while !self.keyspace.has_room_for_entry() {
            self.keyspace.reclaim(1);
            self.keyspace.settle_loan();
        }
        self.index += 1;
        self.keyspace.begin_entry(LogIndex(self.index));
        let database = self.below(4);
        let item = self.keyspace.item_in(database as u8, b"k");
        match (self.below(120), item) {
            (0, _) => {
                self.keyspace.flush(database as u8..database as u8 + 1);
                self.models[database].clear();
            }
            (1..8, Some(item)) if self.pinned.len() < 3 => {
                self.keyspace.pin(item);
                self.pinned.push((item, self.models[database].clone()));
            }
            (8..14, _) => self.unpin(),
            (14..30, _) => self.keyspace.reclaim(1),
            _ => self.write(database),
        }
        if self.keyspace.has_order() {
            self.keyspace.seal(ENTRY_CELLS_MAX);
        }
        self.keyspace.settle_loan();
    }

    fn unpin(&mut self) {
        if let Some((item, model)) = self.pinned.pop() {
            check(&self.keyspace, item, &model);
            self.keyspace.unpin(item);
        }
    }

    fn check(&self) {
        self.keyspace.check_invariants();
        for (database, model) in (0..).zip(&self.models) {
            match self.keyspace.item_in(database, b"k") {
                Some(item) => check(&self.keyspace, item, model),
                None => assert!(model.is_empty()),
            }
        }
    }

    /// Makes the next cells come from the last banks, which are the first to be lent.
    fn scatter(&mut self) {
        let filler = vec![0; 56 * 1_000];
        let keys = Vec::from_iter((0..(CELLS / 1_000 - 2) as u8).map(|number| [number]));
        keys.iter().for_each(|key| {
            self.keyspace.put_in(9, key, &[Part::Bytes(&filler)], Properties::PLAIN)
        });
        keys.iter().for_each(|key| self.keyspace.remove(self.keyspace.item_in(9, key).unwrap()));
    }
}

#[test]
fn trees_behave_like_vectors_and_lose_no_cell() {
    for seed in 0..6 {
        let mut store = Store::new(seed, seed % 2 == 1);
        for step in 0..400 {
            store.step();
            if step % 80 == 0 {
                store.check();
            }
        }
        (0..3).for_each(|_| store.unpin());
        store.settle();
        store.check();
        store.keyspace.begin_entry(LogIndex(store.index + 1));
        store.keyspace.flush(0..16);
        store.settle();
        assert_eq!((store.keyspace.data_cells(), store.keyspace.cells().used()), (0, 0), "{seed}");
    }
}

#[test]
fn trees_move_out_of_lent_memory_while_they_change() {
    for seed in 0..4 {
        let mut store = Store::new(seed, seed % 2 == 1);
        store.scatter();
        (0..120).for_each(|_| store.step());
        store.keyspace.lend(CELLS / 4);
        (0..60).for_each(|_| store.step());
        (0..3).for_each(|_| store.unpin());
        store.settle();
        assert!(!store.keyspace.cells().owes(), "{seed}");
        store.check();
    }
}
