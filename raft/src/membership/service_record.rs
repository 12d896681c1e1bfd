//! The periods in which the site was in service, that is, in which one of its nodes held a lease.
//! Does no I/O.
//!
//! The replicated state has only each node's latest session. This record outlasts restarts, so that
//! a site can work out how long it has been in service since a restore. Each node keeps its own; it
//! is not replicated.

use labkeeper_machine::state::Session;
use labkeeper_model::{NodeId, SessionId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of stored periods. Beyond it, the oldest are dropped. For a site that is switched
/// off every night, this covers almost three years and takes 40 kB.
const PERIODS_MAX: usize = 1_000;
/// Periods that are closer together than this are merged. A failover takes at most 3 s, and does
/// not count as an outage.
const GAP_MIN: Duration = labkeeper_machine::alarms::COMMIT_GAP_MAX;

/// The service periods that one node has observed.
#[derive(Debug, Default)]
pub(super) struct ServiceRecord {
    /// Start and end of each period, in order.
    periods: Vec<(Timestamp, Timestamp)>,
    /// The latest renewal of each node that has been counted.
    counted: BTreeMap<NodeId, (SessionId, u64)>,
}

impl ServiceRecord {
    /// Reads the output of [`ServiceRecord::to_text`], and skips damaged lines.
    pub(super) fn parse(text: &str) -> Self {
        let mut record = Self::default();
        for (from, to) in text.lines().filter_map(|line| line.split_once(' ')) {
            if let (Ok(from), Ok(to)) = (from.parse(), to.parse()) {
                record.add(Timestamp(from), Timestamp(to));
            }
        }
        record
    }

    /// Formats the record with one line for each period. A line holds the start and the end, in
    /// nanoseconds since 1970.
    pub(super) fn to_text(&self) -> String {
        self.periods
            .iter()
            .map(|(from, to)| format!("{} {}\n", from.0, to.0))
            .collect()
    }

    /// Counts the renewals since the last call. Each renewal counts for one renewal interval. If a
    /// session survives a pause of its host, the pause therefore does not count as service.
    pub(super) fn observe(&mut self, sessions: &BTreeMap<NodeId, Session>) {
        self.counted.retain(|node, _| sessions.contains_key(node));

        for (node, session) in sessions {
            let before = self
                .counted
                .insert(*node, (session.id, session.seq))
                .filter(|(id, _)| *id == session.id);
            let renewals = session.seq.saturating_sub(before.map_or(0, |(_, seq)| seq));

            let covered = session
                .terms
                .renew
                .saturating_mul(u32::try_from(renewals).unwrap_or(u32::MAX));
            let from = Timestamp(
                session
                    .renewed
                    .0
                    .saturating_sub(i64::try_from(covered.as_nanos()).unwrap_or(i64::MAX)),
            );

            // A session that was opened and never renewed counts too.
            self.add(
                from.max(session.opened),
                session.renewed.saturating_add(Duration::from_millis(1)),
            );
        }
    }

    /// Returns how long the site was in service after `time`.
    pub(super) fn since(&self, time: Timestamp) -> Duration {
        self.periods
            .iter()
            .map(|(from, to)| to.saturating_since(time.max(*from)))
            .fold(Duration::ZERO, Duration::saturating_add)
    }

    fn add(&mut self, mut from: Timestamp, mut to: Timestamp) {
        // Merge the periods that overlap the new one, or are close to it, into the new one.
        self.periods.retain(|(start, end)| {
            let is_disjoint =
                start.saturating_since(to) > GAP_MIN || from.saturating_since(*end) > GAP_MIN;
            if !is_disjoint {
                from = from.min(*start);
                to = to.max(*end);
            }
            is_disjoint
        });

        self.periods.insert(
            self.periods.partition_point(|(start, _)| *start < from),
            (from, to),
        );

        if self.periods.len() > PERIODS_MAX {
            self.periods.remove(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::LeaseTerms;

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_millis(seconds * 1_000)
    }

    /// A session that is renewed once a second.
    fn session(id: SessionId, seq: u64, opened: i64, renewed: i64) -> BTreeMap<NodeId, Session> {
        let second = Duration::from_secs(1);
        let terms = LeaseTerms {
            lease: 5 * second,
            renew: second,
            guard: second,
            drift_ppm: 0,
        };
        [(
            NodeId(1),
            Session {
                id,
                seq,
                alive: true,
                opened: at(opened),
                renewed: at(renewed),
                lapse: Duration::ZERO,
                ended: None,
                terms,
            },
        )]
        .into()
    }

    #[test]
    fn service_time_adds_up_across_restarts_and_omits_outages() {
        let mut record = ServiceRecord::default();
        record.observe(&session(SessionId(1), 100, 0, 100));
        let mut record = ServiceRecord::parse(&format!("damaged line\n{}", record.to_text()));
        record.observe(&session(SessionId(2), 50, 1_000, 1_050));
        assert_eq!(
            [0, 60, 500, 2_000].map(|time| record.since(at(time)).as_secs()),
            [150, 90, 50, 0]
        );
        record.observe(&session(SessionId(2), 51, 1_000, 9_000));
        assert_eq!(record.since(at(2_000)).as_secs(), 1, "the host was paused");
    }
}
