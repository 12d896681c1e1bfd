//! Tests that a pull changes the right keys of a site file, and nothing else in its text.

use super::*;
use crate::site::edit::{KeyEdit, edit_site};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const FILE: &str = r#"# The lab of Ann.
[site]
name = "Lab"   # as on the door

[segments.hall]

[profiles.gauge]
driver = "modbus-tcp"
poll = "2s"
tags.p = { register = "input:0", type = "f32", title = "Pressure", alarms = [{ name = "leak", type = "hi", limit = 1, priority = "low" }] }
tags.q = { register = "input:2", type = "u16" }

# Behind the rack.
[devices.gauge]
segment = "hall"
profile = "gauge"
address = "gauge:502"

[devices.oven]
segment = "hall"
driver = "modbus-tcp"
address = "oven:502"
base = 1   # the first module

# The inner sensor.
[devices.oven.tags.t]
register = "input:0x01"
type = "f32"
alarms = [
  # Agreed with the safety officer.
  { name = "hot", type = "hi", limit = 90, priority = "low" },  # not higher
]

[devices.oven.tags.u]
register = "input:3"
type = "f32"

[[devices.oven.tags.u.alarms]]
name = "cold"
type = "lo"
limit = 5  # frost
priority = "low"
"#;

const EDITS: [(&str, &str); 14] = [
    ("devices.oven.tags.t.alarms.hot.limit", "80"),
    ("devices.oven.tags.t.alarms.hot.deadband", "2"),
    (
        "devices.oven.tags.t.alarms.cold",
        r#"{"name":"cold","type":"lo","limit":1,"priority":"low"}"#,
    ),
    ("devices.oven.tags.u.alarms.cold.limit", "7"),
    ("devices.oven.tags.u.title", r##""A \"#\" title""##),
    (
        "devices.oven.tags.v",
        r#"{"register":"holding:9","type":"u16"}"#,
    ),
    ("devices.gauge.tags.p.alarms.leak.limit", "2"),
    ("devices.gauge.tags.p.title", ""),
    ("devices.gauge.tags.q", ""),
    ("devices.gauge.poll", ""),
    (
        "devices.sums",
        r#"{"segment":"hall","driver":"computed","tags":{"x":{"expr":"2 * hall/oven/t"}}}"#,
    ),
    ("notify.ops", r#"{"webhook":"https://pager.example/a"}"#),
    ("segments.cellar", "{}"),
    ("site.name", r#""Hall""#),
];

fn site(text: &str) -> SiteSpec {
    SiteFile::parse(text, "site.toml").expect("a site").site
}

fn active(edits: &[(&str, &str)]) -> SiteSpec {
    let edit = |(key, json): &(&str, &str)| KeyEdit {
        path: key.split('.').map(str::to_owned).collect(),
        json: (*json).to_owned(),
    };
    edit_site(
        &site(FILE),
        &edits.iter().map(edit).collect::<Vec<_>>(),
        |_| vec![],
    )
    .expect("valid edits")
    .site
}

fn pulled(text: &str, edits: &[(&str, &str)]) -> String {
    pull((text, "site.toml"), &site(FILE), &active(edits))
        .expect("a pull")
        .text
}

#[test]
fn only_the_changed_values_differ() {
    assert_eq!(pulled(FILE, &[]), FILE);
    let expected = FILE.replace(
        "limit = 90, priority = \"low\" }",
        "limit = 80.0, priority = \"low\", deadband = 2.0 }",
    );
    assert_eq!(
        pulled(FILE, &[EDITS[0], EDITS[1], EDITS[3]]),
        expected.replace("limit = 5 ", "limit = 7.0 ")
    );
    assert_eq!(
        pulled(&FILE.replace('\n', "\r\n"), &EDITS[..2]),
        expected.replace('\n', "\r\n")
    );
}

#[test]
fn file_keeps_its_own_changes() {
    let own = FILE
        .replace("limit = 90", "limit = 85")
        .replace("oven:502", "oven:503");
    assert_eq!(
        pulled(&own, &[EDITS[0], EDITS[3]]),
        own.replace("limit = 5 ", "limit = 7.0 ")
    );
}

#[test]
fn new_tag_counts_from_the_base_of_its_device() {
    assert!(pulled(FILE, &[EDITS[5]]).contains("register = \"holding:8\""));
}

#[test]
fn device_keeps_its_profile_when_a_tag_changes() {
    for edit in &EDITS[6..9] {
        let text = pulled(FILE, &[*edit]);
        assert!(
            text.contains("profile = \"gauge\"") && text.contains("limit = 1, "),
            "{text}"
        );
    }
}

#[test]
fn changes_that_do_not_fit_together_are_refused() {
    let own = FILE.replace("tags.t]", "tags.inner]");
    let error = pull((&own, "site.toml"), &site(FILE), &active(&[EDITS[10]]))
        .map(|result| result.text)
        .expect_err("an unknown tag");
    assert!(
        error
            .to_string()
            .contains("site.toml with the site's changes: devices.sums.tags.x.expr"),
        "{error}"
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_edits_arrive_and_every_comment_stays(edits in proptest::sample::subsequence(EDITS.to_vec(), 1..=EDITS.len())) {
        let text = pulled(FILE, &edits);
        prop_assert_eq!(site(&text), active(&edits));
        for comment in FILE.lines().filter_map(|line| line.find("# ").map(|at| &line[at..])) {
            prop_assert_eq!(text.matches(comment).count(), 1, "{} in {}", comment, text);
        }
    }
}
