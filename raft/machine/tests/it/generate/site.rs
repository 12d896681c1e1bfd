//! Generates site configurations of a small lab. Most of them are valid.

use labkeeper_model::site::{
    Access, AlarmClass, AlarmKind, AlarmSpec, DeviceSpec, Fencing, InterlockSpec, InterlockStage,
    Levels, Limits, Register, RouteSpec, SegmentSpec, SiteSpec, Table, TagSpec, Takeover,
    ValueType,
};
use labkeeper_model::{Name, TagPath, Value};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) fn any_site() -> BoxedStrategy<SiteSpec> {
    prop_oneof![8 => valid(), 1 => invalid()].boxed()
}

/// Generates a valid site: the segment cryo with the devices d1 and d2, each with a subset of the
/// tags t0 to t2. Some sites also have the segment hall.
pub(crate) fn valid() -> BoxedStrategy<SiteSpec> {
    let home = || {
        option::weighted(
            0.5,
            prop::sample::select(vec![
                name("a"),
                name("a"),
                name("b"),
                name("b"),
                name("ghost"),
            ]),
        )
    };
    let devices = vec(vec(option::weighted(0.9, tag()), 3), 2);
    (
        home(),
        option::of(home()),
        devices,
        failback(),
        prop::bool::weighted(0.2),
        home(),
    )
        .prop_map(|(cryo, hall, tags, failback, moved, host)| {
            let segment = |home| SegmentSpec {
                description: String::new(),
                home,
            };
            let mut segments: BTreeMap<Name, SegmentSpec> = [(name("cryo"), segment(cryo))].into();
            segments.extend(hall.map(|home| (name("hall"), segment(home))));
            let devices = tags
                .into_iter()
                .zip(1..)
                .map(|(tags, n)| (name(&format!("d{n}")), device(n, tags)))
                .collect::<BTreeMap<_, _>>();
            let mut devices = devices;
            if segments.len() > 1 && moved {
                devices
                    .values_mut()
                    .take(1)
                    .for_each(|device: &mut DeviceSpec| device.segment = name("hall"));
            }
            devices
                .values_mut()
                .take(1)
                .for_each(|device| device.exclusive = failback.is_none());
            for device in devices.values_mut() {
                device.attached_to.extend(host.clone());
            }
            let groups = [(name("both"), devices.keys().cloned().collect())].into();
            let interlocks = interlocks(&devices, failback);
            let vital = AlarmClass {
                latching: true,
                needs_comment: true,
                max_shelve: Duration::from_secs(3_600),
                ..AlarmClass::default()
            };
            let classes = [(name("vital"), vital)].into();
            SiteSpec {
                name: "lab".into(),
                failback,
                segments,
                devices,
                groups,
                interlocks,
                classes,
                routes: [(
                    name("ops"),
                    RouteSpec {
                        webhook: Some("http://pager.lab/".into()),
                        ..RouteSpec::default()
                    },
                )]
                .into(),
                ..SiteSpec::default()
            }
        })
        .boxed()
}

/// Returns one interlock for each device, which guards the device's writable tags that have a safe
/// value. A device without such tags has no interlock.
fn interlocks(
    devices: &BTreeMap<Name, DeviceSpec>,
    failback: Option<Duration>,
) -> BTreeMap<Name, InterlockSpec> {
    let stages = if failback == Some(SiteSpec::FAILBACK_DEFAULT) {
        [InterlockStage::Permit; 2]
    } else {
        [InterlockStage::Interlock, InterlockStage::Protect]
    };
    let guarding = devices.iter().zip(["lid", "quench"]).zip(stages).map(
        |(((device, spec), interlock), stage)| {
            let guarded = spec
                .tags
                .iter()
                .filter(|(_, tag)| tag.access.is_writable() && tag.safe.is_some());
            let tags: Vec<TagPath> = guarded
                .map(|(tag, _)| TagPath::new(&spec.segment, device, tag))
                .collect();
            let configured = InterlockSpec {
                stage,
                require: "true".into(),
                tags,
                max_age: InterlockSpec::MAX_AGE_DEFAULT,
                ..InterlockSpec::default()
            };
            (name(interlock), configured)
        },
    );
    guarding
        .filter(|(_, interlock)| !interlock.tags.is_empty())
        .collect()
}

fn failback() -> BoxedStrategy<Option<Duration>> {
    let time = prop_oneof![4 => Just(Duration::from_secs(1)), 2 => Just(SiteSpec::FAILBACK_DEFAULT), 1 => Just(Duration::from_secs(3_600))];
    option::weighted(0.8, time).boxed()
}

