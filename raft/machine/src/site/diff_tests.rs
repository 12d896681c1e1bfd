use super::*;
use labkeeper_model::site::{
    Fencing, Guidance, Levels, Limits, OnLeaseLoss, Priority, Register, RegisterSource, Table,
    ValueType, Verify, WordOrder,
};
use labkeeper_model::{TagPath, Value};
use std::time::Duration;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn tag() -> TagSpec {
    TagSpec {
        source: Register {
            table: Table::Holding,
            address: 10,
        }
        .into(),
        value_type: ValueType::F32,
        access: Access::ReadWrite,
        unit: "degC".into(),
        takeover: Takeover::Adopt,
        ..TagSpec::default()
    }
}

fn alarm(limit: f64) -> AlarmSpec {
    AlarmSpec {
        name: name("high"),
        kind: AlarmKind::Levels(Levels {
            hi: Some(limit),
            ..Levels::default()
        }),
        deadband: 0.5,
        on_delay: Duration::from_secs(2),
        priority: Priority::High,
        guidance: Guidance::default(),
        ..AlarmSpec::default()
    }
}

fn site(change: impl FnOnce(&mut SiteSpec, &mut DeviceSpec, &mut TagSpec)) -> SiteSpec {
    let mut tag = tag();
    let mut device = DeviceSpec {
        segment: name("cryo"),
        address: "10.1.0.40:502".into(),
        poll: Duration::from_millis(100),
        timeout: Duration::from_secs(1),
        ..DeviceSpec::default()
    };
    let mut site = SiteSpec {
        name: "lab".into(),
        failback: Some(SiteSpec::FAILBACK_DEFAULT),
        segments: [(name("cryo"), SegmentSpec::default())].into(),
        devices: BTreeMap::new(),
        ..SiteSpec::default()
    };
    change(&mut site, &mut device, &mut tag);
    device.tags.insert(name("setpoint"), tag);
    site.devices.insert(name("chiller-1"), device);
    site
}

fn fence(register: &str) -> Fencing {
    Fencing::DeviceToken {
        register: Register::parse(register).expect("a register"),
    }
}

fn check(change: impl FnOnce(&mut SiteSpec, &mut DeviceSpec, &mut TagSpec), expected: &[&str]) {
    assert_eq!(diff(&site(|_, _, _| {}), &site(change)), expected);
}

#[test]
fn equal_configurations_have_an_empty_diff() {
    check(|_, _, _| {}, &[]);
}

#[test]
fn added_or_removed_item_is_one_line() {
    check(
        |site, _, _| drop(site.segments.insert(name("hall"), SegmentSpec::default())),
        &["+ segments.hall"],
    );
    check(|site, _, _| site.segments.clear(), &["- segments.cryo"]);
    check(
        |_, device, _| drop(device.tags.insert(name("flow"), tag())),
        &["+ devices.chiller-1.tags.flow"],
    );
    assert_eq!(
        diff(&site(|_, _, _| {}), &SiteSpec::default()),
        [
            "~ site.name: \"lab\" -> \"\"",
            "- segments.cryo",
            "- devices.chiller-1"
        ]
    );
    check(
        |_, _, tag| tag.alarms.push(alarm(30.0)),
        &["+ devices.chiller-1.tags.setpoint.alarms.high"],
    );
}

#[test]
fn changed_fields_show_both_values() {
    check(
        |site, _, _| site.name = "Lab \"2\"".into(),
        &["~ site.name: \"lab\" -> \"Lab \\\"2\\\"\""],
    );
    check(
        |site, _, _| site.failback = None,
        &["~ site.failback: 30s -> off"],
    );
    check(
        |site, _, _| site.timezone = "Asia/Tokyo".into(),
        &["~ site.timezone: \"\" -> \"Asia/Tokyo\""],
    );
    check(
        |site, _, _| site.phone_writes = true,
        &["~ site.phone_writes: false -> true"],
    );
    check(
        |site, _, _| site.browser_editing = false,
        &["~ site.browser_editing: true -> false"],
    );
    check(
        |site, _, _| site.resume_within *= 2,
        &["~ site.resume_within: 300s -> 600s"],
    );
    check(
        |site, _, _| site.resume_unattended = true,
        &["~ site.resume_unattended: false -> true"],
    );
    check(
        |_, _, tag| tag.display.digits = Some(5),
        &["~ devices.chiller-1.tags.setpoint.digits: none -> 5"],
    );
    let home = |site: &mut SiteSpec| {
        site.segments.get_mut("cryo").expect("cryo").home = Some(name("cryo-a"))
    };
    check(
        |site, _, _| home(site),
        &["~ segments.cryo.home: none -> cryo-a"],
    );
    check(
        |_, device, _| (device.poll, device.unit_id) = (Duration::from_millis(200), 7),
        &[
            "~ devices.chiller-1.unit_id: 1 -> 7",
            "~ devices.chiller-1.poll: 100ms -> 200ms",
        ],
    );
}

