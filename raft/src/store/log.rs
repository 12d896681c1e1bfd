//! Implements openraft's log storage on top of the single writer.
//!
//! `append` returns immediately. The entries are readable from the in-memory cache, and a callback
//! notifies openraft when they are durable. `save_vote`, `truncate_after` and `purge` return only
//! when they are durable. The committed index is written with the next entries. Losing it costs
//! only a replay, because the leader sends it again.

use crate::codec::log::{encode_entry, encode_log_id, encode_vote};
use crate::store::disk::{COMMITTED, Corruption, Disk, DiskOp, PURGED, VOTE};
use crate::store::entry_cache::{EntryCache, memory_size};
use crate::store::recover::{self, RecoveredLog};
use crate::store::writer::{Submission, Writer};
use crate::types::{Entry, LogId, Types, Vote};
use futures::Stream;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;
use std::fmt::Debug;
use std::io;
use std::marker::PhantomData;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

/// Maximum size of an encoded entry. Commands have a much lower limit
/// (`propose::COMMAND_BYTES_MAX`, 32 MiB). This one only keeps the length fields of the disk
/// formats from overflowing.
const ENTRY_BYTES_MAX: usize = 128 * 1024 * 1024;
/// Approximate size of one read, for a follower or for the state machine. 1 MiB takes 10 ms on a
/// Gbit/s network, and is far below the largest message (`network::MESSAGE_BYTES_MAX`). A larger
/// entry is read on its own.
const READ_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of entries in one disk read. It limits how much is read and then discarded
/// because it exceeds [`READ_BYTES_MAX`].
const READ_ENTRIES_MAX: u64 = 64;

/// The log of one node. Clones share it.
pub struct LogStore<Rt> {
    disk: Arc<dyn Disk>,
    writer: Arc<dyn Writer>,
    state: Arc<Mutex<State>>,
    _runtime: PhantomData<fn() -> Rt>,
}

#[derive(Default)]
struct State {
    cache: EntryCache,
    vote: Option<Vote>,
    committed: Option<LogId>,
    /// Whether `committed` has advanced since it was last written.
    is_committed_dirty: bool,
    purged: Option<LogId>,
    last: Option<LogId>,
    /// Index of the first entry that is not purged.
    first: u64,
}

impl<Rt> Clone for LogStore<Rt> {
    fn clone(&self) -> Self {
        Self {
            disk: self.disk.clone(),
            writer: self.writer.clone(),
            state: self.state.clone(),
            _runtime: PhantomData,
        }
    }
}

impl<Rt> LogStore<Rt> {
    /// Opens the log on the disk. Also returns the name of the current snapshot.
    ///
    /// # Errors
    /// Returns I/O errors, or `InvalidData` for corruption.
    pub fn open(
        disk: Arc<dyn Disk>,
        writer: Arc<dyn Writer>,
    ) -> io::Result<(Self, Option<String>)> {
        let RecoveredLog {
            vote,
            committed,
            purged,
            snapshot,
            last,
            first,
        } = recover::recover(&*disk)?;

        if first > 0 {
            // Repeat the purge, because a crash may have occurred between writing its mark and
            // removing the entries. The writer reports any error.
            writer.submit(Submission {
                ops: vec![DiskOp::Purge(first)],
                done: Box::new(drop),
            });
        }

        let state = State {
            vote,
            committed,
            purged,
            last,
            first,
            ..State::default()
        };
        Ok((
            Self {
                disk,
                writer,
                state: Arc::new(Mutex::new(state)),
                _runtime: PhantomData,
            },
            snapshot,
        ))
    }

    /// Submits the operations, and waits until they are durable.
    async fn write(&self, ops: Vec<DiskOp>) -> io::Result<()> {
        write(&*self.writer, ops).await
    }

    /// Returns a prefix of the entries in `[from, to)`, of about [`READ_BYTES_MAX`] at most. The
    /// result is empty only if the log has no entry in that range.
    fn read(&self, from: u64, to: u64) -> io::Result<Vec<Entry>> {
        let mut missing = None;
        loop {
            let (from, to) = {
                let state = self.state.lock();
                let end = state.last.map_or(0, |id| id.index.saturating_add(1));
                let from = from.max(state.first);
                let to = to.min(end);
                let in_memory_from = state.cache.first().unwrap_or(end);

                if from >= to {
                    return Ok(vec![]);
                }
                if from >= in_memory_from {
                    return Ok(take_up_to_read_limit(state.cache.range(from..to).cloned()));
                }

                // Read the older entries from the disk, without holding the lock.
                (
                    from,
                    to.min(in_memory_from)
                        .min(from.saturating_add(READ_ENTRIES_MAX)),
                )
            };

            let found = (from..)
                .zip(self.disk.entries(from, to)?)
                .take_while(|(expected, (index, _))| expected == index);
            let entries: Vec<Entry> = found
                .map(|(index, (_, bytes))| recover::decode(index, bytes))
                .collect::<Result<_, _>>()?;
            let batch = take_up_to_read_limit(entries.into_iter());
            if !batch.is_empty() {
                return Ok(batch);
            }

            // A purge or a truncation may have occurred between reading the state and reading the
            // disk. Retry once.
            if missing == Some(from) {
                return Err(Corruption::MissingEntry(from).into());
            }
            missing = Some(from);
        }
    }
}

