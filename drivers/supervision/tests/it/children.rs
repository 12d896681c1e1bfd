//! Tests adding, removing and controlling children while their supervisor runs.

use crate::support::{Behavior, Instruction, SECOND, TestTree, TestWorkers, run_until_idle, spec};
use labkeeper_supervision::{
    Backoff, ChildSpec, CommandError, OnGiveUp, SpecFault, State, Strategy,
};
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test(start_paused = true)]
async fn child_can_be_added_and_removed() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(Strategy::OneForOne, vec![workers.child("a")])).await;
    let children = tree.system.children("lab");
    children.start_child(workers.child("b")).await.unwrap();
    assert_eq!(
        tree.paths(),
        ["lab", "lab/a", "lab/b"],
        "the child is in the tree when the call returns"
    );
    assert_eq!(
        children.start_child(workers.child("b")).await,
        Err(CommandError::AlreadyThere("lab/b".into()))
    );
    run_until_idle().await;
    workers.instruct("b", Instruction::Fail).await;
    children.stop_child("b").await.unwrap();
    assert_eq!(
        workers.take_events(),
        "+a +b -b +b -b",
        "the child has exited when the call returns"
    );
    assert_eq!(tree.paths(), ["lab", "lab/a"]);
    assert_eq!(
        children.stop_child("b").await,
        Err(CommandError::NoSuchChild("lab/b".into()))
    );
    children.start_child(workers.child("b")).await.unwrap();
    run_until_idle().await;
    assert_eq!(
        (workers.take_events().as_str(), tree.row("lab/b").restarts),
        ("+b", 0),
        "a child that is added again starts with no restarts"
    );
    tree.shut_down().await.unwrap();
    assert_eq!(workers.take_events(), "-b -a");
}

#[tokio::test(start_paused = true)]
async fn stop_waits_for_the_exit_and_reserves_the_id_until_then() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![
            workers.child_with("a", Behavior::IgnoresStop),
            workers.child("b"),
        ],
    ))
    .await;
    let children = tree.system.children("lab");
    let began = Instant::now();
    let second_handle = children.clone();
    let stopping = tokio::spawn(async move { second_handle.stop_child("a").await });
    run_until_idle().await;
    assert_eq!(
        children.start_child(workers.child("a")).await,
        Err(CommandError::AlreadyThere("lab/a".into()))
    );
    assert_eq!(
        children.restart_child("a").await,
        Err(CommandError::NoSuchChild("lab/a".into())),
        "the child is being removed"
    );
    assert_eq!(
        children.quarantine_child("a", "no").await,
        Err(CommandError::NoSuchChild("lab/a".into()))
    );
    workers.instruct("b", Instruction::Fail).await;
    assert_eq!(
        tree.state("lab/b"),
        State::Running,
        "a stop does not delay a sibling's restart"
    );
    let second_stop = children.stop_child("a");
    let (first, second) = tokio::join!(stopping, second_stop);
    assert_eq!(
        (first.unwrap(), second),
        (Ok(()), Ok(())),
        "every waiting caller gets a reply"
    );
    assert_eq!(began.elapsed(), 5 * SECOND);
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn user_can_quarantine_release_and_restart_a_child() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![workers.child("a"), workers.child("b")],
    ))
    .await;
    workers.take_events();
    tree.system
        .quarantine("lab/a", "being rewired")
        .await
        .unwrap();
    assert_eq!(
        workers.take_events(),
        "-a",
        "the child has exited when the call returns"
    );
    assert_eq!(
        tree.state("lab/a"),
        State::Quarantined {
            reason: "being rewired".into()
        }
    );
    tree.system
        .quarantine("lab/a", "still being rewired")
        .await
        .unwrap();
    assert_eq!(
        tree.state("lab/a"),
        State::Quarantined {
            reason: "still being rewired".into()
        }
    );
    tree.system.release("lab/a").await.unwrap();
    run_until_idle().await;
    assert_eq!(
        (workers.take_events().as_str(), tree.state("lab/a")),
        ("+a", State::Running)
    );
    tree.system.restart("lab/a").await.unwrap();
    run_until_idle().await;
    assert_eq!(workers.take_events(), "-a +a");
    assert_eq!(
        tree.row("lab/a").restarts_in_window,
        0,
        "manual restarts are not counted"
    );
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn child_in_backoff_can_be_stopped() {
    let workers = TestWorkers::default();
    let backoff = Backoff {
        min: 60 * SECOND,
        max: 60 * SECOND,
        stable: SECOND,
    };
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![ChildSpec {
            backoff: Some(backoff),
            ..workers.child_with("a", Behavior::AlwaysFails)
        }],
    ))
    .await;
    let began = Instant::now();
    tree.system.children("lab").stop_child("a").await.unwrap();
    assert_eq!(
        (tree.paths(), began.elapsed()),
        (vec!["lab".to_owned()], Duration::ZERO)
    );
    tokio::time::sleep(120 * SECOND).await;
    assert_eq!(
        workers.take_events(),
        "+a -a",
        "the pending restart is cancelled"
    );
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn handle_stays_valid_when_its_supervisor_restarts() {
    let workers = TestWorkers::default();
    let nested =
        ChildSpec::supervisor("below", spec(Strategy::OneForOne, vec![workers.child("a")]));
    let tree = TestTree::start(spec(Strategy::OneForOne, vec![nested])).await;
    let children = tree.system.children("lab/below");
    children.start_child(workers.child("b")).await.unwrap();
    run_until_idle().await;
    tree.system.restart("lab/below").await.unwrap();
    run_until_idle().await;
    assert_eq!(
        workers.take_events(),
        "+a +b -b -a +a",
        "a restarted supervisor has only its initial children"
    );
    children.start_child(workers.child("b")).await.unwrap();
    run_until_idle().await;
    assert_eq!(workers.take_events(), "+b");
    tree.system.quarantine("lab/below", "test").await.unwrap();
    assert_eq!(
        children.start_child(workers.child("c")).await,
        Err(CommandError::NoSuchSupervisor("lab/below".into()))
    );
    tree.shut_down().await.unwrap();
    assert_eq!(
        children.stop_child("b").await,
        Err(CommandError::NoSuchSupervisor("lab/below".into()))
    );
}

#[tokio::test(start_paused = true)]
async fn invalid_specs_and_paths_are_rejected() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(Strategy::OneForOne, vec![])).await;
    let slow = Backoff {
        min: 10 * SECOND,
        max: 10 * SECOND,
        stable: SECOND,
    };
    let never_quarantined = ChildSpec {
        backoff: Some(slow),
        on_give_up: OnGiveUp::Quarantine,
        ..workers.child("a")
    };
    let Err(CommandError::Refused(error)) = tree
        .system
        .children("lab")
        .start_child(never_quarantined)
        .await
    else {
        panic!("the child was started")
    };
    assert_eq!(
        (error.path.as_str(), error.fault),
        ("a", SpecFault::NeverQuarantined { failures: 2 })
    );
    assert_eq!(
        tree.system.restart("lab").await,
        Err(CommandError::NoSuchChild("lab".into())),
        "the root has no supervisor"
    );
    assert_eq!(
        tree.system.restart("other/a").await,
        Err(CommandError::NoSuchSupervisor("other".into()))
    );
    tree.shut_down().await.unwrap();
}
