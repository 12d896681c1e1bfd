//! Parses and validates `site.toml`, the configuration that all nodes of a site share.
//!
//! ```text
//! text -> expand profiles -> parse keys and values -> SiteSpec -> model::site::check (whole site) -> map problems to lines
//! ```
//!
//! The result is either a valid site configuration or a list of all errors. This module does not
//! compare it with the active configuration. `site plan` does that.

pub(crate) mod device;
mod display;
pub(crate) mod format;
mod former_names;
mod hours_zone;
mod profile;
pub(crate) mod source;
mod table;
mod tag;
mod warnings;

use super::safety_warnings::safety_warnings;
use crate::encoding::read_text;
use crate::finding::{ConfigError, Finding};
use crate::source::{Table, TomlSource};
use crate::values::InvalidValue;
use labkeeper_model::site::keys::{self, Case, Section};
use labkeeper_model::site::{EpicsPublish, Problem, PublishSpec, SiteSpec, check};
use labkeeper_model::{ErrorCode, Name, TagPath};
use std::collections::BTreeMap;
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
    /// Returns `site_unreadable` if the file cannot be read or is not TOML, or `site_invalid` with
    /// all errors if it is invalid.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        Self::parse(
            &read_text(path, ErrorCode::SiteUnreadable)?,
            &path.display().to_string(),
        )
    }

    /// Parses and validates the text of a file. `file` is the name used in messages.
    pub fn parse(text: &str, file: &str) -> Result<Self, ConfigError> {
        Self::parse_with(text, file, |_| vec![])
    }

    /// Like [`SiteFile::parse`], but also reports the problems that `extra_checks` finds, with
    /// their lines. Some checks need code outside this crate. For example, only a driver can
    /// validate its own patterns.
    pub fn parse_with(
        text: &str,
        file: &str,
        extra_checks: impl FnOnce(&SiteSpec) -> Vec<Problem>,
    ) -> Result<Self, ConfigError> {
        Self::parse_beside(text, file, BTreeMap::new(), extra_checks)
    }

    /// Like [`SiteFile::parse_with`], for a text that leaves out some devices of the site.
    pub(super) fn parse_beside(
        text: &str,
        file: &str,
        other_devices: BTreeMap<Name, labkeeper_model::site::DeviceSpec>,
        extra_checks: impl FnOnce(&SiteSpec) -> Vec<Problem>,
    ) -> Result<Self, ConfigError> {
        let mut source = TomlSource::parse(file, text);
        if !source.is_readable() {
            return Err(ConfigError {
                code: ErrorCode::SiteUnreadable,
                findings: source.into_findings(),
            });
        }

        if !profile::expand(&mut source) {
            return Err(ConfigError {
                code: ErrorCode::SiteInvalid,
                findings: source.into_findings(),
            });
        }

        let mut site = read_site(&source);
        site.devices.extend(other_devices);
        check_whole_site(&source, &site, extra_checks(&site));
        let findings = profile::dedup_findings(source.into_findings());
        if findings.iter().any(Finding::is_error) {
            return Err(ConfigError {
                code: ErrorCode::SiteInvalid,
                findings,
            });
        }

        Ok(Self {
            site,
            warnings: findings,
        })
    }
}

