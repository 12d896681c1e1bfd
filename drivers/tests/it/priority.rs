//! Tests the priority lane on a paused clock.

use crate::rig::{Rig, advance, rig};
use crate::scripted::UnitBehavior;
use crate::support::name;
use labkeeper_drivers::bus::QUEUE_LEN;
use labkeeper_drivers::{BusOptions, NotSentReason, WriteError};
use labkeeper_model::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

fn two_units() -> Rig {
    rig(
        &[("heater", 1), ("pump", 2)],
        100,
        1_000,
        BusOptions::default(),
    )
}

fn write_priority(rig: &Rig, device: &str) -> JoinHandle<Result<(), WriteError>> {
    let bus = rig.bus.clone();
    let device = name(device);
    tokio::spawn(async move {
        bus.write_priority(&device, &name("a"), Value::U64(0), None, || Ok(()))
            .await
            .map(drop)
    })
}

#[tokio::test(start_paused = true)]
async fn priority_write_overtakes_a_full_queue() {
    let rig = two_units();
    let _task = rig.run();
    advance(1_000).await;
    let _queued: Vec<_> = (0..2 * QUEUE_LEN).map(|_| rig.write("heater")).collect();
    advance(1).await;
    assert_eq!(write_priority(&rig, "heater").await.unwrap(), Ok(()));
    assert!(
        rig.script.count("write") <= 3,
        "{:?}",
        rig.script.since(1_000)
    );
}

#[tokio::test(start_paused = true)]
async fn priority_write_needs_no_first_reading_and_ignores_the_backoff() {
    let rig = two_units();
    rig.script.set(1, UnitBehavior::Dead);
    let _task = rig.run();
    advance(60_000).await;
    assert!(matches!(
        write_priority(&rig, "heater").await.unwrap(),
        Err(WriteError::MayHaveReached(_))
    ));
    rig.script.set(1, UnitBehavior::Healthy);
    assert!(matches!(
        rig.write("heater").await.unwrap(),
        Err(WriteError::NotSent(_))
    ));
    assert_eq!(write_priority(&rig, "heater").await.unwrap(), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn waiting_command_finds_a_device_that_returns_during_its_backoff() {
    let rig = two_units();
    let _task = rig.run();

    // The backoff is random, so one outage could pass by chance.
    for _ in 0..10 {
        rig.script.set(1, UnitBehavior::Dead);
        advance(60_000).await;

        let returns_at = Instant::now() + Duration::from_secs(2);
        while rig.write("heater").await.unwrap().is_err() {
            if Instant::now() >= returns_at {
                rig.script.set(1, UnitBehavior::Healthy);
            }
            advance(100).await;
        }

        // One timeout of 1 s, and the 3 s that the healthy neighbour gets after it.
        assert!(returns_at.elapsed() < Duration::from_millis(4_500));
    }
}

#[tokio::test(start_paused = true)]
async fn dead_device_does_not_block_its_neighbour() {
    let rig = two_units();
    rig.script.set(1, UnitBehavior::Dead);
    let _task = rig.run();
    let _waiting: Vec<_> = (0..100).map(|_| write_priority(&rig, "heater")).collect();
    advance(20_000).await;
    assert_eq!(write_priority(&rig, "pump").await.unwrap(), Ok(()));
    assert!(
        rig.script.count("write") < 12 && rig.script.count("read") > 80,
        "{:?}",
        rig.script.since(0)
    );
}

#[tokio::test(start_paused = true)]
async fn bus_without_a_task_serves_the_lane_without_polling() {
    let rig = two_units();
    drop(rig.factory.task(Arc::new(|| ())));
    assert_eq!(
        write_priority(&rig, "heater").await.unwrap(),
        Err(WriteError::NotSent(NotSentReason::Stopped))
    );
    assert!(
        rig.factory.priority_run().is_none(),
        "an abandoned job leaves the lane"
    );
    let write = write_priority(&rig, "heater");
    advance(1).await;
    let run = rig.factory.priority_run().unwrap();
    assert!(
        rig.factory.priority_run().is_none(),
        "a bus has one connection"
    );
    run.await;
    assert_eq!(write.await.unwrap(), Ok(()));
    assert_eq!(
        ["write", "read"].map(|operation| rig.script.count(operation)),
        [1, 0]
    );
}

#[tokio::test(start_paused = true)]
async fn priority_write_needs_the_lease() {
    let rig = rig(
        &[("heater", 1)],
        100,
        1_000,
        BusOptions {
            lease_check: Arc::new(|| Err("no lease".into())),
            ..BusOptions::default()
        },
    );
    let _task = rig.run();
    assert!(matches!(
        write_priority(&rig, "heater").await.unwrap(),
        Err(WriteError::NotSent(_))
    ));
    assert_eq!(rig.script.count("write"), 0);
}

#[tokio::test(start_paused = true)]
async fn interruption_ends_a_slow_poll_and_spares_the_priority_write() {
    let rig = two_units();
    rig.script.set(2, UnitBehavior::Hang);
    let _task = rig.run();
    advance(1_000).await;
    let write = write_priority(&rig, "heater");
    for _ in 0..200 {
        advance(1).await;
        rig.bus.interrupt(&name("heater"));
    }
    assert!(write.is_finished(), "{:?}", rig.script.since(0));
    assert_eq!(write.await.unwrap(), Ok(()));
    assert!(
        rig.script
            .since(1_000)
            .iter()
            .all(|(_, operation)| !operation.starts_with("read")),
        "a late response may still arrive"
    );
}

#[tokio::test(start_paused = true)]
async fn jobs_keep_their_order_across_devices_and_an_abandoned_one_is_left_out() {
    let rig = two_units();
    let writes =
        ["pump", "heater", "heater", "pump", "heater"].map(|device| write_priority(&rig, device));
    advance(1).await;
    writes[1].abort();
    advance(1).await;

    let _task = rig.run();
    advance(1_000).await;

    let units: String = rig
        .script
        .since(0)
        .iter()
        .filter(|(_, operation)| operation.starts_with("write"))
        .filter_map(|(_, operation)| operation.chars().last())
        .collect();
    assert_eq!(units, "2121");
}
