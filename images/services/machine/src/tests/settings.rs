//! Settings on trial.

use bootdisk::area::{self, Overrides, WORDS_MAX_BYTES};

use super::*;

const AREA: u64 = 5_000;

/// Reads the area, and takes a trial off the disk, as the image does.
pub(super) fn start_with(disk: &mut Disk) -> MachineArea {
    let sectors = AREA..AREA + (area::BYTES / SECTOR_BYTES) as u64;
    let found = Overrides::read(&Vec::from_iter(sectors.flat_map(|it| disk.sector(it).to_vec())));
    let overrides = found.followed_by(&found.confirmed, None);
    for (sector, bytes) in
        (AREA + overrides.sector()..).zip(overrides.encode().chunks(SECTOR_BYTES))
    {
        disk.sector(sector).copy_from_slice(bytes);
    }
    let check =
        |_: &[String], words: &str| if words == "wrong" { Err(words.into()) } else { Ok(()) };
    MachineArea {
        first_sector: AREA,
        overrides,
        trial: found.trial,
        given: Vec::new(),
        check,
        last_log: None,
    }
}

fn restarts_at(world: &mut World, seconds: u64) -> bool {
    let now = Instant::ORIGIN + Duration::from_secs(seconds);
    let effects = Vec::from_iter(core::iter::from_fn(|| world.service.poll_effect(now)));
    effects.iter().any(|it| matches!(it, Effect::Machine(MachineEffect::Restart)))
}

fn on_trial() -> World {
    let mut world = World::boot(Disk::default());
    assert_eq!(world.ask(&Operation::TrySettings, &[b"30", b" a=1\r\nb=2\n"]), 200);
    assert!(!restarts_at(&mut world, 99), "the trial begins with the next start");
    let world = World::boot(world.disk);
    assert_eq!(world.service.area().unwrap().trial.as_ref().unwrap().words, "a=1 b=2");
    world
}

#[test]
fn settings_that_are_not_confirmed_are_gone_after_a_restart() {
    let mut world = on_trial();
    assert_eq!([29, 30].map(|seconds| restarts_at(&mut world, seconds)), [false, true]);
    assert_eq!(world.ask(&Operation::ConfirmSettings, &[]), 409);
    let world = World::boot(world.disk);
    let area = world.service.area().unwrap();
    assert_eq!((&area.trial, &*area.overrides.confirmed), (&None, ""));
}

#[test]
fn settings_that_are_confirmed_last() {
    let mut world = on_trial();
    assert!(!restarts_at(&mut world, 1));
    assert_eq!(world.ask(&Operation::ConfirmSettings, &[]), 200);
    assert!(!restarts_at(&mut world, 99));
    let world = World::boot(world.disk);
    assert_eq!(world.service.area().unwrap().overrides.confirmed, "a=1 b=2");
}

#[test]
fn settings_with_which_the_node_would_not_start_are_not_stored() {
    let mut world = World::boot(Disk::default());
    for words in [b"wrong".to_vec(), vec![b'a'; WORDS_MAX_BYTES + 1], vec![0xff; 60_000]] {
        assert_eq!(world.ask(&Operation::TrySettings, &[b"", &words]), 400);
    }
    assert_eq!(world.service.area().unwrap().overrides.trial, None);
    assert_eq!(world.ask(&Operation::TrySettings, &[b"", &[b'a'; WORDS_MAX_BYTES]]), 200);
}
