//! Warns of the presets whose numbers get another meaning under a new site configuration.

use labkeeper_config::documents::check;
use labkeeper_machine::documents::{DocumentKind, Documents};
use labkeeper_model::TagPath;
use labkeeper_model::site::{Problem, Renames, Severity, SiteSpec};
use std::collections::BTreeSet;

/// Returns one warning for each preset that has an unconverted row for a `rescaled` tag of `old`.
pub(crate) fn rescaled_presets(
    store: &Documents,
    old: &SiteSpec,
    new: &SiteSpec,
    rescaled: &BTreeSet<TagPath>,
) -> Vec<Problem> {
    if rescaled.is_empty() {
        return vec![];
    }
    let names = unconverted_names(rescaled, &old.renames(), &new.renames());

    let mut problems = vec![];
    for (name, _, content) in store.list(DocumentKind::Preset) {
        let Ok(preset) = check(DocumentKind::Preset.as_str(), name, &content.text) else {
            continue;
        };
        let tags: Vec<&str> = preset
            .tags
            .intersection(&names)
            .map(String::as_str)
            .collect();
        if !tags.is_empty() {
            problems.push(warning(name, &tags.join(", ")));
        }
    }
    problems
}

/// Returns the current and former names of the rescaled tags, except those that get a new factor.
fn unconverted_names(
    rescaled: &BTreeSet<TagPath>,
    old: &Renames,
    new: &Renames,
) -> BTreeSet<String> {
    let former_names = old
        .iter()
        .filter(|(_, rename)| rescaled.contains(&rename.tag))
        .map(|(former, _)| former);

    let mut names = BTreeSet::new();
    for name in rescaled.iter().chain(former_names) {
        let old_factor = old.get(name).and_then(|rename| rename.factor);
        let new_factor = new.get(name).and_then(|rename| rename.factor);
        if new_factor.is_none() || new_factor == old_factor {
            names.insert(name.to_string());
        }
    }
    names
}

fn warning(preset: &str, tags: &str) -> Problem {
    let message = format!("preset {preset} is not converted to the new unit or scaling of {tags}");
    Problem {
        severity: Severity::Warning,
        path: vec!["presets".to_owned(), preset.to_owned()],
        message: message.into(),
        remedy: "correct these rows before you restore it".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::Rename;

    #[test]
    fn only_a_new_factor_converts_a_row() {
        let path = |tag: &str| TagPath::parse(&format!("a/psu/{tag}")).expect("a path");
        let renames = |factor| {
            let tag = path("field");
            Renames::from([(path("b"), Rename { tag, factor })])
        };
        let rescaled = BTreeSet::from([path("field")]);
        let names =
            |old, new| Vec::from_iter(unconverted_names(&rescaled, &renames(old), &renames(new)));

        assert_eq!(names(None, None), ["a/psu/b", "a/psu/field"]);
        assert_eq!(names(Some(0.1), Some(0.1)), ["a/psu/b", "a/psu/field"]);
        assert_eq!(names(Some(0.1), Some(0.0001)), ["a/psu/field"]);
    }
}
