//! Tests the checks before a write is sent, and the connection reset that discards unsent data when
//! a bus stops.

use crate::support::{Bus, bank, device, loopback, name, plant, tag};
use labkeeper_drivers::WriteDenied;
use labkeeper_drivers::bus::{WriteRules, WriteStatus};
use labkeeper_drivers::sim::Fault;
use labkeeper_drivers::{
    BusHandle, BusOptions, BusSpec, Clock, NotSentReason, SampleSink, SystemClock, WriteError,
    buses,
};
use labkeeper_model::site::{Heartbeat, ValueType};
use labkeeper_model::{Epoch, Name, Sample, SessionId, Timestamp, Value};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

#[tokio::test]
async fn write_rejected_by_its_guard_keeps_the_connection() {
    let lab = bank(&[("a", tag("holding:0", ValueType::U16))]).await;
    let connects = lab.bus.stats().connects;
    for _ in 0..10 {
        let refused = lab
            .bus
            .write(&name("bank"), &name("a"), Value::U64(1), || {
                Err("too late".into())
            })
            .await;
        assert_eq!(
            refused,
            Err(WriteError::NotSent(NotSentReason::Guard("too late".into())))
        );
        assert!(lab.bus.read(&name("bank"), &name("a")).await.is_ok());
    }
    assert_eq!(
        (lab.bus.stats().connects, lab.bus.stats().errors().total()),
        (connects, 0)
    );
    assert_eq!(lab.plant.writes(), []);
}

#[tokio::test]
async fn lease_is_checked_after_the_write_guard() {
    let has_lease = Arc::new(AtomicBool::new(true));
    let lease_check = Arc::clone(&has_lease);
    let lease_check = move || {
        if lease_check.load(Ordering::SeqCst) {
            Ok(())
        } else {
            Err("the lease has ended".into())
        }
    };
    let (plant, spec) = plant(
        &[(
            "bank",
            device(
                "127.0.0.1:1",
                1,
                "bank",
                &[("a", tag("holding:0", ValueType::U16))],
            ),
        )],
        loopback(),
    )
    .await;
    let bus = Bus::start(
        spec,
        BusOptions {
            lease_check: Arc::new(lease_check),
            ..BusOptions::default()
        },
    );
    bus.wait_for_milestone(|device| device.first_reading_at.is_some())
        .await;
    bus.bus
        .write(&name("bank"), &name("a"), Value::U64(1), || Ok(()))
        .await
        .unwrap();
    let outlasts_lease = move || {
        has_lease.store(false, Ordering::SeqCst);
        Ok(())
    };
    let refused = bus
        .bus
        .write(&name("bank"), &name("a"), Value::U64(2), outlasts_lease)
        .await;
    assert_eq!(
        refused,
        Err(WriteError::NotSent(NotSentReason::Guard(
            "the lease has ended".into()
        )))
    );
    assert_eq!(plant.writes().len(), 1);
    assert!(
        bus.bus.read(&name("bank"), &name("a")).await.is_ok(),
        "reads need no lease"
    );
    bus.stop().await;
}

/// Holds the tag `a`, and counts its refusals.
struct Held(tokio::sync::watch::Sender<u32>);

impl WriteRules for Held {
    fn check_tag(&self, _: &Name, tag: &Name, _: &Value) -> Result<(), WriteDenied> {
        if tag.as_str() != "a" {
            return Ok(());
        }
        self.0.send_modify(|count| *count += 1);
        Err("held".into())
    }
}

