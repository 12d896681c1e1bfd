//! Tests the quirks of real Modbus devices. Each quirk is tested without its configuration key,
//! where it causes a failure, and with it.

use crate::support::{
    Bus, Lab, bit_tag, device, lab, loopback, name, plant, tag, with_short_timeout,
};
use labkeeper_drivers::sim::{Fault, Plant, WriteOutcome};
use labkeeper_drivers::{BusOptions, DriverError, RawData, TransientCause, WriteError};
use labkeeper_model::site::ValueType::{Bool, U16, U32};
use labkeeper_model::site::{Access, DeviceSpec, ModbusOptions, Register, TagSpec, WriteFunctions};
use labkeeper_model::{BadReason, Quality, Value};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// A register bank with these quirks and tags. The tags are named `t00`, `t01` and so on.
fn quirky_bank(quirks: &[&str], tags: impl IntoIterator<Item = TagSpec>) -> DeviceSpec {
    let tags = tags
        .into_iter()
        .enumerate()
        .map(|(n, tag)| (name(&format!("t{n:02}")), tag))
        .collect();
    DeviceSpec {
        quirks: quirks.iter().map(ToString::to_string).collect(),
        tags,
        ..device("127.0.0.1:1", 1, "bank", &[])
    }
}

fn holding(addresses: impl IntoIterator<Item = u16>) -> impl Iterator<Item = TagSpec> {
    addresses
        .into_iter()
        .map(|address| tag(&format!("holding:{address}"), U16))
}

fn with_options(device: &DeviceSpec, configure: impl FnOnce(&mut ModbusOptions)) -> DeviceSpec {
    let mut device = device.clone();
    configure(&mut device.modbus);
    device
}

/// Starts a lab whose device "d" has been polled once and is not polled again.
async fn polled_once(device: DeviceSpec) -> Lab {
    lab(&[(
        "d",
        DeviceSpec {
            poll: Duration::from_secs(3_600),
            ..device
        },
    )])
    .await
}

/// Checks that reading the device fails with `reason` as it is, and succeeds after `configure`.
/// Returns the error message of the failure.
async fn assert_needs_option(
    device: DeviceSpec,
    reason: BadReason,
    configure: impl FnOnce(&mut ModbusOptions),
) -> String {
    let (_plant, spec) = plant(&[("d", with_short_timeout(device.clone()))], loopback()).await;
    let mut unconfigured = Bus::start(spec, BusOptions::default());
    unconfigured.readings.wait_bad("t00", reason).await;
    let fixed = polled_once(with_options(&device, configure)).await;
    assert_eq!(fixed.get("d", "t00").await.quality, Quality::Good);
    assert_eq!(
        fixed.bus.stats().errors().total(),
        0,
        "{:?}",
        fixed.bus.stats()
    );
    unconfigured.bus.stats().devices["d"]
        .last_error
        .clone()
        .unwrap()
}

/// Returns the function code of each write that arrived, and whether it was applied.
fn functions(lab: &Lab) -> Vec<(u8, bool)> {
    lab.plant
        .writes()
        .iter()
        .map(|write| (write.function, write.outcome == WriteOutcome::Applied))
        .collect()
}

fn first_register() -> Register {
    Register::parse("holding:0").unwrap()
}

/// Returns the number of requests in the next complete poll, which ends with the tag `last`.
async fn requests_of_a_poll(lab: &mut Lab, last: &str) -> u64 {
    lab.readings.clear();
    lab.readings.wait_good(last).await;
    let before = lab.plant.reads("d");
    lab.readings.wait_good(last).await;
    lab.plant.reads("d") - before
}

#[tokio::test]
async fn size_limits_help_a_device_that_ignores_long_requests() {
    assert_needs_option(
        quirky_bank(&["registers_max:8", "mute"], holding(0..20)),
        BadReason::Timeout,
        |modbus| modbus.registers_max = 8,
    )
    .await;
    let coils = (0..20).map(|address| tag(&format!("coil:{address}"), Bool));
    assert_needs_option(
        quirky_bank(&["bits_max:8", "mute"], coils),
        BadReason::Timeout,
        |modbus| modbus.bits_max = 8,
    )
    .await;
}

#[tokio::test]
async fn ignored_address_spoils_only_its_own_tag() {
    let mut lab = lab(&[(
        "d",
        with_short_timeout(quirky_bank(&["missing:holding:0", "mute"], holding(0..4))),
    )])
    .await;
    for tag in ["t01", "t02", "t03"] {
        lab.readings.wait_good(tag).await;
    }
    lab.readings.wait_bad("t00", BadReason::Timeout).await;
}

#[tokio::test]
async fn reads_span_gaps_only_if_configured() {
    let write_only = TagSpec {
        access: Access::Write,
        ..tag("holding:900", U16)
    };
    let scattered = quirky_bank(&[], holding((0..40).step_by(4)).chain([write_only]));
    for (gap, requests) in [(0, 10), (2, 10), (3, 1)] {
        assert_eq!(
            polled_once(with_options(&scattered, |modbus| modbus.gap = gap))
                .await
                .plant
                .reads("d"),
            requests,
            "gap {gap}"
        );
    }
}

