//! What time it is at the site: this node's own clock as long as it agrees with the others, else theirs.
//!
//! Deadlines, shelves, selections and timers rest on the time that a leader stamps its entries with, and that time never goes back. So one
//! leader whose clock is a year ahead would push all of it there for good. Each node therefore asks the others for their clocks, every second, and
//! stamps nothing that is apart from most of them.
//!
//! ```text
//!   clocks of the voters ──► those that are behind the site's time already are wrong ──► lower median
//!                                                                                           │ goes on by the monotonic clock
//!   own clock ── within NEAR of it? ── yes: own clock        no: the median, and an alarm about this node's clock
//! ```
//!
//! The lower median: of two clocks, the one that is ahead does not count, as time that was stamped too early cannot be taken back.
//!
//! Pure but for [`SiteClock`], which keeps what was heard last.

use labkeeper_model::{NodeId, Timestamp};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How far apart a clock may be and still count: what a node is told of as an alarm about its clock. Asking takes some milliseconds, and half a
/// second at most, so that a right clock is never taken for a wrong one.
pub(crate) const NEAR: Duration = Duration::from_secs(1);
/// How far a minority of clocks may move the site's time: a lab that was switched off over the holidays, and a sixth of a token's life.
const LEAP_MAX: Duration = Duration::from_secs(15 * 86_400);

/// What another node said of its clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Told {
    /// The time there, now.
    Time(Timestamp),
    /// It runs version 0.1, which says nothing of its clock.
    Nothing,
}

/// The time that most of the voters have, or why that cannot be said.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Common {
    /// This.
    Time(Timestamp),
    /// Too few have been asked: nothing later than what the site has already is to be stamped.
    Unknown,
    /// Too many are of version 0.1: each leader's own clock counts, as it did there.
    Untold,
}

/// The time that most voters have. `own` is this node's clock, which counts if it votes; `stamped` is the site's time.
pub(crate) fn common(own: (NodeId, Timestamp), told: &BTreeMap<NodeId, Told>, voters: &BTreeSet<NodeId>, stamped: Timestamp) -> Common {
    let heard = |id: &NodeId| if *id == own.0 { Some(Told::Time(own.1)) } else { told.get(id).copied() };
    let answers: Vec<Told> = voters.iter().filter_map(heard).collect();
    let majority = voters.len() / 2 + 1;
    if answers.len() < majority {
        return Common::Unknown;
    }
    let times = answers.iter().filter_map(|told| if let Told::Time(at) = told { Some(*at) } else { None });
    let mut times: Vec<Timestamp> = times.collect();
    if times.len() < majority {
        return Common::Untold;
    }
    times.sort_unstable();
    let possible = times.partition_point(|time| time.saturating_add(NEAR) < stamped);
    // If all are behind, the site's time has run away earlier: it stands still until they have come up to it, whatever is stamped.
    let times = if possible < times.len() { &times[possible..] } else { &times[..] };
    // What is left may be a minority, and wrong too: those that were not heard would tell.
    let is_doubtful = times.len() < majority && answers.len() < voters.len();
    let median = times.get((times.len() - 1) / 2).filter(|time| !is_doubtful || time.saturating_since(stamped) <= LEAP_MAX);
    median.map_or(Common::Unknown, |time| Common::Time(*time))
}

/// This node's idea of the site's time. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct SiteClock(Arc<Mutex<Option<(Instant, Common)>>>);

impl SiteClock {
    /// Takes what most voters had at a moment.
    pub(crate) fn hear(&self, at: Instant, common: Common) {
        let mut known = self.0.lock();
        // Without an answer the last one goes on by the monotonic clock, which is right to a second in hours.
        if common != Common::Unknown || known.is_none() {
            *known = Some((at, common));
        }
    }

    /// Whether the others' clocks are still to be asked for.
    pub(crate) fn is_unknown(&self) -> bool {
        matches!(*self.0.lock(), None | Some((_, Common::Unknown)))
    }

    /// The time at the site, given this node's clock: for whatever is compared with times that others have stamped. Before others were heard
    /// it is this node's own.
    #[must_use]
    pub fn now(&self, own: Timestamp) -> Timestamp {
        self.agreed(own).unwrap_or(own)
    }

