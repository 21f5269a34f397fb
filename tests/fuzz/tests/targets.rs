//! All targets, in plain Rust: on the seeds, on what comes of them by small changes, and on noise. The same
//! inputs every time.

use std::path::Path;

use base::Prng;
use fuzz::{TARGETS, Target};
use libtest_mimic::{Arguments, Trial};

/// As long as inputs of libFuzzer are to begin with.
const NOISE_MAX_BYTES: u64 = 512;

fn seeds(target: &Target) -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds").join(target.name);
    let files = std::fs::read_dir(&folder).into_iter().flatten();
    let mut paths: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    paths.sort();
    paths.into_iter().map(|path| std::fs::read(path).unwrap()).collect()
}

fn noise(prng: &mut Prng) -> Vec<u8> {
    let length = prng.below(NOISE_MAX_BYTES);
    (0..length).map(|_| prng.next_u64() as u8).collect()
}

/// A seed with a few bytes changed, cut, or with a part of another in it.
fn change(seeds: &[Vec<u8>], prng: &mut Prng) -> Vec<u8> {
    let pick = |prng: &mut Prng| &seeds[prng.below(seeds.len() as u64) as usize];
    let mut bytes = pick(prng).clone();
    for _ in 0..=prng.below(4) {
        let offset = prng.below(bytes.len() as u64 + 1) as usize;
        match prng.below(4) {
            0 => bytes.truncate(offset),
            1 => bytes.insert(offset, prng.next_u64() as u8),
            2 => {
                let other = pick(prng);
                let from = prng.below(other.len() as u64 + 1) as usize;
                bytes.splice(offset..offset, other[from..].iter().copied());
            }
            _ => {
                if let Some(byte) = bytes.get_mut(offset) {
                    *byte ^= 1 << prng.below(8);
                }
            }
        }
    }
    bytes
}

fn run(target: &Target) {
    let seeds = seeds(target);
    for seed in &seeds {
        (target.run)(seed);
    }
    let mut prng = Prng::new(1);
    for round in 0..target.rounds {
        let is_noise = seeds.is_empty() || round % 4 == 0;
        let bytes = if is_noise { noise(&mut prng) } else { change(&seeds, &mut prng) };
        (target.run)(&bytes);
    }
}

fn check_names() {
    let mut names: Vec<_> = TARGETS.iter().map(|target| target.name).collect();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), TARGETS.len());
}

fn trial(name: &str, test: impl FnOnce() + Send + 'static) -> Trial {
    Trial::test(name, || {
        test();
        Ok(())
    })
}

fn main() {
    let mut trials = vec![trial("every_target_has_a_name_of_its_own", check_names)];
    trials.extend(TARGETS.iter().map(|target| trial(target.name, || run(target))));
    libtest_mimic::run(&Arguments::from_args(), trials).exit();
}
