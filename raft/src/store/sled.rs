//! A durable [`Disk`] on top of sled. In data directory format 1 it holds the whole log. From
//! format 2 on it holds only the vote and other marks (see `journal`).
//!
//! sled's own `flush` passes the data to the kernel (`sync_file_range`), but never flushes the
//! disk's cache. After a power cut, every acknowledged entry could be lost. Each commit is
//! therefore an atomic batch, a flush, and then `fdatasync` on sled's file. sled's background
//! flusher is disabled, so that all writes go through this path. The power-cut test (`tests/store`)
//! passes with the `fdatasync` and fails without it.
//!
//! sled stores a record that is longer than 131,020 bytes (a quarter of a sled segment, minus
//! headers) in a separate file under `blobs`. It syncs neither that file nor its directory entry.
//! The limit applies to whole pages, which hold up to about 20 neighbouring entries. Entries are
//! therefore split into parts that keep every page below the limit (`layout::PART_BYTES_MAX`).
//! Larger parts that version 0.1 wrote are still rewritten with their pages. Their blob files are
//! synced before the flush that makes sled's log refer to them.
//!
//! sled cannot distinguish a corrupt end of its file from a torn write. In a test with 60
//! single-byte flips across a file, 34 were detected on opening and 15 were harmless. The other 11,
//! in the last sled segments, silently lost all entries from that point on.
//! `start::check_log_instance` detects a log that was emptied in this way, and `end_mark.rs`
//! detects one that lost its end.

use crate::store::disk::{Corruption, Disk, DiskOp};
use crate::store::layout::{self, Pair, entries_end, entry_key, mark_key, verify_value};
use bytes::Bytes;
use labkeeper_disk::descriptors::retry;
use labkeeper_disk::files;
use parking_lot::Mutex;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The size of sled's cache. The newest 4 MiB of the log are cached separately, so this serves
/// lagging followers and the pages that sled writes to. 32 MiB holds half a snapshot interval of
/// small entries.
const CACHE_BYTES: u64 = 32 * 1024 * 1024;

/// Maximum number of purged keys that one commit removes. Removing 512 takes about 2 ms, which
/// bounds the delay of an append during a purge of thousands of entries.
const PURGE_BATCH_KEYS: usize = 512;

/// How long to wait for a closed database to release its file. This is a hundred times the longest
/// delay observed on a busy host.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// How much a commit syncs. Only the tests that demonstrate data loss use less than `AllSynced`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(hidden)]
pub enum SyncMode {
    /// Only sled's own flush.
    Flushed,
    /// Also syncs sled's main file, as version 0.1 does.
    FileSynced,
    /// Also syncs sled's blob files.
    AllSynced,
}

/// A sled database in a directory.
pub struct SledDisk {
    db: sled::Db,
    tree: sled::Tree,
    file: File,
    /// The directory in which sled stores records that are too long for its main file. The file
    /// names are increasing numbers.
    blobs: PathBuf,
    /// The number of the newest blob file that is durable.
    last_synced_blob: Mutex<Option<u64>>,
    /// Entries below this index are waiting to be removed.
    purge_below: AtomicU64,
    sync_mode: SyncMode,
    part_bytes: usize,
}

impl SledDisk {
    /// Opens or creates the database in its own directory.
    ///
    /// # Errors
    /// Returns I/O errors, or `InvalidData` if the database is corrupt. sled panics on some kinds
    /// of corruption; those panics are caught here.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::open_with(path, SyncMode::AllSynced, layout::PART_BYTES_MAX)
    }

    /// Like [`SledDisk::open`], with another sync mode or part size.
    #[doc(hidden)]
    pub fn open_with(path: &Path, sync_mode: SyncMode, part_bytes: usize) -> io::Result<Self> {
        files::create_dir(path)?;
        wait_for_file_release(&path.join("db"))?;

        let config = sled::Config::new()
            .path(path)
            .flush_every_ms(None)
            .cache_capacity(CACHE_BYTES);
        let opened = catch_unwind(AssertUnwindSafe(|| -> sled::Result<_> {
            let db = config.open()?;
            let tree = db.open_tree("raft")?;
            db.flush()?;
            Ok((db, tree))
        }));
        let (db, tree) = match opened {
            Ok(Ok(opened)) => opened,
            Ok(Err(sled::Error::Io(error))) => return Err(error),
            Ok(Err(error)) => return Err(corruption_error(&error.to_string())),
            Err(panic) => return Err(corruption_error(&panic_message(&*panic))),
        };

        let file = File::options()
            .read(true)
            .write(true)
            .open(path.join("db"))?;
        if sync_mode > SyncMode::Flushed {
            // Sync the files and their directory entries, which a later fdatasync does not cover.
            for name in ["db", "conf"] {
                File::open(path.join(name))?.sync_all()?;
            }
            files::sync_dir(path)?;
        }

        let blobs = path.join("blobs");
        let synced = Mutex::default();
        let purge = AtomicU64::new(0);
        let opened = Self {
            db,
            tree,
            file,
            blobs,
            last_synced_blob: synced,
            purge_below: purge,
            sync_mode,
            part_bytes,
        };
        // Also sync blob files that an earlier process left in the page cache.
        opened.sync_blobs()?;
        Ok(opened)
    }

    /// Syncs the blob files that sled has created since the last call. Usually there are none, and
    /// the check takes about 3 us.
    fn sync_blobs(&self) -> io::Result<()> {
        let mut synced = self.last_synced_blob.lock();
        let mut newest = *synced;
        for blob in retry(|| std::fs::read_dir(&self.blobs))? {
            let blob = blob?;
            let number = blob
                .file_name()
                .to_str()
                .and_then(|name| name.parse::<u64>().ok());
            if number <= *synced {
                continue;
            }

            match retry(|| File::open(blob.path())) {
                Ok(file) => file.sync_all()?,
                // sled's own threads may remove a blob file at any time.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            }
            newest = newest.max(number);
        }

        if newest > *synced {
            files::sync_dir(&self.blobs)?;
            *synced = newest;
        }
        Ok(())
    }

    /// Converts operations to key changes: `Some` is a new value, and `None` is a removal.
    fn changes(&self, ops: Vec<DiskOp>) -> io::Result<BTreeMap<Vec<u8>, Option<Vec<u8>>>> {
        let mut changes = BTreeMap::new();
        let put = |(key, value): Pair| (key, Some(value));
        for op in ops {
            match op {
                DiskOp::Append(index, bytes) => changes.extend(
                    layout::entry_pairs(index, &bytes, self.part_bytes)
                        .into_iter()
                        .map(put),
                ),
                DiskOp::Mark(name, bytes) => changes.extend([put(layout::mark_pair(name, &bytes))]),
                DiskOp::Purge(below) => {
                    self.purge_below.fetch_max(below, Ordering::Relaxed);
                }
                DiskOp::Truncate(from) => {
                    // Also drop entries that earlier operations of this commit would write.
                    let from = entry_key(from, 0);
                    let to = entries_end();
                    changes.retain(|key, _| !(&from..&to).contains(&key));
                    changes.extend(
                        self.keys(&from, &to, usize::MAX)?
                            .into_iter()
                            .map(|key| (key, None)),
                    );
                }
            }
        }

        // Each commit removes one batch of purged keys, until none is left.
        let purge = self.purge_below.load(Ordering::Relaxed);
        if purge > 0 {
            let purged_keys =
                self.keys(&entry_key(0, 0), &entry_key(purge, 0), PURGE_BATCH_KEYS)?;
            if purged_keys.len() < PURGE_BATCH_KEYS {
                self.purge_below.store(0, Ordering::Relaxed);
            }
            changes.extend(purged_keys.into_iter().map(|key| (key, None)));
        }
        Ok(changes)
    }

    fn keys(&self, from: &[u8], to: &[u8], limit: usize) -> io::Result<Vec<Vec<u8>>> {
        catch_sled_panic(|| {
            self.tree
                .range(from..to)
                .keys()
                .take(limit)
                .map(|key| key.map(|key| key.to_vec()))
                .collect()
        })
    }
}

