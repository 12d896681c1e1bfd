//! Tests that a kill counts as a failure, and that a child's exit history is kept.

use crate::support::{TestTree, TestWorkers, run_until_idle, spec};
use labkeeper_supervision::{CommandError, Strategy};

#[tokio::test(start_paused = true)]
async fn kill_counts_as_a_failure_until_the_supervisor_gives_up() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(
        Strategy::RestForOne,
        vec![workers.child("a"), workers.child("b")],
    ))
    .await;
    assert_eq!(
        (tree.row("lab").strategy, tree.row("lab/a").strategy),
        (Some(Strategy::RestForOne), None)
    );
    for count in 1..=3 {
        tree.system.kill("lab/a", "a drill").await.unwrap();
        run_until_idle().await;
        assert_eq!(
            (
                tree.row("lab/a").restarts_in_window,
                tree.row("lab/b").restarts
            ),
            (count, count as u64)
        );
    }
    tree.system
        .quarantine("lab/b", "maintenance")
        .await
        .unwrap();
    assert_eq!(
        tree.system.kill("lab/b", "a drill").await,
        Err(CommandError::NotRunning("lab/b".into()))
    );
    tree.system.kill("lab/a", "one too many").await.unwrap();
    assert_eq!(
        tree.join().await.unwrap_err().reason.to_string(),
        "failed: one too many"
    );
}

#[tokio::test(start_paused = true)]
async fn only_the_latest_exits_are_kept() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(Strategy::OneForOne, vec![workers.child("a")])).await;
    for _ in 0..20 {
        tree.system.restart("lab/a").await.unwrap();
        run_until_idle().await;
    }
    let past = tree.system.past("lab/a").unwrap();
    assert_eq!(
        past.exits
            .iter()
            .map(|exit| exit.generation)
            .collect::<Vec<_>>(),
        (5..=20).rev().collect::<Vec<_>>()
    );
    assert!(past.wakes > 20, "each incarnation was polled");
    tree.shut_down().await.unwrap();
}
