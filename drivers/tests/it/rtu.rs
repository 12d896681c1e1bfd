//! Tests Modbus RTU, where frames have no transaction ids and the serial line outlives each TCP
//! connection.

use crate::support::{Bus, bit_tag, device, lab, loopback, name, plant, tag};
use labkeeper_drivers::sim::{Fault, WriteOutcome};
use labkeeper_drivers::{BusOptions, NotSentReason, WriteError, buses};
use labkeeper_model::site::{
    Access, DeviceSpec, DriverKind, Fencing, Register, TagSpec, ValueType,
};
use labkeeper_model::{BadReason, Epoch, Value};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::Instant;

/// A request to unit 1 for holding register 0, and two responses to it, with the values 1 and 2.
const READ_REQUEST: [u8; 8] = [1, 3, 0, 0, 0, 1, 0x84, 0x0a];
const RESPONSE_ONE: [u8; 7] = [1, 3, 2, 0, 1, 0x79, 0x84];
const RESPONSE_TWO: [u8; 7] = [1, 3, 2, 0, 2, 0x39, 0x85];

fn rtu(address: &str, tags: &[(&str, TagSpec)]) -> DeviceSpec {
    DeviceSpec {
        driver: DriverKind::ModbusRtu,
        timeout: Duration::from_secs(1),
        ..device(address, 1, "bank", tags)
    }
}

fn one_register_device(address: &str) -> DeviceSpec {
    rtu(address, &[("a", tag("holding:0", ValueType::U16))])
}

#[tokio::test]
async fn every_function_works_with_a_pause_between_frames() {
    let cases = [
        ("coil", tag("coil:0", ValueType::Bool), Value::Bool(true)),
        ("word", tag("holding:0", ValueType::I16), Value::I64(-2)),
        ("real", tag("holding:1", ValueType::F32), Value::F64(20.1)),
        ("bit", bit_tag("holding:3", 9, false), Value::Bool(true)),
        (
            "longest",
            tag("holding:10", ValueType::Text(246)),
            Value::Text("x".repeat(246)),
        ),
    ];
    let tags = cases.clone().map(|(name, tag, _)| (name, tag));
    let lab = lab(&[(
        "d",
        DeviceSpec {
            quirks: vec!["pause:10".into()],
            ..rtu("127.0.0.1:1", &tags)
        },
    )])
    .await;
    for (tag, _, value) in cases {
        lab.set("d", tag, value.clone()).await.unwrap();
        assert_eq!(lab.get("d", tag).await.value, Some(value));
    }
    assert_eq!(lab.bus.stats().errors().total(), 0);
}

#[tokio::test]
async fn noise_is_distinguished_from_a_timeout() {
    let mut lab = lab(&[("d", one_register_device("127.0.0.1:1"))]).await;
    lab.inject("d", Some(Fault::Garbage));
    lab.readings.wait_bad("a", BadReason::Protocol).await;
    let message = lab.bus.stats().devices["d"].last_error.clone().unwrap();
    assert!(message.contains("baud rate"), "{message}");
    lab.inject("d", None);
    lab.readings.wait_good("a").await;
}

#[tokio::test]
async fn response_to_the_previous_owner_or_a_timed_out_request_is_discarded() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let spec = buses(
        [(
            name("d"),
            one_register_device(&listener.local_addr().unwrap().to_string()),
        )]
        .into_iter(),
    )
    .remove(0);
    let mut bus = Bus::start(spec, BusOptions::default());
    let mut request = [0; 8];

    let (mut first, _) = listener.accept().await.unwrap();
    tokio::time::sleep(Duration::from_millis(50)).await;
    first.write_all(&RESPONSE_ONE).await.unwrap();
    first.read_exact(&mut request).await.unwrap();
    let requested_at = Instant::now();
    assert_eq!(request, READ_REQUEST);
    assert_eq!(
        bus.readings.next().await.sample.value,
        None,
        "the bus's own request got no response"
    );

    let (mut second, _) = listener.accept().await.unwrap();
    second.read_exact(&mut request).await.unwrap();
    assert!(
        requested_at.elapsed() > Duration::from_millis(1_500),
        "the bus must wait while a late response can still arrive"
    );
    second.write_all(&RESPONSE_TWO).await.unwrap();
    assert_eq!(bus.readings.wait_good("a").await.value, Some(Value::U64(2)));
}

