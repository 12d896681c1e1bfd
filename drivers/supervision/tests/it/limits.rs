//! Tests restart limits: escalation, quarantine and backoff.

use crate::support::{Behavior, Instruction, SECOND, TestTree, TestWorkers, run_until_idle, spec};
use labkeeper_supervision::{
    Backoff, ChildSpec, CommandError, OnGiveUp, Reason, State, Strategy, SupervisorSpec,
};
use std::time::Duration;

fn with_quarantine(child: ChildSpec) -> ChildSpec {
    ChildSpec {
        on_give_up: OnGiveUp::Quarantine,
        ..child
    }
}

#[tokio::test(start_paused = true)]
async fn persistent_failure_stops_the_tree_with_an_error() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![workers.child("a"), workers.child("b"), workers.child("c")],
    ))
    .await;
    for _ in 0..3 {
        workers.instruct("b", Instruction::Fail).await;
    }
    let row = tree.row("lab/b");
    assert_eq!(
        (row.restarts, row.restarts_in_window, row.intensity),
        (3, 3, 3)
    );
    assert_eq!(
        tree.row("lab/c").restarts_in_window,
        3,
        "escalating siblings share one count"
    );
    workers.take_events();
    workers.instruct("b", Instruction::Panic).await;
    assert_eq!(
        workers.take_events(),
        "-b -c -a",
        "the other children stop in reverse order"
    );
    let system = tree.system.clone();
    let gave_up = tree.join().await.unwrap_err();
    let message = gave_up.to_string();
    assert_eq!(
        message,
        "lab gave up: restart 4 within 10s exceeds the limit; b panicked: b panics on purpose"
    );
    let row = system.find("lab").unwrap();
    assert_eq!(
        (row.state, row.last_exit.unwrap().reason.to_string()),
        (State::Stopped, format!("failed: {message}"))
    );
}

