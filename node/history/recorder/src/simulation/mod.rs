//! The history simulation: three recorders run through one night on simulated disks and with
//! simulated time. Nodes lose power, freeze, are partitioned or run out of disk space, each for
//! minutes or hours. Meanwhile one node records, users import corrections at arbitrary nodes, and a
//! database consumes the history. At the end, every node must return the values that the device
//! had.
//!
//! `LABKEEPER_SEEDS=1..200` runs other seeds, and `LABKEEPER_RATE=20000` sets the number of samples
//! per second.

mod checker;
mod node;
mod world;

use checker::check_history;
use world::{Scale, World};

/// Each of these seeds exercises a different rule.
const SEEDS: [u64; 6] = [0, 4, 7, 16, 46, 50];

fn number(text: &str) -> u64 {
    text.parse().expect("a number")
}

/// Returns the seeds that `LABKEEPER_SEEDS` selects, or else the usual ones.
pub(crate) fn seeds(usual: impl IntoIterator<Item = u64>) -> Vec<u64> {
    let Ok(text) = std::env::var("LABKEEPER_SEEDS") else {
        return usual.into_iter().collect();
    };

    let range = |item: &str| match item.split_once("..") {
        Some((from, to)) => number(from)..number(to),
        None => number(item)..number(item) + 1,
    };
    text.split(',').flat_map(range).collect()
}

#[test]
fn every_node_returns_the_true_history_after_random_faults() {
    let scale = std::env::var("LABKEEPER_RATE")
        .map_or(Scale::SMALL, |rate| Scale::with_rate(number(&rate)));
    let mut failures = vec![];
    for seed in seeds(SEEDS) {
        let mut world = World::new(seed, scale);
        match world.run().and_then(|()| check_history(&world)) {
            Ok(samples) => println!(
                "seed {seed}: {samples} samples on every node; faults: {}",
                world.fault_log.join(", ")
            ),
            Err(error) => failures.push(format!(
                "seed {seed}: {error}\n    faults: {}",
                world.fault_log.join(", ")
            )),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
