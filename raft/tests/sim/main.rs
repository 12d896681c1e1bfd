//! A seeded, deterministic simulation of three nodes in virtual time. The log store, the writer's
//! batching, the snapshots, the state machine, the codec and the Raft configuration are the real
//! ones. Only the disks, the network and the clock are simulated.
//!
//! `make sim SEEDS=1..5000` runs thousands of seeds. A failing seed prints the command that
//! reproduces it.

#![expect(
    clippy::panic,
    clippy::print_stdout,
    reason = "tests state their expectations by panicking, and say which seed failed"
)]

mod disk;
#[path = "../../../tests/src/effort.rs"]
#[expect(unreachable_pub, reason = "the file is shared with other crates")]
mod effort;
mod elections;
mod faults;
mod network;
mod oracle;
mod ordered_watch;
mod runtime;
mod sessions;
mod site;
mod tokens;
mod voters;
mod world;

use labkeeper_machine::EntryStamp;
use labkeeper_model::Timestamp;
use labkeeper_raft::replica::Replica;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use world::{Outcome, PlantedBugs, run_seed};

/// Returns the seeds given by `LABKEEPER_SIM_SEEDS=FROM..TO`.
fn seeds_from_env() -> Option<Range<u64>> {
    let text = std::env::var("LABKEEPER_SIM_SEEDS").ok()?;
    let (from, to) = text.split_once("..").expect("LABKEEPER_SIM_SEEDS=FROM..TO");
    Some(from.parse().expect("a seed")..to.parse().expect("a seed"))
}

/// Returns the bug given by `LABKEEPER_SIM_PLANTED`: `acknowledge-before-sync` or `trust-disks`.
/// Use it to find seeds that detect the bug.
fn planted_bugs_from_env() -> PlantedBugs {
    match std::env::var("LABKEEPER_SIM_PLANTED").as_deref() {
        Ok("acknowledge-before-sync") => PlantedBugs {
            acknowledge_before_sync: true,
            ..PlantedBugs::default()
        },
        Ok("trust-disks") => PlantedBugs {
            trust_disks: true,
            ..PlantedBugs::default()
        },
        Ok(other) => panic!("LABKEEPER_SIM_PLANTED is {other:?}"),
        Err(_) => PlantedBugs::default(),
    }
}

fn failure_report(seed: u64, outcome: &Outcome) -> String {
    format!(
        "seed {seed}: {}\nto reproduce: LABKEEPER_SIM_SEEDS={seed}..{} cargo test --test sim -- --nocapture\n",
        outcome.violations.join("; "),
        seed + 1
    )
}

/// Runs the seeds on all cores, and returns a report for each that failed.
fn run_seeds(seeds: &[u64]) -> Vec<String> {
    let next = AtomicU64::new(0);
    let failed = Mutex::new(vec![]);
    let acknowledged = AtomicU64::new(0);
    let old_disks = AtomicU64::new(0);
    let threads = std::thread::available_parallelism()
        .map_or(1, usize::from)
        .min(seeds.len().max(1));
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(seed) = seeds
                    .get(usize::try_from(next.fetch_add(1, Ordering::Relaxed)).expect("few seeds"))
                {
                    let outcome = run_seed(*seed, planted_bugs_from_env());
                    acknowledged.fetch_add(outcome.acknowledged as u64, Ordering::Relaxed);
                    old_disks.fetch_add(outcome.old_disks as u64, Ordering::Relaxed);
                    if !outcome.violations.is_empty() {
                        let report = failure_report(*seed, &outcome);
                        println!("{report}{}", outcome.history);
                        failed.lock().expect("no panic").push(report);
                    }
                }
            });
        }
    });
    let acknowledged = acknowledged.into_inner();
    let old_disks = old_disks.into_inner();
    println!(
        "{} seeds, {acknowledged} acknowledged commands, {old_disks} rolled-back disks detected",
        seeds.len()
    );
    failed.into_inner().expect("no panic")
}

#[test]
fn guarantees_hold_under_random_faults() {
    let seeds: Vec<u64> = seeds_from_env()
        .unwrap_or(0..effort::quick_or_full(6, 20))
        .collect();
    let failed = run_seeds(&seeds);
    assert!(
        failed.is_empty(),
        "{} of {} seeds failed:\n{}",
        failed.len(),
        seeds.len(),
        failed.concat()
    );
}

/// Every even seed checks this guarantee. This test shows that the simulated clients really do send
/// revoked tokens.
#[test]
fn no_command_is_accepted_after_its_token_is_revoked() {
    for seed in [20, 22] {
        let outcome = run_seed(seed, PlantedBugs::default());
        assert!(
            outcome.violations.is_empty(),
            "{}",
            failure_report(seed, &outcome)
        );
        assert!(
            outcome.acknowledged > 50 && outcome.refused_as_revoked > 10,
            "seed {seed}: {} and {}",
            outcome.acknowledged,
            outcome.refused_as_revoked
        );
    }
}

#[test]
fn same_seed_gives_the_same_history() {
    for seed in [4, 17] {
        let one = run_seed(seed, PlantedBugs::default());
        let other = run_seed(seed, PlantedBugs::default());
        assert!(
            one.acknowledged > 100,
            "seed {seed} acknowledged only {}",
            one.acknowledged
        );
        assert_eq!(one.history, other.history, "seed {seed}");
    }
}

/// Runs seeds with a planted bug until one reports a violation that contains one of the `symptoms`.
/// The first such seed changes whenever the timing of the code under test changes, so the starting
/// seed `from` only saves time. About one seed in ten detects the bug. If a hundred seeds do not,
/// the oracle cannot detect it.
fn assert_detected(from: u64, planted: PlantedBugs, symptoms: &[&str]) {
    let find_symptom = |violations: Vec<String>| {
        violations
            .into_iter()
            .find(|message| symptoms.iter().any(|symptom| message.contains(symptom)))
    };
    let found = (from..from + 100)
        .find_map(|seed| Some((seed, find_symptom(run_seed(seed, planted).violations)?)));
    let (seed, violation) = found.expect("the oracle detects the planted bug");
    println!("seed {seed} detects: {violation}");
}

#[test]
fn oracle_detects_acknowledgement_before_sync() {
    assert_detected(
        33,
        PlantedBugs {
            acknowledge_before_sync: true,
            ..PlantedBugs::default()
        },
        &["lost"],
    );
}

#[test]
fn oracle_detects_data_loss_without_the_rollback_check() {
    assert_detected(
        10,
        PlantedBugs {
            trust_disks: true,
            ..PlantedBugs::default()
        },
        &["lost", "was acknowledged"],
    );
}

#[test]
fn oracle_detects_different_states_at_one_index() {
    let mut oracle = oracle::Oracle::default();
    let replica = Replica::default();
    oracle.check_replica(1, &replica);
    replica.corrupt(|machine| {
        machine.advance(EntryStamp {
            index: 0,
            time: Timestamp(1),
            term: 0,
        })
    });
    oracle.check_replica(2, &replica);
    assert_eq!(
        oracle.violations,
        ["node 2 differs from another at index 0"]
    );
}
