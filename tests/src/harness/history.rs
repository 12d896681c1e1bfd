//! Queries the history from nodes, and checks it against the values that the devices really had.

use crate::harness::plant::Write;
use crate::harness::wait;
use crate::{Client, Cluster};
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use labkeeper_proto::v1::{self, HistoryGapReason};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

/// How long after the device's response a sample may be timestamped. A frozen process can resume
/// after its lease (1.5 s) has ended, and timestamps the pending samples only then.
const TIMESTAMP_DELAY_MAX_MS: i64 = 3_000;
/// A value that a device held for this long must have been read, unless there was a fault. Polls
/// run every 100 ms, but only every few seconds on a device that takes 90 ms per response while
/// four clients send it commands.
const MUST_BE_READ_AFTER_MS: i64 = 10_000;
/// Devices and nodes use the same clock, but each rounds to milliseconds separately.
const ROUNDING_MS: i64 = 2;

/// One sample of a history response.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct HistorySample {
    /// Unix time in milliseconds.
    pub time_ms: i64,
    /// The value, if it is a number.
    pub value: Option<f64>,
    /// Whether the sample has good quality.
    pub is_good: bool,
}

/// The history of one tag.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SampleHistory {
    /// The samples, in time order.
    pub samples: Vec<HistorySample>,
    /// The periods without data.
    pub gaps: Vec<v1::HistoryGap>,
}

impl SampleHistory {
    /// Returns the reasons for the gaps, except for the `Expired` gap before the first sample.
    pub fn gap_reasons(&self) -> Vec<HistoryGapReason> {
        self.gaps
            .iter()
            .map(v1::HistoryGap::reason)
            .filter(|reason| *reason != HistoryGapReason::Expired)
            .collect()
    }
}

/// Returns a node's history of `tag` from `from_unix_ms` until now.
pub async fn query_tag(
    client: &Client,
    tag: &str,
    from_unix_ms: i64,
) -> anyhow::Result<SampleHistory> {
    // An end time of zero means now.
    Ok(query_tags(client, tag, from_unix_ms..0)
        .await?
        .remove(tag)
        .unwrap_or_default())
}

/// Returns a node's history of all tags that match `selector`, by tag name.
pub async fn query_tags(
    client: &Client,
    selector: &str,
    time_ms: Range<i64>,
) -> anyhow::Result<BTreeMap<String, SampleHistory>> {
    let Range {
        start: from_unix_ms,
        end: to_unix_ms,
    } = time_ms;
    query(
        client,
        v1::QueryHistoryRequest {
            selectors: vec![selector.to_owned()],
            from_unix_ms,
            to_unix_ms,
            ..Default::default()
        },
    )
    .await
}

/// Sends a history query and returns the response, by tag name.
pub async fn query(
    client: &Client,
    request: v1::QueryHistoryRequest,
) -> anyhow::Result<BTreeMap<String, SampleHistory>> {
    let mut messages = HistoryServiceClient::new(client.channel())
        .query_history(request)
        .await?
        .into_inner();
    let mut histories: BTreeMap<String, SampleHistory> = BTreeMap::new();
    while let Some(message) = messages.message().await? {
        for columns in message.tags {
            let times = columns.time_ms.as_chunks::<8>().0;
            let values = columns.value.as_chunks::<8>().0;
            ensure!(
                times.len() == values.len() && columns.quality.len() == times.len(),
                "{columns:?}"
            );
            let sample = |((time, value), quality): ((&[u8; 8], &[u8; 8]), &u8)| HistorySample {
                time_ms: i64::from_le_bytes(*time),
                value: Some(f64::from_le_bytes(*value)).filter(|value| !value.is_nan()),
                is_good: i32::from(*quality) == i32::from(v1::Quality::Good),
            };
            let history = histories.entry(columns.tag).or_default();
            history
                .samples
                .extend(times.iter().zip(values).zip(&columns.quality).map(sample));
            history.gaps.extend(columns.gaps);
        }
    }
    Ok(histories)
}

