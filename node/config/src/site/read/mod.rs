//! Parses and validates `site.toml`, the configuration that all nodes of a site share.
//!
//! ```text
//! text -> expand profiles -> parse keys and values -> SiteSpec -> model::site::check (whole site) -> map problems to lines
//! ```
//!
//! The result is either a valid site configuration or a list of all errors. This module does not compare it with the active configuration.
//! `site plan` does that.

pub(crate) mod alarm;
pub(crate) mod device;
mod display;
mod epics;
pub(crate) mod fence;
mod former_names;
pub(crate) mod profile;
pub(crate) mod python;
pub(crate) mod sections;
pub(crate) mod source;
pub(crate) mod tag;
pub(crate) mod warnings;

use crate::encoding::read_text;
use crate::finding::{ConfigError, Finding};
use crate::source::{Table, TomlSource};
use crate::values::{self, InvalidValue};
use labkeeper_model::ErrorCode;
use labkeeper_model::site::{Problem, SegmentSpec, SiteSpec, check};
use std::path::Path;

/// A valid site file.
#[derive(Clone, Debug, PartialEq)]
pub struct SiteFile {
    /// The validated site configuration.
    pub site: SiteSpec,
    /// Warnings about the file. Never contains an error.
    pub warnings: Vec<Finding>,
}

impl SiteFile {
    /// Reads and validates a file.
    ///
    /// # Errors
    /// Returns `site_unreadable` if the file cannot be read or is not TOML, or `site_invalid` with all errors if it is invalid.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        Self::parse(&read_text(path, ErrorCode::SiteUnreadable)?, &path.display().to_string())
    }

    /// Parses and validates the text of a file. `file` is the name used in messages.
    ///
    /// # Errors
    /// See [`SiteFile::load`].
    pub fn parse(text: &str, file: &str) -> Result<Self, ConfigError> {
        Self::parse_with(text, file, |_| vec![])
    }

    /// Like [`SiteFile::parse`], but also reports the problems that `extra_checks` finds, with their lines. Some checks need code outside
    /// this crate. For example, only a driver can validate its own patterns.
    pub fn parse_with(text: &str, file: &str, extra_checks: impl FnOnce(&SiteSpec) -> Vec<Problem>) -> Result<Self, ConfigError> {
        let mut source = TomlSource::parse(file, text);
        if !source.is_readable() {
            return Err(ConfigError { code: ErrorCode::SiteUnreadable, findings: source.into_findings() });
        }
        if !profile::expand(&mut source) {
            return Err(ConfigError { code: ErrorCode::SiteInvalid, findings: source.into_findings() });
        }
        let site = read_site(&source);
        check_whole_site(&source, &site, extra_checks(&site));
        let findings = profile::dedup_findings(source.into_findings());
        if findings.iter().any(Finding::is_error) {
            return Err(ConfigError { code: ErrorCode::SiteInvalid, findings });
        }
        Ok(Self { site, warnings: findings })
    }
}

