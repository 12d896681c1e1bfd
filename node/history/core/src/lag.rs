//! Detects a copy of the history that stays behind. It times how long a position takes to arrive,
//! so it needs no common clock.

use crate::sources::Positions;
use labkeeper_model::Moment;
use std::collections::BTreeMap;
use std::time::Duration;

/// A copy that is this far behind is lagging. A takeover or a failed request delays it by less.
pub const LAG_MAX: Duration = Duration::from_secs(10);
/// A lagging copy has recovered when a position arrives within this time, which is the promised 3 s
/// and one check.
const RECOVERED_WITHIN: Duration = Duration::from_secs(4);

/// Follows one set of positions at a time.
#[derive(Debug, Default)]
pub struct LagMonitor {
    awaited: Positions,
    since: Option<Moment>,
    lagging: Option<String>,
}

impl LagMonitor {
    /// Returns a segment that lags. `newest` has the other nodes' positions in the streams that
    /// this node copies.
    pub fn check(&mut self, local: &Positions, newest: Positions, now: Moment) -> Option<&str> {
        self.awaited.retain(|stream, next| {
            newest.contains_key(stream) && local.get(stream).is_none_or(|local| *local < *next)
        });

        let waited = self
            .since
            .map_or(Duration::ZERO, |since| now.saturating_since(since));
        if self.awaited.is_empty() {
            if waited <= RECOVERED_WITHIN {
                self.lagging = None;
            }
            self.awaited = newest;
            self.since = Some(now);
        } else if waited >= LAG_MAX {
            self.lagging = self
                .awaited
                .keys()
                .next()
                .map(|stream| stream.segment.clone());
        }

        self.lagging.as_deref()
    }
}

/// Watches each segment separately, so that one that is stuck does not hide another.
#[derive(Debug, Default)]
pub struct SegmentLags(BTreeMap<String, LagMonitor>);

impl SegmentLags {
    /// Returns all segments that lag. The arguments are those of [`LagMonitor::check`].
    pub fn check(&mut self, local: &Positions, newest: Positions, now: Moment) -> Vec<String> {
        let mut by_segment: BTreeMap<String, Positions> = BTreeMap::new();
        for (stream, next) in newest {
            by_segment
                .entry(stream.segment.clone())
                .or_default()
                .insert(stream, next);
        }
        self.0.retain(|segment, _| by_segment.contains_key(segment));

        let mut lagging = vec![];
        for (segment, newest) in by_segment {
            let monitor = self.0.entry(segment).or_default();
            lagging.extend(monitor.check(local, newest, now).map(str::to_owned));
        }
        lagging
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StreamId;
    use labkeeper_model::Epoch;

    #[test]
    fn steady_lag_is_reported_without_interruption_until_it_ends() {
        let at = |next: u64| {
            Positions::from([(
                StreamId {
                    segment: "cryo".into(),
                    epoch: Epoch(1),
                },
                next,
            )])
        };
        let mut monitor = LagMonitor::default();
        let mut lags = |second: u64, behind: u64| {
            monitor
                .check(
                    &at(second - behind),
                    at(second),
                    Moment(second * 1_000_000_000),
                )
                .is_some()
        };
        assert!(!(100..200).any(|second| lags(second, 3)));
        assert!((200..212).any(|second| lags(second, 30)));
        assert!((212..300).all(|second| lags(second, 30)));
        assert!(!(300..303).all(|second| lags(second, 1)));
    }

    #[test]
    fn stuck_segment_does_not_hide_another() {
        let stream = |segment: &str| StreamId {
            segment: segment.into(),
            epoch: Epoch(1),
        };
        let at = |cryo: u64, hall: u64| {
            Positions::from([(stream("cryo"), cryo), (stream("hall"), hall)])
        };
        let mut lags = SegmentLags::default();

        assert!(lags.check(&at(1, 1), at(2, 1), Moment(0)).is_empty());
        assert_eq!(
            lags.check(&at(1, 1), at(2, 2), Moment(60_000_000_000)),
            ["cryo"]
        );
        assert_eq!(
            lags.check(&at(1, 1), at(2, 2), Moment(120_000_000_000)),
            ["cryo", "hall"]
        );
    }
}
