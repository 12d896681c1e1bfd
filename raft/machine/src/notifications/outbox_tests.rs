use super::*;

fn route() -> Name {
    Name::new("ops").expect("a name")
}

fn outbox(count: usize) -> Outbox {
    let mut outbox = Outbox::default();
    for occurrence in (1..).take(count) {
        let notification = Notification {
            alarm: AlarmId::parse("system/disk/lab-a").expect("an alarm"),
            occurrence,
            transition: "RAISED",
            state: String::new(),
            priority: Priority::High,
            segments: BTreeSet::new(),
            text: Message::default(),
        };
        outbox.push(
            &route(),
            &notification,
            7,
            Timestamp(0),
            FeatureLevel::NEWEST,
        );
    }
    outbox
}

#[test]
fn retries_back_off_until_the_notification_is_given_up() {
    let mut outbox = outbox(1);
    let key = outbox.pending()[&1].key();
    assert_eq!(key, "system/disk/lab-a#1#RAISED#ops#7");
    let mut now = Timestamp(0);
    let mut backoffs = vec![];
    for attempt in 1..ATTEMPTS_MAX {
        for _ in 0..2 {
            // A repeated report counts once.
            outbox.mark_failed(1, attempt, "no answer", now);
        }
        assert_eq!(
            (outbox.pending()[&1].attempts, outbox.pending()[&1].key()),
            (attempt, key.clone())
        );
        let next = outbox.pending()[&1].next;
        backoffs.push(next.saturating_since(now).as_secs());
        now = next;
    }
    assert_eq!(backoffs, [5, 10, 20, 40, 80, 160, 320, 600, 600]);
    assert_eq!(now.saturating_since(Timestamp(0)).as_secs() / 60, 30);
    assert_eq!(
        outbox.pop_dirty_route(),
        None,
        "the route has not failed while attempts remain"
    );
    outbox.mark_failed(1, ATTEMPTS_MAX, "no answer", now);
    assert!(outbox.pending().is_empty());
    assert_eq!(outbox.pop_dirty_route(), Some(route()));
    let stats = outbox.routes()[&route()].clone();
    assert_eq!(
        (stats.given_up, stats.failing.as_deref()),
        (1, Some("no answer (attempt 10 of 10)"))
    );
    assert_eq!(outbox.given_up()[0].key(), key);
    outbox.mark_sent(1, now);
    assert_eq!(
        outbox.routes()[&route()].sent,
        0,
        "a notification that was given up does not count as sent"
    );
}

#[test]
fn successful_delivery_clears_the_failure_of_a_route() {
    let mut outbox = outbox(2);
    (1..=ATTEMPTS_MAX)
        .for_each(|attempt| outbox.mark_failed(1, attempt, "no answer", Timestamp(0)));
    assert!(outbox.routes()[&route()].failing.is_some());
    outbox.mark_sent(2, Timestamp(5));
    let expected = RouteStats {
        sent: 1,
        last_sent_at: Some(Timestamp(5)),
        given_up: 1,
        ..RouteStats::default()
    };
    assert_eq!(outbox.routes()[&route()], expected);
    assert_eq!(outbox.pop_dirty_route(), Some(route()));
}

#[test]
fn full_outbox_gives_up_the_oldest_notification_and_counts_it() {
    let mut full = outbox(OUTBOX_MAX);
    assert_eq!(full.pop_dirty_route(), None);
    let mut overfull = outbox(OUTBOX_MAX + GIVEN_UP_MAX + 2);
    assert_eq!(
        (overfull.pending().len(), overfull.pending().keys().next()),
        (OUTBOX_MAX, Some(&(GIVEN_UP_MAX as u64 + 3)))
    );
    assert_eq!(
        overfull.routes()[&route()].given_up,
        GIVEN_UP_MAX as u64 + 2
    );
    assert_eq!(
        (overfull.given_up().len(), overfull.given_up()[0].number),
        (GIVEN_UP_MAX, 3)
    );
    assert_eq!(
        (overfull.pop_dirty_route(), overfull.pop_dirty_route()),
        (Some(route()), None)
    );
}

#[test]
fn restore_keeps_the_newest_notifications_within_the_limits() {
    let overfull = outbox(OUTBOX_MAX + GIVEN_UP_MAX);
    let mut all: Vec<PendingNotification> = overfull
        .given_up()
        .iter()
        .chain(overfull.pending().values())
        .map(|pending| PendingNotification::clone(pending))
        .collect();
    all.reverse();
    let restored = Outbox::restore(all.clone(), 3, all, BTreeMap::new());
    assert_eq!(
        (restored.pending().len(), restored.last()),
        (OUTBOX_MAX, overfull.last())
    );
    assert_eq!(restored.pending(), overfull.pending());
    assert_eq!(restored.given_up().len(), GIVEN_UP_MAX);
}

#[test]
fn removing_a_route_drops_its_notifications_and_statistics() {
    let mut outbox = outbox(2);
    (1..=ATTEMPTS_MAX)
        .for_each(|attempt| outbox.mark_failed(1, attempt, "no answer", Timestamp(0)));
    let _ = outbox.pop_dirty_route();
    outbox.retain_routes(|_| false);
    assert_eq!(
        (
            outbox.pending().len(),
            outbox.given_up().len(),
            outbox.routes().len()
        ),
        (0, 0, 0)
    );
    assert_eq!(
        outbox.pop_dirty_route(),
        Some(route()),
        "the route's alarm must be cleared"
    );
}

#[test]
fn full_outbox_abandons_the_lowest_priority_from_level_6() {
    for (level, abandoned) in [(FeatureLevel::Five, 1), (FeatureLevel::Six, 2)] {
        let mut outbox = outbox(OUTBOX_MAX);
        outbox.replace(PendingNotification {
            priority: Priority::Critical,
            ..PendingNotification::clone(&outbox.pending()[&1])
        });

        let notification = Notification {
            alarm: AlarmId::parse("system/disk/lab-b").expect("an alarm"),
            occurrence: 1,
            transition: "RAISED",
            state: String::new(),
            priority: Priority::High,
            segments: BTreeSet::new(),
            text: Message::default(),
        };
        outbox.push(&route(), &notification, 8, Timestamp(0), level);
        assert_eq!(outbox.given_up()[0].number, abandoned);
    }
}

#[test]
fn backlog_of_one_route_displaces_no_notification_of_another() {
    let mut outbox = outbox(OUTBOX_MAX);
    let working = Name::new("working").expect("a name");

    let notification = Notification {
        alarm: AlarmId::parse("system/disk/lab-b").expect("an alarm"),
        occurrence: 1,
        transition: "RAISED",
        state: String::new(),
        priority: Priority::Low,
        segments: BTreeSet::new(),
        text: Message::default(),
    };
    outbox.push(&working, &notification, 8, Timestamp(0), FeatureLevel::Six);
    assert_eq!(outbox.given_up()[0].number, 1);
}
