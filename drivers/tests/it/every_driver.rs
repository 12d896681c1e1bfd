//! Tests bus behaviour that is common to all drivers: per-tag intervals, qualities, pushed values
//! and heartbeats. Most tests use a paused clock.

use crate::rig::{Rig, advance, rig_of};
use crate::support::{Bus, bank, device, loopback, name, plant, tag};
use labkeeper_drivers::driver::{Pushed, Reading};
use labkeeper_drivers::{
    BusOptions, DriverError, HealthState, NotSentReason, RawData, ValueStatus, WriteError,
};
use labkeeper_model::site::{
    DeviceSpec, Heartbeat, Limits, MqttSource, Register, TagSpec, ValueType, Verify,
};
use labkeeper_model::{BadReason, Quality, Timestamp, UncertainReason, Value};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const STALE: Quality = Quality::Uncertain(UncertainReason::Stale);

/// A device with one register "a", polled every 100 ms.
fn meter() -> DeviceSpec {
    DeviceSpec {
        poll: Duration::from_millis(100),
        ..device(
            "127.0.0.1:1",
            1,
            "bank",
            &[("a", tag("holding:0", ValueType::U16))],
        )
    }
}

fn start_rig(device: DeviceSpec, options: BusOptions) -> Rig {
    let rig = rig_of([(name("d"), device)], options);
    rig.run();
    rig
}

fn with_heartbeat(every_ms: u64) -> DeviceSpec {
    DeviceSpec {
        heartbeat: Some(Heartbeat {
            tag: name("a"),
            every: Duration::from_millis(every_ms),
        }),
        ..meter()
    }
}

#[tokio::test(start_paused = true)]
async fn slow_tags_are_polled_rarely_and_do_not_delay_fast_tags() {
    let mut device = meter();
    let slow = |n| {
        (
            name(&format!("s{n}")),
            TagSpec {
                poll: Some(Duration::from_secs(30)),
                ..tag(&format!("input:{n}"), ValueType::U16)
            },
        )
    };
    device.tags.extend((0..100).map(slow));
    let rig = start_rig(device, BusOptions::default());
    advance(500).await;
    assert_eq!(
        rig.write("d").await.unwrap(),
        Err(WriteError::NotSent(NotSentReason::NotReadYet)),
        "the first poll of the slow tags takes a second"
    );
    advance(59_450).await;
    assert_eq!(
        (
            rig.script.count("read holding"),
            rig.script.count("read input")
        ),
        (600, 200)
    );
}

#[tokio::test(start_paused = true)]
async fn missing_tag_is_retried_once_a_minute() {
    let mut device = meter();
    device
        .tags
        .insert(name("missing"), tag("input:7", ValueType::U16));
    let rig = start_rig(device, BusOptions::default());
    rig.script.reject_tag(Some(1));
    advance(150_000).await;
    assert_eq!(
        (
            rig.script.count("read input"),
            rig.bus.stats().devices["d"].health
        ),
        (3, HealthState::Degraded)
    );
    rig.script.reject_tag(None);
    advance(31_000).await;
    assert_eq!(rig.bus.stats().devices["d"].health, HealthState::Online);
}

