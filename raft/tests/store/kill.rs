//! Repeatedly kills the writer of one log with `kill -9` in the middle of writing.

use crate::child::{Backend, WritingChild, find_data_loss};

const ROUNDS: u64 = 15;

#[test]
fn nothing_acknowledged_is_missing_from_sled_after_kill_9() {
    kill_repeatedly(Backend::Sled);
}

#[test]
fn nothing_acknowledged_is_missing_from_the_journal_after_kill_9() {
    kill_repeatedly(Backend::Journal);
}

fn kill_repeatedly(backend: Backend) {
    let dir = tempfile::tempdir_in(crate::REAL_DISK).expect("a directory");
    let path = dir.path().join("log");
    let mut before = None;
    for round in 0..ROUNDS {
        let mut child = WritingChild::start(&path, backend);
        // Vary the count, so that each kill hits the writer at a different point.
        child.wait_for_acks(60 + 37 * round);
        let acks = child.kill();
        assert!(
            acks.acknowledged > before,
            "round {round}: the log must continue where it ended"
        );
        assert_eq!(
            find_data_loss(&path, backend, acks),
            None,
            "round {round}: {acks:?}"
        );
        before = acks.acknowledged;
    }
    println!("{backend:?}: {ROUNDS} kills, {before:?} entries, none missing");
}
