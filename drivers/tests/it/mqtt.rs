//! Tests the MQTT driver on its bus against Mosquitto.

use crate::broker::Broker;
use crate::support::{Bus, device, name};
use labkeeper_drivers::driver::Delivery;
use labkeeper_drivers::{
    BusOptions, Clock as _, NotSentReason, ProtocolSettings, SystemClock, WriteError, buses, mqtt,
};
use labkeeper_model::site::{
    Access, BrokerLogin, DeviceSpec, DriverKind, MqttOnline, MqttReply, MqttRequest, MqttSource,
    TagSpec,
};
use labkeeper_model::{BadReason, Quality, Sample, UncertainReason, Value};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const STALE: Quality = Quality::Uncertain(UncertainReason::Stale);

fn options_with_access(access: mqtt::BrokerAccess) -> BusOptions {
    BusOptions {
        protocols: ProtocolSettings {
            mqtt: access,
            ..ProtocolSettings::default()
        },
        ..BusOptions::default()
    }
}

/// A weather station. `vent` is a setpoint with readback, `wind` includes a timestamp, and `gust`
/// is an action with a reply.
fn weather(broker: &Broker) -> DeviceSpec {
    let some = |text: &str| Some(text.to_owned());
    let tag = |access, source: MqttSource| TagSpec {
        access,
        source: source.into(),
        ..TagSpec::default()
    };
    let vent = MqttSource {
        topic: some("vent"),
        publish: some("set/vent"),
        ..MqttSource::default()
    };
    let wind = MqttSource {
        topic: some("wind"),
        json: some("/0"),
        time: some("/1"),
        ..MqttSource::default()
    };
    let reply = Some(MqttReply {
        topic: "ack".into(),
        json: some("/id"),
    });
    let gust = MqttSource {
        publish: some("set/gust"),
        payload: some(r#"{"id":"{id}"}"#),
        reply,
        ..MqttSource::default()
    };
    let gust = TagSpec {
        action: Some(Box::default()),
        ..tag(Access::Write, gust)
    };
    let tags = [
        ("vent", tag(Access::ReadWrite, vent)),
        ("wind", tag(Access::Read, wind)),
        ("gust", gust),
    ];
    DeviceSpec {
        driver: DriverKind::Mqtt,
        ..device(&broker.address(), 1, "", &tags)
    }
}

fn bus_of(device: DeviceSpec) -> labkeeper_drivers::bus::BusSpec {
    buses([(name("weather"), device)].into_iter()).remove(0)
}

fn start(device: DeviceSpec, options: BusOptions) -> Bus {
    Bus::start(bus_of(device), options)
}

async fn start_and_wait_for_reading(device: DeviceSpec, options: BusOptions) -> Bus {
    let bus = start(device, options);
    bus.wait_for_milestone(|device| device.first_reading_at.is_some())
        .await;
    bus
}

/// Returns an owner's options, and a flag that controls whether its lease is valid.
fn options_with_lease(is_valid: bool) -> (BusOptions, Arc<AtomicBool>) {
    let lease = Arc::new(AtomicBool::new(is_valid));
    let held = Arc::clone(&lease);
    let lease_check = Arc::new(move || {
        if held.load(Ordering::SeqCst) {
            Ok(())
        } else {
            Err("the lease has ended".into())
        }
    });
    (
        BusOptions {
            lease_check,
            ..BusOptions::default()
        },
        lease,
    )
}

async fn set(bus: &Bus, tag: &str, value: u64) -> Result<Delivery, WriteError> {
    bus.bus
        .write(&name("weather"), &name(tag), Value::U64(value), || Ok(()))
        .await
        .map(|written| written.delivery)
}

fn has_value(value: u64) -> impl Fn(&Sample) -> bool {
    move |sample| sample.value == Some(Value::U64(value))
}

/// Waits until the device is bad for `reason`, and checks that its last error contains `expected`.
async fn assert_fails(bus: &mut Bus, reason: BadReason, expected: &str) {
    bus.readings.wait_bad("vent", reason).await;
    let message = bus.bus.stats().devices[&name("weather")]
        .last_error
        .clone()
        .unwrap();
    assert!(message.contains(expected), "{message}");
}

#[tokio::test]
async fn retained_message_is_read_first_and_is_stale_without_a_timestamp() {
    if !crate::skip::has_program("mosquitto") {
        return;
    }
    let broker = Broker::start_anonymous().await;
    let now_ms = SystemClock.now().as_millis();
    broker.publish_retained("vent", "1").await;
    broker
        .publish_retained("wind", &format!("[7,{now_ms}]"))
        .await;
    let mut bus = start(
        DeviceSpec {
            max_age: Some(Duration::from_secs(300)),
            ..weather(&broker)
        },
        BusOptions::default(),
    );
    let first = bus.readings.wait("vent", |_| true).await;
    assert_eq!((first.value, first.quality), (Some(Value::U64(1)), STALE));
    assert_eq!(
        bus.readings.wait("wind", has_value(7)).await.quality,
        Quality::Good
    );
    broker.publish_retained("vent", "2").await;
    assert_eq!(
        bus.readings.wait("vent", has_value(2)).await.quality,
        Quality::Good,
        "a live message is good, even if the broker also retains it"
    );
    broker
        .publish("wind", &format!("[8,{}]", now_ms - 301_000))
        .await;
    assert_eq!(bus.readings.wait("wind", has_value(8)).await.quality, STALE);
}

#[tokio::test]
async fn message_older_than_a_different_command_is_stale() {
    if !crate::skip::has_program("mosquitto") {
        return;
    }
    let broker = Broker::start_anonymous().await;
    let mut bus = start_and_wait_for_reading(weather(&broker), BusOptions::default()).await;
    let _device = broker.subscribe(&["-t", "set/#"]).await;
    broker.publish("vent", "0").await;
    bus.readings.wait_good("vent").await;
    for (value, quality) in [(0, Quality::Good), (1, STALE), (0, STALE)] {
        set(&bus, "vent", value).await.unwrap();
        assert_eq!(
            bus.bus
                .read(&name("weather"), &name("vent"))
                .await
                .unwrap()
                .quality,
            quality,
            "after {value}"
        );
    }
    broker.publish("vent", "1").await;
    bus.readings.wait("vent", has_value(1)).await;
    assert_eq!(
        bus.bus
            .read(&name("weather"), &name("vent"))
            .await
            .unwrap()
            .quality,
        Quality::Good
    );
}

#[tokio::test]
async fn device_is_bad_and_not_written_from_its_last_will_until_it_is_back() {
    if !crate::skip::has_program("mosquitto") {
        return;
    }
    let broker = Broker::start_anonymous().await;
    let mut spec = weather(&broker);
    spec.mqtt.online = vec![MqttOnline {
        topic: "status".into(),
        is: "up".into(),
    }];
    let mut bus = start_and_wait_for_reading(spec, BusOptions::default()).await;
    let device = broker
        .subscribe(&["--will-topic", "status", "--will-payload", "lost"])
        .await;
    broker.publish("vent", "1").await;
    bus.readings.wait_good("vent").await;
    drop(device);
    assert_fails(&mut bus, BadReason::CommFailure, "status reports 'lost'").await;
    assert!(matches!(
        set(&bus, "vent", 2).await,
        Err(WriteError::NotSent(_))
    ));
    broker.publish("status", "up").await;
    assert_eq!(
        bus.readings
            .wait("vent", |sample| !matches!(sample.quality, Quality::Bad(_)))
            .await
            .quality,
        STALE
    );
}

#[tokio::test]
async fn only_the_owner_requests_the_state() {
    if !crate::skip::has_program("mosquitto") {
        return;
    }
    let broker = Broker::start_anonymous().await;
    let mut device = broker.subscribe(&["-t", "get"]).await;
    let with_request = |payload: &str| {
        let mut spec = weather(&broker);
        spec.mqtt.request = Some(MqttRequest {
            topic: "get".into(),
            payload: payload.into(),
        });
        spec
    };
    let _reader =
        start_and_wait_for_reading(with_request("reader"), options_with_lease(false).0).await;
    let _owner = start_and_wait_for_reading(with_request("owner"), BusOptions::default()).await;
    assert_eq!(device.next().await, "owner");
}

#[tokio::test]
async fn kept_connection_keeps_its_values_and_misses_no_message() {
    if !crate::skip::has_program("mosquitto") {
        return;
    }
    let broker = Broker::start_anonymous().await;
    let options = BusOptions::default();
    let mut bus = start_and_wait_for_reading(weather(&broker), options.clone()).await;
    broker.publish_retained("vent", "1").await;
    bus.readings.wait_good("vent").await;

    let mut changed = weather(&broker);
    changed.tags.remove("wind");
    let mut bus = bus.replace(bus_of(changed.clone()), async |_| ()).await;
    let first = bus.readings.wait("vent", |_| true).await;
    assert_eq!(
        (first.value, first.quality),
        (Some(Value::U64(1)), Quality::Good)
    );

    let mut bus = bus
        .replace(bus_of(changed.clone()), async |_| {
            broker.publish("vent", "2").await
        })
        .await;
    assert_eq!(
        bus.readings.wait("vent", has_value(2)).await.quality,
        Quality::Good
    );

    bus.stop().await;
    let first = start(changed, options)
        .readings
        .wait("vent", |_| true)
        .await;
    assert_eq!(
        (first.value, first.quality),
        (Some(Value::U64(1)), STALE),
        "a new connection has only the retained message"
    );
}

#[tokio::test]
async fn reset_closes_a_kept_connection_that_no_bus_has_taken() {
    if !crate::skip::has_program("mosquitto") {
        return;
    }
    let broker = Broker::start_anonymous().await;
    let options = BusOptions::default();
    let mut bus = start_and_wait_for_reading(weather(&broker), options.clone()).await;
    broker.publish_retained("vent", "1").await;
    bus.readings.wait_good("vent").await;

    let first = bus
        .replace(bus_of(weather(&broker)), async |kept| *kept = None)
        .await
        .readings
        .wait("vent", |_| true)
        .await;
    assert_eq!(
        (first.value, first.quality),
        (Some(Value::U64(1)), STALE),
        "a new connection has only the retained message"
    );
}

#[tokio::test]
async fn command_expires_is_not_retained_and_needs_its_own_reply() {
    if !crate::skip::has_program("mosquitto") {
        return;
    }
    let broker = Broker::start_anonymous().await;
    let bus = start_and_wait_for_reading(
        DeviceSpec {
            timeout: Duration::from_secs(2),
            ..weather(&broker)
        },
        BusOptions::default(),
    )
    .await;
    let mut device = broker
        .subscribe(&[
            "-t",
            "set/#",
            "--retain-as-published",
            "-F",
            "qos=%q retained=%r expires=%E %p",
        ])
        .await;
    assert_eq!(set(&bus, "vent", 3).await, Ok(Delivery::Forwarded));
    // The broker subtracts one second if a second boundary has passed in the meantime.
    assert_eq!(
        device.next().await.replace("expires=0", "expires=1"),
        "qos=1 retained=0 expires=1 3"
    );

    let reply = async {
        let command = device.next().await;
        assert!(command.starts_with("qos=0 retained=0"), "{command}");
        let reply = command.rsplit(' ').next().unwrap().to_owned();
        broker.publish("ack", &reply).await;
        reply
    };
    let (outcome, first_reply) = tokio::join!(set(&bus, "gust", 1), reply);
    assert_eq!(outcome, Ok(Delivery::Confirmed));
    let repeat = async {
        device.next().await;
        broker.publish("ack", &first_reply).await;
    };
    let (outcome, ()) = tokio::join!(set(&bus, "gust", 1), repeat);
    assert!(
        matches!(&outcome, Err(WriteError::MayHaveReached(error)) if error.to_string().contains("no reply")),
        "{outcome:?}"
    );
    assert_eq!(
        bus.bus.stats().connects,
        1,
        "the other devices at the broker keep their values"
    );
}

#[tokio::test]
async fn dead_or_frozen_broker_is_reported_and_subscriptions_are_restored() {
    if !crate::skip::has_program("mosquitto") {
        return;
    }
    let mut broker = Broker::start_anonymous().await;
    let mut bus = start_and_wait_for_reading(weather(&broker), BusOptions::default()).await;
    broker.kill().await;
    assert_fails(&mut bus, BadReason::CommFailure, &broker.address()).await;
    assert!(matches!(
        set(&bus, "vent", 1).await,
        Err(WriteError::NotSent(_))
    ));
    broker.start("allow_anonymous true").await;
    broker.publish_retained("vent", "5").await;
    bus.readings.wait("vent", has_value(5)).await;
    broker.freeze();
    assert_fails(&mut bus, BadReason::Timeout, "has not responded").await;
}

#[tokio::test]
async fn tls_and_password_login_work_and_rejections_are_reported() {
    if !crate::skip::has_program("mosquitto") {
        return;
    }
    let mut broker = Broker::new();
    let [broker_certificate, foreign_certificate] =
        [(); 2].map(|()| rcgen::generate_simple_self_signed([broker.host.clone()]).unwrap());
    let trusted = broker.file("cert", &broker_certificate.cert.pem());
    let other = broker.file("other", &foreign_certificate.cert.pem());
    broker.file("key", &broker_certificate.signing_key.serialize_pem());
    broker.file("rights", "user lab\ntopic read #\n");
    broker.set_user("lab", "s3cret").await;
    broker
        .start("certfile cert\nkeyfile key\npassword_file passwords\nacl_file rights")
        .await;
    let mut spec = weather(&broker);
    spec.mqtt.login = BrokerLogin {
        user: Some("lab".into()),
        password: None,
        tls: true,
    };
    let options_for = |password: &str, file: &std::path::Path| {
        options_with_access(mqtt::BrokerAccess {
            certificates: Some(file.into()),
            ..mqtt::BrokerAccess::with_password(password.into())
        })
    };
    assert_fails(
        &mut start(spec.clone(), options_for("s3cret", &other)),
        BadReason::CommFailure,
        "invalid peer certificate",
    )
    .await;
    assert_fails(
        &mut start(spec.clone(), options_for("secret", &trusted)),
        BadReason::Configuration,
        "mqtt_password_file",
    )
    .await;
    let outcome = set(
        &start_and_wait_for_reading(spec, options_for("s3cret", &trusted)).await,
        "vent",
        1,
    )
    .await;
    assert!(
        matches!(&outcome, Err(WriteError::Refused(error)) if error.to_string().contains("set/vent: not authorized")),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn setpoint_without_a_subscriber_is_rejected() {
    if !crate::skip::has_program("mosquitto") {
        return;
    }
    let broker = Broker::start_anonymous().await;
    let outcome = set(
        &start_and_wait_for_reading(weather(&broker), BusOptions::default()).await,
        "vent",
        1,
    )
    .await;
    assert!(
        matches!(&outcome, Err(WriteError::Refused(error)) if error.to_string().contains("no client is subscribed")),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn successor_disconnects_the_old_owner_which_then_only_reads() {
    if !crate::skip::has_program("mosquitto") {
        return;
    }
    let broker = Broker::start_anonymous().await;
    let mut device = broker.subscribe(&["-t", "set/#"]).await;
    let (old, old_lease) = options_with_lease(true);
    let (new, new_lease) = options_with_lease(false);
    let mut old = start_and_wait_for_reading(weather(&broker), old).await;
    let new = start_and_wait_for_reading(weather(&broker), new).await;
    let other_site = options_with_access(mqtt::BrokerAccess {
        site: 2,
        ..mqtt::BrokerAccess::default()
    });
    let other_site = start_and_wait_for_reading(weather(&broker), other_site).await;
    let other_segment = start_and_wait_for_reading(
        DeviceSpec {
            segment: name("hall"),
            ..weather(&broker)
        },
        BusOptions::default(),
    )
    .await;
    set(&old, "vent", 1).await.unwrap();

    old_lease.store(false, Ordering::SeqCst);
    assert!(matches!(
        set(&old, "vent", 9).await,
        Err(WriteError::NotSent(NotSentReason::Guard(_)))
    ));
    new_lease.store(true, Ordering::SeqCst);
    old.readings.wait_bad("vent", BadReason::CommFailure).await;
    broker.publish_retained("vent", "1").await;
    old.readings.wait("vent", has_value(1)).await;
    set(&new, "vent", 2).await.unwrap();
    assert_eq!([device.next().await, device.next().await], ["1", "2"]);
    assert_eq!(
        [old, new, other_site, other_segment].map(|bus| bus.bus.stats().connect_errors),
        [1, 0, 0, 0],
        "only the old owner was disconnected"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_write_of_an_owner_frozen_between_check_and_send_is_not_delivered() {
    // The command's guard is called just before the last lease check, in the same thread.
    thread_local!(static IS_LAST_CHECK: std::cell::Cell<bool> = const { std::cell::Cell::new(false) });
    if !crate::skip::has_program("mosquitto") {
        return;
    }
    let broker = Broker::start_anonymous().await;
    let mut device = broker.subscribe(&["-t", "set/#"]).await;
    let (old, lease) = options_with_lease(true);
    let (frozen, mut is_frozen) = tokio::sync::mpsc::unbounded_channel();
    let (thaw, thawed) = std::sync::mpsc::channel();
    let check = Arc::clone(&old.lease_check);
    let thawed = parking_lot::Mutex::new(thawed);
    let lease_check = Arc::new(move || {
        let result = check();
        if IS_LAST_CHECK.take() {
            frozen.send(()).unwrap();
            tokio::task::block_in_place(|| thawed.lock().recv()).unwrap();
        }
        result
    });
    let old = start_and_wait_for_reading(weather(&broker), BusOptions { lease_check, ..old }).await;
    let guard = || {
        IS_LAST_CHECK.set(true);
        Ok(())
    };
    let takeover = async {
        is_frozen.recv().await;
        lease.store(false, Ordering::SeqCst);
        let new = start_and_wait_for_reading(weather(&broker), BusOptions::default()).await;
        set(&new, "vent", 2).await.unwrap();
        thaw.send(()).unwrap();
        new
    };
    let weather = name("weather");
    let vent = name("vent");
    let (late, new) = tokio::join!(
        old.bus.write(&weather, &vent, Value::U64(1), guard),
        takeover
    );
    set(&new, "vent", 3).await.unwrap();
    assert_eq!([device.next().await, device.next().await], ["2", "3"]);
    assert!(
        matches!(late, Err(WriteError::MayHaveReached(_))),
        "the frame was sent: {late:?}"
    );
}