#[tokio::test(start_paused = true)]
async fn infrequent_restarts_never_exceed_the_limit() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(Strategy::OneForOne, vec![workers.child("a")])).await;
    for _ in 0..20 {
        workers.instruct("a", Instruction::Fail).await;
        tokio::time::sleep(3 * SECOND + SECOND / 3).await;
    }
    assert_eq!(
        (
            tree.row("lab/a").restarts,
            tree.row("lab/a").restarts_in_window
        ),
        (20, 2)
    );
    tokio::time::sleep(10 * SECOND).await;
    assert_eq!(
        tree.row("lab/a").restarts_in_window,
        0,
        "the count falls over time"
    );
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn failure_escalates_one_level_at_a_time() {
    let workers = TestWorkers::default();
    let inner = SupervisorSpec {
        intensity: 1,
        ..spec(
            Strategy::OneForOne,
            vec![workers.child("x"), workers.child("y")],
        )
    };
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![workers.child("a"), ChildSpec::supervisor("segment", inner)],
    ))
    .await;
    workers.take_events();
    workers.instruct("y", Instruction::Fail).await;
    assert_eq!(workers.take_events(), "-y +y");
    workers.instruct("y", Instruction::Fail).await;
    assert_eq!(
        workers.take_events(),
        "-y -x +x +y",
        "the segment restarts, and its sibling keeps running"
    );
    let row = tree.row("lab/segment");
    assert_eq!((row.restarts, row.restarts_in_window), (1, 1));
    assert!(tree.system.gave_up("lab/segment"));
    let reason = row.last_exit.unwrap().reason.to_string();
    assert_eq!(
        reason,
        "failed: lab/segment gave up: restart 2 within 10s exceeds the limit; y failed: on purpose"
    );
    assert_eq!(
        tree.row("lab/segment/y").restarts,
        0,
        "a restarted supervisor has new children"
    );
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn child_over_the_limit_is_quarantined_without_its_siblings() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![
            with_quarantine(workers.child("a")),
            with_quarantine(workers.child("b")),
            workers.child("c"),
        ],
    ))
    .await;
    for _ in 0..3 {
        workers.instruct("a", Instruction::Fail).await;
        workers.instruct("b", Instruction::Fail).await;
        workers.instruct("c", Instruction::Fail).await;
    }
    assert_eq!(tree.row("lab/a").restarts_in_window, 3);
    workers.take_events();
    workers.instruct("a", Instruction::Panic).await;
    assert_eq!(workers.take_events(), "-a");
    let reason = "4 failures within 10s; the last: panicked: a panics on purpose".into();
    assert_eq!(tree.state("lab/a"), State::Quarantined { reason });
    assert!(tree.system.is_quarantine_automatic("lab/a"));
    assert!(!tree.system.gave_up("lab/a"));
    assert_eq!(
        (tree.state("lab/b"), tree.state("lab/c")),
        (State::Running, State::Running),
        "each child has its own count"
    );
    tokio::time::sleep(3600 * SECOND).await;
    assert_eq!(workers.take_events(), "", "time alone does not release it");

    tree.system.release("lab/a").await.unwrap();
    run_until_idle().await;
    assert_eq!(
        (
            workers.take_events().as_str(),
            tree.state("lab/a"),
            tree.row("lab/a").restarts_in_window
        ),
        ("+a", State::Running, 0)
    );
    assert_eq!(
        tree.system.release("lab/a").await,
        Err(CommandError::NotQuarantined("lab/a".into()))
    );
    for _ in 0..3 {
        workers.instruct("a", Instruction::Fail).await;
    }
    assert_eq!(
        tree.state("lab/a"),
        State::Running,
        "the failure count was reset"
    );
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn dependents_of_a_quarantined_child_stay_stopped_until_release() {
    for (strategy, expected_stops) in [
        (Strategy::RestForOne, "-b -c"),
        (Strategy::OneForAll, "-b -c -a"),
    ] {
        let workers = TestWorkers::default();
        let children = vec![
            workers.child("a"),
            with_quarantine(workers.child("b")),
            workers.child("c"),
        ];
        let tree = TestTree::start(SupervisorSpec {
            intensity: 0,
            ..spec(strategy, children)
        })
        .await;
        workers.take_events();
        workers.instruct("b", Instruction::Fail).await;
        assert_eq!(
            (workers.take_events().as_str(), tree.state("lab/c")),
            (expected_stops, State::Waiting),
            "{strategy:?}"
        );
        tree.system.restart("lab/b").await.unwrap();
        run_until_idle().await;
        let expected_starts: Vec<_> = expected_stops
            .replace('-', "+")
            .split(' ')
            .map(str::to_owned)
            .collect();
        let mut events: Vec<_> = workers
            .take_events()
            .split(' ')
            .map(str::to_owned)
            .collect();
        assert!(events.is_sorted(), "{events:?} in order");
        events.sort_by_key(|id| expected_starts.iter().position(|other| other == id));
        assert_eq!(events, expected_starts, "{strategy:?}");
        tree.shut_down().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn backoff_grows_and_a_manual_restart_resets_it() {
    let workers = TestWorkers::default();
    let backoff = Backoff {
        min: SECOND,
        max: 4 * SECOND,
        stable: 60 * SECOND,
    };
    let broken = ChildSpec {
        backoff: Some(backoff),
        ..workers.child_with("a", Behavior::AlwaysFails)
    };
    let tree = TestTree::start(SupervisorSpec {
        intensity: 12,
        ..spec(Strategy::OneForOne, vec![broken, workers.child("b")])
    })
    .await;
    for full_delay in [SECOND, 2 * SECOND, 4 * SECOND, 4 * SECOND] {
        let State::BackingOff { until } = tree.state("lab/a") else {
            panic!("{:?}", tree.row("lab/a"))
        };
        let pause = until - tree.row("lab/a").since;
        assert!(
            (full_delay / 2..=full_delay).contains(&pause),
            "{pause:?} is not between {:?} and {full_delay:?}",
            full_delay / 2
        );
        let restarts = tree.row("lab/a").restarts;
        tokio::time::sleep_until(tokio::time::Instant::from_std(until) - Duration::from_millis(2))
            .await;
        assert_eq!(
            tree.row("lab/a").restarts,
            restarts,
            "no restart before the delay has elapsed"
        );
        tokio::time::sleep(Duration::from_millis(4)).await;
        assert_eq!(tree.row("lab/a").restarts, restarts + 1);
    }
    let restarts = tree.row("lab/a").restarts;
    tree.system.restart("lab/a").await.unwrap();
    run_until_idle().await;
    assert_eq!(
        tree.row("lab/a").restarts,
        restarts + 1,
        "a manual restart skips the delay"
    );
    let State::BackingOff { until } = tree.state("lab/a") else {
        panic!("{:?}", tree.row("lab/a"))
    };
    assert!(
        until - tree.row("lab/a").since <= SECOND,
        "a manual restart resets the backoff"
    );
    assert_eq!(tree.state("lab/b"), State::Running);
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn backoff_also_delays_the_dependents() {
    let workers = TestWorkers::default();
    let backoff = Backoff {
        min: SECOND,
        max: SECOND,
        stable: 60 * SECOND,
    };
    let a = ChildSpec {
        backoff: Some(backoff),
        ..workers.child("a")
    };
    let tree = TestTree::start(spec(Strategy::RestForOne, vec![a, workers.child("b")])).await;
    workers.instruct("a", Instruction::Fail).await;
    assert_eq!(
        (workers.take_events().as_str(), tree.state("lab/b")),
        ("+a +b -a -b", State::Waiting)
    );
    tokio::time::sleep(SECOND).await;
    assert_eq!(workers.take_events(), "+a +b");
    assert!(matches!(tree.last_exit("lab/b"), Reason::Stopped));
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn requested_quarantine_replaces_an_automatic_one() {
    let workers = TestWorkers::default();
    let children = vec![with_quarantine(workers.child("a"))];
    let tree = TestTree::start(spec(Strategy::OneForOne, children)).await;
    for _ in 0..4 {
        workers.instruct("a", Instruction::Fail).await;
    }
    assert!(tree.system.is_quarantine_automatic("lab/a"));

    tree.system
        .quarantine("lab/a", "2 loose wires")
        .await
        .unwrap();

    assert!(!tree.system.is_quarantine_automatic("lab/a"));
    tree.shut_down().await.unwrap();
}
