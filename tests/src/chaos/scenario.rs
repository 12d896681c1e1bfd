//! Generates random fault scenarios: the kind of fault, its victim, its duration, and whether a
//! second fault overlaps it.

use crate::chaos::nemesis::{Step, Victim};
use crate::harness::node::HOST_SERVICES;
use rand::rngs::StdRng;
use rand::{Rng, RngExt as _};
use std::time::Duration;

/// The duration of a fault. It ranges from less than an election to more than a lease, the guard
/// interval and an election combined. Some faults therefore end unnoticed, some during a takeover,
/// and some long after it.
const FAULT_DURATION_MS: std::ops::Range<u64> = 100..4_000;
/// The duration of a fault that must have a visible effect. It is longer than a takeover.
const DISRUPTIVE_FAULT_DURATION_MS: std::ops::Range<u64> = 3_000..6_000;
/// The number of scenarios in one cycle of [`endurance_scenario`]: one of each of six fixed kinds,
/// and three random ones.
pub const CYCLE_LENGTH: u32 = 9;
/// One in this many chaos scenarios has a second fault that overlaps the first. The quorum may then
/// be lost.
const SECOND_FAULT_ONE_IN: u32 = 3;
/// The response delay of slow devices. Writing and reading back eight tags then takes a device
/// 1.5 s, which is one lease.
const SLOW_DEVICE_DELAY: Duration = Duration::from_millis(90);
/// The bandwidth of a slow link in bytes per second (2 Mbit/s). A large site configuration takes
/// seconds to transfer, and that must not affect anything else.
pub const SLOW_LINK_BYTES_PER_S: u32 = 250_000;
/// The duration of a single long fault: the 10 s in which control must return, plus 5 s to verify
/// that it stays.
pub const LONG: Duration = Duration::from_secs(15);
/// The duration of two simultaneous faults. It exceeds the time allowed for control to return or
/// for an alarm to appear. Including the recovery, it is still less than the 20 s after which the
/// test's clients give up.
const LONG_DOUBLE: Duration = Duration::from_secs(11);
/// Writes per second of a very slow disk. One sync takes several writes, and so about as long as a
/// lease.
pub const VERY_SLOW: u32 = 2;
/// The pause after a hang of the history disks: one round to write the waiting samples, and one to
/// copy them.
const HISTORY_CATCH_UP: Duration = Duration::from_secs(2);
/// The segments of the standard lab.
const SEGMENTS: [&str; 3] = ["cryo", "furnace", "vacuum"];

/// Returns a random chaos scenario: one or two faults, then all repairs, then a wait until the
/// cluster has settled.
pub fn chaos_scenario(rng: &mut StdRng) -> Vec<Step> {
    // In half of the scenarios, commands queue up at slow devices. A failed owner then has pending
    // writes for longer than its lease, and those must not overlap with its successor's writes.
    let mut steps = if rng.random_ratio(1, 2) {
        vec![Step::SlowDevices(SLOW_DEVICE_DELAY), wait_for_backlog()]
    } else {
        Vec::new()
    };
    steps.extend([random_fault(rng), random_wait(rng)]);
    if rng.random_ratio(1, SECOND_FAULT_ONE_IN) {
        steps.extend([random_fault(rng), random_wait(rng)]);
    }
    steps.extend(repair());
    steps
}

/// Returns a scenario in which the services of all hosts hang, first alone and then during a random
/// fault. The history disks are repaired before that fault, because a kill would lose the samples
/// that wait for them.
///
/// Needs [`crate::Setup::with_partial_faults`].
pub fn hung_services_scenario(rng: &mut StdRng) -> Vec<Step> {
    let duration = Duration::from_millis(rng.random_range(DISRUPTIVE_FAULT_DURATION_MS));
    let alone = [
        Step::HangServices(&HOST_SERVICES),
        Step::Wait(duration),
        Step::RepairProcesses,
        Step::Wait(HISTORY_CATCH_UP),
    ];
    let with_fault = [
        Step::HangServices(&["names", "log", "backup"]),
        random_fault(rng),
        random_wait(rng),
    ];
    // A node with an old disk exits at once, and the nemesis needs its log.
    alone
        .into_iter()
        .chain(with_fault)
        .filter(|step| *step != Step::OldDisk)
        .chain(repair())
        .collect()
}

