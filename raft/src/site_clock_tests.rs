use super::*;

const HOUR: i64 = 3_600;
const YEAR: i64 = 365 * 86_400;

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_millis((1_800_000_000 + seconds) * 1_000)
}

fn clocks_show(seconds: i64) -> ClockComparison {
    ClockComparison {
        majority: MajorityTime::Time(at(seconds)),
        median: MajorityTime::Time(at(seconds)),
        leader: None,
        peer: None,
        start_window: Duration::ZERO,
    }
}

/// A leader that compares the clocks and commits an entry once a second. True time is 0 when it
/// starts.
struct Leader {
    tracker: SiteTimeTracker,
    second: i64,
}

impl Leader {
    fn with_log_until(seconds: i64) -> Self {
        let mut leader = Self {
            tracker: SiteTimeTracker::default(),
            second: 0,
        };
        leader.tracker.on_applied(
            leader.now(),
            SiteTime {
                corrections: 0,
                time: at(seconds),
            },
        );
        leader
    }

    fn running() -> Self {
        let mut leader = Self::with_log_until(0);
        leader.run(3, 0);
        leader
    }

    /// A node that was switched off for 14 hours, and has started with the time of its shutdown.
    fn without_battery_clock() -> Self {
        let mut leader = Self::with_log_until(-14 * HOUR);
        leader.tracker.is_restart = true;
        leader.run(8, -14 * HOUR);
        leader
    }

    /// Commits the correction that is due.
    fn accept(&mut self) {
        let jump = self
            .tracker
            .jump_to_accept(self.now())
            .expect("a correction is due");
        self.tracker.on_applied(
            self.now(),
            SiteTime {
                corrections: jump.corrections + 1,
                time: jump.clocks,
            },
        );
    }

    fn now(&self) -> Moment {
        Moment(self.second.unsigned_abs() * 1_000_000_000)
    }

    /// Runs with clocks that are wrong by `error` seconds. Returns the error of the log's time
    /// afterwards.
    fn run(&mut self, seconds: i64, error: i64) -> i64 {
        for _ in 0..seconds {
            self.second += 1;
            let now = self.now();
            let own = at(self.second + error);
            // The first entry after a step is stamped before the next comparison.
            self.tracker
                .on_applied(now, self.tracker.stamp(now, own).max(self.tracker.log));
            self.tracker
                .on_comparison(now, clocks_show(self.second + error));
            self.tracker
                .on_applied(now, self.tracker.stamp(now, own).max(self.tracker.log));
        }
        (self.tracker.log.time.as_millis() - at(self.second).as_millis()) / 1_000
    }

    fn jump(&self) -> Option<i64> {
        self.tracker
            .jump(self.now())
            .map(|jump| jump.ahead_ms() / 1_000)
    }

    fn is_due(&self) -> bool {
        self.tracker.jump_to_accept(self.now()).is_some()
    }
}

#[test]
fn jump_in_either_direction_is_reported_and_not_followed() {
    for error in [YEAR, HOUR, 10, -HOUR, -YEAR] {
        let mut leader = Leader::running();
        assert_eq!(
            (leader.run(50, error), leader.jump(), leader.is_due()),
            (0, Some(error), false)
        );
        assert_eq!((leader.run(1, 0), leader.jump()), (0, None));
    }
}

#[test]
fn a_small_step_is_followed() {
    for error in [2, -2] {
        let mut leader = Leader::running();
        assert_eq!((leader.run(5, error), leader.jump()), (error, None));
    }
}

#[test]
fn forward_jump_is_accepted_after_lasting_as_long_as_its_size() {
    for (error, wait) in [(10, 60), (HOUR, HOUR), (YEAR, 86_400)] {
        let mut leader = Leader::running();
        leader.run(30, 2 * error);
        leader.run(wait, error);
        assert!(
            !leader.is_due(),
            "{error}: another jump starts the wait again"
        );
        leader.run(1, error);
        assert!(leader.is_due(), "{error}");
    }
}

#[test]
fn site_time_slews_towards_clocks_that_are_slightly_behind() {
    let mut leader = Leader::running();
    assert_eq!(leader.run(1_101, -10), -5);
    assert_eq!((leader.run(1_000, -10), leader.jump()), (-10, None));
}

#[test]
fn site_that_was_off_for_a_year_follows_the_clocks() {
    let mut leader = Leader::with_log_until(-YEAR);
    assert_eq!(
        leader.tracker.stamp(leader.now(), at(0)).time,
        at(-YEAR),
        "time must not advance until the clocks of a majority are known"
    );
    assert_eq!((leader.run(1, 0), leader.jump()), (0, None));
    leader.run(HOUR + 1, 0);
    leader.run(600, -HOUR);
    assert!(!leader.is_due(), "the start is too long ago to be undone");
}

