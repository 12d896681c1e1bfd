//! The disk usage of a log is bounded by the entries that are retained, not by the total that was
//! ever written.

use crate::child::entry_of_size;
use labkeeper_raft::store::disk::Disk;
use labkeeper_raft::store::journal::JournaledDisk;
use labkeeper_raft::store::log::LogStore;
use labkeeper_raft::store::sled::SledDisk;
use labkeeper_raft::store::writer::{Writer, WriterThread};
use openraft::storage::{RaftLogReader as _, RaftLogStorage as _, RaftLogStorageExt as _};
use openraft_rt_tokio::TokioRuntime;
use std::path::Path;
use std::sync::Arc;

const ENTRIES: u64 = 200_000;
/// The size of a setpoint entry, including its framing.
const ENTRY_BYTES: usize = 250;
const APPENDED_AT_A_TIME: u64 = 100;
/// As in `Options`: a snapshot is taken every 20,000 entries, and the last 5,000 entries are
/// retained.
const SNAPSHOT_EVERY: u64 = 20_000;
const RETAINED: u64 = 5_000;
/// The disk usage limit for a log in sled. At most 25,000 entries exist at a time, which is 7 MB
/// with their keys. sled writes whole segments of 512 KiB, and frees a segment only when all of its
/// contents are obsolete. It also keeps old versions of pages until it relocates them.
const SLED_BYTES_MAX: u64 = 48 * 1024 * 1024;
/// The disk usage limit for the journal: 7 MB of entries, up to one file of 8 MiB in which the
/// oldest retained entries lie, half a MiB of preallocation, and sled's first segments for the
/// marks.
const JOURNAL_BYTES_MAX: u64 = 20 * 1024 * 1024;

/// Returns the total size of the files in a directory, recursively.
fn size(dir: &Path) -> u64 {
    let sizes = std::fs::read_dir(dir).expect("a directory").map(|entry| {
        let entry = entry.expect("readable");
        if entry.path().is_dir() {
            size(&entry.path())
        } else {
            entry.metadata().map_or(0, |found| found.len())
        }
    });
    sizes.sum()
}

#[tokio::test]
async fn sled_disk_usage_is_bounded_by_retained_entries() {
    let dir = tempfile::tempdir_in(crate::REAL_DISK).expect("a directory");
    check_disk_usage(dir.path(), Arc::new(sled(dir.path())), SLED_BYTES_MAX).await;
}

#[tokio::test]
async fn journal_disk_usage_is_bounded_by_retained_entries() {
    let dir = tempfile::tempdir_in(crate::REAL_DISK).expect("a directory");
    let journaled =
        JournaledDisk::open(sled(dir.path()), &dir.path().join("entries")).expect("a new journal");
    check_disk_usage(dir.path(), Arc::new(journaled), JOURNAL_BYTES_MAX).await;
}

fn sled(dir: &Path) -> SledDisk {
    SledDisk::open(&dir.join("log")).expect("a database")
}

async fn check_disk_usage(dir: &Path, disk: Arc<dyn Disk>, bytes_max: u64) {
    let writer: Arc<dyn Writer> =
        Arc::new(WriterThread::start(disk.clone(), |_| {}).expect("a thread"));
    let (mut log, _) = LogStore::<TokioRuntime>::open(disk, writer).expect("an empty log");
    let mut largest = 0;
    for from in (0..ENTRIES).step_by(usize::try_from(APPENDED_AT_A_TIME).expect("small")) {
        log.blocking_append(
            (from..from + APPENDED_AT_A_TIME).map(|index| entry_of_size(index, ENTRY_BYTES)),
        )
        .await
        .expect("free disk space");
        let written = from + APPENDED_AT_A_TIME;
        if written.is_multiple_of(SNAPSHOT_EVERY) {
            largest = largest.max(size(dir));
            log.purge(entry_of_size(written - RETAINED - 1, ENTRY_BYTES).log_id)
                .await
                .expect("free disk space");
        }
    }
    println!(
        "{} MB written: the log took {:.1} MB at most",
        ENTRIES * ENTRY_BYTES as u64 / 1_000_000,
        largest as f64 / 1e6
    );
    assert!(largest <= bytes_max, "{largest} bytes");
    assert_eq!(
        log.try_get_log_entries(..).await.expect("readable").first(),
        Some(&entry_of_size(ENTRIES - RETAINED, ENTRY_BYTES))
    );
}
