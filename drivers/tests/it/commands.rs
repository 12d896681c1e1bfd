//! Tests the order of commands and polls on a bus. The clock is paused, so the host's speed does
//! not matter.

use crate::scripted::{Script, UnitBehavior};
use crate::support::{Readings, device, name, tag};
use labkeeper_drivers::bus::{QUEUE_LEN, WriteStatus};
use labkeeper_drivers::{BusHandle, BusOptions, Clock, NotSentReason, WriteError, buses};
use labkeeper_model::site::{TagSpec, ValueType};
use labkeeper_model::{BadReason, Quality, Timestamp, Value};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// A clock that does not advance. A clock that was set back behaves like this for a while.
struct FrozenClock;

impl Clock for FrozenClock {
    fn now(&self) -> Timestamp {
        Timestamp(1_000)
    }

    fn boot_ns(&self) -> u64 {
        1_000
    }
}

/// The start of the second poll: 100 ms to connect, plus ten requests of 100 ms.
const SECOND_POLL_MS: u64 = 1_100;

struct Bus {
    bus: BusHandle,
    script: Script,
    readings: Readings,
    cancel: CancellationToken,
    task: JoinHandle<Option<String>>,
}

/// Starts a bus and waits for the first poll. Device "d" has ten non-adjacent registers, so a poll
/// takes ten requests of 100 ms. Polls follow each other without a pause.
async fn start_bus() -> Bus {
    let tags: Vec<(String, TagSpec)> = (0..10)
        .map(|i| {
            (
                format!("t{i}"),
                tag(&format!("holding:{}", i * 2), ValueType::U16),
            )
        })
        .collect();
    let tags: Vec<(&str, TagSpec)> = tags
        .iter()
        .map(|(tag_name, spec)| (tag_name.as_str(), spec.clone()))
        .collect();
    let spec = buses([(name("d"), device("scripted:1", 1, "bank", &tags))].into_iter()).remove(0);
    let script = Script::new(Duration::from_millis(100));
    let driver_script = script.clone();
    let (sink, readings) = Readings::new();
    let (bus, factory) = BusHandle::open_with(
        move |spec| driver_script.driver(spec),
        spec,
        BusOptions::default(),
        sink,
        Arc::new(FrozenClock),
    );
    let cancel = CancellationToken::new();
    let task = tokio::spawn(factory.task(Arc::new(|| ())).run(cancel.clone()));
    advance(SECOND_POLL_MS + 10).await;
    Bus {
        bus,
        script,
        readings,
        cancel,
        task,
    }
}

impl Bus {
    fn write(&self, tag: &str) -> JoinHandle<Result<labkeeper_drivers::WriteReceipt, WriteError>> {
        let bus = self.bus.clone();
        let tag = name(tag);
        tokio::spawn(async move {
            let device = name("d");
            let write = bus.write(&device, &tag, Value::U64(1), || Ok(()));
            // The timeout runs on the paused clock. A write that is never executed fails the test
            // instead of polling forever.
            tokio::time::timeout(Duration::from_secs(60), write)
                .await
                .expect("the write should be executed")
        })
    }

    /// Measures tags, and returns their qualities.
    fn measure(&self, tags: &'static [&'static str]) -> JoinHandle<Vec<Quality>> {
        let bus = self.bus.clone();
        tokio::spawn(async move {
            let measured = bus.measure("d", tags).await.unwrap();
            measured
                .into_iter()
                .map(|measured| measured.sample.quality)
                .collect()
        })
    }

    /// Returns the driver's operations since the start of the second poll, with their times in ms.
    fn timeline(&self) -> Vec<(u64, String)> {
        self.script
            .since(SECOND_POLL_MS)
            .into_iter()
            .map(|(at, operation)| (at - SECOND_POLL_MS, operation))
            .collect()
    }

    fn operations(&self, count: usize) -> Vec<String> {
        self.timeline()
            .into_iter()
            .map(|(_, operation)| operation)
            .take(count)
            .collect()
    }
}

