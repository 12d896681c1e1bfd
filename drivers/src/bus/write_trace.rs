//! Records recent writes with their epoch, session and timing, for incident analysis and tests.
//!
//! An entry is added when its [`PendingWrite`] is dropped. A bus that is stopped in the middle of a
//! write therefore also leaves an entry.
//!
//! The written values are not recorded.

use crate::driver::WriteError;
use crate::send_permit::SendPermit;
use labkeeper_model::{Epoch, Name, SessionId};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

/// The maximum number of entries. At about 150 bytes each, that is 40 kB for a bus that writes, and
/// 40 MB for a thousand buses. At one write a second, the trace covers four minutes. Every entry is
/// also logged at debug level.
pub const ENTRIES_MAX: usize = 256;

/// The outcome of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteStatus {
    /// The device confirmed it.
    Acknowledged,
    /// The device responded that it did not perform the write.
    Refused,
    /// Nothing was sent.
    NotSent,
    /// The write was sent, but no response shows its outcome.
    Unknown,
}

impl WriteStatus {
    /// Classifies the result of a write.
    pub(super) const fn of<T>(outcome: &Result<T, WriteError>) -> Self {
        match outcome {
            Ok(_) => Self::Acknowledged,
            Err(WriteError::Refused(_)) => Self::Refused,
            Err(WriteError::NotSent(_)) => Self::NotSent,
            Err(WriteError::MayHaveReached(_)) => Self::Unknown,
        }
    }
}

/// One write or claim on this bus. Times are in ns of the boot clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteEntry {
    pub device: Name,
    /// The tag, or `None` for a claim of the device's fence.
    pub tag: Option<Name>,
    /// The epoch under which it was sent.
    pub epoch: Epoch,
    /// The session in which it was sent.
    pub session: SessionId,
    /// When the guard was last called.
    pub checked_boot_ns: Option<u64>,
    /// When the socket accepted the frame.
    pub sent_boot_ns: Option<u64>,
    /// When the device's confirmation arrived.
    pub acknowledged_boot_ns: Option<u64>,
    pub status: WriteStatus,
}

/// The most recent writes of one bus.
#[derive(Debug, Default)]
pub(super) struct WriteTrace {
    entries: Mutex<VecDeque<WriteEntry>>,
}

impl WriteTrace {
    /// Returns the entries, oldest first.
    pub(super) fn entries(&self) -> Vec<WriteEntry> {
        self.entries.lock().iter().cloned().collect()
    }

    fn append(&self, entry: WriteEntry) {
        let WriteEntry {
            device,
            tag,
            epoch,
            session,
            checked_boot_ns: checked,
            sent_boot_ns: sent,
            ..
        } = &entry;
        let tag = tag.as_ref().map(Name::as_str);
        let acknowledged = entry.acknowledged_boot_ns;
        tracing::debug!(%device, tag, epoch = epoch.0, session = session.0, checked, sent, acknowledged, fate = ?entry.status, "write");

        let mut entries = self.entries.lock();
        if entries.len() == ENTRIES_MAX {
            entries.pop_front();
        }
        entries.push_back(entry);
    }
}

/// A write in progress. Dropping it adds its entry to the trace.
pub(super) struct PendingWrite {
    trace: Arc<WriteTrace>,
    permit: Arc<SendPermit>,
    entry: Option<WriteEntry>,
}

impl PendingWrite {
    /// Starts to trace a write. If this is dropped before [`Self::end`], the status is derived from
    /// the send permit.
    pub(super) const fn begin(
        trace: Arc<WriteTrace>,
        permit: Arc<SendPermit>,
        entry: WriteEntry,
    ) -> Self {
        Self {
            trace,
            permit,
            entry: Some(entry),
        }
    }

    /// Ends the write at the given time, in ns of the boot clock.
    pub(super) fn end(mut self, status: WriteStatus, at_boot_ns: u64) {
        if let Some(entry) = &mut self.entry {
            entry.status = status;
            entry.acknowledged_boot_ns =
                (status == WriteStatus::Acknowledged).then_some(at_boot_ns);
        }
    }
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        let Some(mut entry) = self.entry.take() else {
            return;
        };

        entry.checked_boot_ns = self.permit.checked_ns();
        entry.sent_boot_ns = self.permit.sent_ns();
        if entry.status == WriteStatus::Unknown && entry.sent_boot_ns.is_none() {
            entry.status = WriteStatus::NotSent;
        }

