//! Validates the `[publish]` tables that serve tags over EPICS.

use super::{Findings, sink};
use crate::Selector;
use crate::site::{BrokerLogin, EpicsPublish, PublishSpec, SiteSpec};
use std::collections::BTreeMap;

/// The longest record name that caproto accepts, in characters.
const NAME_LEN_MAX: usize = 59;
/// The maximum number of client rules and of beacon addresses. The rules are scanned for each search, and a lab has a few dozen networks.
const ADDRESSES_MAX: usize = 1_000;

pub(super) fn check(findings: &mut Findings, site: &SiteSpec) {
    let mut prefixes = BTreeMap::new();
    for (name, publish) in &site.publish {
        let Some(epics) = &publish.epics else { continue };
        findings.within(&["publish", name.as_str()], |findings| {
            check_table(findings, publish, epics);
            check_names(findings, site, publish);
            if let Some(other) = prefixes.insert(&publish.prefix, name) {
                findings.error(&["prefix"], format!("{other} has the same prefix"), "give each its own prefix, or merge the two");
            }
        });
    }
}

fn check_table(findings: &mut Findings, publish: &PublishSpec, epics: &EpicsPublish) {
    if !epics.ca && !epics.pva {
        findings.error(&["epics"], "names no protocol".into(), "write it like [\"ca\", \"pva\"]");
    }
    if !publish.mqtt.is_empty() || publish.login != BrokerLogin::default() {
        findings.error(&["epics"], "the table also has the keys of an MQTT broker".into(), "use one table for each");
    }
    findings.check_text_len("prefix", "", &publish.prefix);
    if !publish.prefix.bytes().all(|byte| byte.is_ascii_graphic() && !b".$\"'".contains(&byte)) {
        findings.error(&["prefix"], format!("{:?} has a character that PV names cannot have", publish.prefix), "write it like \"LK:\"");
    }
    if epics.clients.is_empty() {
        findings.error(&["clients"], "is empty, so no client would be answered".into(), "add clients = [{ from = \"10.2.0.0/24\" }]");
    }
    for (key, count) in [("clients", epics.clients.len()), ("beacons", epics.beacons.len())] {
        if count > ADDRESSES_MAX {
            findings.error(&[key], format!("{count} entries are more than {ADDRESSES_MAX}"), "name whole networks");
        }
    }
    findings.check_unique("clients", &epics.clients.iter().map(|client| client.from).collect::<Vec<_>>());
    sink::check_globs(findings, &publish.tags);
}

/// Warns of the names that some clients cannot use. One warning stands for all names with the same problem.
fn check_names(findings: &mut Findings, site: &SiteSpec, publish: &PublishSpec) {
    let globs: Vec<Selector> = publish.tags.iter().filter_map(|glob| Selector::parse(glob).ok()).collect();
    let published = site.tags().filter(|(path, ..)| publish.tags.is_empty() || globs.iter().any(|glob| glob.matches(path)));
    let (mut dotted, mut long, mut is_empty) = (vec![], vec![], true);
    for (path, _, tag) in published {
        is_empty = false;
        let suffix = if tag.access.is_writable() { ":RESULT" } else { "" };
        let name = || format!("{}{}{suffix}", publish.prefix, path.as_str().replace('/', ":"));
        dotted.extend(path.as_str().contains('.').then(name));
        long.extend((publish.prefix.len() + path.as_str().len() + suffix.len() > NAME_LEN_MAX).then(name));
    }
    let too_long = format!("has more than {NAME_LEN_MAX} characters, which caproto refuses");
    for (names, problem) in [(dotted, "has a dot, after which EPICS tools expect a field"), (long, too_long.as_str())] {
        if let Some(first) = names.first() {
            let message = format!("{first} {problem} (names with this problem: {})", names.len());
            findings.warning(&["tags"], message, "rename the tag, its device or its segment, or leave it out of tags");
        }
    }
    if is_empty {
        findings.warning(&["tags"], "matches no tag".into(), "write it like [\"cryo/**\"], or leave the key out for all tags");
    }
}
