//! Collects the problems that validation finds, each with the path of its configuration key.

use super::{Problem, SafeLimits, Severity};
use crate::{Message, msg};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Maximum length of a description, unit or guidance text in bytes: about one paragraph.
const TEXT_LEN_MAX: usize = 2_000;

/// The problems found so far, and the path of the key that is being validated.
#[derive(Default)]
pub(super) struct Findings {
    problems: Vec<Problem>,
    path: Vec<String>,
    /// Whether the feature level allows a timeout for an OPC UA method.
    pub(super) allows_method_timeouts: bool,
    /// Whether Python drivers may share a link.
    pub(super) allows_shared_links: bool,
    pub(super) safe_limits: SafeLimits,
    /// Whether the verify timeout of a tag with `done` may exceed an hour.
    pub(super) allows_long_moves: bool,
}

impl Findings {
    /// Returns all problems in the order in which they were found.
    pub(super) fn into_problems(self) -> Vec<Problem> {
        self.problems
    }

    /// Runs `body` with `keys` appended to the current path.
    pub(super) fn within(&mut self, keys: &[&str], body: impl FnOnce(&mut Self)) {
        let depth = self.path.len();
        self.path.extend(keys.iter().map(|k| (*k).to_owned()));
        body(self);
        self.path.truncate(depth);
    }

    fn add(&mut self, severity: Severity, keys: &[&str], message: Message, remedy: Message) {
        let path = self
            .path
            .iter()
            .cloned()
            .chain(
                keys.iter()
                    .filter(|k| !k.is_empty())
                    .map(|k| (*k).to_owned()),
            )
            .collect();
        self.problems.push(Problem {
            severity,
            path,
            message,
            remedy,
        });
    }

    /// Adds an error about a key.
    pub(super) fn error(&mut self, keys: &[&str], message: Message, remedy: Message) {
        self.add(Severity::Error, keys, message, remedy);
    }

    /// Adds a warning about a key.
    pub(super) fn warning(&mut self, keys: &[&str], message: Message, remedy: Message) {
        self.add(Severity::Warning, keys, message, remedy);
    }

    /// Checks the length of a text.
    pub(super) fn check_text_len(&mut self, key: &str, subkey: &str, text: &str) {
        if text.len() > TEXT_LEN_MAX {
            self.error(
                &[key, subkey],
                msg!(too_many_bytes, text.len(), TEXT_LEN_MAX),
                msg!(shorten_text),
            );
        }
    }

    /// Checks that an optional duration is within `range`.
    pub(super) fn check_duration(
        &mut self,
        keys: &[&str],
        time: Option<Duration>,
        range: RangeInclusive<Duration>,
    ) {
        if let Some(time) = time.filter(|time| !range.contains(time)) {
            self.error(
                keys,
                msg!(not_between, time, range.start(), range.end()),
                msg!(choose_time_in_range),
            );
        }
    }

    /// Checks the keys that configure reading or writing a tag. Each key has a flag that is true if
    /// the key is set. If the tag has this access, the first key is required. Otherwise none of the
    /// keys may be set.
    pub(super) fn check_access_keys(
        &mut self,
        (verb, has_access): (&str, bool),
        keys: &[(&str, bool)],
        example: &str,
    ) {
        match keys {
            [(key, false), ..] if has_access => {
                self.error(
                    &[key],
                    msg!(missing_for_access, verb),
                    msg!(add_key_or_correct_access, key, example),
                );
            }
            _ => {
                if let Some((key, _)) = keys.iter().find(|(_, is_given)| *is_given && !has_access) {
                    self.error(
                        &[key],
                        msg!(key_without_access, verb),
                        msg!(set_access_or_remove_key),
                    );
                }
            }
        }
    }

    /// Checks that a list has no duplicates.
    pub(super) fn check_unique<T: Ord + std::fmt::Display>(&mut self, key: &str, items: &[T]) {
        let mut seen = BTreeSet::new();
        if let Some(duplicate) = items.iter().find(|item| !seen.insert(*item)) {
            self.error(
                &[key],
                msg!(named_twice, duplicate.to_string()),
                msg!(name_it_once),
            );
        }
    }
}
