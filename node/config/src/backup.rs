//! Parses `[backup]` in `node.toml`: the directory, interval and retention of automatic backups.

use super::node::file_path;
use super::source::Table;
use super::values::{self, InvalidValue};
use std::path::{Path, PathBuf};
use std::time::Duration;
use toml::de::DeValue;

/// Settings for a node's automatic backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupConfig {
    /// The backup directory. A relative path is resolved against the directory of `node.toml`.
    pub dir: PathBuf,
    /// The interval between backups. An alarm is raised when the latest backup is twice this old.
    pub every: Duration,
    /// The number of backups to retain.
    pub keep: u16,
    /// The directory to which finished history files are copied, if any. A relative path is
    /// resolved like `dir`.
    pub history_dir: Option<PathBuf>,
}

impl BackupConfig {
    const DEFAULT_INTERVAL: Duration = Duration::from_secs(86_400);
    /// The default number of backups. With daily backups, it is enough to undo a mistake made
    /// before a two-week holiday. These backups typically take 56 MB.
    const DEFAULT_KEEP: u16 = 14;

    pub(super) fn read(table: Option<Table<'_>>, data_dir: &Path) -> Self {
        let keys = table.as_ref();
        let config = Self {
            dir: keys
                .and_then(|table| table.get("dir", file_path))
                .unwrap_or_else(|| data_dir.join("backup")),
            every: keys
                .and_then(|table| table.get("every", interval))
                .unwrap_or(Self::DEFAULT_INTERVAL),
            keep: keys
                .and_then(|table| table.get("keep", values::small_integer_in(1..=u16::MAX)))
                .unwrap_or(Self::DEFAULT_KEEP),
            history_dir: keys.and_then(|table| table.get("history_dir", file_path)),
        };

        table.into_iter().for_each(Table::finish);
        config
    }
}

/// Parses the backup interval. It must be at least a second, because that is the resolution of the
/// file names.
fn interval(value: &DeValue<'_>) -> Result<Duration, InvalidValue> {
    let time = values::duration(value)?;
    if time.as_secs() == 0 {
        Err(InvalidValue::new(
            "is less than a second",
            "write it like \"24h\"",
        ))
    } else {
        Ok(time)
    }
}
