//! Keeps the copies of built-in profiles in a site file up to date.
//!
//! A comment names the revision from which a copy was made. While that revision is current, every
//! difference is the lab's own edit, and is not reported.

use super::lab_limits::{limits_of, number_of, tags_of, text_of};
use super::{ChosenLimits, Profile, parse};
use crate::{ConfigError, Finding};
use labkeeper_model::ErrorCode;
use labkeeper_model::site::{Limits, Severity};
use std::collections::BTreeSet;
use toml_edit::{DocumentMut, Item, Value};

/// The keys of a device or a tag whose value an update never changes, because they protect the
/// equipment or give the numbers their meaning.
const PROTECTIVE_KEYS: &[&str] = &[
    "access",
    "alarms",
    "expect",
    "offset",
    "ramp",
    "ramp_interval",
    "requirements",
    "safe",
    "safe_ramp",
    "scale",
    "unit",
];

/// The profiles of the releases whose copies can be updated without help. A key that still has its
/// released value is not the lab's own.
const RELEASED: &[&str] = &[include_str!("released/0.5.0.toml")];

/// A site file in which a copy was replaced with the built-in profile.
#[derive(Debug)]
pub struct UpdatedCopy {
    pub text: String,
    /// The limits that were carried over.
    pub kept_limits: ChosenLimits,
    /// The keys of the old copy that are gone or have another value.
    pub replaced_keys: Vec<String>,
    /// The keys that the old copy lacked. The lab may have deleted them.
    pub added_keys: Vec<String>,
    /// The lines of the old file whose comments are gone, counted from 1.
    pub removed_comment_lines: Vec<usize>,
}

impl Profile {
    /// Returns a warning for each copy in a site file whose built-in profile has changed since.
    pub fn outdated_copies(text: &str, file: &str) -> Vec<Finding> {
        // Most sites have no copy, and a large file is slow to parse.
        let candidates: Vec<Self> = Self::ALL
            .iter()
            .copied()
            .filter(|profile| text.contains(profile.name))
            .filter(|profile| !text.contains(&profile.revision_comment()))
            .collect();
        if candidates.is_empty() {
            return vec![];
        }

        let Ok(site) = parse(text, file) else {
            return vec![];
        };
        candidates
            .into_iter()
            .filter_map(|profile| profile.check_copy(&site, file))
            .collect()
    }

    fn check_copy(self, site: &DocumentMut, file: &str) -> Option<Finding> {
        let copy = self.copy_in(site)?;
        let current: DocumentMut = self.text_with(&self.limits_to_keep(copy)).parse().ok()?;
        let changed = differing_keys(self.copy_in(&current)?, copy);
        if changed.is_empty() {
            return None;
        }

        Some(Finding {
            severity: Severity::Warning,
            file: file.to_owned(),
            line: None,
            key: format!("profiles.{}", self.name),
            message: format!(
                "the built-in profile has changed, and differs from this copy in {}",
                changed.join(", ")
            ),
            remedy: format!(
                "run `labkeeper profile update {}`, or keep the copy by adding the line `{}`",
                self.name,
                self.revision_comment()
            ),
        })
    }

    /// Replaces the copy in a site file with this profile, and keeps the copy's limits. Returns
    /// `None` if the copy has the current revision.
    ///
    /// # Errors
    /// Fails if the file is not TOML or has no copy, or if the update would lose a key of the lab.
    pub fn update_in(self, text: &str, file: &str) -> Result<Option<UpdatedCopy>, ConfigError> {
        let mut site = parse(text, file)?;
        let copy = site
            .get_mut("profiles")
            .and_then(Item::as_table_like_mut)
            .and_then(|profiles| profiles.remove(self.name))
            .ok_or_else(|| self.missing_copy(file))?;
        if text.contains(&self.revision_comment()) {
            return Ok(None);
        }

        let mut rest = site.to_string().replace("\r\n", "\n");
        if text.contains("\r\n") {
            rest = rest.replace('\n', "\r\n");
        }
        let kept_limits = self.limits_to_keep(&copy);
        let new_text = self.append_with_limits(&rest, file, &kept_limits)?;

        let updated = parse(&new_text, file)?;
        let new_copy = &updated["profiles"][self.name];
        let replaced_keys = differing_keys(&copy, new_copy);

        let lost_keys: Vec<&str> = replaced_keys
            .iter()
            .map(String::as_str)
            .filter(|key| is_loss(key, new_copy) && !self.is_as_released(key, &copy))
            .collect();
        if !lost_keys.is_empty() {
            return Err(self.would_lose(&lost_keys, file));
        }

        let mut added_keys = differing_keys(new_copy, &copy);
        added_keys.retain(|key| !replaced_keys.contains(key));

        Ok(Some(UpdatedCopy {
            removed_comment_lines: removed_comment_lines(text, &new_text),
            text: new_text,
            kept_limits,
            replaced_keys,
            added_keys,
        }))
    }

