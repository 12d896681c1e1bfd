//! Tests fencing with two owners of one device. If the device or its gate compares epochs, the
//! older owner's writes are rejected.

use crate::support::{Bus, device, loopback, name, plant, tag};
use labkeeper_drivers::bus::WriteStatus;
use labkeeper_drivers::sim::{
    Fault, FenceMode, Plant, PlantOptions, SecondConnection, WriteOutcome,
};
use labkeeper_drivers::{BusOptions, BusSpec, DriverError, RawData, WriteError, WriteReceipt};
use labkeeper_model::site::{DeviceSpec, Fencing, Register, Table, ValueType};
use labkeeper_model::{BadReason, Epoch, SessionId, Value};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const FENCE: Register = Register {
    table: Table::Holding,
    address: 100,
};

fn plc(fencing: Fencing) -> DeviceSpec {
    DeviceSpec {
        fencing,
        ..device(
            "127.0.0.1:1",
            1,
            "plc",
            &[("value", tag("holding:0", ValueType::F32))],
        )
    }
}

async fn fenced_plc(options: PlantOptions) -> (Plant, BusSpec) {
    plant(
        &[("plc", plc(Fencing::DeviceToken { register: FENCE }))],
        options,
    )
    .await
}

fn owner_options(epoch: Epoch) -> BusOptions {
    BusOptions {
        node: format!("lab-{epoch}"),
        epoch,
        session: SessionId(epoch.0),
        ..BusOptions::default()
    }
}

async fn wait_for_first_reading(bus: &Bus) {
    bus.wait_for_milestone(|device| device.first_reading_at.is_some())
        .await;
}

async fn set(bus: &Bus, value: f64) -> Result<WriteReceipt, WriteError> {
    bus.bus
        .write(&name("plc"), &name("value"), Value::F64(value), || Ok(()))
        .await
}

#[tokio::test]
async fn device_is_claimed_before_any_read_or_write() {
    let (plant, spec) = fenced_plc(loopback()).await;
    let bus = Bus::start(spec, owner_options(Epoch(7)));
    wait_for_first_reading(&bus).await;
    set(&bus, 1.5).await.unwrap();
    let [claim, write] = plant.writes().try_into().expect("a claim and a write");
    assert_eq!(
        (claim.claim, claim.epoch, claim.address, claim.values),
        (true, Some(7), 100, RawData::Words(vec![0, 7]))
    );
    assert_eq!(
        (write.claim, write.epoch, write.outcome),
        (false, Some(7), WriteOutcome::Applied)
    );
    assert!(claim.time_boot_ns < write.time_boot_ns);
    let reached = bus.bus.milestones()[&name("plc")];
    assert!(
        reached.claimed_at.is_some() && reached.claimed_at <= reached.first_reading_at,
        "{reached:?}"
    );
    let trace: Vec<_> = bus
        .bus
        .write_records()
        .into_iter()
        .map(|entry| (entry.tag.is_some(), entry.status))
        .collect();
    assert_eq!(
        trace,
        [
            (false, WriteStatus::Acknowledged),
            (true, WriteStatus::Acknowledged)
        ]
    );
    bus.stop().await;
}

#[tokio::test]
async fn replaced_owner_cannot_write_and_detects_that_it_is_fenced() {
    let (plant, spec) = fenced_plc(loopback()).await;
    let old = Bus::start(spec.clone(), owner_options(Epoch(7)));
    wait_for_first_reading(&old).await;
    set(&old, 1.0).await.unwrap();
    let new = Bus::start(spec, owner_options(Epoch(8)));
    wait_for_first_reading(&new).await;
    set(&new, 2.0).await.unwrap();
    // The old owner has not noticed the takeover, as if it had been frozen.
    let late = set(&old, 3.0).await.unwrap_err();
    assert!(matches!(late, WriteError::Refused(_)), "{late}");
    old.wait_for_milestone(|device| device.fenced_at.is_some())
        .await;
    let error = set(&old, 3.0).await.unwrap_err();
    assert!(!error.may_have_reached(), "{error}");
    assert_eq!(
        plant.peek(
            "plc",
            Register {
                address: 0,
                ..FENCE
            },
            2
        ),
        Some(RawData::Words(vec![0x4000, 0])),
        "the device still holds 2.0"
    );
    set(&new, 4.0).await.unwrap();
    let applied: Vec<Option<u64>> = plant
        .writes()
        .into_iter()
        .filter(|write| write.outcome == WriteOutcome::Applied)
        .map(|write| write.epoch)
        .collect();
    assert!(applied.is_sorted(), "{applied:?}");
    assert!(old.bus.stats().errors().fenced > 0);
    old.stop().await;
    new.stop().await;
}

