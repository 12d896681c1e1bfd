//! Seeded random number generators for tests. The seed is printed, and `LABKEEPER_SEED` repeats a
//! run. A seed reproduces the faults and their timing, but not how the processes react.

use crate::effort::quick_or_full;
use rand::SeedableRng as _;
use rand::rngs::StdRng;

/// The seed is fixed, so that every run injects the same faults. The soak and chaos targets draw
/// their own.
const DEFAULT_SEED: u64 = 11;

/// Returns the seed in `LABKEEPER_SEED`, or else the default, and a generator for it.
pub fn from_environment() -> (u64, StdRng) {
    let configured = std::env::var("LABKEEPER_SEED")
        .ok()
        .and_then(|text| text.parse().ok());
    let seed = configured.unwrap_or(DEFAULT_SEED);
    println!("LABKEEPER_SEED={seed}");
    (seed, StdRng::seed_from_u64(seed))
}

/// Returns the number of rounds to run: `LABKEEPER_ROUNDS`, or else one of the counts
/// ([`quick_or_full`]).
pub fn rounds(quick: u32, full: u32) -> u32 {
    std::env::var("LABKEEPER_ROUNDS")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(quick_or_full(quick, full))
}