    /// Returns the comment that marks a copy of this revision. The revision is the 32-bit FNV-1a
    /// hash of the text.
    pub(super) fn revision_comment(self) -> String {
        let revision = self.text.bytes().fold(0x811c_9dc5_u32, |hash, byte| {
            (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
        });
        format!("# Based on {}, revision {revision:08x}", self.name)
    }

    /// Returns whether a key of a copy has the value that a release gave it.
    fn is_as_released(self, key: &str, copy: &Item) -> bool {
        let own = item_at(copy, key).and_then(meaning_of);

        RELEASED.iter().any(|text| {
            let release: DocumentMut = text.parse().expect("a test parses each release");
            let released = self.copy_in(&release).and_then(|it| item_at(it, key));
            released.is_some_and(|item| meaning_of(item) == own)
        })
    }

    fn copy_in(self, site: &DocumentMut) -> Option<&Item> {
        site.get("profiles")?.get(self.name)
    }

    /// Returns the limits of a copy that are narrower than this profile's, for tags that still have
    /// the same unit.
    fn limits_to_keep(self, copy: &Item) -> ChosenLimits {
        let document = self.document();
        let keep = |(name, tag): (&str, &Item)| {
            let old_tag = copy.get("tags")?.get(name)?;
            let old = limits_of(old_tag)?;
            let range = limits_of(tag);
            let kept = range.map_or(old, |range| Limits {
                min: old.min.max(range.min),
                max: old.max.min(range.max),
            });

            let is_comparable = text_of(old_tag, "unit") == text_of(tag, "unit");
            let is_own = Some(kept) != range && kept.min <= kept.max;
            (is_comparable && is_own).then(|| (name.to_owned(), kept))
        };

        tags_of(&document["profiles"][self.name])
            .filter_map(keep)
            .collect()
    }

    fn would_lose(self, keys: &[&str], file: &str) -> ConfigError {
        let finding = Finding {
            severity: Severity::Error,
            file: file.to_owned(),
            line: None,
            key: format!("profiles.{}", self.name),
            message: format!(
                "is not updated, because the built-in profile lacks these keys or has other values for them: {}",
                keys.join(", ")
            ),
            remedy: "move them from the copy to its devices, or delete them; then update again"
                .to_owned(),
        };
        ConfigError {
            code: ErrorCode::SiteInvalid,
            findings: vec![finding],
        }
    }

    fn missing_copy(self, file: &str) -> ConfigError {
        let finding = Finding {
            severity: Severity::Error,
            file: file.to_owned(),
            line: None,
            key: format!("profiles.{}", self.name),
            message: "is not in the file".to_owned(),
            remedy: format!("run `labkeeper profile add {}`", self.name),
        };
        ConfigError {
            code: ErrorCode::SiteInvalid,
            findings: vec![finding],
        }
    }
}

/// Returns whether replacing a key, such as `tags.field.ramp`, may take a protection away. A key
/// that the new copy lacks is usually the lab's own.
fn is_loss(key: &str, new_copy: &Item) -> bool {
    let name = key.rsplit('.').next().unwrap_or(key);

    item_at(new_copy, key).is_none() || PROTECTIVE_KEYS.contains(&name)
}

fn item_at<'i>(table: &'i Item, key: &str) -> Option<&'i Item> {
    key.split('.').try_fold(table, |item, part| item.get(part))
}