/// Returns a scenario that isolates an owner until it has done read-only polling alongside its
/// successor for a while. The isolation covers the owner's lease of 1.5 s, the 4.3 s that the owner
/// then waits, and 2 s more. Random scenarios rarely last that long.
pub fn read_only_polling_scenario(rng: &mut StdRng) -> Vec<Step> {
    let owner = Victim::Owner(SEGMENTS[rng.random_range(0..SEGMENTS.len())]);
    [Step::Isolate(owner), Step::Wait(Duration::from_secs(8))]
        .into_iter()
        .chain(repair())
        .collect()
}

/// Returns a scenario whose faults last long enough to test liveness ([`crate::chaos::liveness`]).
/// Most of its faults leave a node partly working.
///
/// Needs [`crate::Setup::with_partial_faults`].
pub fn long_faults(rng: &mut StdRng) -> Vec<Step> {
    let first = any_role(rng);
    let second = any_role(rng);
    let mut steps = Vec::new();
    match rng.random_range(0..4) {
        // The victim owns nothing when the fault begins. After the undrain, its segment is due to
        // fail back to it.
        0 => {
            steps.push(Step::Drain(first));
            steps.extend(long_fault(rng, Victim::Same, Duration::from_secs(2)));
            // A link must keep flapping after the node is undrained.
            let rest = match steps[1] {
                Step::Flap {
                    victim, down, up, ..
                } => Step::Flap {
                    victim,
                    down,
                    up,
                    duration: LONG,
                },
                _ => Step::Wait(LONG - Duration::from_secs(2)),
            };
            steps.extend([Step::Undrain(Victim::Same), rest]);
        }
        1 => {
            let delay = Duration::from_millis(rng.random_range(100..2_000));
            steps.extend(long_fault(rng, first, delay));
            steps.extend(long_fault(rng, second, LONG_DOUBLE));
        }
        _ => steps.extend(long_fault(rng, first, LONG)),
    }
    steps.extend(repair());
    steps
}

/// Returns the steps for one fault of the given duration.
fn long_fault(rng: &mut StdRng, victim: Victim, duration: Duration) -> Vec<Step> {
    let fault = match rng.random_range(0..11) {
        0 => Step::BlockInbound(victim),
        1 => Step::BlockOutbound(victim),
        2 => Step::BlockPair(victim, rng.random_range(1..3)),
        3 => {
            // From shorter than an election timeout to longer than a lease.
            let [down, up] =
                [200..3_000, 200..2_000].map(|ms| Duration::from_millis(rng.random_range(ms)));
            return vec![Step::Flap {
                victim,
                down,
                up,
                duration,
            }];
        }
        4 => Step::HangDisk(victim),
        5 => Step::SlowDisk(victim, VERY_SLOW),
        6 => Step::PauseApply(victim),
        7 => Step::ExhaustFiles(victim),
        _ => random_fault_for(rng, victim),
    };
    vec![fault, Step::Wait(duration)]
}

fn any_role(rng: &mut StdRng) -> Victim {
    if rng.random_ratio(1, 4) {
        Victim::Follower
    } else {
        random_victim(rng)
    }
}

/// Returns scenario `number` of the endurance run, and the name of its kind. The kinds rotate, so
/// the first [`CYCLE_LENGTH`] scenarios include all of them.
pub fn endurance_scenario(number: u32, rng: &mut StdRng) -> (&'static str, Vec<Step>) {
    let victim = random_victim(rng);
    let wait = Step::Wait(Duration::from_millis(
        rng.random_range(DISRUPTIVE_FAULT_DURATION_MS),
    ));
    let (kind, mut steps) = match number % CYCLE_LENGTH {
        0 => ("kill", vec![Step::Kill(victim), wait]),
        1 => ("freeze", vec![Step::Freeze(victim), wait]),
        2 => ("partition", vec![Step::Split(victim), wait]),
        // Selects a segment's home node by index, because its data must be moved to a small disk
        // before the scenario starts.
        3 => (
            "full disk",
            vec![
                Step::ExhaustDisk(Victim::Node(rng.random_range(0..SEGMENTS.len()))),
                wait,
            ],
        ),
        4 => ("rolling restart", vec![Step::RollingRestart]),
        5 => (
            "leave and join",
            vec![Step::Leave(victim), wait, Step::Join],
        ),
        _ => return ("chaos", chaos_scenario(rng)),
    };
    steps.insert(0, wait_for_backlog());
    steps.extend(repair());
    (kind, steps)
}

