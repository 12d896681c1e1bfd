//! Tests the keys `alive` and `max_age`, and the reports of missed changes, on a paused clock.

use crate::rig::{Rig, advance, rig, rig_of};
use crate::support::{device, name, tag};
use labkeeper_drivers::driver::{Change, Pushed, Reading};
use labkeeper_drivers::{BusOptions, ValueStatus};
use labkeeper_model::site::{Alive, DeviceSpec, MqttSource, TagSpec, ValueType};
use labkeeper_model::{Quality, UncertainReason, Value};
use std::time::Duration;

const STALE: Quality = Quality::Uncertain(UncertainReason::Stale);
const NOT_LIVE: Quality = Quality::Uncertain(UncertainReason::Source);

/// Starts a device with the polled tag "a", the pushed tag "life", and the tag "slow", which is
/// polled once.
fn start(change: impl FnOnce(&mut DeviceSpec)) -> Rig {
    let register = tag("holding:0", ValueType::U16);
    let life = TagSpec {
        source: MqttSource::default().into(),
        ..register.clone()
    };
    let slow = TagSpec {
        poll: Some(Duration::from_secs(3_600)),
        ..register.clone()
    };
    let tags = [("a", register), ("life", life), ("slow", slow)];
    let mut spec = DeviceSpec {
        poll: Duration::from_millis(100),
        ..device("127.0.0.1:1", 1, "bank", &tags)
    };
    change(&mut spec);
    let rig = rig_of([(name("d"), spec)], BusOptions::default());
    rig.run();
    rig
}

/// Pushes a value of "life", waits, and returns the qualities of the three tags.
async fn after(rig: &Rig, life: u64, ms: u64) -> [Quality; 3] {
    rig.script.push(Some(Pushed::Reading {
        device: 0,
        tag: 1,
        reading: Reading::Value(Value::U64(life)),
    }));
    advance(ms).await;
    ["a", "life", "slow"].map(|tag| rig.bus.last_reading("d", tag).unwrap().0.sample.quality)
}

#[tokio::test(start_paused = true)]
async fn stopped_counter_spoils_the_other_tags_but_forbids_no_write() {
    let rig = start(|spec| {
        spec.alive = Some(Alive {
            tag: name("life"),
            equals: None,
            changes_within: Some(Duration::from_secs(1)),
            also: vec![],
        })
    });
    assert_eq!(after(&rig, 1, 500).await, [STALE, Quality::Good, STALE]);
    assert_eq!(rig.bus.value_statuses(), [ValueStatus::Unknown]);
    assert_eq!(after(&rig, 2, 500).await, [Quality::Good; 3]);
    assert_eq!(
        after(&rig, 2, 1_000).await,
        [NOT_LIVE, Quality::Good, NOT_LIVE]
    );
    assert!(
        matches!(&rig.bus.value_statuses()[0], ValueStatus::Unusable(reason) if reason.contains("life has not changed"))
    );
    rig.write("d").await.unwrap().unwrap();
    assert_eq!(
        after(&rig, 3, 500).await,
        [Quality::Good, Quality::Good, NOT_LIVE],
        "a tag recovers only by a new reading"
    );
}

#[tokio::test(start_paused = true)]
async fn max_age_of_a_tag_replaces_that_of_its_device() {
    let rig = start(|spec| {
        spec.max_age = Some(Duration::from_millis(200));
        for (tag, seconds) in [("a", 1), ("life", 2)] {
            spec.tags.get_mut(tag).unwrap().max_age = Some(Duration::from_secs(seconds));
        }
    });
    assert_eq!(after(&rig, 1, 500).await, [Quality::Good; 3]);
    assert_eq!(
        after(&rig, 1, 1_800).await,
        [STALE, Quality::Good, Quality::Good]
    );
    assert_eq!(after(&rig, 1, 2_500).await, [STALE, STALE, Quality::Good]);
}

#[tokio::test(start_paused = true)]
async fn lost_changes_are_reported_for_a_minute() {
    let rig = start(|_| {});
    rig.script.push(Some(Pushed::Dropped {
        device: 0,
        tag: 1,
        count: 3,
    }));
    advance(59_000).await;
    assert!(rig.bus.missed_changes()[0].is_some());
    advance(2_000).await;
    assert_eq!(rig.bus.missed_changes(), [None]);
}

#[tokio::test(start_paused = true)]
async fn age_of_a_reading_from_a_block_counts_from_its_own_time() {
    let rig = start(|spec| spec.max_age = Some(Duration::from_secs(1)));
    advance(5_000).await;
    for (age_ms, expected) in [(2_000, STALE), (200, Quality::Good)] {
        let taken_at = (tokio::time::Instant::now() - Duration::from_millis(age_ms)).into_std();
        rig.script.push(Some(Pushed::Block(vec![(
            Change {
                device: 0,
                tag: 1,
                reading: Reading::Value(Value::U64(7)),
            },
            taken_at,
        )])));
        advance(200).await;
        assert_eq!(
            rig.bus.last_reading("d", "life").unwrap().0.sample.quality,
            expected
        );
    }
}

#[tokio::test(start_paused = true)]
async fn safe_value_overtakes_queued_samples_and_loses_none() {
    let rig = rig(&[("d", 1)], 1_000, 100, BusOptions::default());
    rig.run();
    advance(500).await;
    rig.script.set_backlog(50);
    rig.bus
        .write_priority(&name("d"), &name("a"), Value::U64(0), None, || Ok(()))
        .await
        .unwrap();
    advance(100).await;
    let log = rig.script.since(500);
    assert!(
        log.iter()
            .take(2)
            .any(|(_, operation)| operation.starts_with("write")),
        "{log:?}"
    );
    assert_eq!(rig.script.count("batch"), 50);
}

#[tokio::test(start_paused = true)]
async fn queued_samples_are_delivered_at_a_shutdown_and_counted_at_an_abort() {
    for is_planned in [true, false] {
        let rig = rig(&[("d", 1)], 1_000, 100, BusOptions::default());
        let task = rig.run();
        advance(333).await;
        rig.script.set_backlog(5);
        if is_planned {
            rig.bus.shut_down(Duration::from_secs(1)).await;
        }
        task.abort();
        drop(task.await);
        assert_eq!(
            (
                rig.script.count("batch") == 5,
                rig.bus.missed_changes()[0].is_none()
            ),
            (is_planned, is_planned)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn priority_read_overtakes_queued_samples_and_loses_none() {
    let rig = rig(&[("d", 1)], 1_000, 100, BusOptions::default());
    rig.run();
    advance(500).await;
    rig.script.set_backlog(200);
    rig.bus.read_priority(&name("d"), &name("a")).await.unwrap();
    advance(100).await;
    let log = rig.script.since(500);
    assert!(
        log.iter()
            .take(3)
            .any(|(_, operation)| operation.starts_with("read")),
        "{log:?}"
    );
    assert_eq!(rig.script.count("batch"), 200);
}
