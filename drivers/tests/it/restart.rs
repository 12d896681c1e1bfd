//! Tests that the handles of a bus stay valid when its task fails and is restarted. The supervisor
//! relies on this.

use crate::rig::{Rig, advance, rig};
use crate::scripted::UnitBehavior;
use labkeeper_drivers::{BusOptions, NotSentReason, WriteError};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

const STOPPED: WriteError = WriteError::NotSent(NotSentReason::Stopped);

fn two_units() -> Rig {
    rig(
        &[("bad", 1), ("healthy", 2)],
        100,
        1_000,
        BusOptions::default(),
    )
}

#[tokio::test(start_paused = true)]
async fn panic_fails_pending_commands_and_the_next_task_continues() {
    let rig = two_units();
    let task = rig.run();
    advance(1_005).await;
    let milestones = rig.bus.milestones();
    let requests = rig.bus.stats().requests;
    rig.script.set(1, UnitBehavior::Panic);
    // A poll of the other unit is in flight. The write to "bad" runs next, and the driver panics on
    // it.
    let sent = rig.write("bad");
    let waiting = rig.write("healthy");
    assert!(task.await.unwrap_err().is_panic());
    assert!(
        matches!(sent.await.unwrap(), Err(WriteError::MayHaveReached(_))),
        "the frame had been sent"
    );
    assert_eq!(waiting.await.unwrap(), Err(STOPPED));
    assert_eq!(
        rig.write("healthy").await.unwrap(),
        Err(STOPPED),
        "no task is running"
    );
    assert_eq!(
        rig.script.count("dropped"),
        1,
        "the driver and its connection were dropped"
    );
    assert_eq!(
        rig.bus.write_records().len(),
        1,
        "the trace contains the interrupted write"
    );

    rig.script.set(1, UnitBehavior::Healthy);
    let _task = rig.run();
    assert_eq!(
        rig.write("healthy").await.unwrap().map(|_| ()),
        Ok(()),
        "the same owner has already read the device"
    );
    advance(1_000).await;
    assert_eq!(rig.bus.milestones(), milestones);
    assert!(
        rig.bus.stats().requests > requests + 15,
        "the counters continue: {:?}",
        rig.bus.stats()
    );
}

#[tokio::test(start_paused = true)]
async fn hanging_driver_stops_reporting_progress() {
    let rig = two_units();
    let last_progress = Arc::new(Mutex::new(Instant::now()));
    let recorder = Arc::clone(&last_progress);
    let task = rig.run_with(Arc::new(move || *recorder.lock().unwrap() = Instant::now()));
    advance(1_000).await;
    assert!(last_progress.lock().unwrap().elapsed() <= Duration::from_millis(100));
    rig.script.set(1, UnitBehavior::Hang);
    advance(60_000).await;
    assert!(last_progress.lock().unwrap().elapsed() > rig.factory.longest_step());
    let waiting = rig.write("healthy");
    advance(1).await;
    task.abort();
    assert!(task.await.unwrap_err().is_cancelled());
    assert_eq!(waiting.await.unwrap(), Err(STOPPED));
    rig.script.set(1, UnitBehavior::Healthy);
    let _task = rig.run();
    assert!(rig.write("healthy").await.unwrap().is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_idle_bus_reports_progress_every_second() {
    let rig = rig(&[("rare", 1)], 3_600_000, 1_000, BusOptions::default());
    let progress_reports = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&progress_reports);
    let _task = rig.run_with(Arc::new(move || {
        count.fetch_add(1, Ordering::SeqCst);
    }));
    advance(60_500).await;
    assert!(
        (60..70).contains(&progress_reports.load(Ordering::SeqCst)),
        "{progress_reports:?}"
    );
    assert_eq!(rig.script.count("read"), 1);
}

#[tokio::test(start_paused = true)]
async fn replaced_task_exits_and_gets_no_more_commands() {
    let rig = two_units();
    let first = rig.run();
    advance(1_000).await;
    let second = rig.run();
    advance(1_000).await;
    assert!(first.is_finished() && !second.is_finished());
    assert!(rig.write("healthy").await.unwrap().is_ok());
    assert_eq!(rig.script.count("dropped"), 1);
}
