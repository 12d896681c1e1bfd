//! Computes the time that the clocks of a majority of voters show.
//!
//! Deadlines, alarm shelving, selections and timers use the timestamps that the leader puts on its
//! entries. One leader whose clock is a year ahead must not move that time. Each node therefore
//! queries the other voters' clocks every second.
//!
//! ```text
//!   voters' clocks ──► drop those that are behind the log's time ──► lower median ──► `site_clock`
//! ```
//!
//! The lower median is used because a time that is ahead does more damage: it expires tokens and
//! deadlines. This module does no I/O and reads no clock itself.

use labkeeper_model::{NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The tolerated clock skew, which is also the threshold of a node's clock alarm. A query takes a
/// few milliseconds, and at most half a second, so a correct clock is never mistaken for a wrong
/// one.
pub(crate) const SKEW_MAX: Duration = Duration::from_secs(1);
/// How far a minority of clocks may advance the site time. It covers a lab that was switched off
/// over the holidays, and is a sixth of a token's lifetime.
const LEAP_MAX: Duration = Duration::from_secs(15 * 86_400);

/// Another node's response to a clock query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClockSample {
    /// That node's current time.
    Time(Timestamp),
    /// The node runs version 0.1, which does not report its clock.
    Unreported,
}

/// The time of a majority of voters, or the reason why it cannot be determined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MajorityTime {
    Time(Timestamp),
    /// Too few voters have responded. Timestamps must not advance beyond the site time that is
    /// already known.
    Unknown,
    /// Too many voters run version 0.1. Each leader uses its own clock, as that version does.
    Unreported,
}

/// Returns the time of a majority of voters. `own` is this node's clock, which counts if the node
/// is a voter. `log_time` is the latest time in the log.
pub(crate) fn majority_time(
    own: (NodeId, Timestamp),
    samples: &BTreeMap<NodeId, ClockSample>,
    voters: &BTreeSet<NodeId>,
    log_time: Timestamp,
) -> MajorityTime {
    let sample_of = |id: &NodeId| {
        if *id == own.0 {
            Some(ClockSample::Time(own.1))
        } else {
            samples.get(id).copied()
        }
    };
    let responses: Vec<ClockSample> = voters.iter().filter_map(sample_of).collect();
    let majority = voters.len() / 2 + 1;
    if responses.len() < majority {
        return MajorityTime::Unknown;
    }

    let times = responses.iter().filter_map(|sample| {
        if let ClockSample::Time(at) = sample {
            Some(*at)
        } else {
            None
        }
    });
    let mut times: Vec<Timestamp> = times.collect();
    if times.len() < majority {
        return MajorityTime::Unreported;
    }

    times.sort_unstable();
    let first_plausible = times.partition_point(|time| time.saturating_add(SKEW_MAX) < log_time);
    // If all clocks are behind the log, the site time must have run ahead earlier. The site time
    // then stands still until the clocks reach it, regardless of the timestamps of new entries.
    let times = if first_plausible < times.len() {
        &times[first_plausible..]
    } else {
        &times[..]
    };

    // The remaining clocks may be a minority, and may be wrong too. Only the voters that did not
    // respond could settle that.
    let may_be_minority = times.len() < majority && responses.len() < voters.len();
    let median = times
        .get((times.len() - 1) / 2)
        .filter(|time| !may_be_minority || time.saturating_since(log_time) <= LEAP_MAX);
    median.map_or(MajorityTime::Unknown, |time| MajorityTime::Time(*time))
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR_S: i64 = 365 * 86_400;
    const NOON_S: i64 = 1_800_000_000;

    fn at(seconds: i64) -> Timestamp {
        Timestamp(seconds * 1_000_000_000)
    }

    /// Returns the majority time as node 1 computes it. The first clock is node 1's. All times are
    /// in seconds after noon.
    fn majority_of(clocks: &[i64], log_time: i64) -> MajorityTime {
        let samples = (2..)
            .zip(&clocks[1..])
            .map(|(id, clock)| (NodeId(id), ClockSample::Time(at(NOON_S + clock))))
            .collect();
        let voters = (1..=clocks.len() as u64).map(NodeId).collect();
        majority_time(
            (NodeId(1), at(NOON_S + clocks[0])),
            &samples,
            &voters,
            at(NOON_S + log_time),
        )
    }

    fn time(seconds: i64) -> MajorityTime {
        MajorityTime::Time(at(NOON_S + seconds))
    }

    #[test]
    fn one_wrong_clock_does_not_move_the_time() {
        assert_eq!(
            majority_of(&[YEAR_S, 0, 0], 0),
            time(0),
            "a leader that is a year ahead"
        );
        assert_eq!(majority_of(&[-YEAR_S, 0, 0], 0), time(0));
        assert_eq!(
            majority_of(&[YEAR_S, 0], 0),
            time(0),
            "two voters, one of them ahead"
        );
        assert_eq!(
            majority_of(&[0, -YEAR_S], 0),
            time(0),
            "two voters, one of them behind the log"
        );
        assert_eq!(majority_of(&[0, YEAR_S, YEAR_S, -YEAR_S, 0], 0), time(0));
        assert_eq!(
            majority_of(&[YEAR_S], 0),
            time(YEAR_S),
            "a single voter has only its own clock"
        );
        assert_eq!(
            majority_of(&[0, 0, 0], YEAR_S),
            time(0),
            "a site whose time ran ahead under version 0.1"
        );
    }

    #[test]
    fn far_ahead_minority_clock_is_not_used_until_all_voters_respond() {
        let behind = BTreeMap::from([(NodeId(2), ClockSample::Time(at(NOON_S - YEAR_S)))]);
        let with_own_clock = |own| {
            majority_time(
                (NodeId(1), at(NOON_S + own)),
                &behind,
                &(1..=3).map(NodeId).collect(),
                at(NOON_S),
            )
        };
        assert_eq!(with_own_clock(YEAR_S), MajorityTime::Unknown);
        assert_eq!(
            with_own_clock(86_400),
            time(86_400),
            "after a day without power"
        );
    }

    #[test]
    fn majority_time_needs_the_clocks_of_a_majority() {
        let voters: BTreeSet<NodeId> = (1..=3).map(NodeId).collect();
        let no_samples = BTreeMap::new();
        assert_eq!(
            majority_time((NodeId(1), at(YEAR_S)), &no_samples, &voters, at(0)),
            MajorityTime::Unknown
        );
        let version_0_1_peers = BTreeMap::from([
            (NodeId(2), ClockSample::Unreported),
            (NodeId(3), ClockSample::Unreported),
        ]);
        assert_eq!(
            majority_time((NodeId(1), at(YEAR_S)), &version_0_1_peers, &voters, at(0)),
            MajorityTime::Unreported,
            "with peers of version 0.1, that version's behaviour applies"
        );
    }
}
