//! Tests the warnings about inputs that a new owner gets too late for their interlock.

use labkeeper_config::{SiteFile, safety_warnings};

const MQTT: &str = "driver = 'mqtt'\naddress = 'broker:1883'";
const PYTHON: &str = "driver = 'python'
    code = 'probe 1'
    digest = '0123456789abcdef0123456789abcdef'
    class = 'Probe'
    link = 'tcp://probe:7777'
    open_timeout = '1s'";
const WET: &str = "tags.wet = { topic = 'wet', type = 'bool' }";

/// Returns the warnings about an interlock in the segment `a` with the default `max_age` of 5 s.
/// `device` has the keys of the device `leak`, and may continue with other tables.
fn warnings(segment: &str, device: &str, require: &str) -> Vec<String> {
    warnings_with("", segment, device, require)
}

/// Like [`warnings`], with further `keys` of the interlock.
fn warnings_with(keys: &str, segment: &str, device: &str, require: &str) -> Vec<String> {
    let text = format!(
        "[site]
        name = 'Lab'
        [segments.a]
        [segments.b]
        [devices.oven]
        segment = 'a'
        driver = 'modbus-tcp'
        address = 'oven:502'
        tags.power = {{ register = 'holding:0', type = 'u16', access = 'rw', safe = 0 }}
        [interlocks.dry]
        stage = 'protect'
        {keys}
        require = '{require}'
        tags = ['a/oven/power']
        [devices.leak]
        segment = '{segment}'
        {device}"
    );

    let file = SiteFile::parse(&text, "site.toml").expect("the site is valid");
    let messages = safety_warnings(&file.site).into_iter();
    messages
        .map(|warning| warning.message.to_string())
        .filter(|message| message.starts_with("can trip at a takeover"))
        .collect()
}

#[test]
fn mqtt_input_needs_a_request_a_time_or_a_short_max_age() {
    let timed = "tags.wet = { topic = 'wet', type = 'bool', json = '/wet', time = '/time' }";

    for (segment, keys, tag, warns) in [
        ("a", "", WET, true),
        ("a", "online = { topic = 'status', is = 'up' }", WET, true),
        ("a", "request = { topic = 'get' }", WET, false),
        ("a", "", timed, false),
        ("a", "max_age = '5s'", WET, false),
        ("a", "max_age = '6s'", WET, true),
        ("a", "max_age = '2s'\npartial = true", WET, true),
        ("b", "max_age = '2s'", WET, false),
        ("b", "max_age = '3s'", WET, true),
    ] {
        let device = format!("{MQTT}\n{keys}\n{tag}");

        let found = warnings(segment, &device, &format!("not {segment}/leak/wet"));
        assert_eq!(found.len(), usize::from(warns), "{device}: {found:?}");
    }
}

#[test]
fn each_input_is_named_once_even_behind_a_computed_tag() {
    let device = format!(
        "{MQTT}
        {WET}
        tags.damp = {{ topic = 'damp', type = 'bool' }}
        [devices.calc]
        segment = 'a'
        driver = 'computed'
        tags.any = {{ expr = 'a/leak/wet or a/leak/damp', type = 'bool' }}"
    );

    let found = warnings("a", &device, "not a/calc/any and not a/leak/wet");
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].contains("a/leak/wet is missing"), "{found:?}");
    assert!(found[1].contains("a/leak/damp is missing"), "{found:?}");
}

#[test]
fn input_waits_for_the_alive_tag_of_its_device() {
    let device = format!(
        "{MQTT}
        alive = {{ tag = 'ok' }}
        tags.ok = {{ topic = 'ok', type = 'bool' }}
        tags.wet = {{ topic = 'wet', type = 'bool', max_age = '2s' }}"
    );

    let found = warnings("a", &device, "not a/leak/wet");
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].contains("the alive tag a/leak/ok"), "{found:?}");
}

#[test]
fn pushed_python_input_arrives_after_the_start_of_its_driver() {
    for (keys, warns) in [
        ("", false),
        (", pushed = true", true),
        (", pushed = true, max_age = '3s'", false),
        (", pushed = true, max_age = '4s'", true),
    ] {
        let device = format!("{PYTHON}\ntags.wet = {{ type = 'bool'{keys} }}");

        let found = warnings("a", &device, "not a/leak/wet");
        assert_eq!(found.len(), usize::from(warns), "{keys}: {found:?}");
    }
}

#[test]
fn delay_covers_a_gap_that_has_a_bound() {
    for (segment, max_age, delay, warns) in [
        ("a", "max_age = '20s'", "15s", false),
        ("a", "max_age = '20s'", "14s", true),
        ("b", "max_age = '20s'", "18s", false),
        ("b", "max_age = '20s'", "17s", true),
        ("a", "", "1m", true),
    ] {
        let device = format!("{MQTT}\n{max_age}\n{WET}");
        let keys = format!("delay = '{delay}'");

        let found = warnings_with(&keys, segment, &device, &format!("not {segment}/leak/wet"));
        assert_eq!(found.len(), usize::from(warns), "{delay}: {found:?}");
    }
}