/// Validates the site as a whole, and reports each problem at the line of its key.
///
/// `site` lacks any tag with an invalid register or type, and any device with an invalid segment,
/// driver or address. Follow-on errors from these omissions are suppressed, because they disappear
/// once the cause is fixed.
fn check_whole_site(source: &TomlSource<'_>, site: &SiteSpec, extra_problems: Vec<Problem>) {
    let invalid_keys = source.error_keys();
    let is_invalid = |path: &[String]| {
        let key = path.join(".");
        let prefix = format!("{key}.");
        invalid_keys.contains(&key)
            || invalid_keys
                .range(prefix.clone()..)
                .next()
                .is_some_and(|invalid| invalid.starts_with(&prefix))
    };
    let is_omitted = |tag: TagPath| {
        let path = ["devices", tag.device(), "tags", tag.tag()].map(str::to_owned);
        site.tag(&tag).is_none()
            && is_invalid(if site.devices.contains_key(tag.device()) {
                &path
            } else {
                &path[..2]
            })
    };

    // An expression would treat an unparsable tag as missing, so expressions are checked only if
    // there are no parse errors.
    let expressions = if invalid_keys.is_empty() {
        labkeeper_expression::check_site(site)
    } else {
        vec![]
    };

    for problem in check(site)
        .into_iter()
        .chain(expressions)
        .chain(warnings::warnings(site))
        .chain(hours_zone::warnings(site))
        .chain(safety_warnings(site))
        .chain(former_names::check(site))
        .chain(extra_problems)
    {
        let path = &problem.path;
        let is_follow_on = match path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["devices", _, "segment"] => is_invalid(&["segments".to_owned()]),
            ["devices", _, "tags", _, "verify", "readback"] => is_invalid(&path[..3]),
            ["devices", device, "on_lease_loss" | "requirements"]
            | ["devices", device, "alive", "also", "tag"]
            | ["devices", device, "heartbeat" | "alive", "tag"] => {
                is_invalid(&["devices", device, "tags"].map(str::to_owned))
            }
            ["devices", _, "tags", _, ..] => is_invalid(&path[..4]),
            _ => is_invalid(path),
        };
        let names_omitted_tag = problem
            .message
            .split(' ')
            .filter_map(|word| TagPath::parse(word).ok())
            .any(is_omitted);

        if !is_follow_on && !names_omitted_tag {
            // The remedy cannot depend on the unit without changing what older feature levels
            // store, so the hint is added here.
            let mixes_powers = problem.remedy == labkeeper_model::msg!(use_same_dimension)
                && problem.message.contains('^');
            let hint = if mixes_powers {
                ", or write a polynomial with number(x, UNIT)"
            } else {
                ""
            };
            source.add_at_path(
                problem.severity,
                path,
                InvalidValue::new(problem.message.clone(), format!("{}{hint}", problem.remedy)),
            );
        }
    }
}

fn read_site(source: &TomlSource<'_>) -> SiteSpec {
    let root = source.root();
    let mut site = SiteSpec::default();
    if let Some(table) = root.table("site") {
        let (settings, _) = table::read_keys(&table, &keys::SITE.keys, &mut Case::default());
        table.finish();
        site = keys::SITE.set(site, settings);
    } else if !root.has("site") {
        root.error(
            "site",
            InvalidValue::new(
                "is missing",
                "add a table [site] with name = \"the lab's name\"",
            ),
        );
    }

    site.segments = read_named(&root, "segments", &keys::SEGMENT);
    site.devices = root
        .tables("devices")
        .into_iter()
        .filter_map(|(name, table)| Some((name.clone(), device::read(table, &name)?)))
        .collect();
    site.groups = read_named(&root, "groups", &keys::GROUP);
    site.conditions = read_named(&root, "conditions", &keys::CONDITION);
    site.interlocks = read_named(&root, "interlocks", &keys::INTERLOCK);
    site.classes = read_named(&root, "classes", &keys::CLASS);
    site.routes = read_named(&root, "notify", &keys::ROUTE);
    site.mail = root
        .table("mail")
        .and_then(|table| table::read(table, &keys::MAIL))
        .map(Box::new);
    site.watchdog = root
        .table("watchdog")
        .and_then(|table| table::read(table, &keys::WATCHDOG))
        .map(Box::new);
    site.sinks = read_named(&root, "sinks", &keys::SINK);
    site.publish = root
        .tables("publish")
        .into_iter()
        .filter_map(|(name, table)| Some((name, read_publish(table)?)))
        .collect();

    root.mark_known(&["profiles"]);
    root.finish();
    site
}

fn read_named<T>(root: &Table<'_>, key: &'static str, section: &Section<T>) -> BTreeMap<Name, T> {
    root.tables(key)
        .into_iter()
        .filter_map(|(name, table)| Some((name, table::read(table, section)?)))
        .collect()
}

fn read_publish(table: Table<'_>) -> Option<PublishSpec> {
    let is_epics = table.has("epics");
    let (settings, is_complete) = table::read_keys(
        &table,
        &keys::PUBLISH.keys,
        &mut Case {
            is_epics,
            ..Case::default()
        },
    );
    table.finish();

    let prefix = if is_epics {
        EpicsPublish::PREFIX_DEFAULT
    } else {
        PublishSpec::PREFIX_DEFAULT
    };
    is_complete.then(|| {
        keys::PUBLISH.set(
            PublishSpec {
                prefix: prefix.to_owned(),
                ..PublishSpec::default()
            },
            settings,
        )
    })
}
