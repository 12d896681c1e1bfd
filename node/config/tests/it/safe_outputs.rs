//! Tests the keys that say how an output becomes safe, with their errors and warnings.

use labkeeper_config::{SiteFile, safety_warnings, to_toml};
use labkeeper_model::Value;
use labkeeper_model::site::{
    DeviceSpec, SafeLimits, SiteSpec, TagValueError, UnitSharing, check_with,
};
use std::time::Duration;

const SAFE: Value = Value::F64(0.0);
const FULL: Value = Value::F64(80.0);
const NUMBER: &str = "type = 'f32', access = 'rw'";
const LEASE_LOSS: &str = "on_lease_loss = 'safe'";

/// Returns a site whose tag `a/psu/out` has these keys. `rest` continues the device's table.
fn site_text(keys: &str, rest: &str) -> String {
    format!(
        "[site]
        name = 'Lab'
        [segments.a]
        [segments.b]
        [devices.psu]
        segment = 'a'
        driver = 'modbus-tcp'
        address = 'psu:502'
        tags.out = {{ register = 'holding:0', {keys} }}
        tags.level = {{ register = 'input:0', type = 'f32' }}
        {rest}"
    )
}

fn site(keys: &str, rest: &str) -> SiteSpec {
    SiteFile::parse(&site_text(keys, rest), "site.toml")
        .expect("the site is valid")
        .site
}

fn supply(keys: &str) -> DeviceSpec {
    site(&format!("{NUMBER}, safe = 0, {keys}"), "").devices["psu"].clone()
}

fn interlock(stage: &str, require: &str) -> String {
    format!("[interlocks.guard]\nstage = '{stage}'\nrequire = '{require}'\ntags = ['a/psu/out']")
}

fn warned_keys(keys: &str, rest: &str) -> Vec<String> {
    let file = SiteFile::parse(&site_text(keys, rest), "site.toml").expect("the site is valid");
    file.warnings
        .into_iter()
        .map(|warning| warning.key)
        .collect()
}

#[test]
fn keys_round_trip() {
    for keys in [
        "safe = 0, safe_ramp = 0.5",
        "safe = 0, safe_ramp = 'immediate'",
        "ramp_interval = '1m'",
        "action = { safe = true }",
    ] {
        let original = site(&format!("{NUMBER}, {keys}"), "");
        let written = to_toml(&original);
        assert_eq!(
            SiteFile::parse(&written, "site.toml")
                .expect("the site is valid")
                .site,
            original
        );
    }
}

#[test]
fn safe_ramp_replaces_the_rate_only_towards_the_safe_value() {
    for (keys, requested, expected) in [
        ("ramp = 2", None, Some(2.0)),
        ("ramp = 2, safe_ramp = 5", None, Some(5.0)),
        ("ramp = 2, safe_ramp = 5", Some(9.0), Some(5.0)),
        ("ramp = 2, safe_ramp = 5", Some(1.0), Some(1.0)),
        ("ramp = 2, safe_ramp = 'immediate'", None, None),
        ("ramp = 2, safe_ramp = 'immediate'", Some(9.0), Some(9.0)),
    ] {
        let device = supply(keys);
        let tag = &device.tags["out"];
        assert_eq!(tag.ramp_rate(&SAFE, requested), expected, "{keys}");
        assert_eq!(tag.ramp_rate(&FULL, None), Some(2.0), "{keys}");
    }
}

#[test]
fn ramp_interval_saves_writes_and_never_delays_the_safe_value() {
    let device = supply("ramp = 0.125, ramp_interval = '1m'");
    let tag = &device.tags["out"];

    assert_eq!(
        device.ramp_step_interval(tag, &FULL),
        Duration::from_secs(60)
    );
    assert_eq!(device.ramp_writes(tag, 0.0, &FULL, None), Some(11));

    assert_eq!(device.ramp_step_interval(tag, &SAFE), device.poll);
    assert_eq!(device.ramp_writes(tag, 80.0, &SAFE, None), Some(1_280));
}

