//! Simulates single faults with the default timing and with the fast preset. A dead node's session
//! must end in time, and healthy nodes must keep theirs. The fast preset must also be safe under
//! random faults.

use labkeeper_sim::config::SimConfig;
use labkeeper_sim::rng::SimRng;
use labkeeper_sim::scenario::Scenario;
use labkeeper_sim::{RunOptions, runner};
use std::time::Duration;

/// The seeds for each scenario and timing. They draw an outage about every 50 ms of the default
/// timing's range.
const SCENARIO_SEEDS: u64 = 100;
/// The seeds for the fast preset under random faults. Each has about twenty faults, and four times
/// the renewals of the default timing.
const RANDOM_SEEDS: u64 = 100;
/// The seeds for each field outage. They include both sizes of a site and both feature levels, with
/// and without device addresses.
const FIELD_SEEDS: u64 = 30;

fn run_without_violation(seeds: u64, options: RunOptions) -> runner::Summary {
    let summary = runner::run(0..seeds, options, 1);
    let explained: Vec<String> = summary
        .failed
        .iter()
        .map(|(seed, violation)| runner::explain(*seed, options, violation))
        .collect();
    assert!(explained.is_empty(), "{}", explained.join("\n"));
    summary
}

fn assert_no_violation(seeds: u64, options: RunOptions) {
    let summary = run_without_violation(seeds, options);
    assert!(
        summary.counts.elections > seeds,
        "no run had a change of leader: {:?}",
        summary.counts
    );
}

fn assert_scenario_passes(scenario: Scenario) {
    for is_fast in [false, true] {
        assert_no_violation(
            SCENARIO_SEEDS,
            RunOptions {
                scenario: Some(scenario),
                is_fast,
                ..RunOptions::default()
            },
        );
    }
}

#[test]
fn session_of_a_dead_leader_ends_as_fast_as_any_other() {
    assert_scenario_passes(Scenario::NodeDies);
}

#[test]
fn healthy_nodes_keep_their_sessions_through_a_long_election() {
    assert_scenario_passes(Scenario::LongElection);
}

#[test]
fn healthy_nodes_keep_their_sessions_through_a_slow_leadership_transfer() {
    assert_scenario_passes(Scenario::SlowTransfer);
}

#[test]
fn simulation_allows_the_fast_preset_less_than_a_second_for_an_expiry() {
    let config = SimConfig::draw(
        0,
        RunOptions {
            is_fast: true,
            ..RunOptions::default()
        },
        &mut SimRng::new(0),
    );
    assert!(
        config.expiry_max(true) < Duration::from_secs(1),
        "{:?}",
        config.expiry_max(true)
    );
}

#[test]
fn fast_preset_is_safe_under_random_faults() {
    assert_no_violation(
        RANDOM_SEEDS,
        RunOptions {
            is_fast: true,
            ..RunOptions::default()
        },
    );
}

#[test]
fn lost_field_path_moves_the_segment_before_an_interlock_trips() {
    run_without_violation(
        FIELD_SEEDS,
        RunOptions {
            scenario: Some(Scenario::OwnerPathLost),
            ..RunOptions::default()
        },
    );
}

#[test]
fn standbys_without_a_field_path_raise_no_failover() {
    run_without_violation(
        FIELD_SEEDS,
        RunOptions {
            scenario: Some(Scenario::StandbyPathsLost),
            ..RunOptions::default()
        },
    );
}

#[test]
fn drain_to_nodes_without_a_field_path_is_undone() {
    run_without_violation(
        FIELD_SEEDS,
        RunOptions {
            scenario: Some(Scenario::DrainWithoutPath),
            ..RunOptions::default()
        },
    );
}

#[test]
fn field_devices_that_are_switched_off_do_not_keep_their_segment_moving() {
    run_without_violation(
        FIELD_SEEDS,
        RunOptions {
            scenario: Some(Scenario::DevicesOff),
            ..RunOptions::default()
        },
    );
}
