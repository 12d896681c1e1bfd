//! Tests hang detection: only a child that reports no progress is restarted.

use crate::support::{Behavior, Instruction, SECOND, TestTree, TestWorkers, run_until_idle, spec};
use labkeeper_supervision::{ChildSpec, Reason, State, Strategy};
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn child_without_progress_is_aborted_and_restarted() {
    let workers = TestWorkers::default();
    let watched = ChildSpec {
        hang_after: Some(3 * SECOND),
        ..workers.child("a")
    };
    let tree = TestTree::start(spec(Strategy::OneForOne, vec![watched, workers.child("b")])).await;
    workers.take_events();
    for _ in 0..4 {
        tokio::time::sleep(2 * SECOND).await;
        workers.instruct("a", Instruction::Progress).await;
    }
    assert_eq!(
        (workers.take_events().as_str(), tree.row("lab/a").restarts),
        ("", 0),
        "it reports progress"
    );
    let progress_at = tree.row("lab/a").progress_at.unwrap();
    tokio::time::sleep_until(
        tokio::time::Instant::from_std(progress_at) + 3 * SECOND - Duration::from_millis(2),
    )
    .await;
    assert_eq!(tree.state("lab/a"), State::Running);
    tokio::time::sleep(Duration::from_millis(4)).await;
    assert_eq!(
        (workers.take_events().as_str(), tree.state("lab/a")),
        ("-a +a", State::Running)
    );
    assert!(matches!(tree.last_exit("lab/a"), Reason::Hung(silent) if silent == 3 * SECOND));
    assert_eq!(
        tree.row("lab/a").restarts_in_window,
        1,
        "a hang counts as a failure"
    );
    assert_eq!(
        tree.row("lab/a").progress_at,
        None,
        "a new incarnation does not inherit the progress time"
    );
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn reports_from_a_stale_context_are_ignored() {
    let workers = TestWorkers::default();
    let watched = ChildSpec {
        hang_after: Some(3 * SECOND),
        start_timeout: SECOND,
        ..workers.child_with("a", Behavior::ManualReady)
    };
    let tree = TestTree::start(spec(Strategy::OneForOne, vec![watched])).await;
    let stale = workers.context("a");
    workers.instruct("a", Instruction::Fail).await;
    assert!(
        stale.token().is_cancelled(),
        "the token is cancelled when the incarnation exits"
    );
    stale.ready();
    stale.progress();
    stale.mailbox(Default::default);
    run_until_idle().await;
    let row = tree.row("lab/a");
    assert_eq!(
        (row.state, row.progress_at, row.mailbox),
        (State::Starting, None, None)
    );
    assert_eq!(
        (stale.generation(), workers.context("a").generation()),
        (1, 2)
    );
    tree.shut_down().await.unwrap();
}
