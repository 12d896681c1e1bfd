//! Tests the conversion of a complete site configuration.

use labkeeper_model::site::{
    Access, ActionSpec, AlarmClass, AlarmKind, AlarmSpec, ConditionSpec, DeviceSpec, Fencing,
    FormerName, Guidance, HeaderSource, Hours, HoursZone, InterlockSpec, InterlockStage, Levels,
    Limits, LineExchange, LineSource, MailSpec, MqttField, MqttSource, NoValueCodes, OnLeaseLoss,
    Priority, RangeBound, Recording, Register, RegisterSource, RouteSpec, SafeRamp, SegmentSpec,
    SinkSpec, SiteSpec, TagSpec, Takeover, ValueType, Verify, WatchdogSpec, Webhook, WordOrder,
};
use labkeeper_model::{Name, TagPath, Value};
use labkeeper_proto::convert::ConvertError;
use labkeeper_proto::v1::{self, fencing::Mechanism};
use prost::Message as _;
use std::collections::BTreeMap;
use std::time::Duration;

fn name_of(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn tag(register: &str, value_type: &str) -> TagSpec {
    TagSpec {
        description: "outlet".into(),
        source: RegisterSource {
            word_order: WordOrder::Little,
            ..RegisterSource::at(Register::parse(register).expect("a register"))
        }
        .into(),
        value_type: ValueType::parse(value_type).expect("a type"),
        access: Access::ReadWrite,
        unit: "degC".into(),
        scale: 0.1,
        offset: -40.0,
        deadband: 0.05,
        limits: Some(Limits {
            min: 5.0,
            max: 40.0,
        }),
        verify: Some(Verify {
            readback: name_of("outlet"),
            tolerance: 0.2,
            relative: 0.0,
            timeout: Duration::from_secs(30),
        }),
        takeover: Takeover::Reassert,
        alarms: kinds()
            .into_iter()
            .zip(Priority::ALL)
            .map(|(kind, priority)| alarm(kind, priority.0))
            .collect(),
        ..TagSpec::default()
    }
}

fn alarm(kind: AlarmKind, priority: Priority) -> AlarmSpec {
    AlarmSpec {
        name: name_of("hot"),
        kind,
        deadband: 0.5,
        on_delay: Duration::from_secs(3),
        priority,
        off_delay: Duration::from_secs(5),
        class: Some(name_of("pressure")),
        guidance: Guidance {
            action: "open the valve".into(),
            consequence: "the magnet warms up".into(),
            response_time: Some(Duration::from_secs(600)),
            link: "https://lab/alarms".into(),
        },
        re_alarm: Some(Duration::from_secs(3600)),
        suppress_when: Some("not hall/pump/on".into()),
    }
}

/// Returns one alarm of each kind.
fn kinds() -> Vec<AlarmKind> {
    let no_limits = Levels::default();
    let time = Duration::from_secs(30);
    vec![
        AlarmKind::Levels(Levels {
            hihi: Some(40.0),
            ..no_limits
        }),
        AlarmKind::Levels(Levels {
            hi: Some(35.0),
            ..no_limits
        }),
        AlarmKind::Levels(Levels {
            lo: Some(0.0),
            ..no_limits
        }),
        AlarmKind::Levels(Levels {
            lolo: Some(-3.5),
            ..no_limits
        }),
        AlarmKind::Levels(Levels {
            hi: Some(35.0),
            hihi: Some(40.0),
            lo: None,
            lolo: Some(1.0),
        }),
        AlarmKind::Deviation {
            from: None,
            limit: 2.0,
        },
        AlarmKind::Deviation {
            from: Some(TagPath::parse("cryo/chiller-1/inlet").expect("a tag")),
            limit: 2.0,
        },
        AlarmKind::Rate {
            per_s: 0.5,
            over: time,
        },
        AlarmKind::Equals {
            value: Value::Bool(true),
        },
        AlarmKind::Changed,
        AlarmKind::Discrepancy {
            tolerance: 0.1,
            settle: time,
        },
        AlarmKind::Stale { after: time },
        AlarmKind::Expression {
            source: "cryo/chiller-1/inlet > 20 degC".into(),
        },
    ]
}

fn site() -> SiteSpec {
    let plain = TagSpec {
        limits: None,
        verify: None,
        alarms: vec![],
        ..tag("coil:0", "bool")
    };
    let device = DeviceSpec {
        segment: name_of("cryo"),
        description: "chiller".into(),
        address: "10.1.0.40:502".into(),
        unit_id: 255,
        poll: Duration::from_millis(250),
        timeout: Duration::from_millis(900),
        simulate: Some("chiller".into()),
        tags: [
            (name_of("outlet"), tag("holding:10", "f32")),
            (name_of("on"), plain),
        ]
        .into(),
        ..DeviceSpec::default()
    };
    let bare = DeviceSpec {
        simulate: None,
        tags: BTreeMap::new().into(),
        ..device.clone()
    };
    let cryo = SegmentSpec {
        description: "basement".into(),
        home: Some(name_of("node-a")),
    };
    SiteSpec {
        name: "Low temperature lab".into(),
        failback: Some(SiteSpec::FAILBACK_DEFAULT),
        timezone: "Europe/Berlin".into(),
        phone_writes: true,
        resume_within: Duration::from_secs(60),
        resume_unattended: true,
        browser_editing: false,
        watchdog: Some(Box::new(WatchdogSpec {
            url: Webhook::Secret(name_of("watchdog")),
            interval: Duration::from_secs(30),
            success: Some("OK".into()),
        })),
        segments: BTreeMap::from([
            (name_of("cryo"), cryo),
            (name_of("hall"), SegmentSpec::default()),
        ]),
        devices: BTreeMap::from([(name_of("chiller-1"), device), (name_of("chiller-2"), bare)]),
        groups: BTreeMap::from([(
            name_of("cryostat"),
            vec![name_of("chiller-1"), name_of("chiller-2")],
        )]),
        conditions: BTreeMap::from([(
            name_of("cold"),
            ConditionSpec {
                description: "4 K".into(),
                expr: "a < 5".into(),
            },
        )]),
        interlocks: BTreeMap::from([(name_of("water"), interlock())]),
        classes: BTreeMap::from([(
            name_of("pressure"),
            AlarmClass {
                latching: true,
                shelvable: false,
                ..AlarmClass::default()
            },
        )]),
        routes: BTreeMap::from([(name_of("oncall"), route())]),
        mail: Some(Box::new(mail())),
        publish: BTreeMap::new(),
        sinks: BTreeMap::from([(name_of("archive"), sink())]),
    }
}

fn sink() -> SinkSpec {
    SinkSpec {
        postgres: "postgresql://db/lab".into(),
        nats: "nats://lab@mq".into(),
        stream: "HISTORY".into(),
        subject: "lab.history".into(),
        password: Some(name_of("archive")),
        tags: vec!["cryo/**".into()],
    }
}

fn mail() -> MailSpec {
    MailSpec {
        server: "mail:25".into(),
        from: "lab@example.org".into(),
        tls: true,
        user: Some("lab".into()),
        password: Some(name_of("mail")),
    }
}

fn interlock() -> InterlockSpec {
    InterlockSpec {
        description: "no heat without water".into(),
        stage: InterlockStage::Protect,
        require: "cryo/chiller-1/on".into(),
        tags: vec![TagPath::parse("cryo/chiller-1/outlet").expect("a tag")],
        max_age: Duration::from_secs(3),
        delay: Duration::from_secs(7),
        priority: Priority::Critical,
    }
}

fn route() -> RouteSpec {
    RouteSpec {
        webhook: Some("http://pager/".into()),
        email: vec!["ann@example.org".into()],
        min_priority: Priority::High,
        segments: vec![name_of("cryo")],
        hours: Some(Hours::daily(1_080, 480)),
        repeat: Some(Duration::from_secs(900)),
        resolved: true,
        together: true,
        template: Some(r#"{"text": "{text}"}"#.into()),
        headers: [
            ("Title".into(), HeaderSource::Text("Lab".into())),
            ("X-Key".into(), HeaderSource::Secret(name_of("pager"))),
        ]
        .into(),
        success: Some("ok".into()),
        hours_zone: Some(HoursZone::Site),
        priorities: [("high".into(), "error".into())].into(),
        states: [("cleared".into(), "resolve".into())].into(),
        form: true,
    }
}

#[test]
fn weekly_hours_survive_a_round_trip_and_exclude_daily_hours() {
    let weekly = RouteSpec {
        hours: Hours::parse("Mon-Fri 18:00-08:00; Sat,Sun"),
        ..route()
    };
    let mut wire = v1::Route::from(&weekly);
    assert_eq!(wire.weekly_hours, "Mon-Fri 18:00-08:00; Sat-Sun");
    assert_eq!(RouteSpec::try_from(wire.clone()).ok(), Some(weekly));

    wire.hours = v1::Route::from(&route()).hours;
    assert!(RouteSpec::try_from(wire).is_err());
}

fn round_trip(site: &SiteSpec) -> Result<SiteSpec, ConvertError> {
    v1::Site::decode(&v1::Site::from(site).encode_to_vec()[..])
        .expect("the encoded site decodes")
        .try_into()
}

#[test]
fn complete_site_round_trips() {
    assert_eq!(round_trip(&site()), Ok(site()));
    assert_eq!(round_trip(&SiteSpec::default()), Ok(SiteSpec::default()));
}

#[test]
fn all_tag_options_round_trip() {
    for access in [Access::Read, Access::ReadWrite, Access::Write] {
        assert_eq!(Access::from(v1::Access::from(access)), access);
    }
    for order in [WordOrder::Big, WordOrder::Little] {
        assert_eq!(WordOrder::from(v1::WordOrder::from(order)), order);
    }
    for takeover in [
        Takeover::Adopt,
        Takeover::Reassert,
        Takeover::Safe,
        Takeover::Hold,
    ] {
        assert_eq!(Takeover::from(v1::Takeover::from(takeover)), takeover);
    }
    for (register, value_type) in [
        ("coil:0", "bool"),
        ("discrete:1", "bool"),
        ("input:65535", "i64"),
        ("holding:3", "string(12)"),
    ] {
        let tag = tag(register, value_type);
        assert_eq!(TagSpec::try_from(v1::Tag::from(&tag)), Ok(tag));
    }
    for kind in kinds() {
        for (priority, _) in Priority::ALL {
            let alarm = alarm(kind.clone(), priority);
            assert_eq!(AlarmSpec::try_from(v1::Alarm::from(&alarm)), Ok(alarm));
        }
    }
}

#[test]
fn takeover_settings_round_trip() {
    let gate = Fencing::Gate {
        address: "10.1.0.9:7502".into(),
    };
    let token = Fencing::DeviceToken {
        register: Register::parse("holding:100").expect("a register"),
    };
    for fencing in [
        Fencing::LeaseOnly,
        Fencing::SingleConnection,
        Fencing::DeviceLock,
        token,
        gate,
    ] {
        for on_lease_loss in [
            OnLeaseLoss::Hold,
            OnLeaseLoss::Safe,
            OnLeaseLoss::StopPolling,
        ] {
            let device = site().devices["chiller-1"].clone();
            let device = DeviceSpec {
                fencing: fencing.clone(),
                on_lease_loss,
                watchdog: Some(Duration::from_secs(9)),
                ..device
            };
            assert_eq!(DeviceSpec::try_from(v1::Device::from(&device)), Ok(device));
        }
    }
    let tag = TagSpec {
        safe: Some(Value::F64(20.0)),
        dangerous: true,
        setpoint_alarm: false,
        measure_needs_operate: true,
        action: Some(Box::new(ActionSpec {
            probe: Some(name_of("starts")),
            within: Some(Duration::from_secs(3)),
            timeout: Some(Duration::from_secs(120)),
            parameters: vec!["speed".to_owned()],
            needs_value: true,
            safe: true,
            signature: vec![labkeeper_model::site::ActionParameter {
                name: "speed".to_owned(),
                kind: labkeeper_model::site::ParameterType::Float,
                unit: "mm/s".to_owned(),
                default: Some(Value::F64(2.5)),
                optional: true,
                choices: vec![Value::F64(2.5), Value::F64(5.0)],
                description: "How fast it moves".to_owned(),
            }],
            help: "The door must be closed.".to_owned(),
        })),
        is_duration: true,
        select: Some(Duration::from_secs(9)),
        ramp_per_s: Some(0.25),
        ramp_interval: Some(Duration::from_secs(60)),
        position: labkeeper_model::Name::new("actual").ok(),
        over_range: Some(Box::new(RangeBound {
            codes: vec![9999.0],
            words: vec!["OVER".into()],
            status: Some("2".into()),
            value: Some(1e3),
        })),
        under_range: Some(Box::default()),
        invalid_words: vec!["OFF".into()],
        was: vec![FormerName {
            tag: TagPath::parse("a/b/c").expect("a tag"),
            factor: Some(0.5),
        }],
        ..tag("holding:0", "f32")
    };
    for safe_ramp in [SafeRamp::Immediate, SafeRamp::PerSecond(0.5)] {
        let tag = TagSpec {
            safe_ramp: Some(safe_ramp),
            ..tag.clone()
        };
        assert_eq!(TagSpec::try_from(v1::Tag::from(&tag)), Ok(tag));
    }
    for record in [
        None,
        Some(Recording::default()),
        Some(Recording {
            every: Duration::from_secs(9),
            deadband: 0.5,
        }),
    ] {
        let tag = TagSpec {
            record,
            ..tag.clone()
        };
        assert_eq!(TagSpec::try_from(v1::Tag::from(&tag)), Ok(tag));
    }
    for block in [None, Some(labkeeper_model::site::WordOrder::Big)] {
        let array = labkeeper_model::site::ArraySpec::parse_type("array(u16)").expect("a type");
        let tag = TagSpec {
            on_request: true,
            array: Some(labkeeper_model::site::ArraySpec {
                x: Some(name_of("x")),
                block,
                ..array
            }),
            ..tag.clone()
        };
        assert_eq!(TagSpec::try_from(v1::Tag::from(&tag)), Ok(tag));
    }
    for failback in [
        None,
        Some(Duration::from_millis(1)),
        Some(SiteSpec::FAILBACK_DEFAULT),
        Some(Duration::from_secs(3600)),
    ] {
        let site = SiteSpec { failback, ..site() };
        assert_eq!(round_trip(&site), Ok(site));
    }
}

/// A configuration from a version without fencing must keep its meaning and its bytes.
#[test]
fn default_values_are_omitted() {
    let wire = v1::Site::from(&site());
    let device = &wire.devices["chiller-1"];
    assert_eq!(
        (
            wire.failback_ms,
            &device.fencing,
            device.watchdog_ms,
            device.on_lease_loss
        ),
        (None, &None, None, 0)
    );
    assert_eq!(
        (&device.tags["outlet"].safe, device.tags["outlet"].dangerous),
        (&None, false)
    );
    let word = |word: &str| {
        Some(v1::Fencing {
            mechanism: Some(Mechanism::Word(word.into())),
        })
    };
    let spelled_out = v1::Device {
        fencing: word("lease_only"),
        on_lease_loss: v1::OnLeaseLoss::Hold.into(),
        ..device.clone()
    };
    assert_eq!(
        DeviceSpec::try_from(spelled_out),
        DeviceSpec::try_from(device.clone())
    );
}

#[test]
fn unspecified_enums_get_the_site_file_defaults() {
    let wire = v1::Tag {
        word_order: 0,
        access: 0,
        takeover: 0,
        ..v1::Tag::from(&tag("holding:0", "u16"))
    };
    let tag = TagSpec::try_from(wire).expect("a tag");
    assert_eq!(
        (
            tag.source.register().expect("a register").word_order,
            tag.access,
            tag.takeover
        ),
        (WordOrder::Big, Access::Read, Takeover::Adopt)
    );
}

#[test]
fn short_duration_is_not_rounded_to_zero() {
    let poll = |poll| {
        v1::Device::from(&DeviceSpec {
            poll,
            ..site().devices["chiller-1"].clone()
        })
        .poll_ms
    };
    assert_eq!(
        [Duration::from_nanos(1), Duration::ZERO, Duration::MAX].map(poll),
        [1, 0, u64::MAX]
    );
}

/// Corrupts the wire message and returns the field that the error names.
fn error_field(corrupt: impl FnOnce(&mut v1::Site)) -> String {
    let mut wire = v1::Site::from(&site());
    corrupt(&mut wire);
    SiteSpec::try_from(wire)
        .expect_err("the message is invalid")
        .field
}

fn tag_error_field(corrupt: impl FnOnce(&mut v1::Tag)) -> String {
    error_field(|site| {
        corrupt(
            site.devices
                .get_mut("chiller-1")
                .and_then(|d| d.tags.get_mut("outlet"))
                .expect("the tag"),
        )
    })
}

#[test]
fn errors_name_the_full_field_path() {
    let device = |corrupt: fn(&mut v1::Device)| {
        error_field(|site| corrupt(site.devices.get_mut("chiller-1").expect("the device")))
    };
    assert_eq!(
        device(|d| d.driver = "gpib".into()),
        "devices.chiller-1.driver"
    );
    assert_eq!(device(|d| d.unit_id = 256), "devices.chiller-1.unit_id");
    assert_eq!(
        device(|d| d.segment = String::new()),
        "devices.chiller-1.segment"
    );
    assert_eq!(
        device(|d| d.on_lease_loss = 4),
        "devices.chiller-1.on_lease_loss"
    );
    let fence = |mechanism| v1::Fencing {
        mechanism: Some(mechanism),
    };
    let corrupt = |mechanism: Mechanism| {
        error_field(|s| {
            s.devices.get_mut("chiller-1").expect("the device").fencing = Some(fence(mechanism))
        })
    };
    assert_eq!(
        corrupt(Mechanism::Word("gate".into())),
        "devices.chiller-1.fencing.word"
    );
    assert_eq!(
        corrupt(Mechanism::Register("holding".into())),
        "devices.chiller-1.fencing.register"
    );
    assert_eq!(
        error_field(|s| s.segments.get_mut("cryo").expect("cryo").home = "a b".into()),
        "segments.cryo.home"
    );
    assert_eq!(
        error_field(|s| drop(s.segments.insert("a/b".into(), v1::Segment::default()))),
        "segments"
    );
    let tag = "devices.chiller-1.tags.outlet";
    assert_eq!(
        tag_error_field(|t| t.register = "holding".into()),
        format!("{tag}.register")
    );
    assert_eq!(
        tag_error_field(|t| t.r#type = "f16".into()),
        format!("{tag}.type")
    );
    assert_eq!(tag_error_field(|t| t.access = 9), format!("{tag}.access"));
    assert_eq!(
        tag_error_field(|t| t.word_order = -1),
        format!("{tag}.word_order")
    );
    assert_eq!(
        tag_error_field(|t| t.takeover = 5),
        format!("{tag}.takeover")
    );
    assert_eq!(
        tag_error_field(|t| t.verify = Some(v1::Verify::default())),
        format!("{tag}.verify.readback")
    );
    assert_eq!(
        tag_error_field(|t| t.alarms[1].r#type = "high".into()),
        format!("{tag}.alarms.1.type")
    );
    assert_eq!(
        tag_error_field(|t| t.alarms[0].priority = String::new()),
        format!("{tag}.alarms.0.priority")
    );
}

#[test]
fn keys_for_responses_round_trip() {
    let line = LineSource {
        write: Some("S{value:04X}".into()),
        separator: Some(" ".into()),
        hex: Some(false),
        response_decimals: Some(0),
        require: Some(LineExchange {
            ask: "MODE?".into(),
            expect: "^V".into(),
        }),
        then: Some("GO".into()),
        states: vec![labkeeper_model::site::LineState {
            words: vec!["HOLD".into(), "CLMP".into()],
            value: 0.5,
        }],
        bit: Some(0),
        is_byte: true,
        matches: Some("OPL".into()),
        instead: Some(labkeeper_model::site::LineAlternative {
            ask: "P?".into(),
            when: vec![LineExchange {
                ask: "HEATER?".into(),
                expect: "OFF".into(),
            }],
        }),
        ..LineSource::default()
    };
    let topic = MqttSource {
        require: vec![MqttField {
            json: "/id".into(),
            is: "7".into(),
        }],
        ..MqttSource::default()
    };

    for source in [line.into(), topic.into()] {
        let tag = TagSpec {
            source,
            invalid: NoValueCodes::Codes(vec![-999.0]),
            invalid_words: vec!["OFF".into()],
            ..TagSpec::default()
        };
        let wire = v1::Tag::from(&tag);

        // The flag makes a hexadecimal write need feature level 5.
        assert!(
            wire.question
                .as_ref()
                .is_none_or(|question| question.writes_hex)
        );
        assert_eq!(TagSpec::try_from(wire), Ok(tag));
    }
}

#[test]
fn requirements_round_trip() {
    use labkeeper_model::site::{DeviceSpec, Requirement};
    use labkeeper_model::{Name, Value};

    let [output, mode] = ["output", "mode"].map(|name| Name::new(name).unwrap());
    let device = DeviceSpec {
        requirements: vec![Requirement {
            tag: output,
            equals: vec![Value::I64(0), Value::Text("idle".into())],
            tolerance: 0.5,
            applies_to: vec![mode],
            confirms: Some(Value::Text("standby".into())),
            remedy: "switch it off".into(),
        }],
        ..DeviceSpec::default()
    };

    assert_eq!(DeviceSpec::try_from(v1::Device::from(&device)), Ok(device));
}
