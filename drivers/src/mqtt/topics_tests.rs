//! Tests how the topic router turns messages into tag updates, availability reports and state
//! requests.

use super::*;
use labkeeper_model::Value;
use labkeeper_model::site::{MqttField, MqttOnline, MqttOptions, MqttSource};

/// A device with one tag, which is the first element of a JSON array on the topic `t`. It has the
/// availability topics `own` and `bridge`.
fn device() -> DeviceSpec {
    let source = MqttSource {
        topic: Some("t".into()),
        json: Some("/0".into()),
        ..MqttSource::default()
    }
    .into();
    let tags = [(
        Name::new("a").unwrap(),
        TagSpec {
            source,
            ..TagSpec::default()
        },
    )]
    .into();
    let online = ["own", "bridge"]
        .map(|topic| MqttOnline {
            topic: topic.into(),
            is: "up".into(),
        })
        .into();
    let request = Some(MqttRequest {
        topic: "get".into(),
        payload: "state".into(),
    });
    DeviceSpec {
        tags,
        mqtt: MqttOptions {
            online,
            request,
            ..MqttOptions::default()
        }
        .into(),
        ..DeviceSpec::default()
    }
}

fn router(device: DeviceSpec) -> TopicRouter {
    TopicRouter::new(&[(Name::new("d").unwrap(), device)])
}

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_millis(seconds * 1_000)
}

/// Delivers a live message, and returns the resulting updates.
fn receive(topics: &mut TopicRouter, topic: &str, payload: &str, seconds: i64) -> Vec<Pushed> {
    topics.handle_message(&Message::new(topic, payload.as_bytes(), false), at(seconds));
    topics.take().unwrap_or_default()
}

fn update(reading: Reading) -> Vec<Pushed> {
    vec![Pushed::Reading {
        device: 0,
        tag: 0,
        reading,
    }]
}

/// Returns the updates after a configuration change, when the broker has sent its retained message
/// with the value 1 again.
fn after_change(previous: &TopicRouter, device: DeviceSpec) -> Vec<Pushed> {
    let mut topics = router(device);
    topics.inherit(previous);
    topics.handle_message(&Message::new("t", b"[1]", true), at(99));
    topics.take().unwrap()
}

fn values_from(
    max_age: Option<Duration>,
    payloads: impl IntoIterator<Item = impl AsRef<[u8]>>,
) -> Vec<Option<Value>> {
    let mut topics = router(DeviceSpec {
        max_age,
        ..device()
    });
    payloads.into_iter().for_each(|payload| {
        topics.handle_message(&Message::new("t", payload.as_ref(), false), Timestamp(0))
    });
    let value = |update| {
        if let Pushed::Reading {
            reading: Reading::Value(value),
            ..
        } = update
        {
            Some(value)
        } else {
            None
        }
    };
    topics.take().unwrap().into_iter().map(value).collect()
}

#[test]
fn message_may_omit_a_value_only_if_max_age_is_set() {
    assert_eq!(
        values_from(Some(Duration::from_secs(1)), ["[]", "[7]", "[]"]),
        [None, Some(Value::U64(7))]
    );
    assert_eq!(
        values_from(None, ["[7]", "[]"]),
        [Some(Value::U64(7)), None]
    );
}

#[test]
fn backlog_overflow_keeps_only_the_latest_update() {
    // The router has three listeners.
    let last = BACKLOG_MAX as u64 + 2 * 3;
    let mut topics = router(device());
    (0..=last).for_each(|n| {
        topics.handle_message(
            &Message::new("t", format!("[{n}]").as_bytes(), false),
            Timestamp(0),
        )
    });
    assert!(
        topics.take().unwrap()
            == [
                vec![Pushed::Dropped {
                    device: 0,
                    tag: 0,
                    count: last
                }],
                update(Reading::Value(Value::U64(last)))
            ]
            .concat()
    );
}

