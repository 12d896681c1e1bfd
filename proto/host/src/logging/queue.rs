//! A bounded queue between the threads that log and the one thread that writes. When it is full,
//! new lines are dropped and counted.

use parking_lot::{Condvar, Mutex};
use std::io::{self, Write};
use std::time::Duration;

/// The capacity: about 15,000 lines. That is one for each tag of a large site, or days of a quiet
/// node.
const BYTES_MAX: usize = 4 << 20;

pub(super) struct LogQueue {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    lines: Vec<Vec<u8>>,
    /// The size of the queued lines and of those that are being written.
    bytes: usize,
    dropped: u64,
}

impl LogQueue {
    pub(super) const fn new() -> Self {
        Self {
            state: Mutex::new(State {
                lines: Vec::new(),
                bytes: 0,
                dropped: 0,
            }),
            changed: Condvar::new(),
        }
    }

    /// Queues a complete line, or drops it. Never waits for the output.
    pub(super) fn push(&self, line: Vec<u8>) {
        let mut state = self.state.lock();
        if state.bytes + line.len() > BYTES_MAX {
            state.dropped += 1;
            return;
        }
        state.bytes += line.len();
        state.lines.push(line);
        self.changed.notify_all();
    }

    /// Waits for lines and passes each to `write`. Returns the number of lines that were dropped
    /// since the last call.
    pub(super) fn write_queued(&self, mut write: impl FnMut(&[u8])) -> u64 {
        let mut state = self.state.lock();
        self.changed
            .wait_while(&mut state, |state| state.lines.is_empty());
        let lines = std::mem::take(&mut state.lines);
        drop(state);
        for line in lines {
            write(&line);
            self.state.lock().bytes -= line.len();
        }
        self.changed.notify_all();
        let mut state = self.state.lock();
        // Keep the count until there is space for the line that reports it.
        if state.bytes > BYTES_MAX / 2 {
            0
        } else {
            std::mem::take(&mut state.dropped)
        }
    }

    /// Waits until all lines are written. Returns whether that happened in time.
    pub(super) fn wait_until_empty(&self, timeout: Duration) -> bool {
        let mut state = self.state.lock();
        self.changed
            .wait_while_for(&mut state, |state| state.bytes > 0, timeout);
        state.bytes == 0
    }
}

/// Each write must be a complete line.
impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_queued_and_then_counted_while_a_write_blocks() {
        let queue = LogQueue::new();
        let line = |number: u8| vec![number; BYTES_MAX / 4];
        queue.push(line(0));
        let dropped = queue.write_queued(|_| {
            (1..=5).for_each(|number| queue.push(line(number)));
            assert!(!queue.wait_until_empty(Duration::ZERO));
        });
        assert_eq!(dropped, 0, "the report might not fit yet");
        let mut written = vec![];
        assert_eq!(queue.write_queued(|line| written.push(line[0])), 2);
        assert_eq!(written, [1, 2, 3]);
        assert!(queue.wait_until_empty(Duration::ZERO));
    }
}
