//! Tests how a bus judges and schedules the requests of ramps, on a paused clock.

use crate::rig::{Rig, advance, rig_of};
use crate::support::{device, name, tag};
use labkeeper_drivers::BusOptions;
use labkeeper_drivers::WriteDenied;
use labkeeper_drivers::bus::WriteRules;
use labkeeper_model::site::{Heartbeat, Limits, TagSpec, ValueType};
use labkeeper_model::{Name, Value};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const SAFE: Value = Value::U64(0);
/// The time of one request in the rig.
const REQUEST: Duration = Duration::from_millis(10);

/// Allows only the safe value.
struct Tripped;

impl WriteRules for Tripped {
    fn check_tag(&self, _: &Name, _: &Name, value: &Value) -> Result<(), WriteDenied> {
        if *value == SAFE {
            Ok(())
        } else {
            Err("tripped".into())
        }
    }
}

/// A magnet whose safe value is below its limits, and a pump with a heartbeat on the same line.
fn magnet_and_pump(options: BusOptions) -> Rig {
    let current = TagSpec {
        limits: Some(Limits {
            min: 10.0,
            max: 50.0,
        }),
        safe: Some(SAFE),
        ..tag("holding:0", ValueType::U16)
    };
    let mut magnet = device("scripted:1", 1, "bank", &[("a", current)]);
    magnet.poll = Duration::from_millis(100);

    let mut pump = device(
        "scripted:1",
        2,
        "bank",
        &[("a", tag("holding:0", ValueType::U16))],
    );
    pump.poll = magnet.poll;
    pump.heartbeat = Some(Heartbeat {
        tag: name("a"),
        every: Duration::from_millis(500),
    });

    rig_of([(name("magnet"), magnet), (name("pump"), pump)], options)
}

async fn is_written(rig: &Rig, value: u64, target: Option<u64>) -> bool {
    rig.bus
        .towards(target.map(Value::U64))
        .with_deadline(None)
        .write_priority(&name("magnet"), &name("a"), Value::U64(value), None, || {
            Ok(())
        })
        .await
        .is_ok()
}

/// Starts more ramps than the line can serve.
fn flood_with_ramps(rig: &Rig) {
    for _ in 0..50 {
        let bus = rig.bus.towards(Some(SAFE));
        tokio::spawn(async move {
            let magnet = name("magnet");
            let current = name("a");
            loop {
                bus.read_priority(&magnet, &current).await.unwrap();
                bus.write_priority(&magnet, &current, Value::U64(20), None, || Ok(()))
                    .await
                    .unwrap();
            }
        });
    }
}

#[tokio::test(start_paused = true)]
async fn step_may_be_outside_the_limits_only_if_its_target_is_accepted() {
    let rig = magnet_and_pump(BusOptions::default());
    let _task = rig.run();

    assert!(is_written(&rig, 80, Some(40)).await);
    assert!(is_written(&rig, 40, Some(90)).await);
    assert!(!is_written(&rig, 80, Some(90)).await);
    assert!(!is_written(&rig, 80, None).await);
    assert!(!is_written(&rig, 70_000, Some(40)).await);
}

#[tokio::test(start_paused = true)]
async fn rules_judge_a_step_by_its_target() {
    let rig = magnet_and_pump(BusOptions {
        rules: Arc::new(Tripped),
        ..BusOptions::default()
    });
    let _task = rig.run();

    for step in [80, 30, 5, 0] {
        assert!(is_written(&rig, step, Some(0)).await, "{step}");
    }
    assert!(!is_written(&rig, 30, Some(20)).await);
    assert!(!is_written(&rig, 30, None).await);
}

#[tokio::test(start_paused = true)]
async fn ramps_leave_time_for_polls_and_heartbeats() {
    let rig = magnet_and_pump(BusOptions::default());
    let _task = rig.run();
    flood_with_ramps(&rig);
    advance(10_000).await;

    let polls = rig.script.count("read holding:0 of 2");
    let heartbeats = rig.script.count("write holding:0 of 2");
    let steps = rig.script.count("write holding:0 of 1");
    assert!(polls >= 90, "{polls}");
    assert!(heartbeats >= 19, "{heartbeats}");
    assert!(steps >= 300, "{steps}");
}

#[tokio::test(start_paused = true)]
async fn safe_values_and_commands_do_not_wait_behind_ramps() {
    let rig = magnet_and_pump(BusOptions::default());
    let _task = rig.run();
    flood_with_ramps(&rig);
    advance(1_100).await;

    for target in [None, Some(0)] {
        let began = Instant::now();
        assert!(is_written(&rig, 0, target).await);
        assert!(began.elapsed() <= 2 * REQUEST, "{:?}", began.elapsed());
    }

    let began = Instant::now();
    rig.write("pump").await.unwrap().unwrap();
    assert!(began.elapsed() <= 3 * REQUEST, "{:?}", began.elapsed());
}
