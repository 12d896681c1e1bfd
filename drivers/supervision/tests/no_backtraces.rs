//! Tests panics without backtraces. This test has its own process because the setting applies to
//! the whole process.

use labkeeper_supervision::{ChildSpec, Reason, Strategy, SupervisorSpec, System};
use std::time::Duration;

#[tokio::test]
async fn panic_keeps_its_message_and_location_without_a_backtrace() {
    labkeeper_supervision::set_capture_backtraces(false);
    let spec = SupervisorSpec {
        strategy: Strategy::OneForOne,
        intensity: 0,
        period: Duration::from_secs(1),
        children: vec![ChildSpec::worker("a", |_| async { panic!("of a child") })],
    };
    let (_system, root) = System::new("lab", spec).unwrap();

    let stop = tokio_util::sync::CancellationToken::new();
    let gave_up = root.run(stop).await.unwrap_err();

    let Reason::Panicked(panic) = &gave_up.reason else {
        panic!("{gave_up}")
    };
    assert_eq!(panic.message, "of a child");
    assert!(panic.location.as_ref().unwrap().contains(file!()));
    assert!(panic.backtrace.is_none());
}
