//! The state that the writer shares with all other tasks: the stream buffers, the head, and the
//! queues of replicated records and imports.

use crate::file_store::FileStore;
use crate::files_failure::FilesFailure;
use crate::import::PendingImport;
use crate::input::{Recording, StreamBuffer};
use crate::journal::{self, JournalFiles};
use crate::missing::MissingData;
use crate::overload::LatestLosses;
use crate::runs::RunStore;
use crate::setpoints::SetpointCursors;
use crate::stall::StallDetector;
use bytes::{Bytes, BytesMut};
use labkeeper_history::StreamId;
use labkeeper_history::clock::Lead;
use labkeeper_history::head::{Head, RecordLocation};
use labkeeper_history::placement::{Placement, Segments};
use labkeeper_history::sources::Positions;
use labkeeper_model::Moment;
use labkeeper_model::site::SiteSpec;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::sleep;

/// How often a waiting query checks whether the history is open.
const OPEN_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Replicated records are written with the next regular round. If at least this many bytes arrive
/// together, the node is catching up, and they are written at once.
const URGENT_BYTES: usize = 256 * 1024;

/// A node's recorder. It accepts readings from the start, and stores them once its writer runs.
#[derive(Default)]
pub struct Recorder {
    /// The devices that have lost samples in an overload.
    pub losses: LatestLosses,
    pub(crate) buffers: Mutex<Vec<Arc<StreamBuffer>>>,
    pub(crate) arrivals: Mutex<Vec<ReplicatedRecords>>,
    pub(crate) imports: Mutex<Vec<PendingImport>>,
    pub(crate) urgent: Notify,
    /// Notified when a large import is waiting to be written.
    pub(crate) urgent_import: Notify,
    pub(crate) stall_detector: StallDetector,
    /// Notified when many chunks are waiting to be flushed.
    pub(crate) flush_needed: Notify,
    pub(crate) head: RwLock<Head>,
    pub(crate) files: JournalFiles,
    /// The journal has been replayed into the head.
    pub(crate) is_open: AtomicBool,
    pub(crate) open_error: Mutex<Option<String>>,
    pub(crate) runs_error: Mutex<Option<String>>,
    pub(crate) files_failure: Mutex<FilesFailure>,
    /// The last write failed.
    pub(crate) is_write_failing: AtomicBool,
    pub(crate) setpoint_cursors: Mutex<SetpointCursors>,
    /// The stores of samples and of hourly rollups, once they are open.
    pub(crate) stores: RwLock<Option<[Arc<FileStore>; 2]>>,
    /// The disk space limit for history files.
    pub(crate) bytes_max: AtomicU64,
    pub(crate) missing: Arc<MissingData>,
    /// Incremented whenever new data may be available.
    pub(crate) changes: watch::Sender<u64>,
    /// This node's name. It is set when the node first records a segment.
    pub(crate) node_name: OnceLock<String>,
    pub(crate) placement: Mutex<Arc<Placement>>,
    /// The kept segments whose files this node has fetched since it began to keep them.
    pub(crate) fetched: Mutex<Segments>,
    /// The history began empty, and has never had all that the other nodes have.
    pub(crate) is_first_copy_unfinished: AtomicBool,
    /// The segments that this process has recorded.
    pub(crate) recorded: Mutex<Segments>,
    /// The files of runs, once their folder is open.
    pub(crate) runs: OnceLock<Arc<RunStore>>,
    total_buffered: Arc<AtomicUsize>,
}

/// Records from another node, and the channel that reports whether they were stored.
pub(crate) struct ReplicatedRecords {
    pub(crate) records: Bytes,
    pub(crate) reply: oneshot::Sender<bool>,
}

/// Returns the error of work that needs the history files before they are open.
pub(crate) fn not_open_error() -> io::Error {
    io::Error::new(
        io::ErrorKind::NotConnected,
        "the history files are not open",
    )
}

impl Recorder {
    /// Returns the files of runs, or `None` if their folder is not open yet.
    pub fn runs(&self) -> Option<Arc<RunStore>> {
        self.runs.get().cloned()
    }

    /// Starts recording a segment that this node controls. `cause` is the human-readable reason why
    /// it became the owner. It is shown on the preceding gap.
    pub fn record(
        &self,
        stream: StreamId,
        node: &str,
        cause: &str,
        site: &Arc<SiteSpec>,
        now: Moment,
    ) -> Recording {
        self.record_with_lead(stream, node, cause, site, now, Lead::default())
    }

    /// Like [`Self::record`], for a node whose clock may be behind that of the previous owner.
    pub fn record_with_lead(
        &self,
        stream: StreamId,
        node: &str,
        cause: &str,
        site: &Arc<SiteSpec>,
        now: Moment,
        lead: Lead,
    ) -> Recording {
        self.node_name.get_or_init(|| node.to_owned());
        self.recorded.lock().insert(stream.segment.clone());

        let recording = Recording::new(
            stream,
            node,
            cause,
            site.clone(),
            now,
            self.total_buffered.clone(),
        );
        *recording.buffer().lead.lock() = lead;

        self.register(recording)
    }

    /// Continues a recording without a gap after the segment's tags have changed. The inputs of the
    /// remaining tags stay valid.
    pub fn continue_recording(
        &self,
        previous: &Recording,
        site: &Arc<SiteSpec>,
        now: Moment,
    ) -> Recording {
        self.register(previous.successor(site, now))
    }

