//! Fetches the last recorded value of each tag. The mean of the last aggregated interval is not a
//! substitute, because the device may never have had that value.
//!
//! ```text
//!   sparkline   ▂▂▃▃▄▅▅▇·····      for each tag, the last millisecond before its trailing gap, or the end of the range
//!   queried             ↑
//! ```

use super::{TagResult, query, show};
use crate::client::Client;
use crate::error::CliError;
use crate::output::reading::bad_response;
use labkeeper_history::wire;
use labkeeper_proto::v1;
use std::collections::BTreeMap;

/// The maximum number of tag names in one query.
const NAMES_MAX: usize = 64;

/// Returns the last value of each aggregated tag, by name.
pub(super) async fn values(
    client: &Client,
    request: &v1::QueryHistoryRequest,
    results: &[TagResult],
) -> Result<BTreeMap<String, String>, CliError> {
    let mut tags_by_end: BTreeMap<i64, Vec<String>> = BTreeMap::new();
    for result in results
        .iter()
        .filter(|result| result.runs.last().is_some_and(|last| last.interval_ms > 0))
    {
        tags_by_end
            .entry(known_until(&result.gaps, request.to_unix_ms))
            .or_default()
            .push(result.tag.clone());
    }

    let mut values = BTreeMap::new();
    for (end, names) in tags_by_end {
        // Usually all tags end at the same time. One query is then enough, however many tags there
        // are.
        let batches = names.chunks(NAMES_MAX).map(<[String]>::to_vec);
        let queries = if end == request.to_unix_ms {
            vec![request.selectors.clone()]
        } else {
            batches.collect()
        };

        for selectors in queries {
            let last_ms_query = v1::QueryHistoryRequest {
                selectors,
                from_unix_ms: end - 1,
                // An import ends with its last sample.
                to_unix_ms: request.to_unix_ms.min(end + 1),
                ..Default::default()
            };
            query(client, &last_ms_query, |response| {
                for tag in response
                    .tags
                    .iter()
                    .filter(|tag| !tag.quality.is_empty() && names.contains(&tag.tag))
                {
                    let rows = wire::rows(tag)
                        .ok_or_else(|| bad_response(&"inconsistent column lengths"))?;
                    values.extend(
                        rows.last()
                            .map(|row| (tag.tag.clone(), show::value(row, &tag.r#type))),
                    );
                }
                Ok(())
            })
            .await?;
        }
    }

    Ok(values)
}

/// Returns the time until which there is data. The range may end with several consecutive gaps.
fn known_until(gaps: &[v1::HistoryGap], to_ms: i64) -> i64 {
    gaps.iter().rev().fold(to_ms, |end, gap| {
        if gap.to_unix_ms >= end {
            gap.from_unix_ms.min(end)
        } else {
            end
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_until_skips_trailing_gaps() {
        let gaps = |gaps: &[(i64, i64)]| {
            gaps.iter()
                .map(|(from, to)| v1::HistoryGap {
                    from_unix_ms: *from,
                    to_unix_ms: *to,
                    ..Default::default()
                })
                .collect::<Vec<_>>()
        };
        assert_eq!(known_until(&[], 100), 100);
        assert_eq!(known_until(&gaps(&[(10, 20), (50, 90)]), 100), 100);
        assert_eq!(
            known_until(&gaps(&[(10, 20), (50, 90), (90, 100)]), 100),
            50
        );
    }
}
