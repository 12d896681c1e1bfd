use super::*;
use crate::site::{
    Access, AlarmKind, AlarmSpec, Guidance, Levels, Limits, Priority, Register, SegmentSpec,
    TagSpec, Takeover, ValueType, Verify,
};

pub(super) fn name(text: &str) -> Name {
    Name::new(text).expect("a valid name")
}

pub(super) fn tag(register: &str, value_type: &str) -> TagSpec {
    TagSpec {
        source: Register::parse(register).expect("a register").into(),
        value_type: ValueType::parse(value_type).expect("a type"),
        access: Access::Read,
        takeover: Takeover::Adopt,
        ..TagSpec::default()
    }
}

pub(super) fn site_with(tags: &[(&str, TagSpec)]) -> SiteSpec {
    let device = DeviceSpec {
        segment: name("cryo"),
        address: "10.1.0.40:502".into(),
        tags: tags.iter().map(|(n, t)| (name(n), t.clone())).collect(),
        ..DeviceSpec::default()
    };
    SiteSpec {
        name: "lab".into(),
        failback: Some(SiteSpec::FAILBACK_DEFAULT),
        segments: [(name("cryo"), SegmentSpec::default())].into(),
        devices: [(name("chiller-1"), device)].into(),
        ..SiteSpec::default()
    }
}

/// Returns the keys of all errors, relative to `devices.chiller-1`.
pub(super) fn errors(site: &SiteSpec) -> Vec<String> {
    check(site)
        .into_iter()
        .filter(|p| p.severity == Severity::Error)
        .map(|p| p.path.join(".").replace("devices.chiller-1.", ""))
        .collect()
}

#[test]
fn simple_site_is_valid() {
    assert_eq!(
        check(&site_with(&[
            ("t", tag("input:0", "f32")),
            ("u", tag("input:2", "f32"))
        ])),
        vec![]
    );
}

#[test]
fn registers_are_checked() {
    assert_eq!(
        errors(&site_with(&[("t", tag("input:65535", "f32"))])),
        ["tags.t.register"]
    );
    assert_eq!(
        errors(&site_with(&[("t", tag("coil:0", "u16"))])),
        ["tags.t.type"]
    );
    let writable = TagSpec {
        access: Access::ReadWrite,
        ..tag("input:0", "u16")
    };
    assert_eq!(errors(&site_with(&[("t", writable)])), ["tags.t.access"]);
}

#[test]
fn shared_registers_must_match_exactly_and_have_one_writer() {
    assert_eq!(
        errors(&site_with(&[
            ("a", tag("input:0", "f32")),
            ("b", tag("input:1", "f32"))
        ])),
        ["tags.b.register"]
    );
    assert_eq!(
        errors(&site_with(&[
            ("a", tag("input:0", "f32")),
            ("b", tag("input:0", "u32"))
        ])),
        [""; 0]
    );
    let writable = TagSpec {
        access: Access::ReadWrite,
        ..tag("holding:0", "u16")
    };
    assert_eq!(
        errors(&site_with(&[("a", writable.clone()), ("b", writable)])),
        ["tags.b.register"]
    );
    assert_eq!(
        errors(&site_with(&[
            ("a", tag("input:0", "f32")),
            ("b", tag("holding:1", "f32"))
        ])),
        [""; 0]
    );
}

#[test]
fn long_tag_overlaps_every_tag_within_its_span() {
    let tags = [
        ("a", tag("holding:0", "f64")),
        ("b", tag("holding:1", "u16")),
        ("c", tag("holding:3", "u16")),
    ];
    assert_eq!(
        errors(&site_with(&tags)),
        ["tags.b.register", "tags.c.register"]
    );
}

#[test]
fn numbers_are_checked() {
    assert_eq!(
        errors(&site_with(&[(
            "t",
            TagSpec {
                scale: 0.0,
                ..tag("input:0", "u16")
            }
        )])),
        ["tags.t.scale"]
    );
    assert_eq!(
        errors(&site_with(&[(
            "t",
            TagSpec {
                deadband: f64::NAN,
                ..tag("input:0", "u16")
            }
        )])),
        ["tags.t.deadband"]
    );
    let limits = Some(Limits { min: 2.0, max: 1.0 });
    assert_eq!(
        errors(&site_with(&[(
            "t",
            TagSpec {
                limits,
                ..tag("input:0", "u16")
            }
        )])),
        ["tags.t.limits"]
    );
}