    fn register(&self, recording: Recording) -> Recording {
        let mut buffers = self.buffers.lock();
        // End any earlier recording under the same epoch, because the tags may now have different
        // numbers.
        buffers
            .iter()
            .filter(|buffer| buffer.stream == recording.buffer().stream)
            .for_each(|buffer| buffer.end());

        buffers.push(recording.buffer().clone());
        recording
    }

    /// Returns this node's position in each stream. Evicted streams are included, so that they are
    /// not pulled again.
    pub fn positions(&self) -> Positions {
        self.open_head()
            .map(|head| head.expected().clone())
            .unwrap_or_default()
    }

    /// Returns this node's position in each of these streams. It is 0 in an unknown stream.
    pub fn positions_in(&self, streams: impl IntoIterator<Item = StreamId>) -> Positions {
        let head = self.open_head();
        let with_position = |stream: StreamId| {
            let next = head
                .as_ref()
                .and_then(|head| head.expected().get(&stream).copied());
            (stream, next.unwrap_or(0))
        };
        streams.into_iter().map(with_position).collect()
    }

    /// Returns the head once the journal is replayed. The replay holds the lock while it reads a
    /// disk that may hang.
    fn open_head(&self) -> Option<RwLockReadGuard<'_, Head>> {
        self.is_open
            .load(Ordering::Relaxed)
            .then(|| self.head.read())
    }

    /// Returns whether queries see all data on this node's disk. They do not while the node is
    /// starting.
    pub fn is_readable(&self) -> bool {
        self.is_open.load(Ordering::Relaxed) && self.stores.read().is_some()
    }

    /// Waits until the history is readable, or until an attempt to open it has failed. A hung disk
    /// does neither, so the caller needs a timeout.
    pub async fn wait_until_opened(&self) {
        let has_failed =
            || self.open_error().is_some() || self.files_failure.lock().has_last_round_failed();

        while !self.is_readable() && !has_failed() {
            sleep(OPEN_CHECK_INTERVAL).await;
        }
    }

    /// Returns whether samples are currently being lost because the disk is full or cannot be
    /// written.
    pub fn is_write_failing(&self) -> bool {
        self.is_write_failing.load(Ordering::Relaxed)
    }

    /// Returns why the history's directory cannot be opened, if the last attempt has failed.
    pub fn open_error(&self) -> Option<String> {
        self.open_error.lock().clone()
    }

    /// Returns why the folder of runs cannot be opened, or why a recent write to it has failed.
    pub fn runs_error(&self) -> Option<String> {
        match self.runs.get() {
            Some(store) => store.recent_failure(),
            None => self.runs_error.lock().clone(),
        }
    }

    /// Returns why history files cannot be opened, written or deleted, if that has lasted a while.
    pub fn files_error(&self) -> Option<String> {
        self.files_failure.lock().lasting_error().map(str::to_owned)
    }

    /// Returns the positions of the streams that other nodes can pull from this node.
    pub fn available_positions(&self) -> Positions {
        let Some(head) = self.open_head() else {
            return Positions::default();
        };
        head.available_positions()
            .map(|(stream, next)| (stream.clone(), next))
            .collect()
    }

    /// Queues encoded records from another node. The receiver gets `true` once they are on disk,
    /// and `false` if earlier records are missing or the write fails.
    pub(crate) fn queue_records(&self, records: Bytes) -> oneshot::Receiver<bool> {
        let is_urgent = records.len() >= URGENT_BYTES;
        let (reply, receiver) = oneshot::channel();
        self.arrivals
            .lock()
            .push(ReplicatedRecords { records, reply });

        if is_urgent {
            self.urgent.notify_one();
        }
        receiver
    }

    /// Returns the encoded records of a stream from number `from` on, as many as fit into
    /// `bytes_max`.
    pub fn records(&self, stream: &StreamId, from: u64, bytes_max: usize) -> io::Result<Bytes> {
        let mut remaining = Some(bytes_max);
        let mut fits = |location: &RecordLocation| {
            remaining =
                remaining.and_then(|remaining| remaining.checked_sub(location.length as usize));
            remaining.is_some()
        };
        let locations: Vec<RecordLocation> = self
            .head
            .read()
            .locations(stream, from)
            .take_while(|location| fits(location))
            .collect();

        let mut records = BytesMut::new();
        for location in locations {
            let Some(bytes) = journal::read(&self.files, location)? else {
                break;
            };
            records.extend_from_slice(&bytes);
        }

        Ok(records.freeze())
    }

    /// Returns part of the first available record from number `from` on: at most `bytes_max` bytes
    /// after `skip_bytes`. Also returns the number of bytes that remain.
    pub fn record_fragment(
        &self,
        stream: &StreamId,
        from: u64,
        skip_bytes: u32,
        bytes_max: u32,
    ) -> io::Result<(Bytes, u32)> {
        let first = self.head.read().locations(stream, from).next();
        let Some(record) = first.filter(|location| location.length > skip_bytes) else {
            return Ok((Bytes::new(), 0));
        };

        let length = (record.length - skip_bytes).min(bytes_max);
        let part = journal::read(
            &self.files,
            RecordLocation {
                offset: record.offset + skip_bytes,
                length,
                ..record
            },
        )?;

        Ok((
            part.unwrap_or_default(),
            record.length - skip_bytes - length,
        ))
    }

    /// Wakes the tasks that are waiting for new data.
    pub(crate) fn notify_changed(&self) {
        self.changes.send_modify(|rounds| *rounds += 1);
    }

    /// Returns a receiver that changes whenever new data may be available.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }
}
