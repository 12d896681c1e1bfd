//! The JSON output of the `site` commands. Its keys are stable.

use crate::commands::cluster::status::standbys::StandbysJson;
use crate::error::{CliError, ErrorJson};
use labkeeper_config::{ConfigError, Finding, SiteFile, to_toml};
use labkeeper_model::site::SiteSpec;
use labkeeper_proto::v1;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;

/// An error or a warning about a site configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ProblemJson {
    severity: &'static str,
    /// The line number, counted from 1. Null if the problem does not come from a file.
    line: Option<usize>,
    key: String,
    what: String,
    remedy: String,
}

impl From<&Finding> for ProblemJson {
    fn from(finding: &Finding) -> Self {
        Self {
            severity: severity(finding.is_error()),
            line: finding.line,
            key: finding.key.clone(),
            what: finding.message.clone(),
            remedy: finding.remedy.clone(),
        }
    }
}

impl From<v1::SiteProblem> for ProblemJson {
    fn from(problem: v1::SiteProblem) -> Self {
        let what = problem.what;
        let remedy = problem.remedy;
        Self {
            severity: severity(problem.is_error),
            line: None,
            key: problem.path.join("."),
            what,
            remedy,
        }
    }
}

const fn severity(is_error: bool) -> &'static str {
    if is_error { "error" } else { "warning" }
}

fn problems(wire: Vec<v1::SiteProblem>) -> Vec<ProblemJson> {
    wire.into_iter().map(Into::into).collect()
}

/// The result of `site check`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct CheckJson {
    file: String,
    ok: bool,
    /// The error code, if the file is invalid.
    code: Option<String>,
    problems: Vec<ProblemJson>,
    segments: usize,
    devices: usize,
    tags: usize,
}

impl CheckJson {
    /// Builds the result for a valid or an invalid file.
    pub(crate) fn new(file: &Path, checked: &Result<SiteFile, ConfigError>) -> Self {
        let file = file.display().to_string();
        match checked {
            Ok(SiteFile { site, warnings }) => Self {
                file,
                ok: true,
                code: None,
                problems: warnings.iter().map(Into::into).collect(),
                segments: site.segments.len(),
                devices: site.devices.len(),
                tags: site.tags().count(),
            },
            Err(error) => {
                let problems = error.findings.iter().map(Into::into).collect();
                Self {
                    file,
                    ok: false,
                    code: Some(error.code.to_string()),
                    problems,
                    segments: 0,
                    devices: 0,
                    tags: 0,
                }
            }
        }
    }
}

/// The result of `site plan`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct PlanJson {
    base_version: u64,
    changes: Vec<String>,
    problems: Vec<ProblemJson>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    interruptions: Vec<InterruptionJson>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    formulas: Vec<FormulaJson>,
    /// The changes that would undo edits in the browser.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    undone_edits: Vec<String>,
    /// The programs whose runs are stopped first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stopped_programs: Vec<String>,
    /// By segment. Absent if the site has one node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    standbys: BTreeMap<String, StandbysJson>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct FormulaJson {
    tag: String,
    value: String,
    unit: String,
    note: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct InterruptionJson {
    device: String,
    description: String,
}

fn interruptions(interruptions: Vec<v1::Interruption>) -> Vec<InterruptionJson> {
    interruptions
        .into_iter()
        .map(
            |v1::Interruption {
                 device,
                 description,
             }| InterruptionJson {
                device,
                description,
            },
        )
        .collect()
}

impl From<v1::PlanSiteResponse> for PlanJson {
    fn from(plan: v1::PlanSiteResponse) -> Self {
        Self {
            base_version: plan.base_version,
            standbys: plan
                .standbys
                .into_iter()
                .map(|(segment, standbys)| (segment, standbys.into()))
                .collect(),
            stopped_programs: plan.stopped_programs,
            undone_edits: plan
                .undone_edits
                .into_iter()
                .map(|edit| edit.change)
                .collect(),
            changes: plan.changes,
            problems: problems(plan.problems),
            interruptions: interruptions(plan.interruptions),
            formulas: plan
                .formulas
                .into_iter()
                .map(
                    |v1::FormulaPreview {
                         tag,
                         value,
                         unit,
                         note,
                     }| FormulaJson {
                        tag,
                        value,
                        unit,
                        note,
                    },
                )
                .collect(),
        }
    }
}

