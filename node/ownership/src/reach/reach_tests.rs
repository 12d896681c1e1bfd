//! Tests one node's checks and reports. The simulation tests how the nodes work together.

use super::*;
use labkeeper_machine::ReachReport;
use labkeeper_model::{NodeId, Timestamp};

const ME: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);

/// A node whose checks are answered, and whose reports are committed, before its next update.
struct Rig {
    reach: SegmentReach,
    view: ReachView,
    instruments: Vec<Instrument>,
    now: Moment,
    checks: usize,
    loses_reports: bool,
}

impl Rig {
    fn new(owner: NodeId, coverage: Coverage) -> Self {
        let name = Name::new("oven").expect("a name");
        let instruments = vec![Instrument {
            name,
            coverage,
            timeout: Duration::from_secs(1),
            contact: Contact::Responding,
        }];
        let (reach, view, now) = Default::default();
        let mut rig = Self {
            reach,
            view,
            instruments,
            now,
            checks: 0,
            loses_reports: false,
        };
        rig.grant(owner);
        rig
    }

    /// Returns a standby that has lost its segment, because an instrument without an address
    /// failed.
    fn after_failure() -> Self {
        let mut rig = Self::new(ME, Coverage::Nothing);
        assert_eq!(
            rig.run(2_000, Contact::Silent, Answer::Missing),
            [(1_300, 0)]
        );
        rig.grant(OTHER);
        rig
    }

    fn grant(&mut self, owner: NodeId) {
        let ReachView {
            epoch,
            report,
            poor_nodes,
            ..
        } = self.view.clone();
        self.view = ReachView {
            owner: Some(owner),
            is_owner: owner == ME,
            epoch: epoch.next(),
            report,
            poor_nodes,
            ..ReachView::default()
        };
    }

    fn store(&mut self, node: NodeId, is_poor: bool) {
        self.view.poor_nodes.retain(|poor| *poor != node);
        self.view.poor_nodes.extend(is_poor.then_some(node));
        self.view.is_requested = node == OTHER && is_poor;
        if self.view.owner == Some(node) {
            self.view.is_owner_confirmed = !is_poor;
        }
    }

    /// Runs for `ms` with this contact to the first instrument. Returns the time and the reached
    /// instruments of each report.
    fn run(&mut self, ms: u64, contact: Contact, answer: Answer) -> Vec<(u64, u32)> {
        self.instruments[0].contact = contact;
        let mut reports = vec![];
        for elapsed in (0..ms).step_by(100) {
            let Actions { check, report } =
                self.reach.update(&self.view, &self.instruments, self.now);
            if let Some(check) = check {
                self.checks += 1;
                let checked = self
                    .instruments
                    .iter()
                    .filter(|instrument| instrument.coverage != Coverage::Nothing);
                self.reach.handle_answers(
                    check,
                    checked
                        .map(|instrument| (instrument.name.clone(), answer))
                        .collect(),
                );
            }
            reports.extend(report.map(|report| (elapsed, report.count.reached)));
            if let Some(Report { count, epoch }) = report.filter(|_| !self.loses_reports) {
                self.view.report = Some(ReachReport {
                    reached: count.reached,
                    total: count.total,
                    at: Timestamp(0),
                    since: Timestamp(0),
                });
                self.store(ME, count.is_poor());
                self.view.is_owner_confirmed &= !self.view.is_owner || epoch.is_some();
            }
            self.now = self.now.saturating_add(UPDATE_EVERY);
        }
        reports
    }

    fn stand_by(&mut self, ms: u64, answer: Answer) -> Vec<(u64, u32)> {
        self.run(ms, Contact::Waiting, answer)
    }
}

#[test]
fn reach_is_poor_only_below_half_of_the_devices() {
    for (reached, total, poor) in [
        (0, 0, false),
        (0, 1, true),
        (1, 2, false),
        (1, 3, true),
        (2, 3, false),
    ] {
        assert_eq!(
            ReachCount { reached, total }.is_poor(),
            poor,
            "{reached} of {total}"
        );
    }
}

