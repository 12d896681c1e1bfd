//! Tests each restart strategy with each restart type.

use crate::support::{Behavior, Instruction, SECOND, TestTree, TestWorkers, run_until_idle, spec};
use labkeeper_supervision::{ChildSpec, Restart, State, Strategy};

/// Starts three children and makes the middle one, which has the given restart type, exit. Checks
/// the resulting events and that child's state.
async fn check_exit(
    strategy: Strategy,
    restart: Restart,
    instruction: Instruction,
    expected: &str,
    state: Option<State>,
) {
    let workers = TestWorkers::default();
    let middle = ChildSpec {
        restart,
        ..workers.child("b")
    };
    let tree = TestTree::start(spec(
        strategy,
        vec![workers.child("a"), middle, workers.child("c")],
    ))
    .await;
    assert_eq!(workers.take_events(), "+a +b +c");
    workers.instruct("b", instruction).await;
    assert_eq!(
        workers.take_events(),
        expected,
        "{strategy:?} {restart:?} {instruction:?}"
    );
    assert_eq!(
        tree.system.find("lab/b").map(|row| row.state),
        state,
        "{strategy:?} {restart:?} {instruction:?}"
    );
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn failed_child_is_restarted_with_its_dependents() {
    let running = || Some(State::Running);
    for instruction in [Instruction::Fail, Instruction::Panic] {
        for restart in [Restart::Permanent, Restart::Transient] {
            check_exit(
                Strategy::OneForOne,
                restart,
                instruction,
                "-b +b",
                running(),
            )
            .await;
            check_exit(
                Strategy::RestForOne,
                restart,
                instruction,
                "-b -c +b +c",
                running(),
            )
            .await;
            check_exit(
                Strategy::OneForAll,
                restart,
                instruction,
                "-b -c -a +a +b +c",
                running(),
            )
            .await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn finished_child_is_restarted_only_if_permanent() {
    for (strategy, permanent) in [
        (Strategy::OneForOne, "-b +b"),
        (Strategy::RestForOne, "-b -c +b +c"),
        (Strategy::OneForAll, "-b -c -a +a +b +c"),
    ] {
        check_exit(
            strategy,
            Restart::Permanent,
            Instruction::Finish,
            permanent,
            Some(State::Running),
        )
        .await;
        check_exit(
            strategy,
            Restart::Transient,
            Instruction::Finish,
            "-b",
            Some(State::Stopped),
        )
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn temporary_child_is_removed_when_it_exits() {
    for strategy in [
        Strategy::OneForOne,
        Strategy::RestForOne,
        Strategy::OneForAll,
    ] {
        for instruction in [Instruction::Finish, Instruction::Fail, Instruction::Panic] {
            check_exit(strategy, Restart::Temporary, instruction, "-b", None).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_for_all_removes_temporary_and_restarts_finished_children() {
    let workers = TestWorkers::default();
    let temporary = ChildSpec {
        restart: Restart::Temporary,
        ..workers.child("t")
    };
    let transient = ChildSpec {
        restart: Restart::Transient,
        ..workers.child("f")
    };
    let tree = TestTree::start(spec(
        Strategy::OneForAll,
        vec![temporary, transient, workers.child("a")],
    ))
    .await;
    workers.instruct("f", Instruction::Finish).await;
    assert_eq!(workers.take_events(), "+t +f +a -f");
    workers.instruct("a", Instruction::Fail).await;
    assert_eq!(workers.take_events(), "-a -t +f +a");
    assert_eq!(tree.paths(), ["lab", "lab/f", "lab/a"]);
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn crash_during_a_rest_for_one_restart_extends_the_restart() {
    let workers = TestWorkers::default();
    let children = vec![
        workers.child("a"),
        workers.child("b"),
        workers.child("c"),
        workers.child_with("d", Behavior::IgnoresStop),
    ];
    let tree = TestTree::start(spec(Strategy::RestForOne, children)).await;
    workers.instruct("c", Instruction::Fail).await;
    assert_eq!(
        workers.take_events(),
        "+a +b +c +d -c",
        "d is still stopping"
    );
    workers.instruct("a", Instruction::Fail).await;
    assert_eq!(workers.take_events(), "-a");
    tokio::time::sleep(5 * SECOND).await;
    run_until_idle().await;
    assert_eq!(
        workers.take_events(),
        "-d -b +a +b +c +d",
        "b stops too, and each child is started once"
    );
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn slow_restart_does_not_delay_an_independent_sibling() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![
            workers.child_with("a", Behavior::ManualReady),
            workers.child("b"),
        ],
    ))
    .await;
    workers.instruct("a", Instruction::Ready).await;
    workers.instruct("a", Instruction::Fail).await;
    assert_eq!(tree.state("lab/a"), State::Starting);
    workers.instruct("b", Instruction::Fail).await;
    assert_eq!(workers.take_events(), "+a +b -a +a -b +b");
    tree.shut_down().await.unwrap();
}
