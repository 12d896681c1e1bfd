//! Validates the `[publish]` tables that serve tags over EPICS.

use super::{Findings, sink};
use crate::site::{BrokerLogin, EpicsPublish, PublishSpec, SiteSpec};
use crate::{Selector, msg};
use std::collections::BTreeMap;

/// The longest record name that caproto accepts, in characters.
const NAME_LEN_MAX: usize = 59;
/// The maximum number of client rules and of beacon addresses. The rules are scanned for each
/// search, and a lab has a few dozen networks.
const ADDRESSES_MAX: usize = 1_000;

pub(super) fn check(findings: &mut Findings, site: &SiteSpec) {
    let mut prefixes = BTreeMap::new();
    for (name, publish) in &site.publish {
        let Some(epics) = &publish.epics else {
            continue;
        };
        findings.within(&["publish", name.as_str()], |findings| {
            check_table(findings, publish, epics);
            check_names(findings, site, publish);
            if let Some(other) = prefixes.insert(&publish.prefix, name) {
                findings.error(
                    &["prefix"],
                    msg!(duplicate_prefix, other),
                    msg!(give_each_its_own_prefix),
                );
            }
        });
    }
}

fn check_table(findings: &mut Findings, publish: &PublishSpec, epics: &EpicsPublish) {
    if !epics.ca && !epics.pva {
        findings.error(
            &["epics"],
            msg!(names_no_protocol),
            msg!(example_epics_protocols),
        );
    }
    if !publish.mqtt.is_empty() || publish.login != BrokerLogin::default() {
        findings.error(
            &["epics"],
            msg!(epics_with_mqtt_keys),
            msg!(use_one_table_for_each),
        );
    }

    findings.check_text_len("prefix", "", &publish.prefix);
    if !publish
        .prefix
        .bytes()
        .all(|byte| byte.is_ascii_graphic() && !b".$\"'".contains(&byte))
    {
        findings.error(
            &["prefix"],
            msg!(invalid_pv_prefix, format!("{:?}", publish.prefix)),
            msg!(example_pv_prefix),
        );
    }

    if epics.clients.is_empty() {
        findings.error(
            &["clients"],
            msg!(no_epics_clients),
            msg!(example_epics_clients),
        );
    }
    for (key, count) in [
        ("clients", epics.clients.len()),
        ("beacons", epics.beacons.len()),
    ] {
        if count > ADDRESSES_MAX {
            findings.error(
                &[key],
                msg!(too_many_entries, count, ADDRESSES_MAX),
                msg!(name_whole_networks),
            );
        }
    }

    findings.check_unique(
        "clients",
        &epics
            .clients
            .iter()
            .map(|client| client.from)
            .collect::<Vec<_>>(),
    );
    sink::check_globs(findings, &publish.tags);
}

/// Warns of the names that some clients cannot use. One warning stands for all names with the same
/// problem.
fn check_names(findings: &mut Findings, site: &SiteSpec, publish: &PublishSpec) {
    let globs: Vec<Selector> = publish
        .tags
        .iter()
        .filter_map(|glob| Selector::parse(glob).ok())
        .collect();
    let published = site.tags().filter(|(path, ..)| {
        publish.tags.is_empty() || globs.iter().any(|glob| glob.matches(path))
    });

    let mut dotted = vec![];
    let mut long = vec![];
    let mut is_empty = true;
    for (path, _, tag) in published {
        is_empty = false;
        let suffix = if tag.access.is_writable() {
            ":RESULT"
        } else {
            ""
        };

        let name = || {
            format!(
                "{}{}{suffix}",
                publish.prefix,
                path.as_str().replace('/', ":")
            )
        };
        dotted.extend(path.as_str().contains('.').then(name));
        long.extend(
            (publish.prefix.len() + path.as_str().len() + suffix.len() > NAME_LEN_MAX).then(name),
        );
    }

    let too_long = msg!(pv_name_too_long, NAME_LEN_MAX);
    for (names, problem) in [(dotted, msg!(pv_name_has_dot)), (long, too_long)] {
        if let Some(first) = names.first() {
            let message = msg!(pv_name_problem, first, problem, names.len());
            findings.warning(&["tags"], message, msg!(rename_or_leave_out_tag));
        }
    }

    if is_empty {
        findings.warning(
            &["tags"],
            msg!(matches_no_tag),
            msg!(example_published_tags),
        );
    }
}