/// Covers every field of every kind of item. If the diff missed a field, a change to it would be
/// applied without being shown.
#[test]
fn diff_covers_all_fields_of_devices_and_tags() {
    type Change = fn(&mut DeviceSpec, &mut TagSpec);
    let changes: &[(&str, Change)] = &[
        ("segment: cryo -> hall", |d, _| d.segment = name("hall")),
        ("description: \"\" -> \"cold\"", |d, _| {
            d.description = "cold".into()
        }),
        ("address: \"10.1.0.40:502\" -> \"h:1\"", |d, _| {
            d.address = "h:1".into()
        }),
        ("timeout: 1s -> 300ms", |d, _| {
            d.timeout = Duration::from_millis(300)
        }),
        ("fence: lease_only -> gate at g:1", |d, _| {
            d.fencing = Fencing::Gate {
                address: "g:1".into(),
            }
        }),
        ("fence: lease_only -> device_token at holding:9", |d, _| {
            d.fencing = fence("holding:9")
        }),
        ("watchdog: none -> 10s", |d, _| {
            d.watchdog = Some(Duration::from_secs(10))
        }),
        ("on_lease_loss: hold -> stop_polling", |d, _| {
            d.on_lease_loss = OnLeaseLoss::StopPolling
        }),
        ("simulate: none -> \"chiller\"", |d, _| {
            d.simulate = Some("chiller".into())
        }),
        ("tags.setpoint.description: \"\" -> \"t\"", |_, t| {
            t.description = "t".into()
        }),
        ("tags.setpoint.register: holding:10 -> coil:11", |_, t| {
            t.source = Register {
                table: Table::Coil,
                address: 11,
            }
            .into()
        }),
        ("tags.setpoint.type: f32 -> string(3)", |_, t| {
            t.value_type = ValueType::Text(3)
        }),
        ("tags.setpoint.word_order: big -> little", |_, t| {
            t.source = RegisterSource {
                word_order: WordOrder::Little,
                ..*t.source.register().expect("a register")
            }
            .into();
        }),
        ("tags.setpoint.access: rw -> w", |_, t| {
            t.access = Access::Write
        }),
        ("tags.setpoint.unit: \"degC\" -> \"K\"", |_, t| {
            t.unit = "K".into()
        }),
        ("tags.setpoint.scale: 1 -> 0.1", |_, t| t.scale = 0.1),
        ("tags.setpoint.offset: 0 -> -273.15", |_, t| {
            t.offset = -273.15
        }),
        ("tags.setpoint.deadband: 0 -> 0.05", |_, t| {
            t.deadband = 0.05
        }),
        ("tags.setpoint.limits: none -> 5 to 40", |_, t| {
            t.limits = Some(Limits {
                min: 5.0,
                max: 40.0,
            })
        }),
        (
            "tags.setpoint.verify: none -> t within 0.1 in 2s",
            |_, t| {
                t.verify = Some(Verify {
                    readback: name("t"),
                    tolerance: 0.1,
                    relative: 0.0,
                    timeout: Duration::from_secs(2),
                });
            },
        ),
        ("tags.setpoint.takeover: adopt -> hold", |_, t| {
            t.takeover = Takeover::Hold
        }),
        ("tags.setpoint.safe: none -> 20.5", |_, t| {
            t.safe = Some(Value::F64(20.5))
        }),
        ("tags.setpoint.safe: none -> \"off\"", |_, t| {
            t.safe = Some(Value::Text("off".into()))
        }),
        ("tags.setpoint.two_person: false -> true", |_, t| {
            t.two_person = true
        }),
        ("tags.setpoint.dangerous: false -> true", |_, t| {
            t.dangerous = true
        }),
        (
            "tags.setpoint.measure_needs_operate: false -> true",
            |_, t| t.measure_needs_operate = true,
        ),
        ("tags.setpoint.setpoint_alarm: true -> false", |_, t| {
            t.setpoint_alarm = false
        }),
        ("setpoint_alarm: true -> false", |d, _| {
            d.setpoint_alarm = false
        }),
        ("effect: none -> 1s", |d, _| {
            d.effect = Some(Duration::from_secs(1))
        }),
        ("modbus.loose: none -> unit", |d, _| {
            d.modbus.loose_unit = true
        }),
        ("line.start: none -> \"SYST:REM\"", |d, _| {
            d.line.start.push("SYST:REM".into())
        }),
        ("line.pause: 0s -> 50ms", |d, _| {
            d.line.pause = Duration::from_millis(50)
        }),
        ("line.enquiry: false -> true", |d, _| d.line.enquiry = true),
        ("tls: false -> true", |d, _| d.mqtt.login.tls = true),
        ("online: none -> \"a\" is \"up\" \"b\" is \"up\"", |d, _| {
            d.mqtt.online = ["a", "b"]
                .map(|topic| labkeeper_model::site::MqttOnline {
                    topic: topic.into(),
                    is: "up".into(),
                })
                .into();
        }),
        ("partial: false -> true", |d, _| d.mqtt.is_partial = true),
        ("tags.setpoint.labels: none -> 0=\"off\"", |_, t| {
            t.labels.0 = [(0, "off".into())].into()
        }),
        ("exclusive: false -> true", |d, _| d.exclusive = true),
        ("comm_priority: medium -> high", |d, _| {
            d.comm_priority = Priority::High
        }),
        ("tags.setpoint.action: none -> true", |_, t| {
            t.action = Some(Box::default())
        }),
        ("tags.setpoint.action: none -> probed by starts", |_, t| {
            t.action = Some(Box::new(ActionSpec {
                probe: Some(name("starts")),
                within: None,
                ..ActionSpec::default()
            }))
        }),
        (
            "tags.setpoint.action: none -> probed by starts within 3s",
            |_, t| {
                t.action = Some(Box::new(ActionSpec {
                    probe: Some(name("starts")),
                    within: Some(Duration::from_secs(3)),
                    ..ActionSpec::default()
                }))
            },
        ),
        ("tags.setpoint.duration: false -> true", |_, t| {
            t.is_duration = true
        }),
        ("tags.setpoint.select: none -> 10s", |_, t| {
            t.select = Some(TagSpec::SELECT_DEFAULT)
        }),
        ("tags.setpoint.safe_ramp: none -> immediate", |_, t| {
            t.safe_ramp = Some(labkeeper_model::site::SafeRamp::Immediate)
        }),
        ("tags.setpoint.position: none -> setpoint", |_, t| {
            t.position = labkeeper_model::Name::new("setpoint").ok()
        }),
        ("tags.setpoint.ramp_interval: none -> 5s", |_, t| {
            t.ramp_interval = Some(Duration::from_secs(5))
        }),
        ("tags.setpoint.ramp: none -> 0.5", |_, t| {
            t.ramp_per_s = Some(0.5)
        }),
        (
            "tags.setpoint.record: each change, and every 60s -> false",
            |_, t| t.record = None,
        ),
        ("tags.setpoint.was: none -> a/b/c x 0.5", |_, t| {
            t.was = vec![FormerName {
                tag: TagPath::parse("a/b/c").expect("a tag"),
                factor: Some(0.5),
            }];
        }),
        (
            "tags.setpoint.record: each change, and every 60s -> each change, and every 5s, within 0.5",
            |_, t| {
                t.record = Some(Recording {
                    every: Duration::from_secs(5),
                    deadband: 0.5,
                });
            },
        ),
    ];
    for (line, change) in changes {
        check(
            |_, device, tag| change(device, tag),
            &[&format!("~ devices.chiller-1.{line}")],
        );
    }
}

