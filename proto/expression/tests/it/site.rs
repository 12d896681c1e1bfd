//! Tests that every expression in a site configuration is validated, and that errors name the
//! configuration key.

use labkeeper_expression::{Expression, check_site};
use labkeeper_model::Name;
use labkeeper_model::site::{
    AlarmKind, AlarmSpec, ConditionSpec, DeviceSpec, InterlockSpec, Labels, SegmentSpec, SiteSpec,
    TagSpec, ValueType,
};

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn site() -> SiteSpec {
    let mut site = SiteSpec::default();
    site.segments.insert(name("cryo"), SegmentSpec::default());
    let alarm = AlarmSpec {
        kind: AlarmKind::Expression {
            source: "cryo/tank/pressure > 2 bar".into(),
        },
        suppress_when: Some("condition idle".into()),
        ..AlarmSpec::default()
    };
    let mut device = DeviceSpec {
        segment: name("cryo"),
        ..DeviceSpec::default()
    };
    device.tags.insert(
        name("pressure"),
        TagSpec {
            value_type: ValueType::F32,
            unit: "mbar".into(),
            alarms: vec![alarm],
            ..TagSpec::default()
        },
    );
    device.tags.insert(
        name("idle"),
        TagSpec {
            value_type: ValueType::Bool,
            ..TagSpec::default()
        },
    );
    site.devices.insert(name("tank"), device);
    site.conditions.insert(
        name("idle"),
        ConditionSpec {
            expr: "cryo/tank/idle".into(),
            ..ConditionSpec::default()
        },
    );
    site.interlocks.insert(
        name("burst"),
        InterlockSpec {
            require: "cryo/tank/pressure < 3 bar".into(),
            ..InterlockSpec::default()
        },
    );
    site
}

#[test]
fn valid_site_has_no_problems() {
    assert_eq!(check_site(&site()), []);
}

#[test]
fn every_expression_of_a_site_is_checked() {
    let mut site = site();
    site.conditions.get_mut("idle").expect("the condition").expr = "cryo/tank/idle > 5 s".into();
    site.interlocks
        .get_mut("burst")
        .expect("the interlock")
        .require = "cryo/tank/presure < 3 bar".into();
    let alarm = &mut site
        .devices
        .get_mut("tank")
        .expect("the device and its tag")
        .tags
        .get_mut("pressure")
        .expect("the device and its tag")
        .alarms[0];
    alarm.kind = AlarmKind::Expression {
        source: "cryo/tank/pressure > 25 degC".into(),
    };
    let problems: Vec<_> = check_site(&site)
        .iter()
        .map(|problem| format!("{}: {}", problem.path.join("."), problem.message))
        .collect();
    assert_eq!(
        problems,
        [
            "conditions.idle.expr: true or false is compared with a number in s, at \"5 s\"",
            "interlocks.burst.require: there is no tag cryo/tank/presure, at \"cryo/tank/presure < 3 ba\"",
            "devices.tank.tags.pressure.alarms.0.expr: mbar and degC are incompatible units, at \"25 degC\"",
            "devices.tank.tags.pressure.alarms.0.suppress_when: in condition idle: true or false is compared with a number in s, at \"condition idle\"",
        ]
    );
}

#[test]
fn condition_cycle_is_a_site_error() {
    let mut site = site();
    for (one, other) in [("a", "b"), ("b", "a")] {
        site.conditions.insert(
            name(one),
            ConditionSpec {
                expr: format!("condition {other}"),
                ..ConditionSpec::default()
            },
        );
    }
    let problems = check_site(&site);
    assert_eq!(
        problems
            .iter()
            .map(|problem| problem.path.join("."))
            .collect::<Vec<_>>(),
        ["conditions.a.expr", "conditions.b.expr"]
    );
    assert!(
        problems[0].message.contains("a -> b -> a") || problems[0].message.contains("b -> a -> b"),
        "{}",
        problems[0].message
    );
}

#[test]
fn label_resolves_to_its_code() {
    let mut site = site();
    let mode = TagSpec {
        labels: Labels([(4, "fault".to_owned())].into()),
        ..TagSpec::default()
    };
    site.devices
        .get_mut("tank")
        .expect("the device")
        .tags
        .insert(name("mode"), mode);
    let compile =
        |text| Expression::condition(text, &site).map_err(|error| error.message.to_string());
    assert_eq!(
        compile("cryo/tank/mode != 'fault'").expect("a label"),
        compile("cryo/tank/mode != 4").expect("a code")
    );
    assert_eq!(
        compile("'falt' == cryo/tank/mode"),
        Err("cryo/tank/mode has no label \"falt\"".to_owned())
    );
}