        // A Python driver with its own link sends in another process, at a time that the node does
        // not see.
        if entry.sent_boot_ns.is_some() && self.permit.has_lease_ended() {
            tracing::warn!(
                device = %entry.device,
                tag = entry.tag.as_ref().map(Name::as_str),
                epoch = entry.epoch.0,
                fate = ?entry.status,
                "the lease ended during a write"
            );
        }

        self.trace.append(entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bus::BusOptions;
    use crate::clock::{Clock, SystemClock};

    fn begin_write(trace: &Arc<WriteTrace>, epoch: Epoch) -> (Arc<SendPermit>, PendingWrite) {
        let permit = Arc::new(SendPermit::new(Box::new(|| Ok(())), Arc::new(SystemClock)));
        let entry = WriteEntry {
            device: Name::new("plc").unwrap(),
            tag: None,
            epoch,
            session: SessionId(3),
            checked_boot_ns: None,
            sent_boot_ns: None,
            acknowledged_boot_ns: None,
            status: WriteStatus::Unknown,
        };
        (
            Arc::clone(&permit),
            PendingWrite::begin(Arc::clone(trace), permit, entry),
        )
    }

    /// Returns the warnings of a write whose lease ends after so many of its two steps: the send
    /// and the response.
    fn warnings_of_write(steps_with_lease: u8) -> String {
        let log = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt()
            .with_writer(log.reopen().unwrap())
            .finish();
        let _logging = tracing::subscriber::set_default(subscriber);

        let step = Arc::new(Mutex::new(0));
        let current_step = Arc::clone(&step);
        let options = BusOptions {
            has_lease: Arc::new(move || *current_step.lock() <= steps_with_lease),
            ..BusOptions::default()
        };
        let (_, mut pending) = begin_write(&Arc::default(), Epoch(1));
        pending.permit = Arc::new(options.lease_permit(Arc::new(SystemClock)));

        assert!(pending.permit.check());
        *step.lock() = 1;
        pending.permit.mark_sent();
        *step.lock() = 2;
        drop(pending);

        std::fs::read_to_string(log.path()).unwrap()
    }

    #[test]
    fn write_is_logged_only_if_it_outlasts_its_lease() {
        const LATE: &str = "a write may have left after the lease ended";
        const OPEN: &str = "the lease ended during a write";

        let late = warnings_of_write(0);
        assert!(late.contains(LATE) && late.contains(OPEN), "{late}");

        let open = warnings_of_write(1);
        assert!(!open.contains(LATE) && open.contains(OPEN), "{open}");

        assert_eq!(warnings_of_write(2), "");
    }

    #[test]
    fn interrupted_write_has_an_entry_that_shows_whether_it_was_sent() {
        let trace = Arc::new(WriteTrace::default());
        drop(begin_write(&trace, Epoch(1)));
        let (permit, interrupted) = begin_write(&trace, Epoch(2));
        assert!(permit.check());
        permit.mark_sent();
        drop(interrupted);
        let (permit, done) = begin_write(&trace, Epoch(3));
        assert!(permit.check());
        permit.mark_sent();
        done.end(WriteStatus::Acknowledged, SystemClock.boot_ns());
        let statuses: Vec<(Epoch, WriteStatus)> = trace
            .entries()
            .iter()
            .map(|entry| (entry.epoch, entry.status))
            .collect();
        assert_eq!(
            statuses,
            [
                (Epoch(1), WriteStatus::NotSent),
                (Epoch(2), WriteStatus::Unknown),
                (Epoch(3), WriteStatus::Acknowledged)
            ]
        );
        let last = trace.entries().remove(2);
        assert!(last.checked_boot_ns.is_some() && last.checked_boot_ns <= last.sent_boot_ns);
        assert!(last.sent_boot_ns <= last.acknowledged_boot_ns);
    }

    #[test]
    fn oldest_entries_are_evicted_first() {
        let trace = Arc::new(WriteTrace::default());
        let max = ENTRIES_MAX as u64;
        (0..max + 3).for_each(|epoch| drop(begin_write(&trace, Epoch(epoch))));
        let retained: Vec<Epoch> = trace.entries().iter().map(|entry| entry.epoch).collect();
        assert_eq!(
            (retained.len(), retained[0], retained[retained.len() - 1]),
            (ENTRIES_MAX, Epoch(3), Epoch(max + 2))
        );
    }
}
