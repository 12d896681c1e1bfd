//! Checks `was` against the names of the configured tags.
//!
//! The history is stored by name. A query returns the samples of a former name only from before the
//! first sample of the current name. A name that has belonged to two tags therefore returns the
//! samples of both. Nodes do not run this check.

use labkeeper_model::TagPath;
use labkeeper_model::site::{Problem, Severity, SiteSpec};
use std::collections::BTreeSet;

/// Returns an error for each tag that exchanges its name with others, and a warning for any other
/// former name that is still in use.
pub(super) fn check(site: &SiteSpec) -> Vec<Problem> {
    let mut former_names: BTreeSet<&TagPath> = BTreeSet::new();
    for (path, _, tag) in site.tags() {
        former_names.extend(
            tag.was
                .iter()
                .map(|former| &former.tag)
                .filter(|former| **former != path),
        );
    }

    let mut problems = vec![];
    for (path, _, tag) in site.tags() {
        let Some(former) = tag
            .was
            .iter()
            .map(|former| &former.tag)
            .find(|former| site.tag(former).is_some())
        else {
            continue;
        };

        let (severity, message, remedy) = if former_names.contains(&path) {
            let message = format!(
                "tags cannot exchange names: the history of {path} would begin with another tag's samples, not with those of {former}"
            );
            (
                Severity::Error,
                message,
                "give each renamed tag a name that no tag has had",
            )
        } else {
            let message = format!(
                "{former} is also the name of a configured tag, whose history includes all earlier samples of that name"
            );
            (
                Severity::Warning,
                message,
                "give that tag an unused name if it measures something else",
            )
        };

        let path = ["devices", path.device(), "tags", path.tag(), "was"]
            .map(str::to_owned)
            .to_vec();
        problems.push(Problem {
            severity,
            path,
            message: message.into(),
            remedy: remedy.into(),
        });
    }

    problems
}
