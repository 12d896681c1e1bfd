use super::SafeWriteOutcome::{NotSent, Unanswered, Unconfirmed, Written};
use super::*;
use labkeeper_model::{BadReason, Timestamp, UncertainReason};

const GOOD: Quality = Quality::Good;
const BAD: Quality = Quality::Bad(BadReason::NoValue);
const STALE: Quality = Quality::Uncertain(UncertainReason::Stale);
/// The seconds of the attempts in an hour of uninterrupted backoff.
const BACKOFF: [u32; 16] = [
    0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_024, 1_624, 2_224, 2_824, 3_424,
];

fn ms(at: u64) -> Moment {
    Moment(at * 1_000_000)
}

fn state(output: (f64, Quality), readback: (f64, Quality)) -> OutputState {
    let sample = |(value, quality)| Sample {
        time: Timestamp(0),
        value: Some(Value::F64(value)),
        quality,
    };
    OutputState {
        output: Some(sample(output)),
        readback: Some(sample(readback)),
        is_offline: false,
        needs_write: false,
    }
}

/// An output that is its own readback.
fn reads(value: f64) -> OutputState {
    state((value, GOOD), (value, GOOD))
}

fn offline() -> OutputState {
    OutputState {
        is_offline: true,
        ..state((0.0, BAD), (0.0, BAD))
    }
}

/// Returns the seconds of all attempts in a trip of one hour. `device` gives the state and the
/// outcome of a write at each second.
fn attempts(device: impl Fn(u32) -> (OutputState, SafeWriteOutcome)) -> Vec<u32> {
    let mut schedule = SafeWriteSchedule::default();
    let mut seconds = vec![];
    for second in 0..3_600 {
        let (state, outcome) = device(second);
        if schedule.is_due(&Value::F64(0.0), 0.5, &state, ms(u64::from(second) * 1_000)) {
            schedule.handle_outcome(outcome);
            seconds.push(second);
        }
    }
    seconds
}

#[test]
fn safe_value_is_written_until_reached_and_again_after_a_change() {
    let safe = Value::F64(0.0);
    let mut schedule = SafeWriteSchedule::default();
    assert!(schedule.is_due(&safe, 0.1, &reads(50.0), ms(0)));
    assert!(
        !schedule.is_due(&safe, 0.1, &reads(50.0), ms(999)),
        "one attempt a second"
    );
    assert!(schedule.is_due(&safe, 0.1, &reads(50.0), ms(1_000)));
    schedule.handle_outcome(Written);
    assert!(!schedule.is_due(&safe, 0.1, &reads(0.05), ms(5_000)));
    assert!(
        schedule.is_due(&safe, 0.1, &reads(50.0), ms(6_000)),
        "the value was changed at the device's panel"
    );

    let mut unreadable = SafeWriteSchedule::default();
    assert!(unreadable.is_due(&safe, 0.0, &OutputState::default(), ms(0)));
    unreadable.handle_outcome(NotSent);
    assert!(unreadable.is_due(&safe, 0.0, &OutputState::default(), ms(1_000)));
    unreadable.handle_outcome(Written);
    assert!(
        !unreadable.is_due(&safe, 0.0, &OutputState::default(), ms(9_000)),
        "a tag that cannot be read is written once"
    );
}

#[test]
fn writes_back_off_if_the_device_rejects_the_safe_value() {
    let safe = Value::F64(0.0);
    let mut schedule = SafeWriteSchedule::default();
    let mut writes = vec![];
    let mut device = 50.0;
    for second in 0..86_400_u64 {
        if schedule.is_due(&safe, 0.1, &reads(device), ms(second * 1_000)) {
            writes.push(second);
            // The device clamps the value to its own lower limit.
            device = 5.0;
            schedule.handle_outcome(Written);
        }
    }
    assert_eq!(writes[..3], [0, 1, 2], "three attempts at once");
    assert!(writes.len() < 170, "{} writes in a day", writes.len());
    assert!(
        schedule.is_due(&safe, 0.1, &reads(50.0), ms(86_400_000)),
        "a changed value must be rewritten at once"
    );
}

#[test]
fn only_a_good_and_safe_output_and_readback_need_no_write() {
    let readings = [
        (0.0, GOOD),
        (0.0, STALE),
        (0.0, BAD),
        (50.0, GOOD),
        (50.0, STALE),
        (50.0, BAD),
    ];
    for output in readings {
        for readback in readings {
            let is_due = SafeWriteSchedule::default().is_due(
                &Value::F64(0.0),
                0.5,
                &state(output, readback),
                ms(0),
            );
            assert_eq!(
                is_due,
                [output, readback] != [(0.0, GOOD); 2],
                "{output:?}, {readback:?}"
            );
        }
    }
}

#[test]
fn safe_readback_ends_the_writes_once_one_is_acknowledged() {
    for state in [
        state((50.0, BAD), (0.0, GOOD)),
        state((0.0, STALE), (0.0, STALE)),
        OutputState {
            output: None,
            ..reads(0.0)
        },
    ] {
        assert_eq!(attempts(|_| (state.clone(), Written)), [0], "{state:?}");
        assert_eq!(
            attempts(|_| (state.clone(), Unconfirmed)),
            BACKOFF,
            "{state:?}"
        );
    }
}

