//! Modbus devices as they really are. Each quirk is met without its key, where it does harm, and with it.

use crate::support::{Bus, Lab, device, impatient, lab, loopback, name, part, plant, tag};
use labkeeper_drivers::sim::{Fault, Plant, WriteOutcome};
use labkeeper_drivers::{BusOptions, Cause, Cells, DriverError, WriteError};
use labkeeper_model::site::ValueType::{Bool, U16, U32};
use labkeeper_model::site::{Access, DeviceSpec, ModbusOptions, Register, TagSpec, WriteFunctions};
use labkeeper_model::{BadReason, Quality, Value};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// A bank with these quirks and tags, `t00`, `t01`, ...
fn odd(quirks: &[&str], tags: impl IntoIterator<Item = TagSpec>) -> DeviceSpec {
    let tags = tags.into_iter().enumerate().map(|(n, tag)| (name(&format!("t{n:02}")), tag)).collect();
    DeviceSpec { quirks: quirks.iter().map(ToString::to_string).collect(), tags, ..device("127.0.0.1:1", 1, "bank", &[]) }
}

fn holding(addresses: impl IntoIterator<Item = u16>) -> impl Iterator<Item = TagSpec> {
    addresses.into_iter().map(|address| tag(&format!("holding:{address}"), U16))
}

fn with(device: &DeviceSpec, key: impl FnOnce(&mut ModbusOptions)) -> DeviceSpec {
    let mut device = device.clone();
    key(&mut device.modbus);
    device
}

/// A lab whose device "d" has been polled once, and will not be again.
async fn polled_once(device: DeviceSpec) -> Lab {
    lab(&[("d", DeviceSpec { poll: Duration::from_secs(3_600), ..device })]).await
}

/// The device cannot be read as it is declared, and is read without a failure with the key. Returns what was said of the failure.
async fn needs(device: DeviceSpec, harm: BadReason, key: impl FnOnce(&mut ModbusOptions)) -> String {
    let (_plant, spec) = plant(&[("d", impatient(device.clone()))], loopback()).await;
    let mut without = Bus::start(spec, BusOptions::default());
    without.readings.wait_bad("t00", harm).await;
    let mended = polled_once(with(&device, key)).await;
    assert_eq!(mended.get("d", "t00").await.quality, Quality::Good);
    assert_eq!(mended.bus.stats().errors().total(), 0, "{:?}", mended.bus.stats());
    without.bus.stats().devices["d"].last_error.clone().unwrap()
}

/// The functions of the writes that have arrived, and whether each was carried out.
fn functions(lab: &Lab) -> Vec<(u8, bool)> {
    lab.plant.writes().iter().map(|write| (write.function, write.outcome == WriteOutcome::Applied)).collect()
}

fn first() -> Register {
    Register::parse("holding:0").unwrap()
}

/// How many requests the next whole poll takes, which ends with this tag.
async fn requests_of_a_poll(lab: &mut Lab, last: &str) -> u64 {
    lab.readings.clear();
    lab.readings.wait_good(last).await;
    let before = lab.plant.reads("d");
    lab.readings.wait_good(last).await;
    lab.plant.reads("d") - before
}

#[tokio::test]
async fn a_device_that_says_nothing_to_long_requests_gets_short_ones() {
    needs(odd(&["registers_max:8", "mute"], holding(0..20)), BadReason::Timeout, |modbus| modbus.registers_max = 8).await;
    let coils = (0..20).map(|address| tag(&format!("coil:{address}"), Bool));
    needs(odd(&["bits_max:8", "mute"], coils), BadReason::Timeout, |modbus| modbus.bits_max = 8).await;
}

#[tokio::test]
async fn scattered_values_are_read_across_gaps_only_where_that_is_allowed() {
    let write_only = TagSpec { access: Access::Write, ..tag("holding:900", U16) };
    let scattered = odd(&[], holding((0..40).step_by(4)).chain([write_only]));
    for (gap, requests) in [(0, 10), (2, 10), (3, 1)] {
        assert_eq!(polled_once(with(&scattered, |modbus| modbus.gap = gap)).await.plant.reads("d"), requests, "gap {gap}");
    }
}

