//! Parses `[history]` in `node.toml`: the directory, retention and disk quota for recorded samples.

use super::node::file_path;
use super::source::Table;
use super::values::{self, InvalidValue};
use labkeeper_history::placement::HistoryScope;
use std::path::{Path, PathBuf};
use std::time::Duration;
use toml::de::DeValue;

const DAY: Duration = Duration::from_secs(86_400);
const SCOPES: &[(HistoryScope, &str)] = &[
    (HistoryScope::All, "all"),
    (HistoryScope::Own, "own"),
    (HistoryScope::Nothing, "none"),
];
/// More copies than any site has nodes are a typing error.
const COPIES_MAX: u32 = 100;

/// Settings for a node's history storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryConfig {
    /// The history directory. A relative path is resolved against the directory of `node.toml`.
    pub dir: PathBuf,
    /// The retention period of samples.
    pub keep: Duration,
    /// The disk quota in bytes. `None` means half of the disk.
    pub disk: Option<u64>,
    /// The segments whose history the node keeps.
    pub segments: HistoryScope,
    /// The number of nodes that must keep each segment. The highest number of any node applies.
    pub copies: u32,
}

impl HistoryConfig {
    /// One month.
    const DEFAULT_RETENTION: Duration = Duration::from_secs(30 * 86_400);

    pub(super) fn read(table: Option<&Table<'_>>, data_dir: &Path, reach: &[String]) -> Self {
        let segments = table
            .and_then(|table| table.get("segments", values::keyword(SCOPES)))
            .unwrap_or_default();
        if let Some(table) =
            table.filter(|_| segments == HistoryScope::Nothing && !reach.is_empty())
        {
            let remedy = "use \"own\", or make the node a witness with reach = []";
            table.error(
                "segments",
                InvalidValue::new("is \"none\", but the node can control devices", remedy),
            );
        }

        let default_copies = if segments == HistoryScope::Own { 2 } else { 1 };
        Self {
            segments,
            copies: table
                .and_then(|table| table.get("copies", values::small_integer_in(1..=COPIES_MAX)))
                .unwrap_or(default_copies),
            dir: table
                .and_then(|table| table.get("dir", file_path))
                .unwrap_or_else(|| data_dir.join("history")),
            keep: table
                .and_then(|table| table.get("keep", retention))
                .unwrap_or(Self::DEFAULT_RETENTION),
            disk: table.and_then(|table| table.get("disk", values::disk_size)),
        }
    }
}

/// Parses the retention period. It must be at least a day, because history files cover whole days.
pub(super) fn retention(value: &DeValue<'_>) -> Result<Duration, InvalidValue> {
    let time = values::duration(value).map_err(|invalid| InvalidValue {
        remedy: "write it like \"30d\"".into(),
        ..invalid
    })?;
    if time < DAY {
        Err(InvalidValue::new(
            "is less than a day",
            "write it like \"30d\"",
        ))
    } else {
        Ok(time)
    }
}