#[tokio::test]
async fn rules_and_deadline_apply_to_commands_priority_writes_and_heartbeats() {
    let mut spec = device(
        "127.0.0.1:1",
        1,
        "bank",
        &[
            ("a", tag("holding:0", ValueType::U16)),
            ("b", tag("holding:1", ValueType::U16)),
        ],
    );
    spec.heartbeat = Some(Heartbeat {
        tag: name("a"),
        every: Duration::from_millis(10),
    });
    let (plant, spec) = plant(&[("bank", spec)], loopback()).await;
    let (count, mut refusals) = tokio::sync::watch::channel(0);
    let bus = Bus::start(
        spec,
        BusOptions {
            rules: Arc::new(Held(count)),
            ..BusOptions::default()
        },
    );
    bus.wait_for_milestone(|device| device.first_reading_at.is_some())
        .await;
    let before = *refusals.borrow();
    tokio::time::timeout(
        Duration::from_secs(60),
        refusals.wait_for(|count| *count > before + 1),
    )
    .await
    .unwrap()
    .map(drop)
    .unwrap();
    for (tag, deadline, reason) in [
        ("a", None, "held"),
        ("b", Some(Timestamp(1)), "the deadline has passed"),
    ] {
        let handle = bus.bus.with_deadline(deadline);
        let refused = Err(WriteError::NotSent(NotSentReason::Guard(reason.into())));
        assert_eq!(
            handle
                .write(&name("bank"), &name(tag), Value::U64(1), || Ok(()))
                .await,
            refused
        );
        assert_eq!(
            handle
                .write_priority(&name("bank"), &name(tag), Value::U64(1), None, || Ok(()))
                .await,
            refused
        );
    }
    assert_eq!(plant.writes(), []);
    bus.stop().await;
}

#[tokio::test]
async fn every_write_is_traced_with_its_times_epoch_and_session() {
    let (plant, spec) = plant(
        &[(
            "bank",
            device(
                "127.0.0.1:1",
                1,
                "bank",
                &[("a", tag("holding:0", ValueType::U16))],
            ),
        )],
        loopback(),
    )
    .await;
    let bus = Bus::start(
        spec,
        BusOptions {
            epoch: Epoch(42),
            session: SessionId(7),
            ..BusOptions::default()
        },
    );
    bus.wait_for_milestone(|device| device.first_reading_at.is_some())
        .await;
    let began = SystemClock.boot_ns();
    let bank = name("bank");
    let a = name("a");
    bus.bus
        .write(&bank, &a, Value::U64(1), || Ok(()))
        .await
        .unwrap();
    bus.bus
        .write(&bank, &a, Value::U64(2), || Err("no".into()))
        .await
        .unwrap_err();
    plant.inject("bank", Some(Fault::Exception { code: 4 }));
    bus.bus
        .write(&bank, &a, Value::U64(3), || Ok(()))
        .await
        .unwrap_err();
    let ended = SystemClock.boot_ns();
    let [done, unsent, refused] = bus.bus.write_records().try_into().expect("three writes");
    for entry in [&done, &unsent, &refused] {
        assert_eq!(
            (&entry.device, &entry.tag, entry.epoch, entry.session),
            (&bank, &Some(a.clone()), Epoch(42), SessionId(7))
        );
    }
    assert_eq!(
        [done.status, unsent.status, refused.status],
        [
            WriteStatus::Acknowledged,
            WriteStatus::NotSent,
            WriteStatus::Refused
        ]
    );
    let times = [
        Some(began),
        done.checked_boot_ns,
        done.sent_boot_ns,
        done.acknowledged_boot_ns,
        Some(ended),
    ];
    assert!(
        times.iter().all(Option::is_some) && times.is_sorted(),
        "{times:?}"
    );
    assert!(
        unsent.checked_boot_ns.is_some()
            && unsent.sent_boot_ns.is_none()
            && refused.acknowledged_boot_ns.is_none()
    );
    let [first, _] = plant
        .writes()
        .try_into()
        .expect("two writes should have arrived");
    assert!(
        done.checked_boot_ns <= Some(first.time_boot_ns)
            && Some(first.time_boot_ns) <= done.acknowledged_boot_ns,
        "the bus and the plant use the same clock"
    );
    bus.stop().await;
}

/// A device that accepts one connection, optionally responds to its first request, and records how
/// the connection closes.
struct CloseObserver {
    spec: BusSpec,
    requested: oneshot::Receiver<()>,
    served: JoinHandle<io::Result<usize>>,
}

