//! Collects samples as arrays, one for each column, so that one SQL statement inserts many rows.

use labkeeper_recorder::{SeriesInfo, TimedValue};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio_postgres::types::ToSql;

/// The size at which a statement is sent. It holds about 3,000 rows, which outweigh the round
/// trips. A link of 256 kbit/s still carries it before the server ends the transaction as idle.
const BYTES_MAX: usize = 256 * 1024;
/// The size of a row without its tag, unit and text: the time, the number, a typical quality, and
/// the length fields.
const ROW_BYTES: usize = 48;

/// The parameters of one insert statement.
#[derive(Debug, Default)]
pub(super) struct Columns {
    time: Vec<SystemTime>,
    tag: Vec<String>,
    value: Vec<Option<f64>>,
    text: Vec<Option<String>>,
    quality: Vec<&'static str>,
    unit: Vec<String>,
    bytes: usize,
}

impl Columns {
    pub(super) fn push(&mut self, series: SeriesInfo<'_>, (time_ms, value): &TimedValue) {
        // PostgreSQL's `text` type cannot contain NUL.
        let without_nul = |text: &str| text.replace('\0', "\u{fffd}");
        let text = value.text.as_deref().map(without_nul);
        let SeriesInfo { tag, unit, .. } = series;
        self.bytes += ROW_BYTES + tag.len() + unit.len() + text.as_ref().map_or(0, String::len);

        // No sample is older than 1970.
        self.time
            .push(UNIX_EPOCH + Duration::from_millis(u64::try_from(*time_ms).unwrap_or(0)));
        self.tag.push(tag.to_owned());
        self.value.push(value.as_number());
        self.text.push(text);
        self.quality.push(value.quality_byte.quality().as_str());
        self.unit.push(without_nul(unit));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.time.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    /// Returns the arrays in the order time, tag, value, text, quality, unit.
    pub(super) fn parameters(&self) -> [&(dyn ToSql + Sync); 6] {
        [
            &self.time,
            &self.tag,
            &self.value,
            &self.text,
            &self.quality,
            &self.unit,
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_history::stored_value::StoredValue;
    use labkeeper_model::{BadReason, Quality, Value};

    fn series(tag: &'static str, unit: &'static str) -> SeriesInfo<'static> {
        SeriesInfo {
            tag,
            unit,
            kind: "f64",
        }
    }

    #[test]
    fn special_values_are_kept_and_nul_is_replaced() {
        let mut columns = Columns::default();
        for value in [
            StoredValue::new(Some(&Value::F64(-0.5)), Quality::Good),
            StoredValue::new(None, Quality::Bad(BadReason::Timeout)),
            StoredValue::new(Some(&Value::Text("\\.\n\\N\tdrop\0".into())), Quality::Good),
            StoredValue::new(Some(&Value::F64(f64::INFINITY)), Quality::Good),
        ] {
            columns.push(series("cryo/a/t", "K"), &(1_767_225_599_001, value));
        }
        assert_eq!(
            columns.time,
            [UNIX_EPOCH + Duration::from_millis(1_767_225_599_001); 4]
        );
        assert_eq!(columns.tag, ["cryo/a/t"; 4]);
        assert_eq!(columns.unit, ["K"; 4]);
        assert_eq!(columns.value, [Some(-0.5), None, None, Some(f64::INFINITY)]);
        assert_eq!(
            columns.text,
            [None, None, Some("\\.\n\\N\tdrop\u{fffd}".to_owned()), None]
        );
        assert_eq!(columns.quality, ["good", "bad:timeout", "good", "good"]);
    }

    #[test]
    fn long_texts_fill_a_statement_sooner() {
        let rows_until_full = |value: Value| {
            let sample = (0, StoredValue::new(Some(&value), Quality::Good));
            let mut columns = Columns::default();
            while !columns.is_full() {
                columns.push(series("cryo/chiller-1/t", ""), &sample);
            }
            columns.time.len()
        };
        assert_eq!(rows_until_full(Value::F64(1.0)), 4_096);
        assert_eq!(rows_until_full(Value::Text("x".repeat(192))), 1_024);
    }
}
