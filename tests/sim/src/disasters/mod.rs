//! An operator's worst day: machines are rebuilt with empty disks, or restored from backups of different
//! times. The operator recovers the cluster in place, and then the original machines turn up again.
//!
//! A run checks that two histories never both accept writes under the cluster's identity. It assumes that a
//! machine which turns up can reach the others, because nothing can stop a majority that hears nobody else.

mod site;

use std::cell::Cell;
use std::io::{self, Cursor};

use backup::{Backup, Collector, Device, INDEX_GAP, InPlace, NodeDisk, Occasion, Origin, Sparse};
use base::{Duration, NodeId, Prng};
use node::admission::AdmissionState;

use site::{CLUSTER, MEMORY_BYTES, Site};

/// The key that is written first. A history without it has begun anew.
const FIRST_KEY: &str = "first";
/// Longer than a start waits for silent members, and than an election takes.
const SETTLES_WITHIN: Duration = Duration::from_secs(4);

/// What has happened in a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// Whether machines were rebuilt. Otherwise all were restored from backups.
    pub is_rebuilt: bool,
    /// The number of nodes that were rejected before the recovery.
    pub rejected: usize,
    /// Whether the first attempt at the recovery was interrupted.
    pub is_interrupted: bool,
}

/// Plays the day of this seed.
///
/// # Panics
/// If two histories accept writes, or the recovered cluster lacks something or does not serve.
pub fn run(seed: u64) -> Outcome {
    let mut prng = Prng::new(seed);
    let nodes = [3, 3, 5][prng.below(3) as usize];
    let mut site = Site::new(nodes, prng.next_u64());
    site.found();
    site.insist(FIRST_KEY);
    let backups = work(&mut site, &mut prng);
    let is_rebuilt = prng.chance(1, 2);
    let originals =
        if is_rebuilt { rebuild(&mut site, &mut prng) } else { site.swap_disks(backups) };
    site.start_all(SETTLES_WITHIN);
    site.run_with_faults(SETTLES_WITHIN);
    for key in site.take_acknowledged() {
        assert!(
            site.has_both(&key.name, FIRST_KEY),
            "a second, empty history has accepted {}",
            key.name
        );
    }
    let rejected = site.admissions().filter(|it| *it == AdmissionState::Denied).count();
    let (keys, is_interrupted) = recover(&mut site, &mut prng);
    site.add_twins(originals);
    site.start_all(Duration::from_millis(500));
    site.run(SETTLES_WITHIN);
    site.insist("last");
    assert!(
        site.take_acknowledged().iter().all(|it| !it.is_by_twin),
        "the old history has accepted a write"
    );
    assert!(site.admissions().all(|it| it == AdmissionState::Granted), "a member was rejected");
    assert!(
        site.twin_admissions().all(|it| it == AdmissionState::Denied),
        "an old machine was not rejected"
    );
    for key in keys {
        assert!(site.has_both(&key, "last"), "the recovery has lost {key}");
    }
    Outcome { is_rebuilt, rejected, is_interrupted }
}

/// Lets clients write while machines fail. Returns a copy of each disk, all from different times.
fn work(site: &mut Site, prng: &mut Prng) -> Vec<(NodeId, Sparse)> {
    let mut ids = site.ids();
    let mut copies = Vec::new();
    while !ids.is_empty() {
        site.run_with_faults(
            prng.duration_between(Duration::from_millis(5), Duration::from_millis(600)),
        );
        let id = ids.swap_remove(prng.below(ids.len() as u64) as usize);
        copies.push((id, site.disk(id).clone()));
    }
    site.run_with_faults(prng.duration_between(Duration::ZERO, Duration::from_millis(600)));
    site.take_acknowledged();
    copies
}

/// Gives a majority of the machines, but not all, empty disks. Returns the disks that they had.
fn rebuild(site: &mut Site, prng: &mut Prng) -> Vec<(NodeId, Sparse)> {
    let mut ids = site.ids();
    let majority = ids.len() / 2 + 1;
    for _ in 0..prng.between(1, (ids.len() - majority) as u64) {
        ids.swap_remove(prng.below(ids.len() as u64) as usize);
    }
    let blank = Sparse::new(site.disk(ids[0]).sectors());
    site.swap_disks(ids.into_iter().map(|id| (id, blank.clone())).collect())
}

/// Does what `recover --in-place` does. Returns the keys of the newest disk, and whether it took two
/// attempts.
fn recover(site: &mut Site, prng: &mut Prng) -> (Vec<String>, bool) {
    let mut disks = site.seize();
    let keys = |backup: &Backup<_>| {
        let items = backup.state().store().items();
        Vec::from_iter(items.map(|(key, _)| String::from_utf8_lossy(&key).into_owned()))
    };
    let expected = keys(&newest(&disks));
    let mut attempt = |writes| {
        let mut backup = newest(&disks);
        let left = Cell::new(writes);
        let mut failing =
            disks.iter_mut().map(|(id, disk)| (*id, Failing { disk, left: &left })).collect();
        let occasion = &Occasion { actor: "admin".into(), text: "recover".into(), unix_ms: 0 };
        let place =
            InPlace { cluster: CLUSTER, occasion, index_gap: INDEX_GAP, after: Default::default() };
        let plan = backup.plan_in_place(place, &mut failing)?;
        backup.write_in_place(plan, &mut failing)
    };
    let is_interrupted = attempt(prng.below(200)).is_err();
    if is_interrupted {
        attempt(u64::MAX).unwrap_or_else(|error| panic!("recovery: {error:#}"));
    }
    site.swap_disks(disks);
    (expected, is_interrupted)
}

/// A backup of the disk that has what the cluster had last.
fn newest(disks: &[(NodeId, Sparse)]) -> Backup<Cursor<Vec<u8>>> {
    let back_up = || {
        let all = disks.iter().filter_map(|(id, disk)| NodeDisk::open(disk, CLUSTER, *id).ok());
        let disk = all
            .max_by_key(|it| it.log_end().ok().map(backup::LogEnd::rank))
            .expect("a disk is left");
        let origin = Origin {
            name: "sim".into(),
            cluster: CLUSTER,
            keys: None,
            created: 0,
            settings: Default::default(),
        };
        let mut file = Cursor::default();
        Collector::new(origin, disk.replay(None, MEMORY_BYTES)?, Cursor::<Vec<u8>>::default())
            .write(&mut file)?;
        Backup::open(Cursor::new(file.into_inner()))
    };
    back_up().unwrap_or_else(|error| panic!("recovery: {error:#}"))
}

/// A disk that is out of reach after so many writes to all disks.
struct Failing<'a> {
    disk: &'a mut Sparse,
    left: &'a Cell<u64>,
}

impl Device for Failing<'_> {
    fn sectors(&self) -> u64 {
        self.disk.sectors()
    }

    fn read(&self, sector: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.disk.read(sector, bytes)
    }

    fn write(&mut self, sector: u64, bytes: &[u8]) -> io::Result<()> {
        self.left.set(self.left.get().checked_sub(1).ok_or(io::ErrorKind::TimedOut)?);
        self.disk.write(sector, bytes)
    }
}
