//! Tests the order of deliveries, against a simulated receiver and in simulated time.

use super::*;
use labkeeper_machine::notifications::Outbox;
use labkeeper_model::Message;
use labkeeper_model::site::{Priority, SiteSpec};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const LEADER: LocalNode = LocalNode {
    id: Some(NodeId(1)),
    is_leader: true,
};

fn at(second: i64) -> Timestamp {
    Timestamp::from_millis(second * 1_000)
}

/// Returns a notification that has failed once, and is next due at `next_s`.
fn failed(alarm: u64, priority: Priority, next_s: i64) -> PendingNotification {
    PendingNotification {
        number: 0,
        route: Name::new("ops").expect("a name"),
        alarm: AlarmId::parse(&format!("a/b/t{alarm}/hot")).expect("an alarm"),
        occurrence: 1,
        transition: "RAISED".into(),
        state: String::new(),
        priority,
        segment: None,
        text: Message::default(),
        log_index: 1,
        at: at(0),
        attempts: 1,
        next: at(next_s),
        error: Message::default(),
        is_refused: false,
        posted: false,
        mailed: false,
        open_attempt: None,
    }
}

fn webhook_route() -> RouteSpec {
    RouteSpec {
        webhook: Some("http://pager.invalid/".into()),
        resolved: true,
        ..RouteSpec::default()
    }
}

/// Returns a state with these notifications, numbered from 1.
fn with_outbox(route: RouteSpec, mut outbox: Vec<PendingNotification>) -> Machine {
    for (number, pending) in (1..).zip(&mut outbox) {
        pending.number = number;
    }

    let mut dump = Machine::new().dump();
    dump.site = SiteSpec {
        routes: [(Name::new("ops").expect("a name"), route)].into(),
        ..SiteSpec::default()
    }
    .into();
    dump.notifications = Outbox::restore(outbox, 0, vec![], BTreeMap::new());
    Machine::restore(dump)
}

fn started(
    machine: &Machine,
    second: i64,
    in_flight: &[u64],
    failure: Option<(u64, LocalFailure)>,
) -> Vec<u64> {
    let in_flight = in_flight.iter().copied().collect();
    let failure_of = |number: u64| {
        failure
            .filter(|(failed, _)| *failed == number)
            .map(|(_, failure)| failure)
    };

    let starts = notifications(machine, LEADER, at(second), &in_flight, &failure_of);
    starts.iter().map(|start| start.pending.number).collect()
}

fn high_before_critical() -> Vec<PendingNotification> {
    vec![
        failed(1, Priority::High, 10),
        failed(2, Priority::Critical, 600),
    ]
}

fn failure_at(second: i64) -> LocalFailure {
    LocalFailure {
        at: at(second),
        is_permanent: false,
        pause_ends: None,
    }
}

#[test]
fn urgent_notification_takes_the_turn_of_a_less_urgent_one() {
    let machine = with_outbox(webhook_route(), high_before_critical());
    assert!(started(&machine, 9, &[], None).is_empty());
    assert_eq!(started(&machine, 10, &[], Some((2, failure_at(5)))), [2]);
    assert!(started(&machine, 10, &[2], None).is_empty());
}

#[test]
fn notification_that_keeps_failing_blocks_no_other() {
    let machine = with_outbox(webhook_route(), high_before_critical());
    assert_eq!(started(&machine, 11, &[], Some((2, failure_at(11)))), [1]);

    let refusal = LocalFailure {
        is_permanent: true,
        ..failure_at(5)
    };
    assert_eq!(started(&machine, 10, &[], Some((2, refusal))), [1]);
}

#[test]
fn notification_waits_for_one_failure_however_many_retries_are_in_flight() {
    let new = PendingNotification {
        attempts: 0,
        ..failed(1, Priority::Medium, 10)
    };
    let retries = (2..=4).map(|alarm| failed(alarm, Priority::High, 600));
    let machine = with_outbox(webhook_route(), [new].into_iter().chain(retries).collect());

    assert!(started(&machine, 11, &[3, 4], Some((2, failure_at(9)))).is_empty());
    assert_eq!(
        started(&machine, 11, &[3, 4], Some((2, failure_at(11)))),
        [1]
    );
}