#[tokio::test]
async fn value_outside_the_valid_range_is_reported_as_uncertain() {
    let lab = bank(&[(
        "a",
        TagSpec {
            valid: Some(Limits {
                min: 4.0,
                max: 20.0,
            }),
            ..tag("holding:0", ValueType::U16)
        },
    )])
    .await;
    let outside = Quality::Uncertain(UncertainReason::OutOfRange);
    for (value, quality) in [
        (3, outside),
        (4, Quality::Good),
        (20, Quality::Good),
        (21, outside),
    ] {
        lab.set("bank", "a", Value::U64(value)).await.unwrap();
        let sample = lab.get("bank", "a").await;
        assert_eq!(
            (sample.value, sample.quality),
            (Some(Value::U64(value)), quality)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn pushed_value_is_good_until_it_is_too_old_or_its_device_is_offline() {
    let pushed_tag = TagSpec {
        source: MqttSource::default().into(),
        ..tag("holding:0", ValueType::U16)
    };
    let mut device = DeviceSpec {
        max_age: Some(Duration::from_secs(10)),
        ..meter()
    };
    device.tags.insert(name("a"), pushed_tag);
    let mut rig = start_rig(device, BusOptions::default());
    let pushed = |reading| {
        Some(Pushed::Reading {
            device: 0,
            tag: 0,
            reading,
        })
    };
    let seven = || Value::U64(7);
    for (update, after_ms, quality) in [
        (None, 200, Quality::Bad(BadReason::NotYetRead)),
        (pushed(Reading::UnknownAge(seven())), 200, STALE),
        (pushed(Reading::Value(seven())), 9_700, Quality::Good),
        (None, 500, STALE),
        (
            pushed(Reading::Timestamped(seven(), Timestamp(0))),
            200,
            STALE,
        ),
        (pushed(Reading::Value(seven())), 200, Quality::Good),
        (
            Some(Pushed::Offline {
                device: 0,
                error: DriverError::unreachable("its last will"),
            }),
            200,
            Quality::Bad(BadReason::CommFailure),
        ),
        (Some(Pushed::Online { device: 0 }), 2_000, STALE),
    ] {
        rig.script.push(update.clone());
        advance(after_ms).await;
        rig.readings.clear();
        assert_eq!(
            rig.readings.next().await.sample.quality,
            quality,
            "{after_ms} ms after {update:?}"
        );
    }
    assert_eq!(rig.script.count("read"), 0);
}

#[tokio::test(start_paused = true)]
async fn measurement_of_a_pushed_tag_is_stale_between_a_write_and_the_next_push() {
    let verify = Some(Verify {
        readback: name("b"),
        tolerance: 0.0,
        relative: 0.0,
        timeout: Duration::from_secs(1),
    });
    let mut device = meter();
    device.tags.insert(
        name("a"),
        TagSpec {
            source: MqttSource::default().into(),
            verify,
            ..tag("holding:0", ValueType::U16)
        },
    );
    device
        .tags
        .insert(name("b"), tag("input:0", ValueType::U16));
    let rig = start_rig(device, BusOptions::default());
    let push = |value: u64| {
        rig.script.push(Some(Pushed::Reading {
            device: 0,
            tag: 0,
            reading: Reading::Value(Value::U64(value)),
        }))
    };
    let measure = async || {
        let sample = rig.bus.measure("d", &["a"]).await.unwrap().remove(0).sample;
        (sample.value, sample.quality)
    };
    push(7);
    advance(200).await;
    assert_eq!(measure().await, (Some(Value::U64(7)), Quality::Good));
    rig.write("d").await.unwrap().unwrap();
    assert_eq!(measure().await, (Some(Value::U64(7)), STALE));
    push(1);
    assert_eq!(measure().await, (Some(Value::U64(1)), Quality::Good));
}

#[tokio::test(start_paused = true)]
async fn heartbeat_keeps_its_interval_and_stops_with_the_lease() {
    let has_lease = Arc::new(AtomicBool::new(true));
    let lease = Arc::clone(&has_lease);
    let lease_check = Arc::new(move || {
        if lease.load(Ordering::Relaxed) {
            Ok(())
        } else {
            Err("the lease has ended".into())
        }
    });
    let rig = start_rig(
        DeviceSpec {
            poll: Duration::from_secs(20),
            ..with_heartbeat(300)
        },
        BusOptions {
            lease_check,
            ..BusOptions::default()
        },
    );
    advance(1_000).await;
    has_lease.store(false, Ordering::Relaxed);
    advance(5_000).await;
    let heartbeats: Vec<u64> = rig
        .script
        .since(0)
        .into_iter()
        .filter(|(_, operation)| operation.starts_with("write"))
        .map(|(at, _)| at)
        .collect();
    assert_eq!(
        heartbeats,
        [20, 320, 620, 920],
        "the first heartbeat follows the connection and the first read"
    );
}

#[tokio::test]
async fn new_owner_continues_the_heartbeat_counter_and_wraps_around() {
    let (plant, spec) = plant(&[("d", with_heartbeat(20))], loopback()).await;
    plant
        .poke(
            "d",
            Register::parse("holding:0").unwrap(),
            &RawData::Words(vec![65_534]),
        )
        .unwrap();
    let mut owner = Bus::start(spec, BusOptions::default());
    owner
        .readings
        .wait("a", |_| plant.writes().len() >= 3)
        .await;
    let heartbeats: Vec<RawData> = plant
        .writes()
        .into_iter()
        .take(3)
        .map(|write| write.values)
        .collect();
    assert_eq!(
        heartbeats,
        [65_535, 0, 1].map(|count| RawData::Words(vec![count]))
    );
}

#[tokio::test]
async fn write_confirmed_after_its_effect_time_counts_as_slow() {
    for (effect_ms, slow_writes) in [(20, 1), (20_000, 0)] {
        let device = DeviceSpec {
            effect: Some(Duration::from_millis(effect_ms)),
            quirks: vec!["slow:40".into()],
            ..meter()
        };
        let lab = crate::support::lab(&[("d", device)]).await;
        lab.set("d", "a", Value::U64(1)).await.unwrap();
        assert_eq!(lab.bus.stats().devices["d"].slow_writes, slow_writes);
    }
}

#[tokio::test(start_paused = true)]
async fn device_that_refuses_every_read_is_unusable_but_stays_writable() {
    let rig = start_rig(meter(), BusOptions::default());
    rig.script.reject_tag(Some(0));
    advance(150).await;
    assert_eq!(rig.bus.value_statuses(), [ValueStatus::Unknown]);
    advance(1_000).await;
    assert_eq!(
        rig.bus.value_statuses(),
        [ValueStatus::Unusable(
            "no tag has a usable value; a: no such address".into()
        )]
    );
    assert_eq!(rig.bus.stats().devices["d"].health, HealthState::Degraded);
    rig.write("d").await.unwrap().unwrap();
    rig.script.reject_tag(None);
    advance(200).await;
    assert_eq!(rig.bus.value_statuses(), [ValueStatus::Usable]);
}

#[tokio::test(start_paused = true)]
async fn pushing_device_is_unusable_if_its_values_are_invalid_or_overdue() {
    let bad = |reason| Reading::Bad(reason, "why".into());
    let unusable =
        |message: &str| ValueStatus::Unusable(format!("no tag has a usable value; a: {message}"));
    let three = Some(Duration::from_secs(3));
    let hour = Some(Duration::from_secs(3_600));
    for (max_age, reading, status) in [
        (None, bad(BadReason::Protocol), unusable("why")),
        (None, bad(BadReason::NoValue), ValueStatus::Usable),
        (None, bad(BadReason::NotYetRead), ValueStatus::Usable),
        (
            None,
            Reading::UnknownAge(Value::U64(7)),
            ValueStatus::Usable,
        ),
        (hour, bad(BadReason::NotYetRead), ValueStatus::Unknown),
        (hour, Reading::Value(Value::U64(7)), ValueStatus::Usable),
        (three, bad(BadReason::NotYetRead), unusable("why")),
        (
            three,
            Reading::Value(Value::U64(7)),
            unusable("the value is older than the device's max_age of 3s"),
        ),
    ] {
        let mut device = DeviceSpec { max_age, ..meter() };
        device.tags.insert(
            name("a"),
            TagSpec {
                source: MqttSource::default().into(),
                ..tag("holding:0", ValueType::U16)
            },
        );
        let rig = start_rig(device, BusOptions::default());
        rig.script.push(Some(Pushed::Reading {
            device: 0,
            tag: 0,
            reading: reading.clone(),
        }));
        advance(5_000).await;
        assert_eq!(
            rig.bus.value_statuses(),
            [status],
            "{reading:?} with a max_age of {max_age:?}"
        );
    }
}
