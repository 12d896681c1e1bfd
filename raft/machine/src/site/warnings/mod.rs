//! Announces the effects of a new configuration on the state, at the site's feature level. Changes
//! nothing.

mod numbers;
mod protection;

use super::succession::Succession;
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::{Problem, Severity, SiteSpec};
use labkeeper_model::{Message, Name, TagPath, msg};
use std::collections::BTreeSet;

/// Maximum number of warnings. They take about 300 kB of a response. One for each tag of the largest
/// site would take 30 MB.
const WARNINGS_MAX: usize = 1_000;

impl Machine {
    /// Warns of the latches, holds, setpoints and work that a configuration would change or end.
    pub fn edit_warnings(&self, next: &SiteSpec) -> Vec<Problem> {
        let review = Review {
            machine: self,
            succession: Succession::new(&self.site, next),
            carries_over: self.feature_level() >= FeatureLevel::Five,
        };

        let mut warnings = Warnings::default();
        review.warn_of_lost_protection(&mut warnings);
        review.warn_of_changed_numbers(&mut warnings);
        warnings.into_bounded()
    }

    /// Returns the current paths of the tags whose numbers a configuration gives another meaning.
    pub fn tags_rescaled_by(&self, next: &SiteSpec) -> BTreeSet<TagPath> {
        let edits = Succession::new(&self.site, next).edits.into_iter();
        edits
            .filter(|(_, edit)| edit.is_rescaled())
            .map(|(tag, _)| tag)
            .collect()
    }
}

/// The state, and the edit that is planned for it.
struct Review<'a> {
    machine: &'a Machine,
    succession: Succession<'a>,
    /// Whether the site's feature level converts records, and follows new names.
    carries_over: bool,
}

#[derive(Default)]
struct Warnings(Vec<Problem>);

impl Warnings {
    fn about_tag(&mut self, tag: &TagPath, message: Message, remedy: Message) {
        self.add(
            &["devices", tag.device(), "tags", tag.tag()],
            message,
            remedy,
        );
    }

    fn about_interlock(&mut self, interlock: &Name, message: Message, remedy: Message) {
        self.add(&["interlocks", interlock.as_str()], message, remedy);
    }

    fn add(&mut self, path: &[&str], message: Message, remedy: Message) {
        self.0.push(Problem {
            severity: Severity::Warning,
            path: path.iter().map(|&key| key.to_owned()).collect(),
            message,
            remedy,
        });
    }

    fn into_bounded(mut self) -> Vec<Problem> {
        let omitted = self.0.len().saturating_sub(WARNINGS_MAX);
        if omitted > 0 {
            self.0.truncate(WARNINGS_MAX);
            self.add(
                &["site"],
                msg!(edit_more_warnings, omitted),
                msg!(edit_in_parts),
            );
        }
        self.0
    }
}
