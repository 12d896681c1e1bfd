//! Three recorders through a bad night, on simulated disks and with time passed in: nodes lose their power, freeze, are cut off or have no room,
//! each for minutes or hours, while one of them records, people correct the past at whichever they reach, and a database follows. In the morning
//! all must tell what the device had.
//!
//! `LABKEEPER_SEEDS=1..200` plays other nights, and `LABKEEPER_RATE=20000` plays them with so many samples a second.

mod judge;
mod node;
mod world;

use judge::judge;
use world::{Scale, World};

/// Nights of which each needs another rule.
const SEEDS: [u64; 6] = [0, 4, 7, 16, 46, 50];

#[test]
fn after_a_bad_night_every_node_tells_what_the_device_had() {
    let number = |text: &str| text.parse::<u64>().expect("a number");
    let range = |text: String| text.split_once("..").map(|(from, to)| number(from)..number(to)).expect("FROM..TO");
    let scale = std::env::var("LABKEEPER_RATE").map_or(Scale::SMALL, |rate| Scale::of_rate(number(&rate)));
    let mut wrong = vec![];
    for seed in std::env::var("LABKEEPER_SEEDS").map_or(SEEDS.to_vec(), |text| range(text).collect()) {
        let mut world = World::new(seed, scale);
        match world.play().and_then(|()| judge(&world)) {
            Ok(samples) => println!("seed {seed}: {samples} samples at every node, after {}", world.harms.join(", ")),
            Err(why) => wrong.push(format!("seed {seed}: {why}\n    after {}", world.harms.join(", "))),
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
