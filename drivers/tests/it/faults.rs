//! Tests that each device fault gives readings the right quality, and that they recover when the
//! fault is removed.

use crate::support::{bank, device, lab, short_timeout_bank, tag};
use labkeeper_drivers::HealthState;
use labkeeper_drivers::RawData;
use labkeeper_drivers::sim::{Bind, Fault, Plant, PlantOptions};
use labkeeper_model::site::{Register, ValueType};
use labkeeper_model::{BadReason, Quality, Value};
use std::collections::BTreeMap;
use std::time::Duration;

async fn fault_and_recovery(fault: Fault, reason: BadReason) {
    // The two tags are far apart, so a poll takes two requests.
    let mut lab = short_timeout_bank(&[
        ("a", tag("holding:0", ValueType::U16)),
        ("b", tag("holding:100", ValueType::U16)),
    ])
    .await;
    lab.set("bank", "a", Value::U64(42)).await.unwrap();
    lab.readings
        .wait("a", |sample| {
            sample.value == Some(Value::U64(42)) && sample.quality == Quality::Good
        })
        .await;
    lab.inject("bank", Some(fault));
    let bad = lab.readings.wait_bad("a", reason).await;
    assert_eq!(
        bad.value,
        Some(Value::U64(42)),
        "a bad reading carries the last good value"
    );
    lab.readings.wait_bad("b", reason).await;
    let errors = lab.bus.stats().errors();
    assert!(errors.total() > 0, "{errors:?}");
    lab.inject("bank", None);
    let mut last = bad.time;
    for tag in ["a", "b", "a", "b"] {
        let good = lab.readings.wait_good(tag).await;
        assert!(
            good.time > bad.time && good.time >= last,
            "sample times increase"
        );
        last = good.time;
    }
    let stats = lab.bus.stats();
    let device = stats.devices.values().next().unwrap();
    assert!(
        device.last_error.is_some(),
        "the last error is still available"
    );
    assert!(matches!(
        device.health,
        HealthState::Online | HealthState::Degraded
    ));
}

#[tokio::test]
async fn recovers_from_missing_responses() {
    fault_and_recovery(Fault::NoAnswer, BadReason::Timeout).await;
}

#[tokio::test]
async fn recovers_from_responses_slower_than_the_timeout() {
    fault_and_recovery(Fault::Slow { ms: 1_000 }, BadReason::Timeout).await;
}

#[tokio::test]
async fn recovers_from_a_device_failure_exception() {
    fault_and_recovery(Fault::Exception { code: 4 }, BadReason::DeviceError).await;
}

#[tokio::test]
async fn recovers_from_a_busy_exception() {
    fault_and_recovery(Fault::Exception { code: 6 }, BadReason::DeviceError).await;
}

#[tokio::test]
async fn recovers_from_a_gateway_timeout_exception() {
    fault_and_recovery(Fault::Exception { code: 11 }, BadReason::Timeout).await;
}

#[tokio::test]
async fn recovers_from_garbage_responses() {
    fault_and_recovery(Fault::Garbage, BadReason::Protocol).await;
}

#[tokio::test]
async fn recovers_from_a_response_flood() {
    fault_and_recovery(Fault::Flood, BadReason::Protocol).await;
}

#[tokio::test]
async fn recovers_from_a_disconnect() {
    fault_and_recovery(Fault::Disconnect, BadReason::CommFailure).await;
}

#[tokio::test]
async fn slow_response_within_the_timeout_is_not_an_error() {
    let mut lab = bank(&[("a", tag("holding:0", ValueType::U16))]).await;
    // Such a poll skips at least three ticks, wherever it starts between two of them.
    lab.inject("bank", Some(Fault::Slow { ms: 90 }));
    for _ in 0..5 {
        assert_eq!(lab.readings.next().await.sample.quality, Quality::Good);
    }
    let stats = lab.bus.stats();
    let device = &stats.devices[&crate::support::name("bank")];
    assert!(
        device.skipped >= 3 && device.overruns >= 3,
        "a 90 ms poll at a 20 ms interval must skip polls: {stats:?}"
    );
    assert!(
        device.poll_interval_effective >= Duration::from_millis(120),
        "the interval must grow: {stats:?}"
    );
    assert_eq!(stats.errors().total(), 0);
}

#[tokio::test]
async fn stuck_fault_keeps_returning_the_old_value() {
    let mut lab = bank(&[("a", tag("holding:0", ValueType::U16))]).await;
    lab.readings.wait_good("a").await;
    lab.inject("bank", Some(Fault::Stuck));
    lab.set("bank", "a", Value::U64(9)).await.unwrap();
    let first = Register::parse("holding:0").unwrap();
    assert_eq!(
        lab.plant.peek("bank", first, 1),
        Some(RawData::Words(vec![9])),
        "the device applied the write"
    );
    assert_eq!(
        lab.get("bank", "a").await.value,
        Some(Value::U64(0)),
        "the device still returns the old value"
    );
    lab.inject("bank", None);
    lab.readings
        .wait("a", |sample| sample.value == Some(Value::U64(9)))
        .await;
}

#[tokio::test]
async fn wrong_address_does_not_affect_adjacent_tags() {
    // The chiller has input registers 0 to 9. Registers 10 and 11 are adjacent but do not exist.
    // Neither does 100.
    let tags = [
        ("power", tag("input:7", ValueType::U16)),
        ("running_time", tag("input:8", ValueType::U32)),
        ("wrong", tag("input:10", ValueType::F32)),
        ("far", tag("input:100", ValueType::U16)),
    ];
    let mut lab = lab(&[("chiller", device("127.0.0.1:1", 1, "chiller", &tags))]).await;
    for tag in ["wrong", "far"] {
        lab.readings.wait_bad(tag, BadReason::DeviceError).await;
    }
    lab.readings.clear();
    for _ in 0..40 {
        let reading = lab.readings.next().await;
        let bad = Quality::Bad(BadReason::DeviceError);
        let expected = if matches!(reading.tag.as_str(), "wrong" | "far") {
            bad
        } else {
            Quality::Good
        };
        assert_eq!(reading.sample.quality, expected, "{reading:?}");
    }
    let stats = lab.bus.stats();
    assert_eq!(
        stats.devices.values().next().unwrap().health,
        HealthState::Degraded
    );
}

#[tokio::test]
async fn bus_reconnects_after_a_server_restart() {
    let mut lab = bank(&[("a", tag("holding:0", ValueType::U16))]).await;
    lab.readings.wait_good("a").await;
    let address = lab.plant.address("bank").unwrap().to_string();
    lab.plant.stop().await;
    lab.readings.wait_bad("a", BadReason::CommFailure).await;
    let devices = BTreeMap::from([(
        crate::support::name("bank"),
        device(&address, 1, "bank", &[]),
    )]);
    let options = PlantOptions {
        bind: Bind::Configured,
        ..PlantOptions::default()
    };
    // Another test's connection may briefly have been assigned this port.
    let restarted = tokio::time::timeout(Duration::from_secs(20), async {
        loop {
            if let Ok(plant) = Plant::start(&devices, options.clone()).await {
                return plant;
            }
            tokio::task::yield_now().await;
        }
    });
    let _plant = restarted.await.expect("the port should be free again");
    lab.readings.wait_good("a").await;
    assert!(lab.bus.stats().connects >= 2);
}
