//! Tests the recent versions of the site configuration.

use super::*;
use crate::diff;
use labkeeper_model::site::{SegmentSpec, TagSpec};

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

/// Returns a site with one device, whose tags have these names and units.
fn site(tags: &[(&str, &str)]) -> SiteSpec {
    let tags = tags
        .iter()
        .map(|(tag, unit)| {
            (
                name(tag),
                TagSpec {
                    unit: (*unit).to_owned(),
                    ..TagSpec::default()
                },
            )
        })
        .collect();
    SiteSpec {
        devices: [(
            name("oven"),
            DeviceSpec {
                tags,
                ..DeviceSpec::default()
            },
        )]
        .into(),
        ..SiteSpec::default()
    }
}

fn apply(machine: &mut Machine, site: &SiteSpec, client: &str) {
    let previous = std::mem::replace(&mut machine.site, Arc::new(site.clone()));
    machine.site_history.next_version();
    machine.site_history.record(
        &machine.context(),
        &previous,
        &diff(&previous, site),
        &RequestOrigin::new("ann", "").with_client(client),
    );
}

fn rebuilt(machine: &Machine, number: u64) -> Option<SiteSpec> {
    site_at(
        (machine.site_version(), &machine.site),
        machine.site_versions(),
        number,
    )
}

/// Returns the versions whose edits a file with these tags would undo.
fn undone(machine: &Machine, tags: &[(&str, &str)]) -> Vec<u64> {
    let lines = diff(&machine.site, &site(tags));
    undone_edits(
        (machine.site_version(), &machine.site),
        machine.site_versions(),
        &lines,
    )
    .iter()
    .map(|(_, version)| version.number)
    .collect()
}

#[test]
fn every_kept_version_is_rebuilt_exactly() {
    let sites = [
        site(&[("a", "K"), ("b", "V")]),
        site(&[("a", "mK"), ("b", "V"), ("c", "A")]),
        SiteSpec {
            name: "Lab".into(),
            segments: [(name("hall"), SegmentSpec::default())].into(),
            ..SiteSpec::default()
        },
        site(&[("c", "A")]),
        site(&[]),
    ];
    let mut machine = Machine::new();
    sites.iter().for_each(|site| apply(&mut machine, site, ""));
    for (number, site) in (1..).zip(&sites) {
        assert_eq!(
            rebuilt(&machine, number).as_ref(),
            Some(site),
            "version {number}"
        );
    }
    assert_eq!((rebuilt(&machine, 0), rebuilt(&machine, 6)), (None, None));
    assert_eq!(
        machine.site_versions()[1].item_count(),
        3,
        "the device, its changed tag and its new tag"
    );
}

#[test]
fn oldest_versions_are_dropped_by_number_and_by_size() {
    let mut machine = Machine::new();
    (1..=60).for_each(|number| apply(&mut machine, &site(&[("a", &number.to_string())]), ""));
    assert_eq!(
        (rebuilt(&machine, 9), rebuilt(&machine, 10)),
        (None, Some(site(&[("a", "10")])))
    );
    let names: Vec<String> = (0..ITEMS_MAX).map(|number| format!("t{number}")).collect();
    let large = site(
        &names
            .iter()
            .map(|name| (name.as_str(), ""))
            .collect::<Vec<_>>(),
    );
    apply(&mut machine, &large, "");
    assert_eq!(
        (rebuilt(&machine, 60), rebuilt(&machine, 61)),
        (None, Some(large))
    );
}

#[test]
fn file_undoes_an_edit_only_if_it_brings_back_an_earlier_state() {
    let mut machine = Machine::new();
    apply(&mut machine, &site(&[("a", "x -> y")]), "");
    apply(&mut machine, &site(&[("a", "mK")]), BROWSER);
    apply(&mut machine, &site(&[("a", "uK"), ("b", "V")]), BROWSER);
    assert_eq!(undone(&machine, &[("a", "x -> y")]), [2, 3]);
    assert_eq!(undone(&machine, &[("a", "mK"), ("b", "V")]), [3]);
    assert_eq!(
        undone(&machine, &[("a", "nK"), ("b", "mV"), ("c", "")]),
        [0; 0],
        "these are new changes"
    );
    apply(&mut machine, &site(&[("a", "nK"), ("b", "V")]), "");
    assert_eq!(
        undone(&machine, &[("a", "mK")]),
        [3],
        "only the removal of b"
    );
}

#[test]
fn file_undoes_the_replacement_of_an_item() {
    let mut machine = Machine::new();
    apply(&mut machine, &site(&[("a", "K")]), "");
    apply(&mut machine, &site(&[]), BROWSER);
    apply(&mut machine, &site(&[("a", "mK")]), BROWSER);
    assert_eq!(undone(&machine, &[("a", "K")]), [2]);
    assert_eq!(
        undone(&machine, &[("a", "uK")]),
        [0; 0],
        "this is a new change"
    );
    apply(&mut machine, &site(&[("a", "uK")]), "");
    assert_eq!(
        undone(&machine, &[("a", "K")]),
        [0; 0],
        "a file has changed the new item"
    );
}

#[test]
fn stored_lines_have_no_secret_and_no_long_value() {
    assert_eq!(
        stored_line("~ notify.ops.webhook: \"https://a/key\" -> none"),
        "~ notify.ops.webhook"
    );
    assert_eq!(
        stored_line(&format!("~ site.name: \"{}\" -> \"Lab\"", "é".repeat(300))),
        "~ site.name"
    );
    assert!(reverses("~ site.name: \"Lab\" -> \"Hall\"", "~ site.name"));
}