#[test]
fn startup_with_clocks_behind_the_log_continues_from_the_log() {
    let mut leader = Leader::with_log_until(-HOUR);
    assert_eq!(leader.run(11, -YEAR), -HOUR - 1);
    assert!(leader.jump().is_some());
    leader.run(HOUR, -YEAR);
    assert_eq!(
        leader.run(2, 0),
        -HOUR - 1,
        "a skip without a correction would shorten the timers"
    );
    leader.accept();
    assert_eq!((leader.run(1, 0), leader.jump()), (0, None));
}

#[test]
fn startup_with_clocks_ahead_is_undone_when_they_return() {
    let mut leader = Leader::with_log_until(-10);
    assert_eq!(leader.run(20, YEAR), YEAR);
    leader.run(60, -HOUR);
    assert!(
        !leader.is_due(),
        "these clocks also contradict the log before the start"
    );
    leader.run(6, 0);
    assert!(leader.is_due());
    leader.tracker.on_applied(
        leader.now(),
        SiteTime {
            corrections: 1,
            time: at(leader.second),
        },
    );
    assert_eq!((leader.jump(), leader.run(3, 0)), (None, 0));
}

#[test]
fn correction_before_the_next_comparison_does_not_hide_a_second_jump() {
    let mut leader = Leader::running();
    leader.tracker.on_applied(
        leader.now(),
        SiteTime {
            corrections: 1,
            time: at(leader.second + HOUR),
        },
    );
    assert_eq!(
        (leader.run(3, 3 * HOUR), leader.jump()),
        (HOUR, Some(2 * HOUR))
    );
}

#[test]
fn node_that_starts_during_a_jump_uses_the_time_of_a_peer() {
    let mut node = Leader::with_log_until(-10);
    node.tracker.on_comparison(
        node.now(),
        ClockComparison {
            peer: Some(SiteTime {
                corrections: 0,
                time: at(0),
            }),
            ..clocks_show(YEAR)
        },
    );
    assert_eq!((node.run(5, YEAR), node.jump()), (0, Some(YEAR)));
}

#[test]
fn peer_time_from_before_a_correction_is_ignored() {
    let mut node = Leader::running();
    node.tracker.on_applied(
        node.now(),
        SiteTime {
            corrections: 1,
            time: at(3),
        },
    );
    node.tracker.on_comparison(
        node.now(),
        ClockComparison {
            leader: Some(SiteTime {
                corrections: 0,
                time: at(YEAR),
            }),
            ..clocks_show(3)
        },
    );
    assert_eq!(node.run(1, 0), 0);
}

#[test]
fn own_clock_is_used_when_peers_run_version_0_1() {
    let mut node = Leader::with_log_until(0);
    node.tracker.on_comparison(
        node.now(),
        ClockComparison {
            majority: MajorityTime::Unreported,
            median: MajorityTime::Unreported,
            leader: None,
            peer: None,
            start_window: Duration::ZERO,
        },
    );
    assert_eq!(node.tracker.stamp(node.now(), at(HOUR)).time, at(HOUR));
}

#[test]
fn clocks_that_are_set_soon_after_a_restart_are_accepted() {
    let mut leader = Leader::without_battery_clock();
    // The median can take several steps, because the nodes are set one after another.
    for error in [30 - 14 * HOUR, 0] {
        leader.run(2, error);
        leader.accept();
        assert_eq!((leader.run(1, error), leader.jump()), (error, None));
    }
    leader.run(900, 0);
    assert_eq!(
        (leader.run(600, YEAR), leader.is_due()),
        (0, false),
        "the start window has ended"
    );
}

#[test]
fn wrong_jump_in_the_start_window_is_undone() {
    let mut leader = Leader::without_battery_clock();
    leader.run(2, YEAR);
    leader.accept();
    leader.run(6, 0);
    leader.accept();
    assert_eq!((leader.run(1, 0), leader.jump()), (0, None));
    assert_eq!(
        (leader.run(60, -YEAR), leader.is_due()),
        (0, false),
        "the window does not cover backward jumps"
    );
}

#[test]
fn restarted_node_uses_the_start_window_of_its_peers() {
    for (start_window, is_due) in [(Duration::ZERO, false), (START_WINDOW, true)] {
        let mut node = Leader::with_log_until(0);
        node.tracker.is_restart = true;
        let peer = Some(SiteTime {
            corrections: 0,
            time: at(0),
        });
        node.tracker.on_comparison(
            node.now(),
            ClockComparison {
                peer,
                start_window,
                ..clocks_show(0)
            },
        );
        node.run(5, YEAR);
        assert_eq!(node.is_due(), is_due);
    }
}

#[test]
fn running_node_waits_for_the_entry_of_a_correction() {
    let mut node = Leader::running();
    let leader = Some(SiteTime {
        corrections: 1,
        time: at(HOUR + 3),
    });
    node.tracker.on_comparison(
        node.now(),
        ClockComparison {
            leader,
            ..clocks_show(HOUR + 3)
        },
    );
    assert_eq!(node.run(1, HOUR), 0);
}
