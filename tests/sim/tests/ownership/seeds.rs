//! Simulates thousands of seeds without mutations. No invariant may be violated, and the runs must
//! exercise enough behaviour for that to be meaningful.
//!
//! Set `LABKEEPER_SEEDS=0..100000` to choose other seeds.

use crate::effort::quick_or_full;
use labkeeper_sim::RunOptions;
use labkeeper_sim::runner::{self, Summary};
use std::ops::Range;

/// The fewest seeds for which the counts of rare events mean something.
const COVERAGE_SEEDS_MIN: u64 = 1_000;
/// The test stops after this many failures.
const FAILURES_MAX: usize = 3;

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("LABKEEPER_SEEDS") else {
        return 0..quick_or_full(COVERAGE_SEEDS_MIN, 10_000);
    };
    let (from, to) = text.split_once("..").expect("LABKEEPER_SEEDS=FROM..TO");
    from.parse().expect("a seed")..to.parse().expect("a seed")
}

#[test]
fn no_seed_breaks_an_invariant() {
    let seeds = seeds();
    let summary = runner::run(seeds.clone(), RunOptions::default(), FAILURES_MAX);
    println!("{} seeds of {seeds:?}: {:?}", summary.runs, summary.counts);
    let explained: Vec<String> = summary
        .failed
        .iter()
        .map(|(seed, violation)| runner::explain(*seed, RunOptions::default(), violation))
        .collect();
    assert!(explained.is_empty(), "{}", explained.join("\n"));
    if summary.runs >= COVERAGE_SEEDS_MIN {
        assert_eq!(undercovered_events(&summary), [""; 0]);
    }
}

/// Returns the kinds of events that occurred too rarely for the runs to prove anything. Most must
/// occur several times in each run. A fence refuses a write only if a process freezes between the
/// lease check and sending, so one refused write in a hundred runs is enough.
fn undercovered_events(summary: &Summary) -> Vec<&'static str> {
    let counts = &summary.counts;
    let runs = summary.runs;
    let coverage_checks = [
        ("entries", counts.entries >= 300 * runs),
        ("takeovers", counts.takeovers >= 5 * runs),
        ("expiries", counts.expiries >= 2 * runs),
        ("writes", counts.writes >= 1_000 * runs),
        ("setpoints", counts.acknowledged >= 30 * runs),
        ("elections", counts.elections >= 2 * runs),
        ("process exits", counts.process_exits >= 2 * runs),
        ("disk rollbacks", counts.disk_rollbacks * 10 >= runs),
        ("freezes", counts.freezes >= runs),
        ("fences", counts.fences >= 2 * runs),
        ("stale reports", counts.stale_reports >= runs),
        ("policy writes", counts.policy_writes >= runs),
        ("half-alive nodes", counts.half_alive >= 2 * runs),
        ("leadership transfers", counts.handovers * 4 >= runs),
        ("refused writes", counts.refused * 100 >= runs),
    ];
    coverage_checks
        .into_iter()
        .filter(|(_, is_covered)| !is_covered)
        .map(|(name, _)| name)
        .collect()
}
