//! Adds many simulated clock devices (`simulate = "clock"`) to a lab, and checks the history that
//! the nodes record of them. A clock's value at any moment can be computed, so every sample can be
//! verified.
//!
//! Each value occurs only once. Two samples with the same value are therefore one reading that was
//! recorded twice.

use crate::harness::history::{self, HistorySample, SampleHistory};
use crate::harness::wait;
use crate::{Cluster, Lab};
use anyhow::{Context as _, anyhow, ensure};
use labkeeper_proto::v1::{HistoryGap, HistoryGapReason, TakeoverStatus};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::{AddAssign, Range};
use std::time::Duration;

/// The segments of the standard lab.
const SEGMENTS: [&str; 3] = ["cryo", "furnace", "vacuum"];
/// Tags per device. They take 124 registers, which fit into one request.
const TAGS_PER_DEVICE: u32 = 62;
/// Polls of a device per second: one every 100 ms.
const POLLS_PER_S: u32 = 10;
/// The offset between the values of two consecutive tags, in milliseconds.
const TAG_OFFSET_MS: i64 = 10_000;
/// The longest time without a sample that needs no explanation. Devices are polled every 100 ms,
/// but an owner that is frozen for less than its lease (1.5 s) continues without recording a gap,
/// because no other node could have polled in the meantime.
const PAUSE_MAX_MS: i64 = 2_000;
/// The drivers' timeout for opening a connection. A new owner that cannot reach a device records
/// its first bad sample after this time.
const CONNECT_TIMEOUT_MS: i64 = 2_000;
/// The maximum age of a value when it is recorded: twice the 300 ms timeout after which a request
/// is retried, plus a margin for a busy host.
const VALUE_AGE_MAX_MS: i64 = 1_000;
/// How far a node's time may lag behind that of the devices. The node reads two clocks in sequence,
/// and on a busy host it can be preempted between them.
const CLOCK_LAG_MAX_MS: i64 = 50;
/// Timeout for all nodes to return the same history. Each attempt queries every node for a whole
/// segment (700 tags), which takes a debug build five seconds on a busy host.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of violations to report. A bug in the recorder causes thousands.
const REPORTED_VIOLATIONS_MAX: usize = 10;

/// Returns the target sample rate of the whole lab, in samples per second. It is read from
/// `LABKEEPER_RATE`, which `make chaos` sets. The default is 0, so no clocks are added, because a
/// debug build that shares two cores with other tests has no capacity to spare.
pub fn rate() -> u32 {
    std::env::var("LABKEEPER_RATE")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(0)
}

/// Adds clocks to each segment, so that the lab produces at least `rate` samples per second. `keys`
/// is appended to the definition of each tag, for example `, record = false`.
pub fn add_devices(mut lab: Lab, rate: u32, keys: &str) -> anyhow::Result<Lab> {
    let devices = rate.div_ceil(TAGS_PER_DEVICE * POLLS_PER_S * 3);
    for (index, segment) in (0..).zip(SEGMENTS) {
        for device in index * devices..(index + 1) * devices {
            let tag = |n| {
                format!(
                    "n{n} = {{ register = \"input:{}\", type = \"u32\", unit = \"ms\"{keys} }}\n",
                    2 * n
                )
            };
            let tags: String = (device * TAGS_PER_DEVICE..(device + 1) * TAGS_PER_DEVICE)
                .map(tag)
                .collect();
            lab = lab.device(segment, &format!("clock-{device}"), "clock", &tags)?;
        }
    }
    Ok(lab)
}

/// Delays each clock's responses by one millisecond. During a takeover, the new owner reads the
/// device again right after the first poll. Without the delay, both reads would return the same
/// value.
pub async fn make_readings_distinct(cluster: &Cluster) -> anyhow::Result<()> {
    for device in cluster
        .lab()
        .segments_of_devices()?
        .keys()
        .filter(|device| is_clock(device))
    {
        cluster.plant.fault(device, "slow:1").await?;
    }
    Ok(())
}

/// Returns whether `device` is a clock. Clocks receive no commands.
pub fn is_clock(device: &str) -> bool {
    device.starts_with("clock-")
}

/// Totals of the recorded clock samples.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecordingStats {
    /// The number of samples.
    pub samples: usize,
    /// Samples per second, counted over the time in which their segment was controlled.
    pub per_s: usize,
}

impl AddAssign for RecordingStats {
    fn add_assign(&mut self, other: Self) {
        self.samples += other.samples;
        self.per_s += other.per_s;
    }
}

impl fmt::Display for RecordingStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} clock samples, {} per second",
            self.samples, self.per_s
        )
    }
}

