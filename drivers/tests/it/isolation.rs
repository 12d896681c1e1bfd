//! Tests that a slow, dead or busy unit on a shared bus cannot starve another unit.

use crate::rig::{advance, rig};
use crate::scripted::UnitBehavior;
use crate::support::name;
use labkeeper_drivers::bus::QUEUE_LEN;
use labkeeper_drivers::{BusOptions, HealthState, NotSentReason, WriteError};
use labkeeper_model::Value;
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn commands_for_one_unit_do_not_block_another_unit() {
    let rig = rig(
        &[("busy", 1), ("healthy", 2)],
        10_000,
        1_000,
        BusOptions::default(),
    );
    let _task = rig.run();
    advance(1_000).await;
    let mut waiting: Vec<_> = (0..QUEUE_LEN).map(|_| rig.write("busy")).collect();
    tokio::task::yield_now().await;
    let overflow = rig.write("busy");
    let neighbour = rig.write("healthy");
    neighbour
        .await
        .unwrap()
        .expect("the other unit's queue has room");
    assert!(
        rig.script.count("write holding:0 of 1") <= 2,
        "the write waits for at most the request in flight and one more"
    );
    waiting.push(overflow);
    let mut outcomes = vec![];
    for write in waiting {
        outcomes.push(write.await.unwrap());
    }
    let busy = outcomes
        .iter()
        .filter(|outcome| **outcome == Err(WriteError::NotSent(NotSentReason::Busy)))
        .count();
    let done = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
    assert!(busy <= 1 && busy + done == QUEUE_LEN + 1, "{outcomes:?}");
    assert_eq!(
        rig.bus.stats().devices[&name("healthy")]
            .queues
            .writes_refused,
        0
    );
}

#[tokio::test(start_paused = true)]
async fn each_device_has_its_own_queue() {
    let rig = rig(
        &[("busy", 1), ("healthy", 2)],
        10_000,
        1_000,
        BusOptions::default(),
    );
    // The bus task is not running, so the queues are not drained.
    let waiting: Vec<_> = (0..=QUEUE_LEN).map(|_| rig.write("busy")).collect();
    let neighbour = rig.write("healthy");
    advance(1).await;
    let refused = waiting.iter().filter(|write| write.is_finished()).count();
    assert_eq!((refused, neighbour.is_finished()), (1, false));
    let stats = rig.bus.stats();
    assert_eq!(
        (
            stats.devices[&name("busy")].queues.writes,
            stats.devices[&name("healthy")].queues.writes
        ),
        (QUEUE_LEN, 1)
    );
}

/// Returns how often a unit is polled in 400 s while another unit on its bus is dead. The interval
/// is 100 ms and the timeout is 10 s. With backoff alone, the dead unit would use 57 % of the time.
async fn polls_beside_a_dead_neighbour(with_command_flood: bool) -> usize {
    let rig = rig(
        &[("dead", 1), ("healthy", 2)],
        100,
        10_000,
        BusOptions::default(),
    );
    let _task = rig.run();
    advance(1_000).await;
    rig.script.set(1, UnitBehavior::Dead);
    let before = rig.script.count("read holding:0 of 2");
    let bus = rig.bus.clone();
    let dead = name("dead");
    let flood = tokio::spawn(async move {
        if !with_command_flood {
            return;
        }
        loop {
            let refused = bus.write(&dead, &name("a"), Value::U64(1), || Ok(())).await;
            assert!(refused.is_err());
            advance(10).await;
        }
    });
    advance(400_000).await;
    flood.abort();
    let stats = rig.bus.stats();
    assert_eq!(stats.devices[&name("dead")].health, HealthState::Offline);
    assert_eq!(stats.devices[&name("healthy")].health, HealthState::Online);
    assert_eq!(
        stats.devices[&name("healthy")].poll_interval_effective,
        Duration::from_millis(100)
    );
    assert!(
        stats.devices[&name("dead")].errors.timeout >= 8,
        "the dead unit must be retried: {stats:?}"
    );
    rig.script.count("read holding:0 of 2") - before
}

#[tokio::test(start_paused = true)]
async fn dead_unit_leaves_its_neighbour_two_thirds_of_its_polls() {
    // There would be 4,000 polls at the configured interval, or 2,667 at 1.5 times that interval.
    let polls = polls_beside_a_dead_neighbour(false).await;
    assert!(polls >= 2_667, "{polls} of 4,000");
}

#[tokio::test(start_paused = true)]
async fn command_flood_for_a_dead_unit_does_not_starve_its_neighbour() {
    let polls = polls_beside_a_dead_neighbour(true).await;
    assert!(polls >= 2_667, "{polls} of 4,000");
}
