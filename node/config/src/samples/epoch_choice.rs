//! Chooses the epoch of a file's numeric timestamps, and names each epoch that it has to assume.

use super::epoch::{CENTURY_OF_SECONDS, Epoch};
use super::quantum_design::{self, OpenTime};
use super::table::{PREAMBLE_ROWS_MAX, Table};
use super::time::{TimeParser, parse_number};
use super::units;
use crate::spreadsheet::diagnostics::Diagnostics;
use crate::values::InvalidValue;

/// Sets the epoch of `times` if the file shows it. Otherwise each number keeps the usual epoch of
/// its size. Returns `None`, and records an error, if the file contradicts itself.
pub(super) fn choose(
    table: &Table<'_>,
    open_time: Option<OpenTime>,
    times: &mut TimeParser,
    diagnostics: &mut Diagnostics,
) -> Option<()> {
    if times.epoch.is_some() {
        let mut rows = std::iter::once(&table.header).chain(&table.units);
        let unit_s = rows.find_map(|(_, row)| units::seconds_in(&table.columns.time_text(row)));
        times.unit_s = unit_s.unwrap_or(1.0);
        return Some(());
    }

    let mut counts = table
        .rows()
        .take(PREAMBLE_ROWS_MAX)
        .filter_map(|(number, row)| Some((number, parse_number(&table.columns.time_text(&row))?)));
    let Some((first_row, first_count)) = counts.next() else {
        return Some(());
    };

    if let Some(open_time) = open_time {
        return use_open_time(open_time, first_count, times, diagnostics);
    }

    if quantum_design::has_their_columns(&table.header.1)
        && CENTURY_OF_SECONDS.contains(&first_count)
    {
        times.epoch = Some(Epoch::QUANTUM_DESIGN);
        diagnostics.warning(
            first_row,
            "time",
            assumption(Epoch::QUANTUM_DESIGN, first_count, times),
        );
    }

    Some(())
}

/// The epochs that were inferred from the size of a file's timestamps.
pub(super) struct Assumptions {
    named: Vec<Epoch>,
    /// One warning for each epoch, with the first row that has it.
    pub(super) warnings: Vec<(usize, InvalidValue)>,
}

impl Assumptions {
    pub(super) fn new(table: &Table<'_>) -> Self {
        let mut named = vec![];
        if table
            .columns
            .time_text(&table.header.1)
            .to_lowercase()
            .contains("unix")
        {
            named.push(Epoch::Unix);
        }
        Self {
            named,
            warnings: vec![],
        }
    }

    /// Notes the epoch of a row's timestamp.
    pub(super) fn add(&mut self, row_number: usize, text: &str, times: &TimeParser) {
        if times.epoch.is_none()
            && let Some(count) = parse_number(text)
            && let Some(epoch) = Epoch::guess(count)
            && !self.named.contains(&epoch)
        {
            self.named.push(epoch);
            self.warnings
                .push((row_number, assumption(epoch, count, times)));
        }
    }
}

fn use_open_time(
    open_time: OpenTime,
    first_count: f64,
    times: &mut TimeParser,
    diagnostics: &mut Diagnostics,
) -> Option<()> {
    let Some(epoch) = open_time.epoch(first_count) else {
        let invalid = InvalidValue::new(
            format!(
                "the first row has the time {first_count}, which does not count from the same origin"
            ),
            format!(
                "specify the time at which the count was 0, like {}2025-01-01T00:00",
                times.hints.epoch
            ),
        );
        diagnostics.error(open_time.line, "FILEOPENTIME", invalid);
        return None;
    };

    if epoch != Epoch::QUANTUM_DESIGN {
        let invalid = InvalidValue::new(
            format!(
                "the times are counted from the opening of the file, at {}",
                open_time.local
            ),
            "they may be up to a minute early",
        );
        diagnostics.warning(open_time.line, "FILEOPENTIME", invalid);
    }

    times.epoch = Some(epoch);
    Some(())
}

fn assumption(epoch: Epoch, count: f64, times: &TimeParser) -> InvalidValue {
    let (description, name) = epoch.describe();
    let option = times.hints.epoch;

    InvalidValue::new(
        format!("{count} is read as {description}"),
        format!("check the dates, and confirm that with {option}{name}, or specify another epoch"),
    )
}
