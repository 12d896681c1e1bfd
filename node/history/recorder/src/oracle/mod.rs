//! Compares the history's answers with a reference, in random weeks of virtual time.
//!
//! The reference is a plain list of samples, and shares no code with the history. `LABKEEPER_SEEDS`
//! selects the seeds, as a list such as 7,100..200.

mod changed_hours;
mod questions;
mod reference;
mod sink;
mod week;

use crate::simulation::seeds;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// Questions take most of the time, and a wrong answer usually lasts for several events. More weeks
/// therefore find more faults than more questions in each.
const QUESTIONS_PER_EVENT: f64 = 0.3;
/// From this seed on, every fourth week also changes expired hours. Lower seeds keep the weeks in
/// which they have found faults. The other weeks avoid inexact hours.
const REPLACING_SEED_MIN: u64 = 100_000;
/// Each of these has found a fault.
const SEEDS: [u64; 23] = [
    9, 119, 163, 287, 556, 2236, 3135, 3177, 10_428, 10_652, 30_017, 40_838, 41_152, 42_038,
    42_043, 43_011, 44_245, 44_400, 44_607, 45_035, 51_001, 51_886, 100_000,
];
/// So have these. They take minutes, so only `make test-all` runs them.
const SLOW_SEEDS: [u64; 22] = [
    100_132, 100_624, 100_684, 101_668, 101_904, 200_297, 200_864, 201_380, 202_508, 204_028,
    205_224, 310_068, 400_232, 501_396, 505_012, 715_264, 715_412, 716_848, 718_236, 718_244,
    900_956, 913_469,
];

#[test]
fn answers_agree_with_the_reference() {
    assert_no_difference(&seeds(SEEDS));
}

#[test]
fn slow_seeds_find_no_difference() {
    assert_no_difference(&SLOW_SEEDS);
}

fn assert_no_difference(seeds: &[u64]) {
    let failures: Vec<String> = seeds.iter().copied().filter_map(first_difference).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// Returns the first wrong answer of a week, with the events before it.
fn first_difference(seed: u64) -> Option<String> {
    // The output of a failed test then also has the seed of a panic.
    println!("drawing seed {seed}");

    let may_replace = seed >= REPLACING_SEED_MIN && seed.is_multiple_of(4);
    let mut week = week::Week::new(StdRng::seed_from_u64(seed), may_replace);
    while week.advance() {
        if !week.random.random_bool(QUESTIONS_PER_EVENT) {
            continue;
        }
        if let Err(difference) = questions::ask(&mut week) {
            let events = week.events.join("\n");
            return Some(format!("seed {seed}: {difference}\n{events}"));
        }
    }
    None
}
