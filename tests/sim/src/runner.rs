//! Simulates many seeds on all processors, and explains how to reproduce each failure.

use crate::env::Counts;
use crate::{RunOptions, Violation, simulate};
use std::fmt::Write as _;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// The number of trace lines shown for a failed seed.
const TRACE_TAIL_LINES: usize = 60;

/// The combined result of many seeds.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// The number of seeds that were simulated.
    pub runs: u64,
    /// The sum of their event counts.
    pub counts: Counts,
    /// The failures, sorted by seed.
    pub failed: Vec<(u64, Violation)>,
}

/// Simulates all `seeds`. Stops early after `failures_max` failures.
pub fn run(seeds: Range<u64>, options: RunOptions, failures_max: usize) -> Summary {
    let next = AtomicU64::new(seeds.start);
    let summary = Mutex::new(Summary::default());
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while is_below_failure_limit(&summary, failures_max) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        break;
                    }
                    let (violation, counts) = simulate_catching_panic(seed, options);
                    if let Ok(mut summary) = summary.lock() {
                        summary.runs += 1;
                        summary.counts.add(&counts);
                        summary
                            .failed
                            .extend(violation.map(|violation| (seed, violation)));
                    }
                }
            });
        }
    });
    let mut summary = summary.into_inner().unwrap_or_default();
    summary.failed.sort_by_key(|(seed, _)| *seed);
    summary
}

fn is_below_failure_limit(summary: &Mutex<Summary>, failures_max: usize) -> bool {
    summary
        .lock()
        .is_ok_and(|summary| summary.failed.len() < failures_max)
}

/// Simulates a seed and reports a panic as a violation. The state machine checks its own invariants
/// with debug assertions.
fn simulate_catching_panic(seed: u64, options: RunOptions) -> (Option<Violation>, Counts) {
    match catch_unwind(AssertUnwindSafe(|| simulate(seed, options))) {
        Ok(outcome) => (outcome.violation, outcome.counts),
        Err(panic) => {
            let text = panic
                .downcast_ref::<String>()
                .cloned()
                .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            let detail = text.unwrap_or_else(|| "no panic message".into());
            (
                Some(Violation {
                    invariant: "panic",
                    detail,
                    at: crate::clock::SimTime::default(),
                }),
                Counts::default(),
            )
        }
    }
}

/// Describes a failed seed: the violation, the command that reproduces it, and the end of its
/// trace.
pub fn explain(seed: u64, options: RunOptions, violation: &Violation) -> String {
    let mutation_arg = options
        .mutation
        .map_or(String::new(), |mutation| format!(" {mutation:?}"));
    let scenario_arg = options
        .scenario
        .map_or(String::new(), |scenario| format!(" {scenario:?}"));
    let fast_arg = if options.is_fast { " Fast" } else { "" };
    let command =
        format!("cargo run -p labkeeper-sim -- {seed}{mutation_arg}{scenario_arg}{fast_arg}");
    let mut text = format!("seed {seed}: {violation}\nto reproduce: {command}\n");
    let traced = || {
        simulate(
            seed,
            RunOptions {
                is_traced: true,
                ..options
            },
        )
    };
    let trace = catch_unwind(AssertUnwindSafe(traced))
        .map(|outcome| outcome.trace)
        .unwrap_or_default();
    for line in trace
        .iter()
        .skip(trace.len().saturating_sub(TRACE_TAIL_LINES))
    {
        // Writing into a String cannot fail.
        let _ = writeln!(text, "  {line}");
    }
    text
}
