//! Tests the process's panic hook. The tree reports a child's panic, and any other panic goes to
//! the previous hook. This test has its own process because there is only one hook.

use labkeeper_supervision::{ChildSpec, Restart, Strategy, SupervisorSpec, System};
use std::panic;
use std::sync::{Arc, Mutex};
use std::time::Duration;

#[tokio::test]
async fn only_panics_outside_children_reach_the_previous_hook() {
    let messages = Arc::new(Mutex::new(Vec::new()));
    let recorder = Arc::clone(&messages);
    panic::set_hook(Box::new(move |info| {
        recorder
            .lock()
            .unwrap()
            .push(info.payload_as_str().map(str::to_owned))
    }));

    let child = ChildSpec::worker("a", |_| async { panic!("of a child") });
    let children = vec![ChildSpec {
        restart: Restart::Temporary,
        ..child
    }];
    let spec = SupervisorSpec {
        strategy: Strategy::OneForOne,
        intensity: 0,
        period: Duration::from_secs(1),
        children,
    };
    let (system, root) = System::new("lab", spec).unwrap();
    let stop = tokio_util::sync::CancellationToken::new();
    let running = tokio::spawn(root.run(stop.clone()));
    system
        .changes()
        .wait_for(|version| *version > 0 && system.find("lab/a").is_none())
        .await
        .unwrap();
    assert!(
        messages.lock().unwrap().is_empty(),
        "a child's panic must not reach the previous hook"
    );

    let other = std::thread::spawn(|| panic!("of another thread")).join();
    assert!(other.is_err());
    assert_eq!(
        *messages.lock().unwrap(),
        [Some("of another thread".to_owned())]
    );
    stop.cancel();
    running.await.unwrap().unwrap();
}
