//! Parses `[audit]` in `node.toml`: the retention and the disk budget of the audit archive.

use super::history::retention;
use super::source::Table;
use super::values;
use std::time::Duration;

/// Settings for a node's audit archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuditConfig {
    /// The retention period of entries.
    pub keep: Duration,
    /// The disk budget in bytes.
    pub disk: u64,
    /// Missing entries before this number raise no alarm.
    pub accept_gaps_before: u64,
}

impl AuditConfig {
    /// Ten years of 365.25 days, which is the meaning of `"10y"`.
    const DEFAULT_RETENTION: Duration = Duration::from_secs(10 * 31_557_600);
    /// At the measured 85 bytes a setpoint, this holds ten years of four a minute. With its backup,
    /// it fits a small computer's disk.
    const DEFAULT_BUDGET_BYTES: u64 = 2_000_000_000;

    pub(super) fn read(table: Option<Table<'_>>) -> Self {
        let keys = table.as_ref();
        let accepted = keys
            .and_then(|table| table.get("accept_gaps_before", values::integer_in(0..=i64::MAX)));
        let config = Self {
            keep: keys
                .and_then(|table| table.get("keep", retention))
                .unwrap_or(Self::DEFAULT_RETENTION),
            disk: keys
                .and_then(|table| table.get("disk", values::disk_size))
                .unwrap_or(Self::DEFAULT_BUDGET_BYTES),
            accept_gaps_before: accepted.map_or(0, i64::unsigned_abs),
        };

        table.into_iter().for_each(Table::finish);
        config
    }
}