#[test]
fn integer_register_takes_at_most_one_write_for_each_count() {
    let site = site("type = 'u16', access = 'rw', scale = 0.5", "");
    let device = &site.devices["psu"];
    let tag = &device.tags["out"];

    assert_eq!(device.ramp_writes(tag, 0.0, &FULL, None), None);
    assert_eq!(device.ramp_writes(tag, 0.0, &FULL, Some(0.001)), Some(160));
}

#[test]
fn only_the_safe_value_and_steps_pass_the_limits() {
    let keys = format!("{NUMBER}, safe = 0, limits = {{ min = 10, max = 90 }}");
    let site = site(&keys, "");
    let tag = &site.devices["psu"].tags["out"];
    let between = Value::F64(5.0);

    assert_eq!(tag.accept(&Value::I64(0)), Ok(SAFE));
    assert!(tag.is_safe(&SAFE));
    assert!(matches!(
        tag.accept(&between),
        Err(TagValueError::OutOfLimits { .. })
    ));
    assert_eq!(tag.accept_step(&between), Ok(between));
    assert!(tag.accept_step(&Value::F64(f64::NAN)).is_err());

    let at_level_4 = check_with(&site, UnitSharing::Shared, true, SafeLimits::Enforced);
    assert_eq!(at_level_4.len(), 1);
    assert_eq!(at_level_4[0].path.join("."), "devices.psu.tags.out.safe");
}

#[test]
fn move_of_more_than_an_hour_needs_done_and_level_5() {
    let keys =
        format!("{NUMBER}, verify = {{ readback = 'level', tolerance = 1, timeout = '2d' }}");
    assert_refused(&keys, "", "is not between 1ms and 3600s");

    let idle = "tags.idle = { register = 'coil:0', type = 'bool' }";
    let site = site(&format!("{keys}, done = 'idle'"), idle);
    let at_level_4 = check_with(&site, UnitSharing::Shared, true, SafeLimits::Enforced);
    assert_eq!(at_level_4.len(), 1);
    assert_eq!(
        at_level_4[0].path.join("."),
        "devices.psu.tags.out.verify.timeout"
    );
}

#[test]
fn safe_action_is_safe_only_with_its_default_value() {
    let site = site(
        "type = 'u16', access = 'w', action = { safe = true }",
        LEASE_LOSS,
    );
    let tag = &site.devices["psu"].tags["out"];

    assert_eq!(tag.safe_action_value(), Some(Value::U64(1)));
    assert!(tag.is_safe(&Value::U64(1)));
    assert!(!tag.is_safe(&Value::U64(2)));
}

#[track_caller]
fn assert_refused(keys: &str, rest: &str, expected: &str) {
    let error = SiteFile::parse(&site_text(keys, rest), "site.toml").expect_err(keys);
    let is_found = error
        .findings
        .iter()
        .any(|finding| finding.message.contains(expected));
    assert!(is_found, "{keys}: {:?}", error.findings);
}

#[test]
fn rate_that_cannot_be_kept_is_refused() {
    let ramped = format!("{NUMBER}, safe = 0, safe_ramp = 1");
    assert_refused(&ramped, LEASE_LOSS, "lease");
    assert_refused(
        &format!("{ramped}, valid = {{ min = 5, max = 9 }}"),
        "",
        "valid range",
    );

    let write_only = "type = 'f32', access = 'w', safe = 0, safe_ramp = 1";
    assert_refused(write_only, "", "position");

    let with_readback = format!("{write_only}, verify = {{ readback = 'level', tolerance = 1 }}");
    assert!(warned_keys(&with_readback, "").is_empty());

    let lagging = with_readback.replace("tolerance = 1", "tolerance = 1, timeout = '1h'");
    assert_refused(&lagging, "", "lags");
    assert!(warned_keys(&format!("{lagging}, position = 'level'"), "").is_empty());
}