/// The result of `site apply`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ApplyJson {
    version: u64,
    log_index: u64,
    changes: Vec<String>,
    problems: Vec<ProblemJson>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    interruptions: Vec<InterruptionJson>,
    error: Option<ErrorJson>,
}

impl ApplyJson {
    /// Builds the result from the plan and the response to applying it.
    pub(crate) fn new(plan: v1::PlanSiteResponse, response: v1::ApplySiteResponse) -> Self {
        Self {
            version: response.version,
            log_index: response.log_index,
            changes: plan.changes,
            problems: problems(response.problems),
            interruptions: interruptions(plan.interruptions),
            error: response.error.map(Into::into),
        }
    }
}

/// The result of `site show`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct ShowJson {
    version: u64,
    /// The configuration, with the keys of a site file. Null before the first apply.
    site: Option<serde_json::Value>,
}

impl ShowJson {
    /// Builds the result from a version and its configuration.
    pub(crate) fn new(version: u64, site: Option<&SiteSpec>) -> Result<Self, CliError> {
        let parse_error = |error: toml::de::Error| {
            CliError::internal(format!(
                "cannot print the site configuration: {}",
                error.message()
            ))
        };

        let site = site
            .map(|site| toml::from_str(&to_toml(site)))
            .transpose()
            .map_err(parse_error)?;
        Ok(Self { version, site })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SITE: &str = "[site]\nname = \"Lab\"\n[segments.cryo]\nhome = \"a\"\n";

    fn text(value: &impl Serialize) -> String {
        serde_json::to_string(value).expect("JSON")
    }

    #[test]
    fn check_json_keys_are_stable() {
        let good = CheckJson::new(Path::new("s.toml"), &SiteFile::parse(SITE, "s.toml"));
        assert_eq!(
            text(&good),
            r#"{"file":"s.toml","ok":true,"code":null,"problems":[],"segments":1,"devices":0,"tags":0}"#
        );
        let bad = CheckJson::new(
            Path::new("s.toml"),
            &SiteFile::parse("[site]\nname = 1\n", "s.toml"),
        );
        assert_eq!(
            text(&bad),
            concat!(
                r#"{"file":"s.toml","ok":false,"code":"LAB2001","problems":[{"severity":"error","line":2,"key":"site.name","#,
                r#""what":"takes a string, not an integer","remedy":"put it in quotes"}],"segments":0,"devices":0,"tags":0}"#
            )
        );
    }

    #[test]
    fn plan_apply_and_show_json_keys_are_stable() {
        let plan = v1::PlanSiteResponse {
            base_version: 3,
            changes: vec!["+ devices.a".into()],
            ..Default::default()
        };
        assert_eq!(
            text(&PlanJson::from(plan.clone())),
            r#"{"base_version":3,"changes":["+ devices.a"],"problems":[]}"#
        );
        let response = v1::ApplySiteResponse {
            version: 4,
            log_index: 9,
            ..v1::ApplySiteResponse::default()
        };
        assert_eq!(
            text(&ApplyJson::new(plan, response)),
            r#"{"version":4,"log_index":9,"changes":["+ devices.a"],"problems":[],"error":null}"#
        );
        let site = SiteFile::parse(SITE, "s.toml").expect("a site").site;
        assert_eq!(
            text(&ShowJson::new(4, Some(&site)).expect("JSON")),
            r#"{"version":4,"site":{"segments":{"cryo":{"home":"a"}},"site":{"name":"Lab"}}}"#
        );
        assert_eq!(
            text(&ShowJson::new(0, None).expect("JSON")),
            r#"{"version":0,"site":null}"#
        );
    }
}
