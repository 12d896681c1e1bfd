//! Decodes the messages of a query into samples and gaps, so that a client can take their steps.
//!
//! An hourly rollup becomes a sample only if all of its samples were equal, because a mean is not a
//! reading. Any other rollup becomes a sample without a value.

use crate::gap::{Gap, GapDetail};
use crate::gap_set::GapSet;
use crate::query::{QueryResult, SampleRun};
use crate::rows::Rows;
use crate::stored_value::StoredValue;
use crate::trend::HOUR_MS;
use crate::wire;
use labkeeper_proto::v1;

/// The samples of one message.
pub(crate) struct Readings {
    pub(crate) rows: Rows,
    /// The number of hours of which only a mean remains.
    pub(crate) hours_of_means: usize,
}

/// Decodes all messages of one tag. Returns `None` if one of them is malformed.
pub fn decode(messages: &[v1::TagHistory]) -> Option<QueryResult> {
    let mut result = QueryResult {
        runs: vec![],
        gaps: messages.first().map(decode_gaps).unwrap_or_default(),
    };

    for message in messages {
        let run = SampleRun {
            unit: message.unit.clone(),
            kind: message.r#type.clone(),
            rows: decode_rows(message, &result.gaps)?.rows,
        };
        result.append_rows(run, i64::MIN..i64::MAX);
    }
    Some(result)
}

/// Returns the gaps of a tag's first message, sorted and without overlap.
pub(crate) fn decode_gaps(message: &v1::TagHistory) -> Vec<Gap> {
    let gaps = message.gaps.iter().map(|gap| Gap {
        from_ms: gap.from_unix_ms,
        to_ms: gap.to_unix_ms,
        reason: gap.reason().into(),
        detail: GapDetail::None,
    });
    GapSet::new(gaps.collect()).into_vec()
}

/// Returns `None` if the message is malformed.
pub(crate) fn decode_rows(message: &v1::TagHistory, gaps: &[Gap]) -> Option<Readings> {
    let mut rows = Rows::default();
    let mut hours_of_means = 0;

    for (row, &quality_code) in wire::rows(message)?.into_iter().zip(&message.quality) {
        let (time_ms, number) = match row.min_max {
            None => (row.time_ms, row.value),
            Some((min, max)) if min < max => {
                hours_of_means += 1;
                (start_of_rollup(row.time_ms, gaps), f64::NAN)
            }
            Some(_) => (start_of_rollup(row.time_ms, gaps), row.value),
        };

        let number = Some(number).filter(|number| !number.is_nan());
        let text = row.text.map(str::to_owned);
        let value = StoredValue::from_columns(number, text, quality_code);
        rows.push(time_ms, value.without_bad_value());
    }

    Some(Readings {
        rows,
        hours_of_means,
    })
}

/// Returns when a rollup's value begins. A message has the time of its hour, which can lie in a gap.
fn start_of_rollup(mut time_ms: i64, gaps: &[Gap]) -> i64 {
    let hour_end_ms = (time_ms.div_euclid(HOUR_MS) + 1) * HOUR_MS;
    let ended = gaps.partition_point(|gap| gap.to_ms <= time_ms);

    for gap in &gaps[ended..] {
        if time_ms < gap.from_ms || hour_end_ms <= gap.to_ms {
            break;
        }
        time_ms = gap.to_ms;
    }
    time_ms
}