#[tokio::test]
async fn device_that_rejects_long_requests_is_read_without_configuration() {
    let mut lab = polled_once(quirky_bank(&["registers_max:32"], holding(0..64))).await;
    lab.readings.wait_good("t63").await;
    assert_eq!(lab.plant.reads("d"), 3);
}

#[tokio::test]
async fn bad_address_among_64_is_found_once_in_12_requests_and_remembered() {
    let device = quirky_bank(&["missing:holding:37"], holding(0..64));
    assert_eq!(polled_once(device.clone()).await.plant.reads("d"), 1 + 12);
    let mut lab = lab(&[("d", device)]).await;
    let refused = lab.bus.stats().errors().refused;
    lab.inject("d", Some(Fault::Disconnect));
    lab.readings.wait_bad("t63", BadReason::CommFailure).await;
    lab.inject("d", None);
    assert_eq!(requests_of_a_poll(&mut lab, "t63").await, 6);
    lab.readings.wait_bad("t37", BadReason::DeviceError).await;
    assert_eq!(lab.bus.stats().errors().refused, refused);
}

#[tokio::test]
async fn requests_are_merged_again_after_a_temporary_failure() {
    let mut lab = lab(&[("d", quirky_bank(&[], holding(0..8)))]).await;
    lab.inject("d", Some(Fault::Exception { code: 4 }));
    lab.readings.wait_bad("t07", BadReason::DeviceError).await;
    lab.inject("d", None);
    assert_eq!(requests_of_a_poll(&mut lab, "t07").await, 1);
}

#[tokio::test]
async fn fallback_write_function_is_tried_once_and_remembered() {
    let lab = polled_once(quirky_bank(
        &["write:multiple"],
        [tag("holding:0", U16), tag("coil:0", Bool)],
    ))
    .await;
    for _ in 0..2 {
        lab.set("d", "t00", Value::U64(7)).await.unwrap();
        lab.set("d", "t01", Value::Bool(true)).await.unwrap();
    }
    assert_eq!(
        functions(&lab),
        [
            (6, false),
            (16, true),
            (5, false),
            (15, true),
            (16, true),
            (15, true)
        ]
    );
}

#[tokio::test]
async fn configured_write_function_is_the_only_one_sent() {
    let lab = polled_once(with_options(
        &quirky_bank(&["write:multiple", "mute"], holding([0])),
        |modbus| modbus.write = WriteFunctions::Multiple,
    ))
    .await;
    lab.set("d", "t00", Value::U64(7)).await.unwrap();
    assert_eq!(functions(&lab), [(16, true)]);
}

