use super::*;
use labkeeper_config::SiteFile;

const PLC: &str = "[devices.plc]
segment = 'hall'
driver = 'modbus-tcp'
address = '127.0.0.1:502'
tags.running = { register = 'coil:0', type = 'bool' }
tags.ready = { register = 'coil:1', type = 'bool' }
tags.on = { register = 'coil:2', type = 'bool', access = 'rw', safe = false }
";
const METER: &str = "[devices.meter]
segment = 'hall'
driver = 'line'
address = 'meter:1'
[devices.meter.tags.x]
ask = 'A'
";
const ROUTE: &str = "[notify.sms]
webhook = 'https://sms.example/send'
";

fn site_with(text: &str) -> SiteSpec {
    let text = format!("[site]\nname = 'Lab'\n[segments.hall]\n{text}");
    SiteFile::parse(&text, "site.toml").expect(&text).site
}

#[track_caller]
fn assert_needs_level(text: &str, key: &str, level: u32) {
    let site = site_with(text);

    for lower in [0, level - 1] {
        let message = adapt(&mut site.clone(), lower).expect_err(key).to_string();
        let expected = format!("{key} requires feature level {level}");
        assert!(message.contains(&expected), "{expected}: {message}");
    }

    assert!(adapt(&mut site.clone(), level).expect(key).is_empty());
}

#[test]
fn site_without_newer_keys_suits_every_level() {
    let site = site_with(&format!("{PLC}{METER}type = 'f64'\n{ROUTE}"));

    for level in 0..=FeatureLevel::NEWEST.number() {
        let mut adapted = site.clone();
        assert!(adapt(&mut adapted, level).unwrap().is_empty());
        assert_eq!(adapted, site);
    }
}

#[test]
fn keys_of_a_device_need_their_levels() {
    for (line, key, level) in [
        ("alive = 'running'", "alive", 4),
        ("setpoint_alarm = false", "setpoint_alarm", 4),
        (
            "alive = { tag = 'running', also = { tag = 'ready' } }",
            "alive.also.tag",
            5,
        ),
        (
            "requirements = [{ tag = 'running', equals = true, applies_to = ['ready'] }]",
            "requirements",
            6,
        ),
    ] {
        let key = format!("devices.plc.{key}");
        assert_needs_level(&format!("{PLC}{line}"), &key, level);
    }
}

#[test]
fn keys_of_a_line_instrument_need_their_levels() {
    for (key, value, value_type, level) in [
        ("max_age", "'10s'", "f64", 4),
        ("hex", "true", "u16", 5),
        ("invalid", "['OFF']", "f64", 5),
        ("states", "[{ words = ['A'], value = 1 }]", "u16", 6),
        ("bit", "1", "bool", 6),
        ("byte", "true", "u16", 6),
        ("matches", "'OPL'", "bool", 6),
        (
            "instead.ask",
            "'B'\ninstead.when = [{ ask = 'M', expect = 'P' }]",
            "u16",
            6,
        ),
    ] {
        let text = format!("{METER}type = '{value_type}'\n{key} = {value}");
        assert_needs_level(&text, &format!("devices.meter.tags.x.{key}"), level);
    }
}

#[test]
fn keys_of_notifications_need_their_levels() {
    for (key, value, level) in [
        ("repeat", "'1h'", 5),
        ("hours", "'Mon-Fri 08:00-18:00'", 5),
        ("form", "true\ntemplate = '{\"a\": \"b\"}'", 6),
    ] {
        let text = format!("{ROUTE}{key} = {value}");
        assert_needs_level(&text, &format!("notify.sms.{key}"), level);
    }

    assert_needs_level("[watchdog]\nurl = 'https://a.example'", "watchdog", 6);
}

#[test]
fn interlock_delay_needs_level_6() {
    let interlock = "[interlocks.helium]
stage = 'protect'
require = 'hall/plc/ready'
tags = ['hall/plc/on']
delay = '10s'";

    assert_needs_level(&format!("{PLC}{interlock}"), "interlocks.helium.delay", 6);
}

#[test]
fn fields_that_no_diff_shows_need_their_levels() {
    let driver = "[devices.source]
segment = 'hall'
driver = 'python'
code = 'source 1.0.0'
digest = '0123456789abcdef0123456789abcdef'
class = 'Source'
tags.x = { type = 'f64' }
";
    let empty_scope = format!("{driver}link = 'none'\noperates = []");
    assert_needs_level(&empty_scope, "PythonOptions.operates", 6);

    let gpib = format!("{driver}link = 'tcp://adapter:1234?gpib=5'");
    assert_needs_level(&gpib, "PythonOptions.link_options", 4);

    let hex_write = format!("{METER}type = 'u16'\naccess = 'rw'\nwrite = 'A {{value:04X}}'");
    assert_needs_level(&hex_write, "Question.writes_hex", 5);
}
