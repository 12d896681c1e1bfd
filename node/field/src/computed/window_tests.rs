use super::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

/// A time in 2026, so that the tests have the rounding errors of real timestamps.
const START: f64 = 1.79e9;

/// Returns a window of `length` seconds, with readings of `signal` at the given seconds.
fn window(
    length: u64,
    seconds: impl Iterator<Item = f64>,
    signal: impl Fn(f64) -> f64,
) -> SlidingWindow {
    let mut window = SlidingWindow::new(Duration::from_secs(length), Duration::from_secs(1));
    seconds.for_each(|second| {
        window.push(Point {
            time: START + second,
            value: signal(second),
        })
    });
    window
}

#[test]
fn rate_falls_to_exactly_zero_after_the_input_stops_changing() {
    let slope_at = |end: u32| {
        let window = window(60, (0..=end).map(f64::from), |second| {
            293.15 + 0.1 * second.min(100.0)
        });
        window
            .statistics(START + f64::from(end))
            .expect("a full window")
            .slope()
    };
    assert!((slope_at(100) - 0.1).abs() < 1e-6);
    assert!((slope_at(130) - 0.05).abs() < 1e-3);
    assert_eq!(slope_at(162), 0.0);
}

#[test]
fn counter_rate_is_not_disturbed_by_a_reset() {
    let counter = window(60, (0..=100).map(f64::from), |second| {
        3.0 * if second > 70.0 { second - 70.0 } else { second }
    });
    assert!(
        (counter
            .statistics(START + 100.0)
            .expect("a full window")
            .counter_rate()
            - 3.0)
            .abs()
            < 1e-6
    );
}

#[test]
fn extreme_counts_until_it_leaves_the_window() {
    let extremes = |end: u32| {
        let window = window(60, (0..=end).map(f64::from), |second| {
            if second == 30.0 { 9.0 } else { 4.0 }
        });
        let statistics = window
            .statistics(START + f64::from(end))
            .expect("a full window");
        (statistics.min, statistics.max)
    };
    assert_eq!([extremes(89), extremes(93)], [(4.0, 9.0), (4.0, 4.0)]);
}

#[test]
fn mean_is_weighted_by_time_and_not_by_the_number_of_readings() {
    let seconds = (0..50)
        .map(f64::from)
        .chain((5_000..=10_000).map(|step| f64::from(step) / 100.0));
    let mean = window(
        100,
        seconds,
        |second| if second < 50.0 { 0.0 } else { 10.0 },
    )
    .statistics(START + 100.0)
    .expect("full")
    .mean();
    assert!((mean - 5.05).abs() < 1e-3, "{mean}");
}

#[test]
fn short_outage_is_interpolated_and_a_long_one_leaves_the_window_incomplete() {
    let with_outage = |length: u32| {
        window(
            60,
            (0..=30).chain(30 + length..=60).map(f64::from),
            |second| second,
        )
        .statistics(START + 60.0)
    };
    assert!((with_outage(5).expect("a full window").slope() - 1.0).abs() < 1e-6);
    assert!((with_outage(15).expect_err("an incomplete window") - 0.75).abs() < 1e-6);
    assert!(
        window(60, (0..50).map(f64::from), |_| 1.0)
            .statistics(START + 49.0)
            .is_err(),
        "the window is still filling"
    );
}

#[test]
fn setting_the_clock_back_empties_the_window() {
    let window = window(10, (100..=120).chain(0..=2).map(f64::from), |_| 1.0);
    assert!((window.coverage(START + 2.0) - 0.2).abs() < 1e-6);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn ramp_has_its_slope_and_mean_for_any_spacing_of_readings(
        steps in prop::collection::vec(0.2..2.0_f64, 600),
        length in 2..100_u64,
        slope in -50.0..50.0_f64,
        offset in -1e6..1e6_f64,
    ) {
        let seconds: Vec<f64> = steps.iter().scan(0.0, |second, step| { *second += step; Some(*second) }).collect();
        let end = seconds[599];
        let window = window(length, seconds.into_iter(), |second| offset + slope * second);
        let statistics = window.statistics(START + end).expect("a full window");
        let tolerance = 1e-3 * slope.abs() + 1e-6;
        prop_assert!((statistics.slope() - slope).abs() < tolerance);
        prop_assert!((statistics.mean() - offset - slope * (end - window.length / 2.0)).abs() < tolerance * window.length);
    }

    #[test]
    fn memory_is_bounded_and_the_mean_stays_within_the_readings(
        readings in prop::collection::vec((-0.5..3.0_f64, 0.0..1.0_f64), 1..1_000),
        length in 1..300_u64,
    ) {
        let mut window = SlidingWindow::new(Duration::from_secs(length), Duration::from_secs(1));
        let mut time = START;
        for (step, value) in readings {
            time += step;
            window.push(Point { time, value });
            prop_assert!(window.buckets.len() <= 102);
            if let Ok(statistics) = window.statistics(time) {
                prop_assert!((-1e-9..=1.0 + 1e-9).contains(&statistics.mean()) && statistics.slope().is_finite());
            }
        }
    }
}

#[test]
fn window_stays_full_across_a_time_correction_but_not_across_an_outage() {
    for (step, elapsed, is_full) in [
        (86_400.0, 1.0, true),
        (-86_400.0, 1.0, true),
        (0.0, 30.0, false),
    ] {
        let mut window = window(60, (0..=60).map(f64::from), |second| second);
        let time = START + 60.0 + elapsed + step;
        window.follow_time_step(time, elapsed);
        window.push(Point {
            time,
            value: 60.0 + elapsed,
        });
        assert_eq!(
            window
                .statistics(time)
                .is_ok_and(|sum| (sum.slope() - 1.0).abs() < 1e-3),
            is_full,
            "{step}"
        );
    }
}
