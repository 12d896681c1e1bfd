//! Decides which site continues when a restored or recovered site (the successor) contacts the site
//! that it was meant to replace (the original). Does no I/O.
//!
//! A restore assumes that the original is gone. If the original has been in service since, the
//! restore was a rehearsal or a mistake, and the successor stops. Otherwise the original's nodes
//! are lost nodes that have returned, and they stop. The original makes the decision, and sends it
//! to the successor.

use super::service_record::ServiceRecord;
use labkeeper_model::Timestamp;
use labkeeper_proto::v1::SiteSummary;
use std::time::Duration;

/// If the original site has accepted no commands since the restore, it counts as in use after this
/// much time in service. Lost nodes that return are found within seconds.
const IN_USE_AFTER: Duration = Duration::from_secs(60);
/// A successor counts as established after this much time in service, because a restore rehearsal
/// is over within a working day.
const ESTABLISHED_AFTER: Duration = Duration::from_secs(86_400);

/// The original site's information about itself.
pub(super) struct OriginalSite<'a> {
    pub(super) summary: &'a SiteSummary,
    pub(super) service: &'a ServiceRecord,
    /// When the site last accepted a command for a device.
    pub(super) last_command: Option<Timestamp>,
}

/// Returns whether `later` was meant to replace `earlier`. This is the case if `later` lists it as
/// a previous cluster, or if both descend from the same site and `later` was restored last.
pub(super) fn replaces(later: &SiteSummary, earlier: &SiteSummary) -> bool {
    let have_same_origin = later
        .predecessors
        .first()
        .is_some_and(|first| earlier.predecessors.first() == Some(first));
    let is_later = have_same_origin
        && !earlier.predecessors.contains(&later.site_id)
        && later.restored_unix_ns > earlier.restored_unix_ns;
    later.site_id != earlier.site_id && (later.predecessors.contains(&earlier.site_id) || is_later)
}

/// Whether a successor has been in service for too long to be a rehearsal.
pub(super) fn is_established(successor: &SiteSummary) -> bool {
    successor.restored_unix_ns.is_none()
        || Duration::from_millis(successor.service_ms) >= ESTABLISHED_AFTER
}

/// Whether a successor is starting, and is not established.
pub(super) fn may_be_rehearsal(successor: &SiteSummary) -> bool {
    !successor.active && !is_established(successor)
}

