//! Tests the delay through the verdicts of an interlock.

use crate::Moment;
use crate::interlock::{Interlock, RecordedInterlock, Requirement, Verdict};
use labkeeper_machine::interlocks::{InterlockState, Verdict as ReportedVerdict};
use labkeeper_model::Timestamp;
use labkeeper_model::site::{InterlockSpec, InterlockStage};
use std::time::Duration;

/// Lets every trip end as soon as the requirement is steady.
const COMMITTED: RecordedInterlock = RecordedInterlock {
    tripped: Some(true),
    is_pending: false,
    is_latched: false,
    is_defeated: false,
};

fn at(second: u64) -> Moment {
    Moment(second * 1_000_000_000)
}

fn spec(delay_s: u64) -> InterlockSpec {
    InterlockSpec {
        stage: InterlockStage::Protect,
        max_age: Duration::from_secs(3),
        delay: Duration::from_secs(delay_s),
        ..InterlockSpec::default()
    }
}

fn violated() -> Requirement {
    Requirement::Violated("the level is low".into())
}

/// Evaluates one character a second, from `start` on: `.` holds, `x` is violated and `?` is
/// indeterminate. Returns the initials of the verdicts.
fn evaluate(interlock: &mut Interlock, start: u64, requirements: &str) -> String {
    let mut initials = String::new();
    for (second, character) in (start..).zip(requirements.chars()) {
        let requirement = match character {
            '.' => Requirement::Holds,
            'x' => violated(),
            _ => Requirement::Indeterminate("the level has no value".into()),
        };
        interlock.handle(requirement, COMMITTED, at(second));

        let is_tripped = matches!(interlock.verdict(), Verdict::Tripped(_));
        assert_eq!(interlock.forces(COMMITTED), is_tripped);
        initials.push(format!("{:?}", interlock.verdict()).remove(0));
    }
    initials
}

/// Returns the verdicts of an interlock with a delay of 4 s.
fn verdicts(requirements: &str) -> String {
    evaluate(&mut Interlock::new(&spec(4), at(0)), 0, requirements)
}

/// Returns the verdicts of a new owner, which starts `after_s` after the `stored` verdict.
fn successor(stored: ReportedVerdict, used_s: u64, after_s: i64, requirements: &str) -> String {
    let stored = InterlockState {
        verdict: Some(stored),
        delay_used: Duration::from_secs(used_s),
        ..InterlockState::default()
    };
    let time = Timestamp::from_millis(1_000 * after_s);

    let mut interlock = Interlock::resume(&spec(4), &stored, time, at(0));
    evaluate(&mut interlock, 0, requirements)
}

fn pending() -> ReportedVerdict {
    ReportedVerdict::Pending {
        reason: String::new(),
    }
}

#[test]
fn lasting_failure_trips_when_the_delay_has_run_out() {
    assert_eq!(verdicts(".xxxxx"), "HPPPPT");
    assert_eq!(verdicts(".?????"), "HPPPPT");
    assert_eq!(verdicts(".x?x?x"), "HPPPPT");
}

#[test]
fn short_failures_never_trip_if_they_are_rare() {
    let verdicts = verdicts(&".xxx...".repeat(20));
    assert_eq!(verdicts, "HPPPPHH".repeat(20));
}

#[test]
fn flickering_input_trips_when_its_failures_add_up_to_the_delay() {
    assert_eq!(verdicts(".x.x.x.x.x"), "HPPPPPPPPT");
    assert_eq!(verdicts(".xxx...xx"), "HPPPPHHPT");
}

#[test]
fn delay_starts_again_only_after_a_healthy_time_of_its_length() {
    assert_eq!(verdicts(".xxxxx...x"), "HPPPPTTHHT");
    assert_eq!(verdicts(".xxxxx....x"), "HPPPPTTHHHP");
}

#[test]
fn delay_follows_the_grace_period_of_missing_inputs() {
    assert_eq!(verdicts("????????"), "UUUPPPPT");
}

#[test]
fn new_owner_continues_the_delay() {
    assert_eq!(successor(pending(), 0, 2, "xxx"), "PPT");
    assert_eq!(successor(pending(), 1, 2, "xx"), "PT");
    assert_eq!(successor(ReportedVerdict::Healthy, 3, 2, ".xx"), "HPT");
    assert_eq!(successor(ReportedVerdict::Healthy, 3, 4, "xxxxx"), "PPPPT");
}

#[test]
fn new_owner_gives_a_tripped_interlock_no_delay() {
    let tripped = || ReportedVerdict::Tripped {
        reason: String::new(),
    };
    assert_eq!(successor(tripped(), 0, 60, "x"), "T");
    assert_eq!(successor(tripped(), 0, 60, "????"), "UUUT");
}

#[test]
fn new_owner_does_not_trip_if_the_inputs_have_recovered() {
    assert_eq!(successor(pending(), 0, 4, "??."), "UUH");
}

#[test]
fn takeovers_postpone_a_trip_by_one_grace_period_at_most() {
    // Each owner lasts two seconds, and never gets a reading.
    let owners = [1, 3, 5, 7].map(|after_s| successor(pending(), 0, after_s, "??"));
    assert_eq!(owners, ["UU", "UU", "UU", "TT"]);
}

#[test]
fn edit_of_the_delay_keeps_its_count() {
    for (delay_s, expected) in [(6, "PPPT"), (2, "TTTT"), (0, "TTTT")] {
        let mut interlock = Interlock::new(&spec(4), at(0));
        evaluate(&mut interlock, 0, "xxx");

        interlock.reconfigure(&spec(delay_s));
        assert_eq!(evaluate(&mut interlock, 3, "xxxx"), expected, "{delay_s}");
    }
}

#[test]
fn violation_is_pending_before_its_evaluation_only_within_the_delay() {
    let is_pending = |delay_s, record| {
        let mut interlock = Interlock::new(&spec(delay_s), at(0));
        evaluate(&mut interlock, 0, ".");
        interlock.is_pending(&violated(), record, at(1))
    };
    let latched = RecordedInterlock {
        is_latched: true,
        ..COMMITTED
    };

    assert!(is_pending(4, COMMITTED));
    assert!(!is_pending(0, COMMITTED));
    assert!(!is_pending(4, latched));
}

#[test]
fn start_and_end_of_a_delay_are_reported() {
    let healthy = RecordedInterlock {
        tripped: Some(false),
        ..COMMITTED
    };
    let pending = RecordedInterlock {
        is_pending: true,
        ..healthy
    };
    let mut interlock = Interlock::new(&spec(4), at(0));

    evaluate(&mut interlock, 0, ".x");
    assert!(interlock.differs_from(healthy) && !interlock.differs_from(pending));

    evaluate(&mut interlock, 2, "..");
    assert!(!interlock.differs_from(healthy) && interlock.differs_from(pending));
}
