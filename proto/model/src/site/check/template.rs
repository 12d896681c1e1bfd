//! Validates a route's template, and the keys that say how it is filled and sent.

use super::Findings;
use crate::msg;
use crate::site::{IncidentState, Priority, RouteSpec, Template};
use std::collections::BTreeMap;

pub(super) fn check(findings: &mut Findings, route: &RouteSpec) {
    if let Some(template) = &route.template {
        findings.check_text_len("template", "", template);
    }
    if let Err(reason) = Template::of_route(route) {
        findings.error(&["template"], reason, msg!(example_template));
    }

    for (key, is_set) in [
        ("priorities", !route.priorities.is_empty()),
        ("states", !route.states.is_empty()),
        ("form", route.form),
    ] {
        if is_set && route.template.is_none() {
            findings.error(&[key], msg!(needs_template), msg!(remove_or_add_template));
        }
    }

    // A priority without a text would reach the service as a word that it refuses.
    let priorities = Priority::ALL.map(|(_, keyword)| keyword);
    check_texts(
        findings,
        "priorities",
        &route.priorities,
        &priorities,
        &priorities,
    );

    let known = IncidentState::ALL.map(IncidentState::as_str);
    let required = [IncidentState::Active, IncidentState::Cleared].map(IncidentState::as_str);
    check_texts(findings, "states", &route.states, &known, &required);

    if !route.states.is_empty() && !route.resolved {
        findings.error(&["states"], msg!(states_need_resolved), msg!(add_resolved));
    }
    if !route.states.is_empty() && route.together {
        findings.error(&["states"], msg!(states_in_batch), msg!(remove_together));
    }
}

/// Validates a table that gives the texts of a placeholder.
fn check_texts(
    findings: &mut Findings,
    key: &str,
    texts: &BTreeMap<String, String>,
    known: &[&str],
    required: &[&str],
) {
    if texts.is_empty() {
        return;
    }

    if texts.keys().any(|name| !known.contains(&name.as_str())) {
        let remedy = msg!(use_these_keys, known.join(", "));
        findings.error(&[key], msg!(has_unknown_key), remedy);
    } else if let Some(name) = required.iter().find(|name| !texts.contains_key(**name)) {
        let remedy = msg!(give_text_for_each, required.join(", "));
        findings.error(&[key], msg!(has_no_text_for, *name), remedy);
    }

    for name in known {
        if let Some(text) = texts.get(*name) {
            findings.check_text_len(key, "", text);
        }
    }
}