/// Builds the n-th import request for a day of random, incompressible samples. Each request has
/// 131,072 samples, 80 ms apart, in 2 MB. Eight requests fit into one day.
pub fn random_samples(tag: &str, day_start_ms: i64, n: i64) -> v1::IngestHistoryRequest {
    const SAMPLES: i64 = 131_072;
    let first = n * SAMPLES;
    let mut state = 0x9e37_79b9_7f4a_7c15_u64 ^ first.unsigned_abs();
    let value = |_| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        // A value between 1 and 2 in which every bit of the mantissa is random.
        f64::from_bits(0x3ff0_0000_0000_0000 | state >> 12).to_le_bytes()
    };
    let time_ms = (first..first + SAMPLES)
        .flat_map(|index| (day_start_ms + index * 80).to_le_bytes())
        .collect();
    let columns = v1::TagHistory {
        tag: tag.to_owned(),
        time_ms,
        value: (0..SAMPLES).flat_map(value).collect(),
        ..Default::default()
    };
    v1::IngestHistoryRequest {
        tags: vec![columns],
        actor: "test".to_owned(),
        ..Default::default()
    }
}

/// Waits until all running nodes return the same history of `tag`, and that history satisfies
/// `is_expected`.
pub async fn wait_for_agreement(
    cluster: &Cluster,
    tag: &str,
    from_ms: i64,
    is_expected: impl Fn(&SampleHistory) -> bool,
) -> anyhow::Result<SampleHistory> {
    wait::until(
        &format!("every node to return the same history of {tag}"),
        wait::SOON,
        || async {
            let mut previous: Option<(&str, SampleHistory)> = None;
            for node in cluster.nodes.iter().filter(|node| node.is_running()) {
                let history = query_tag(&node.client, tag, from_ms)
                    .await
                    .with_context(|| node.name.clone())?;
                ensure!(is_expected(&history), "{} returns {history:?}", node.name);
                if let Some((other, previous)) = &previous {
                    ensure!(
                        *previous == history,
                        "{} returns {history:?}\n{other} returns {previous:?}",
                        node.name
                    );
                }
                previous = Some((&node.name, history));
            }
            Ok(previous.context("no node is running")?.1)
        },
    )
    .await
}

/// Checks the history of one setpoint of a register bank (`s00`, ...) since `from_ms`. Returns the
/// number of samples.
pub async fn check_setpoint_history(
    cluster: &Cluster,
    segment: &str,
    number: u16,
    from_ms: i64,
) -> anyhow::Result<usize> {
    let tag = format!("{segment}/bank-{segment}/s{number:02}");
    let device = format!("bank-{segment}");
    let timeline = register_timeline(cluster.plant.logged_writes()?, &device, 2 * number);
    // No more commands are sent, so the last write is the device's current value.
    let final_value = timeline.last().map(|(_, value)| *value);
    let history = wait_for_agreement(cluster, &tag, from_ms, |candidate| {
        candidate
            .samples
            .last()
            .is_some_and(|last| last.value == final_value)
    })
    .await?;
    let violations = find_violations(&timeline, &history, from_ms, now_ms()?);
    ensure!(
        violations.is_empty(),
        "violations in the history of {tag}:\n{}\nhistory: {history:?}",
        violations.join("\n")
    );
    Ok(history.samples.len())
}

/// Returns the values that a pair of registers had, each with its start time. The initial value
/// is 0.
fn register_timeline(writes: Vec<Write>, device: &str, address: u16) -> Vec<(i64, f64)> {
    let matching = writes.into_iter().filter(|write| {
        write.device == device && write.address == address && write.outcome == "applied"
    });
    let decode_write = |write: Write| match write.values[..] {
        [high, low] if write.table == "holding" => Some((
            write.time_unix_ns / 1_000_000,
            f64::from(u32::from(high) << 16 | u32::from(low)),
        )),
        _ => None,
    };
    std::iter::once((i64::MIN, 0.0))
        .chain(matching.filter_map(decode_write))
        .collect()
}

