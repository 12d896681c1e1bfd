//! Tests the keys `alive` and `max_age`: their round trip, and the uses that would protect nothing.

use labkeeper_config::{SiteFile, to_toml};
use labkeeper_model::site::SiteSpec;

const PLC: &str = r#"
[site]
name = "Lab"
[segments.hall]
[devices.plc]
segment = "hall"
driver = "modbus-tcp"
address = "plc:502"
tags.running = { register = "coil:0", type = "bool" }
tags.word = { register = "holding:0", type = "u16", access = "rw", labels = { 8 = "run" }, max_age = "5s" }
"#;

fn parse(text: &str) -> Result<SiteSpec, String> {
    SiteFile::parse(text, "site.toml")
        .map(|file| file.site)
        .map_err(|error| error.to_string())
}

#[test]
fn every_form_round_trips() {
    for alive in [
        "'running'",
        "{ tag = 'running', equals = false }",
        "{ tag = 'word', equals = 'run' }",
        "{ tag = 'word', changes_within = '3s' }",
    ] {
        let site = parse(&format!("{PLC}alive = {alive}")).unwrap();
        assert!(
            site.devices["plc"].alive.is_some()
                && site.devices["plc"].tags["word"].max_age.is_some()
        );
        assert_eq!(parse(&to_toml(&site)), Ok(site));
    }
}

#[test]
fn unusable_keys_are_refused() {
    for (keys, expected) in [
        ("alive = 'other'", "no polled or pushed tag other"),
        ("alive = 'word'", "word is not a bool"),
        ("alive = { tag = 'word', equals = 'go' }", "one of run"),
        (
            "alive = { tag = 'word', equals = 8, changes_within = '3s' }",
            "has both",
        ),
        (
            "alive = { tag = 'word', changes_within = '600ms' }",
            "shorter than two polls",
        ),
        (
            "alive = { tag = 'word', changes_within = '3s' }\nheartbeat = { tag = 'word', every = '1s' }",
            "is the heartbeat",
        ),
        (
            "tags.out = { register = 'coil:1', type = 'bool', access = 'w', max_age = '1s' }",
            "write-only",
        ),
    ] {
        let error = parse(&format!("{PLC}{keys}")).unwrap_err();
        assert!(error.contains(expected), "{keys}: {error}");
    }
}

#[test]
fn counter_that_is_too_slow_for_an_interlock_gets_a_warning() {
    for (seconds, segment, require, warns) in [
        (5, "hall", "hall/plc/running", false),
        (6, "hall", "hall/plc/running", true),
        (6, "hall", "hall/calc/copy", true),
        (6, "hall", "hall/plc/word > 0", false),
        (2, "yard", "hall/plc/running", false),
        (3, "yard", "hall/plc/running", true),
    ] {
        let text = format!(
            "{PLC}alive = {{ tag = 'word', changes_within = '{seconds}s' }}
            [segments.yard]
            [devices.calc]
            segment = 'hall'
            driver = 'computed'
            tags.copy = {{ expr = 'hall/plc/running', type = 'bool' }}
            [devices.pump]
            segment = '{segment}'
            driver = 'modbus-tcp'
            address = 'pump:502'
            tags.on = {{ register = 'coil:0', type = 'bool', access = 'rw', safe = false }}
            [interlocks.dry]
            stage = 'interlock'
            require = '{require}'
            tags = ['{segment}/pump/on']"
        );
        let warnings = format!(
            "{:?}",
            SiteFile::parse(&text, "site.toml").unwrap().warnings
        );
        assert_eq!(
            warnings.contains("sees the alive counter change"),
            warns,
            "{seconds} s, {segment}, {require}: {warnings}"
        );
    }
}
