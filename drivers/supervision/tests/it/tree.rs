//! Tests the tree listing and change notifications.

use crate::support::{Behavior, Instruction, SECOND, TestTree, TestWorkers, run_until_idle, spec};
use labkeeper_supervision::{ChildSpec, Kind, MailboxStats, State, Strategy};
use std::time::Duration;
use tokio::sync::mpsc;

#[tokio::test(start_paused = true)]
async fn tree_is_listed_depth_first_in_start_order() {
    let workers = TestWorkers::default();
    let cryo = ChildSpec::supervisor(
        "cryo",
        spec(
            Strategy::RestForOne,
            vec![
                workers.child("bus"),
                workers.child_with("z", Behavior::ManualReady),
            ],
        ),
    );
    let segments = ChildSpec::supervisor("segments", spec(Strategy::OneForOne, vec![cryo]));
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![segments, workers.child("api")],
    ))
    .await;
    let rows = tree.system.tree();
    let shown: Vec<_> = rows
        .iter()
        .map(|row| format!("{} {:?} {}", row.path, row.kind, row.state.as_str()))
        .collect();
    assert_eq!(
        shown,
        [
            "lab Supervisor starting",
            "lab/segments Supervisor starting",
            "lab/segments/cryo Supervisor starting",
            "lab/segments/cryo/bus Worker running",
            "lab/segments/cryo/z Worker starting",
            "lab/api Worker waiting",
        ]
    );
    assert_eq!(workers.context("bus").path(), "lab/segments/cryo/bus");
    assert!(tree.system.find("lab/segments/nothing").is_none());
    assert!(tree.system.find("lab/api/below a worker").is_none());
    workers.instruct("z", Instruction::Ready).await;
    assert!(
        tree.system
            .tree()
            .iter()
            .all(|row| row.state == State::Running)
    );
    assert_eq!(tree.row("lab/segments/cryo").kind, Kind::Supervisor);
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn since_changes_at_a_restart() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![workers.child_with("a", Behavior::ManualReady)],
    ))
    .await;
    let began = tree.row("lab/a").since;
    tokio::time::sleep(5 * SECOND).await;
    assert_eq!(tree.row("lab/a").since, began);
    workers.instruct("a", Instruction::Fail).await;
    let row = tree.row("lab/a");
    assert!(
        row.since - began >= 5 * SECOND,
        "a restart updates `since`, even if the state is `Starting` before and after"
    );
    assert_eq!(row.last_exit.unwrap().at, row.since);
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn mailbox_is_shown_until_the_incarnation_exits() {
    let (mailbox, mut receiver) = mpsc::channel::<u32>(8);
    let gauge = mailbox.downgrade();
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(Strategy::OneForOne, vec![workers.child("a")])).await;
    workers.context("a").mailbox(move || {
        let depth = gauge
            .upgrade()
            .map_or(0, |sender| sender.max_capacity() - sender.capacity());
        MailboxStats {
            depth,
            capacity: 8,
            dropped: 2,
        }
    });
    mailbox.try_send(1).unwrap();
    mailbox.try_send(2).unwrap();
    assert_eq!(
        tree.row("lab/a").mailbox,
        Some(MailboxStats {
            depth: 2,
            capacity: 8,
            dropped: 2
        })
    );
    assert_eq!(receiver.try_recv(), Ok(1));
    assert_eq!(tree.row("lab/a").mailbox.unwrap().depth, 1);
    workers.instruct("a", Instruction::Fail).await;
    assert_eq!(tree.row("lab/a").mailbox, None);
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn changes_wake_subscribers() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(Strategy::OneForOne, vec![workers.child("a")])).await;
    let mut changes = tree.system.changes();
    let unchanged = tokio::time::timeout(SECOND, changes.changed()).await;
    assert!(unchanged.is_err(), "the tree has not changed");
    let reader = tree.system.clone();
    let watcher = tokio::spawn(async move {
        changes
            .wait_for(|_| reader.find("lab/a").is_none())
            .await
            .map(|_| ())
    });
    run_until_idle().await;
    tree.system.children("lab").stop_child("a").await.unwrap();
    tokio::time::timeout(Duration::from_millis(1), watcher)
        .await
        .expect("woken by the change")
        .unwrap()
        .unwrap();
    tree.shut_down().await.unwrap();
}