/// Returns every violation in `history`, given the `timeline` of values that the device really had.
pub fn find_violations(
    timeline: &[(i64, f64)],
    history: &SampleHistory,
    from_ms: i64,
    now_ms: i64,
) -> Vec<String> {
    let until = |index: usize| timeline.get(index + 1).map_or(i64::MAX, |next| next.0);
    let mut violations = Vec::new();
    for pair in history
        .samples
        .windows(2)
        .filter(|pair| pair[0].time_ms >= pair[1].time_ms)
    {
        violations.push(format!("{:?} is not before {:?}", pair[0], pair[1]));
    }
    for sample in history.samples.iter().filter(|sample| sample.is_good) {
        let matches_write = |(index, (since, value)): (usize, &(i64, f64))| {
            Some(*value) == sample.value
                && *since <= sample.time_ms + ROUNDING_MS
                && until(index) >= sample.time_ms - TIMESTAMP_DELAY_MAX_MS
        };
        if !timeline.iter().enumerate().any(matches_write) {
            violations.push(format!(
                "{sample:?}: the device did not have this value at that time"
            ));
        }
    }
    for (index, (since, value)) in timeline.iter().enumerate() {
        let since = (*since).max(from_ms);
        let until = until(index).min(now_ms - TIMESTAMP_DELAY_MAX_MS);
        let is_excused = |from: i64, to: i64| {
            from < until + TIMESTAMP_DELAY_MAX_MS && to > since - TIMESTAMP_DELAY_MAX_MS
        };
        let has_gap = history
            .gaps
            .iter()
            .any(|gap| is_excused(gap.from_unix_ms, gap.to_unix_ms));
        let was_bad = history
            .samples
            .iter()
            .any(|sample| !sample.is_good && is_excused(sample.time_ms, sample.time_ms));
        let latest = history
            .samples
            .iter()
            .rev()
            .find(|sample| sample.time_ms <= until);
        if until.saturating_sub(since) > MUST_BE_READ_AFTER_MS
            && !has_gap
            && !was_bad
            && latest.is_none_or(|sample| sample.value != Some(*value))
        {
            violations.push(format!("the device had {value} from {since} to {until}, but the history has neither that value nor a gap"));
        }
    }
    violations
}

/// Returns the current Unix time in milliseconds.
pub fn now_ms() -> anyhow::Result<i64> {
    i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())
        .context("the time does not fit into an i64")
}

/// Checks that the output of an export names one file, or two if midnight UTC has passed since the
/// site started at `started_ms`.
pub fn ensure_one_file_per_day(output: &str, started_ms: i64) -> anyhow::Result<()> {
    const DAY_MS: i64 = 86_400_000;
    let days = usize::try_from(now_ms()? / DAY_MS - started_ms / DAY_MS + 1)?;
    ensure!((1..=days).contains(&output.lines().count()), "{output}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMELINE: [(i64, f64); 3] = [(i64::MIN, 0.0), (10_000, 1.0), (25_000, 2.0)];

    fn count_violations(samples: &[(i64, f64)], gaps: &[(i64, i64)]) -> usize {
        let samples = samples
            .iter()
            .map(|(time_ms, value)| HistorySample {
                time_ms: *time_ms,
                value: Some(*value),
                is_good: true,
            })
            .collect();
        let gap = |(from_unix_ms, to_unix_ms): &(i64, i64)| v1::HistoryGap {
            from_unix_ms: *from_unix_ms,
            to_unix_ms: *to_unix_ms,
            ..Default::default()
        };
        find_violations(
            &TIMELINE,
            &SampleHistory {
                samples,
                gaps: gaps.iter().map(gap).collect(),
            },
            5_000,
            60_000,
        )
        .len()
    }

    #[test]
    fn checker_finds_invented_missing_and_duplicate_samples() {
        let correct = [(4_000, 0.0), (10_050, 1.0), (25_080, 2.0)];
        assert_eq!(count_violations(&correct, &[]), 0);
        assert_eq!(
            count_violations(&[(4_000, 0.0), (25_080, 2.0)], &[]),
            1,
            "the value 1 is missing"
        );
        assert_eq!(
            count_violations(&[(4_000, 0.0), (25_080, 2.0)], &[(9_000, 19_000)]),
            0,
            "a gap explains the missing value"
        );
        assert_eq!(
            count_violations(
                &[
                    correct[0],
                    correct[1],
                    (15_000, 7.0),
                    (15_100, 1.0),
                    correct[2]
                ],
                &[]
            ),
            1,
            "the device never had the value 7"
        );
        assert_eq!(
            count_violations(
                &[
                    correct[0],
                    correct[1],
                    (14_000, 0.0),
                    (14_100, 1.0),
                    correct[2]
                ],
                &[]
            ),
            1,
            "the value 0 had ended long before"
        );
        assert_eq!(
            count_violations(&[correct[0], correct[1], correct[1], correct[2]], &[]),
            1,
            "a duplicate"
        );
    }
}