impl OriginalSite<'_> {
    /// Whether the original continues, and the successor stops.
    pub(super) fn continues(&self, successor: &SiteSummary) -> bool {
        let Some(restored) = self.time_of_restore(successor) else {
            return false;
        };

        let service = self.service.since(restored);
        let has_commands = self.last_command.is_some_and(|time| time > restored);
        let is_in_use = has_commands || service >= IN_USE_AFTER;
        // The original needs only half of the successor's service time. The real site may have been
        // down for a while, and a forgotten rehearsal may have run all the time.
        let has_kept_up = service.saturating_mul(2) >= Duration::from_millis(successor.service_ms);
        let is_rehearsal_starting =
            may_be_rehearsal(successor) && self.summary.active && has_commands;

        let is_successor_unused = successor.service_ms == 0;
        let has_precedence =
            is_successor_unused || (is_in_use && has_kept_up) || is_rehearsal_starting;
        !service.is_zero() && has_precedence
    }

    /// Returns the time of the restore, converted to this site's clock. Either site's clock may be
    /// wrong.
    fn time_of_restore(&self, successor: &SiteSummary) -> Option<Timestamp> {
        let reported = successor.restored_unix_ns?;
        let age = successor.now_unix_ns.saturating_sub(reported);
        if age < 0 {
            // The successor's clock is behind its own recorded restore time, so it cannot be used
            // to compute the age of the restore.
            return Some(Timestamp(reported));
        }

        let by_age = self.summary.now_unix_ns.saturating_sub(age);
        // A host without a battery-backed clock restarts with the time at which it went down, so
        // its clock alone is not trusted.
        let is_own_clock_trusted = self.summary.active && successor.service_ms == 0;
        Some(Timestamp(if is_own_clock_trusted {
            by_age
        } else {
            by_age.max(reported)
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;
    const DAY: i64 = 86_400;
    /// When the backup was restored, in seconds.
    const RESTORED: i64 = 100 * DAY;

    /// All times are in seconds after the restore.
    #[derive(Clone, Copy, Default)]
    struct Case {
        now: i64,
        /// A second period in which the original was in service. The first period always ends a
        /// minute before the restore.
        served: Option<(i64, i64)>,
        command: Option<i64>,
        successor_served: u64,
        successor_active: bool,
        own_clock_error: i64,
        successor_clock_error: i64,
    }

    fn continues(case: Case) -> bool {
        let at = |seconds: i64| (RESTORED + seconds) * SECOND;
        let periods = [(-RESTORED, -60)].into_iter().chain(case.served);
        let service = ServiceRecord::parse(
            &periods
                .map(|(from, to)| format!("{} {}\n", at(from), at(to)))
                .collect::<String>(),
        );
        let active = case.served.is_some_and(|(_, to)| to == case.now);
        let summary = SiteSummary {
            active,
            now_unix_ns: at(case.now + case.own_clock_error),
            ..Default::default()
        };
        let successor = SiteSummary {
            restored_unix_ns: Some(at(case.successor_clock_error)),
            now_unix_ns: at(case.now + case.successor_clock_error),
            service_ms: case.successor_served * 1_000,
            active: case.successor_active,
            ..Default::default()
        };
        OriginalSite {
            summary: &summary,
            service: &service,
            last_command: case.command.map(|time| Timestamp(at(time))),
        }
        .continues(&successor)
    }

    #[test]
    fn real_site_continues_when_it_meets_a_rehearsal() {
        let week = Case {
            now: 7 * DAY,
            served: Some((-60, 7 * DAY)),
            ..Case::default()
        };
        let resumed = Case {
            served: Some((7 * DAY - 9, 7 * DAY)),
            command: Some(7 * DAY),
            ..week
        };
        for (name, case) in [
            (
                "the spare starts for the first time",
                Case {
                    now: 2,
                    served: Some((1, 2)),
                    ..Case::default()
                },
            ),
            (
                "the spare was tried for an hour",
                Case {
                    successor_served: 3_600,
                    ..week
                },
            ),
            (
                "the spare runs, and is then connected",
                Case {
                    successor_served: 7 * 86_400,
                    successor_active: true,
                    ..week
                },
            ),
            (
                "both start after a power cut",
                Case {
                    served: Some((-60, 6 * DAY)),
                    successor_served: 3_600,
                    ..week
                },
            ),
            (
                "the lab was shut down during the rehearsal",
                Case {
                    successor_served: 3_600,
                    ..resumed
                },
            ),
            (
                "the spare's clock is ahead",
                Case {
                    successor_clock_error: 365 * DAY,
                    ..week
                },
            ),
            (
                "the spare's clock is behind",
                Case {
                    successor_clock_error: -50 * DAY,
                    ..week
                },
            ),
        ] {
            assert!(continues(case), "{name}");
        }
    }

    #[test]
    fn lost_nodes_that_return_stop() {
        let week = Case {
            now: 7 * DAY,
            successor_served: 7 * 86_400,
            successor_active: true,
            ..Case::default()
        };
        let used = Case {
            served: Some((7 * DAY - 600, 7 * DAY)),
            command: Some(7 * DAY),
            ..week
        };
        for (name, case) in [
            (
                "before the successor's first lease",
                Case {
                    now: 5,
                    command: Some(-70),
                    ..Case::default()
                },
            ),
            ("after a week", week),
            (
                "they ran for seconds while the successor restarted",
                Case {
                    now: 9,
                    served: Some((6, 9)),
                    successor_served: 1,
                    ..Case::default()
                },
            ),
            ("they were cut off, and a script used them", used),
            (
                "the same, and the successor restarts",
                Case {
                    successor_active: false,
                    ..used
                },
            ),
            (
                "they were switched off late",
                Case {
                    served: Some((-60, 300)),
                    command: Some(200),
                    ..week
                },
            ),
            (
                "their clocks stood still",
                Case {
                    own_clock_error: -7 * DAY - 60,
                    ..week
                },
            ),
        ] {
            assert!(!continues(case), "{name}");
        }
    }

    #[test]
    fn of_two_restores_of_one_site_the_later_is_the_successor() {
        let site = |id: u8, predecessors: &[u8], restored_unix_ns| SiteSummary {
            site_id: vec![id],
            predecessors: predecessors.iter().map(|id| vec![*id]).collect(),
            restored_unix_ns,
            ..Default::default()
        };
        let in_order = [
            site(1, &[], None),
            site(2, &[1], Some(10)),
            site(3, &[1], Some(20)),
            site(4, &[1, 3], Some(30)),
        ];
        for (later, site_a) in in_order.iter().enumerate() {
            for (earlier, site_b) in in_order.iter().enumerate() {
                assert_eq!(
                    replaces(site_a, site_b),
                    later > earlier,
                    "{site_a:?} and {site_b:?}"
                );
            }
            assert!(!replaces(site_a, &site(9, &[8], Some(0))), "another lab");
        }
    }
}
