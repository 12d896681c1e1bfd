//! Shares the state machine between readers and the applier, so that a slow reader does not block
//! the applier.
//!
//! The applier waits a short time for readers. If one is still reading, the applier leaves that
//! copy of the state to it and continues on a new copy. A reader therefore sees one consistent
//! state for as long as it needs. It delays an entry by at most [`READER_WAIT_MAX`] plus the time
//! to make one copy.

use crate::run_blocking::run_blocking;
use labkeeper_machine::Machine;
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use std::time::Duration;

/// How long a thread waits for the lock before it moves its other tasks to another thread. This is
/// the time to apply ten typical entries, and a tenth of a heartbeat interval.
const INLINE_WAIT_MAX: Duration = Duration::from_millis(5);
/// How long the applier waits for readers. Copying a state with 100,000 commands takes about as
/// long, so a shorter wait would gain little.
const READER_WAIT_MAX: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(crate) struct SharedState {
    /// The outer lock is held only to clone or replace the pointer.
    current: RwLock<Arc<RwLock<Machine>>>,
    /// Held during a change, so that no change is made to a copy that has been left to readers.
    write_lock: Mutex<()>,
}

impl SharedState {
    /// Reads the state. Entries that are applied meanwhile are not visible to `reader`.
    pub(crate) fn read<T>(&self, reader: impl FnOnce(&Machine) -> T) -> T {
        let current = self.current.read().clone();
        // The wait is long if a large entry is being applied. A read within another read cannot
        // deadlock, because the applier gives up its wait.
        let machine = current
            .try_read_for(INLINE_WAIT_MAX)
            .unwrap_or_else(|| run_blocking(|| current.read()));
        reader(&machine)
    }

    /// Changes the state. Readers that start meanwhile wait for the result.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Machine) -> T) -> T {
        let _write_guard = self.write_lock.lock();
        let current = self.current.read().clone();
        if let Some(mut machine) = current
            .try_write_for(INLINE_WAIT_MAX)
            .or_else(|| run_blocking(|| current.try_write_for(READER_WAIT_MAX - INLINE_WAIT_MAX)))
        {
            return change(&mut machine);
        }

        // A reader is slow. It keeps the current state, and the change goes to a copy.
        let copy = Arc::new(RwLock::new(run_blocking(|| current.read().clone())));
        // Lock the copy before publishing it. Otherwise another slow reader could lock it first.
        let mut machine = copy.write();
        *self.current.write() = copy.clone();
        // The last reader frees the old copy.
        drop(current);
        change(&mut machine)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_machine::EntryStamp;
    use labkeeper_model::Timestamp;
    use std::sync::mpsc;

    #[test]
    fn entries_are_applied_during_a_slow_read_which_keeps_its_view() {
        let state = Arc::new(SharedState::default());
        for index in 1..=3 {
            state.read(|before| {
                let applier = state.clone();
                let (done, is_done) = mpsc::channel();
                std::thread::spawn(move || {
                    applier.change(|machine| {
                        machine.advance(EntryStamp {
                            index,
                            time: Timestamp(0),
                            term: 1,
                        })
                    });
                    done.send(())
                });
                is_done
                    .recv_timeout(Duration::from_secs(30))
                    .expect("the applier does not wait for the reader");
                assert_eq!(
                    (before.applied(), state.read(Machine::applied)),
                    (index - 1, index)
                );
            });
        }
    }
}
