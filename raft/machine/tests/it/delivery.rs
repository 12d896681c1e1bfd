//! Tests how long notifications are retried, and the alarms about failing routes and publishers.

mod repeats;
mod senders;

use labkeeper_machine::alarms::AlarmCommand;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::notifications::ATTEMPTS_MAX;
use labkeeper_machine::{
    EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, NotificationCommand, Operation,
    RequestOrigin,
};
use labkeeper_model::site::{PublishSpec, RouteSpec, SiteSpec};
use labkeeper_model::{AlarmId, LeaseTerms, Name, NodeId, SessionId, Timestamp};
use std::time::Duration;

const DISK: &str = "system/disk/a";
const ROUTE_FAILED: &str = "system/notify-failed/ops";

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

struct Lab(Machine);

impl Lab {
    /// Returns a site whose notification 1 announces the active disk alarm.
    fn at_level(level: FeatureLevel) -> Self {
        let mut lab = Self(Machine::new());
        let grpc = "host:1".into();
        let http = "http://host:2".into();
        let node = NodeInfo {
            name: name("a"),
            instance: [1; 16],
            grpc,
            http,
            reach: vec!["*".into()],
            driver_digests: [].into(),
        };
        assert!(lab.apply(LogCommand::InitializeSite {
            level,
            site_id: [1; 16],
            node
        }));
        assert!(lab.apply(LogCommand::OpenSession {
            node: NodeId(1),
            after: SessionId(0),
            terms: LeaseTerms::default()
        }));
        lab.configure(&["house", "cloud"]);
        assert!(lab.report(DISK, true));
        lab
    }

    /// Applies a command to a state machine that was just loaded from a snapshot. Returns whether
    /// it was accepted.
    fn apply(&mut self, command: LogCommand) -> bool {
        self.0 = Machine::restore(self.0.dump());
        let stamp = EntryStamp {
            index: self.0.applied() + 1,
            time: Timestamp::from_millis(1_000_000),
            term: 1,
        };
        self.0.apply(stamp, command).reply.is_ok()
    }

    fn configure(&mut self, publishers: &[&str]) {
        let broker = |text: &str| PublishSpec {
            mqtt: format!("{text}.invalid:1883"),
            prefix: text.into(),
            ..PublishSpec::default()
        };
        let publish = publishers
            .iter()
            .copied()
            .map(|text| (name(text), broker(text)))
            .collect();
        let route = RouteSpec {
            webhook: Some("http://pager.invalid/".into()),
            ..RouteSpec::default()
        };
        let site = SiteSpec {
            routes: [(name("ops"), route)].into(),
            publish,
            ..SiteSpec::default()
        };
        assert!(
            self.apply(
                Operation::ApplySite {
                    site,
                    expected_version: None
                }
                .into_command(RequestOrigin::new("ann", ""))
            )
        );
    }

    fn report(&mut self, alarm: &str, is_active: bool) -> bool {
        let reports = vec![SystemReport::new(
            AlarmId::parse(alarm).expect("an id"),
            is_active,
            "a cause".to_owned(),
        )];
        let session = self.0.session(NodeId(1)).expect("a session").id;
        self.apply(LogCommand::Alarm(AlarmCommand::ReportSystem {
            node: NodeId(1),
            session,
            reports,
        }))
    }

    /// Lets time pass, and fires the timers.
    fn wait(&mut self, seconds: u64) {
        self.0.advance(EntryStamp {
            index: self.0.applied() + 1,
            time: self.0.time().saturating_add(Duration::from_secs(seconds)),
            term: 1,
        });
        assert!(self.apply(LogCommand::FireTimers));
    }

    fn operate(&mut self, operation: Operation) {
        assert!(self.apply(operation.into_command(RequestOrigin::new("ann", "a reason"))));
    }

    /// Changes a route, and adds it if necessary.
    fn edit_route(&mut self, route: &str, edit: impl FnOnce(&mut RouteSpec)) {
        let mut site = SiteSpec::clone(self.0.site());
        let spec = site.routes.entry(name(route)).or_default();
        spec.webhook = Some("http://pager.invalid/".into());
        edit(spec);

        self.operate(Operation::ApplySite {
            site,
            expected_version: None,
        });
    }

    fn record(&mut self, result: NotificationCommand) {
        assert!(self.apply(LogCommand::Notification(result)));
    }