    /// What a leader stamps: nothing later than `stamped`, the site's time, before it knows most clocks.
    pub(crate) fn stamp(&self, own: Timestamp, stamped: Timestamp) -> Timestamp {
        self.agreed(own).unwrap_or_else(|| own.min(stamped))
    }

    fn agreed(&self, own: Timestamp) -> Option<Timestamp> {
        let (at, common) = (*self.0.lock())?;
        match common {
            Common::Unknown => None,
            Common::Untold => Some(own),
            // By the monotonic clock: the wall clock may have been set since.
            Common::Time(time) => Some(near(own, time.saturating_add(at.elapsed()))),
        }
    }
}

/// The own clock if it is near enough to the common time.
fn near(own: Timestamp, common: Timestamp) -> Timestamp {
    let apart = if own >= common { own.saturating_since(common) } else { common.saturating_since(own) };
    if apart <= NEAR { own } else { common }
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR_S: i64 = 365 * 86_400;
    const NOON_S: i64 = 1_800_000_000;

    fn at(seconds: i64) -> Timestamp {
        Timestamp(seconds * 1_000_000_000)
    }

    /// What node 1 makes of its clock and the others', in seconds from noon; `stamped` is the site's time.
    fn of(clocks: &[i64], stamped: i64) -> Common {
        let told = (2..).zip(&clocks[1..]).map(|(id, clock)| (id, Told::Time(at(NOON_S + clock)))).collect();
        let voters = (1..=clocks.len() as u64).collect();
        common((1, at(NOON_S + clocks[0])), &told, &voters, at(NOON_S + stamped))
    }

    fn time(seconds: i64) -> Common {
        Common::Time(at(NOON_S + seconds))
    }

    #[test]
    fn one_clock_that_is_wrong_moves_nothing() {
        assert_eq!(of(&[YEAR_S, 0, 0], 0), time(0), "a leader that is a year ahead");
        assert_eq!(of(&[-YEAR_S, 0, 0], 0), time(0));
        assert_eq!(of(&[YEAR_S, 0], 0), time(0), "of two, the one that is ahead");
        assert_eq!(of(&[0, -YEAR_S], 0), time(0), "of two, the one that is behind what was stamped already");
        assert_eq!(of(&[0, YEAR_S, YEAR_S, -YEAR_S, 0], 0), time(0));
        assert_eq!(of(&[YEAR_S], 0), time(YEAR_S), "alone it can only believe itself");
        assert_eq!(of(&[0, 0, 0], YEAR_S), time(0), "a site whose time ran away under version 0.1");
    }

    #[test]
    fn of_two_wrong_clocks_the_one_that_is_ahead_waits_for_the_third() {
        let behind = BTreeMap::from([(2, Told::Time(at(NOON_S - YEAR_S)))]);
        let with = |own| common((1, at(NOON_S + own)), &behind, &(1..=3).collect(), at(NOON_S));
        assert_eq!(with(YEAR_S), Common::Unknown);
        assert_eq!(with(86_400), time(86_400), "after a day without power");
    }

    #[test]
    fn a_leader_that_has_not_heard_most_clocks_stamps_nothing_new() {
        let voters: BTreeSet<NodeId> = (1..=3).collect();
        let none = BTreeMap::new();
        assert_eq!(common((1, at(YEAR_S)), &none, &voters, at(0)), Common::Unknown);
        let clock = SiteClock::default();
        assert_eq!(clock.stamp(at(NOON_S + YEAR_S), at(NOON_S)), at(NOON_S));
        assert_eq!(clock.now(at(NOON_S)), at(NOON_S));
        let old = BTreeMap::from([(2, Told::Nothing), (3, Told::Nothing)]);
        assert_eq!(common((1, at(YEAR_S)), &old, &voters, at(0)), Common::Untold, "beside version 0.1 it is as it was there");
    }

    #[test]
    fn a_clock_that_is_set_while_the_node_leads_changes_nothing() {
        let clock = SiteClock::default();
        clock.hear(Instant::now(), time(0));
        let own = at(NOON_S).saturating_add(Duration::from_millis(300));
        assert_eq!(clock.stamp(own, at(NOON_S)), own, "near enough");
        for wrong in [at(NOON_S + YEAR_S), at(NOON_S - YEAR_S)] {
            let stamped = clock.stamp(wrong, at(NOON_S));
            assert!(stamped >= at(NOON_S) && stamped < at(NOON_S + 60), "{stamped:?}");
        }
    }
}