fn device(unit_id: u8, tags: Vec<Option<TagSpec>>) -> DeviceSpec {
    let assign_register = |(n, tag): (u16, TagSpec)| {
        (
            name(&format!("t{n}")),
            TagSpec {
                source: Register {
                    table: Table::Holding,
                    address: n * 8,
                }
                .into(),
                ..tag
            },
        )
    };
    DeviceSpec {
        segment: name("cryo"),
        address: format!("10.1.0.{unit_id}:502"),
        unit_id,
        fencing: if unit_id == 1 {
            Fencing::LeaseOnly
        } else {
            Fencing::SingleConnection
        },
        tags: (0..)
            .zip(tags)
            .filter_map(|(n, tag)| Some(assign_register((n, tag?))))
            .collect(),
        ..DeviceSpec::default()
    }
}

fn tag() -> BoxedStrategy<TagSpec> {
    let kind = prop::sample::select(vec![
        ValueType::F32,
        ValueType::F32,
        ValueType::F64,
        ValueType::U16,
        ValueType::I64,
        ValueType::Text(8),
    ]);
    let access = prop::sample::select(vec![
        Access::ReadWrite,
        Access::ReadWrite,
        Access::ReadWrite,
        Access::Write,
        Access::Write,
        Access::Read,
    ]);
    let policy = prop::sample::select(vec![
        Takeover::Adopt,
        Takeover::Adopt,
        Takeover::Reassert,
        Takeover::Hold,
    ]);
    (
        kind,
        access,
        any::<bool>(),
        policy,
        prop::bool::weighted(0.2),
    )
        .prop_map(
            |(value_type, access, limited, takeover, dangerous)| TagSpec {
                description: String::new(),
                source: Register {
                    table: Table::Holding,
                    address: 0,
                }
                .into(),
                value_type,
                access,
                unit: "degC".into(),
                scale: 1.0,
                offset: 0.0,
                deadband: 0.0,
                limits: (limited && value_type.is_number()).then_some(Limits {
                    min: 5.0,
                    max: 40.0,
                }),
                verify: None,
                takeover,
                safe: (limited && access.is_writable() && value_type.is_number())
                    .then_some(Value::F64(6.0)),
                dangerous: dangerous && access.is_writable(),
                ramp_per_s: (!limited && access.is_writable() && value_type.is_number())
                    .then_some(0.5),
                select: (dangerous && access.is_writable() && takeover != Takeover::Adopt)
                    .then_some(Duration::from_secs(10)),
                alarms: if access.is_readable() && value_type.is_number() {
                    alarms()
                } else {
                    vec![]
                },
                ..TagSpec::default()
            },
        )
        .boxed()
}

/// Returns one alarm with all delays set, and one latching alarm.
fn alarms() -> Vec<AlarmSpec> {
    let kind = || {
        AlarmKind::Levels(Levels {
            hi: Some(30.0),
            hihi: Some(35.0),
            ..Levels::default()
        })
    };
    let on_delay = Duration::from_secs(5);
    let off_delay = Duration::from_secs(3);
    let high = AlarmSpec {
        name: name("high"),
        kind: kind(),
        on_delay,
        off_delay,
        re_alarm: Some(Duration::from_secs(60)),
        ..AlarmSpec::default()
    };
    vec![
        high,
        AlarmSpec {
            name: name("vital"),
            kind: kind(),
            class: Some(name("vital")),
            ..AlarmSpec::default()
        },
    ]
}

/// Generates a valid configuration, and then makes one setting invalid.
fn invalid() -> BoxedStrategy<SiteSpec> {
    let defects: Vec<fn(&mut SiteSpec)> = vec![
        |site| site.segments.clear(),
        |site| site.name = "x".repeat(5_000),
        |site| change_devices(site, |device| device.poll = Duration::MAX),
        |site| change_devices(site, |device| device.address = String::new()),
        |site| change_devices(site, |device| device.unit_id = 1),
        |site| change_tags(site, |tag| tag.value_type = ValueType::Text(0)),
        |site| change_tags(site, |tag| tag.value_type = ValueType::Text(u16::MAX)),
        |site| change_tags(site, |tag| tag.scale = f64::NAN),
        |site| {
            change_tags(site, |tag| {
                tag.limits = Some(Limits {
                    min: f64::INFINITY,
                    max: f64::NAN,
                })
            })
        },
        |site| {
            change_tags(site, |tag| {
                tag.source = Register {
                    table: Table::Holding,
                    address: u16::MAX,
                }
                .into()
            })
        },
        |site| {
            change_tags(site, |tag| {
                tag.source = Register {
                    table: Table::Holding,
                    address: 0,
                }
                .into()
            })
        },
    ];
    (valid(), prop::sample::select(defects))
        .prop_map(|(mut site, change)| {
            change(&mut site);
            site
        })
        .boxed()
}

fn change_devices(site: &mut SiteSpec, change: impl Fn(&mut DeviceSpec)) {
    site.devices.values_mut().for_each(change);
}

fn change_tags(site: &mut SiteSpec, change: impl Fn(&mut TagSpec)) {
    change_devices(site, |device| device.tags.values_mut().for_each(&change));
}

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}