async fn close_observer(responds: bool) -> CloseObserver {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let spec = bank_at(&listener.local_addr().unwrap().to_string());
    let (request_seen, requested) = oneshot::channel();
    let served = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await?;
        let mut request = [0; 12];
        stream.read_exact(&mut request).await?;
        let _ = request_seen.send(());
        if responds {
            // The response contains one register, which holds 7.
            let response = [request[0], request[1], 0, 0, 0, 5, request[6], 3, 2, 0, 7];
            stream.write_all(&response).await?;
        }
        stream.read(&mut [0; 64]).await
    });
    CloseObserver {
        spec,
        requested,
        served,
    }
}

fn bank_at(address: &str) -> BusSpec {
    buses(
        [(
            name("bank"),
            device(
                address,
                1,
                "bank",
                &[("a", tag("holding:0", ValueType::U16))],
            ),
        )]
        .into_iter(),
    )
    .remove(0)
}

impl CloseObserver {
    async fn wait_for_request(&mut self) {
        tokio::time::timeout(WAIT_TIMEOUT, &mut self.requested)
            .await
            .expect("a request should arrive")
            .unwrap();
    }

    /// Returns whether the connection was reset. A graceful close would still deliver the data that
    /// the kernel has queued.
    async fn ended_by_reset(self) -> bool {
        let ended = tokio::time::timeout(WAIT_TIMEOUT, self.served)
            .await
            .expect("the connection should close")
            .unwrap();
        matches!(ended, Err(error) if error.kind() == io::ErrorKind::ConnectionReset)
    }
}

#[tokio::test]
async fn a_stop_resets_the_connection() {
    let mut device = close_observer(false).await;
    let bus = Bus::start(device.spec.clone(), BusOptions::default());
    device.wait_for_request().await;
    bus.stop().await;
    assert!(device.ended_by_reset().await);
}

#[tokio::test]
async fn an_aborted_task_resets_the_connection() {
    let mut device = close_observer(false).await;
    let bus = Bus::start(device.spec.clone(), BusOptions::default());
    device.wait_for_request().await;
    bus.task.abort();
    assert!(device.ended_by_reset().await);
}

/// The environment variable with the address that the next test's child process connects to.
const CHILD_ADDRESS_VAR: &str = "LABKEEPER_TEST_DEVICE";

#[tokio::test]
async fn a_killed_process_resets_the_connection() {
    if let Ok(address) = std::env::var(CHILD_ADDRESS_VAR) {
        // This is the child process. It has a request in flight until it is killed.
        return Bus::start(bank_at(&address), BusOptions::default())
            .task
            .await
            .unwrap();
    }
    let mut device = close_observer(false).await;
    let mut child = std::process::Command::new(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "write_guard::a_killed_process_resets_the_connection",
        ])
        .env(CHILD_ADDRESS_VAR, &device.spec.address)
        .stdout(std::process::Stdio::null())
        .spawn()
        .unwrap();
    device.wait_for_request().await;
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(device.ended_by_reset().await);
}

/// A sink that panics at the first sample.
struct PanickingSink;

impl SampleSink for PanickingSink {
    fn sample(&self, _: &Name, _: &Name, _: usize, _: Sample) {
        panic!("the sink panics on purpose");
    }
}

#[tokio::test]
async fn a_panic_resets_the_connection() {
    let device = close_observer(true).await;
    let sink = Arc::new(PanickingSink);
    let (_bus, factory) = BusHandle::open(
        device.spec.clone(),
        BusOptions::default(),
        sink,
        Arc::new(SystemClock),
    );
    let task = tokio::spawn(factory.task(Arc::new(|| ())).run(CancellationToken::new()));
    assert!(
        tokio::time::timeout(WAIT_TIMEOUT, task)
            .await
            .unwrap()
            .unwrap_err()
            .is_panic()
    );
    assert!(device.ended_by_reset().await);
}
