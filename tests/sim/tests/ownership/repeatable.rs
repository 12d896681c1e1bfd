//! Tests that the simulation is deterministic: the same seed gives the same trace in two processes.

use labkeeper_sim::mutation::Mutation;
use labkeeper_sim::{RunOptions, simulate};
use std::process::Command;

/// Runs a seed in a separate process. Returns its output and whether it succeeded.
fn run_binary(seed: u64, mutation: Option<Mutation>) -> (String, bool) {
    let mut program = Command::new(env!("CARGO_BIN_EXE_labkeeper-sim"));
    program
        .arg(seed.to_string())
        .args(mutation.map(|mutation| format!("{mutation:?}")));
    let output = program.output().expect("the program runs");
    (
        String::from_utf8(output.stdout).expect("the output is UTF-8"),
        output.status.success(),
    )
}

#[test]
fn same_seed_gives_the_same_trace_in_two_processes() {
    for seed in 0..5 {
        let first = run_binary(seed, None);
        let second = run_binary(seed, None);
        assert!(
            first.0.lines().count() > 300,
            "the trace of seed {seed} is too short"
        );
        let first_difference = first.0.lines().zip(second.0.lines()).find(|(a, b)| a != b);
        assert!(
            first == second,
            "seed {seed}: the traces first differ at {first_difference:?}"
        );
    }
}

#[test]
fn different_seeds_give_different_traces() {
    assert_ne!(run_binary(1, None), run_binary(2, None));
}

#[test]
fn tracing_does_not_change_the_result() {
    for seed in 5..10 {
        let [plain, traced] = [false, true].map(|is_traced| {
            simulate(
                seed,
                RunOptions {
                    is_traced,
                    ..RunOptions::default()
                },
            )
        });
        assert_eq!(
            (plain.counts, plain.violation),
            (traced.counts, traced.violation)
        );
        assert!(plain.trace.is_empty() && !traced.trace.is_empty());
    }
}

#[test]
fn violation_ends_the_trace_and_fails_the_program() {
    let (trace, succeeded) = run_binary(0, Some(Mutation::NoSelfFence));
    assert!(!succeeded);
    assert!(
        trace
            .lines()
            .rev()
            .take(2)
            .any(|line| line.contains("broken at")),
        "{:?}",
        trace.lines().last()
    );
}
