//! Runs the controller of one output in virtual time, with drawn configurations and events.
//!
//! A rule is disabled by withholding the input on which it depends, so the product needs no
//! switches. `LABKEEPER_CONTROLLER_SEED=N` with `--no-capture` prints the steps of one seed.

mod device;
mod judge;
mod plan;
mod world;

use judge::Rule;
use std::ops::Range;

const SEEDS: u64 = 100_000;
/// Each disabled rule must be noticed within this many seeds, so that [`SEEDS`] tests it often.
const SEEDS_TO_NOTICE: u64 = 3_000;

fn failures(seeds: Range<u64>, disabled: Option<Rule>) -> impl Iterator<Item = (u64, Rule)> {
    seeds.filter_map(move |seed| Some((seed, world::run(seed, disabled, false).err()?)))
}

#[test]
fn no_seed_breaks_a_rule() {
    if let Ok(seed) = std::env::var("LABKEEPER_CONTROLLER_SEED") {
        let seed = seed.parse().expect("a number");
        return assert_eq!(world::run(seed, None, true), Ok(()));
    }

    let failed: Vec<_> = failures(0..SEEDS, None).take(10).collect();
    assert_eq!(failed, []);
}

#[test]
fn each_disabled_rule_is_noticed() {
    let is_noticed =
        |rule: Rule| failures(0..SEEDS_TO_NOTICE, Some(rule)).any(|(_, broken)| broken == rule);

    let unnoticed: Vec<_> = Rule::ALL
        .into_iter()
        .filter(|rule| !is_noticed(*rule))
        .collect();
    assert_eq!(unnoticed, []);
}