#[test]
fn position_must_be_a_polled_number_in_the_same_unit() {
    let sensors = "tags.volts = { register = 'input:2', type = 'f32', unit = 'V' }
        tags.rare = { register = 'input:4', type = 'f32', poll = false }
        tags.flag = { register = 'coil:0', type = 'bool' }";

    for (position, expected) in [
        ("missing", "cannot show"),
        ("rare", "cannot show"),
        ("flag", "cannot show"),
        ("volts", "is in V, but this tag is in A"),
    ] {
        let keys = format!("{NUMBER}, unit = 'A', position = '{position}'");
        assert_refused(&keys, sensors, expected);
    }
    assert_refused("type = 'f32', position = 'level'", "", "setpoint");
    assert_refused("type = 'f32', access = 'w', position = 'out'", "", "show");
}

#[test]
fn ramp_with_a_slow_readback_asks_for_its_position() {
    let keys = |timeout: &str| {
        format!(
            "{NUMBER}, ramp = 1, verify = {{ readback = 'level', tolerance = 1, timeout = '{timeout}' }}"
        )
    };

    assert!(warned_keys(&keys("10s"), "").is_empty());
    assert_eq!(warned_keys(&keys("11s"), ""), ["devices.psu.tags.out"]);
    for position in ["out", "level"] {
        let declared = format!("{}, position = '{position}'", keys("11s"));
        assert!(warned_keys(&declared, "").is_empty());
    }
}

#[test]
fn ramp_that_must_leave_the_limits_gets_a_warning() {
    let keys = format!("{NUMBER}, safe = 0, limits = {{ min = 20, max = 90 }}");
    assert!(warned_keys(&keys, "").is_empty());
    assert_eq!(
        warned_keys(&format!("{keys}, safe_ramp = 1"), ""),
        ["devices.psu.tags.out.safe"]
    );
}

#[test]
fn meaningless_keys_are_refused() {
    for (keys, expected) in [
        ("safe_ramp = 'immediate'", "no safe value"),
        ("safe = 0, safe_ramp = 0", "not a valid rate"),
        ("safe = 0, safe_ramp = 'fast'", "unknown value"),
        ("safe = 0, safe_ramp = 1, action = true", "an action"),
        (
            "safe = 0, safe_ramp = 1, labels = { 0 = 'off' }",
            "two codes",
        ),
        ("ramp_interval = '10ms'", "100ms"),
        ("ramp_interval = '1s', action = true", "an action"),
        ("action = { safe = true }, select = true", "cannot send"),
        (
            "action = { safe = true, needs_value = true }",
            "cannot send",
        ),
        ("action = { safe = true }, safe = 0", "two safe values"),
    ] {
        assert_refused(
            &format!("type = 'u16', access = 'rw', {keys}"),
            "",
            expected,
        );
    }

    assert_refused(
        "type = 'bool', access = 'rw', safe = false, safe_ramp = 1",
        "",
        "numbers",
    );
}

#[test]
fn ramp_that_a_forced_write_ignores_gets_a_warning() {
    let ramped = format!("{NUMBER}, safe = 0, ramp = 2");
    let declared = format!("{ramped}, safe_ramp = 'immediate'");
    let trip = interlock("interlock", "a/psu/level > 30");

    for cause in [trip.as_str(), LEASE_LOSS] {
        assert_eq!(warned_keys(&ramped, cause), ["devices.psu.tags.out.ramp"]);
        assert!(warned_keys(&declared, cause).is_empty());
    }
    assert!(warned_keys(&ramped, &interlock("permit", "a/psu/level > 30")).is_empty());
}

#[test]
fn interlock_that_sends_nothing_gets_a_warning() {
    let action = format!("{NUMBER}, action = true");
    let safe_action = format!("{NUMBER}, action = {{ safe = true }}");
    let protect = interlock("protect", "a/psu/level > 30");

    assert_eq!(warned_keys(&action, &protect), ["interlocks.guard.tags"]);
    assert!(warned_keys(&safe_action, &protect).is_empty());
    assert!(warned_keys(&action, &interlock("permit", "a/psu/level > 30")).is_empty());
}