#[test]
fn loss_and_recovery_are_each_reported_once() {
    let mut rig = Rig::new(ME, Coverage::Complete);
    assert_eq!(
        (
            rig.run(60_000, Contact::Responding, Answer::Accepted),
            rig.checks
        ),
        (vec![], 0)
    );
    assert_eq!(
        rig.run(60_000, Contact::Waiting, Answer::Missing),
        [(400, 0)]
    );
    assert_eq!(
        rig.run(60_000, Contact::Responding, Answer::Accepted),
        [(0, 1)]
    );
}

#[test]
fn report_is_repeated_until_it_is_committed() {
    let mut rig = Rig {
        loses_reports: true,
        ..Rig::new(ME, Coverage::Complete)
    };
    assert_eq!(
        rig.run(3_000, Contact::Silent, Answer::Missing),
        [(400, 0), (1_400, 0), (2_400, 0)]
    );
}

#[test]
fn brief_device_outage_is_not_reported() {
    for coverage in [
        Coverage::Complete,
        Coverage::WithoutLogin,
        Coverage::Nothing,
    ] {
        let mut rig = Rig::new(ME, coverage);
        for _ in 0..3 {
            assert_eq!(rig.run(1_200, Contact::Disconnected, Answer::Refused), []);
            assert_eq!(rig.run(100, Contact::Responding, Answer::Accepted), []);
        }
        assert_eq!(
            rig.run(2_000, Contact::Disconnected, Answer::Refused).len(),
            1
        );
    }
}

#[test]
fn fault_that_every_node_would_have_is_not_reported() {
    for (fault, coverage, contact, answer) in [
        (
            "a device that hangs",
            Coverage::WithoutLogin,
            Contact::Silent,
            Answer::Accepted,
        ),
        (
            "a dead device behind a gate",
            Coverage::Complete,
            Contact::Disconnected,
            Answer::Accepted,
        ),
        (
            "a dead device behind a serial server with one socket",
            Coverage::Complete,
            Contact::Silent,
            Answer::Refused,
        ),
        (
            "a driver that restarts slowly",
            Coverage::Nothing,
            Contact::Waiting,
            Answer::Missing,
        ),
    ] {
        assert_eq!(
            Rig::new(ME, coverage).run(60_000, contact, answer),
            [],
            "{fault}"
        );
    }
}

#[test]
fn slowly_polled_devices_do_not_delay_the_report() {
    let mut rig = Rig::new(ME, Coverage::Complete);
    let slow = ["a", "b"].map(|name| Instrument {
        name: Name::new(name).expect("a name"),
        ..rig.instruments[0].clone()
    });
    rig.instruments.extend(slow);
    assert_eq!(rig.run(9_000, Contact::Silent, Answer::Missing), [(400, 0)]);
}

#[test]
fn failing_login_is_reported_unless_the_server_has_just_come_back() {
    assert_eq!(
        Rig::new(ME, Coverage::WithoutLogin).run(60_000, Contact::Disconnected, Answer::Accepted),
        [(3_000, 0)]
    );
    let mut rig = Rig::new(ME, Coverage::WithoutLogin);
    assert_eq!(
        rig.run(60_000, Contact::Disconnected, Answer::Missing),
        [(400, 0)]
    );
    assert!(matches!(
        rig.run(12_000, Contact::Disconnected, Answer::Accepted)[..],
        [(..=1_200, 1)]
    ));
}

#[test]
fn standby_checks_every_five_seconds_and_reports_only_lasting_changes() {
    let mut rig = Rig::new(OTHER, Coverage::Complete);
    assert_eq!(
        (rig.stand_by(60_000, Answer::Accepted), rig.checks),
        (vec![], 12)
    );
    assert_eq!(rig.stand_by(2_000, Answer::Missing), []);
    assert_eq!(
        rig.stand_by(60_000, Answer::Refused),
        [],
        "the device is busy with the owner's connection"
    );
    assert!(matches!(
        rig.stand_by(60_000, Answer::Missing)[..],
        [(_, 0)]
    ));
    assert!(matches!(
        rig.stand_by(60_000, Answer::Accepted)[..],
        [(_, 1)]
    ));
}

