//! Validates `operates`, which says what a program may operate.

use super::Findings;
use crate::access::GRANTS_MAX;
use crate::msg;
use crate::site::{PythonLink, PythonOptions, SiteSpec};

pub(super) fn check_programs(findings: &mut Findings, site: &SiteSpec) {
    for (name, device) in &site.devices {
        if let Some(python) = &device.python
            && let Some(entries) = &python.operates
        {
            findings.within(&["devices", name.as_str(), "operates"], |findings| {
                check_entries(findings, site, python.link, entries);
            });
        }
    }
}

fn check_entries(findings: &mut Findings, site: &SiteSpec, link: PythonLink, entries: &[String]) {
    if link != PythonLink::None {
        return findings.error(&[], msg!(only_programs_operate), msg!(remove_it));
    }
    if entries.len() > GRANTS_MAX {
        let problem = msg!(operates_too_much, entries.len(), GRANTS_MAX);
        return findings.error(&[], problem, msg!(operate_a_group));
    }

    for entry in entries {
        let is_known = PythonOptions::grant_to_operate(entry)
            .is_some_and(|grant| grant.scope().is_none_or(|scope| scope.is_configured(site)));
        if !is_known {
            let problem = msg!(operates_unknown, format!("{entry:?}"));
            findings.error(&[], problem, msg!(example_operates));
        }
    }
}