/// Waits until all nodes return the same clock history for `time_ms`, and verifies it. `grants` are
/// the site's changes of ownership.
///
/// # Errors
/// Fails with the violations, or if the nodes do not converge on one history without unexplained
/// holes.
pub async fn check_history(
    cluster: &Cluster,
    time_ms: Range<i64>,
    grants: &[&TakeoverStatus],
) -> anyhow::Result<RecordingStats> {
    let mut stats = RecordingStats::default();
    for segment in SEGMENTS {
        let selector = format!("{segment}/clock-*/*");
        let segment_grants = grants.iter().filter(|grant| grant.segment == segment);
        let grants_ms: Vec<i64> = segment_grants
            .map(|grant| {
                grant
                    .began_unix_ms
                    .saturating_add_unsigned(grant.assigned_ms)
            })
            .collect();
        // Missing samples may still be replicating, so they cause a retry. A wrong sample fails the
        // check at once.
        let condition = format!("every node to return the same complete history of {selector}");
        let histories = wait::until(&condition, AGREEMENT_TIMEOUT, || {
            query_all_nodes(cluster, &selector, &time_ms, &grants_ms)
        })
        .await??;
        stats += recording_stats(&histories, &time_ms);
    }
    Ok(stats)
}

type HistoryByTag = BTreeMap<String, SampleHistory>;

/// Queries all running nodes and returns their common history. The outer error means that the
/// caller should retry. The inner error means that a node returned an impossible sample.
async fn query_all_nodes(
    cluster: &Cluster,
    selector: &str,
    time_ms: &Range<i64>,
    grants_ms: &[i64],
) -> anyhow::Result<anyhow::Result<HistoryByTag>> {
    let mut agreed: Option<(&str, HistoryByTag)> = None;
    for node in cluster.nodes.iter().filter(|node| node.is_running()) {
        let histories = history::query_tags(&node.client, selector, time_ms.clone())
            .await
            .with_context(|| node.name.clone())?;
        let violations = check_each_tag(&histories, invalid_samples)?;
        if !violations.is_empty() {
            return Ok(Err(anyhow!(
                "{} returns samples that no clock produced:\n{violations}",
                node.name
            )));
        }
        if let Some((other, other_histories)) = &agreed {
            ensure!(
                *other_histories == histories,
                "{} and {other} differ in {}",
                node.name,
                first_difference(&histories, other_histories)
            );
        }
        agreed = Some((&node.name, histories));
    }
    let (_, histories) = agreed.context("no node is running")?;
    let devices = cluster.lab().segments_of_devices()?;
    let clocks = devices
        .iter()
        .filter(|(device, device_segment)| {
            is_clock(device) && selector.starts_with(device_segment.as_str())
        })
        .count();
    ensure!(
        histories.len() == clocks * TAGS_PER_DEVICE as usize,
        "the history has {} tags for {clocks} clocks",
        histories.len()
    );
    let missing = check_each_tag(&histories, |_, history| {
        unexplained_holes(history, time_ms, grants_ms)
    })?;
    ensure!(
        missing.is_empty(),
        "the history has unexplained holes:\n{missing}"
    );
    Ok(Ok(histories))
}

/// Runs `check` on the history of each tag and returns the first violations, one per line.
fn check_each_tag(
    histories: &HistoryByTag,
    check: impl Fn(i64, &SampleHistory) -> Vec<String>,
) -> anyhow::Result<String> {
    let mut violations = Vec::new();
    for (tag, history) in histories {
        let (_, number) = tag
            .rsplit_once("/n")
            .with_context(|| format!("no number in {tag}"))?;
        violations.extend(
            check(number.parse()?, history)
                .into_iter()
                .map(|violation| format!("{tag}: {violation}")),
        );
    }
    let count = violations.len();
    violations.truncate(REPORTED_VIOLATIONS_MAX);
    if count > REPORTED_VIOLATIONS_MAX {
        violations.push(format!("and {} more", count - REPORTED_VIOLATIONS_MAX));
    }
    Ok(violations.join("\n"))
}

/// Describes the first difference between the histories of two nodes.
fn first_difference(one: &HistoryByTag, other: &HistoryByTag) -> String {
    let empty = SampleHistory::default();
    let differs = |tag: &&String| one.get(*tag) != other.get(*tag);
    let Some(tag) = one.keys().chain(other.keys()).find(differs) else {
        return "nothing".into();
    };
    let [one, other] = [one, other].map(|histories| histories.get(tag).unwrap_or(&empty));
    let index = one
        .samples
        .iter()
        .zip(&other.samples)
        .take_while(|(a, b)| a == b)
        .count();
    let describe = |history: &SampleHistory| {
        format!(
            "{} samples, the next one {:?}, {:?}",
            history.samples.len(),
            history.samples.get(index),
            history.gaps
        )
    };
    format!(
        "{tag} after {index} samples:\n{}\n{}",
        describe(one),
        describe(other)
    )
}

