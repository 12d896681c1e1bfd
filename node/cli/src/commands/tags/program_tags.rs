//! Recognizes programs by their tags, and hides the tags in which they keep their state.

use crate::output::{note, value};
use std::collections::BTreeSet;

/// The tags by which a device is a program, as in `DeviceSpec::has_program_tags`.
const DEFINING: [&str; 3] = ["running", "progress", "step"];
/// The tags whose meaning `labkeeper runs` shows. `state` stays in view as their summary.
const BOOKKEEPING: [&str; 7] = [
    "running",
    "progress",
    "step",
    "failed",
    "journal_full",
    "run_record",
    "run_progress",
];

/// Returns the programs among these tags, as segment/device.
pub(crate) fn programs<'a>(tags: &BTreeSet<&'a str>) -> BTreeSet<&'a str> {
    let is_program = |device: &&str| {
        DEFINING
            .iter()
            .all(|name| tags.contains(format!("{device}/{name}").as_str()))
    };
    tags.iter()
        .copied()
        .filter_map(|tag| tag.strip_suffix("/running"))
        .filter(is_program)
        .collect()
}

/// Removes the bookkeeping tags from `items`, except those that the user has named in `typed`.
/// Returns how many it has removed.
pub(crate) fn hide<T>(items: &mut Vec<T>, typed: &[String], tag_of: impl Fn(&T) -> &str) -> usize {
    let tags: BTreeSet<&str> = items.iter().map(&tag_of).collect();
    let mut hidden = BTreeSet::new();
    for program in programs(&tags) {
        hidden.extend(BOOKKEEPING.map(|name| format!("{program}/{name}")));
    }
    hidden.retain(|tag| !typed.contains(tag));

    let count = items.len();
    items.retain(|item| !hidden.contains(tag_of(item)));
    count - items.len()
}

/// Tells the user about the tags that [`hide`] has removed.
pub(crate) fn note_hidden(count: usize) {
    if count > 0 {
        let tags = value::count(count, "bookkeeping tag");
        note(format!("--all also shows {tags} of programs"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unnamed_bookkeeping_tags_of_programs_are_hidden() {
        let mut tags = vec![
            "a/anneal/failed",
            "a/anneal/progress",
            "a/anneal/running",
            "a/anneal/state",
            "a/anneal/step",
            "a/anneal/top",
            "a/pump/failed",
            "a/pump/running",
        ];

        let count = hide(&mut tags, &["a/anneal/step".to_owned()], |tag| *tag);

        let expected = [
            "a/anneal/state",
            "a/anneal/step",
            "a/anneal/top",
            "a/pump/failed",
            "a/pump/running",
        ];
        assert_eq!((count, tags), (3, expected.to_vec()));
    }
}
