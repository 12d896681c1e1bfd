//! Tests the first steps of a new owner's bus, and the milestones that it reports.

use crate::rig::{advance, rig};
use crate::scripted::UnitBehavior;
use crate::support::{Bus, device, loopback, name, plant, tag, with_short_timeout};
use labkeeper_drivers::sim::Fault;
use labkeeper_drivers::{BusOptions, HealthState, NotSentReason, WriteError};
use labkeeper_model::site::{Access, DeviceSpec, Fencing, Register, TagSpec, ValueType};
use labkeeper_model::{Epoch, Value};

#[tokio::test(start_paused = true)]
async fn nothing_is_written_before_the_first_reading() {
    let rig = rig(&[("plc", 1)], 100, 1_000, BusOptions::default());
    let _task = rig.run();
    assert_eq!(
        rig.write("plc").await.unwrap(),
        Err(WriteError::NotSent(NotSentReason::NotReadYet))
    );
    assert_eq!(rig.script.count("write"), 0);
    let mut milestones = rig.bus.watch_milestones();
    milestones
        .wait_for(|by_device| by_device[&name("plc")].first_reading_at.is_some())
        .await
        .unwrap();
    assert!(rig.write("plc").await.unwrap().is_ok());
    let operations: Vec<String> = rig
        .script
        .since(0)
        .into_iter()
        .map(|(_, operation)| operation)
        .take(3)
        .collect();
    assert_eq!(
        operations,
        ["connect", "read holding:0 of 1", "write holding:0 of 1"]
    );
}

#[tokio::test(start_paused = true)]
async fn unresponsive_device_does_not_delay_its_neighbours_takeover() {
    let rig = rig(
        &[("dead", 1), ("healthy", 2)],
        100,
        1_000,
        BusOptions::default(),
    );
    rig.script.set(1, UnitBehavior::Dead);
    let _task = rig.run();
    advance(1_500).await;
    assert!(rig.write("healthy").await.unwrap().is_ok());
    let by_device = rig.bus.milestones();
    assert!(
        by_device[&name("healthy")].first_reading_at.is_some()
            && by_device[&name("dead")].first_reading_at.is_none(),
        "{by_device:?}"
    );
    assert!(
        by_device[&name("dead")].connected_at.is_some(),
        "the connection belongs to the address, not to the unit"
    );
}

#[tokio::test]
async fn milestones_are_reached_in_order_despite_a_rejected_tag() {
    let tags = [
        ("a", tag("input:0", ValueType::F32)),
        ("missing", tag("input:100", ValueType::U16)),
    ];
    let (_plant, spec) = plant(
        &[("chiller", device("127.0.0.1:1", 1, "chiller", &tags))],
        loopback(),
    )
    .await;
    let bus = Bus::start(spec, BusOptions::default());
    bus.wait_for_milestone(|device| device.first_reading_at.is_some())
        .await;
    let reached = bus.bus.milestones()[&name("chiller")];
    assert!(
        reached.connected_at <= reached.first_reading_at,
        "{reached:?}"
    );
    assert_eq!(
        (reached.claimed_at, reached.fenced_at),
        (None, None),
        "the device does not compare epochs"
    );
    bus.stop().await;
}

#[tokio::test]
async fn write_only_device_is_connected_and_claimed_before_a_write() {
    let write_only = TagSpec {
        access: Access::Write,
        ..tag("holding:5", ValueType::U16)
    };
    let register = Register::parse("holding:100").unwrap();
    let bank = device("127.0.0.1:1", 1, "bank", &[("command", write_only)]);
    let (plant, spec) = plant(
        &[(
            "bank",
            DeviceSpec {
                fencing: Fencing::DeviceToken { register },
                ..bank
            },
        )],
        loopback(),
    )
    .await;
    let bus = Bus::start(
        spec,
        BusOptions {
            epoch: Epoch(3),
            ..BusOptions::default()
        },
    );
    bus.wait_for_milestone(|device| {
        device.connected_at.is_some()
            && device.claimed_at.is_some()
            && device.first_reading_at.is_some()
    })
    .await;
    bus.bus
        .write(&name("bank"), &name("command"), Value::U64(7), || Ok(()))
        .await
        .unwrap();
    let claims: Vec<bool> = plant.writes().iter().map(|write| write.claim).collect();
    assert_eq!(claims, [true, false]);
    assert_eq!(
        bus.bus.stats().devices[&name("bank")].health,
        HealthState::Online
    );
    bus.stop().await;
}

#[tokio::test]
async fn device_is_not_written_before_its_first_complete_read() {
    let tags = [
        ("a", tag("holding:0", ValueType::U16)),
        ("b", tag("holding:100", ValueType::U16)),
    ];
    let (plant, spec) = plant(
        &[(
            "bank",
            with_short_timeout(device("127.0.0.1:1", 1, "bank", &tags)),
        )],
        loopback(),
    )
    .await;
    plant.inject("bank", Some(Fault::NoAnswer));
    let bus = Bus::start(spec, BusOptions::default());
    let error = bus
        .bus
        .write(&name("bank"), &name("a"), Value::U64(7), || Ok(()))
        .await
        .unwrap_err();
    assert!(
        matches!(
            error,
            WriteError::NotSent(NotSentReason::NotReadYet | NotSentReason::Driver(_))
        ),
        "{error}"
    );
    plant.inject("bank", None);
    bus.wait_for_milestone(|device| device.first_reading_at.is_some())
        .await;
    bus.bus
        .write(&name("bank"), &name("a"), Value::U64(7), || Ok(()))
        .await
        .unwrap();
    assert_eq!(plant.writes().len(), 1);
    bus.stop().await;
}
