//! Compares the tags that screens and presets name with a site configuration.

use labkeeper_config::documents::{CheckedDocument, check};
use labkeeper_machine::documents::{DocumentKind, Documents};
use labkeeper_model::site::{Problem, Severity, SiteSpec};
use labkeeper_model::{Selector, TagPath};

/// Maximum number of tags that the warning about one document names. They fill two lines.
const NAMED_MAX: usize = 5;

fn is_writable(site: &SiteSpec, path: &TagPath) -> bool {
    site.tag(path).is_some_and(|(_, tag)| tag.access.is_writable())
}

/// Describes why a document cannot use a tag in a site; `None` if it can.
fn fault(document: &CheckedDocument, path: &TagPath, site: &SiteSpec) -> Option<String> {
    if site.tag(path).is_none() {
        return Some(format!("{path} does not exist"));
    }
    (document.written_tags.contains(path.as_str()) && !is_writable(site, path)).then(|| format!("{path} is not writable"))
}

/// Returns one message for each tag that a document names and cannot use.
pub(super) fn warnings(document: &CheckedDocument, site: &SiteSpec) -> Vec<String> {
    document.tags.iter().filter_map(|text| fault(document, &TagPath::parse(text).ok()?, site)).collect()
}

/// Returns one warning for each screen and preset that has a new fault after the site changes from `old` to `new`.
pub(crate) fn broken_by(store: &Documents, old: &SiteSpec, new: &SiteSpec) -> Vec<Problem> {
    if store.revisions.is_empty() {
        return vec![];
    }
    let is_lost = |path: &TagPath| new.tag(path).is_none() || (is_writable(old, path) && !is_writable(new, path));
    let lost: Vec<TagPath> = old.tags().map(|(path, ..)| path).filter(is_lost).collect();
    if lost.is_empty() {
        return vec![];
    }
    let remaining: Vec<TagPath> = new.tags().map(|(path, ..)| path).collect();
    let new_fault = |document: &CheckedDocument, text: &str| {
        if let Ok(path) = TagPath::parse(text) {
            return fault(document, &path, new).filter(|_| fault(document, &path, old).is_none());
        }
        let glob = Selector::parse(text).ok()?;
        let is_emptied = lost.iter().any(|path| glob.matches(path)) && !remaining.iter().any(|path| glob.matches(path));
        is_emptied.then(|| format!("{text} matches no tag"))
    };
    let mut problems = vec![];
    for kind in DocumentKind::ALL {
        for (name, _, content) in store.list(kind) {
            let Ok(document) = check(kind.as_str(), name, &content.text) else { continue };
            let faults: Vec<String> = document.tags.iter().filter_map(|text| new_fault(&document, text)).collect();
            problems.extend((!faults.is_empty()).then(|| warning(kind, name, faults)));
        }
    }
    problems
}

fn warning(kind: DocumentKind, name: &str, mut faults: Vec<String>) -> Problem {
    let omitted = faults.len().saturating_sub(NAMED_MAX);
    faults.truncate(NAMED_MAX);
    faults.extend((omitted > 0).then(|| format!("and {omitted} more")));
    Problem {
        severity: Severity::Warning,
        path: vec![format!("{kind}s"), name.to_owned()],
        message: format!("this change breaks {kind} {name}: {}", faults.join(", ")),
        remedy: format!("edit the {kind}, or keep the tags"),
    }
}
