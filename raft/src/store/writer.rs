//! The single writer of the log. All changes pass through it in one order. Changes that arrive
//! while the disk is busy are committed together as one round (group commit).
//!
//! ```text
//!   queued:    [append 7] [append 8] [vote] [append 9]
//!                    \        |        /
//!   round:            append 7, append 8, vote                 next round: append 9
//!                             |  commit: durable when it returns
//!   callbacks:  append 7, append 8, vote
//! ```
//!
//! After the first error, nothing more is written, and every submission fails with that error. The
//! writer does not interpret the data.

use crate::store::disk::{Disk, DiskOp};
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

/// Called exactly once: with `Ok` when the operations are durable, or with the error.
pub type CompletionCallback = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Operations for the writer, with their completion callback.
pub struct Submission {
    pub ops: Vec<DiskOp>,
    pub done: CompletionCallback,
}

/// Writes submissions in order. The production writer has a thread, and the simulated one runs on a
/// virtual clock.
pub trait Writer: Send + Sync + 'static {
    /// Queues a submission.
    fn submit(&self, submission: Submission);
}

/// A round takes no more submissions once it has this many bytes, so that a burst of large entries
/// does not become one huge batch. 4 MiB take about 10 ms on a slow disk with 400 MB/s.
const ROUND_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Maximum number of queued submissions. openraft has at most one vote, one truncation and one
/// purge in progress. A follower adds 64 pipelined requests, and a leader adds the proposer's
/// in-flight entries and one membership change. The total is below 100, so a queue ten times as
/// long never blocks the Raft core.
const QUEUE_LEN_MAX: usize = 1_024;

/// One group commit: the operations of several submissions, and their callbacks.
#[derive(Default)]
pub struct CommitRound {
    /// The operations, in submission order.
    pub ops: Vec<DiskOp>,
    pub callbacks: Vec<CompletionCallback>,
}

/// Builds a round from `next`, which returns the queued submissions one by one. The production
/// writer and the simulated one both use this.
pub fn build_round(mut next: impl FnMut() -> Option<Submission>) -> CommitRound {
    let mut round = CommitRound::default();
    let mut bytes = 0;
    while bytes < ROUND_BYTES_MAX {
        let Some(submission) = next() else { break };
        bytes += submission.ops.iter().map(DiskOp::bytes).sum::<usize>();
        round.ops.extend(submission.ops);
        round.callbacks.push(submission.done);
    }
    round
}

/// The production writer: one thread that commits to a [`Disk`].
pub struct WriterThread {
    queue: Mutex<Option<SyncSender<Submission>>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl WriterThread {
    /// Starts the thread. `on_error` is called with the disk's first error.
    pub fn start(
        disk: Arc<dyn Disk>,
        on_error: impl FnOnce(&io::Error) + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, receiver) = sync_channel(QUEUE_LEN_MAX);
        let thread = std::thread::Builder::new()
            .name("raft-log".into())
            .spawn(move || run(&*disk, &receiver, on_error))?;
        Ok(Self {
            queue: Mutex::new(Some(sender)),
            thread: Mutex::new(Some(thread)),
        })
    }

    /// Writes the queued submissions and stops the thread. Later submissions fail.
    pub fn stop(&self) {
        drop(self.queue.lock().take());
        let thread = self.thread.lock().take();
        if let Some(thread) = thread {
            // If the thread panicked, the waiting callers have already received an error.
            let _ = thread.join();
        }
    }
}

impl Writer for WriterThread {
    fn submit(&self, submission: Submission) {
        // Sending blocks while the queue is full, so it uses a clone and does not hold the lock.
        let queue = self.queue.lock().clone();
        let refused = match queue {
            Some(queue) => queue.send(submission).err().map(|e| e.0),
            None => Some(submission),
        };

        if let Some(submission) = refused {
            (submission.done)(Err(io::Error::other("the log is closed")));
        }
    }
}

impl Drop for WriterThread {
    fn drop(&mut self) {
        self.stop();
    }
}

fn run(disk: &dyn Disk, receiver: &Receiver<Submission>, on_error: impl FnOnce(&io::Error)) {
    let mut on_error = Some(on_error);
    let mut first_error: Option<io::Error> = None;

    while let Ok(first) = receiver.recv() {
        let mut first = Some(first);
        let round = build_round(|| first.take().or_else(|| receiver.try_recv().ok()));

        let result = match &first_error {
            Some(error) => Err(clone_error(error)),
            None => disk.commit(round.ops),
        };
        if let Err(error) = &result
            && let Some(on_error) = on_error.take()
        {
            on_error(error);
            first_error = Some(clone_error(error));
        }

        for done in round.callbacks {
            done(result.as_ref().copied().map_err(clone_error));
        }
    }
}

/// Copies the kind and the message of an error, because `io::Error` is not `Clone`.
fn clone_error(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

#[cfg(test)]
#[path = "writer_tests.rs"]
mod tests;