/// Returns the numbers of the lines whose comment is not in the new text. A `#` in a string counts
/// as a comment too, which at worst names a line whose key was replaced.
fn removed_comment_lines(old: &str, new: &str) -> Vec<usize> {
    let kept: BTreeSet<&str> = new.lines().filter_map(comment_of).collect();

    (1..)
        .zip(old.lines())
        .filter(|(_, line)| comment_of(line).is_some_and(|comment| !kept.contains(comment)))
        .map(|(number, _)| number)
        .collect()
}

fn comment_of(line: &str) -> Option<&str> {
    let (_, comment) = line.split_once('#')?;
    Some(comment.trim())
}

/// Returns the keys of `table` that `other` lacks, or for which it has another value.
fn differing_keys(table: &Item, other: &Item) -> Vec<String> {
    let mut keys = vec![];
    for (key, item) in table
        .as_table_like()
        .into_iter()
        .flat_map(|table| table.iter())
    {
        match other.get(key) {
            Some(inner) if item.is_table_like() && inner.is_table_like() => {
                let nested = differing_keys(item, inner);
                keys.extend(nested.iter().map(|nested| format!("{key}.{nested}")));
            }
            Some(inner) if meaning_of(item) == meaning_of(inner) => {}
            _ => keys.push(key.to_owned()),
        }
    }
    keys
}

fn meaning_of(item: &Item) -> Option<String> {
    item.clone().into_value().ok().as_ref().map(normalized)
}