#[tokio::test]
async fn very_late_response_is_not_taken_for_another_register() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let tags = [
        ("a", tag("holding:0", ValueType::U16)),
        ("b", tag("holding:500", ValueType::U16)),
    ];
    let spec = buses(
        [(
            name("d"),
            rtu(&listener.local_addr().unwrap().to_string(), &tags),
        )]
        .into_iter(),
    )
    .remove(0);
    let mut bus = Bus::start(spec, BusOptions::default());
    // The unit stalls at the first read of `b`. It sends that response after the next request,
    // which it has missed.
    let unit = tokio::spawn(async move {
        let mut request = [0; 8];
        let mut has_stalled = false;
        let mut late = None;
        loop {
            let mut line = listener.accept().await.unwrap().0;
            while line.read_exact(&mut request).await.is_ok() {
                let response = if request == READ_REQUEST {
                    RESPONSE_ONE
                } else {
                    RESPONSE_TWO
                };
                if response == RESPONSE_TWO && !std::mem::replace(&mut has_stalled, true) {
                    late = Some(response);
                } else {
                    let _ = line.write_all(&late.take().unwrap_or(response)).await;
                }
            }
        }
    });
    bus.readings.wait_bad("b", BadReason::Timeout).await;
    assert_eq!(bus.readings.wait_good("a").await.value, Some(Value::U64(1)));
    assert_eq!(bus.readings.wait_good("b").await.value, Some(Value::U64(2)));
    unit.abort();
}

#[tokio::test]
async fn very_late_response_to_the_previous_owner_is_not_taken_for_another_register() {
    // The unit owes the value of `b`. It either misses the first request, or answers it together
    // with the second one.
    for second in [RESPONSE_ONE.to_vec(), [RESPONSE_ONE; 2].concat()] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let tags = [
            ("a", tag("holding:0", ValueType::U16)),
            ("b", tag("holding:500", ValueType::U16)),
        ];
        let spec = buses(
            [(
                name("d"),
                rtu(&listener.local_addr().unwrap().to_string(), &tags),
            )]
            .into_iter(),
        )
        .remove(0);
        let mut bus = Bus::start(spec, BusOptions::default());
        let unit = tokio::spawn(async move {
            let mut request = [0; 8];
            let mut late = [RESPONSE_TWO.to_vec(), second].into_iter();
            loop {
                let mut line = listener.accept().await.unwrap().0;
                while line.read_exact(&mut request).await.is_ok() {
                    let own = if request == READ_REQUEST {
                        RESPONSE_ONE
                    } else {
                        RESPONSE_TWO
                    };
                    let _ = line
                        .write_all(&late.next().unwrap_or_else(|| own.to_vec()))
                        .await;
                }
            }
        });
        assert_eq!(bus.readings.wait_good("a").await.value, Some(Value::U64(1)));
        assert_eq!(bus.readings.wait_good("b").await.value, Some(Value::U64(2)));
        unit.abort();
    }
}

#[tokio::test]
async fn write_is_not_sent_if_the_lease_expires_during_the_pause() {
    let mut device = DeviceSpec {
        poll: Duration::from_secs(3_600),
        ..one_register_device("127.0.0.1:1")
    };
    device.modbus.pause = Some(Duration::from_secs(1));
    let lab = lab(&[("d", device)]).await;
    let lease_ends = Instant::now() + Duration::from_millis(50);
    let guard = move || {
        if Instant::now() < lease_ends {
            Ok(())
        } else {
            Err("the lease has ended".into())
        }
    };
    let late = lab
        .bus
        .write(&name("d"), &name("a"), Value::U64(1), guard)
        .await;
    assert_eq!(
        late,
        Err(WriteError::NotSent(NotSentReason::Guard(
            "the lease has ended".into()
        )))
    );
    assert_eq!(
        (lab.get("d", "a").await.value, lab.plant.writes()),
        (Some(Value::U64(0)), vec![])
    );
}

