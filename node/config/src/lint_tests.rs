use super::*;
use labkeeper_model::site::HoursZone;
use labkeeper_model::site::{DeviceSpec, Guidance, Levels, RouteSpec, SegmentSpec, ValueType};
use std::time::Duration;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

/// Returns an alarm that passes all lint rules.
fn clean_alarm(priority: Priority) -> AlarmSpec {
    AlarmSpec {
        name: name("high"),
        kind: AlarmKind::Levels(Levels {
            hi: Some(30.0),
            ..Levels::default()
        }),
        deadband: 0.5,
        priority,
        guidance: Guidance {
            action: "open the valve".into(),
            consequence: "the magnet quenches".into(),
            response_time: Some(Duration::from_secs(300)),
            link: String::new(),
        },
        ..AlarmSpec::default()
    }
}

/// Returns a site that has each alarm on its own tag, with the unit degC.
fn site(alarms: &[AlarmSpec]) -> SiteSpec {
    let tag = |alarm: &AlarmSpec| TagSpec {
        value_type: ValueType::F32,
        unit: "degC".into(),
        alarms: vec![alarm.clone()],
        ..TagSpec::default()
    };
    let tags = alarms
        .iter()
        .enumerate()
        .map(|(n, alarm)| (name(&format!("t{n:03}")), tag(alarm)))
        .collect();
    let device = DeviceSpec {
        segment: name("cryo"),
        tags,
        ..DeviceSpec::default()
    };
    SiteSpec {
        segments: [(name("cryo"), SegmentSpec::default())].into(),
        devices: [(name("chiller-1"), device)].into(),
        ..SiteSpec::default()
    }
}

fn rules(site: &SiteSpec) -> Vec<&'static str> {
    Lint::of(site)
        .findings
        .iter()
        .map(|finding| finding.rule)
        .collect()
}

#[test]
fn complete_alarm_has_no_findings() {
    assert_eq!(rules(&site(&[clean_alarm(Priority::Critical)])), [""; 0]);
    assert_eq!(rules(&SiteSpec::default()), [""; 0]);
}

#[test]
fn alarm_without_guidance_is_reported() {
    let without_guidance = |priority| AlarmSpec {
        guidance: Guidance::default(),
        ..clean_alarm(priority)
    };
    let lint = Lint::of(&site(&[without_guidance(Priority::Low)]));
    assert_eq!(
        lint.findings
            .iter()
            .map(|a| (a.rule, a.subject.as_str()))
            .collect::<Vec<_>>(),
        [("no-guidance", "cryo/chiller-1/t000/high")]
    );
    assert_eq!(
        rules(&site(&[without_guidance(Priority::Diagnostic)])),
        [""; 0],
        "diagnostic alarms need no guidance"
    );
}

#[test]
fn urgent_alarm_needs_consequence_and_response_time() {
    let action_only = |priority| AlarmSpec {
        guidance: Guidance {
            action: "run".into(),
            ..Guidance::default()
        },
        ..clean_alarm(priority)
    };
    assert_eq!(
        rules(&site(&[action_only(Priority::High)])),
        ["thin-guidance"]
    );
    assert_eq!(rules(&site(&[action_only(Priority::Medium)])), [""; 0]);
}

#[test]
fn a_limit_needs_a_deadband_or_a_delay() {
    let undamped = AlarmSpec {
        deadband: 0.0,
        ..clean_alarm(Priority::Low)
    };
    assert_eq!(
        rules(&site(std::slice::from_ref(&undamped))),
        ["no-deadband"]
    );
    let delayed = AlarmSpec {
        off_delay: Duration::from_secs(5),
        ..undamped.clone()
    };
    assert_eq!(rules(&site(&[delayed])), [""; 0]);
    let changed = AlarmSpec {
        kind: AlarmKind::Changed,
        ..undamped
    };
    assert_eq!(
        rules(&site(&[changed])),
        [""; 0],
        "a change alarm has no limit"
    );
}

#[test]
fn a_limit_needs_a_unit() {
    let mut site = site(&[clean_alarm(Priority::Low)]);
    site.devices
        .values_mut()
        .flat_map(|device| device.tags.values_mut())
        .for_each(|tag| tag.unit.clear());
    assert_eq!(rules(&site), ["no-unit"]);
}

#[test]
fn too_many_urgent_alarms_are_reported() {
    let site_with_priorities = |critical: usize, high: usize, medium: usize, diagnostic: usize| {
        let alarms_of = |priority, count| std::iter::repeat_n(clean_alarm(priority), count);
        let all = alarms_of(Priority::Critical, critical).chain(alarms_of(Priority::High, high));
        site(
            &all.chain(alarms_of(Priority::Medium, medium))
                .chain(alarms_of(Priority::Diagnostic, diagnostic))
                .collect::<Vec<_>>(),
        )
    };
    assert_eq!(
        rules(&site_with_priorities(5, 15, 80, 0)),
        [""; 0],
        "exactly the target distribution"
    );
    assert_eq!(
        rules(&site_with_priorities(6, 15, 79, 0)),
        ["priority-distribution"]
    );
    assert_eq!(
        rules(&site_with_priorities(5, 16, 79, 0)),
        ["priority-distribution"]
    );
    assert_eq!(
        rules(&site_with_priorities(2, 0, 18, 80)),
        ["priority-distribution"],
        "diagnostic alarms are not counted"
    );
    assert_eq!(
        rules(&site_with_priorities(19, 0, 0, 0)),
        [""; 0],
        "too few alarms to check the distribution"
    );
    let lint = Lint::of(&site_with_priorities(2, 0, 18, 80));
    assert_eq!(
        (lint.announced(), lint.percent(Priority::Critical)),
        (20, 10)
    );
}

#[test]
fn gap_between_local_hours_and_hours_in_utc_is_reported() {
    let route = |hours: &str, hours_zone| RouteSpec {
        hours: Hours::parse(hours),
        hours_zone: Some(hours_zone),
        ..RouteSpec::default()
    };
    let mut site = site(&[]);
    site.timezone = "Europe/Berlin".into();
    site.routes
        .insert(name("day"), route("08:00-18:00", HoursZone::Site));
    site.routes
        .insert(name("night"), route("18:00-08:00", HoursZone::Site));
    assert_eq!(rules(&site), [""; 0]);

    // These hours fit only in winter.
    site.routes
        .insert(name("night"), route("17:00-07:00", HoursZone::Utc));
    let message = &Lint::of(&site).findings[0].message;
    assert!(message.ends_with("on Mon 18:00 Europe/Berlin"), "{message}");
}

#[test]
fn time_without_a_receiver_is_reported() {
    let route = |hours: &str| RouteSpec {
        hours: Hours::parse(hours),
        min_priority: Priority::High,
        ..RouteSpec::default()
    };
    let mut site = site(&[]);
    site.routes
        .insert(name("day"), route("Mon-Fri 08:00-18:00"));
    site.routes.insert(name("night"), route("18:00-08:00"));
    assert_eq!(
        Lint::of(&site).findings[0].message,
        "no route sends a high-priority alarm of segment cryo on Sat 08:00 UTC"
    );

    let mut team = route("Sat-Sun");
    team.segments.push(name("cryo"));
    site.routes.insert(name("team"), team);
    assert_eq!(rules(&site), ["no-receiver"], "the nodes have no receiver");

    site.routes.insert(name("weekend"), route("Sat-Sun"));
    assert_eq!(rules(&site), [""; 0]);
}
