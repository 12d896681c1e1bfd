//! `labkeeper site lint`: reports the problems that an alarm review would find in a site file. The
//! findings are advice, so they never fail the command.

use crate::error::CliError;
use crate::output::{JsonLayout, Output, note};
use labkeeper_config::{Lint, LintFinding};
use labkeeper_model::site::Priority;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;

/// The result of `site lint` as JSON. Its keys are stable.
#[derive(Debug, Serialize)]
struct LintJson<'a> {
    file: String,
    /// The number of alarms of each priority.
    priorities: BTreeMap<&'static str, usize>,
    findings: Vec<FindingJson<'a>>,
}

#[derive(Debug, Serialize)]
struct FindingJson<'a> {
    rule: &'static str,
    /// `segment/device/tag/alarm`. Null if the finding applies to all alarms.
    alarm: Option<&'a str>,
    what: &'a str,
    remedy: &'static str,
}

impl<'a> From<&'a LintFinding> for FindingJson<'a> {
    fn from(finding: &'a LintFinding) -> Self {
        let alarm = (!finding.subject.is_empty()).then_some(finding.subject.as_str());
        Self {
            rule: finding.rule,
            alarm,
            what: &finding.message,
            remedy: finding.remedy,
        }
    }
}

/// Runs the command.
pub(crate) fn run(file: &Path, output: Output) -> Result<(), CliError> {
    let checked = super::load(file)?;
    let lint = Lint::of(&checked.site);
    let priorities = || {
        Priority::ALL
            .iter()
            .map(|(_, name)| *name)
            .zip(lint.priorities)
    };

    if output.json {
        let findings = lint.findings.iter().map(Into::into).collect();
        let json = LintJson {
            file: file.display().to_string(),
            priorities: priorities().collect(),
            findings,
        };
        return output.json(&json, JsonLayout::Document);
    }

    checked
        .warnings
        .iter()
        .for_each(|warning| note(format!("warning: {warning}")));
    for finding in &lint.findings {
        let subject = if finding.subject.is_empty() {
            "alarms"
        } else {
            &finding.subject
        };
        output.line(format!(
            "{subject}: {}: {}; {}",
            finding.rule, finding.message, finding.remedy
        ))?;
    }

    let counts: Vec<String> = priorities()
        .map(|(name, count)| format!("{count} {name}"))
        .collect();
    output.line(format!(
        "{}: {} findings; {}",
        file.display(),
        lint.findings.len(),
        counts.join(", ")
    ))
}
