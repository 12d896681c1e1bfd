use crate::site::check::tests::{errors, name, site_with, tag};
use crate::site::{
    Access, ActionSpec, InterlockSpec, InterlockStage, SegmentSpec, SiteSpec, TagSpec, ValueType,
};
use crate::{TagPath, Value};
use std::time::Duration;

const NO_ERRORS: [&str; 0] = [];
const SECOND: Duration = Duration::from_secs(1);
const HEATER: &str = "cryo/chiller-1/heater";

/// Returns a site with a writable heater, a thermometer and a counter.
fn site() -> SiteSpec {
    let heater = TagSpec {
        access: Access::ReadWrite,
        ..tag("holding:0", "f32")
    };
    site_with(&[
        ("heater", heater),
        ("t", tag("input:0", "f32")),
        ("count", tag("input:4", "u32")),
    ])
}

fn change_heater(site: &mut SiteSpec, change: impl FnOnce(&mut TagSpec)) {
    change(
        site.devices
            .get_mut("chiller-1")
            .and_then(|device| device.tags.get_mut("heater"))
            .expect("the heater"),
    );
}

/// Returns the error keys after applying `change` to the heater.
fn heater_errors(change: impl FnOnce(&mut TagSpec)) -> Vec<String> {
    let mut site = site();
    change_heater(&mut site, change);
    errors(&site)
        .into_iter()
        .map(|key| key.replace("tags.heater.", ""))
        .collect()
}

fn interlock(stage: InterlockStage, tags: &[&str]) -> InterlockSpec {
    let tags = tags
        .iter()
        .map(|path| TagPath::parse(path).expect("a path"))
        .collect();
    InterlockSpec {
        stage,
        require: "cryo/chiller-1/t < 30".into(),
        tags,
        max_age: SECOND,
        ..InterlockSpec::default()
    }
}

/// Returns the error keys for an interlock, with `safe` as the heater's safe value.
fn interlock_errors(safe: Option<Value>, interlock: InterlockSpec) -> Vec<String> {
    let mut site = site();
    site.interlocks.insert(name("water"), interlock);
    change_heater(&mut site, |tag| tag.safe = safe);
    errors(&site)
        .into_iter()
        .map(|key| key.replace("interlocks.water.", ""))
        .collect()
}

#[test]
fn interlock_needs_writable_tags_in_one_segment() {
    assert_eq!(
        interlock_errors(None, interlock(InterlockStage::Permit, &[HEATER])),
        NO_ERRORS
    );
    assert_eq!(
        interlock_errors(None, interlock(InterlockStage::Permit, &[])),
        ["tags"]
    );
    assert_eq!(
        interlock_errors(
            None,
            interlock(InterlockStage::Permit, &["cryo/chiller-1/missing"])
        ),
        ["tags"]
    );
    assert_eq!(
        interlock_errors(
            None,
            interlock(InterlockStage::Permit, &["cryo/chiller-1/t"])
        ),
        ["tags"],
        "not writable"
    );
    assert_eq!(
        interlock_errors(None, interlock(InterlockStage::Permit, &[HEATER, HEATER])),
        ["tags"],
        "named twice"
    );
    let mut two_segments = site();
    let mut device = two_segments.devices["chiller-1"].clone();
    device.segment = name("hall");
    device.unit_id = 2;
    two_segments
        .segments
        .insert(name("hall"), SegmentSpec::default());
    two_segments.devices.insert(name("chiller-2"), device);
    two_segments.interlocks.insert(
        name("water"),
        interlock(InterlockStage::Permit, &[HEATER, "hall/chiller-2/heater"]),
    );
    assert_eq!(
        errors(&two_segments),
        ["interlocks.water.tags"],
        "an interlock cannot span two owners"
    );
}

#[test]
fn forcing_stages_need_a_safe_value() {
    for stage in [InterlockStage::Interlock, InterlockStage::Protect] {
        assert_eq!(
            interlock_errors(None, interlock(stage, &[HEATER])),
            ["tags"],
            "{stage:?}"
        );
        assert_eq!(
            interlock_errors(Some(Value::F64(0.0)), interlock(stage, &[HEATER])),
            NO_ERRORS,
            "{stage:?}"
        );
    }
}

#[test]
fn interlock_max_age_is_bounded() {
    let max_age_errors = |max_age| {
        interlock_errors(
            None,
            InterlockSpec {
                max_age,
                ..interlock(InterlockStage::Permit, &[HEATER])
            },
        )
    };
    assert_eq!(max_age_errors(InterlockSpec::MAX_AGE_DEFAULT), NO_ERRORS);
    assert_eq!(max_age_errors(Duration::ZERO), ["max_age"]);
    assert_eq!(max_age_errors(3_601 * SECOND), ["max_age"]);
}

#[test]
fn interlock_delay_is_bounded() {
    let delay_errors = |delay| {
        let spec = InterlockSpec {
            delay,
            ..interlock(InterlockStage::Permit, &[HEATER])
        };
        interlock_errors(None, spec)
    };
    assert_eq!(delay_errors(3_600 * SECOND), NO_ERRORS);
    assert_eq!(delay_errors(3_601 * SECOND), ["delay"]);
}

