//! Closes and reopens a database in the same process, as tests do, and as a node does when it is
//! initialized again.

use labkeeper_raft::store::sled::SledDisk;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

const REOPEN_COUNT: usize = 100;

/// Between `fork` and `exec`, a child process holds all open files of its parent, including their
/// locks.
#[test]
fn database_reopens_at_once_while_processes_are_spawned() {
    let dir = tempfile::tempdir().expect("a directory");
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    Command::new("true")
                        .status()
                        .expect("a program that does nothing");
                }
            });
        }
        let refused = (0..REOPEN_COUNT).find_map(|attempt| {
            SledDisk::open(dir.path())
                .err()
                .map(|error| (attempt, error.to_string()))
        });
        is_done.store(true, Ordering::Relaxed);
        assert_eq!(refused, None);
    });
}
