//! Three nodes on simulated disks and a simulated network, in virtual time, by seed. The log store, the writer's rounds, the
//! snapshots, the state machine, the codec and the configuration are the real ones; only disk, network and clock are not.
//!
//! `make sim SEEDS=1..5000` plays thousands of seeds. A seed that fails prints the command that plays it again.

#![expect(clippy::panic, clippy::print_stdout, reason = "tests state their expectations by panicking, and say which seed failed")]

mod disk;
mod lives;
mod network;
mod oracle;
mod site;
mod strokes;
mod tokens;
mod world;

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use world::{Outcome, Planted, play};

/// Seeds that `make test` plays.
const SEEDS: Range<u64> = 0..20;

/// The seeds in `LABKEEPER_SIM_SEEDS=FROM..TO`.
fn asked_for() -> Option<Range<u64>> {
    let text = std::env::var("LABKEEPER_SIM_SEEDS").ok()?;
    let (from, to) = text.split_once("..").expect("LABKEEPER_SIM_SEEDS=FROM..TO");
    Some(from.parse().expect("a seed")..to.parse().expect("a seed"))
}

/// The fault in `LABKEEPER_SIM_PLANTED=leader-restore`, `acknowledge-before-sync` or `trust-disks`, to find seeds that notice it.
fn planted() -> Planted {
    match std::env::var("LABKEEPER_SIM_PLANTED").as_deref() {
        Ok("leader-restore") => Planted { leader_restore: true, ..Planted::default() },
        Ok("acknowledge-before-sync") => Planted { acknowledge_before_sync: true, ..Planted::default() },
        Ok("trust-disks") => Planted { trust_disks: true, ..Planted::default() },
        Ok(other) => panic!("LABKEEPER_SIM_PLANTED is {other:?}"),
        Err(_) => Planted::default(),
    }
}

fn show(seed: u64, outcome: &Outcome) -> String {
    format!(
        "seed {seed}: {}\nplay it again: LABKEEPER_SIM_SEEDS={seed}..{} cargo test -p labkeeper-raft --test sim -- --nocapture\n",
        outcome.violations.join("; "),
        seed + 1
    )
}

/// Plays seeds on all cores. Gives what failed.
fn play_all(seeds: &[u64]) -> Vec<String> {
    let next = AtomicU64::new(0);
    let failed = Mutex::new(vec![]);
    let (acknowledged, old_disks) = (AtomicU64::new(0), AtomicU64::new(0));
    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(seeds.len().max(1));
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(seed) = seeds.get(usize::try_from(next.fetch_add(1, Ordering::Relaxed)).expect("few seeds")) {
                    let outcome = play(*seed, planted());
                    acknowledged.fetch_add(outcome.acknowledged as u64, Ordering::Relaxed);
                    old_disks.fetch_add(outcome.old_disks as u64, Ordering::Relaxed);
                    if !outcome.violations.is_empty() {
                        let report = show(*seed, &outcome);
                        println!("{report}{}", outcome.history);
                        failed.lock().expect("no panic").push(report);
                    }
                }
            });
        }
    });
    let (acknowledged, old_disks) = (acknowledged.into_inner(), old_disks.into_inner());
    println!("{} seeds, {acknowledged} acknowledged commands, {old_disks} disks found to be older copies", seeds.len());
    failed.into_inner().expect("no panic")
}

#[test]
fn promises_are_kept_whatever_happens() {
    let seeds: Vec<u64> = asked_for().unwrap_or(SEEDS).collect();
    let failed = play_all(&seeds);
    assert!(failed.is_empty(), "{} of {} seeds failed:\n{}", failed.len(), seeds.len(), failed.concat());
}

/// Every even seed is held to it; these show that the question comes up.
#[test]
fn nothing_is_accepted_after_its_revocation() {
    for seed in [20, 22] {
        let outcome = play(seed, Planted::default());
        assert!(outcome.violations.is_empty(), "{}", show(seed, &outcome));
        assert!(outcome.acknowledged > 50 && outcome.too_late > 10, "seed {seed}: {} and {}", outcome.acknowledged, outcome.too_late);
    }
}

#[test]
fn the_same_seed_is_the_same_history() {
    for seed in [4, 17] {
        let (one, other) = (play(seed, Planted::default()), play(seed, Planted::default()));
        assert!(one.acknowledged > 100, "seed {seed} acknowledged only {}", one.acknowledged);
        assert_eq!(one.history, other.history, "seed {seed}");
    }
}

/// Plays seeds with a planted fault until one loses what this fault is known to cost. Which seed that is changes with every change to
/// the timing of the code under test, so `from` only saves time; about one seed in ten notices, so a hundred that do not are an
/// oracle that is blind.
fn noticed(from: u64, planted: Planted, costs: &[&str]) {
    let cost = |violations: Vec<String>| violations.into_iter().find(|what| costs.iter().any(|cost| what.contains(cost)));
    let found = (from..from + 100).find_map(|seed| Some((seed, cost(play(seed, planted).violations)?)));
    let (seed, violation) = found.expect("an oracle that notices");
    println!("seed {seed} notices: {violation}");
}

#[test]
fn a_disk_that_says_done_before_it_is_gets_noticed() {
    noticed(21, Planted { acknowledge_before_sync: true, ..Planted::default() }, &["lost"]);
}

#[test]
fn a_disk_that_is_an_older_copy_costs_what_was_acknowledged_if_nobody_looks() {
    noticed(9, Planted { trust_disks: true, ..Planted::default() }, &["lost", "was told"]);
}

#[test]
fn a_leader_that_goes_on_after_a_restart_without_an_election_gets_noticed() {
    noticed(11, Planted { leader_restore: true, ..Planted::default() }, &["differs", "lost"]);
}