#[tokio::test]
async fn unit_rejects_an_owner_that_has_not_noticed_its_successor() {
    let fencing = Fencing::DeviceToken {
        register: Register::parse("holding:100").unwrap(),
    };
    let (plant, spec) = plant(
        &[(
            "d",
            DeviceSpec {
                fencing,
                ..one_register_device("127.0.0.1:1")
            },
        )],
        loopback(),
    )
    .await;
    let owner = async |epoch| {
        let owner = Bus::start(
            spec.clone(),
            BusOptions {
                epoch,
                ..BusOptions::default()
            },
        );
        owner
            .wait_for_milestone(|device| device.first_reading_at.is_some())
            .await;
        owner
    };
    let frozen = owner(Epoch(1)).await;
    let successor = owner(Epoch(2)).await;
    successor
        .bus
        .write(&name("d"), &name("a"), Value::U64(2), || Ok(()))
        .await
        .unwrap();
    assert!(matches!(
        frozen
            .bus
            .write(&name("d"), &name("a"), Value::U64(1), || Ok(()))
            .await,
        Err(WriteError::Refused(_))
    ));
    frozen
        .wait_for_milestone(|device| device.fenced_at.is_some())
        .await;
    let applied = plant
        .writes()
        .into_iter()
        .filter(|write| !write.claim && write.outcome == WriteOutcome::Applied);
    assert_eq!(
        applied.map(|write| write.epoch).collect::<Vec<_>>(),
        [Some(2)]
    );
}

/// A two-wire adapter that echoes each request. Its device reads 1 in register 0, and accepts only
/// writes of the value 1.
async fn adapter_with_echo(listener: TcpListener) {
    const REFUSAL: [u8; 5] = [1, 0x86, 4, 0x43, 0xa3];
    loop {
        let mut line = listener.accept().await.unwrap().0;
        let mut request = [0; 8];
        while line.read_exact(&mut request).await.is_ok() {
            let response: &[u8] = match request {
                READ_REQUEST => &RESPONSE_ONE,
                [1, 6, 0, 0, 0, 1, ..] => &request,
                _ => &REFUSAL,
            };
            let _ = line.write_all(&[&request[..], response].concat()).await;
        }
    }
}

#[tokio::test]
async fn adapter_echo_is_not_taken_as_the_devices_confirmation() {
    for access in [Access::ReadWrite, Access::Write] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let device = rtu(
            &listener.local_addr().unwrap().to_string(),
            &[(
                "a",
                TagSpec {
                    access,
                    ..tag("holding:0", ValueType::U16)
                },
            )],
        );
        let adapter = tokio::spawn(adapter_with_echo(listener));
        let mut bus = Bus::start(
            buses([(name("d"), device)].into_iter()).remove(0),
            BusOptions::default(),
        );
        bus.wait_for_milestone(|device| device.first_reading_at.is_some())
            .await;
        let refused = bus
            .bus
            .write(&name("d"), &name("a"), Value::U64(2), || Ok(()))
            .await;
        assert!(
            matches!(refused, Err(WriteError::Refused(_))),
            "{access:?}: {refused:?}"
        );
        bus.bus
            .write(&name("d"), &name("a"), Value::U64(1), || Ok(()))
            .await
            .unwrap();
        if access.is_readable() {
            assert_eq!(
                bus.readings.next().await.sample.value,
                Some(Value::U64(1)),
                "the first read succeeds"
            );
        }
        adapter.abort();
    }
}