#[test]
fn retry_does_not_overtake_the_refused_retry_of_its_own_alarm() {
    let refused = PendingNotification {
        is_refused: true,
        ..failed(1, Priority::High, 9)
    };
    let route = RouteSpec {
        resolved: false,
        ..webhook_route()
    };

    let machine = with_outbox(route, vec![refused, failed(1, Priority::High, 10)]);
    assert!(started(&machine, 10, &[1], None).is_empty());
}

#[test]
fn retry_of_a_refused_notification_delays_no_new_one() {
    let new = PendingNotification {
        attempts: 0,
        ..failed(1, Priority::Medium, 10)
    };
    let machine = with_outbox(webhook_route(), vec![new, failed(2, Priority::High, 9)]);
    assert!(started(&machine, 10, &[2], Some((2, failure_at(5)))).is_empty());

    let refusal = LocalFailure {
        is_permanent: true,
        ..failure_at(5)
    };
    assert_eq!(started(&machine, 10, &[2], Some((2, refusal))), [1]);
}

#[test]
fn retry_of_a_refused_notification_does_not_hold_back_a_backlog() {
    let new = PendingNotification {
        attempts: 0,
        ..failed(1, Priority::Low, 10)
    };
    let timed_out = failed(2, Priority::Medium, 600);
    let refused = PendingNotification {
        is_refused: true,
        ..failed(3, Priority::High, 9)
    };

    let machine = with_outbox(webhook_route(), vec![new, timed_out, refused]);
    assert_eq!(started(&machine, 10, &[3], None), [2]);
    assert_eq!(started(&machine, 11, &[3], Some((2, failure_at(11)))), [1]);
}

#[test]
fn new_leader_knows_of_a_refusal_without_an_attempt_of_its_own() {
    let new = PendingNotification {
        attempts: 0,
        ..failed(1, Priority::Medium, 10)
    };
    let refused = PendingNotification {
        is_refused: true,
        ..failed(2, Priority::High, 600)
    };

    let machine = with_outbox(webhook_route(), vec![new, refused]);
    assert_eq!(started(&machine, 10, &[], None), [1]);
}

#[test]
fn notification_is_sent_when_the_pause_of_its_receiver_ends() {
    let machine = with_outbox(webhook_route(), high_before_critical());
    let paused = Some((
        2,
        LocalFailure {
            pause_ends: Some(at(7)),
            ..failure_at(5)
        },
    ));
    assert!(started(&machine, 6, &[], paused).is_empty());
    assert_eq!(started(&machine, 7, &[], paused), [2]);
}

#[test]
fn batch_takes_the_more_urgent_notifications_along() {
    let mail = RouteSpec {
        email: vec!["ann@lab.example".into()],
        ..RouteSpec::default()
    };
    let together = RouteSpec {
        together: true,
        ..webhook_route()
    };

    for route in [mail, together] {
        assert_eq!(
            started(&with_outbox(route, high_before_critical()), 10, &[], None),
            [2, 1]
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    /// The receiver works again, and the retry times are arbitrary.
    #[test]
    fn backlog_arrives_by_urgency_and_keeps_the_order_of_each_alarm(
        drawn in prop::collection::vec((0..6_u64, 0..4_usize, any::<bool>(), 0..20_i64), 1..14),
        resolved in any::<bool>(),
    ) {
        let outbox = drawn.iter().map(|(alarm, priority, is_cleared, next_s)| PendingNotification {
            transition: if *is_cleared { "CLEARED" } else { "RAISED" }.into(),
            ..failed(*alarm, Priority::ALL[*priority].0, *next_s)
        });
        let route = RouteSpec { resolved, ..webhook_route() };
        let mut machine = with_outbox(route.clone(), outbox.collect());

        for second in 0..40 {
            let numbers = started(&machine, second, &[], None);
            let (sent, left): (Vec<_>, Vec<_>) = machine.pending_notifications().partition(|pending| numbers.contains(&pending.number));
            for sent in &sent {
                let later = machine.pending_notifications().filter(|other| sent.precedes(other));
                let urgency = later.map(|other| Urgency::of(other)).fold(Urgency::of(sent), Urgency::min);
                for left in &left {
                    prop_assert!(!left.precedes(sent) && Urgency::of(left) >= urgency, "{} before {}", sent.number, left.number);
                }
            }

            let left = left.into_iter().map(|pending| PendingNotification::clone(pending)).collect();
            machine = with_outbox(route.clone(), left);
        }
        prop_assert_eq!(machine.pending_notifications().count(), 0);
    }
}