/// Validates the site as a whole, and reports each problem at the line of its key.
///
/// `site` lacks any tag with an invalid register or type, and any device with an invalid segment, driver or address. Follow-on errors from
/// these omissions are suppressed, because they disappear once the cause is fixed.
fn check_whole_site(source: &TomlSource<'_>, site: &SiteSpec, extra_problems: Vec<Problem>) {
    let invalid_keys = source.error_keys();
    let is_invalid = |path: &[String]| {
        let key = path.join(".");
        let prefix = format!("{key}.");
        invalid_keys.contains(&key) || invalid_keys.range(prefix.clone()..).next().is_some_and(|invalid| invalid.starts_with(&prefix))
    };
    // An expression would treat an unparsable tag as missing, so expressions are checked only if there are no parse errors.
    let expressions = if invalid_keys.is_empty() { labkeeper_expression::check_site(site) } else { vec![] };
    for problem in
        check(site).into_iter().chain(expressions).chain(warnings::warnings(site)).chain(former_names::check(site)).chain(extra_problems)
    {
        let path = &problem.path;
        let is_follow_on = match path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["devices", _, "segment"] => is_invalid(&["segments".to_owned()]),
            ["devices", _, "tags", _, "verify", "readback"] => is_invalid(&path[..3]),
            ["devices", device, "on_lease_loss"] | ["devices", device, "heartbeat" | "alive", "tag"] => {
                is_invalid(&["devices", device, "tags"].map(str::to_owned))
            }
            ["devices", _, "tags", _, ..] => is_invalid(&path[..4]),
            _ => is_invalid(path),
        };
        if !is_follow_on {
            // The remedy is a stored text, so the hint is added here.
            let mixes_powers = problem.remedy.ends_with("the same dimension") && problem.message.contains('^');
            let hint = if mixes_powers { ", or write a polynomial with number(x, UNIT)" } else { "" };
            source.add_at_path(problem.severity, path, InvalidValue::new(problem.message.clone(), format!("{}{hint}", problem.remedy)));
        }
    }
}

fn read_site(source: &TomlSource<'_>) -> SiteSpec {
    let root = source.root();
    let (name, failback, timezone, phone_writes, resume_within, resume_unattended) = match root.table("site") {
        Some(table) => {
            let name = table.require("name", "\"the lab's name\"", values::text);
            let failback = table.get("failback", fence::failback);
            let timezone = table.get("timezone", display::timezone);
            let phone_writes = table.get("phone_writes", values::flag);
            let resume_within = table.get("resume_within", values::duration);
            let resume_unattended = table.get("resume_unattended", values::flag);
            table.finish();
            (name, failback, timezone, phone_writes, resume_within, resume_unattended)
        }
        None => {
            if !root.has("site") {
                root.error("site", InvalidValue::new("is missing", "add a table [site] with name = \"the lab's name\""));
            }
            (None, None, None, None, None, None)
        }
    };
    let segments = root.tables("segments").into_iter().map(|(name, table)| (name, read_segment(table))).collect();
    let devices =
        root.tables("devices").into_iter().filter_map(|(name, table)| Some((name.clone(), device::read(table, &name)?))).collect();
    let site = SiteSpec {
        name: name.unwrap_or_default(),
        failback: failback.unwrap_or(Some(SiteSpec::FAILBACK_DEFAULT)),
        timezone: timezone.unwrap_or_default(),
        phone_writes: phone_writes.unwrap_or_default(),
        resume_within: resume_within.unwrap_or(SiteSpec::RESUME_WITHIN_DEFAULT),
        resume_unattended: resume_unattended.unwrap_or_default(),
        segments,
        devices,
        groups: root.tables("groups").into_iter().filter_map(|(name, table)| Some((name, sections::group(table)?))).collect(),
        conditions: root.tables("conditions").into_iter().filter_map(|(name, table)| Some((name, sections::condition(table)?))).collect(),
        interlocks: root.tables("interlocks").into_iter().filter_map(|(name, table)| Some((name, sections::interlock(table)?))).collect(),
        classes: root.tables("classes").into_iter().map(|(name, table)| (name, alarm::class(table))).collect(),
        routes: root.tables("notify").into_iter().map(|(name, table)| (name, sections::route(table))).collect(),
        mail: root.table("mail").and_then(sections::mail).map(Box::new),
        sinks: root.tables("sinks").into_iter().filter_map(|(name, table)| Some((name, sections::sink(table)?))).collect(),
        publish: root.tables("publish").into_iter().filter_map(|(name, table)| Some((name, device::publish(table)?))).collect(),
    };
    root.mark_known(&["profiles"]);
    root.finish();
    site
}

fn read_segment(table: Table<'_>) -> SegmentSpec {
    let description = table.get("description", values::text).unwrap_or_default();
    let home = table.get("home", values::name);
    table.finish();
    SegmentSpec { description, home }
}
