//! Parses the values of one tag, and collects them as samples.

use super::units;
use crate::spreadsheet::cell::{DecimalSeparator, flag, number, unescape};
use crate::values::InvalidValue;
use labkeeper_history::query::SampleRun;
use labkeeper_history::series::Series as SeriesName;
use labkeeper_history::stored_value::{QualityByte, StoredValue};
use labkeeper_model::site::{TagSpec, ValueType};
use labkeeper_model::{BadReason, Quality, UncertainReason, Value};
use std::collections::BTreeSet;

/// Markers that loggers write for a missing value.
const MISSING_VALUE_MARKERS: &[&str] = &[
    "nan", "n/a", "na", "null", "none", "-", "\u{2212}", "--", "---", "ol", "err", "error", "inf",
    "-inf",
];
/// The qualities of a good value and of a missing value.
const GOOD: u8 = 1;
pub(super) const NO_VALUE: &str = "bad:device_error";
/// The largest error, in counts, that floating-point arithmetic causes when a value is converted
/// back to its raw integer.
const RAW_ERROR_MAX: f64 = 1e-3;

/// The samples parsed so far for one tag.
pub(super) struct Series<'t> {
    pub(super) name: SeriesName,
    /// The tag's configuration, if the site has the tag.
    spec: Option<&'t TagSpec>,
    run: SampleRun,
    /// The row number of each sample in `run`.
    row_numbers: Vec<usize>,
    /// The rows whose sample a later row has replaced.
    replaced: Vec<usize>,
    /// The last unit that `check_row_unit` accepted. The check is too slow to repeat for each row.
    accepted_unit: String,
}

