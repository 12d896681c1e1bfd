//! Tests that children start in order and stop in reverse order, each within its deadline.

use crate::support::{Behavior, Instruction, SECOND, TestTree, TestWorkers, run_until_idle, spec};
use labkeeper_supervision::{ChildSpec, Reason, State, Strategy};
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test(start_paused = true)]
async fn child_starts_when_the_earlier_children_are_ready() {
    for strategy in [
        Strategy::OneForOne,
        Strategy::RestForOne,
        Strategy::OneForAll,
    ] {
        let workers = TestWorkers::default();
        let children = vec![
            workers.child("a"),
            workers.child_with("b", Behavior::ManualReady),
            workers.child("c"),
        ];
        let tree = TestTree::start(spec(strategy, children)).await;
        assert_eq!(workers.take_events(), "+a +b", "{strategy:?}");
        assert_eq!(
            (tree.state("lab/b"), tree.state("lab/c")),
            (State::Starting, State::Waiting)
        );
        assert_eq!(
            tree.state("lab"),
            State::Starting,
            "a supervisor is ready when its children are"
        );
        workers.instruct("b", Instruction::Ready).await;
        assert_eq!(workers.take_events(), "+c", "{strategy:?}");
        assert_eq!(
            (tree.state("lab/b"), tree.state("lab")),
            (State::Running, State::Running)
        );
        tree.shut_down().await.unwrap();
        assert_eq!(workers.take_events(), "-c -b -a", "{strategy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn start_timeout_restarts_the_child_and_delays_only_its_dependents() {
    for (strategy, expected_events) in [
        (Strategy::OneForOne, "-a +b +a"),
        (Strategy::RestForOne, "-a +a"),
        (Strategy::OneForAll, "-a +a"),
    ] {
        let workers = TestWorkers::default();
        let slow = ChildSpec {
            start_timeout: 2 * SECOND,
            ..workers.child_with("a", Behavior::ManualReady)
        };
        let tree = TestTree::start(spec(strategy, vec![slow, workers.child("b")])).await;
        tokio::time::sleep(2 * SECOND - Duration::from_millis(2)).await;
        assert_eq!(workers.take_events(), "+a", "{strategy:?}");
        tokio::time::sleep(Duration::from_millis(2)).await;
        let mut events: Vec<String> = workers
            .take_events()
            .split(' ')
            .map(str::to_owned)
            .collect();
        events.sort();
        let mut expected: Vec<&str> = expected_events.split(' ').collect();
        expected.sort_unstable();
        assert_eq!(events, expected, "{strategy:?}");
        assert!(
            matches!(tree.last_exit("lab/a"), Reason::NotReady(within) if within == 2 * SECOND)
        );
        workers.instruct("a", Instruction::Ready).await;
        assert_eq!(
            (tree.state("lab/a"), tree.state("lab/b")),
            (State::Running, State::Running),
            "{strategy:?}"
        );
        tree.shut_down().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn each_child_has_its_own_deadline_and_is_aborted_after_it() {
    let workers = TestWorkers::default();
    let unresponsive = |id: &str, seconds: u32| ChildSpec {
        shutdown: seconds * SECOND,
        ..workers.child_with(id, Behavior::IgnoresStop)
    };
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![
            unresponsive("a", 2),
            workers.child("b"),
            unresponsive("c", 3),
        ],
    ))
    .await;
    workers.take_events();
    let system = tree.system.clone();
    let began = Instant::now();
    let ending = tokio::spawn(tree.shut_down());
    tokio::time::sleep(3 * SECOND - Duration::from_millis(1)).await;
    assert_eq!(
        (
            workers.take_events().as_str(),
            system.find("lab/c").unwrap().state
        ),
        ("", State::Stopping),
        "no earlier child is asked to stop before c has exited"
    );
    tokio::time::sleep(Duration::from_millis(2)).await;
    assert_eq!(
        workers.take_events(),
        "-c -b",
        "a has its own deadline of two seconds"
    );
    ending.await.unwrap().unwrap();
    assert_eq!(workers.take_events(), "-a");
    assert_eq!(began.elapsed(), 5 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn zero_shutdown_time_aborts_the_child_immediately() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![ChildSpec {
            shutdown: Duration::ZERO,
            ..workers.child_with("a", Behavior::IgnoresStop)
        }],
    ))
    .await;
    tree.system.restart("lab/a").await.unwrap();
    run_until_idle().await;
    assert_eq!(workers.take_events(), "+a -a +a");
    assert!(matches!(tree.last_exit("lab/a"), Reason::Killed));
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn dropping_a_tree_aborts_all_children() {
    let workers = TestWorkers::default();
    let nested = ChildSpec::supervisor(
        "below",
        spec(
            Strategy::OneForOne,
            vec![
                workers.child_with("b", Behavior::IgnoresStop),
                workers.child("c"),
            ],
        ),
    );
    let tree = TestTree::start(spec(Strategy::OneForOne, vec![workers.child("a"), nested])).await;
    assert_eq!(workers.take_events(), "+a +b +c");
    tree.abort().await;
    let mut events: Vec<_> = workers
        .take_events()
        .split(' ')
        .map(str::to_owned)
        .collect();
    events.sort();
    assert_eq!(events, ["-a", "-b", "-c"]);
    assert_eq!(
        (tree.paths(), tree.state("lab")),
        (vec!["lab".to_owned()], State::Stopped)
    );
    assert!(tree.system.restart("lab/a").await.is_err());
}

#[tokio::test(start_paused = true)]
async fn aborting_a_supervisor_aborts_its_subtree() {
    let workers = TestWorkers::default();
    let nested = ChildSpec::supervisor(
        "below",
        spec(
            Strategy::OneForOne,
            vec![workers.child_with("b", Behavior::IgnoresStop)],
        ),
    );
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![
            ChildSpec {
                shutdown: Duration::ZERO,
                ..nested
            },
            workers.child("a"),
        ],
    ))
    .await;
    assert_eq!(workers.take_events(), "+b +a");
    tree.system.quarantine("lab/below", "test").await.unwrap();
    run_until_idle().await;
    assert_eq!(workers.take_events(), "-b");
    assert_eq!(tree.paths(), ["lab", "lab/below", "lab/a"]);
    tree.shut_down().await.unwrap();
}