#[tokio::test]
async fn owner_with_a_stale_epoch_is_fenced_at_its_claim() {
    let (plant, spec) = fenced_plc(loopback()).await;
    let new = Bus::start(spec.clone(), owner_options(Epoch(8)));
    wait_for_first_reading(&new).await;
    let old = Bus::start(spec, owner_options(Epoch(7)));
    old.wait_for_milestone(|device| device.fenced_at.is_some())
        .await;
    assert_eq!(old.bus.milestones()[&name("plc")].first_reading_at, None);
    let message = old.bus.stats().devices[&name("plc")]
        .last_error
        .clone()
        .unwrap();
    assert!(
        message.contains("epoch 8") && message.contains("epoch 7"),
        "{message}"
    );
    assert!(set(&old, 3.0).await.is_err());
    assert!(
        plant.writes().iter().all(|write| write.claim),
        "{:?}",
        plant.writes()
    );
    old.stop().await;
    new.stop().await;
}

#[tokio::test]
async fn each_new_connection_claims_the_device_again() {
    let (plant, spec) = fenced_plc(loopback()).await;
    let bus = Bus::start(spec, owner_options(Epoch(7)));
    wait_for_first_reading(&bus).await;
    plant.inject("plc", Some(Fault::Disconnect));
    let mut readings = bus.readings;
    readings.wait_bad("value", BadReason::CommFailure).await;
    plant.inject("plc", None);
    readings.wait_good("value").await;
    bus.bus
        .write(&name("plc"), &name("value"), Value::F64(1.0), || Ok(()))
        .await
        .unwrap();
    let last = plant.writes().pop().unwrap();
    assert_eq!((last.claim, last.epoch), (false, Some(7)));
    assert!(
        plant
            .writes()
            .iter()
            .filter(|write| write.claim && write.outcome == WriteOutcome::Applied)
            .count()
            >= 2
    );
    bus.cancel.cancel();
    bus.task.await.unwrap();
}

#[tokio::test]
async fn claim_requires_a_valid_lease() {
    let (plant, spec) = fenced_plc(loopback()).await;
    let has_lease = Arc::new(AtomicBool::new(false));
    let lease_check = Arc::clone(&has_lease);
    let lease_check = move || {
        if lease_check.load(Ordering::SeqCst) {
            Ok(())
        } else {
            Err("no lease yet".into())
        }
    };
    let mut bus = Bus::start(
        spec,
        BusOptions {
            lease_check: Arc::new(lease_check),
            ..owner_options(Epoch(7))
        },
    );
    bus.readings.wait_bad("value", BadReason::CommFailure).await;
    assert_eq!(plant.writes(), []);
    has_lease.store(true, Ordering::SeqCst);
    wait_for_first_reading(&bus).await;
    bus.stop().await;
}

#[tokio::test]
async fn record_only_fence_logs_stale_writes_without_blocking_them() {
    let (plant, spec) = fenced_plc(PlantOptions {
        fence: FenceMode::Record,
        ..loopback()
    })
    .await;
    let old = Bus::start(spec.clone(), owner_options(Epoch(7)));
    let new = Bus::start(spec, owner_options(Epoch(8)));
    wait_for_first_reading(&old).await;
    wait_for_first_reading(&new).await;
    set(&new, 2.0).await.unwrap();
    set(&old, 3.0).await.unwrap();
    let epochs: Vec<Option<u64>> = plant
        .writes()
        .into_iter()
        .filter(|write| !write.claim)
        .map(|write| write.epoch)
        .collect();
    assert_eq!(epochs, [Some(8), Some(7)]);
    old.stop().await;
    new.stop().await;
}

/// Starts two owners of a device that serves one connection and does not compare epochs. The second
/// owner has only just started. Both poll so rarely that neither reconnects by itself.
async fn two_owners(second_connection: SecondConnection) -> (Plant, Bus, Bus) {
    let rarely_polled = DeviceSpec {
        poll: Duration::from_secs(20),
        ..plc(Fencing::SingleConnection)
    };
    let (plant, spec) = plant(
        &[("plc", rarely_polled)],
        PlantOptions {
            second_connection,
            ..loopback()
        },
    )
    .await;
    let old = Bus::start(spec.clone(), owner_options(Epoch(7)));
    wait_for_first_reading(&old).await;
    (plant, old, Bus::start(spec, owner_options(Epoch(8))))
}

#[tokio::test]
async fn device_that_serves_its_newest_connection_disconnects_the_old_owner() {
    let (plant, old, new) = two_owners(SecondConnection::ReplacesFirst).await;
    wait_for_first_reading(&new).await;
    let late = set(&old, 1.0).await;
    assert!(
        late.is_err(),
        "the old owner's connection was closed: {late:?}"
    );
    assert_eq!(plant.writes(), []);
    old.stop().await;
    new.stop().await;
}