#[tokio::test]
async fn value_is_written_register_by_register_only_if_configured() {
    let device = quirky_bank(&["write:single"], [tag("holding:0", U32)]);
    let refusal = polled_once(device.clone())
        .await
        .set("d", "t00", Value::U64(1))
        .await
        .unwrap_err();
    assert!(
        !refusal.may_have_reached() && refusal.to_string().contains(r#"write = "single""#),
        "{refusal}"
    );
    let lab = polled_once(with_options(&device, |modbus| {
        modbus.write = WriteFunctions::Single
    }))
    .await;
    lab.set("d", "t00", Value::U64(0x0001_0002)).await.unwrap();
    assert_eq!(
        (functions(&lab), lab.plant.peek("d", first_register(), 2)),
        (vec![(6, true); 2], Some(RawData::Words(vec![1, 2])))
    );
}

#[tokio::test]
async fn write_guard_is_also_checked_before_the_second_frame() {
    let register_by_register = with_options(&quirky_bank(&[], [tag("holding:0", U32)]), |modbus| {
        modbus.write = WriteFunctions::Single
    });
    for (device, is_partly_written) in [
        (quirky_bank(&["write:multiple"], holding([0])), false),
        (register_by_register, true),
    ] {
        let lab = polled_once(device).await;
        let was_called = AtomicBool::new(false);
        let allow_once = move || {
            if was_called.swap(true, Ordering::Relaxed) {
                Err("the lease has ended".into())
            } else {
                Ok(())
            }
        };
        let error = lab
            .bus
            .write(&name("d"), &name("t00"), Value::U64(7), allow_once)
            .await
            .unwrap_err();
        assert_eq!(
            (functions(&lab), error.may_have_reached()),
            (vec![(6, is_partly_written)], is_partly_written),
            "{error}"
        );
    }
}

#[tokio::test]
async fn bits_of_a_register_share_a_read_and_writing_one_keeps_the_others() {
    for (quirks, read_modify_write, function) in [(&[][..], false, 22), (&["no_mask"], true, 6)] {
        let lab = polled_once(quirky_bank(
            quirks,
            [0, 3].map(|bit| bit_tag("holding:0", bit, read_modify_write)),
        ))
        .await;
        assert_eq!(lab.plant.reads("d"), 1);
        lab.plant
            .poke("d", first_register(), &RawData::Words(vec![0xa501]))
            .unwrap();
        lab.set("d", "t01", Value::Bool(true)).await.unwrap();
        lab.set("d", "t00", Value::Bool(false)).await.unwrap();
        assert_eq!(
            (functions(&lab), lab.plant.peek("d", first_register(), 1)),
            (
                vec![(function, true); 2],
                Some(RawData::Words(vec![0xa508]))
            )
        );
    }
    let lab = polled_once(quirky_bank(&["no_mask"], [bit_tag("holding:0", 3, false)])).await;
    let refusal = lab.set("d", "t00", Value::Bool(true)).await.unwrap_err();
    assert!(
        refusal.to_string().contains("read_modify_write = true"),
        "{refusal}"
    );
}

#[tokio::test]
async fn pause_option_spaces_out_requests() {
    assert_needs_option(
        quirky_bank(&["pause:150"], holding([0, 9])),
        BadReason::Timeout,
        |modbus| modbus.pause = Some(ms(150)),
    )
    .await;
}

#[tokio::test]
async fn after_connect_option_delays_the_first_request() {
    // The device counts from the moment it accepts the connection, which can be late on a loaded
    // host.
    assert_needs_option(
        quirky_bank(&["after_connect:300"], holding([0])),
        BadReason::Timeout,
        |modbus| modbus.after_connect = ms(1_500),
    )
    .await;
}

#[tokio::test]
async fn wrong_unit_and_transaction_ids_are_accepted_only_if_configured() {
    let with_wrong_option = with_options(&quirky_bank(&["loose:unit"], holding([0])), |modbus| {
        modbus.loose_transaction = true
    });
    let message = assert_needs_option(with_wrong_option, BadReason::Protocol, |modbus| {
        modbus.loose_unit = true
    })
    .await;
    assert!(message.ends_with(r#"loose = ["unit"]"#), "{message}");
    let message = assert_needs_option(
        quirky_bank(&["loose:transaction"], holding([0])),
        BadReason::Protocol,
        |modbus| modbus.loose_transaction = true,
    )
    .await;
    assert!(message.ends_with(r#"loose = ["transaction"]"#), "{message}");
}

#[tokio::test]
async fn healthy_unit_is_not_polled_while_the_gateway_waits_for_a_dead_one() {
    let dead = DeviceSpec {
        timeout: ms(50),
        ..quirky_bank(&["no_answer", "after_timeout:500"], holding([0]))
    };
    let healthy = DeviceSpec {
        timeout: ms(1_000),
        ..device(
            "127.0.0.1:1",
            2,
            "bank",
            &[("value", tag("holding:0", U16))],
        )
    };
    for (after_timeout, quality) in [
        (Some(ms(0)), Quality::Bad(BadReason::Timeout)),
        (None, Quality::Good),
    ] {
        let dead = with_options(&dead, |modbus| modbus.after_timeout = after_timeout);
        let (_plant, spec) =
            plant(&[("dead", dead), ("healthy", healthy.clone())], loopback()).await;
        assert_eq!(
            Bus::start(spec, BusOptions::default())
                .readings
                .wait("value", |_| true)
                .await
                .quality,
            quality
        );
    }
}

#[tokio::test]
async fn busy_exception_is_transient_and_acknowledge_counts_as_success() {
    let lab = polled_once(quirky_bank(&["busy:1", "acknowledge"], holding([0]))).await;
    let busy = lab.set("d", "t00", Value::U64(7)).await;
    assert!(
        matches!(
            busy,
            Err(WriteError::Refused(DriverError::Transient {
                cause: TransientCause::Busy,
                ..
            }))
        ),
        "{busy:?}"
    );
    lab.set("d", "t00", Value::U64(7)).await.unwrap();
    assert_eq!(
        (lab.get("d", "t00").await.value, lab.bus.stats().connects),
        (Some(Value::U64(7)), 1)
    );
}

#[tokio::test]
async fn devices_can_share_a_unit_and_probes_do_not_disturb_them() {
    let lab = lab(&[
        ("a", quirky_bank(&[], holding([0]))),
        ("b", quirky_bank(&[], holding([1]))),
    ])
    .await;
    lab.set("a", "t00", Value::U64(3)).await.unwrap();
    lab.set("b", "t00", Value::U64(4)).await.unwrap();
    assert_eq!(lab.bus.probe(1, "holding:0+3").await.unwrap(), "[3,4,0]");
    assert!(
        lab.bus.probe(9, "holding:0+3").await.is_err()
            && lab.bus.probe(1, "holding:0+126").await.is_err()
    );
    assert_eq!(
        (lab.bus.stats().errors().total(), lab.bus.stats().connects),
        (0, 1)
    );
}

#[tokio::test]
async fn unknown_quirk_is_rejected_with_the_list_of_known_quirks() {
    let refusal = Plant::start(
        &[(name("d"), quirky_bank(&["pause:soon"], []))].into(),
        loopback(),
    )
    .await
    .err()
    .unwrap()
    .to_string();
    assert!(
        refusal.starts_with(r#"d: unknown quirk "pause:soon""#) && refusal.contains("pause:MS"),
        "{refusal}"
    );
}
