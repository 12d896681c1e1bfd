//! Tests the keys `over_range` and `under_range`.

use labkeeper_config::{SiteFile, to_toml};

fn site_text(keys: &str) -> String {
    format!(
        "[site]
        name = 'Lab'
        [segments.a]
        [devices.gauge]
        segment = 'a'
        driver = 'modbus-tcp'
        address = 'gauge:502'
        [devices.gauge.tags.pressure]
        register = 'input:0'
        type = 'i16'
        alarms = [{{ name = 'high', type = 'hi', limit = 100, priority = 'high' }}]
        {keys}"
    )
}

#[test]
fn bounds_round_trip() {
    let parse = |text: &str| {
        SiteFile::parse(text, "site.toml")
            .expect("the site is valid")
            .site
    };
    let keys = "over_range.codes = [0x7FFF]\nunder_range = { codes = [0x8000], value = 0 }";
    let site = parse(&site_text(keys));

    assert_eq!(
        site.devices["gauge"].tags["pressure"]
            .range_bounds()
            .count(),
        2
    );
    assert_eq!(parse(&to_toml(&site)), site);
}

#[test]
fn bound_that_cannot_work_is_refused() {
    for (keys, expected) in [
        ("over_range.value = 200", "how the instrument reports"),
        ("over_range.status = '2'", "no status field"),
        ("over_range.codes = [0.5]", "cannot hold"),
        ("under_range = { codes = [1], value = 0.5 }", "cannot hold"),
        ("over_range = { codes = [1], value = 99 }", "does not reach"),
        (
            "over_range.codes = [1]\nunder_range.codes = [1]",
            "same report",
        ),
    ] {
        let error = SiteFile::parse(&site_text(keys), "site.toml").expect_err(keys);
        let is_found = error
            .findings
            .iter()
            .any(|finding| finding.message.contains(expected));
        assert!(is_found, "{keys}: {:?}", error.findings);
    }
}
