//! Judges random readings, operator actions and takeovers by the notifications of a route. The
//! judge knows nothing of budgets or chatter. `PROPTEST_RNG_SEED` selects other cases.

use super::lab::{Lab, STEP_MS};
use labkeeper_machine::{AlarmOp, FeatureLevel};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

/// The promised two seconds, less half a second for the commit and the delivery.
const LATE_MS_MAX: u64 = 1_500;
/// The minimum time between two acts. It is longer than `LATE_MS_MAX`, so each can be judged.
const PHASE_MS_MIN: u64 = 2_000;

#[derive(Clone, Copy, Debug)]
enum Act {
    Nothing,
    Acknowledge,
    TakeOver,
    Suppress,
    Shelve { for_ms: u64 },
    TakeOutOfService,
    EndOverrides,
}

/// An act, and the readings after it. Each stretch is a severity and a number of steps.
#[derive(Clone, Debug)]
struct Phase {
    act: Act,
    stretches: Vec<(u8, u64)>,
}

fn phase() -> impl Strategy<Value = Phase> {
    let act = prop_oneof![
        3 => Just(Act::Nothing),
        6 => Just(Act::Acknowledge),
        1 => Just(Act::TakeOver),
        2 => Just(Act::Suppress),
        1 => (1_000..20_000u64).prop_map(|for_ms| Act::Shelve { for_ms }),
        1 => Just(Act::TakeOutOfService),
        6 => Just(Act::EndOverrides),
    ];
    let severity = select(vec![0u8, 0, 0, 1, 1, 2]);
    let steps = prop_oneof![60 => 1..4u64, 40 => 4..20u64, 1 => 200..300u64];

    (act, vec((severity, steps), 1..10)).prop_map(|(act, stretches)| Phase { act, stretches })
}

/// Derives from the readings which notifications the route must have.
#[derive(Default)]
struct Judge {
    on_ms: u64,
    off_ms: u64,
    was_active: bool,
    /// For how long the condition has been present or absent, without an override or a takeover.
    steady_ms: u64,
    /// Whether an acknowledgement covers the present condition.
    is_acknowledged: bool,
    /// The number of pages at the last acknowledgement.
    acknowledged_pages: usize,
    /// The severities that the route must still get, each with its deadline.
    owed: Vec<(u8, u64)>,
}

impl Judge {
    fn perform(&mut self, lab: &mut Lab, act: Act) {
        // An act would change what is owed.
        if !self.owed.is_empty() {
            return;
        }

        match act {
            Act::Acknowledge if matches!(lab.state(), "B" | "D") => {
                lab.acknowledge();
                self.is_acknowledged = true;
                self.acknowledged_pages = lab.pages.len();
            }
            Act::Nothing | Act::Acknowledge => {}
            Act::TakeOver => {
                lab.take_over();
                self.steady_ms = 0;
            }
            Act::Suppress => lab.is_muted = true,
            Act::Shelve { for_ms } => lab.shelve(for_ms),
            Act::TakeOutOfService => assert!(lab.operate(AlarmOp::OutOfService)),
            Act::EndOverrides => {
                lab.is_muted = false;
                assert!(lab.operate(AlarmOp::ReturnToService));
                assert!(lab.operate(AlarmOp::Unshelve));
            }
        }
    }

    fn read(&mut self, lab: &mut Lab, severity: u8) {
        lab.read(severity);

        let is_active = severity > 0;
        if is_active != self.was_active {
            if is_active && self.steady_ms >= self.off_ms.max(STEP_MS) {
                self.is_acknowledged = false;
            }
            self.was_active = is_active;
            self.steady_ms = 0;
        }

        if lab.is_muted || matches!(lab.state(), "E" | "G") {
            self.steady_ms = 0;
            return;
        }
        if is_active && !self.is_acknowledged && self.steady_ms >= self.on_ms {
            self.owed.push((severity, lab.ms + LATE_MS_MAX));
        }
        self.steady_ms += STEP_MS;

        let unacknowledged = &lab.pages[self.acknowledged_pages..];
        let told = unacknowledged.iter().copied().max().unwrap_or(0);
        self.owed.retain(|(severity, _)| *severity > told);
        for (severity, deadline_ms) in &self.owed {
            assert!(
                lab.ms < *deadline_ms,
                "severity {severity} was due at {deadline_ms} ms"
            );
        }
    }
}

proptest! {
    #[test]
    fn condition_that_holds_for_its_delay_reaches_the_route_in_time(
        on_ms in select(vec![0u64, 500, 3_000]),
        off_ms in select(vec![0u64, 0, 500, 2_000]),
        phases in vec(phase(), 1..30),
    ) {
        let mut lab = Lab::new(FeatureLevel::NEWEST, on_ms, off_ms);
        let mut judge = Judge { on_ms, off_ms, ..Judge::default() };

        for Phase { act, stretches } in phases {
            judge.perform(&mut lab, act);

            let end_ms = lab.ms + PHASE_MS_MIN;
            while lab.ms < end_ms {
                for &(severity, steps) in &stretches {
                    (0..steps).for_each(|_| judge.read(&mut lab, severity));
                }
            }
        }
    }

    #[test]
    fn crossings_shorter_than_the_delay_send_nothing(phases in vec(phase(), 1..10)) {
        let on_ms = 3_000;
        let mut lab = Lab::new(FeatureLevel::NEWEST, on_ms, 0);

        for Phase { act, stretches } in phases {
            Judge::default().perform(&mut lab, act);

            for (severity, steps) in stretches {
                lab.read(0);
                lab.hold(severity, (steps * STEP_MS).min(on_ms - 2 * STEP_MS));
            }
        }

        prop_assert!(lab.pages.is_empty());
    }
}