#[test]
fn group_needs_existing_devices_without_duplicates() {
    let group = |devices: &[&str]| {
        let mut site = site();
        site.groups.insert(
            name("cold"),
            devices.iter().map(|device| name(device)).collect(),
        );
        errors(&site)
    };
    assert_eq!(group(&["chiller-1"]), NO_ERRORS);
    for bad in [&[][..], &["chiller-9"], &["chiller-1", "chiller-1"]] {
        assert_eq!(group(bad), ["groups.cold.devices"], "{bad:?}");
    }
}

#[test]
fn reserved_alarm_prefixes_are_not_segment_names() {
    for reserved in ["system", "interlock"] {
        let mut site = site();
        site.segments.insert(name(reserved), SegmentSpec::default());
        assert_eq!(errors(&site), [format!("segments.{reserved}")]);
    }
}

#[test]
fn action_timeout_and_parameters_need_a_python_driver_and_valid_values() {
    let method_errors = |seconds, names: &[&str]| {
        let parameters = names.iter().map(|&name| name.to_owned()).collect();
        let action = ActionSpec {
            timeout: Some(std::time::Duration::from_secs(seconds)),
            parameters,
            ..ActionSpec::default()
        };
        heater_errors(|tag| tag.action = Some(Box::new(action.clone())))
    };
    assert_eq!(method_errors(5, &["a", "b"]), ["action"]);
    assert_eq!(method_errors(0, &[]), ["action", "action.timeout"]);
    assert_eq!(
        method_errors(5, &["a", "a"]),
        ["action", "action.parameters"]
    );
}

#[test]
fn action_probe_must_be_a_separate_counter_tag() {
    let probe_errors = |probe: &str| {
        heater_errors(|tag| {
            tag.action = Some(Box::new(ActionSpec {
                probe: Some(name(probe)),
                within: None,
                ..ActionSpec::default()
            }))
        })
    };
    assert_eq!(
        heater_errors(|tag| tag.action = Some(Box::default())),
        NO_ERRORS
    );
    assert_eq!(probe_errors("count"), NO_ERRORS);
    assert_eq!(probe_errors("t"), ["action.probe"], "not an integer");
    let within_errors = |probe, s| {
        heater_errors(|tag| {
            tag.action = Some(Box::new(ActionSpec {
                probe,
                within: Some(std::time::Duration::from_secs(s)),
                ..ActionSpec::default()
            }))
        })
    };
    assert_eq!(within_errors(None, 1), ["action.within"], "without a probe");
    assert_eq!(
        within_errors(Some(name("missing")), 601),
        ["action.probe", "action.within"]
    );
    assert_eq!(probe_errors("missing"), ["action.probe"]);
    let by_itself = heater_errors(|tag| {
        tag.value_type = ValueType::U32;
        tag.action = Some(Box::new(ActionSpec {
            probe: Some(name("heater")),
            within: None,
            ..ActionSpec::default()
        }));
    });
    assert_eq!(
        by_itself,
        ["action.probe"],
        "the written tag cannot show that the action was performed"
    );
    let mut scaled = site();
    change_heater(&mut scaled, |tag| {
        tag.action = Some(Box::new(ActionSpec {
            probe: Some(name("count")),
            within: None,
            ..ActionSpec::default()
        }))
    });
    scaled
        .devices
        .get_mut("chiller-1")
        .and_then(|device| device.tags.get_mut("count"))
        .expect("the counter")
        .scale = 0.1;
    assert_eq!(
        errors(&scaled),
        ["tags.heater.action.probe"],
        "a scaled tag does not count in steps of one"
    );
    assert_eq!(
        heater_errors(|tag| (tag.action, tag.ramp_per_s) = (Some(Box::default()), Some(1.0))),
        ["action"]
    );
    assert_eq!(
        heater_errors(|tag| (tag.action, tag.access) = (Some(Box::default()), Access::Read)),
        ["action"]
    );
}

#[test]
fn selections_and_ramps_need_a_writable_tag() {
    assert_eq!(
        heater_errors(|tag| (tag.select, tag.ramp_per_s) = (Some(SECOND), Some(0.5))),
        NO_ERRORS
    );
    assert_eq!(heater_errors(|tag| tag.two_person = true), ["two_person"]);
    assert_eq!(
        heater_errors(|tag| tag.select = Some(Duration::ZERO)),
        ["select"]
    );
    assert_eq!(
        heater_errors(|tag| tag.select = Some(601 * SECOND)),
        ["select"]
    );
    for bad in [0.0, -1.0, f64::NAN, f64::INFINITY] {
        assert_eq!(
            heater_errors(|tag| tag.ramp_per_s = Some(bad)),
            ["ramp"],
            "{bad}"
        );
    }
    let read_only = heater_errors(|tag| {
        tag.access = Access::Read;
        tag.select = Some(SECOND);
        tag.ramp_per_s = Some(0.5);
    });
    assert_eq!(read_only, ["select", "ramp"]);
}