    fn fail(&mut self, number: u64, attempts: std::ops::RangeInclusive<u32>) {
        attempts.for_each(|attempt| {
            self.record(NotificationCommand::Failed {
                number,
                attempt,
                error: "503".into(),
            })
        });
    }

    fn is_pending(&self, number: u64) -> bool {
        self.0
            .pending_notifications()
            .any(|pending| pending.number == number)
    }

    fn is_active(&self, alarm: &str) -> bool {
        self.0
            .alarm_records()
            .any(|(id, record)| id.as_str() == alarm && record.reported().active.is_some())
    }
}

#[test]
fn notification_is_retried_until_its_alarm_ends_from_level_four() {
    for (level, is_retried) in [(FeatureLevel::Three, false), (FeatureLevel::Four, true)] {
        let mut lab = Lab::at_level(level);
        lab.fail(1, 1..=ATTEMPTS_MAX - 1);
        assert!(!lab.is_active(ROUTE_FAILED));
        lab.fail(1, ATTEMPTS_MAX..=100);
        assert_eq!(
            (lab.is_pending(1), lab.is_active(ROUTE_FAILED)),
            (is_retried, true)
        );
        assert!(lab.report(DISK, false));
        lab.fail(1, 101..=101);
        assert_eq!(
            (lab.is_pending(1), lab.0.given_up_notifications().count()),
            (false, 1)
        );
    }
}

#[test]
fn late_delivery_clears_the_alarm_of_the_route_and_drops_its_notification() {
    let mut lab = Lab::at_level(FeatureLevel::Four);
    lab.fail(1, 1..=50);
    lab.fail(2, 1..=40);
    assert!(lab.is_pending(2));
    lab.record(NotificationCommand::Sent { numbers: vec![1] });
    assert_eq!(
        (
            lab.is_active(ROUTE_FAILED),
            lab.is_pending(2),
            lab.0.given_up_notifications().count()
        ),
        (false, false, 0)
    );
}

#[test]
fn permanent_refusal_raises_the_alarm_at_once_and_until_that_message_is_delivered() {
    let mut lab = Lab::at_level(FeatureLevel::Four);
    lab.record(NotificationCommand::FailedPermanently {
        number: 1,
        attempt: 1,
        error: "401".into(),
    });
    assert!(lab.is_active(ROUTE_FAILED) && lab.is_pending(1));
    lab.record(NotificationCommand::Sent { numbers: vec![2] });
    assert_eq!(
        (lab.is_active(ROUTE_FAILED), lab.0.next_notification_at()),
        (true, Some(lab.0.time()))
    );
    lab.record(NotificationCommand::Sent { numbers: vec![1] });
    assert!(!lab.is_active(ROUTE_FAILED));
}

#[test]
fn each_publisher_has_its_own_alarm_from_level_four() {
    let house = "system/not-published/a.house";
    let cloud = "system/not-published/a.cloud";
    assert!(!Lab::at_level(FeatureLevel::Three).report(house, true));
    let mut lab = Lab::at_level(FeatureLevel::Four);
    assert!(lab.report(house, true) && lab.report(cloud, true));
    assert!(
        !lab.report("system/not-published/a.unknown", true)
            && !lab.report("system/not-published/b.house", true)
    );
    lab.configure(&["cloud"]);
    assert_eq!((lab.is_active(house), lab.is_active(cloud)), (false, true));
}

#[test]
fn raised_is_retried_before_its_cleared_and_never_after_it() {
    let mut lab = Lab::at_level(FeatureLevel::Four);
    let mut site = SiteSpec::clone(lab.0.site());
    site.routes
        .values_mut()
        .for_each(|route| route.resolved = true);
    assert!(
        lab.apply(
            Operation::ApplySite {
                site,
                expected_version: None
            }
            .into_command(RequestOrigin::new("ann", ""))
        )
    );
    lab.fail(1, 1..=3);
    assert!(lab.report(DISK, false));
    assert_eq!(
        lab.0
            .pending_notifications()
            .filter(|pending| pending.next == lab.0.time())
            .count(),
        2
    );
    lab.fail(1, 4..=4);
    lab.record(NotificationCommand::Sent { numbers: vec![2] });
    assert_eq!(
        (
            lab.is_pending(1),
            lab.0.given_up_notifications().count(),
            lab.is_active(ROUTE_FAILED)
        ),
        (false, 1, false)
    );
}