#[test]
fn partial_message_keeps_a_value_and_renews_it_unless_it_is_stale() {
    let seven = update(Reading::Value(Value::U64(7)));
    let mut spec = device();
    spec.mqtt.is_partial = true;
    let mut topics = router(spec.clone());
    assert_eq!(
        ["[]", "[7]", "[]"].map(|payload| receive(&mut topics, "t", payload, 0)),
        [vec![], seven.clone(), vec![]]
    );

    let mut topics = router(DeviceSpec {
        max_age: Some(Duration::from_secs(3)),
        ..spec
    });
    receive(&mut topics, "t", "[7]", 0);
    assert_eq!(
        [3, 6, 10].map(|seconds| receive(&mut topics, "t", "[]", seconds)),
        [seven.clone(), seven, vec![]]
    );
}

#[test]
fn partial_message_with_null_for_the_enclosing_object_makes_the_value_bad() {
    let mut spec = device();
    spec.mqtt.is_partial = true;
    let source = MqttSource {
        topic: Some("t".into()),
        json: Some("/probe/celsius".into()),
        ..MqttSource::default()
    };
    spec.tags
        .values_mut()
        .for_each(|tag| tag.source = source.clone().into());
    let mut topics = router(spec);
    for gone in [r#"{"probe":null}"#, r#"{"probe":nan}"#, "null"] {
        assert_eq!(
            receive(&mut topics, "t", r#"{"probe":{"celsius":7}}"#, 0),
            update(Reading::Value(Value::U64(7)))
        );
        assert!(
            receive(
                &mut topics,
                "t",
                r#"{"probe":{"humidity":null},"other":null}"#,
                0
            )
            .is_empty()
        );
        let updates = receive(&mut topics, "t", gone, 0);
        assert!(
            matches!(
                updates[..],
                [Pushed::Reading {
                    reading: Reading::Bad(BadReason::Protocol, _),
                    ..
                }]
            ),
            "{gone}: {updates:?}"
        );
    }
}

#[test]
fn device_is_offline_while_any_availability_topic_says_so() {
    let mut topics = router(device());
    for (topic, payload, cause) in [
        ("own", "up", None),
        ("bridge", "down", Some("bridge")),
        ("own", "up", Some("bridge")),
        ("own", "down", Some("own")),
        ("bridge", "up", Some("own")),
        ("own", "up", None),
    ] {
        match (receive(&mut topics, topic, payload, 0).as_slice(), cause) {
            ([Pushed::Online { .. }], None) => {}
            ([Pushed::Offline { error, .. }], Some(cause))
                if error.to_string().starts_with(cause) => {}
            other => panic!("after {topic} {payload}: {other:?}"),
        }
    }
}

#[test]
fn state_is_requested_until_it_arrives_and_again_after_an_outage() {
    let mut topics = router(device());
    assert_eq!(
        [0, 0, 1, 2, 3].map(|seconds| topics.take_due_requests(at(seconds)).len()),
        [1, 0, 1, 1, 0]
    );
    receive(&mut topics, "t", "[7]", 4);
    receive(&mut topics, "own", "down", 5);
    assert!(topics.take_due_requests(at(5)).is_empty());
    receive(&mut topics, "own", "up", 6);
    assert_eq!(
        topics.take_due_requests(at(6)),
        [device().mqtt.request.clone().unwrap()]
    );
    receive(&mut topics, "t", "[7]", 6);
    assert!(topics.take_due_requests(at(9)).is_empty() && !topics.has_pending_requests());
}

#[test]
fn configuration_change_keeps_a_value_with_its_age_only_if_it_is_still_valid() {
    let mut topics = router(device());
    receive(&mut topics, "t", "[7]", 5);
    assert_eq!(
        after_change(
            &topics,
            DeviceSpec {
                description: "new".into(),
                ..device()
            }
        ),
        update(Reading::Timestamped(Value::U64(7), at(5)))
    );

    let mut scaled = device();
    scaled.tags.values_mut().for_each(|tag| tag.scale = 2.0);
    assert_eq!(
        after_change(&topics, scaled),
        update(Reading::UnknownAge(Value::F64(2.0)))
    );

    let stale = update(Reading::UnknownAge(Value::U64(7)));
    topics.handle_write(&WriteRequest {
        device: 0,
        tag: 0,
        value: Value::U64(8),
        id: "1".into(),
        step: None,
        ramp_target: None,
    });
    assert_eq!(
        after_change(&topics, device()),
        stale,
        "a different value was commanded"
    );

    receive(&mut topics, "t", "[7]", 6);
    receive(&mut topics, "bridge", "down", 7);
    assert!(matches!(
        after_change(&topics, device())[0],
        Pushed::Offline { .. }
    ));
    receive(&mut topics, "bridge", "up", 8);
    assert_eq!(
        after_change(&topics, device()),
        stale,
        "the device was offline"
    );
    assert_eq!(
        router(DeviceSpec::default()).inherit(&topics),
        ["bridge", "own", "t"]
    );
}

#[test]
fn tag_without_a_message_names_its_topic_and_the_access_list() {
    let mut topics = router(device());
    topics.report_missing();
    let message =
        "no message has been received on t yet; check the topic and the broker's access list";
    assert_eq!(
        topics.take().unwrap(),
        update(Reading::Bad(BadReason::NotYetRead, message.into()))
    );
}

#[test]
fn value_keeps_its_age_when_the_time_is_corrected() {
    let mut topics = router(device());
    topics.follow_clock(at(5), 0);
    receive(&mut topics, "t", "[7]", 5);
    topics.follow_clock(at(96), 1_000_000_000);
    assert_eq!(
        after_change(&topics, device()),
        update(Reading::Timestamped(Value::U64(7), at(95)))
    );
}

#[test]
fn updates_of_a_dropped_connection_are_counted() {
    let mut topics = router(device());
    (0..2).for_each(|n| {
        topics.handle_message(
            &Message::new("t", format!("[{n}]").as_bytes(), false),
            Timestamp(0),
        )
    });
    let undelivered = topics.undelivered.clone();
    drop(topics);
    assert_eq!(undelivered.take().get(&(0, 0)), Some(&2));
}

/// A device whose tag is the first element of an array, if the second one is the id `a1`.
fn device_with_sensor_id() -> DeviceSpec {
    let source = MqttSource {
        topic: Some("t".into()),
        json: Some("/0".into()),
        require: vec![MqttField {
            json: "/1".into(),
            is: "a1".into(),
        }],
        ..MqttSource::default()
    };
    let mut spec = device();
    for tag in spec.tags.values_mut() {
        tag.source = source.clone().into();
    }
    spec
}

#[test]
fn value_without_the_required_field_is_bad() {
    for is_partial in [false, true] {
        let mut spec = device_with_sensor_id();
        spec.mqtt.is_partial = is_partial;
        let mut topics = router(spec);

        for other in [r#"[60,"b2"]"#, "[60]", "[60,null]"] {
            assert_eq!(
                receive(&mut topics, "t", r#"[21,"a1"]"#, 0),
                update(Reading::Value(Value::U64(21)))
            );
            let updates = receive(&mut topics, "t", other, 0);
            assert!(
                matches!(
                    updates[..],
                    [Pushed::Reading {
                        reading: Reading::Bad(BadReason::NoValue, _),
                        ..
                    }]
                ),
                "{other}: {updates:?}"
            );
        }
    }
}

#[test]
fn with_max_age_the_message_of_another_sensor_is_ignored() {
    let mut spec = device_with_sensor_id();
    spec.max_age = Some(Duration::from_secs(5));
    spec.mqtt.is_partial = true;
    let mut topics = router(spec);

    receive(&mut topics, "t", r#"[21,"a1"]"#, 0);
    assert_eq!(receive(&mut topics, "t", r#"[60,"b2"]"#, 1), []);
}

#[test]
fn only_a_retained_message_with_a_time_is_reported_as_retained() {
    for (time, payload, is_retained, is_reported) in [
        (Some("/1"), "[1, 1700000000]", true, true),
        (Some("/1"), "[1, 1700000000]", false, false),
        (Some("/1"), "[1]", true, false),
        (None, "[1, 1700000000]", true, false),
    ] {
        let source = MqttSource {
            topic: Some("t".into()),
            json: Some("/0".into()),
            time: time.map(Into::into),
            ..MqttSource::default()
        };
        let mut device = device();
        device.tags.get_mut("a").unwrap().source = source.into();
        let mut topics = router(device);

        let message = Message::new("t", payload.as_bytes(), is_retained);
        topics.handle_message(&message, at(1_700_000_001));

        let updates = topics.take().unwrap();
        let retained = Pushed::Retained { device: 0, tag: 0 };
        assert_eq!(updates.contains(&retained), is_reported, "{updates:?}");
    }
}
