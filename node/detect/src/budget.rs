//! The rate limit for reports about one alarm: a small burst, and less than one per minute in the
//! long run.
//!
//! It is a token bucket that holds [`REPORT_BURST`] reports and gains one every
//! [`REPORT_INTERVAL`]. So it allows at most 7 + 3600 / 68 = 59 reports in any hour.

use labkeeper_model::Moment;
use std::time::Duration;

/// The maximum number of reports in a burst. Six reports cover a condition that becomes active and
/// clears three times, which counts as chattering if it happens within a minute. The seventh is
/// reserved to report the chattering.
pub const REPORT_BURST: u32 = 7;
/// The time in which the budget grows by one report.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(68);

/// The report budget of one alarm.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Budget {
    /// When the budget will be full again.
    full_at: Moment,
}

impl Budget {
    /// Returns whether the budget allows `count` reports and still has `reserve` more.
    pub(crate) fn allows(&self, count: u32, reserve: u32, now: Moment) -> bool {
        let used = self.full_at.saturating_since(now);
        used.saturating_add(REPORT_INTERVAL * (count + reserve)) <= REPORT_INTERVAL * REPORT_BURST
    }

    /// Charges one report to the budget. A report that cannot wait leaves no debt.
    pub(crate) fn spend(&mut self, now: Moment) {
        let charged = self.full_at.max(now).saturating_add(REPORT_INTERVAL);
        let empty = now.saturating_add(REPORT_INTERVAL * REPORT_BURST);
        self.full_at = charged.min(empty);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_allows_a_burst_of_seven_and_then_one_per_interval() {
        let mut budget = Budget::default();
        let start = Moment(1_000_000_000_000);
        let sent = (0..20)
            .filter(|_| {
                budget
                    .allows(1, 0, start)
                    .then(|| budget.spend(start))
                    .is_some()
            })
            .count();
        assert_eq!(sent, 7);
        assert!(!budget.allows(1, 0, start.saturating_add(Duration::from_secs(67))));
        assert!(budget.allows(1, 0, start.saturating_add(REPORT_INTERVAL)));
        assert!(!budget.allows(1, 1, start.saturating_add(REPORT_INTERVAL)));
    }

    #[test]
    fn no_hour_has_more_than_59_reports() {
        let mut budget = Budget::default();
        let mut sent = Vec::new();
        for s in 0..3 * 3600 {
            let now = Moment(s * 1_000_000_000);
            while budget.allows(1, 0, now) {
                budget.spend(now);
                sent.push(s);
            }
        }
        let count_in_hour = |from: u64| {
            sent.iter()
                .filter(|at| (from..=from + 3600).contains(*at))
                .count()
        };
        let max_per_hour = sent.iter().map(|from| count_in_hour(*from)).max();
        assert_eq!(max_per_hour, Some(59));
    }
}
