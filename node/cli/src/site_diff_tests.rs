//! Pins the lines of the site diff, which enter the audit log's hash chain. Lines may be added for
//! a new key, but must never change. The test is here because this crate has both the file reader
//! and the state machine.

use labkeeper_config::SiteFile;
use labkeeper_model::site::{AlarmSpec, SiteSpec, TagSpec};

const SITES: [&str; 3] = [
    include_str!("../../../tests/released/0.3.0/promises/site.toml"),
    include_str!("../../../tests/released/0.4.0/promises/site.toml"),
    include_str!("../../../tests/released/0.5.0/promises/site.toml"),
];

/// Returns a site with the same names, in which every key has its default.
fn with_defaults(site: &SiteSpec) -> SiteSpec {
    fn reset<K: Clone + Ord, V: Default>(
        map: &std::collections::BTreeMap<K, V>,
    ) -> std::collections::BTreeMap<K, V> {
        map.keys()
            .map(|name| (name.clone(), V::default()))
            .collect()
    }
    let mut devices = reset(&site.devices);
    for (path, _, tag) in site.tags() {
        let alarms = tag
            .alarms
            .iter()
            .map(|alarm| AlarmSpec {
                name: alarm.name.clone(),
                ..AlarmSpec::default()
            })
            .collect();
        let tags = &mut devices.get_mut(path.device()).expect("the device").tags;
        tags.insert(
            labkeeper_model::Name::new(path.tag()).expect("a name"),
            TagSpec {
                alarms,
                ..TagSpec::default()
            },
        );
    }
    SiteSpec {
        segments: reset(&site.segments),
        devices,
        groups: reset(&site.groups),
        conditions: reset(&site.conditions),
        interlocks: reset(&site.interlocks),
        classes: reset(&site.classes),
        routes: reset(&site.routes),
        mail: site.mail.as_ref().map(|_| Box::default()),
        sinks: reset(&site.sinks),
        publish: reset(&site.publish),
        ..SiteSpec::default()
    }
}

#[test]
fn diff_lines_keep_their_wording_and_order() {
    let sites = SITES.map(|text| {
        SiteFile::parse(text, "site.toml")
            .expect("a valid file")
            .site
    });
    let lines: Vec<String> = sites
        .iter()
        .flat_map(|site| labkeeper_machine::diff(&with_defaults(site), site))
        .collect();
    let pinned: Vec<&str> = include_str!("../tests/site_diff/lines.txt")
        .lines()
        .collect();
    for (line, pinned) in lines.iter().zip(&pinned) {
        assert_eq!(line, pinned, "replicas of two versions would diverge");
    }
    assert_eq!(lines.len(), pinned.len());
}