#[test]
fn help_and_signature_of_an_action_have_a_line() {
    use labkeeper_model::site::{ActionParameter, ParameterType};

    let with_action = |help: &str, default: f64| {
        let speed = ActionParameter {
            name: "speed".into(),
            kind: ParameterType::Float,
            default: Some(Value::F64(default)),
            ..ActionParameter::default()
        };
        let action = ActionSpec {
            help: help.into(),
            signature: vec![speed],
            ..ActionSpec::default()
        };
        site(|_, _, tag| tag.action = Some(Box::new(action)))
    };
    let path = "~ devices.chiller-1.tags.setpoint.action";
    let old = with_action("", 1.5);

    assert_eq!(
        diff(&old, &with_action("Scans.", 1.5)),
        [format!("{path}.help: \"\" -> \"Scans.\"")]
    );

    let lines = diff(&old, &with_action("", 2.5));
    assert_eq!(lines.len(), 1, "{lines:?}");
    let (before, after) = lines[0].split_once(" -> ").expect("two values");
    assert!(before.starts_with(&format!("{path}.signature: ")));
    assert!(before.contains("1.5") && after.contains("2.5"), "{lines:?}");
}

#[test]
fn alarms_are_compared_by_name() {
    let old = site(|_, _, tag| tag.alarms = vec![alarm(30.0)]);
    let new = site(|_, _, tag| {
        tag.alarms = vec![AlarmSpec {
            kind: AlarmKind::Levels(Levels {
                hihi: Some(35.0),
                ..Levels::default()
            }),
            priority: Priority::Critical,
            ..alarm(30.0)
        }]
    });
    let path = "~ devices.chiller-1.tags.setpoint.alarms.high";
    let expected = [
        format!("{path}.type: hi -> hihi"),
        format!("{path}.limit: 30 -> 35"),
        format!("{path}.priority: high -> critical"),
    ];
    assert_eq!(diff(&old, &new), expected);
}

#[test]
fn words_in_invalid_have_a_line() {
    let with_words = |words: &[&str]| {
        site(|_, _, tag| tag.invalid_words = words.iter().map(|word| (*word).to_owned()).collect())
    };

    let lines = diff(&with_words(&[]), &with_words(&["OFF"]));
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(
        lines[0].ends_with(".invalid: false -> \"OFF\""),
        "{lines:?}"
    );
}
