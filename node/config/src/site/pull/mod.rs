//! Takes the changes between two versions of the site configuration into a site file (ADR 0086).
//!
//! This module decides what the file should say. `rewrite` then changes its text.

mod rewrite;

use super::edit::{child, item_name, tree};
use super::read::SiteFile;
use crate::finding::ConfigError;
use crate::spreadsheet::ImportResult;
use labkeeper_model::ErrorCode;
use labkeeper_model::site::SiteSpec;
use std::collections::BTreeSet;
use toml::Value;

/// Changes a site file as `active` has changed since `base`. A key that the file has changed itself
/// keeps the file's value.
///
/// # Errors
/// Fails if the file is invalid, or if its own changes and the others do not make a valid
/// configuration together.
pub fn pull(
    (text, file): (&str, &str),
    base: &SiteSpec,
    active: &SiteSpec,
) -> Result<ImportResult, ConfigError> {
    let before = SiteFile::parse(text, file)?.site;
    let [base, active, own] = [base, active, &before].map(|site| Value::Table(tree(site)));
    let merged = merge(Some(&base), Some(&active), Some(&own))
        .and_then(|merged| toml::to_string(&merged).ok())
        .unwrap_or_default();

    let target = SiteFile::parse(&merged, &format!("{file} with the site's changes")).map_err(
        |mut error| {
            // The lines are those of a text that the user never sees.
            error
                .findings
                .iter_mut()
                .for_each(|finding| finding.line = None);
            error
        },
    )?;

    let text = rewrite::rewrite(text, &before, &target.site).ok_or_else(|| {
        ConfigError::unreadable(
            ErrorCode::SiteInvalid,
            file,
            "the changes cannot be written into this file; copy them from `site show`",
        )
    })?;
    Ok(ImportResult {
        after: SiteFile::parse(&text, file)?,
        text,
        before,
    })
}

/// Merges three versions of one key. Alarms are matched by name, and keep the order that they have
/// in the file.
fn merge(base: Option<&Value>, active: Option<&Value>, own: Option<&Value>) -> Option<Value> {
    let merge_key = |key: &str| {
        let [base, active, own] = [base, active, own].map(|parent| child(parent?, key));
        merge(base, active, own)
    };

    match (active, own) {
        _ if base == active => own.cloned(),
        (Some(Value::Table(active)), Some(Value::Table(own))) => {
            let keys: BTreeSet<&String> = own.keys().chain(active.keys()).collect();
            Some(Value::Table(
                keys.into_iter()
                    .filter_map(|key| Some((key.clone(), merge_key(key)?)))
                    .collect(),
            ))
        }
        (Some(Value::Array(active)), Some(Value::Array(own)))
            if own
                .iter()
                .chain(active)
                .all(|item| item_name(item).is_some()) =>
        {
            let mut seen = BTreeSet::new();
            let names = own
                .iter()
                .chain(active)
                .filter_map(item_name)
                .filter(|name| seen.insert(*name));
            Some(Value::Array(names.filter_map(merge_key).collect()))
        }
        _ if own == base => active.cloned(),
        _ => own.cloned(),
    }
}

#[cfg(test)]
mod tests;