#[test]
fn segment_without_an_owner_is_not_checked() {
    let mut rig = Rig::new(OTHER, Coverage::Complete);
    rig.view.owner = None;
    assert_eq!(
        (rig.stand_by(60_000, Answer::Missing), rig.checks),
        (vec![], 0)
    );
}

#[test]
fn standby_answers_a_request_with_a_new_check() {
    for (answer, report) in [(Answer::Accepted, (100, 1)), (Answer::Refused, (2_200, 0))] {
        let mut rig = Rig::new(OTHER, Coverage::Complete);
        assert_eq!(
            (rig.stand_by(1_100, Answer::Accepted), rig.checks),
            (vec![], 1),
            "these answers have not been evaluated"
        );
        rig.store(OTHER, true);
        assert_eq!(rig.stand_by(60_000, answer), [report]);
    }
}

#[test]
fn failed_node_does_not_offer_itself_until_its_successor_fails() {
    let mut rig = Rig::after_failure();
    rig.store(OTHER, false);
    assert_eq!(rig.stand_by(600_000, Answer::Missing), []);
    rig.store(OTHER, true);
    assert_eq!(rig.stand_by(1_000, Answer::Missing), [(100, 1)]);
}

#[test]
fn failure_is_forgotten_when_the_device_recovers() {
    let mut rig = Rig::after_failure();
    rig.store(OTHER, true);
    assert_eq!(rig.stand_by(60_000, Answer::Missing), []);
    rig.store(OTHER, false);
    assert_eq!(rig.stand_by(60_000, Answer::Missing), [(2_100, 1)]);
}

#[test]
fn first_owner_takes_the_segment_back_only_once() {
    let mut rig = Rig::after_failure();
    for offers in [1, 0] {
        rig.store(OTHER, true);
        rig.view.have_all_failed = true;
        assert_eq!(rig.stand_by(60_000, Answer::Missing).len(), offers);
        rig.grant(ME);
        rig.run(2_000, Contact::Silent, Answer::Missing);
        rig.grant(OTHER);
    }
}

#[test]
fn check_is_routine_only_after_a_good_result_under_a_working_owner() {
    let is_routine_after = |rig: &mut Rig, ms, answer| {
        rig.stand_by(ms, answer);
        rig.reach.is_check_routine(&rig.view)
    };
    let rig = &mut Rig::new(OTHER, Coverage::Complete);
    assert!(
        !is_routine_after(rig, 1_100, Answer::Accepted),
        "the first check"
    );
    assert!(!is_routine_after(rig, 6_000, Answer::Missing));
    assert!(is_routine_after(rig, 6_000, Answer::Accepted));
    rig.store(OTHER, true);
    assert!(
        !is_routine_after(rig, 100, Answer::Accepted),
        "the owner needs a successor"
    );
    rig.grant(ME);
    assert!(
        !is_routine_after(rig, 6_000, Answer::Accepted),
        "the owner's own check"
    );
}

#[test]
fn takeover_of_few_instruments_is_confirmed_only_with_a_path_to_the_others() {
    for (answer, reached) in [
        (Answer::Accepted, 3),
        (Answer::Refused, 3),
        (Answer::Missing, 0),
    ] {
        let mut rig = Rig::new(ME, Coverage::Complete);
        let silent = |name| Instrument {
            name: Name::new(name).expect("a name"),
            contact: Contact::Silent,
            ..rig.instruments[0].clone()
        };
        let silent = ["a", "b"].map(silent);
        rig.instruments.extend(silent);
        rig.view.is_takeover_partial = true;
        assert!(
            matches!(rig.run(60_000, Contact::Responding, answer)[..], [(_, count)] if count == reached),
            "{answer:?}"
        );
    }
}

