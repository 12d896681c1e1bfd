//! Parses the values of one tag, and collects them as samples.

use super::conversion::{self, Conversion};
use super::unit_check::UnitCheck;
use crate::spreadsheet::cell::{DecimalSeparator, flag, number, unescape};
use crate::values::InvalidValue;
use labkeeper_history::query::SampleRun;
use labkeeper_history::series::Series as SeriesName;
use labkeeper_history::stored_value::{QualityByte, StoredValue};
use labkeeper_model::site::{TagSpec, ValueType};
use labkeeper_model::{BadReason, Quality, UncertainReason, Value};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

/// Markers that loggers write for a missing value.
const MISSING_VALUE_MARKERS: &[&str] = &[
    "nan", "n/a", "na", "null", "none", "-", "\u{2212}", "--", "---", "ol", "err", "error", "inf",
    "-inf", "burnout", "burn out",
];
/// Markers that loggers write for a value above or below the measuring range.
const OVER_RANGE_MARKERS: &[&str] = &["+over", "over", "+ol", "ovld", "overload", "overflow"];
const UNDER_RANGE_MARKERS: &[&str] = &["-over", "under", "-ol", "-ovld"];
/// SCPI instruments report an overload as 9.9E37 with a sign, and a missing value as 9.91E37
/// (SCPI 1999, volume 1, 7.2.1.4 and 7.2.1.5). The ranges allow for rounding.
const SCPI_INFINITY: Range<f64> = 9.895e37..9.905e37;
const SCPI_NOT_A_NUMBER: Range<f64> = 9.905e37..9.915e37;
/// Recorders, such as those of Yokogawa, write codes with the largest exponent of two digits.
const RECORDER_CODES: Range<f64> = 1e99..1e100;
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
    unit_check: UnitCheck,
    /// The unit in the header of the column. It is empty if there is none.
    column_unit: String,
    /// The conversion of the next sample.
    conversion: Option<Conversion>,
    /// The distinct warnings about units, each with its first row.
    pub(super) warnings: Vec<(usize, InvalidValue)>,
}

impl<'t> Series<'t> {
    pub(super) fn new(name: SeriesName, spec: Option<&'t TagSpec>, unit_check: UnitCheck) -> Self {
        let run = SampleRun {
            unit: unit_check.tag_unit.clone(),
            ..SampleRun::default()
        };
        Self {
            name,
            spec,
            run,
            row_numbers: vec![],
            replaced: vec![],
            accepted_unit: String::new(),
            unit_check,
            column_unit: String::new(),
            conversion: None,
            warnings: vec![],
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.row_numbers.is_empty()
    }

    /// Checks the unit that the file gives for all samples of this series.
    pub(super) fn check_column_unit(
        &mut self,
        row_number: usize,
        unit: &str,
    ) -> Result<(), InvalidValue> {
        unit.clone_into(&mut self.column_unit);
        self.use_unit(row_number, unit)
    }

    /// Checks the unit that a row gives. If the unit may belong to another column, it counts only
    /// if it is a unit of the tag's quantity. An undeclared tag without a unit takes the unit of
    /// its first row.
    pub(super) fn check_row_unit(
        &mut self,
        row_number: usize,
        unit: &str,
        is_shared: bool,
    ) -> Result<(), InvalidValue> {
        if unit == self.accepted_unit {
            return Ok(());
        }
        if !is_shared && self.spec.is_none() && self.run.unit.is_empty() {
            unit.clone_into(&mut self.run.unit);
            unit.clone_into(&mut self.unit_check.tag_unit);
        }

        let is_own = if is_shared {
            self.column_unit.is_empty() && conversion::is_convertible(unit, &self.run.unit)
        } else {
            !unit.is_empty()
        };
        if is_own {
            self.use_unit(row_number, unit)?;
        } else {
            self.use_unit(row_number, &self.column_unit.clone())?;
            let has_room = self.warnings.len() < super::REPORTED_ROWS_MAX;
            if has_room && self.column_unit.is_empty() && !conversion::is_known(unit) {
                self.warn_of_possible_unit(row_number, unit);
            }
        }

        unit.clone_into(&mut self.accepted_unit);
        Ok(())
    }

    /// Warns about a text that is ignored, although it may be the unit of the values.
    pub(super) fn warn_of_possible_unit(&mut self, row_number: usize, text: &str) {
        if let Some(warning) = self.unit_check.doubt(text) {
            self.warn(row_number, warning);
        }
    }

    fn use_unit(&mut self, row_number: usize, unit: &str) -> Result<(), InvalidValue> {
        let accepted = self.unit_check.check(unit)?;

        self.conversion = accepted.conversion;
        for warning in accepted.warnings {
            self.warn(row_number, warning);
        }
        Ok(())
    }

    fn warn(&mut self, row_number: usize, warning: InvalidValue) {
        let is_new = self
            .warnings
            .iter()
            .all(|(_, earlier)| earlier.message != warning.message);
        if is_new && self.warnings.len() < super::REPORTED_ROWS_MAX {
            self.warnings.push((row_number, warning));
        }
    }

    /// Parses a cell. The value of an undeclared tag is text only if it is in the column `text`.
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
        parse_value(cell, is_text, quality, decimals)
    }