impl Disk for SledDisk {
    fn commit(&self, ops: Vec<DiskOp>) -> io::Result<()> {
        let mut batch = sled::Batch::default();
        for (key, value) in self.changes(ops)? {
            match value {
                Some(value) => batch.insert(key, value),
                None => batch.remove(key),
            }
        }

        catch_sled_panic(|| self.tree.apply_batch(batch))?;
        if self.sync_mode == SyncMode::AllSynced {
            self.sync_blobs()?;
        }
        catch_sled_panic(|| self.db.flush())?;
        if self.sync_mode > SyncMode::Flushed {
            self.file.sync_data()
        } else {
            Ok(())
        }
    }

    fn entries(&self, from: u64, to: u64) -> io::Result<Vec<(u64, Bytes)>> {
        let from = entry_key(from, 0);
        let to = entry_key(to, 0);
        let pairs = catch_sled_panic(|| {
            let pairs = self
                .tree
                .range(from..to)
                .map(|pair| pair.map(|(k, v)| (k.to_vec(), Bytes::copy_from_slice(&v))));
            pairs.collect::<sled::Result<Vec<_>>>()
        })?;
        Ok(layout::entries(pairs)?)
    }

    fn mark(&self, name: &str) -> io::Result<Option<Bytes>> {
        let key = mark_key(name);
        let found = catch_sled_panic(|| self.tree.get(&key))?;
        Ok(found
            .map(|value| verify_value(&key, &Bytes::copy_from_slice(&value)))
            .transpose()?)
    }
}

/// Waits until a database that this process has closed releases its file. sled's threads hold the
/// file and its lock for a few more milliseconds. No other process can hold it, because the data
/// directory has its own lock. If the lock is still held after the timeout, sled reports the error.
fn wait_for_file_release(db: &Path) -> io::Result<()> {
    let file = match File::open(db) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };

    let deadline = Instant::now() + CLOSE_TIMEOUT;
    while flock(&file, FlockOperation::NonBlockingLockExclusive) == Err(Errno::WOULDBLOCK)
        && Instant::now() < deadline
    {
        std::thread::sleep(Duration::from_millis(1));
    }

    // Unlock explicitly, because closing is not enough. A child process that another thread forks
    // at this moment inherits the file and its lock until it calls exec.
    flock(&file, FlockOperation::Unlock)?;
    Ok(())
}

/// Calls sled, and converts panics to errors. sled panics on some I/O errors.
fn catch_sled_panic<T>(call: impl FnOnce() -> sled::Result<T>) -> io::Result<T> {
    match catch_unwind(AssertUnwindSafe(call)) {
        Ok(result) => result.map_err(to_io),
        Err(panic) => Err(io::Error::other(panic_message(&*panic))),
    }
}

fn to_io(error: sled::Error) -> io::Error {
    match error {
        sled::Error::Io(error) => error,
        error => io::Error::other(error.to_string()),
    }
}

/// Builds a corruption error from sled's message.
fn corruption_error(detail: &str) -> io::Error {
    Corruption::Inconsistent(format!("the log's database is damaged: {detail}")).into()
}

/// Returns the message of a panic.
fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|s| (*s).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "panicked without a message".to_owned())
}
