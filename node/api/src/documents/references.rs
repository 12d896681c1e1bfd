//! Compares the tags that screens and presets name with a site configuration.

use labkeeper_config::documents::{CheckedDocument, check};
use labkeeper_machine::documents::{DocumentKind, Documents};
use labkeeper_model::site::{Problem, Severity, SiteSpec};
use labkeeper_model::{Selector, TagPath};
use std::collections::BTreeMap;

/// Maximum number of tags that the warning about one document names. They fill two lines.
const NAMED_MAX: usize = 5;

/// The current and former names of a site's tags, and whether each tag is writable.
type Names = BTreeMap<TagPath, bool>;

fn names(site: &SiteSpec) -> Names {
    let mut names: Names = site
        .tags()
        .map(|(path, _, tag)| (path, tag.access.is_writable()))
        .collect();

    for (former, rename) in site.renames() {
        let is_writable = names.get(&rename.tag) == Some(&true);
        names.insert(former, is_writable);
    }
    names
}

/// Describes why a document cannot use a tag in a site; `None` if it can.
fn fault(document: &CheckedDocument, path: &TagPath, names: &Names) -> Option<String> {
    let Some(&is_writable) = names.get(path) else {
        return Some(format!("{path} does not exist"));
    };

    let is_written = document.written_tags.contains(path.as_str());
    (is_written && !is_writable).then(|| format!("{path} is not writable"))
}

/// Returns one message for each tag that a document names and cannot use.
pub(super) fn warnings(document: &CheckedDocument, site: &SiteSpec) -> Vec<String> {
    let names = names(site);
    document
        .tags
        .iter()
        .filter_map(|text| fault(document, &TagPath::parse(text).ok()?, &names))
        .collect()
}

/// Returns one warning for each screen and preset that has a new fault after the site changes from
/// `old` to `new`.
pub(crate) fn broken_by(store: &Documents, old: &SiteSpec, new: &SiteSpec) -> Vec<Problem> {
    if store.revisions.is_empty() {
        return vec![];
    }

    let old = &names(old);
    let new = &names(new);

    // Only a tag that disappears or stops being writable can cause a new fault.
    let lost: Vec<&TagPath> = old
        .keys()
        .filter(|path| {
            new.get(*path)
                .is_none_or(|is_writable| old[*path] && !*is_writable)
        })
        .collect();
    if lost.is_empty() {
        return vec![];
    }

    let new_fault = |document: &CheckedDocument, text: &str| {
        if let Ok(path) = TagPath::parse(text) {
            return fault(document, &path, new).filter(|_| fault(document, &path, old).is_none());
        }

        let glob = Selector::parse(text).ok()?;
        let is_emptied = lost.iter().any(|path| glob.matches(path))
            && !new.keys().any(|path| glob.matches(path));
        is_emptied.then(|| format!("{text} matches no tag"))
    };

    let mut problems = vec![];
    for kind in DocumentKind::ALL {
        for (name, _, content) in store.list(kind) {
            let Ok(document) = check(kind.as_str(), name, &content.text) else {
                continue;
            };

            let faults: Vec<String> = document
                .tags
                .iter()
                .filter_map(|text| new_fault(&document, text))
                .collect();
            if !faults.is_empty() {
                problems.push(warning(kind, name, faults));
            }
        }
    }

    problems
}

fn warning(kind: DocumentKind, name: &str, mut faults: Vec<String>) -> Problem {
    let omitted = faults.len().saturating_sub(NAMED_MAX);
    faults.truncate(NAMED_MAX);
    if omitted > 0 {
        faults.push(format!("and {omitted} more"));
    }

    Problem {
        severity: Severity::Warning,
        path: vec![format!("{kind}s"), name.to_owned()],
        message: format!("this change breaks {kind} {name}: {}", faults.join(", ")).into(),
        remedy: format!("edit the {kind}, or keep the tags").into(),
    }
}
