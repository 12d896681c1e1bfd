//! Tests the key `requirements`: its round trip, its errors, and its use in a profile.

use labkeeper_config::{ConfigError, SiteFile, to_toml};
use labkeeper_model::site::SiteSpec;

fn parse(requirement: &str, device_keys: &str) -> Result<SiteSpec, ConfigError> {
    let text = format!(
        "[site]
name = 'Lab'
[segments.hall]
[devices.bath]
segment = 'hall'
address = 'bath:502'
profile = 'bath'
{device_keys}
[profiles.bath]
driver = 'modbus-tcp'
requirements = [{{ {requirement} }}]
tags.unit = {{ register = 'holding:0', type = 'u16', labels = {{ 0 = 'degC', 1 = 'degF' }} }}
tags.inner = {{ register = 'holding:1', type = 'u16' }}
tags.outer = {{ register = 'holding:2', type = 'u16' }}"
    );
    SiteFile::parse(&text, "site.toml").map(|file| file.site)
}

const UNIT: &str = "tag = 'unit', equals = 'degC', applies_to = ['inner', 'outer']";

#[test]
fn requirement_is_written_as_it_was_read() {
    let effect = "tag = 'outer', equals = [0, 5], tolerance = 1.5, applies_to = ['inner'], \
        confirms = 0, remedy = 'close it'";

    for requirement in [UNIT, effect] {
        let site = parse(requirement, "").unwrap();
        assert_eq!(site.devices["bath"].requirements.len(), 1);

        let written = SiteFile::parse(&to_toml(&site), "site.toml").unwrap();
        assert_eq!(written.site, site);
    }
}

#[test]
fn requirement_that_cannot_work_is_refused() {
    for (from, to, expected) in [
        (
            "tag = 'unit'",
            "tag = 'other'",
            "no polled or pushed tag other",
        ),
        ("'degC'", "'K'", "one of degC"),
        ("'outer'", "'other'", "no tag other"),
        ("'outer'", "'unit'", "unit is required by other tags"),
        ("applies_to", "confirms = 'off', applies_to", "inner: "),
    ] {
        let error = parse(&UNIT.replace(from, to), "").unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn omitted_tag_leaves_the_requirements_of_its_profile() {
    let requirements = |without| {
        let site = parse(UNIT, without).unwrap();
        site.devices["bath"].requirements.clone()
    };

    assert_eq!(requirements("without = ['unit']"), []);
    let remaining = requirements("without = ['outer']").remove(0).applies_to;
    assert_eq!(remaining.len(), 1);
    assert_eq!(remaining[0].as_str(), "inner");
}
