//! Tests units that share a connection, and the isolation of devices on separate buses.

use crate::support::{Bus, device, lab, name, tag, with_short_timeout};
use labkeeper_drivers::sim::Fault;
use labkeeper_drivers::{BusOptions, HealthState, buses};
use labkeeper_model::site::ValueType;
use labkeeper_model::{BadReason, Quality, Value};

#[tokio::test]
async fn a_dead_unit_does_not_starve_its_neighbour() {
    let spec_for = |unit| {
        device(
            "127.0.0.1:1",
            unit,
            "bank",
            &[("a", tag("holding:0", ValueType::U16))],
        )
    };
    let mut lab = lab(&[
        ("dead", with_short_timeout(spec_for(1))),
        ("healthy", spec_for(2)),
    ])
    .await;
    lab.inject("dead", Some(Fault::NoAnswer));
    let mut failures = 0;
    let mut good = 0;
    while failures < 4 {
        let reading = lab.readings.next().await;
        match (reading.device.as_str(), reading.sample.quality) {
            ("dead", Quality::Bad(BadReason::Timeout)) => {
                // Count only the good readings after the first failure.
                if failures == 0 {
                    good = 0;
                }
                failures += 1;
            }
            ("healthy", Quality::Good) => good += 1,
            ("dead", Quality::Good) if failures == 0 => {}
            other => panic!("{other:?}"),
        }
    }
    // Three attempts of 300 ms, with pauses of at least three times that, take 2.7 s. That is 135
    // polls of 20 ms on an idle host.
    assert!(
        good >= 30,
        "the neighbour was read {good} times while the dead unit was tried three times"
    );
    let stats = lab.bus.stats();
    assert_eq!(stats.devices[&name("dead")].health, HealthState::Offline);
    assert_eq!(stats.devices[&name("healthy")].health, HealthState::Online);
}

#[tokio::test]
async fn units_on_one_connection_have_separate_values() {
    let spec_for = |unit| {
        device(
            "127.0.0.1:1",
            unit,
            "bank",
            &[("a", tag("holding:0", ValueType::U16))],
        )
    };
    let lab = lab(&[("one", spec_for(1)), ("two", spec_for(2))]).await;
    lab.set("one", "a", Value::U64(1)).await.unwrap();
    lab.set("two", "a", Value::U64(2)).await.unwrap();
    assert_eq!(lab.get("one", "a").await.value, Some(Value::U64(1)));
    assert_eq!(lab.get("two", "a").await.value, Some(Value::U64(2)));
    let writes: Vec<(String, u8)> = lab
        .plant
        .writes()
        .into_iter()
        .map(|write| (write.device, write.unit))
        .collect();
    assert_eq!(writes, [("one".to_owned(), 1), ("two".to_owned(), 2)]);
}

#[tokio::test]
async fn unknown_unit_id_is_reported_as_a_gateway_timeout() {
    let mut wrong = device(
        "127.0.0.1:1",
        1,
        "bank",
        &[("a", tag("holding:0", ValueType::U16))],
    );
    let mut lab = lab(&[("there", wrong.clone())]).await;
    lab.readings.wait_good("a").await;
    wrong.address = lab.plant.address("there").unwrap().to_string();
    wrong.unit_id = 99;
    let spec = buses([(name("not-there"), wrong)].into_iter()).remove(0);
    let mut bus = Bus::start(spec, BusOptions::default());
    bus.readings.wait_bad("a", BadReason::Timeout).await;
    bus.stop().await;
}

#[tokio::test]
async fn closed_port_is_a_communication_failure_for_every_tag() {
    // A port that was free a moment ago and has no listener.
    let address = std::net::TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .to_string();
    let tags = [
        ("a", tag("holding:0", ValueType::U16)),
        ("b", tag("coil:7", ValueType::Bool)),
    ];
    let spec_for = |unit| device(&address, unit, "bank", &tags);
    let spec =
        buses([(name("one"), spec_for(1)), (name("two"), spec_for(2))].into_iter()).remove(0);
    let mut bus = Bus::start(spec, BusOptions::default());
    for expected in [("one", "a"), ("one", "b"), ("two", "a"), ("two", "b")] {
        let reading = bus.readings.next().await;
        assert_eq!((reading.device.as_str(), reading.tag.as_str()), expected);
        assert_eq!(
            (reading.sample.value, reading.sample.quality),
            (None, Quality::Bad(BadReason::CommFailure))
        );
    }
    let guard = || panic!("the guard was called without a connection");
    let error = bus
        .bus
        .write(&name("one"), &name("a"), Value::U64(1), guard)
        .await
        .unwrap_err();
    assert!(!error.may_have_reached(), "{error}");
    assert_eq!(error.code(), labkeeper_model::ErrorCode::DeviceUnreachable);
    bus.stop().await;
}

#[tokio::test]
async fn flooding_device_does_not_affect_other_buses() {
    let spec_for = |address: &str| {
        device(
            address,
            1,
            "bank",
            &[("a", tag("holding:0", ValueType::U16))],
        )
    };
    let mut healthy = lab(&[("healthy", spec_for("127.0.0.1:1"))]).await;
    let mut flooding = lab(&[("flooding", spec_for("127.0.0.1:1"))]).await;
    flooding.inject("flooding", Some(Fault::Flood));
    for _ in 0..3 {
        flooding.readings.wait_bad("a", BadReason::Protocol).await;
    }
    healthy.readings.clear();
    for _ in 0..10 {
        assert_eq!(healthy.readings.next().await.sample.quality, Quality::Good);
    }
    let stats = healthy.bus.stats();
    assert_eq!((stats.errors().total(), stats.connects), (0, 1));
    flooding.inject("flooding", None);
    flooding.readings.wait_good("a").await;
}
