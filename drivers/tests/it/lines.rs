//! Tests the line (SCPI) driver against the simulated instrument, and against scripted instruments
//! with exact responses.

use crate::support::{Bus, lab, loopback, name, plant};
use labkeeper_drivers::driver::{Delivery, Reading, WriteRequest};
use labkeeper_drivers::line::{LineDriver, check};
use labkeeper_drivers::link::Link;
use labkeeper_drivers::sim::{Fault, Plant, WriteOutcome};
use labkeeper_drivers::{
    BusOptions, BusSpec, Driver as _, DriverError, NotSentReason, SendPermit, SystemClock,
    WriteError, buses,
};
use labkeeper_model::site::{
    Access, ArraySpec, DeviceSpec, DriverKind, Fencing, Labels, LineChecksum, LineExchange,
    LineOptions, LineSource, LineStatus, SiteSpec, TagSpec, ValueType, WordOrder,
};
use labkeeper_model::{BadReason, Epoch, Quality, Value};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

fn some(text: &str) -> Option<String> {
    Some(text.to_owned())
}

fn exchange(ask: &str, expect: &str) -> Option<LineExchange> {
    Some(LineExchange {
        ask: ask.into(),
        expect: expect.into(),
    })
}

fn query(line: &str) -> LineSource {
    LineSource {
        ask: some(line),
        ..LineSource::default()
    }
}

fn float_tag(source: LineSource) -> TagSpec {
    let access = if source.write.is_some() {
        Access::ReadWrite
    } else {
        Access::Read
    };
    TagSpec {
        source: source.into(),
        value_type: ValueType::F64,
        access,
        ..TagSpec::default()
    }
}

fn scpi() -> LineOptions {
    LineOptions {
        identify: exchange("*IDN?", "^ACME,PS-3,"),
        ..LineOptions::scpi()
    }
}

/// A power supply with the tag `limit` and the tags in `extra_tags`.
fn supply(line: LineOptions, extra_tags: &[(&str, TagSpec)]) -> DeviceSpec {
    let limit = (
        "limit",
        float_tag(LineSource {
            write: some("VOLT {value:.3}"),
            ..query("VOLT?")
        }),
    );
    let tags = extra_tags
        .iter()
        .cloned()
        .chain([limit])
        .map(|(tag, spec)| (name(tag), spec))
        .collect();
    let poll = Duration::from_millis(20);
    let timeout = Duration::from_millis(500);
    DeviceSpec {
        driver: DriverKind::Scpi,
        address: "127.0.0.1:1".into(),
        poll,
        timeout,
        line: line.into(),
        tags,
        ..DeviceSpec::default()
    }
}

fn granted_permit() -> Arc<SendPermit> {
    Arc::new(SendPermit::new(Box::new(|| Ok(())), Arc::new(SystemClock)))
}

fn applied_lines(plant: &Plant) -> Vec<String> {
    plant
        .writes()
        .into_iter()
        .filter(|write| write.outcome == WriteOutcome::Applied)
        .filter_map(|write| write.line)
        .collect()
}

/// A driver without a bus. It does nothing between two calls, like the driver of a frozen node.
struct BareDriver(LineDriver);

impl BareDriver {
    fn new(spec: &BusSpec) -> Self {
        Self(LineDriver::new(
            spec,
            Link {
                address: spec.address.clone(),
                source: None,
                write_timeout: Duration::from_secs(5),
                gate: None,
            },
        ))
    }

    async fn handshake(&mut self) -> Result<(), DriverError> {
        self.0.connect().await?;
        self.0.handshake(0, &granted_permit()).await
    }

    async fn read(&mut self) -> Result<Reading, DriverError> {
        self.read_tag(0).await
    }

    async fn read_tag(&mut self, tag: usize) -> Result<Reading, DriverError> {
        let request = self.0.plan(0, &[tag]).remove(0);
        Ok(self.0.read(0, &request).await?.remove(0))
    }

    async fn write(
        &mut self,
        tag: usize,
        value: Value,
        permit: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        self.0
            .write(
                &WriteRequest {
                    device: 0,
                    tag,
                    value,
                    id: "1".into(),
                    step: None,
                    ramp_target: None,
                },
                permit,
            )
            .await
    }

    async fn set(&mut self, volts: f64) -> Result<Delivery, WriteError> {
        self.write(0, Value::F64(volts), &granted_permit()).await
    }

    /// Closes the connection and waits for the script's assertions.
    async fn finish(self, script: JoinHandle<()>) {
        drop(self);
        script.await.unwrap();
    }
}

const IDENTIFY: (&str, &str) = ("*IDN?", "ACME,PS-3,1,2\n");
const NO_ERROR: (&str, &str) = ("SYST:ERR?", "+0,\"No error\"\r\n");

/// Starts a scripted instrument with one list of steps per connection. Each step is an expected
/// line and its response. Any further line fails the test. If the expected line is empty, the
/// response is sent unsolicited.
async fn scripted(
    device: DeviceSpec,
    connections: &[&[(&'static str, &'static str)]],
) -> (BareDriver, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let device = DeviceSpec {
        address: listener.local_addr().unwrap().to_string(),
        ..device
    };
    let connections: Vec<_> = connections.iter().map(|steps| steps.to_vec()).collect();
    let script = tokio::spawn(async move {
        for steps in connections {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            for (expected, response) in steps {
                if !expected.is_empty() {
                    assert_eq!(lines.next_line().await.unwrap().unwrap(), expected);
                }
                lines
                    .get_mut()
                    .write_all(response.as_bytes())
                    .await
                    .unwrap();
            }
            assert_eq!(lines.next_line().await.unwrap_or_default(), None);
        }
    });
    (
        BareDriver::new(&buses([(name("psu"), device)].into_iter())[0]),
        script,
    )
}