/// Returns the steps that repair every fault and then wait until the cluster is healthy.
pub fn repair() -> [Step; 8] {
    [
        Step::Heal,
        Step::Unfreeze,
        Step::RepairDisks,
        Step::RepairProcesses,
        Step::RepairDevices,
        Step::Restart,
        Step::ReplaceOldDisks,
        Step::Settle,
    ]
}

/// Waits until the command queue has reached its steady length: one command for each tag under
/// load.
const fn wait_for_backlog() -> Step {
    Step::Wait(Duration::from_secs(1))
}

fn random_wait(rng: &mut StdRng) -> Step {
    Step::Wait(Duration::from_millis(rng.random_range(FAULT_DURATION_MS)))
}

fn random_fault(rng: &mut StdRng) -> Step {
    let victim = random_victim(rng);
    random_fault_for(rng, victim)
}

fn random_fault_for(rng: &mut StdRng, victim: Victim) -> Step {
    // Kills and freezes are the most frequent, because they give the other nodes the least
    // information.
    match rng.random_range(0..15) {
        0..=3 => Step::Kill(victim),
        4..=6 => Step::Freeze(victim),
        7 | 8 => Step::Isolate(victim),
        9 => Step::DropInbound(victim),
        10 => Step::DropOutbound(victim),
        11 | 12 => Step::LimitBandwidth(victim, SLOW_LINK_BYTES_PER_S),
        13 => Step::OldDisk,
        _ => Step::DisconnectDevices(victim),
    }
}

fn random_victim(rng: &mut impl Rng) -> Victim {
    match rng.random_range(0..5) {
        0 | 1 => Victim::Leader,
        2 | 3 => Victim::Owner(SEGMENTS[rng.random_range(0..SEGMENTS.len())]),
        _ => Victim::Node(rng.random_range(0..3)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng as _;

    #[test]
    fn long_scenarios_apply_each_partial_fault_to_each_role() {
        let mut rng = StdRng::seed_from_u64(7);
        let all = format!(
            "{:?}",
            (0..2_000)
                .map(|_| long_faults(&mut rng))
                .collect::<Vec<_>>()
        );
        for fault in [
            "BlockInbound(",
            "BlockOutbound(",
            "BlockPair(",
            "Flap { victim: ",
            "HangDisk(",
            "SlowDisk(",
            "PauseApply(",
            "ExhaustFiles(",
            "Kill(",
        ] {
            for victim in ["Leader", "Follower", "Owner", "Same"] {
                assert!(
                    all.contains(&format!("{fault}{victim}")),
                    "never {fault}{victim}"
                );
            }
        }
    }

    #[test]
    fn seed_reproduces_its_scenarios_and_covers_every_fault() {
        let scenarios = |seed| -> Vec<Vec<Step>> {
            let mut rng = StdRng::seed_from_u64(seed);
            (0..200).map(|_| chaos_scenario(&mut rng)).collect()
        };
        assert_eq!(scenarios(7), scenarios(7));
        assert_ne!(scenarios(7), scenarios(8));
        let all = format!("{:?}", scenarios(7));
        for fault in [
            "Kill",
            "OldDisk",
            "Freeze",
            "Isolate",
            "DropInbound",
            "DropOutbound",
            "DisconnectDevices",
            "LimitBandwidth",
            "SlowDevices",
            "Leader",
            "Owner(\"vacuum\")",
            "Node(2)",
        ] {
            assert!(all.contains(fault), "never {fault}");
        }
    }
}
