//! Draws a sparkline: one character for each part of the time range, with a dot where there is no
//! data.

use super::TimeRange;
use labkeeper_history::wire::Row;
use labkeeper_proto::v1;

const LEVELS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// The character for a part without data.
const GAP: char = '·';

/// Divides the time range into `width` parts, and draws the value at the end of each.
pub(super) fn line(
    rows: &[Row<'_>],
    gaps: &[v1::HistoryGap],
    range: TimeRange,
    width: usize,
) -> String {
    let length = range.to_ms.saturating_sub(range.from_ms);
    let parts = i64::try_from(width).unwrap_or(1).max(1);

    let value_at = |part: i64| {
        let begin = range.from_ms + length / parts * part;
        let end = range.from_ms + length / parts * (part + 1);
        if gaps
            .iter()
            .any(|gap| gap.from_unix_ms <= begin && end <= gap.to_unix_ms)
        {
            return None;
        }

        let row = rows
            .partition_point(|row| row.time_ms < end)
            .checked_sub(1)?;
        Some(rows[row].value).filter(|value| value.is_finite())
    };

    let values: Vec<Option<f64>> = (0..parts).map(value_at).collect();
    let known = || values.iter().flatten().copied();
    let min = known().fold(f64::INFINITY, f64::min);
    let max = known().fold(f64::NEG_INFINITY, f64::max);
    let column = |value: &Option<f64>| value.map_or(GAP, |value| LEVELS[level(value, min, max)]);
    values.iter().map(column).collect()
}

/// Maps a value to one of the eight heights. A constant series gets the lowest.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a fraction of eight"
)]
fn level(value: f64, min: f64, max: f64) -> usize {
    let fraction = if max > min {
        (value - min) / (max - min)
    } else {
        0.0
    };
    ((fraction * 8.0) as usize).min(7)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Quality;

    fn row(time_ms: i64, value: f64) -> Row<'static> {
        Row {
            time_ms,
            value,
            min_max: None,
            text: None,
            quality: Quality::Good,
        }
    }

    #[test]
    fn a_value_holds_until_the_next_and_not_through_a_gap() {
        let rows = [row(-50, 0.0), row(300, 4.0), row(450, 8.0)];
        let gap = v1::HistoryGap {
            from_unix_ms: 600,
            to_unix_ms: 800,
            ..Default::default()
        };
        let range = TimeRange {
            from_ms: 0,
            to_ms: 1_000,
        };
        assert_eq!(line(&rows, &[gap], range, 10), "▁▁▁▅██··██");
        assert_eq!(line(&[row(100, 5.0)], &[], range, 4), "▁▁▁▁");
        assert_eq!(
            line(&[row(500, 5.0)], &[], range, 4),
            "··▁▁",
            "there is no data before the first sample"
        );
        assert_eq!(line(&[], &[], range, 3), "···");
    }
}
