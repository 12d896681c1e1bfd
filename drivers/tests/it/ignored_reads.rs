//! Tests that a request without a response spoils only its own tags, and hides no outage. The clock
//! is paused.

use crate::rig::{Rig, advance, rig_of};
use crate::scripted::UnitBehavior;
use crate::support::{device, name, tag};
use labkeeper_drivers::{BusOptions, HealthState};
use labkeeper_model::Quality;
use labkeeper_model::site::{DeviceSpec, ValueType};
use std::time::Duration;

const TAGS: [&str; 3] = ["a", "b", "c"];

fn start(ignored: &[usize]) -> Rig {
    let tags = TAGS.map(|name| (name, tag("holding:0", ValueType::U16)));
    let spec = DeviceSpec {
        poll: Duration::from_millis(100),
        timeout: Duration::from_secs(1),
        ..device("scripted:1", 1, "bank", &tags)
    };
    let rig = rig_of([(name("d"), spec)], BusOptions::default());
    rig.script.ignore_tags(ignored);
    rig.run();
    rig
}

fn bad_tags(rig: &Rig) -> Vec<usize> {
    (0..TAGS.len())
        .filter(|tag| {
            rig.bus
                .last_reading("d", TAGS[*tag])
                .unwrap()
                .0
                .sample
                .quality
                != Quality::Good
        })
        .collect()
}

#[tokio::test(start_paused = true)]
async fn other_tags_stay_good_and_the_ignored_ones_recover() {
    for ignored in [&[0][..], &[1], &[2], &[0, 1], &[0, 2], &[1, 2]] {
        let mut rig = start(ignored);
        advance(20_000).await;
        rig.readings.clear();
        assert_ne!(
            rig.bus
                .read(&name("d"), &name(TAGS[ignored[0]]))
                .await
                .unwrap()
                .quality,
            Quality::Good
        );
        // These readings span at least one retry.
        for _ in 0..2_000 {
            let reading = rig.readings.next().await;
            let is_ignored = ignored.iter().any(|tag| TAGS[*tag] == reading.tag);
            assert_eq!(
                reading.sample.quality != Quality::Good,
                is_ignored,
                "{ignored:?}: {reading:?}"
            );
        }
        assert_eq!(rig.bus.stats().devices["d"].health, HealthState::Degraded);
        rig.write("d").await.unwrap().unwrap();
        rig.script.ignore_tags(&[]);
        advance(65_000).await;
        assert_eq!(
            (bad_tags(&rig), rig.bus.stats().devices["d"].health),
            (vec![], HealthState::Online)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn dead_device_is_silent_after_one_timeout_and_offline_after_three() {
    for ignored in [&[][..], &[0], &[2]] {
        let rig = start(ignored);
        advance(40_000).await;
        rig.script.set(1, UnitBehavior::Dead);
        advance(1_150).await;
        assert!(
            rig.bus.stats().devices["d"].is_silent && bad_tags(&rig) == [0, 1, 2],
            "{ignored:?}"
        );
        advance(2_700).await;
        for _ in 0..100 {
            assert_eq!(
                rig.bus.stats().devices["d"].health,
                HealthState::Offline,
                "{ignored:?}"
            );
            advance(1_000).await;
        }
        rig.script.set(1, UnitBehavior::Healthy);
        advance(30_000).await;
        assert_eq!(bad_tags(&rig), ignored);
    }
}

#[tokio::test(start_paused = true)]
async fn device_may_change_to_a_mode_in_which_only_the_ignored_tag_works() {
    let rig = start(&[0]);
    advance(20_000).await;
    rig.script.ignore_tags(&[1, 2]);
    advance(30_000).await;
    assert_eq!(bad_tags(&rig), [1, 2]);
}
