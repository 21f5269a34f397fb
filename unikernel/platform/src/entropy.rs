//! Random numbers from the processor. Those of the kernel are not used: without RDSEED it silently falls back
//! to a generator with 31 bits of state.

use core::arch::x86_64::{_rdrand64_step, _rdseed64_step};

/// Both instructions fail while the generator is exhausted.
const ATTEMPTS_MAX: usize = 1_000;

/// 256 random bits.
pub type Seed = [u64; 4];

/// Combines the bits of RDSEED, RDRAND and another source, so that a single good one is enough. `None` if
/// none of them works.
pub fn gather(other: Option<Seed>) -> Option<Seed> {
    let cpuid = raw_cpuid::CpuId::new();
    let has_rdseed = cpuid.get_extended_feature_info().is_some_and(|it| it.has_rdseed());
    let has_rdrand = cpuid.get_feature_info().is_some_and(|it| it.has_rdrand());
    // SAFETY: the processor has the instruction.
    let rdseed = has_rdseed.then(|| draw(|word| unsafe { _rdseed64_step(word) }));
    // SAFETY: as above.
    let rdrand = has_rdrand.then(|| draw(|word| unsafe { _rdrand64_step(word) }));
    let sources = [rdseed.flatten(), rdrand.flatten(), other].into_iter().flatten();
    sources.filter(is_plausible).reduce(|sum, seed| core::array::from_fn(|at| sum[at] ^ seed[at]))
}

fn draw(step: impl Fn(&mut u64) -> i32) -> Option<Seed> {
    let mut seed = Seed::default();
    let is_drawn = |word: &mut u64| (0..ATTEMPTS_MAX).any(|_| step(word) == 1);
    seed.iter_mut().all(is_drawn).then_some(seed)
}

/// Some processors report success, and always return the same number.
fn is_plausible(seed: &Seed) -> bool {
    (1..seed.len()).all(|index| !seed[..index].contains(&seed[index]))
}