/// Submits the operations to the writer, and waits until they are durable.
pub(crate) async fn write(writer: &dyn Writer, ops: Vec<DiskOp>) -> io::Result<()> {
    let (sender, receiver) = futures::channel::oneshot::channel();
    let done = Box::new(move |result| drop(sender.send(result)));
    writer.submit(Submission { ops, done });
    receiver
        .await
        .unwrap_or_else(|_| Err(io::Error::other("the log writer has stopped")))
}

fn take_up_to_read_limit(entries: impl Iterator<Item = Entry>) -> Vec<Entry> {
    let mut bytes = 0;
    let mut taken = vec![];
    for entry in entries {
        bytes += memory_size(&entry);
        if bytes > READ_BYTES_MAX && !taken.is_empty() {
            break;
        }
        taken.push(entry);
    }
    taken
}

/// Converts a range of indexes to `[from, to)`.
fn half_open(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(i) => *i,
        Bound::Excluded(i) => i.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(i) => i.saturating_add(1),
        Bound::Excluded(i) => *i,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl<Rt: AsyncRuntime> RaftLogReader<Types<Rt>> for LogStore<Rt> {
    async fn try_get_log_entries<R>(&mut self, range: R) -> Result<Vec<Entry>, io::Error>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (mut from, to) = half_open(&range);
        let mut all = vec![];
        loop {
            let batch = self.read(from, to)?;
            let Some(last) = batch.last() else {
                return Ok(all);
            };
            from = last.log_id.index.saturating_add(1);
            all.extend(batch);
        }
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read(start, end)
    }

    async fn entries_stream<R>(
        &mut self,
        range: R,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + Send
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        // Read in batches. At startup a node replays everything since its last snapshot, which may
        // not fit into memory.
        let (from, to) = half_open(&range);
        let chunks =
            futures::stream::try_unfold((self.clone(), from), move |(log, from)| async move {
                let batch = log.read(from, to)?;
                let next = batch
                    .last()
                    .map(|entry| entry.log_id.index.saturating_add(1));
                Ok::<_, io::Error>(next.map(|next| {
                    (
                        futures::stream::iter(batch.into_iter().map(Ok)),
                        (log, next),
                    )
                }))
            });
        Box::pin(futures::TryStreamExt::try_flatten(chunks))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.state.lock().vote)
    }
}

impl<Rt: AsyncRuntime> RaftLogStorage<Types<Rt>> for LogStore<Rt> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types<Rt>>, io::Error> {
        let state = self.state.lock();
        Ok(LogState {
            last_purged_log_id: state.purged,
            last_log_id: state.last.or(state.purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.state.lock().vote = Some(*vote);
        self.write(vec![DiskOp::Mark(VOTE, encode_vote(vote))])
            .await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let mut state = self.state.lock();
        state.committed = committed;
        state.is_committed_dirty = true;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.state.lock().committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<Types<Rt>>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let mut ops = vec![];
        let write = {
            let mut state = self.state.lock();
            let write = state.cache.next_write();
            if state.is_committed_dirty {
                state.is_committed_dirty = false;
                if let Some(id) = state.committed {
                    ops.push(DiskOp::Mark(COMMITTED, encode_log_id(&id)));
                }
            }

            for entry in entries {
                let index = entry.log_id.index;
                let bytes = encode_entry(&entry);
                if bytes.len() > ENTRY_BYTES_MAX {
                    return Err(io::Error::other(format!(
                        "entry {index} of {} bytes is too large",
                        bytes.len()
                    )));
                }

                ops.push(DiskOp::Append(index, bytes.into()));
                if state.last.is_none() {
                    // An empty log starts at the index of its first entry.
                    state.first = state.first.max(index);
                }
                state.last = Some(entry.log_id);
                state.cache.insert(write, entry);
            }
            write
        };

        let state = self.state.clone();
        let done = Box::new(move |result: io::Result<()>| {
            if result.is_ok() {
                state.lock().cache.mark_durable(write);
            }
            callback.io_completed(result);
        });
        self.writer.submit(Submission { ops, done });
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let from = last.map_or(0, |id| id.index.saturating_add(1));
        {
            let mut state = self.state.lock();
            state.cache.truncate(from);
            if state.last.is_some_and(|end| end.index >= from) {
                state.last = last.filter(|id| id.index >= state.first);
            }
        }

        self.write(vec![DiskOp::Truncate(from)]).await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let end = log_id.index.saturating_add(1);
        {
            let mut state = self.state.lock();
            state.cache.purge(log_id.index);
            state.first = state.first.max(end);
            state.purged = state.purged.max(Some(log_id));
            state.last = state.last.filter(|last| last.index >= end);
        }

        // The mark goes first. Entries that are missing without it would look like corruption at
        // the next start.
        self.write(vec![
            DiskOp::Mark(PURGED, encode_log_id(&log_id)),
            DiskOp::Purge(end),
        ])
        .await
    }
}

#[cfg(test)]
#[path = "log_tests.rs"]
mod tests;