#[tokio::test]
async fn owner_without_a_lease_does_not_reconnect_to_a_single_connection_device() {
    let (plant, spec) = plant(&[("plc", plc(Fencing::SingleConnection))], loopback()).await;
    let has_lease = Arc::new(AtomicBool::new(true));
    let lease_check = Arc::clone(&has_lease);
    let lease_check = move || {
        if lease_check.load(Ordering::SeqCst) {
            Ok(())
        } else {
            Err("the lease has ended".into())
        }
    };
    let old = Bus::start(
        spec.clone(),
        BusOptions {
            lease_check: Arc::new(lease_check),
            ..owner_options(Epoch(7))
        },
    );
    wait_for_first_reading(&old).await;
    has_lease.store(false, Ordering::SeqCst);
    let new = Bus::start(spec, owner_options(Epoch(8)));
    wait_for_first_reading(&new).await;
    // A probe does not wait for the next retry. The first probe may find the connection closed. The
    // second one needs a new connection.
    old.bus
        .probe(1, "holding:0+2")
        .await
        .expect_err("the old owner was disconnected");
    let refused = old
        .bus
        .probe(1, "holding:0+2")
        .await
        .expect_err("the old owner must not reconnect");
    assert!(
        refused.to_string().contains("the lease has ended"),
        "{refused}"
    );
    assert_eq!(plant.connections().len(), 2, "one connection per owner");
    old.stop().await;
    new.stop().await;
}

#[tokio::test]
async fn device_that_serves_its_first_connection_is_taken_over_after_a_reset() {
    let (plant, old, mut new) = two_owners(SecondConnection::IsRefused).await;
    new.readings.wait_bad("value", BadReason::CommFailure).await;
    set(&old, 1.0).await.unwrap();
    old.stop().await;
    wait_for_first_reading(&new).await;
    set(&new, 2.0).await.unwrap();
    assert_eq!(plant.writes().len(), 2);
    new.stop().await;
}

/// A minimal gate that accepts one epoch. It reads the handshake line, responds, and forwards to
/// the device if the epoch is `newest`. Returns the handshake line.
async fn gate(listener: TcpListener, device: String, newest: Epoch) -> String {
    let (stream, _) = listener.accept().await.unwrap();
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    stream.read_line(&mut line).await.unwrap();
    let is_newest = line.contains(&format!(" epoch={newest} "));
    let response = if is_newest {
        "OK\n".to_owned()
    } else {
        format!("STALE epoch={newest}\n")
    };
    stream.write_all(response.as_bytes()).await.unwrap();
    if is_newest {
        let mut device = TcpStream::connect(device).await.unwrap();
        // Runs until the connection closes. An error is irrelevant here.
        let _ = tokio::io::copy_bidirectional(&mut stream, &mut device).await;
    }
    line
}

async fn behind_a_gate(
    newest: Epoch,
    options: BusOptions,
) -> (Plant, Bus, tokio::task::JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (plant, spec) = plant(&[("plc", plc(Fencing::Gate { address }))], loopback()).await;
    let gate = tokio::spawn(gate(listener, spec.address.clone(), newest));
    (plant, Bus::start(spec, options), gate)
}

#[tokio::test]
async fn gate_receives_the_epoch_and_then_forwards() {
    let (plant, bus, gate) = behind_a_gate(Epoch(8), owner_options(Epoch(8))).await;
    wait_for_first_reading(&bus).await;
    set(&bus, 1.0).await.unwrap();
    assert_eq!(plant.writes().len(), 1);
    let reached = bus.bus.milestones()[&name("plc")];
    assert!(
        reached.claimed_at.is_some() && reached.fenced_at.is_none(),
        "{reached:?}"
    );
    bus.stop().await;
    assert_eq!(
        gate.await.unwrap(),
        "LABKEEPER-GATE/1 segment=lab epoch=8 node=lab-8\n"
    );
}

#[tokio::test]
async fn gate_with_a_newer_epoch_fences_the_owner() {
    let (plant, bus, gate) = behind_a_gate(Epoch(9), owner_options(Epoch(8))).await;
    bus.wait_for_milestone(|device| device.fenced_at.is_some())
        .await;
    gate.await.unwrap();
    let message = bus.bus.stats().last_connect_error.unwrap();
    assert!(
        message.contains("epoch 9") && message.contains("epoch 8"),
        "{message}"
    );
    assert_eq!(plant.writes(), []);
    let fenced = DriverError::Fenced {
        newest: Some(Epoch(9)),
        message: String::new(),
    };
    assert_eq!(fenced.code().to_string(), "LAB4013");
    bus.stop().await;
}