async fn advance(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

#[tokio::test(start_paused = true)]
async fn write_runs_before_the_rest_of_a_poll() {
    let bus = start_bus().await;
    advance(140).await;
    // The second request of the poll is in flight.
    bus.write("t9").await.unwrap().unwrap();
    let seen: Vec<(u64, String)> = bus.timeline().into_iter().take(3).collect();
    let expected = [
        (0, "read holding:0 of 1"),
        (100, "read holding:2 of 1"),
        (200, "write holding:18 of 1"),
    ];
    assert_eq!(
        seen,
        expected.map(|(at, operation)| (at, operation.to_owned()))
    );
    advance(10).await;
    assert_eq!(
        bus.timeline()[3],
        (300, "read holding:4 of 1".into()),
        "the poll resumes where it was interrupted"
    );
}

#[tokio::test(start_paused = true)]
async fn writes_run_before_reads_and_both_before_polls() {
    let bus = start_bus().await;
    advance(40).await;
    let handle = bus.bus.clone();
    let tag = name("t8");
    let read = tokio::spawn(async move { handle.read(&name("d"), &tag).await });
    advance(10).await;
    let write = bus.write("t9");
    write.await.unwrap().unwrap();
    read.await.unwrap().unwrap();
    assert_eq!(
        bus.operations(3),
        [
            "read holding:0 of 1",
            "write holding:18 of 1",
            "read holding:16 of 1"
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn command_flood_does_not_starve_polling() {
    let bus = start_bus().await;
    advance(40).await;
    let flood: Vec<_> = (0..4)
        .map(|_| {
            let handle = bus.bus.clone();
            tokio::spawn(async move {
                loop {
                    let _ = handle
                        .write(&name("d"), &name("t0"), Value::U64(1), || Ok(()))
                        .await;
                }
            })
        })
        .collect();
    advance(60_000).await;
    flood.iter().for_each(JoinHandle::abort);
    let timeline = bus.timeline();
    let polls = timeline
        .iter()
        .filter(|(_, operation)| operation.starts_with("read"))
        .count();
    let writes = timeline
        .iter()
        .filter(|(_, operation)| operation.starts_with("write"))
        .count();
    // There are 600 requests of 100 ms. One in 33 is a poll request.
    assert!(
        (16..=20).contains(&polls),
        "{polls} polls among {writes} writes"
    );
    assert!(writes >= 570, "{writes}");
}

#[tokio::test(start_paused = true)]
async fn full_queue_rejects_immediately() {
    let bus = start_bus().await;
    // A poll request is in flight, so the queue is not drained.
    let waiting: Vec<_> = (0..QUEUE_LEN).map(|_| bus.write("t0")).collect();
    advance(1).await;
    assert_eq!(bus.bus.stats().queues().writes, QUEUE_LEN);
    let refused = bus.write("t0").await.unwrap();
    assert_eq!(refused, Err(WriteError::NotSent(NotSentReason::Busy)));
    assert_eq!(bus.bus.stats().queues().writes_refused, 1);
    assert_eq!(bus.bus.mailbox(), (QUEUE_LEN, 2 * QUEUE_LEN, 1));
    for write in waiting {
        assert!(write.await.unwrap().is_ok());
    }
}

#[tokio::test(start_paused = true)]
async fn cancelled_write_is_not_sent() {
    let bus = start_bus().await;
    let cancelled = bus.write("t0");
    advance(1).await;
    cancelled.abort();
    bus.write("t1").await.unwrap().unwrap();
    let writes: Vec<String> = bus
        .operations(usize::MAX)
        .into_iter()
        .filter(|operation| operation.starts_with("write"))
        .collect();
    assert_eq!(writes, ["write holding:2 of 1"]);
}

#[tokio::test(start_paused = true)]
async fn write_cancelled_while_the_socket_is_full_is_not_sent() {
    let bus = start_bus().await;
    bus.script.set_send_delay(Duration::from_millis(50));
    let cancelled = bus.write("t0");
    advance(110).await;
    cancelled.abort();
    bus.write("t1").await.unwrap().unwrap();
    let writes: Vec<String> = bus
        .operations(usize::MAX)
        .into_iter()
        .filter(|operation| operation.starts_with("write"))
        .collect();
    assert_eq!(writes, ["write holding:2 of 1"]);
    let statuses: Vec<WriteStatus> = bus
        .bus
        .write_records()
        .into_iter()
        .map(|entry| entry.status)
        .collect();
    assert_eq!(
        statuses,
        [WriteStatus::NotSent, WriteStatus::Acknowledged],
        "the cancelled write had been waiting for the socket"
    );
}

#[tokio::test(start_paused = true)]
async fn stop_is_immediate_and_reports_writes_that_may_have_been_sent() {
    let bus = start_bus().await;
    let sent = bus.write("t0");
    advance(100).await;
    let queued = bus.write("t1");
    advance(1).await;
    bus.cancel.cancel();
    let stopped_at = tokio::time::Instant::now();
    bus.task.await.unwrap();
    assert_eq!(
        stopped_at.elapsed(),
        Duration::ZERO,
        "the bus does not wait for the request in flight"
    );
    assert!(matches!(
        sent.await.unwrap(),
        Err(WriteError::MayHaveReached(_))
    ));
    assert_eq!(
        queued.await.unwrap(),
        Err(WriteError::NotSent(NotSentReason::Stopped))
    );
    assert_eq!(
        bus.script.since(0).last().unwrap().1,
        "dropped",
        "the driver and its connection were dropped"
    );
}

#[tokio::test(start_paused = true)]
async fn sample_times_increase_even_if_the_clock_is_frozen() {
    let mut bus = start_bus().await;
    let mut last = None;
    for _ in 0..50 {
        let reading = bus.readings.next().await;
        if reading.tag == "t0" {
            assert!(
                last < Some(reading.sample.time),
                "{last:?} {:?}",
                reading.sample.time
            );
            last = Some(reading.sample.time);
        }
    }
    assert!(last > Some(Timestamp(1_000)));
}

#[tokio::test(start_paused = true)]
async fn waiting_measurements_share_a_later_read_and_alternate_with_polls() {
    let bus = start_bus().await;
    advance(40).await;
    let first = bus.measure(&["t9"]);
    advance(100).await;
    // The first measurement's request is in flight. These two must not get its result.
    let second = bus.measure(&["t9"]);
    let third = bus.measure(&["t9", "t8"]);
    for measurement in [first, second, third] {
        assert!(
            measurement
                .await
                .unwrap()
                .iter()
                .all(|quality| *quality == Quality::Good)
        );
    }
    advance(250).await;
    assert_eq!(
        bus.operations(8),
        [0, 18, 2, 16, 4, 18, 6, 8].map(|register| format!("read holding:{register} of 1"))
    );
}

#[tokio::test(start_paused = true)]
async fn write_runs_before_the_rest_of_a_measurement() {
    let bus = start_bus().await;
    advance(40).await;
    let measurement = bus.measure(&["t8", "t9"]);
    advance(100).await;
    bus.write("t7").await.unwrap().unwrap();
    measurement.await.unwrap();
    assert_eq!(
        bus.operations(3),
        [
            "read holding:0 of 1",
            "read holding:16 of 1",
            "write holding:14 of 1"
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn failed_measurement_has_a_bad_quality() {
    let bus = start_bus().await;
    bus.script.reject_tag(Some(8));
    assert_eq!(
        bus.measure(&["t8", "t9"]).await.unwrap(),
        [Quality::Bad(BadReason::DeviceError), Quality::Good]
    );
    bus.script.set(1, UnitBehavior::Dead);
    assert_eq!(
        bus.measure(&["t9"]).await.unwrap(),
        [Quality::Bad(BadReason::Timeout)]
    );
}

#[tokio::test(start_paused = true)]
async fn written_tag_is_outdated_until_it_is_read() {
    let bus = start_bus().await;
    let is_outdated = |tag: &str| bus.bus.last_reading("d", tag).unwrap().1;
    bus.write("t9").await.unwrap().unwrap();
    assert_eq!((is_outdated("t8"), is_outdated("t9")), (false, true));
    bus.measure(&["t9"]).await.unwrap();
    assert!(!is_outdated("t9"));
}
