//! Derives the quality of a tag's latest sample from the segment's owner, the node that measured
//! the sample, the owner's reachability and the sample's age. This module does no I/O.
//!
//! An old value is never shown as live, and a value without an owner is never shown as good.

use super::latest::{LatestSamples, MeasuredSample};
use labkeeper_machine::Machine;
use labkeeper_model::site::DeviceSpec;
use labkeeper_model::{BadReason, NodeId, Quality, Sample, TagPath, Timestamp, UncertainReason};
use std::time::Duration;

/// The facts, apart from the sample itself, that determine a tag's quality.
#[derive(Clone, Copy, Debug)]
pub struct QualityContext {
    /// The owner of the segment.
    pub owner: Option<NodeId>,
    /// Whether the owner has recently been reachable. Always true if this node is the owner.
    pub owner_is_reachable: bool,
    /// Whether the device is quarantined.
    pub is_quarantined: bool,
    /// The tag's poll interval.
    pub poll: Duration,
    /// The current time.
    pub now: Timestamp,
}

/// Returns the age beyond which a good value is stale: three poll intervals, but at least 2 s,
/// which is twice the deadband's longest report interval.
pub fn stale_after(poll: Duration) -> Duration {
    (poll * 3).max(Duration::from_secs(2))
}

/// Returns the sample as it should be shown: the last value, with its effective quality.
pub fn effective_sample(measured: Option<MeasuredSample>, context: QualityContext) -> Sample {
    let quality = effective_quality(measured.as_ref(), context);
    let (time, value) = measured.map_or((context.now, None), |m| (m.sample.time, m.sample.value));
    Sample {
        time,
        value,
        quality,
    }
}

/// Returns the effective quality of a sample.
pub fn effective_quality(measured: Option<&MeasuredSample>, context: QualityContext) -> Quality {
    let Some(owner) = context.owner else {
        return Quality::Bad(BadReason::NotOwned);
    };
    if !context.owner_is_reachable {
        return Quality::Bad(BadReason::OwnerUnreachable);
    }
    if context.is_quarantined {
        return Quality::Bad(BadReason::Quarantined);
    }

    match measured {
        Some(MeasuredSample { origin, sample, .. }) if *origin == owner => {
            let is_old = context.now.saturating_since(sample.time) > stale_after(context.poll);
            if sample.quality == Quality::Good && is_old {
                Quality::Uncertain(UncertainReason::Stale)
            } else {
                sample.quality
            }
        }
        _ => Quality::Bad(BadReason::NotYetRead),
    }
}

/// Returns the message from the device or its driver that explains the quality `shown`. It is empty
/// if `shown` is not the measured quality, because a device's last message does not explain an
/// unreachable owner.
pub fn quality_message(measured: Option<&MeasuredSample>, shown: Quality) -> &str {
    measured
        .filter(|measured| measured.sample.quality == shown)
        .and_then(|measured| measured.quality_message.as_deref())
        .unwrap_or_default()
}

/// A view that combines the latest samples with the replicated state to derive their quality.
pub struct Readings<'a> {
    /// The replicated state.
    pub machine: &'a Machine,
    /// The table of latest samples.
    pub latest: &'a LatestSamples,
    /// Returns whether a node has recently been reachable.
    pub is_reachable: &'a dyn Fn(NodeId) -> bool,
    /// The current time.
    pub now: Timestamp,
}

impl Readings<'_> {
    /// Returns a tag's latest sample with its effective quality.
    pub fn sample(&self, path: &TagPath, device: &DeviceSpec) -> Sample {
        let poll = device
            .tags
            .get(path.tag())
            .map_or(device.poll, |tag| device.poll_interval(tag));
        effective_sample(self.latest.get(path), self.quality_context(path, poll))
    }

    /// Returns the message that explains the quality `shown`. See [`quality_message`].
    pub fn quality_message(&self, path: &TagPath, shown: Quality) -> String {
        if shown == Quality::Good {
            String::new()
        } else {
            quality_message(self.latest.get(path).as_ref(), shown).to_owned()
        }
    }

    /// Returns the quality context of a tag. It is the same for all tags of one device that have
    /// the same poll interval.
    pub fn quality_context(&self, path: &TagPath, poll: Duration) -> QualityContext {
        let owner = self.machine.ownership(path.segment()).owner;
        let owner_is_reachable = owner.is_some_and(|id| (self.is_reachable)(id));
        let is_quarantined = self.machine.quarantine(path.device()).is_some();
        QualityContext {
            owner,
            owner_is_reachable,
            is_quarantined,
            poll,
            now: self.now,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Value;

    const NOW: Timestamp = Timestamp::from_millis(100_000);

    fn context(owner: Option<NodeId>, owner_is_reachable: bool) -> QualityContext {
        QualityContext {
            owner,
            owner_is_reachable,
            is_quarantined: false,
            poll: Duration::from_millis(100),
            now: NOW,
        }
    }

    fn measured(age_ms: i64) -> Option<MeasuredSample> {
        let sample = Sample {
            time: Timestamp::from_millis(100_000 - age_ms),
            value: Some(Value::I64(7)),
            quality: Quality::Good,
        };
        Some(MeasuredSample {
            origin: NodeId(1),
            sample,
            quality_message: None,
            is_unreliable: false,
        })
    }

    #[test]
    fn only_the_owners_fresh_sample_is_good() {
        assert_eq!(
            effective_sample(measured(10), context(Some(NodeId(1)), true)).quality,
            Quality::Good
        );
        assert_eq!(
            effective_sample(measured(2_001), context(Some(NodeId(1)), true)).quality,
            Quality::Uncertain(UncertainReason::Stale)
        );
        assert_eq!(
            effective_sample(measured(10), context(Some(NodeId(2)), true)).quality,
            Quality::Bad(BadReason::NotYetRead)
        );
        assert_eq!(
            effective_sample(measured(10), context(Some(NodeId(1)), false)).quality,
            Quality::Bad(BadReason::OwnerUnreachable)
        );
        assert_eq!(
            effective_sample(measured(10), context(None, false)).quality,
            Quality::Bad(BadReason::NotOwned)
        );
        assert_eq!(
            effective_sample(None, context(Some(NodeId(1)), true)).quality,
            Quality::Bad(BadReason::NotYetRead)
        );
    }

    #[test]
    fn quarantine_overrides_the_sample_but_not_a_missing_or_unreachable_owner() {
        let quarantined = |owner, owner_is_reachable| {
            effective_sample(
                measured(10),
                QualityContext {
                    is_quarantined: true,
                    ..context(owner, owner_is_reachable)
                },
            )
        };
        assert_eq!(
            quarantined(Some(NodeId(1)), true).quality,
            Quality::Bad(BadReason::Quarantined)
        );
        assert_eq!(
            quarantined(Some(NodeId(1)), false).quality,
            Quality::Bad(BadReason::OwnerUnreachable)
        );
        assert_eq!(
            quarantined(None, false).quality,
            Quality::Bad(BadReason::NotOwned)
        );
    }

    #[test]
    fn a_bad_sample_keeps_the_last_value_and_its_time() {
        let shown = effective_sample(measured(10), context(Some(NodeId(1)), false));
        assert_eq!(
            (shown.value, shown.time),
            (Some(Value::I64(7)), Timestamp::from_millis(99_990))
        );
    }

    #[test]
    fn sample_is_stale_after_three_polls_or_at_least_two_seconds() {
        assert_eq!(
            stale_after(Duration::from_secs(60)),
            Duration::from_secs(180)
        );
        assert_eq!(
            stale_after(Duration::from_millis(10)),
            Duration::from_secs(2)
        );
    }
}