/// Starts an instrument for one connection, whose steps are the exact bytes of a request and of its
/// response. The instrument fails the test if a request comes sooner than `gap` after a response.
async fn scripted_bytes(
    device: DeviceSpec,
    gap: Duration,
    steps: &[(&'static str, &'static str)],
) -> (BareDriver, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let device = DeviceSpec {
        address: listener.local_addr().unwrap().to_string(),
        ..device
    };
    let steps = steps.to_vec();
    let script = tokio::spawn(async move {
        let mut stream = listener.accept().await.unwrap().0;
        let mut responded: Option<Instant> = None;
        for (expected, response) in steps {
            let mut request = vec![0; expected.len()];
            stream.read_exact(&mut request).await.unwrap();
            assert_eq!(String::from_utf8(request).unwrap(), expected);
            assert!(
                responded.is_none_or(|at| at.elapsed() >= gap),
                "{expected:?} came too soon"
            );
            responded = (!response.is_empty()).then(Instant::now);
            stream.write_all(response.as_bytes()).await.unwrap();
        }
        assert!(
            stream.read_u8().await.is_err(),
            "the driver sent more than the script expects"
        );
    });
    (
        BareDriver::new(&buses([(name("psu"), device)].into_iter())[0]),
        script,
    )
}

const fn volts(value: f64) -> Result<Reading, DriverError> {
    Ok(Reading::Value(Value::F64(value)))
}

#[tokio::test]
async fn tags_share_a_query_and_a_setpoint_reads_back() {
    let stage = |field| {
        float_tag(LineSource {
            field: Some(field),
            example: some("295.1,4.2,9.91E+37"),
            ..query("KRDG? 0")
        })
    };
    let flow = float_tag(LineSource {
        parse: some(r"F=(\S+)"),
        example: some("P=1 F=2.5 l/min"),
        ..query("STAT?")
    });
    let line = LineOptions {
        send_end: "\r".into(),
        receive_end: "\r\n".into(),
        start: vec!["SYST:REM".into()],
        ..scpi()
    };
    let mut lab = lab(&[(
        "psu",
        supply(line, &[("b", stage(2)), ("c", stage(3)), ("flow", flow)]),
    )])
    .await;
    assert_eq!(
        BareDriver::new(lab.bus.spec())
            .0
            .plan(0, &[0, 1, 2, 3])
            .len(),
        3
    );
    assert_eq!(
        lab.readings.wait_good("b").await.value,
        Some(Value::F64(4.2))
    );
    assert_eq!(
        lab.readings.wait_good("flow").await.value,
        Some(Value::F64(2.5))
    );
    lab.readings.wait_bad("c", BadReason::NoValue).await;
    lab.set("psu", "limit", Value::F64(12.5)).await.unwrap();
    assert_eq!(lab.get("psu", "limit").await.value, Some(Value::F64(12.5)));
    assert_eq!(applied_lines(&lab.plant), ["SYST:REM", "VOLT 12.500"]);
}

#[tokio::test]
async fn wrong_instrument_is_reported_and_never_written_to() {
    let line = |model| LineOptions {
        identify: exchange("*IDN?", model),
        start: vec!["SYST:REM".into()],
        ..scpi()
    };
    let (plant, mut spec) = plant(&[("psu", supply(line("^ACME,HV-9000"), &[]))], loopback()).await;
    spec.devices.get_mut("psu").unwrap().line = line("^ACME,PS-3,").into();
    let mut bus = Bus::start(spec, BusOptions::default());
    bus.readings
        .wait_bad("limit", BadReason::Configuration)
        .await;
    let written = bus
        .bus
        .write(&name("psu"), &name("limit"), Value::F64(1.0), || Ok(()))
        .await;
    assert!(
        matches!(written, Err(WriteError::NotSent(_))),
        "{written:?}"
    );
    assert!(
        bus.bus.stats().devices["psu"]
            .last_error
            .as_ref()
            .unwrap()
            .contains("the response to `*IDN?` is `ACME,HV-9000`")
    );
    assert_eq!(plant.writes(), []);
}

#[tokio::test]
async fn write_fails_only_for_its_own_errors_and_quotes_the_instrument() {
    let old = ("SYST:ERR?", "-410,\"Query INTERRUPTED\"\n");
    let range = ("SYST:ERR?", "-222,\"Data out of range\"\n");
    let steps = [
        IDENTIFY,
        old,
        NO_ERROR,
        old,
        NO_ERROR,
        ("VOLT 1.000", ""),
        NO_ERROR,
        NO_ERROR,
        ("VOLT 99.000", ""),
        range,
        NO_ERROR,
    ];
    let settle = Duration::from_millis(100);
    let (mut driver, script) =
        scripted(supply(LineOptions { settle, ..scpi() }, &[]), &[&steps]).await;
    driver.handshake().await.unwrap();
    let began = Instant::now();
    assert_eq!(driver.set(1.0).await, Ok(Delivery::Confirmed));
    assert!(began.elapsed() >= settle);
    let refused = driver.set(99.0).await.unwrap_err();
    assert_eq!(
        refused.to_string(),
        "refused: the instrument rejected `VOLT 99.000` with `-222,\"Data out of range\"`"
    );
    assert!(driver.0.is_connected());
    driver.finish(script).await;
}

