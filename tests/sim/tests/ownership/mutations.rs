//! Disables one rule at a time, and expects an invariant to detect it. An invariant that cannot be
//! violated proves nothing (I10).
//!
//! With `LABKEEPER_ALL_FAILURES=1`, the tests count how many seeds detect each mutation.

use labkeeper_sim::mutation::Mutation;
use labkeeper_sim::scenario::Scenario;
use labkeeper_sim::{RunOptions, runner};
use std::collections::BTreeMap;

/// The invariants that check the lease rules directly, at the holder and at the leader.
const LEASE_INVARIANTS: &[&str] = &[
    "i3_lease_before_expiry",
    "i5_without_quorum",
    "i6_after_freeze",
];
/// The invariants that check only the consequences: two nodes control a segment, or a device is
/// written under an older epoch.
const EFFECT_INVARIANTS: &[&str] = &["i1_fencing", "i2_one_owner", "i9_epochs_sorted"];

/// Simulates up to `seeds_max` seeds with `mutation`, and asserts that one of `invariants` detects
/// it.
fn assert_detected(mutation: Mutation, seeds_max: u64, invariants: &'static [&'static str]) {
    assert_detected_in(None, mutation, seeds_max, invariants);
}

/// Like [`assert_detected`], but with the single fault of `scenario` if there is one.
fn assert_detected_in(
    scenario: Option<Scenario>,
    mutation: Mutation,
    seeds_max: u64,
    invariants: &'static [&'static str],
) {
    let failures_max = if std::env::var_os("LABKEEPER_ALL_FAILURES").is_some() {
        usize::MAX
    } else {
        1
    };
    let options = RunOptions {
        mutation: Some(mutation),
        scenario,
        invariants,
        ..RunOptions::default()
    };
    let summary = runner::run(0..seeds_max, options, failures_max);
    let mut found: BTreeMap<&str, u32> = BTreeMap::new();
    summary
        .failed
        .iter()
        .for_each(|(_, violation)| *found.entry(violation.invariant).or_default() += 1);
    println!(
        "{mutation:?}: {} of {} seeds, by {found:?}",
        summary.failed.len(),
        summary.runs
    );
    summary
        .failed
        .iter()
        .take(1)
        .for_each(|(seed, violation)| println!("  seed {seed}: {violation}"));
    assert!(
        !summary.failed.is_empty(),
        "none of {invariants:?} detected {mutation:?} in {} seeds",
        summary.runs
    );
}

/// Asserts that disabling a lease rule is detected both directly and by its consequences.
fn assert_lease_mutation_detected(mutation: Mutation) {
    assert_detected(mutation, 400, LEASE_INVARIANTS);
    assert_detected(mutation, 4_000, EFFECT_INVARIANTS);
}

#[test]
fn detects_lease_measured_from_the_response() {
    assert_lease_mutation_detected(Mutation::CountFromAck);
}

#[test]
fn detects_expiry_without_compare_and_set() {
    assert_lease_mutation_detected(Mutation::NoCompareAndSet);
}

#[test]
fn detects_leader_that_keeps_old_timers() {
    assert_lease_mutation_detected(Mutation::KeepTimers);
}

#[test]
fn detects_new_leader_that_restarts_its_timers() {
    assert_detected_in(
        Some(Scenario::NodeDies),
        Mutation::RestartTimers,
        400,
        &["expiry_in_time"],
    );
}

#[test]
fn detects_new_leader_without_a_grace_period() {
    assert_detected_in(
        Some(Scenario::LongElection),
        Mutation::NoGracePeriod,
        400,
        &["healthy_keep_sessions"],
    );
    assert_detected_in(
        Some(Scenario::SlowTransfer),
        Mutation::NoGracePeriod,
        400,
        &["healthy_keep_sessions"],
    );
}

#[test]
fn detects_expiry_forwarded_to_the_next_leader() {
    assert_detected_in(
        Some(Scenario::SlowTransfer),
        Mutation::ForwardExpiry,
        400,
        &["healthy_keep_sessions"],
    );
}

#[test]
fn detects_leader_that_skips_the_guard_interval() {
    assert_lease_mutation_detected(Mutation::NoGuard);
}

#[test]
fn detects_leader_that_ignores_clock_drift() {
    assert_lease_mutation_detected(Mutation::NoDriftFactor);
}

#[test]
fn detects_holder_that_does_not_fence_itself() {
    assert_lease_mutation_detected(Mutation::NoSelfFence);
}

#[test]
fn detects_report_accepted_under_a_stale_epoch() {
    assert_detected(Mutation::AcceptStaleEpoch, 400, &["reports_in_epoch"]);
}

#[test]
fn detects_retried_command_accepted_twice() {
    assert_detected(Mutation::NoDedup, 400, &["accepted_once"]);
}

#[test]
fn detects_control_resumed_after_a_release() {
    assert_detected(Mutation::TakeReleaseBack, 2_000, EFFECT_INVARIANTS);
}

#[test]
fn detects_release_with_writes_in_flight() {
    assert_detected(Mutation::ReleaseInFlight, 2_000, EFFECT_INVARIANTS);
}

#[test]
fn detects_write_before_first_reading() {
    assert_detected(Mutation::WriteUnread, 400, &["read_first"]);
}

#[test]
fn detects_non_owner_connecting_to_single_connection_device() {
    assert_detected(Mutation::ReadEverything, 400, &["owner_stays_connected"]);
}

#[test]
fn detects_session_of_a_node_that_does_not_follow_the_log() {
    assert_detected(Mutation::IgnoreLogProgress, 400, &["liveness"]);
}

#[test]
fn detects_half_alive_leader_that_keeps_leading() {
    assert_detected(Mutation::NoHandover, 400, &["liveness"]);
}

#[test]
fn detects_uncontrolled_segment_without_an_alarm() {
    assert_detected(Mutation::NoHealthAlarms, 400, &["liveness"]);
}

#[test]
fn detects_field_paths_that_are_not_checked() {
    assert_detected_in(
        Some(Scenario::OwnerPathLost),
        Mutation::NoPathChecks,
        30,
        &["field_paths"],
    );
    assert_detected_in(
        Some(Scenario::StandbyPathsLost),
        Mutation::NoPathChecks,
        30,
        &["field_paths"],
    );
}

#[test]
fn detects_node_that_forgets_its_field_failure() {
    assert_detected_in(
        Some(Scenario::DevicesOff),
        Mutation::ForgetFailure,
        30,
        &["field_paths"],
    );
}
