//! Runs slow work without delaying heartbeats.
//!
//! The consensus runtime has two threads, which also serve RPCs from other nodes. Code that
//! computes or blocks on one of them for longer than a heartbeat interval must use this module.
//! Tokio then moves the thread's other tasks to another thread.

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

/// Commands of at least this size are decoded and validated with [`run_blocking`], because on a
/// small computer they would delay a heartbeat. A typical computer needs about 10 ms per megabyte.
pub(crate) const LARGE_COMMAND_BYTES: usize = 256 * 1024;

/// Runs slow work on the current thread. On a multi-threaded runtime, the thread's other tasks move
/// to another thread first.
pub fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    let is_multi_threaded = Handle::try_current()
        .is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if is_multi_threaded {
        block_in_place(work)
    } else {
        work()
    }
}

/// Runs work on a low-priority thread, which gets a tenth of the CPU under contention, and waits
/// for the result. Encoding the full state takes most of a second, and must not delay commands. The
/// work must not hold a lock.
pub(crate) fn run_low_priority<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let low_priority_work = || {
        // On Linux, niceness is per thread and cannot be lowered again. If the call fails, the work
        // runs at normal priority.
        let _ = rustix::process::nice(10);
        work()
    };
    std::thread::scope(|scope| scope.spawn(low_priority_work).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[test]
    fn only_the_worker_thread_gets_low_priority() {
        let niceness = || {
            rustix::process::getpriority_process(None)
                .expect("the thread's own priority is readable")
        };
        let before = niceness();
        assert_eq!(
            (run_low_priority(niceness), niceness()),
            ((before + 10).min(19), before)
        );
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_blocking_work() {
        let (sender, receiver) = mpsc::channel();
        let received = tokio::spawn(async move {
            tokio::spawn(async move { sender.send("a heartbeat") });
            run_blocking(|| receiver.recv())
        });
        assert_eq!(received.await.expect("no panic"), Ok("a heartbeat"));
    }
}