#[tokio::test]
async fn endless_error_queue_is_read_ten_times_and_nothing_is_written() {
    let line = LineOptions {
        errors: exchange("SYST:ERR?", "^none"),
        ..scpi()
    };
    let (mut driver, script) = scripted(
        supply(line, &[]),
        &[&[&[IDENTIFY], &[NO_ERROR; 20][..]].concat()],
    )
    .await;
    driver.handshake().await.unwrap();
    assert!(
        matches!(driver.set(1.0).await, Err(WriteError::NotSent(error)) if error.to_string().contains("correct `errors.none`"))
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn reply_confirms_or_rejects_and_no_reply_means_unknown() {
    let line = LineOptions {
        reply: some("^OK"),
        errors: None,
        ..scpi()
    };
    let steps = [
        IDENTIFY,
        ("VOLT 1.000", "OK\n"),
        ("VOLT 2.000", "E7 local\n"),
        IDENTIFY,
        ("VOLT 3.000", ""),
    ];
    let (mut driver, script) = scripted(supply(line, &[]), &[&steps]).await;
    driver.handshake().await.unwrap();
    assert_eq!(driver.set(1.0).await, Ok(Delivery::Confirmed));
    assert!(
        matches!(driver.set(2.0).await, Err(WriteError::Refused(error)) if error.to_string().contains("E7 local"))
    );
    assert!(driver.set(3.0).await.unwrap_err().may_have_reached() && !driver.0.is_connected());
    driver.finish(script).await;
}

#[tokio::test]
async fn late_response_is_not_matched_to_the_next_query() {
    // The late response arrives on the next connection, as it does behind a serial server.
    let steps: [&[_]; 2] = [
        &[("VOLT?", "")],
        &[("", "1\n"), ("VOLT?", "2\n"), ("VOLT 3.000", "")],
    ];
    let (mut driver, script) = scripted(supply(LineOptions::default(), &[]), &steps).await;
    driver.handshake().await.unwrap();
    assert_eq!(
        driver.read().await.unwrap_err().reason(),
        BadReason::Timeout
    );
    assert!(!driver.0.is_connected());
    driver.handshake().await.unwrap();
    assert_eq!(driver.read().await, volts(2.0));
    assert_eq!(
        driver.set(3.0).await,
        Ok(Delivery::Forwarded),
        "the instrument does not confirm the write"
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn extra_line_does_not_shift_later_responses() {
    let steps = [
        ("", "Welcome\n"),
        IDENTIFY,
        ("VOLT?", "OVERHEAT\n"),
        ("*IDN?", "1\nACME,PS-3,\n"),
        ("VOLT?", "2\n3\n"),
    ];
    let (mut driver, script) = scripted(
        supply(
            LineOptions {
                errors: None,
                ..scpi()
            },
            &[],
        ),
        &[&steps],
    )
    .await;
    driver.handshake().await.unwrap();
    assert!(
        matches!(driver.read().await, Ok(Reading::Bad(BadReason::Protocol, message)) if message.contains("the response to `VOLT?` is `OVERHEAT`"))
    );
    assert_eq!(driver.read().await, volts(2.0));
    assert!(
        driver
            .read()
            .await
            .unwrap_err()
            .to_string()
            .contains(r"sent `3\n` without a query")
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn wrong_line_ending_is_reported() {
    let (mut driver, script) = scripted(supply(scpi(), &[]), &[&[("*IDN?", "ACME,PS-3,\r")]]).await;
    assert!(
        driver
            .handshake()
            .await
            .unwrap_err()
            .to_string()
            .contains(r#"`ACME,PS-3,\r`, which does not end in "\n"; check `ends`"#)
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn misspelt_query_and_unmatched_pattern_affect_only_their_tags() {
    let (_plant, mut spec) = plant(&[("psu", supply(scpi(), &[]))], loopback()).await;
    let unmatched = float_tag(LineSource {
        parse: some(r"V=(\S+)"),
        ..query("VOLT?")
    });
    spec.devices.get_mut("psu").unwrap().tags.extend([
        (name("typo"), float_tag(query("CURRR?"))),
        (name("never"), unmatched),
    ]);
    let mut bus = Bus::start(spec, BusOptions::default());
    bus.readings
        .wait_bad("typo", BadReason::Configuration)
        .await;
    bus.readings.wait_bad("never", BadReason::Protocol).await;
    bus.readings.wait_good("limit").await;
}

#[tokio::test]
async fn text_values_and_probes_cannot_inject_commands() {
    let text = TagSpec {
        value_type: ValueType::Text(40),
        ..float_tag(LineSource {
            write: some("DISP {value}"),
            ..query("DISP?")
        })
    };
    let (plant, spec) = plant(
        &[(
            "psu",
            supply(
                LineOptions {
                    send_end: "#".into(),
                    ..scpi()
                },
                &[("text", text)],
            ),
        )],
        loopback(),
    )
    .await;
    let mut driver = BareDriver::new(&spec);
    driver.handshake().await.unwrap();
    for text in [
        "VOLT?;VOLT 9",
        "VOLT? \nVOLT 9",
        "VOLT? \rVOLT 9",
        "VOLT? #VOLT 9",
    ] {
        assert!(
            matches!(
                driver
                    .write(1, Value::Text(text.into()), &granted_permit())
                    .await,
                Err(WriteError::NotSent(NotSentReason::Unencodable(_)))
            ),
            "{text}"
        );
        assert!(
            driver
                .0
                .probe(1, text)
                .await
                .unwrap_err()
                .to_string()
                .contains("is not sent"),
            "{text}"
        );
    }
    driver
        .write(1, Value::Text("20 °C".into()), &granted_permit())
        .await
        .unwrap();
    assert_eq!(driver.0.probe(1, "DISP?").await.unwrap(), "20 °C");
    assert_eq!(applied_lines(&plant), ["DISP 20 °C"]);
}

#[tokio::test]
async fn gateway_instruments_are_selected_and_isolated_from_each_other() {
    let at = |unit_id| DeviceSpec {
        unit_id,
        ..supply(
            LineOptions {
                select: some("++addr {unit}"),
                ..scpi()
            },
            &[],
        )
    };
    let mut lab = lab(&[("a", at(5)), ("b", at(6))]).await;
    lab.set("b", "limit", Value::F64(6.0)).await.unwrap();
    lab.set("a", "limit", Value::F64(5.0)).await.unwrap();
    assert_eq!(
        lab.plant
            .writes()
            .iter()
            .map(|write| write.unit)
            .collect::<Vec<_>>(),
        [6, 5]
    );
    lab.inject("a", Some(Fault::NoAnswer));
    lab.readings.wait_bad("limit", BadReason::Timeout).await;
    assert_eq!(
        lab.readings.wait_good("limit").await.value,
        Some(Value::F64(6.0))
    );
}

#[tokio::test]
async fn write_guard_is_checked_after_all_waiting() {
    let (plant, spec) = plant(&[("psu", supply(scpi(), &[]))], loopback()).await;
    let mut driver = BareDriver::new(&spec);
    driver.handshake().await.unwrap();
    plant.inject("psu", Some(Fault::Slow { ms: 100 }));
    let lease_ends = Instant::now() + Duration::from_millis(50);
    let guard = move || {
        if Instant::now() < lease_ends {
            Ok(())
        } else {
            Err("the lease has ended".into())
        }
    };
    let late = driver
        .write(
            0,
            Value::F64(9.0),
            &Arc::new(SendPermit::new(Box::new(guard), Arc::new(SystemClock))),
        )
        .await;
    assert_eq!(
        late,
        Err(WriteError::NotSent(NotSentReason::Guard(
            "the lease has ended".into()
        )))
    );
    assert_eq!((driver.read().await, plant.writes()), (volts(0.0), vec![]));
}

#[tokio::test]
async fn frozen_owner_keeps_the_lock_and_blocks_its_successor_until_it_exits() {
    let line = LineOptions {
        lock: exchange("SYST:LOCK:REQ?", "^1"),
        start: vec!["SYST:REM".into()],
        ..scpi()
    };
    let (plant, spec) = plant(&[("psu", supply(line, &[]))], loopback()).await;
    let mut frozen = BareDriver::new(&spec);
    frozen.handshake().await.unwrap();
    frozen
        .0
        .claim(0, Epoch(1), &granted_permit())
        .await
        .unwrap();
    let mut successor = Bus::start(
        spec,
        BusOptions {
            epoch: Epoch(2),
            ..BusOptions::default()
        },
    );
    successor
        .readings
        .wait_bad("limit", BadReason::DeviceError)
        .await;
    assert!(
        successor.bus.stats().devices["psu"]
            .last_error
            .as_ref()
            .unwrap()
            .contains("another client holds the instrument's lock")
    );
    frozen.set(7.0).await.unwrap();
    assert_eq!(plant.writes().len(), 2, "only the frozen owner has written");
    drop(frozen);
    assert_eq!(
        successor.readings.wait_good("limit").await.value,
        Some(Value::F64(7.0)),
        "the late write comes before the first reading"
    );
    assert_eq!(
        applied_lines(&plant),
        ["SYST:REM", "VOLT 7.000", "SYST:REM"]
    );
}

#[tokio::test]
async fn late_write_arrives_unless_only_the_newest_connection_is_served() {
    for (fencing, arrives) in [
        (Fencing::LeaseOnly, true),
        (Fencing::SingleConnection, false),
    ] {
        let (plant, spec) = plant(
            &[(
                "psu",
                DeviceSpec {
                    fencing,
                    ..supply(scpi(), &[])
                },
            )],
            loopback(),
        )
        .await;
        let mut frozen = BareDriver::new(&spec);
        let mut successor = BareDriver::new(&spec);
        frozen.handshake().await.unwrap();
        successor.handshake().await.unwrap();
        successor.set(2.0).await.unwrap();
        assert_eq!(frozen.set(1.0).await.is_ok(), arrives);
        assert_eq!(applied_lines(&plant).len(), 1 + usize::from(arrives));
    }
}

#[tokio::test]
async fn config_problems_are_reported_by_key_and_nothing_is_sent() {
    let tags = [
        (
            "a",
            float_tag(LineSource {
                parse: some(r"A=\S+"),
                example: some("A=1"),
                ..query("A?")
            }),
        ),
        (
            "b",
            float_tag(LineSource {
                parse: some(r"B=(\S+)"),
                example: some("A=1"),
                ..query("B?")
            }),
        ),
        (
            "c",
            float_tag(LineSource {
                write: some("C {value:.3f}"),
                example: some("9.91e37"),
                ..query("C?")
            }),
        ),
    ];
    let device = supply(
        LineOptions {
            identify: exchange("*IDN?", "ACME ("),
            ..scpi()
        },
        &tags,
    );
    let problems = check(&SiteSpec {
        devices: [(name("psu"), device.clone())].into(),
        ..SiteSpec::default()
    });
    let keys: Vec<String> = problems
        .iter()
        .map(|problem| problem.path[2..].join("."))
        .collect();
    assert_eq!(
        keys,
        [
            "line.identify.expect",
            "tags.a.parse",
            "tags.b.example",
            "tags.c.write"
        ]
    );
    let (mut driver, script) = scripted(device, &[&[]]).await;
    assert!(
        driver
            .handshake()
            .await
            .unwrap_err()
            .to_string()
            .contains("unclosed group")
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn echo_of_a_query_is_not_parsed_as_a_value() {
    let channel = float_tag(LineSource {
        parse: some("([0-9.]+)"),
        ..query("KRDG? 1")
    });
    let device = supply(
        LineOptions {
            errors: None,
            ..scpi()
        },
        &[("a", channel)],
    );
    let (mut driver, script) = scripted(
        device,
        &[&[
            ("*IDN?", "*IDN?\nACME,PS-3,1,2\n"),
            ("KRDG? 1", "KRDG? 1\n4.2\n"),
        ]],
    )
    .await;
    driver.handshake().await.unwrap();
    let error = driver.read().await.unwrap_err();
    assert!(error.to_string().contains("echoes `KRDG? 1`"), "{error}");
    driver.finish(script).await;
}

#[tokio::test]
async fn echo_of_a_command_is_not_taken_as_its_reply() {
    let own_line = [
        ("*IDN?", "*IDN?\nACME,PS-3,1,2\n"),
        ("VOLT 1.000", "VOLT 1.000\nVOLT 1\n"),
        ("VOLT 9.000", "VOLT 9.000\nERR\n"),
    ];
    let same_line = [
        ("*IDN?", "ACME,PS-3,1,2\r"),
        ("VOLT 1.000", "VOLT 1.000\nVOLT 1\r"),
        ("VOLT 9.000", "VOLT 9.000\nERR\r"),
    ];
    for (receive_end, steps) in [("\n", own_line), ("\r", same_line)] {
        let line = LineOptions {
            errors: None,
            reply: some("^VOLT"),
            receive_end: receive_end.into(),
            ..scpi()
        };
        let (mut driver, script) = scripted(supply(line, &[]), &[&steps]).await;
        driver.handshake().await.unwrap();
        assert_eq!(driver.set(1.0).await, Ok(Delivery::Confirmed));
        assert!(
            matches!(driver.set(9.0).await, Err(WriteError::Refused(_))),
            "{receive_end:?}"
        );
        driver.finish(script).await;
    }
}

#[tokio::test]
async fn stalled_instrument_without_identify_gives_no_value_of_another_query() {
    // The instrument wakes up when the next query arrives, and responds to both.
    let steps: [&[_]; 2] = [
        &[("VOLT?", "")],
        &[("A?", "9\n1\n"), ("A?", "1\n"), ("VOLT?", "9\n")],
    ];
    let (mut driver, script) = scripted(
        supply(LineOptions::default(), &[("a", float_tag(query("A?")))]),
        &steps,
    )
    .await;
    driver.handshake().await.unwrap();
    assert_eq!(
        driver.read_tag(1).await.unwrap_err().reason(),
        BadReason::Timeout
    );
    driver.handshake().await.unwrap();
    assert_eq!(
        (driver.read_tag(0).await, driver.read_tag(1).await),
        (volts(1.0), volts(9.0))
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn late_response_in_place_of_the_right_one_is_discarded_without_identify() {
    // The first 9 was meant for the previous owner, and the second one for the query that timed
    // out.
    let steps: [&[_]; 2] = [
        &[("A?", "9\n"), ("A?", "1\n"), ("VOLT?", "")],
        &[("A?", "9\n"), ("A?", "1\n"), ("A?", "9\n1\n")],
    ];
    let (mut driver, script) = scripted(
        supply(LineOptions::default(), &[("a", float_tag(query("A?")))]),
        &steps,
    )
    .await;
    driver.handshake().await.unwrap();
    assert_eq!(driver.read().await, volts(1.0));
    assert_eq!(
        driver.read_tag(1).await.unwrap_err().reason(),
        BadReason::Timeout
    );
    driver.handshake().await.unwrap();
    assert_eq!(driver.read().await, volts(1.0));
    driver.read().await.unwrap();
    assert!(
        driver.0.needs_confirmation(0) && driver.0.confirm_reads(0).await.is_err(),
        "a still later response discards its poll"
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn unanswered_query_affects_only_its_tags_without_identify() {
    let (_plant, mut spec) =
        plant(&[("psu", supply(LineOptions::default(), &[]))], loopback()).await;
    spec.devices
        .get_mut("psu")
        .unwrap()
        .tags
        .insert(name("typo"), float_tag(query("CURRR?")));
    let mut bus = Bus::start(spec, BusOptions::default());
    bus.wait_for_milestone(|device| device.first_reading_at.is_some())
        .await;
    bus.readings.clear();
    bus.readings.wait_good("limit").await;
    bus.readings.wait_bad("typo", BadReason::Timeout).await;
}

#[tokio::test]
async fn late_responses_to_identify_are_discarded() {
    let wakes_up = ("*IDN?", "9\nACME,PS-3,1,2\nACME,PS-3,1,2\n");
    let steps: [&[_]; 2] = [
        &[IDENTIFY, ("VOLT?", ""), ("*IDN?", "")],
        &[wakes_up, ("VOLT?", "2\n")],
    ];
    let (mut driver, script) = scripted(
        supply(
            LineOptions {
                errors: None,
                ..scpi()
            },
            &[],
        ),
        &steps,
    )
    .await;
    driver.handshake().await.unwrap();
    assert_eq!(
        driver.read().await.unwrap_err().reason(),
        BadReason::Timeout
    );
    driver.handshake().await.unwrap();
    assert_eq!(driver.read().await, volts(2.0));
    driver.finish(script).await;
}

#[tokio::test]
async fn response_to_the_previous_owners_identify_does_not_shift_readings() {
    let steps = [IDENTIFY, ("VOLT?", "ACME,PS-3,1,2\n2\n"), ("VOLT?", "2\n")];
    let (mut driver, script) = scripted(
        supply(
            LineOptions {
                errors: None,
                ..scpi()
            },
            &[],
        ),
        &[&steps],
    )
    .await;
    driver.handshake().await.unwrap();
    assert_eq!(driver.read().await, volts(2.0));
    driver.finish(script).await;
}

#[tokio::test]
async fn query_refused_in_the_current_state_affects_only_its_tags() {
    let output_off = ("SYST:ERR?", "+803,\"Not permitted with OUTPUT off\"\n");
    let refused = [(":READ?", ""), IDENTIFY, output_off, NO_ERROR];
    let steps = [
        [IDENTIFY, NO_ERROR].as_slice(),
        &refused,
        &refused,
        &[("VOLT?", "2\n"), NO_ERROR, ("VOLT 1.000", ""), NO_ERROR],
    ]
    .concat();
    let (mut driver, script) = scripted(
        supply(scpi(), &[("current", float_tag(query(":READ?")))]),
        &[&steps],
    )
    .await;
    driver.handshake().await.unwrap();
    // The third read sends nothing, because the query is suspended.
    for _ in 0..3 {
        let error = driver.read_tag(0).await.unwrap_err();
        assert!(
            error.device_responded()
                && error
                    .to_string()
                    .contains("+803,\"Not permitted with OUTPUT off\""),
            "{error}"
        );
    }
    assert_eq!(driver.read_tag(1).await, volts(2.0));
    assert_eq!(
        driver.write(1, Value::F64(1.0), &granted_permit()).await,
        Ok(Delivery::Confirmed)
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn read_only_instrument_that_refuses_every_query_fails_with_its_error() {
    let steps = [
        IDENTIFY,
        NO_ERROR,
        ("FETC?", ""),
        IDENTIFY,
        ("SYST:ERR?", "-230,\"Data corrupt or stale\"\n"),
        NO_ERROR,
    ];
    let meter = DeviceSpec {
        tags: [(name("reading"), float_tag(query("FETC?")))].into(),
        ..supply(scpi(), &[])
    };
    let (mut driver, script) = scripted(meter, &[&steps]).await;
    driver.handshake().await.unwrap();
    let error = driver.read().await.unwrap_err();
    assert!(
        !error.device_responded() && error.to_string().contains("-230,\"Data corrupt or stale\""),
        "{error}"
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn unanswered_query_affects_only_its_tags_unless_no_query_is_answered() {
    let steps = [
        IDENTIFY,
        ("A?", ""),
        IDENTIFY,
        ("VOLT?", "2\n"),
        ("VOLT?", ""),
        IDENTIFY,
    ];
    let (mut driver, script) = scripted(
        supply(
            LineOptions {
                errors: None,
                ..scpi()
            },
            &[("a", float_tag(query("A?")))],
        ),
        &[&steps],
    )
    .await;
    driver.handshake().await.unwrap();
    assert!(matches!(
        driver.read_tag(0).await,
        Ok(Reading::Bad(BadReason::Timeout, _))
    ));
    assert_eq!(driver.read_tag(1).await, volts(2.0));
    assert_eq!(
        driver.read_tag(1).await.unwrap_err().reason(),
        BadReason::Timeout
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn pause_separates_a_response_from_the_next_line() {
    let pause = Duration::from_millis(50);
    let steps = [
        ("*IDN?\n", IDENTIFY.1),
        ("VOLT?\n", "2\n"),
        ("VOLT 1.000\n", "OK\n"),
        ("VOLT?\n", "1\n"),
    ];
    let line = LineOptions {
        pause,
        errors: None,
        reply: some("^OK"),
        ..scpi()
    };
    let (mut driver, script) = scripted_bytes(supply(line, &[]), pause, &steps).await;
    driver.handshake().await.unwrap();
    assert_eq!(
        (
            driver.read().await,
            driver.set(1.0).await,
            driver.read().await
        ),
        (volts(2.0), Ok(Delivery::Confirmed), volts(1.0))
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn two_step_query_waits_for_ack_and_checks_the_status() {
    let ack = "\u{6}\r\n";
    let nak = "\u{15}\r\n";
    let enq = "\u{5}";
    let steps = [
        ("*IDN?\r\n", "0,1.0E-03\r\n\u{6}\r\n"),
        (enq, "ACME,PS-3,1,2\r\n"),
        ("PR1\r\n", ack),
        (enq, "0,3.2100E-09\r\n"),
        ("PR1\r\n", ack),
        (enq, "5,2.0000E-02\r\n"),
        ("VOLT?\r\n", nak),
        ("VOLT 1.000\r\n", ack),
        ("VOLT 9.000\r\n", nak),
    ];
    let gauge = float_tag(LineSource {
        field: Some(2),
        status: Some(LineStatus {
            field: 1,
            ok: "0".into(),
        }),
        ..query("PR1")
    });
    let line = LineOptions {
        send_end: "\r\n".into(),
        receive_end: "\r\n".into(),
        enquiry: true,
        errors: None,
        ..scpi()
    };
    let (mut driver, script) =
        scripted_bytes(supply(line, &[("gauge", gauge)]), Duration::ZERO, &steps).await;
    driver.handshake().await.unwrap();
    assert_eq!(driver.read().await, Ok(Reading::Value(Value::F64(3.21e-9))));
    assert!(matches!(
        driver.read().await,
        Ok(Reading::Bad(BadReason::NoValue, _))
    ));
    assert_eq!(
        driver.read_tag(1).await.unwrap_err().reason(),
        BadReason::DeviceError
    );
    assert_eq!(
        driver.write(1, Value::F64(1.0), &granted_permit()).await,
        Ok(Delivery::Confirmed)
    );
    assert!(matches!(
        driver.write(1, Value::F64(9.0), &granted_permit()).await,
        Err(WriteError::Refused(_))
    ));
    driver.finish(script).await;
}

fn without_terminators() -> LineOptions {
    LineOptions {
        send_end: String::new(),
        receive_end: String::new(),
        silence: Some(LineOptions::SILENCE_DEFAULT),
        errors: None,
        ..scpi()
    }
}

#[tokio::test]
async fn silence_ends_a_response_without_a_terminator() {
    let steps = [("*IDN?", "ACME,PS-3,1,2"), ("VOLT?", "12.03")];
    let (mut driver, script) =
        scripted_bytes(supply(without_terminators(), &[]), Duration::ZERO, &steps).await;
    driver.handshake().await.unwrap();
    assert_eq!(driver.read().await, volts(12.03));
    driver.finish(script).await;
}

fn with_xor_checksum() -> LineOptions {
    let checksum = LineChecksum {
        algorithm: "xor".into(),
        separator: "*".into(),
        ..LineChecksum::default()
    };
    LineOptions {
        checksum: Some(checksum),
        identify: exchange("ID", "^OK"),
        ..LineOptions::default()
    }
}

#[tokio::test]
async fn checksum_is_sent_and_a_corrupted_response_is_not_a_value() {
    let steps = [
        ("ID*0D", "OK*04\n"),
        ("VOLT?*3E", "12*03\r\n"),
        ("VOLT?*3E", "13*03\n"),
    ];
    let (mut driver, script) = scripted(supply(with_xor_checksum(), &[]), &[&steps]).await;
    driver.handshake().await.unwrap();
    assert_eq!(driver.read().await, volts(12.0));
    assert!(
        driver
            .read()
            .await
            .unwrap_err()
            .to_string()
            .contains("`13*03`, whose checksum is wrong")
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn labels_are_written_as_words_with_every_framing() {
    let mode = TagSpec {
        value_type: ValueType::U16,
        labels: Labels([(0, "HOLD".into()), (1, "RTOS".into())].into()),
        ..float_tag(LineSource {
            write: some("ACTN:{label}"),
            writes_label: true,
            ..query("ACTN?")
        })
    };
    let enquiry = LineOptions {
        enquiry: true,
        errors: None,
        ..scpi()
    };
    let unterminated = LineOptions {
        reply: some("^OK"),
        ..without_terminators()
    };
    for line in [scpi(), enquiry, unterminated, with_xor_checksum()] {
        let (plant, spec) = plant(
            &[("psu", supply(line, &[("action", mode.clone())]))],
            loopback(),
        )
        .await;
        let mut driver = BareDriver::new(&spec);
        driver.handshake().await.unwrap();
        assert_eq!(
            driver.write(0, Value::U64(1), &granted_permit()).await,
            Ok(Delivery::Confirmed)
        );
        let unlabelled = driver.write(0, Value::U64(7), &granted_permit()).await;
        assert!(
            matches!(
                unlabelled,
                Err(WriteError::NotSent(NotSentReason::Unencodable(_)))
            ),
            "{unlabelled:?}"
        );
        assert_eq!(driver.read().await, Ok(Reading::Value(Value::U64(1))));
        assert_eq!(applied_lines(&plant), ["ACTN:RTOS"]);
    }
}

#[tokio::test]
async fn probe_does_not_read_an_event_register_even_if_a_tag_does() {
    let device = supply(
        LineOptions {
            errors: None,
            ..scpi()
        },
        &[("events", float_tag(query("STAT:QUES:EVEN?")))],
    );
    let (mut driver, script) = scripted(device, &[&[IDENTIFY]]).await;
    driver.handshake().await.unwrap();
    for line in ["STAT:QUES:EVEN?", "*ESR?"] {
        assert!(
            driver
                .0
                .probe(1, line)
                .await
                .unwrap_err()
                .to_string()
                .contains("clears the events"),
            "{line}"
        );
    }
    driver.finish(script).await;
}

/// Starts a bus to an instrument whose tags `a`, `b` and `limit` have the values 1, 2 and 3. From
/// its second response to `A?` on, the instrument is one response behind. The delayed line is
/// `surplus`.
async fn bus_with_shifted_responses(surplus: &'static str) -> Bus {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let tags = [("a", float_tag(query("A?"))), ("b", float_tag(query("B?")))];
    let address = listener.local_addr().unwrap().to_string();
    let device = DeviceSpec {
        address,
        timeout: Duration::from_secs(5),
        ..supply(
            LineOptions {
                errors: None,
                ..scpi()
            },
            &tags,
        )
    };
    tokio::spawn(async move {
        let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
        let mut polls = 0;
        let mut previous = surplus;
        while let Ok(Some(line)) = lines.next_line().await {
            polls += usize::from(line == "A?");
            let own = match line.as_str() {
                "A?" => "1\n",
                "B?" => "2\n",
                "VOLT?" => "3\n",
                _ => IDENTIFY.1,
            };
            let response = if polls > 1 {
                std::mem::replace(&mut previous, own)
            } else {
                own
            };
            lines
                .get_mut()
                .write_all(response.as_bytes())
                .await
                .unwrap();
        }
    });
    Bus::start(
        buses([(name("psu"), device)].into_iter()).remove(0),
        BusOptions::default(),
    )
}

#[tokio::test]
async fn poll_with_shifted_responses_is_discarded() {
    // The surplus line is the previous query's response, or a repetition of this query's response.
    for surplus in ["3\n", "1\n"] {
        let mut bus = bus_with_shifted_responses(surplus).await;
        for (tag, value) in [("a", 1.0), ("b", 2.0), ("limit", 3.0)] {
            let reading = bus.readings.next().await;
            assert_eq!(
                (
                    reading.tag.as_str(),
                    reading.sample.value,
                    reading.sample.quality
                ),
                (tag, Some(Value::F64(value)), Quality::Good)
            );
        }
        for value in [1.0, 2.0, 3.0] {
            let sample = bus.readings.next().await.sample;
            assert_eq!(
                (sample.value, sample.quality),
                (Some(Value::F64(value)), Quality::Bad(BadReason::Protocol))
            );
        }
    }
}

#[tokio::test]
async fn instrument_that_is_one_response_behind_is_not_called_a_wrong_instrument() {
    let (mut driver, script) =
        scripted(supply(scpi(), &[]), &[&[("*IDN?", "3\n"), IDENTIFY]]).await;
    let error = driver.handshake().await.unwrap_err();
    assert!(
        error.reason() == BadReason::Protocol
            && error.to_string().contains("the previous query's response"),
        "{error}"
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn empty_line_after_a_command_is_not_an_error() {
    let none = ("SYST:ERR?", "\n+0,\"No error\"\n");
    let range = ("SYST:ERR?", "\n-222,\"Data out of range\"\n");
    let steps = [
        IDENTIFY,
        NO_ERROR,
        NO_ERROR,
        ("VOLT 1.000", ""),
        none,
        NO_ERROR,
        ("VOLT 99.000", ""),
        range,
        NO_ERROR,
    ];
    let (mut driver, script) = scripted(supply(scpi(), &[]), &[&steps]).await;
    driver.handshake().await.unwrap();
    assert_eq!(driver.set(1.0).await, Ok(Delivery::Confirmed));
    let refused = driver.set(99.0).await.unwrap_err();
    assert_eq!(
        refused.to_string(),
        "refused: the instrument rejected `VOLT 99.000` with `-222,\"Data out of range\"`"
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn identity_of_several_lines_confirms_a_poll_but_a_surplus_reading_does_not() {
    let banner = ("*IDN?", "Bench supply\nACME,PS-3,1,2\n");
    let device = supply(
        LineOptions {
            errors: None,
            ..scpi()
        },
        &[],
    );
    let (mut driver, script) = scripted(device, &[&[banner, banner, ("*IDN?", "3\n")]]).await;
    driver.handshake().await.unwrap();
    driver.0.confirm_reads(0).await.unwrap();
    assert_eq!(
        driver.0.confirm_reads(0).await.unwrap_err().reason(),
        BadReason::Protocol
    );
    driver.finish(script).await;
}

fn array_tag(ask: &str, block: Option<WordOrder>) -> TagSpec {
    let array = ArraySpec {
        block,
        ..ArraySpec::parse_type("array(u16)").unwrap()
    };
    let source = LineSource {
        example: some("10,2570,35"),
        ..query(ask)
    };
    TagSpec {
        value_type: ArraySpec::SUMMARY_TYPE,
        array: Some(array),
        ..float_tag(source)
    }
}

#[tokio::test]
async fn block_may_contain_the_terminator_and_a_wrong_format_affects_only_its_tag() {
    let device = supply(
        scpi(),
        &[("curve", array_tag("CURV?", Some(WordOrder::Big)))],
    );
    let steps = [
        IDENTIFY,
        NO_ERROR,
        ("CURV?", ":CURVE #14\0\n\n\n\r\n"),
        ("CURV?", "1,2\n"),
        IDENTIFY,
        ("VOLT?", "1.5\n"),
    ];
    let (mut driver, script) = scripted(device, &[&steps]).await;
    driver.handshake().await.unwrap();
    assert!(
        matches!(driver.read().await, Ok(Reading::Array(array)) if array.data() == b"\n\0\n\n")
    );
    assert!(matches!(
        driver.read().await,
        Ok(Reading::Bad(BadReason::Protocol, _))
    ));
    assert_eq!(
        driver.read_tag(1).await,
        Ok(Reading::Value(Value::F64(1.5)))
    );
    driver.finish(script).await;
}

#[tokio::test]
async fn oversized_or_truncated_block_ends_the_connection() {
    for (response, expected) in [
        ("#9999999999", "limit of 32 MiB"),
        ("#14ab", "increase `timeout`"),
        ("#12abcd\n", "check `ends`"),
    ] {
        let device = supply(
            scpi(),
            &[("curve", array_tag("CURV?", Some(WordOrder::Big)))],
        );
        let (mut driver, script) =
            scripted(device, &[&[IDENTIFY, NO_ERROR, ("CURV?", response)]]).await;
        driver.handshake().await.unwrap();
        let error = driver.read().await.unwrap_err().to_string();
        assert!(
            error.contains(expected) && !driver.0.is_connected(),
            "{response}: {error}"
        );
        driver.finish(script).await;
    }
}

#[tokio::test]
async fn simulated_block_and_list_give_the_same_summary_and_a_tag_on_request_is_not_polled() {
    let block = TagSpec {
        on_request: true,
        ..array_tag("CURV?", Some(WordOrder::Big))
    };
    let mut lab = lab(&[(
        "scope",
        supply(
            scpi(),
            &[("block", block), ("list", array_tag("TRAC?", None))],
        ),
    )])
    .await;
    for _ in 0..6 {
        assert_ne!(lab.readings.next().await.tag, "block");
    }
    let list = lab.readings.wait_good("list").await.value;
    assert!(
        matches!(&list, Some(Value::Text(summary)) if summary.starts_with("u16[3] crc ")),
        "{list:?}"
    );
    assert_eq!(lab.get("scope", "block").await.value, list);
}

/// An instrument without an error queue, whose first tag has this source and the safe value 0.
fn with_first_tag(source: LineSource) -> DeviceSpec {
    let line = LineOptions {
        errors: None,
        reply: some("^OK"),
        ..scpi()
    };
    let tag = TagSpec {
        safe: Some(Value::F64(0.0)),
        ..float_tag(source)
    };
    supply(line, &[("first", tag)])
}

#[tokio::test]
async fn wrong_mode_refuses_a_write_but_not_the_safe_value() {
    let device = with_first_tag(LineSource {
        write: some("LEVEL {value}"),
        require: exchange("FUNC?", "^VOLT"),
        ..query("LEVEL?")
    });
    let steps = [
        IDENTIFY,
        ("FUNC?", "CURR\n"),
        IDENTIFY,
        ("LEVEL 0", "OK\n"),
        ("FUNC?", "VOLT\n"),
        IDENTIFY,
        ("LEVEL 5", "OK\n"),
    ];
    let (mut driver, script) = scripted(device, &[&steps]).await;
    driver.handshake().await.unwrap();

    let refused = driver.set(5.0).await;
    assert!(
        matches!(&refused, Err(WriteError::NotSent(NotSentReason::Unencodable(message))) if message.contains("`CURR`")),
        "{refused:?}"
    );
    driver.set(0.0).await.unwrap();
    driver.set(5.0).await.unwrap();
    driver.finish(script).await;
}

#[tokio::test]
async fn wrong_mode_refuses_an_action_but_not_its_stop() {
    let line = LineOptions {
        errors: None,
        reply: some("^OK"),
        ..scpi()
    };
    let activity = TagSpec {
        value_type: ValueType::U16,
        access: Access::Write,
        action: Some(Box::default()),
        ..float_tag(LineSource {
            write: some("ACTN {value}"),
            require: exchange("MODE?", "^IDLE"),
            ..LineSource::default()
        })
    };
    let target = TagSpec {
        stop: Some(name("activity")),
        ..float_tag(LineSource {
            write: some("TARGET {value}"),
            ..query("TARGET?")
        })
    };
    let device = supply(line, &[("activity", activity), ("target", target)]);
    let steps = [
        IDENTIFY,
        ("MODE?", "MOVING\n"),
        IDENTIFY,
        ("ACTN 1", "OK\n"),
    ];
    let (mut driver, script) = scripted(device, &[&steps]).await;
    driver.handshake().await.unwrap();

    let refused = driver.write(0, Value::U64(2), &granted_permit()).await;
    assert!(
        matches!(refused, Err(WriteError::NotSent(_))),
        "{refused:?}"
    );

    let stop = Value::U64(1);
    driver.write(0, stop, &granted_permit()).await.unwrap();
    driver.finish(script).await;
}

#[tokio::test]
async fn second_command_follows_only_a_confirmed_write_and_can_fail_it() {
    let device = with_first_tag(LineSource {
        write: some("TARGET {value}"),
        then: some("GO"),
        ..query("TARGET?")
    });
    let steps = [
        IDENTIFY,
        ("TARGET 1", "OK\n"),
        ("GO", "OK\n"),
        ("TARGET 2", "INVALID\n"),
        IDENTIFY,
        ("TARGET 3", "OK\n"),
        ("GO", "CLAMPED\n"),
    ];
    let (mut driver, script) = scripted(device, &[&steps]).await;
    driver.handshake().await.unwrap();

    driver.set(1.0).await.unwrap();
    assert!(matches!(driver.set(2.0).await, Err(WriteError::Refused(_))));
    let error = driver.set(3.0).await.unwrap_err();
    assert!(matches!(error, WriteError::Refused(_)), "{error:?}");
    assert!(error.to_string().contains("`TARGET 3` was sent"), "{error}");
    driver.finish(script).await;
}

#[tokio::test]
async fn simulator_follows_hexadecimal_separator_require_and_then() {
    let target = TagSpec {
        value_type: ValueType::I16,
        scale: 0.01,
        ..float_tag(LineSource {
            write: some("SET {value:04X}"),
            require: exchange("MODE?", "^REMOTE$"),
            then: some("GO"),
            field: Some(2),
            separator: some(" "),
            example: some("A  07D0 N2"),
            ..query("ALL?")
        })
    };
    let mut lab = lab(&[("psu", supply(scpi(), &[("target", target)]))]).await;
    assert_eq!(
        lab.readings.wait_good("target").await.value,
        Some(Value::F64(20.0))
    );

    lab.set("psu", "target", Value::F64(-2.0)).await.unwrap();
    assert_eq!(lab.get("psu", "target").await.value, Some(Value::F64(-2.0)));
    assert_eq!(applied_lines(&lab.plant), ["SET FF38", "GO"]);
}