#[test]
fn repaired_path_confirms_the_owner_only_once_an_instrument_responds() {
    let mut rig = Rig::new(ME, Coverage::WithoutLogin);
    rig.view.is_takeover_partial = true;
    assert_eq!(
        rig.run(2_000, Contact::Disconnected, Answer::Missing),
        [(400, 0)]
    );
    assert!(matches!(
        rig.run(12_000, Contact::Disconnected, Answer::Accepted)[..],
        [(_, 1)]
    ));
    assert!(!rig.view.is_owner_confirmed, "the login still fails");
    assert_eq!(
        (
            rig.run(60_000, Contact::Responding, Answer::Accepted),
            rig.view.is_owner_confirmed
        ),
        (vec![(0, 1)], true)
    );
}

#[test]
fn takeover_of_few_instruments_is_not_confirmed_while_the_logins_to_the_others_fail() {
    let mut rig = Rig::new(ME, Coverage::WithoutLogin);
    let failing = |name| Instrument {
        name: Name::new(name).expect("a name"),
        contact: Contact::Disconnected,
        ..rig.instruments[0].clone()
    };
    let failing = ["a", "b"].map(failing);
    rig.instruments.extend(failing);
    rig.view.is_takeover_partial = true;
    assert_eq!(
        rig.run(60_000, Contact::Responding, Answer::Accepted),
        [(3_000, 1)]
    );
}

impl Rig {
    /// Runs for 20 s. Returns the number of missed instruments in each report of paths.
    fn report_paths(
        &mut self,
        view: &mut PathView,
        contact: Contact,
        answer: Answer,
    ) -> Vec<usize> {
        let mut reports = vec![];

        for _ in 0..200 {
            self.run(100, contact, answer);
            let missed =
                self.reach
                    .update_paths(view, self.view.is_owner, &self.instruments, self.now);
            if let Some(missed) = missed {
                reports.push(missed.len());
                view.missed = missed;
                view.is_current = true;
            }
        }
        reports
    }
}

#[test]
fn owner_reports_a_lost_path_once_but_not_a_device_that_hangs() {
    let mut rig = Rig::new(ME, Coverage::Complete);
    let view = &mut PathView::default();

    assert!(
        rig.report_paths(view, Contact::Silent, Answer::Accepted)
            .is_empty()
    );
    assert_eq!(
        rig.report_paths(view, Contact::Disconnected, Answer::Missing),
        [1]
    );
    assert_eq!(
        rig.report_paths(view, Contact::Responding, Answer::Accepted),
        [0]
    );
}

#[test]
fn standby_offers_only_a_proven_path_to_a_forced_output() {
    for (coverage, answer, missed) in [
        (Coverage::Complete, Answer::Accepted, 0),
        (Coverage::Complete, Answer::Refused, 1),
        (Coverage::Complete, Answer::Missing, 1),
        (Coverage::Nothing, Answer::Accepted, 1),
    ] {
        let mut rig = Rig::new(OTHER, coverage);
        let mut view = PathView {
            missed_by_owner: [rig.instruments[0].name.clone()].into(),
            is_urgent: true,
            ..PathView::default()
        };

        assert_eq!(
            rig.report_paths(&mut view, Contact::Waiting, answer),
            [missed],
            "{answer:?}"
        );
    }
}

#[test]
fn refused_owner_misses_the_device_until_it_is_accepted() {
    let mut rig = Rig::new(ME, Coverage::Complete);
    let view = &mut PathView::default();
    assert_eq!(
        rig.report_paths(view, Contact::Disconnected, Answer::Refused),
        [1]
    );

    rig.grant(OTHER);
    assert!(
        rig.report_paths(view, Contact::Waiting, Answer::Refused)
            .is_empty()
    );
    assert_eq!(
        rig.report_paths(view, Contact::Waiting, Answer::Accepted),
        [0]
    );
}