impl<'t> Series<'t> {
    pub(super) fn new(name: SeriesName, spec: Option<&'t TagSpec>, unit: &str) -> Self {
        let run = SampleRun {
            unit: unit.to_owned(),
            ..SampleRun::default()
        };
        Self {
            name,
            spec,
            run,
            row_numbers: vec![],
            replaced: vec![],
            accepted_unit: String::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.row_numbers.is_empty()
    }

    /// Checks the unit that a row gives. If the unit may belong to another column, it counts only
    /// if it is a unit of the tag's quantity. An undeclared tag without a unit takes the unit of
    /// its first row.
    pub(super) fn check_row_unit(
        &mut self,
        unit: &str,
        is_shared: bool,
    ) -> Result<(), InvalidValue> {
        if unit == self.accepted_unit {
            return Ok(());
        }
        if !is_shared && self.spec.is_none() && self.run.unit.is_empty() {
            unit.clone_into(&mut self.run.unit);
        }
        if !is_shared || units::is_convertible(unit, &self.run.unit) {
            units::check(unit, &self.name.tag, &self.run.unit)?;
        }
        unit.clone_into(&mut self.accepted_unit);
        Ok(())
    }

    /// Parses a cell. If the file gives no quality for a reading, the tag's `invalid` and `valid`
    /// determine it. The value of an undeclared tag is text only if it is in the column `text`.
    pub(super) fn parse(
        &self,
        cell: &str,
        in_text_column: bool,
        quality: Option<u8>,
        decimals: DecimalSeparator,
    ) -> Result<Option<StoredValue>, InvalidValue> {
        let is_text = self.spec.map_or(in_text_column, |spec| {
            matches!(spec.value_type, ValueType::Text(_))
        });
        let value = parse_value(cell, is_text, quality, decimals)?;
        let spec = self
            .spec
            .filter(|_| quality.is_none() && !self.name.is_setpoint);
        let reading = value.as_ref().and_then(StoredValue::as_number);
        Ok(spec
            .zip(reading)
            .and_then(|(spec, reading)| flag_invalid_reading(spec, reading))
            .or(value))
    }

    /// Adds the sample of a row.
    pub(super) fn push(&mut self, row_number: usize, time_ms: i64, value: StoredValue) {
        if self.run.rows.time_ms.last() == Some(&time_ms) {
            self.replaced.extend(self.row_numbers.pop());
        }
        self.row_numbers.push(row_number);
        self.run.rows.push(time_ms, value);
    }

    /// Returns the samples, sorted by time. Adds each row that has the same time as a later row to
    /// `replaced`.
    pub(super) fn finish(mut self, replaced: &mut BTreeSet<usize>) -> (SeriesName, SampleRun) {
        replaced.extend(self.replaced);
        if !self.run.rows.time_ms.is_sorted() {
            let mut sorted: Vec<(i64, usize)> = self
                .run
                .rows
                .time_ms
                .iter()
                .copied()
                .zip(self.row_numbers)
                .collect();
            sorted.sort_unstable();
            replaced.extend(
                sorted
                    .windows(2)
                    .filter(|pair| pair[0].0 == pair[1].0)
                    .map(|pair| pair[0].1),
            );
            self.run.rows.sort_and_dedup();
        }
        (self.name, self.run)
    }
}

/// Returns the sample for a reading that is one of the tag's codes, or is outside its
/// `valid` range.
fn flag_invalid_reading(spec: &TagSpec, reading: f64) -> Option<StoredValue> {
    let raw = (reading - spec.offset) / spec.scale;
    let raw = if !spec.is_unscaled() && (raw - raw.round()).abs() < RAW_ERROR_MAX {
        raw.round()
    } else {
        raw
    };
    if let Some(side) = spec.side_of_code(spec.value_type, raw) {
        return Some(match spec.bound_value(side) {
            Some(value) => StoredValue::new(Some(&value), Quality::Good),
            None => StoredValue::new(None, Quality::Bad(side.reason())),
        });
    }
    if spec.invalid.contains(spec.value_type, raw) {
        return Some(StoredValue::new(None, Quality::Bad(BadReason::NoValue)));
    }
    let is_outside = spec
        .valid
        .is_some_and(|valid| !(valid.min..=valid.max).contains(&reading));
    is_outside.then(|| {
        StoredValue::new(
            Some(&Value::F64(reading)),
            Quality::Uncertain(UncertainReason::OutOfRange),
        )
    })
}

/// Returns the numeric code of a quality keyword.
pub(super) fn quality_code(keyword: &str) -> Option<u8> {
    (GOOD..64).find(|number| QualityByte(*number).quality().as_str() == keyword)
}

/// Parses a cell. Returns `None` for an empty cell, unless it has a quality other than good.
fn parse_value(
    cell: &str,
    is_text: bool,
    quality: Option<u8>,
    decimals: DecimalSeparator,
) -> Result<Option<StoredValue>, InvalidValue> {
    let trimmed = cell.trim();
    let quality_or_good = quality.unwrap_or(GOOD);
    if trimmed.is_empty() {
        return Ok(quality
            .filter(|quality| *quality != GOOD)
            .map(|quality| StoredValue::from_columns(None, None, quality)));
    }
    if is_text {
        return Ok(Some(StoredValue::from_columns(
            None,
            Some(unescape(cell)),
            quality_or_good,
        )));
    }
    // Spreadsheets write formula errors with a leading `#`.
    if trimmed.starts_with('#') || MISSING_VALUE_MARKERS.contains(&trimmed.to_lowercase().as_str())
    {
        let quality = quality
            .filter(|quality| *quality != GOOD)
            .or_else(|| quality_code(NO_VALUE));
        return Ok(Some(StoredValue::from_columns(
            None,
            None,
            quality.unwrap_or(GOOD),
        )));
    }
    // An `f64` cannot represent all integers above 2^53, so these are stored as text.
    if trimmed
        .parse::<i128>()
        .is_ok_and(|integer| integer.unsigned_abs() > 1 << 53)
    {
        return Ok(Some(StoredValue::from_columns(
            None,
            Some(trimmed.to_owned()),
            quality_or_good,
        )));
    }
    if trimmed.starts_with(char::is_alphabetic)
        && let Ok(flag) = flag(trimmed)
    {
        return Ok(Some(StoredValue::from_columns(
            Some(f64::from(u8::from(flag))),
            None,
            quality_or_good,
        )));
    }
    number(trimmed, decimals).map(|number| {
        Some(StoredValue::from_columns(
            Some(number),
            None,
            quality_or_good,
        ))
    })
}