#[test]
fn verification_needs_a_readable_tag_of_the_device() {
    let verify = |readback: &str| {
        Some(Verify {
            readback: name(readback),
            tolerance: 0.1,
            relative: 0.0,
            timeout: Duration::from_secs(1),
        })
    };
    let writable = |readback: &str| TagSpec {
        access: Access::ReadWrite,
        verify: verify(readback),
        ..tag("holding:0", "f32")
    };
    assert_eq!(errors(&site_with(&[("t", writable("t"))])), [""; 0]);
    assert_eq!(
        errors(&site_with(&[("t", writable("other"))])),
        ["tags.t.verify.readback"]
    );
    assert_eq!(
        errors(&site_with(&[(
            "t",
            TagSpec {
                verify: verify("t"),
                ..tag("holding:0", "f32")
            }
        )])),
        ["tags.t.verify"]
    );
}

#[test]
fn alarm_limit_must_be_within_the_tag_limits() {
    let alarm = |limit: f64| AlarmSpec {
        name: name("high"),
        kind: AlarmKind::Levels(Levels {
            hi: Some(limit),
            ..Levels::default()
        }),
        deadband: 0.5,
        on_delay: Duration::ZERO,
        priority: Priority::High,
        guidance: Guidance::default(),
        ..AlarmSpec::default()
    };
    let limited = |limit: f64| TagSpec {
        limits: Some(Limits {
            min: 0.0,
            max: 40.0,
        }),
        alarms: vec![alarm(limit)],
        ..tag("input:0", "f32")
    };
    assert_eq!(errors(&site_with(&[("t", limited(30.0))])), [""; 0]);
    assert_eq!(
        errors(&site_with(&[("t", limited(50.0))])),
        ["tags.t.alarms.0.limit"]
    );
    let twice = TagSpec {
        alarms: vec![alarm(1.0), alarm(2.0)],
        ..tag("input:0", "f32")
    };
    assert_eq!(
        errors(&site_with(&[("t", twice)])),
        ["tags.t.alarms.1.name"]
    );
}

#[test]
fn unit_is_shared_only_within_a_segment_and_from_level_2() {
    let mut site = site_with(&[]);
    let second_device = site.devices["chiller-1"].clone();
    site.devices.insert(
        name("chiller-2"),
        DeviceSpec {
            unit_id: 2,
            ..second_device.clone()
        },
    );
    assert_eq!(errors(&site), [""; 0], "two units behind one gateway");
    site.devices
        .insert(name("chiller-3"), second_device.clone());
    assert_eq!(errors(&site), [""; 0]);
    let message = check_with(&site, UnitSharing::Exclusive, false, SafeLimits::Enforced)[0]
        .message
        .to_string();
    assert_eq!(
        message,
        "unit 1 at 10.1.0.40:502 is already used by chiller-1"
    );
    site.segments.insert(name("hall"), SegmentSpec::default());
    site.devices.insert(
        name("chiller-3"),
        DeviceSpec {
            segment: name("hall"),
            ..second_device
        },
    );
    let below_level_6 = check_with(&site, UnitSharing::Shared, true, SafeLimits::Exempt);
    assert_eq!(below_level_6[0].path, ["devices", "chiller-3", "address"]);
    assert_eq!(below_level_6[0].severity, Severity::Error);

    // From level 6, the private address can be another instrument, but not at the same node.
    assert_eq!(errors(&site), [""; 0]);
    for segment in site.segments.values_mut() {
        segment.home = Some(name("lab-a"));
    }
    assert_eq!(errors(&site), ["devices.chiller-3.address"]);
}

#[test]
fn addresses_and_segments_are_checked() {
    for bad in [
        "10.1.0.40",
        ":502",
        "host:",
        "host:0",
        "host:65536",
        "ho st:1",
    ] {
        let mut site = site_with(&[]);
        site.devices
            .get_mut("chiller-1")
            .expect("the device")
            .address = bad.into();
        assert_eq!(errors(&site), ["address"], "{bad}");
    }
    let mut site = site_with(&[]);
    site.segments.clear();
    assert_eq!(errors(&site), ["segment"]);
}