#[test]
fn other_outputs_do_not_hide_an_action_that_is_not_sent() {
    let heater = format!("{NUMBER}, safe = 0");
    let pump = "[devices.pump]\nsegment = 'a'\ndriver = 'modbus-tcp'\naddress = 'pump:502'";

    for (device, header, keys) in [("pump", pump, ""), ("psu", "", ", safe = 1")] {
        let off = format!("tags.off = {{ register = 'holding:8', {NUMBER}, action = true{keys} }}");
        let guard = interlock("protect", "a/psu/level > 30")
            .replace("out']", &format!("out', 'a/{device}/off']"));

        let warned = warned_keys(&heater, &format!("{header}\n{off}\n{guard}"));
        assert_eq!(warned, ["interlocks.guard.tags"], "{device}");
    }
}

#[test]
fn interlock_that_trips_by_itself_gets_a_warning() {
    for (keys, require, warns) in [
        ("poll = '4s'", "a/psu/input > 0", false),
        ("poll = '5s'", "a/psu/input > 0", true),
        ("poll = '10s'", "condition full", true),
        ("poll = false", "a/psu/input > 0", true),
        ("poll = false", "b/far/copy > 0", true),
        ("poll = '2s'", "a/near/copy > 0", false),
        ("poll = '4s'", "a/near/copy > 0", true),
        ("poll = '10s'", "b/far/copy > 0", false),
        ("poll = '1s'", "b/far/slow > 0", true),
        ("poll = '1s'", "a/near/average > 0", true),
        ("poll = '1s'", "a/psu/blind > 0", true),
    ] {
        let guard = interlock("interlock", require);
        let rest = format!(
            "tags.input = {{ register = 'input:2', type = 'f32', {keys} }}
            tags.unrecorded = {{ register = 'input:4', type = 'f32', record = false }}
            tags.blind = {{ register = 'holding:4', type = 'f32', access = 'w' }}
            [devices.near]
            segment = 'a'
            driver = 'computed'
            tags.copy = {{ expr = 'a/psu/input', poll = '2s' }}
            tags.average = {{ expr = 'mean(a/psu/unrecorded, 1 min)' }}
            [devices.far]
            segment = 'b'
            driver = 'computed'
            tags.copy = {{ expr = 'a/psu/input' }}
            tags.slow = {{ expr = 'a/psu/input', poll = '4s' }}
            [conditions.full]
            expr = 'a/psu/input > 30'
            {guard}"
        );

        let warnings = safety_warnings(&site(&format!("{NUMBER}, safe = 0"), &rest));
        assert_eq!(
            warnings.len(),
            usize::from(warns),
            "{keys}, {require}: {warnings:?}"
        );
    }
}

#[test]
fn max_age_must_cover_the_start_of_a_python_driver() {
    for (segment, open_timeout, max_age, warns) in [
        ("b", "", "5s", true),
        ("b", "", "20s", false),
        ("b", "open_timeout = '1s'", "5s", false),
        ("b", "open_timeout = '3s'", "5s", true),
        ("a", "open_timeout = '3s'", "5s", false),
        ("a", "open_timeout = '30s'", "20s", true),
    ] {
        let guard = interlock("protect", &format!("{segment}/probe/kelvin < 10"));
        let rest = format!(
            "[devices.probe]
            segment = '{segment}'
            driver = 'python'
            code = 'probe 1'
            digest = '0123456789abcdef0123456789abcdef'
            class = 'Probe'
            link = 'tcp://probe:7777'
            {open_timeout}
            tags.kelvin = {{ type = 'f64' }}
            {guard}
            max_age = '{max_age}'"
        );

        let warnings = safety_warnings(&site(&format!("{NUMBER}, safe = 0"), &rest));
        assert_eq!(warnings.len(), usize::from(warns), "{rest}: {warnings:?}");
    }
}