/// Finds samples of the n-th clock that have a wrong value or time, are out of order, or are
/// duplicates.
fn invalid_samples(n: i64, history: &SampleHistory) -> Vec<String> {
    let mut violations = Vec::new();
    let mut previous: Option<(&HistorySample, i64)> = None;
    for sample in &history.samples {
        if let Some((last, _)) = previous.filter(|(last, _)| last.time_ms >= sample.time_ms) {
            violations.push(format!("{sample:?} is out of order after {last:?}"));
        }
        let read_ms = if sample.is_good {
            read_ms(n, sample)
        } else {
            None
        };
        match (read_ms, previous) {
            (None, _) if sample.is_good => violations.push(format!(
                "{sample:?} does not match the clock's value at that time"
            )),
            (Some(read), Some((last, last_read))) if read <= last_read => {
                violations.push(format!("{sample:?} was read no later than {last:?}"))
            }
            _ => {}
        }
        previous = Some((
            sample,
            read_ms
                .or(previous.map(|(_, read)| read))
                .unwrap_or(i64::MIN),
        ));
    }
    violations
}

/// Returns the time at which the n-th clock had the sample's value, if that was shortly before the
/// sample's timestamp.
fn read_ms(n: i64, sample: &HistorySample) -> Option<i64> {
    let age_ms = (sample.time_ms + n * TAG_OFFSET_MS - sample.value? as i64 + CLOCK_LAG_MAX_MS)
        .rem_euclid(1 << 32)
        - CLOCK_LAG_MAX_MS;
    (age_ms <= VALUE_AGE_MAX_MS).then_some(sample.time_ms - age_ms)
}

/// Finds periods without samples that neither a recorded gap nor a bad-quality sample explains.
/// `grants_ms` are the times at which the segment was assigned to a node, in ascending order.
fn unexplained_holes(
    history: &SampleHistory,
    time_ms: &Range<i64>,
    grants_ms: &[i64],
) -> Vec<String> {
    let ends = history
        .samples
        .iter()
        .map(|sample| (sample.time_ms, sample.is_good))
        .chain([(time_ms.end, true)]);
    let mut violations = Vec::new();
    let mut previous_ms = time_ms.start;
    let mut is_good = true;
    for (next_ms, next_is_good) in ends {
        let overlaps =
            |gap: &&HistoryGap| gap.from_unix_ms < next_ms && gap.to_unix_ms > previous_ms;
        let overlap_ms =
            |gap: &HistoryGap| gap.to_unix_ms.min(next_ms) - gap.from_unix_ms.max(previous_ms);
        // Searching the gaps costs more than everything else here, and few samples follow a gap.
        if is_good && next_ms - previous_ms > PAUSE_MAX_MS {
            let gaps = history.gaps.iter().filter(overlaps);
            let takeover = gaps
                .clone()
                .max_by_key(|gap| gap.to_unix_ms)
                .filter(|gap| gap.reason() == HistoryGapReason::NoOwner);
            // A planned handover may leave no gap, because the former owner's stream extends to its
            // next sync.
            let handover_ms = grants_ms
                .iter()
                .copied()
                .rfind(|ms| (previous_ms..next_ms).contains(ms))
                .filter(|_| gaps.clone().count() == 0);
            let owned_since_ms = takeover.map(|gap| gap.to_unix_ms).or(handover_ms);
            let connecting_ms = owned_since_ms
                .filter(|_| !next_is_good)
                .map_or(0, |ms| (next_ms - ms).clamp(0, CONNECT_TIMEOUT_MS));
            let unexplained_ms =
                next_ms - previous_ms - gaps.map(overlap_ms).sum::<i64>() - connecting_ms;
            if unexplained_ms > PAUSE_MAX_MS {
                violations.push(format!(
                    "no samples from {previous_ms} to {next_ms}, and no gap covers {unexplained_ms} ms of that time: {:?}",
                    history.gaps
                ));
            }
        }
        previous_ms = next_ms.max(previous_ms);
        is_good = next_is_good;
    }
    violations
}

/// Counts the samples, and computes their rate over the time outside gaps.
fn recording_stats(histories: &HistoryByTag, time_ms: &Range<i64>) -> RecordingStats {
    let samples = histories
        .values()
        .map(|history| history.samples.len())
        .sum();
    let covered_ms = |history: &SampleHistory| {
        time_ms.end
            - time_ms.start
            - history
                .gaps
                .iter()
                .map(|gap| gap.to_unix_ms - gap.from_unix_ms)
                .sum::<i64>()
    };
    let total_ms = histories.values().map(covered_ms).sum::<i64>().max(1);
    RecordingStats {
        samples,
        per_s: samples * histories.len() * 1_000 / usize::try_from(total_ms).unwrap_or(usize::MAX),
    }
}

#[cfg(test)]
#[path = "clock_devices_tests.rs"]
mod tests;