/// Returns a text that does not depend on how the value is spelled.
fn normalized(value: &Value) -> String {
    match value {
        Value::String(text) => format!("{:?}", text.value()),
        Value::Integer(_) | Value::Float(_) => format!("{:?}", number_of(value)),
        Value::Boolean(flag) => flag.value().to_string(),
        Value::Datetime(time) => time.value().to_string(),
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(normalized).collect();
            format!("[{}]", items.join(","))
        }
        Value::InlineTable(table) => {
            let mut entries: Vec<String> = table
                .iter()
                .map(|(key, value)| format!("{key}={}", normalized(value)))
                .collect();
            entries.sort();
            format!("{{{}}}", entries.join(","))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SITE: &str = "# Our lab\n[site]\nname = 'Lab'\n";
    const OLD: Profile = Profile {
        name: "oven",
        text: r#"[profiles.oven]
poll = "1s"

[profiles.oven.tags]
target = { ask = "T?", unit = "K", access = "rw" }
power = { ask = "P?", unit = "W", access = "rw" }
"#,
    };
    const NEW: Profile = Profile {
        name: "oven",
        text: r#"[profiles.oven]
poll = '1s'

[profiles.oven.tags]
target = { ask = "T?", unit = "K", access = "rw", safe = 0, limits = { min = 0, max = 500 } }
power = { ask = "P?", unit = "%", access = "rw" }
"#,
    };

    fn site_with_old_copy() -> String {
        let limits = Limits {
            min: -1.0,
            max: 300.0,
        };
        let chosen = ["target", "power"]
            .map(|tag| (tag.to_owned(), limits))
            .into();
        let added = OLD.append_with_limits(SITE, "site.toml", &chosen).unwrap();
        format!("{added}\n# In the corner\n[devices.oven]\nprofile = 'oven'\n")
    }

    #[test]
    fn warning_names_the_keys_that_have_changed() {
        let site = site_with_old_copy().parse().unwrap();

        assert_eq!(OLD.check_copy(&site, "site.toml"), None);
        let warning = NEW.check_copy(&site, "site.toml").unwrap();
        assert!(
            warning
                .message
                .ends_with("in tags.target.safe, tags.target.limits.min, tags.power.unit"),
            "{warning}"
        );
    }

    #[test]
    fn edit_of_a_current_copy_is_not_reported() {
        let profile = Profile::ALL[0];
        let added = profile.append_to(SITE, "site.toml").unwrap();
        let edited = added.replace("driver = \"", "driver = \"other-");
        assert_eq!(Profile::outdated_copies(&edited, "site.toml"), []);

        let unmarked = edited.replace(&profile.revision_comment(), "");
        assert_eq!(Profile::outdated_copies(&unmarked, "site.toml").len(), 1);
    }

    #[test]
    fn update_keeps_the_limits_and_the_rest_of_the_file() {
        for newline in ["\n", "\r\n"] {
            let old = site_with_old_copy()
                .replace("unit = \"W\"", "unit = \"%\"")
                .replace('\n', newline);
            let updated = NEW.update_in(&old, "site.toml").unwrap().unwrap();

            let kept = Limits {
                min: 0.0,
                max: 300.0,
            };
            assert_eq!(updated.kept_limits["target"], kept);
            assert_eq!(updated.kept_limits["power"], Limits { min: -1.0, ..kept });
            assert_eq!(updated.replaced_keys, ["tags.target.limits.min"]);
            assert!(updated.text.starts_with(&SITE.replace('\n', newline)));
            assert!(updated.text.contains("# In the corner"));
            assert_eq!(
                updated.text.matches(newline).count(),
                updated.text.lines().count()
            );
            assert!(NEW.update_in(&updated.text, "site.toml").unwrap().is_none());
        }
        assert!(NEW.update_in(SITE, "site.toml").is_err());
    }

    #[test]
    fn update_names_each_edit_that_it_undoes() {
        let old = r#"[site]
name = 'Lab' # stays
# Ann has changed the query
[profiles.oven]
tags.target = { ask = "TEMP?", unit = "K", access = "rw", safe = 0 } # firmware 2
"#;
        let updated = NEW.update_in(old, "site.toml").unwrap().unwrap();

        assert_eq!(updated.replaced_keys, ["tags.target.ask"]);
        assert_eq!(
            updated.added_keys,
            ["poll", "tags.target.limits", "tags.power"]
        );
        assert_eq!(updated.removed_comment_lines, [3, 5]);
    }

    /// Returns a site file with only this profile of a release.
    fn released_copy(release: &str, name: &str) -> Option<String> {
        let mut site: DocumentMut = release.parse().unwrap();
        let profiles = site["profiles"].as_table_mut().unwrap();
        profiles.retain(|key, _| key == name);

        let is_released = !profiles.is_empty();
        is_released.then(|| format!("{SITE}{site}"))
    }

    #[test]
    fn every_released_copy_is_updated_and_keeps_its_tags() {
        for (release, profile) in RELEASED
            .iter()
            .flat_map(|it| Profile::ALL.iter().map(move |profile| (it, profile)))
        {
            let Some(old) = released_copy(release, profile.name) else {
                continue;
            };

            let updated = profile.update_in(&old, "site.toml").expect(profile.name);
            let new = updated.unwrap().text;
            assert!(new.ends_with(profile.text), "{}", profile.name);

            let [old, new] = [old, new].map(|text| text.parse::<DocumentMut>().unwrap());
            for (name, _) in tags_of(profile.copy_in(&old).unwrap()) {
                let key = format!("tags.{name}");
                let tag = item_at(profile.copy_in(&new).unwrap(), &key);
                assert!(tag.is_some(), "{}: {name}", profile.name);
            }
        }
    }

    #[test]
    fn edit_of_a_key_that_the_profile_has_dropped_is_refused() {
        let is_alicat = |profile: &&Profile| profile.name == "alicat-mc";
        let alicat = Profile::ALL.iter().find(is_alicat).unwrap();
        let edited = released_copy(RELEASED[0], alicat.name)
            .unwrap()
            .replace("equals = \"PSIA\"", "equals = \"barA\"");

        let error = alicat.update_in(&edited, "site.toml").unwrap_err();
        assert!(error.findings[0].message.ends_with(": alive"), "{error}");
    }

    #[test]
    fn update_that_would_lose_a_protection_is_refused() {
        let old = site_with_old_copy()
            .replace("poll = ", "on_lease_loss = 'safe'\npoll = ")
            .replace("ask = \"T?\"", "ask = 'TEMP?', ramp = 0.1, safe = 4");

        let error = NEW.update_in(&old, "site.toml").unwrap_err();
        let message = &error.findings[0].message;
        assert!(
            message.ends_with(
                ": on_lease_loss, tags.target.ramp, tags.target.safe, tags.power.unit, tags.power.limits"
            ),
            "{message}"
        );
    }
}
