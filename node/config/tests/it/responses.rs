//! Tests the keys that describe how a line or MQTT device responds.

use labkeeper_config::{ConfigError, CsvKind, SiteFile, export, to_toml};
use labkeeper_model::site::SiteSpec;

fn parse(driver: &str, keys: &str) -> Result<SiteFile, ConfigError> {
    let text = format!(
        "[site]
        name = 'Lab'
        [segments.a]
        [devices.d]
        segment = 'a'
        driver = '{driver}'
        address = 'd:1883'
        tags.x = {{ {keys} }}"
    );
    SiteFile::parse(&text, "site.toml")
}

fn valid(driver: &str, keys: &str) -> SiteSpec {
    parse(driver, keys).expect(keys).site
}

#[test]
fn keys_are_written_and_exported() {
    let plain_line = "ask = 'A', type = 'f64', field = 2";
    let plain_setpoint = "write = 'S {value}', type = 'f64', access = 'w', reply = 'OK'";
    let plain_topic = "topic = 't', json = '/v', type = 'f64'";
    for (driver, plain, key) in [
        ("line", plain_line, "invalid = ['OFF']"),
        ("line", plain_line, "invalid = [-999, 'OFF']"),
        ("line", plain_line, "over_range.words = ['ATM']"),
        ("line", plain_line, "separator = ' '"),
        ("line", plain_line, "response_decimals = 0"),
        ("line", plain_line, "hex = false"),
        ("line", "ask = 'A', type = 'u16'", "byte = true"),
        ("line", "ask = 'A', type = 'bool'", "matches = 'OPL'"),
        (
            "line",
            plain_line,
            "states = [{ words = ['A', 'B'], value = 0.5 }]",
        ),
        (
            "line",
            plain_line,
            "instead = { ask = 'B', when = [{ ask = 'M', expect = 'P' }] }",
        ),
        (
            "line",
            plain_setpoint,
            "require = { ask = 'M?', expect = 'V' }",
        ),
        ("line", plain_setpoint, "then = 'GO'"),
        ("mqtt", plain_topic, "require = { json = '/id', is = '7' }"),
        (
            "mqtt",
            plain_topic,
            "require = [{ json = '/a', is = '7' }, { json = '/b', is = '8' }]",
        ),
    ] {
        let site = valid(driver, &format!("{plain}, {key}"));
        let without_key = valid(driver, plain);

        let written = SiteFile::parse(&to_toml(&site), "site.toml").expect(key);
        assert_eq!(written.site, site, "{key}");
        assert_ne!(
            export(&site, CsvKind::Tags),
            export(&without_key, CsvKind::Tags),
            "{key}"
        );
    }
}

#[test]
fn key_that_cannot_work_is_refused() {
    for (driver, keys, expected) in [
        (
            "line",
            "ask = 'A', type = 'u16', states = [{ words = ['A'], value = 0.5 }]",
            "cannot hold 0.5",
        ),
        (
            "line",
            "ask = 'A', type = 'u16', states = [{ words = ['A', 'a'], value = 0 }]",
            "listed twice",
        ),
        (
            "line",
            "ask = 'A', type = 'u16', states = [{ words = [], value = 0 }]",
            "without words",
        ),
        (
            "line",
            "ask = 'A', type = 'bool', states = [{ words = ['A'], value = 0 }]",
            "only to a number",
        ),
        ("line", "ask = 'A', type = 'u16', bit = 3", "type bool"),
        (
            "line",
            "ask = 'A', type = 'f64', byte = true",
            "only to an integer",
        ),
        (
            "line",
            "ask = 'A', type = 'u16', matches = 'A'",
            "only to a bool",
        ),
        (
            "line",
            "ask = 'A', type = 'u16', instead = { ask = 'B', when = [] }",
            "1 to 4 queries",
        ),
        (
            "line",
            "ask = 'A', type = 'f64', invalid = []",
            "must have 1 to",
        ),
        (
            "line",
            "ask = 'A', type = 'f64', invalid = ['-999']",
            "is a number",
        ),
        (
            "line",
            "ask = 'A', type = 'f64', invalid = [' OFF']",
            "without spaces",
        ),
        (
            "line",
            "ask = 'A', type = 'u16', invalid = ['OFF'], labels = { 0 = 'off' }",
            "also a label",
        ),
        (
            "line",
            "ask = 'A', type = 'f64', over_range.words = ['X'], under_range.words = ['x']",
            "same report",
        ),
        (
            "modbus-tcp",
            "register = 'input:0', type = 'u16', invalid = ['OFF']",
            "receive words",
        ),
        (
            "line",
            "ask = 'A', type = 'f64', hex = true",
            "only an integer",
        ),
        (
            "line",
            "ask = 'A', type = 'i16', response_decimals = 1",
            "f32 and f64",
        ),
        (
            "line",
            "ask = 'A', type = 'f64', separator = ' '",
            "without field",
        ),
        (
            "line",
            "ask = 'A', type = 'f64', field = 1, separator = ''",
            "is empty",
        ),
        (
            "line",
            "ask = 'A', write = 'S {value}', then = 'GO', type = 'f64', access = 'rw'",
            "own reading",
        ),
        (
            "mqtt",
            "topic = 't', type = 'f64', require = { json = '/id', is = '7' }",
            "needs a pointer",
        ),
        (
            "mqtt",
            "topic = 't', json = '/v', type = 'f64', require = { json = 'id', is = '7' }",
            "not a JSON pointer",
        ),
    ] {
        let error = parse(driver, keys).expect_err(keys);
        let is_found = error
            .findings
            .iter()
            .any(|finding| finding.message.contains(expected));
        assert!(is_found, "{keys}: {:?}", error.findings);
    }
}

#[test]
fn unknown_placeholder_gets_a_warning() {
    for (driver, keys, placeholder) in [
        ("line", "ask = '{unit:03}00', type = 'f64'", "{unit:03}"),
        (
            "line",
            "ask = 'A', write = 'S {values}', type = 'f64', access = 'rw'",
            "{values}",
        ),
        ("mqtt", "topic = 'ch{unit}', type = 'f64'", "{unit}"),
    ] {
        let warnings = parse(driver, keys).expect(keys).warnings;
        let is_found = warnings
            .iter()
            .any(|warning| warning.message.starts_with(placeholder));
        assert!(is_found, "{keys}: {warnings:?}");
    }
}
