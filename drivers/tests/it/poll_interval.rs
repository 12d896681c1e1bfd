//! Tests that a bus that cannot keep its poll interval switches to a longer, regular one, and
//! reports it.

use crate::rig::{advance, rig};
use crate::support::name;
use labkeeper_drivers::BusOptions;
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn interval_grows_for_slow_polls_and_recovers_afterwards() {
    let rig = rig(&[("slow", 1)], 100, 1_000, BusOptions::default());
    let _task = rig.run();
    advance(1_000).await;
    assert_eq!(rig.bus.stats().devices[&name("slow")].overruns, 0);
    rig.script.set_latency(Duration::from_millis(250));
    advance(5_000).await;
    let slow = rig.bus.stats().devices[&name("slow")].clone();
    assert_eq!(
        slow.poll_interval_effective,
        Duration::from_millis(400),
        "{slow:?}"
    );
    assert_eq!(
        slow.overruns, 3,
        "there are no more overruns after the interval has grown"
    );
    let polls: Vec<u64> = rig.script.since(3_000).iter().map(|(at, _)| *at).collect();
    assert!(
        polls.len() >= 4 && polls.windows(2).all(|pair| pair[1] - pair[0] == 400),
        "{polls:?}"
    );
    rig.script.set_latency(Duration::from_millis(10));
    advance(10_000).await;
    assert_eq!(
        rig.bus.stats().devices[&name("slow")].poll_interval_effective,
        Duration::from_millis(100)
    );
}

#[tokio::test(start_paused = true)]
async fn overloaded_bus_lengthens_the_intervals_of_its_units() {
    let units: Vec<(String, u8)> = (1..=20).map(|unit| (format!("u{unit:02}"), unit)).collect();
    let units: Vec<(&str, u8)> = units
        .iter()
        .map(|(unit_name, unit)| (unit_name.as_str(), *unit))
        .collect();
    let rig = rig(&units, 100, 1_000, BusOptions::default());
    let _task = rig.run();
    advance(60_000).await;
    // 20 requests of 10 ms take 200 ms, twice the interval. The unit that waits longest gets a
    // longer interval first, which makes room for the others.
    let stats = rig.bus.stats();
    let utilization: f64 = stats
        .devices
        .values()
        .map(|device| 0.010 / device.poll_interval_effective.as_secs_f64())
        .sum();
    assert!(
        utilization <= 1.1,
        "the intervals need {utilization} of the bus time: {stats:?}"
    );
    let overruns = || {
        rig.bus
            .stats()
            .devices
            .values()
            .map(|device| device.overruns)
            .sum::<u64>()
    };
    let before = overruns();
    advance(60_000).await;
    // There are about 6,000 polls. At the configured intervals, every one would overrun.
    assert!(
        overruns() - before <= 300,
        "few overruns should remain: {}",
        overruns() - before
    );
}
