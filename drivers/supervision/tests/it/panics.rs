//! Tests how panics and errors are reported.

use crate::support::{Instruction, TestTree, TestWorkers, run_until_idle, spec};
use labkeeper_supervision::{ChildSpec, Reason, Restart, State, Strategy, System};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

fn transient(child: ChildSpec) -> ChildSpec {
    ChildSpec {
        restart: Restart::Transient,
        ..child
    }
}

/// Returns a child whose first incarnation crashes and whose second one waits.
fn crashing<F: Future<Output = ()> + Send + 'static>(
    id: &str,
    crash: impl Fn() -> F + Send + Sync + 'static,
) -> ChildSpec {
    let starts = AtomicU32::new(0);
    let crash = Arc::new(crash);
    ChildSpec::worker(id, move |context| {
        let first = starts.fetch_add(1, Ordering::Relaxed) == 0;
        let crash = Arc::clone(&crash);
        async move {
            if first {
                crash().await;
            }
            context.ready();
            context.cancelled().await;
            Ok(())
        }
    })
}

#[tokio::test(start_paused = true)]
async fn panic_is_shown_with_its_message_location_and_backtrace() {
    let line = line!() + 1;
    let a = crashing("a", || async { panic!("valve {} stuck", 7) });
    let tree = TestTree::start(spec(Strategy::OneForOne, vec![a])).await;
    let exit = tree.row("lab/a").last_exit.unwrap();
    assert_eq!(
        (exit.reason.to_string().as_str(), exit.generation),
        ("panicked: valve 7 stuck", 1)
    );
    assert!(
        exit.reason
            .location()
            .unwrap()
            .contains(&format!("panics.rs:{line}:")),
        "{:?}",
        exit.reason.location()
    );
    let Reason::Panicked(panic) = &exit.reason else {
        panic!("{:?}", exit.reason)
    };
    assert!(
        panic
            .backtrace
            .as_ref()
            .unwrap()
            .to_string()
            .contains("panics::"),
        "the backtrace leads to the child"
    );
    assert_eq!(tree.state("lab/a"), State::Running);
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn panics_of_two_children_at_once_are_not_mixed_up() {
    let workers = TestWorkers::default();
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![workers.child("a"), workers.child("b")],
    ))
    .await;
    tokio::join!(
        workers.instruct("a", Instruction::Panic),
        workers.instruct("b", Instruction::Panic)
    );
    assert_eq!(
        tree.last_exit("lab/a").to_string(),
        "panicked: a panics on purpose"
    );
    assert_eq!(
        tree.last_exit("lab/b").to_string(),
        "panicked: b panics on purpose"
    );
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn panic_while_creating_or_dropping_a_child_is_caught() {
    struct PanicsOnDrop;
    impl Drop for PanicsOnDrop {
        fn drop(&mut self) {
            panic!("in a destructor");
        }
    }
    let panics_on_create = ChildSpec::worker("create", |context| {
        assert_ne!(context.generation(), 1, "cannot be made");
        async move {
            context.cancelled().await;
            Ok(())
        }
    });
    let panics_on_drop = crashing("drop", || async {
        let _guard = PanicsOnDrop;
        tokio::task::yield_now().await;
    });
    let tree = TestTree::start(spec(
        Strategy::OneForOne,
        vec![panics_on_create, panics_on_drop],
    ))
    .await;
    assert!(
        tree.last_exit("lab/create")
            .to_string()
            .contains("cannot be made")
    );
    assert_eq!(
        tree.last_exit("lab/drop").to_string(),
        "panicked: in a destructor"
    );
    tree.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_error_is_shown_with_its_sources() {
    #[derive(Debug)]
    struct Outer(std::io::Error);
    impl std::fmt::Display for Outer {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("opening the journal")
        }
    }
    impl std::error::Error for Outer {
        fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
            Some(&self.0)
        }
    }
    let child = ChildSpec::worker("a", |_| async {
        Err(Outer(std::io::Error::other("disk full")).into())
    });
    let (system, root) =
        System::new("lab", spec(Strategy::OneForOne, vec![transient(child)])).unwrap();
    let error = root.run(Default::default()).await.unwrap_err();
    assert_eq!(
        error.reason.to_string(),
        "failed: opening the journal: disk full"
    );
    run_until_idle().await;
    assert_eq!(
        system.tree().len(),
        1,
        "a root that has exited has no children"
    );
}