    /// Converts a parsed value to the tag's unit. If the file gives no quality for a reading, the
    /// error codes and the tag's `valid` determine it.
    pub(super) fn to_sample(&self, value: StoredValue, has_quality: bool) -> StoredValue {
        let Some(in_file) = value.as_number() else {
            return value;
        };
        let is_judged = !has_quality && !self.name.is_setpoint;
        let spec = self.spec.filter(|_| is_judged);

        // An error code has no unit, so it is recognized before the conversion.
        if let Some(sample) = spec.and_then(|spec| flag_code(spec, in_file)) {
            return sample;
        }
        if is_judged && let Some(reason) = reserved_number(in_file) {
            return StoredValue::new(None, Quality::Bad(reason));
        }

        let number = self
            .conversion
            .map_or(in_file, |conversion| conversion.apply(in_file));
        if !number.is_finite() {
            return StoredValue::new(None, Quality::Bad(BadReason::NoValue));
        }
        if let Some(valid) = spec.and_then(|spec| spec.valid)
            && !(valid.min..=valid.max).contains(&number)
        {
            let quality = Quality::Uncertain(UncertainReason::OutOfRange);
            return StoredValue::new(Some(&Value::F64(number)), quality);
        }

        StoredValue { number, ..value }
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

/// Returns the sample for a reading that is one of the tag's codes.
fn flag_code(spec: &TagSpec, reading: f64) -> Option<StoredValue> {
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
    None
}

/// Returns the meaning of a number that instruments write in place of a value.
fn reserved_number(number: f64) -> Option<BadReason> {
    if SCPI_INFINITY.contains(&number) {
        Some(BadReason::OverRange)
    } else if SCPI_INFINITY.contains(&-number) {
        Some(BadReason::UnderRange)
    } else if SCPI_NOT_A_NUMBER.contains(&number.abs()) || RECORDER_CODES.contains(&number.abs()) {
        Some(BadReason::NoValue)
    } else {
        None
    }
}

/// Returns the meaning of a marker for a value outside the measuring range. Graphtec loggers fill
/// the cell with signs.
fn range_marker(lowercase: &str) -> Option<BadReason> {
    let is_filled_with = |sign: char| lowercase.len() > 3 && lowercase.chars().all(|c| c == sign);

    if is_filled_with('+') || OVER_RANGE_MARKERS.contains(&lowercase) {
        Some(BadReason::OverRange)
    } else if is_filled_with('-') || UNDER_RANGE_MARKERS.contains(&lowercase) {
        Some(BadReason::UnderRange)
    } else {
        None
    }
}

/// Removes the spaces with which a logger aligns the digits of a number, as in `-  2.5`.
fn without_padding(cell: &str) -> Cow<'_, str> {
    if cell.starts_with("+ ") || cell.starts_with("- ") {
        let (sign, digits) = cell.split_at(1);
        Cow::Owned([sign, digits.trim_start()].concat())
    } else {
        Cow::Borrowed(cell)
    }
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

    let lowercase = trimmed.to_lowercase();
    if let Some(reason) = range_marker(&lowercase) {
        return Ok(Some(StoredValue::new(None, Quality::Bad(reason))));
    }
    // Spreadsheets write formula errors with a leading `#`.
    if trimmed.starts_with('#') || MISSING_VALUE_MARKERS.contains(&lowercase.as_str()) {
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

    number(&without_padding(trimmed), decimals).map(|number| {
        Some(StoredValue::from_columns(
            Some(number),
            None,
            quality_or_good,
        ))
    })
}