#[tokio::test]
async fn a_device_that_refuses_long_requests_is_read_without_a_key() {
    let mut lab = polled_once(odd(&["registers_max:32"], holding(0..64))).await;
    lab.readings.wait_good("t63").await;
    assert_eq!(lab.plant.reads("d"), 3);
}

#[tokio::test]
async fn one_bad_address_among_64_costs_12_requests_once_and_that_outlives_a_reconnect() {
    let device = odd(&["missing:holding:37"], holding(0..64));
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
async fn a_device_that_refused_everything_for_a_while_is_read_whole_again() {
    let mut lab = lab(&[("d", odd(&[], holding(0..8)))]).await;
    lab.inject("d", Some(Fault::Exception { code: 4 }));
    lab.readings.wait_bad("t07", BadReason::DeviceError).await;
    lab.inject("d", None);
    assert_eq!(requests_of_a_poll(&mut lab, "t07").await, 1);
}

#[tokio::test]
async fn the_other_function_is_tried_once_and_remembered() {
    let lab = polled_once(odd(&["write:multiple"], [tag("holding:0", U16), tag("coil:0", Bool)])).await;
    for _ in 0..2 {
        lab.set("d", "t00", Value::U64(7)).await.unwrap();
        lab.set("d", "t01", Value::Bool(true)).await.unwrap();
    }
    assert_eq!(functions(&lab), [(6, false), (16, true), (5, false), (15, true), (16, true), (15, true)]);
}

#[tokio::test]
async fn a_declared_function_is_the_only_one_that_is_sent() {
    let lab = polled_once(with(&odd(&["write:multiple", "mute"], holding([0])), |modbus| modbus.write = WriteFunctions::Multiple)).await;
    lab.set("d", "t00", Value::U64(7)).await.unwrap();
    assert_eq!(functions(&lab), [(16, true)]);
}

#[tokio::test]
async fn a_number_is_written_register_by_register_only_where_that_is_declared() {
    let device = odd(&["write:single"], [tag("holding:0", U32)]);
    let refusal = polled_once(device.clone()).await.set("d", "t00", Value::U64(1)).await.unwrap_err();
    assert!(!refusal.may_have_reached() && refusal.to_string().contains(r#"write = "single""#), "{refusal}");
    let lab = polled_once(with(&device, |modbus| modbus.write = WriteFunctions::Single)).await;
    lab.set("d", "t00", Value::U64(0x0001_0002)).await.unwrap();
    assert_eq!((functions(&lab), lab.plant.peek("d", first(), 2)), (vec![(6, true); 2], Some(Cells::Words(vec![1, 2]))));
}

#[tokio::test]
async fn the_guard_is_asked_before_the_second_frame_of_a_write_too() {
    let halves = with(&odd(&[], [tag("holding:0", U32)]), |modbus| modbus.write = WriteFunctions::Single);
    for (device, is_begun) in [(odd(&["write:multiple"], holding([0])), false), (halves, true)] {
        let (lab, was_asked) = (polled_once(device).await, AtomicBool::new(false));
        let once = move || if was_asked.swap(true, Ordering::Relaxed) { Err("the lease has ended".into()) } else { Ok(()) };
        let error = lab.bus.write(&name("d"), &name("t00"), Value::U64(7), once).await.unwrap_err();
        assert_eq!((functions(&lab), error.may_have_reached()), (vec![(6, is_begun)], is_begun), "{error}");
    }
}

#[tokio::test]
async fn bits_of_a_register_are_one_read_and_writing_one_leaves_its_neighbours() {
    for (quirks, read_modify_write, function) in [(&[][..], false, 22), (&["no_mask"], true, 6)] {
        let lab = polled_once(odd(quirks, [0, 3].map(|bit| part("holding:0", bit, read_modify_write)))).await;
        assert_eq!(lab.plant.reads("d"), 1);
        lab.plant.poke("d", first(), &Cells::Words(vec![0xa501])).unwrap();
        lab.set("d", "t01", Value::Bool(true)).await.unwrap();
        lab.set("d", "t00", Value::Bool(false)).await.unwrap();
        assert_eq!((functions(&lab), lab.plant.peek("d", first(), 1)), (vec![(function, true); 2], Some(Cells::Words(vec![0xa508]))));
    }
    let lab = polled_once(odd(&["no_mask"], [part("holding:0", 3, false)])).await;
    let refusal = lab.set("d", "t00", Value::Bool(true)).await.unwrap_err();
    assert!(refusal.to_string().contains("read_modify_write = true"), "{refusal}");
}

#[tokio::test]
async fn a_device_gets_its_pause() {
    needs(odd(&["pause:150"], holding([0, 9])), BadReason::Timeout, |modbus| modbus.pause = Some(ms(150))).await;
}

#[tokio::test]
async fn a_device_gets_its_time_after_connecting() {
    // The device counts from when it accepts the connection, which a loaded machine does late.
    needs(odd(&["after_connect:300"], holding([0])), BadReason::Timeout, |modbus| modbus.after_connect = ms(1_500)).await;
}

#[tokio::test]
async fn numbers_of_a_gateways_own_are_overlooked_where_that_is_declared() {
    let lax_in_the_other = with(&odd(&["loose:unit"], holding([0])), |modbus| modbus.loose_transaction = true);
    let words = needs(lax_in_the_other, BadReason::Protocol, |modbus| modbus.loose_unit = true).await;
    assert!(words.ends_with(r#"loose = ["unit"]"#), "{words}");
    let words = needs(odd(&["loose:transaction"], holding([0])), BadReason::Protocol, |modbus| modbus.loose_transaction = true).await;
    assert!(words.ends_with(r#"loose = ["transaction"]"#), "{words}");
}

#[tokio::test]
async fn a_healthy_unit_is_not_asked_while_the_gateway_waits_for_a_dead_one() {
    let dead = DeviceSpec { timeout: ms(50), ..odd(&["no_answer", "after_timeout:500"], holding([0])) };
    let healthy = DeviceSpec { timeout: ms(1_000), ..device("127.0.0.1:1", 2, "bank", &[("well", tag("holding:0", U16))]) };
    for (after_timeout, quality) in [(Some(ms(0)), Quality::Bad(BadReason::Timeout)), (None, Quality::Good)] {
        let dead = with(&dead, |modbus| modbus.after_timeout = after_timeout);
        let (_plant, spec) = plant(&[("dead", dead), ("healthy", healthy.clone())], loopback()).await;
        assert_eq!(Bus::start(spec, BusOptions::default()).readings.wait("well", |_| true).await.quality, quality);
    }
}

#[tokio::test]
async fn busy_is_not_now_and_acknowledge_is_accepted() {
    let lab = polled_once(odd(&["busy:1", "acknowledge"], holding([0]))).await;
    let busy = lab.set("d", "t00", Value::U64(7)).await;
    assert!(matches!(busy, Err(WriteError::Refused(DriverError::Transient { cause: Cause::Busy, .. }))), "{busy:?}");
    lab.set("d", "t00", Value::U64(7)).await.unwrap();
    assert_eq!((lab.get("d", "t00").await.value, lab.bus.stats().connects), (Some(Value::U64(7)), 1));
}

#[tokio::test]
async fn devices_may_be_parts_of_one_unit_and_a_probe_troubles_none_of_them() {
    let lab = lab(&[("a", odd(&[], holding([0]))), ("b", odd(&[], holding([1])))]).await;
    lab.set("a", "t00", Value::U64(3)).await.unwrap();
    lab.set("b", "t00", Value::U64(4)).await.unwrap();
    assert_eq!(lab.bus.probe(1, "holding:0+3").await.unwrap(), "[3,4,0]");
    assert!(lab.bus.probe(9, "holding:0+3").await.is_err() && lab.bus.probe(1, "holding:0+126").await.is_err());
    assert_eq!((lab.bus.stats().errors().total(), lab.bus.stats().connects), (0, 1));
}

#[tokio::test]
async fn an_unknown_quirk_is_refused_with_those_that_there_are() {
    let refusal = Plant::start(&[(name("d"), odd(&["pause:soon"], []))].into(), loopback()).await.err().unwrap().to_string();
    assert!(refusal.starts_with(r#"d: there is no quirk "pause:soon""#) && refusal.contains("pause:MS"), "{refusal}");
}
