//! Tests the history checks on synthetic histories of clock 3, which is 30 seconds ahead.

use super::*;

const START_MS: i64 = 1_800_000_000_000;
const TIME: Range<i64> = START_MS..START_MS + 10_000;

/// Returns a sample that was read at `read_ms` and recorded with the timestamp `time_ms`.
fn sample(read_ms: i64, time_ms: i64) -> HistorySample {
    let clock_value =
        u32::try_from((START_MS + read_ms + 30_000).rem_euclid(1 << 32)).expect("32 bits");
    HistorySample {
        time_ms: START_MS + time_ms,
        value: Some(clock_value.into()),
        is_good: true,
    }
}

/// Returns a correct history: read every 100 ms and recorded within 1 ms.
fn correct_samples() -> Vec<HistorySample> {
    (0..100).map(|n| sample(n * 100, n * 100 + 1)).collect()
}

fn gap(from_ms: i64, to_ms: i64) -> HistoryGap {
    HistoryGap {
        from_unix_ms: START_MS + from_ms,
        to_unix_ms: START_MS + to_ms,
        ..Default::default()
    }
}

/// Applies `change` to a correct history and returns the numbers of invalid samples and of
/// unexplained holes.
fn count_violations(
    change: impl FnOnce(&mut Vec<HistorySample>),
    gaps: &[HistoryGap],
) -> (usize, usize) {
    let mut history = SampleHistory {
        samples: correct_samples(),
        gaps: gaps.to_vec(),
    };
    change(&mut history.samples);
    (
        invalid_samples(3, &history).len(),
        unexplained_holes(&history, &TIME, &[]).len(),
    )
}

#[test]
fn samples_must_match_the_clock_at_their_timestamp() {
    assert_eq!(count_violations(|_| {}, &[]), (0, 0));
    assert_eq!(
        count_violations(|samples| samples[7] = sample(700, 1_650), &[]).0,
        1,
        "out of order"
    );
    assert_eq!(
        count_violations(|samples| samples[7] = sample(780, 701), &[]).0,
        1,
        "read after it was recorded"
    );
    assert_eq!(
        count_violations(|samples| samples[99] = sample(5_000, 9_901), &[]).0,
        1,
        "read long before it was recorded"
    );
    assert_eq!(
        count_violations(
            |samples| samples[7].value = samples[7].value.map(|value| value + 10_000.0),
            &[]
        )
        .0,
        1,
        "the value of the next clock"
    );
    assert_eq!(
        count_violations(|samples| samples[7].value = None, &[]).0,
        1
    );
    assert_eq!(
        count_violations(
            |samples| samples[7] = HistorySample {
                value: None,
                is_good: false,
                ..samples[7]
            },
            &[]
        )
        .0,
        0,
        "a bad-quality sample needs no value"
    );
}

#[test]
fn duplicate_samples_are_violations() {
    assert_eq!(
        count_violations(|samples| samples.insert(7, samples[7]), &[]).0,
        2,
        "a consecutive duplicate"
    );
    assert_eq!(
        count_violations(|samples| samples.extend_from_within(50..), &[]).0,
        2,
        "the second half is repeated, as by an owner that resumes from too early a point"
    );
    assert_eq!(
        count_violations(|samples| samples.insert(8, sample(700, 750)), &[]).0,
        1,
        "one reading with two timestamps"
    );
}

#[test]
fn hole_must_be_explained_by_a_gap_or_a_bad_sample() {
    let remove_4_seconds = |samples: &mut Vec<HistorySample>| drop(samples.drain(20..60));
    assert_eq!(count_violations(remove_4_seconds, &[]), (0, 1));
    assert_eq!(
        count_violations(remove_4_seconds, &[gap(2_500, 6_000)]),
        (0, 0)
    );
    assert_eq!(
        count_violations(remove_4_seconds, &[gap(2_500, 3_000)]),
        (0, 1),
        "the gap is too short"
    );
    assert_eq!(
        count_violations(remove_4_seconds, &[gap(7_000, 12_000)]),
        (0, 1),
        "the gap covers a different time"
    );
    assert_eq!(
        count_violations(|samples| drop(samples.drain(20..30)), &[]),
        (0, 0),
        "a short pause is allowed"
    );
    let ends_bad = |samples: &mut Vec<HistorySample>| {
        remove_4_seconds(samples);
        samples[19].is_good = false;
    };
    assert_eq!(
        count_violations(ends_bad, &[]),
        (0, 0),
        "a bad sample applies until the next sample"
    );
    assert_eq!(
        count_violations(|samples| samples.truncate(60), &[]),
        (0, 1),
        "a hole at the end"
    );
    assert_eq!(
        count_violations(|samples| drop(samples.drain(..40)), &[]),
        (0, 1),
        "a hole at the start"
    );
    assert_eq!(count_violations(Vec::clear, &[]), (0, 1));
}

#[test]
fn successor_may_take_one_connection_timeout_to_report_an_unreachable_device() {
    let hole_until = |index: usize, is_good: bool| {
        move |samples: &mut Vec<HistorySample>| {
            samples[index].is_good = is_good;
            samples.drain(20..index);
        }
    };
    let [takeover, full_disk] = [HistoryGapReason::NoOwner, HistoryGapReason::Disk].map(|reason| {
        [HistoryGap {
            reason: reason.into(),
            ..gap(2_200, 2_500)
        }]
    });
    assert_eq!(count_violations(hole_until(46, false), &takeover), (0, 0));
    assert_eq!(
        count_violations(hole_until(46, true), &takeover),
        (0, 1),
        "the device was reachable"
    );
    assert_eq!(
        count_violations(hole_until(46, false), &[]),
        (0, 1),
        "there was no takeover"
    );
    assert_eq!(
        count_violations(hole_until(46, false), &full_disk),
        (0, 1),
        "the gap is not a takeover"
    );
    assert_eq!(
        count_violations(hole_until(66, false), &takeover),
        (0, 1),
        "the report is too late"
    );
}

#[test]
fn successor_has_the_same_time_after_a_handover_that_leaves_no_gap() {
    let count_holes = |index: usize, is_good: bool, grant_ms: i64| {
        let mut samples = correct_samples();
        samples[index].is_good = is_good;
        samples.drain(20..index);
        unexplained_holes(
            &SampleHistory {
                samples,
                gaps: vec![],
            },
            &TIME,
            &[START_MS + grant_ms],
        )
        .len()
    };
    assert_eq!(count_holes(40, false, 1_950), 0);
    assert_eq!(count_holes(40, true, 1_950), 1, "the device was reachable");
    assert_eq!(
        count_holes(40, false, 1_800),
        1,
        "the handover preceded the last sample"
    );
    assert_eq!(count_holes(60, false, 1_950), 1, "the report is too late");
}

#[test]
fn first_difference_is_reported_and_rate_excludes_gaps() {
    let history = SampleHistory {
        samples: correct_samples(),
        gaps: vec![gap(0, 5_000)],
    };
    let mut one = HistoryByTag::new();
    let mut other = HistoryByTag::new();
    one.insert("cryo/clock-0/n3".into(), history.clone());
    other.insert(
        "cryo/clock-0/n3".into(),
        SampleHistory {
            samples: history.samples[..50].to_vec(),
            ..history
        },
    );
    assert!(first_difference(&one, &other).starts_with("cryo/clock-0/n3 after 50 samples"));
    assert_eq!(recording_stats(&one, &TIME).per_s, 20);
}
