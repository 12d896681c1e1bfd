//! Compares the reported outcome of a write with what the simulated plant received.

use crate::support::{bank, device, lab, name, short_timeout_bank, tag};
use labkeeper_drivers::sim::{Fault, WriteOutcome};
use labkeeper_drivers::{NotSentReason, RawData, WriteError};
use labkeeper_model::Value;
use labkeeper_model::site::ValueType;

#[tokio::test]
async fn write_rejected_by_its_guard_sends_nothing() {
    let mut lab = bank(&[("a", tag("holding:0", ValueType::U16))]).await;
    lab.readings.wait_good("a").await;
    let refused = lab
        .bus
        .write(&name("bank"), &name("a"), Value::U64(1), || {
            Err("the lease has ended".into())
        })
        .await;
    assert_eq!(
        refused,
        Err(WriteError::NotSent(NotSentReason::Guard(
            "the lease has ended".into()
        )))
    );
    assert_eq!(lab.plant.writes(), []);
    lab.set("bank", "a", Value::U64(1)).await.unwrap();
    assert_eq!(lab.plant.writes().len(), 1, "the bus keeps working");
}

#[tokio::test]
async fn confirmed_write_is_logged_by_the_plant_with_its_sender() {
    let lab = bank(&[("a", tag("holding:3", ValueType::U32))]).await;
    let written = lab.set("bank", "a", Value::U64(0x0001_0002)).await.unwrap();
    let [write] = lab.plant.writes().try_into().expect("one write");
    assert_eq!(
        (write.device.as_str(), write.unit, write.function),
        ("bank", 1, 16)
    );
    assert_eq!(
        (write.table.as_str(), write.address, write.values),
        ("holding", 3, RawData::Words(vec![1, 2]))
    );
    assert_eq!(write.outcome, WriteOutcome::Applied);
    assert!(write.peer.starts_with("127.0.0.1:"), "{}", write.peer);
    assert!(
        write.time_unix_ns <= written.at.0,
        "the write was applied before it was confirmed"
    );
    assert_eq!(lab.bus.stats().writes, 1);
}

async fn write_with_fault(fault: Fault) -> (WriteError, WriteOutcome) {
    let mut lab = short_timeout_bank(&[("a", tag("holding:0", ValueType::U16))]).await;
    lab.readings.wait_good("a").await;
    lab.inject("bank", Some(fault));
    // A poll may hit the fault first. The device is then in backoff, but not offline yet.
    let error = lab.set("bank", "a", Value::U64(7)).await.unwrap_err();
    let writes = lab.plant.writes();
    let functions: &[u8] = if fault == (Fault::Exception { code: 1 }) {
        &[6, 16]
    } else {
        &[6]
    };
    assert_eq!(
        writes
            .iter()
            .map(|write| write.function)
            .collect::<Vec<_>>(),
        functions,
        "only an unsupported function is retried with another one"
    );
    (error, writes[writes.len() - 1].outcome)
}

#[tokio::test]
async fn write_without_a_valid_response_has_an_unknown_outcome() {
    for (fault, outcome) in [
        (Fault::NoAnswer, WriteOutcome::Ignored),
        (Fault::Disconnect, WriteOutcome::Ignored),
        (Fault::Garbage, WriteOutcome::Applied),
        (Fault::Slow { ms: 1_000 }, WriteOutcome::Applied),
    ] {
        let (error, logged_outcome) = write_with_fault(fault).await;
        assert!(
            matches!(error, WriteError::MayHaveReached(_)),
            "{fault}: {error}"
        );
        assert_eq!(
            logged_outcome, outcome,
            "{fault}: a write with an unknown outcome may or may not have been applied"
        );
    }
}

#[tokio::test]
async fn exception_response_means_that_the_write_was_not_applied() {
    for code in [1, 2, 3, 4, 6, 8] {
        let (error, logged_outcome) = write_with_fault(Fault::Exception { code }).await;
        assert!(matches!(error, WriteError::Refused(_)), "{code}: {error}");
        assert_eq!(logged_outcome, WriteOutcome::Refused);
    }
    let (error, _) = write_with_fault(Fault::Exception { code: 11 }).await;
    assert!(
        error.may_have_reached(),
        "a gateway timeout leaves the outcome unknown: {error}"
    );
}

#[tokio::test]
async fn device_rejects_a_value_outside_its_own_range() {
    let tags = [
        ("setpoint", tag("holding:10", ValueType::F32)),
        ("outlet", tag("input:0", ValueType::F32)),
    ];
    let mut lab = lab(&[("chiller", device("127.0.0.1:1", 1, "chiller", &tags))]).await;
    let error = lab
        .set("chiller", "setpoint", Value::F64(41.0))
        .await
        .unwrap_err();
    assert!(
        matches!(&error, WriteError::Refused(cause) if cause.to_string().contains("exception 3, illegal data value")),
        "{error}"
    );
    assert_eq!(
        lab.get("chiller", "setpoint").await.value,
        Some(Value::F64(15.0))
    );
    lab.set("chiller", "setpoint", Value::F64(20.1))
        .await
        .unwrap();
    assert_eq!(
        lab.get("chiller", "setpoint").await.value,
        Some(Value::F64(20.1))
    );
    let before = lab.readings.wait_good("outlet").await.value.unwrap();
    lab.readings
        .wait("outlet", |sample| sample.value.as_ref() != Some(&before))
        .await;
}

#[tokio::test]
async fn offline_device_in_backoff_rejects_commands_immediately() {
    let mut lab = short_timeout_bank(&[("a", tag("holding:0", ValueType::U16))]).await;
    lab.readings.wait_good("a").await;
    lab.inject("bank", Some(Fault::NoAnswer));
    for _ in 0..3 {
        lab.readings
            .wait_bad("a", labkeeper_model::BadReason::Timeout)
            .await;
    }
    let error = lab.set("bank", "a", Value::U64(7)).await.unwrap_err();
    assert!(
        matches!(error, WriteError::NotSent(NotSentReason::Driver(_))),
        "{error}"
    );
    assert_eq!(lab.plant.writes(), []);
}

#[tokio::test]
async fn stopped_bus_closes_its_connection_and_rejects_writes() {
    let mut lab = bank(&[("a", tag("holding:0", ValueType::U16))]).await;
    lab.readings.wait_good("a").await;
    lab.cancel.cancel();
    lab.task.await.unwrap();
    let error = lab
        .bus
        .write(&name("bank"), &name("a"), Value::U64(1), || Ok(()))
        .await
        .unwrap_err();
    assert_eq!(error, WriteError::NotSent(NotSentReason::Stopped));
    // The plant stops only after all its connections have closed.
    lab.plant.stop().await;
}