#[test]
fn writes_back_off_while_the_readback_is_bad_noisy_or_falling() {
    assert_eq!(
        attempts(|_| (state((0.0, GOOD), (0.0, BAD)), Written)),
        BACKOFF
    );
    assert_eq!(
        attempts(|_| (
            OutputState {
                output: None,
                ..reads(50.0)
            },
            Written
        )),
        BACKOFF
    );
    assert_eq!(
        attempts(|second| (
            state((0.0, GOOD), (f64::from(50 + second % 7), GOOD)),
            Written
        )),
        BACKOFF
    );
    assert_eq!(
        attempts(|second| (reads(f64::from(4_000 - second)), Written)),
        BACKOFF
    );
}

#[test]
fn noise_at_the_edge_of_the_tolerance_costs_one_write_a_minute() {
    let seconds = attempts(|second| (state((0.0, GOOD), (f64::from(second % 2), GOOD)), Written));
    assert!((55..70).contains(&seconds.len()), "{seconds:?}");
}

#[test]
fn flapping_readback_or_connection_is_written_each_time() {
    let power = attempts(|second| {
        (
            state(
                (0.0, GOOD),
                (if second % 2 == 0 { 50.0 } else { 0.0 }, GOOD),
            ),
            Written,
        )
    });
    let outages = attempts(|second| {
        if second % 2 == 0 {
            (reads(50.0), Unconfirmed)
        } else {
            (offline(), NotSent)
        }
    });
    for seconds in [power, outages] {
        assert!(
            (0..3_600)
                .step_by(2)
                .all(|second| seconds.contains(&second)),
            "{seconds:?}"
        );
    }
}

#[test]
fn unanswered_write_backs_off_only_if_it_has_arrived() {
    assert!(
        attempts(|_| (reads(50.0), Unanswered))
            .windows(2)
            .all(|pair| pair[1] - pair[0] <= 4)
    );
    assert_eq!(
        attempts(|_| (state((0.0, GOOD), (50.0, GOOD)), Unanswered)),
        BACKOFF
    );
}

#[test]
fn readback_that_rises_again_after_a_long_backoff_is_written_at_once() {
    let power = |second| {
        if (1_030..1_100).contains(&second) {
            0.0
        } else {
            50.0
        }
    };
    assert!(
        attempts(|second| (state((0.0, GOOD), (power(second), GOOD)), Written)).contains(&1_100)
    );
}

#[test]
fn device_is_written_as_soon_as_it_returns() {
    for online in [
        reads(50.0),
        state((0.0, BAD), (0.0, BAD)),
        OutputState::default(),
    ] {
        for (outage, outcome) in [
            (0..1_200, NotSent),
            (0..1_200, Unconfirmed),
            (1_100..1_200, NotSent),
            (1_100..1_200, Unconfirmed),
        ] {
            let absent = OutputState {
                is_offline: true,
                ..online.clone()
            };
            let seconds = attempts(|second| {
                if outage.contains(&second) {
                    (absent.clone(), outcome)
                } else {
                    (online.clone(), Written)
                }
            });
            assert!(
                seconds.contains(&1_200),
                "{online:?}, {outage:?}, {outcome:?}"
            );
        }
    }
}

#[test]
fn steady_output_that_is_set_to_a_lower_value_is_written_at_once() {
    let seconds = attempts(|second| (reads(if second < 1_030 { 50.0 } else { 30.0 }), Unconfirmed));
    assert!(seconds.contains(&1_030), "{seconds:?}");
}

#[test]
fn attempts_during_a_fault_do_not_delay_the_write_after_it() {
    for (start, quality) in [(1, BAD), (0, STALE)] {
        let faulty = state((50.0, quality), (50.0, quality));
        let seconds = attempts(|second| {
            (
                if (start..1_030).contains(&second) {
                    faulty.clone()
                } else {
                    reads(50.0)
                },
                Unconfirmed,
            )
        });
        assert!(seconds.contains(&1_030), "{seconds:?}");
    }
}

#[test]
fn separate_readback_that_rises_without_having_been_safe_is_written_at_once() {
    let seconds = attempts(|second| {
        (
            state((0.0, GOOD), (if second < 1_030 { 5.0 } else { 6.0 }, GOOD)),
            Written,
        )
    });
    assert_eq!(seconds[11..14], [1_024, 1_030, 1_630]);
}

#[test]
fn noisy_readback_that_rises_is_written_at_once() {
    let power = |second| f64::from(second % 3 + if second < 1_030 { 50 } else { 90 });
    assert!(
        attempts(|second| (state((0.0, GOOD), (power(second), GOOD)), Written)).contains(&1_030)
    );
}

#[test]
fn device_is_written_at_once_after_a_short_outage() {
    for absent in [offline(), state((50.0, BAD), (50.0, BAD))] {
        let seconds = attempts(|second| {
            if (1_030..1_033).contains(&second) {
                (absent.clone(), NotSent)
            } else {
                (reads(50.0), Written)
            }
        });
        assert!(seconds.contains(&1_033), "{seconds:?}");
    }
}
