//! Records where the log ends, in a file outside the log, so that a log that has lost acknowledged
//! entries is detected.
//!
//! The log alone cannot distinguish a lost end from a write that a power cut has torn. The mark
//! can, because it is never ahead of the log:
//!
//! ```text
//!   append:     commit to the log, durably ──► write the mark, without a sync
//!   truncate:   lower the mark, durably ─────► commit to the log
//!   stop:       sync the mark
//! ```
//!
//! An append therefore costs no second sync. After `kill -9` the mark is exact. After a power cut
//! it may be as old as the kernel's write-back interval, about 30 s. A mark that is missing,
//! damaged or from another data directory is ignored.
//!
//! Layout of `log-end`, little endian: the index after the last entry (8 bytes), then the CRC-32 of
//! the directory's instance id and that index (4 bytes).

use crate::store::disk::{Disk, DiskOp};
use bytes::Bytes;
use labkeeper_disk::{Folder, LogFile};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const FILE: &str = "log-end";
const RECORD_BYTES: usize = 12;

/// A disk whose commits update the mark.
pub(crate) struct EndMarkedDisk {
    disk: Arc<dyn Disk>,
    file: Arc<dyn LogFile>,
    instance: [u8; 16],
    end: AtomicU64,
}

impl EndMarkedDisk {
    /// Reads the mark in a data directory, or creates it.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        folder: &dyn Folder,
        instance: [u8; 16],
    ) -> io::Result<Self> {
        let marked = Self {
            disk,
            file: folder.open(FILE)?,
            instance,
            end: AtomicU64::new(0),
        };

        let mut record = [0; RECORD_BYTES];
        if marked.file.size()? >= RECORD_BYTES as u64 {
            marked.file.read(&mut record, 0)?;
        }
        let end = u64::from_le_bytes(std::array::from_fn(|at| record[at]));

        if record == marked.encode(end) {
            marked.end.store(end, Ordering::Relaxed);
        } else {
            marked.write(0)?;
            marked.file.sync()?;
            folder.sync_names()?;
        }

        Ok(marked)
    }

    /// Returns the index after the last durable entry, according to the mark.
    pub(crate) fn end(&self) -> u64 {
        self.end.load(Ordering::Relaxed)
    }

    fn encode(&self, end: u64) -> [u8; RECORD_BYTES] {
        let mut checksum = crc32fast::Hasher::new();
        checksum.update(&self.instance);
        checksum.update(&end.to_le_bytes());

        let mut record = [0; RECORD_BYTES];
        record[..8].copy_from_slice(&end.to_le_bytes());
        record[8..].copy_from_slice(&checksum.finalize().to_le_bytes());
        record
    }

    fn write(&self, end: u64) -> io::Result<()> {
        self.file.write(&self.encode(end), 0)?;
        self.end.store(end, Ordering::Relaxed);
        Ok(())
    }
}

impl Disk for EndMarkedDisk {
    fn commit(&self, ops: Vec<DiskOp>) -> io::Result<()> {
        let mut end = self.end();
        let mut lowest = end;
        for op in &ops {
            match op {
                DiskOp::Append(index, _) => {
                    lowest = lowest.min(*index);
                    end = index.saturating_add(1);
                }
                DiskOp::Truncate(index) => {
                    lowest = lowest.min(*index);
                    end = end.min(*index);
                }
                DiskOp::Purge(_) | DiskOp::Mark(..) => {}
            }
        }

        // The mark must never be ahead of the log, so it is lowered durably before entries are
        // removed.
        if lowest < self.end() {
            self.write(lowest)?;
            self.file.sync()?;
        }

        self.disk.commit(ops)?;
        if end == self.end() {
            Ok(())
        } else {
            self.write(end)
        }
    }

    fn entries(&self, from: u64, to: u64) -> io::Result<Vec<(u64, Bytes)>> {
        self.disk.entries(from, to)
    }

    fn mark(&self, name: &str) -> io::Result<Option<Bytes>> {
        self.disk.mark(name)
    }
}

impl Drop for EndMarkedDisk {
    fn drop(&mut self) {
        // A failed sync is harmless. An older mark is still correct, but detects fewer lost
        // entries.
        let _ = self.file.sync();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory_disk::MemoryDisk;
    use labkeeper_disk::simulated::{CrashMode, SimulatedDisk};

    /// An in-memory log that loses power together with the simulated folder.
    struct PoweredLog(MemoryDisk, SimulatedDisk);

    impl Disk for PoweredLog {
        fn commit(&self, ops: Vec<DiskOp>) -> io::Result<()> {
            self.1.open("log")?.sync()?;
            self.0.commit(ops)
        }

        fn entries(&self, from: u64, to: u64) -> io::Result<Vec<(u64, Bytes)>> {
            self.0.entries(from, to)
        }

        fn mark(&self, name: &str) -> io::Result<Option<Bytes>> {
            self.0.mark(name)
        }
    }

    fn append(indexes: std::ops::Range<u64>) -> Vec<DiskOp> {
        indexes
            .map(|index| DiskOp::Append(index, "entry".into()))
            .collect()
    }

    /// Appends, truncates and appends until the power fails. Returns where the log ends.
    fn run(folder: &SimulatedDisk) -> u64 {
        let log = Arc::new(PoweredLog(MemoryDisk::default(), folder.clone()));
        // The second process starts from a mark that the first has synced.
        for rounds in [
            vec![append(0..5), append(5..9)],
            vec![vec![DiskOp::Truncate(3)], append(3..4), append(4..7)],
        ] {
            let Ok(marked) = EndMarkedDisk::open(log.clone(), folder, [1; 16]) else {
                break;
            };
            let _ = rounds.into_iter().try_for_each(|ops| marked.commit(ops));
        }
        log.entries(0, u64::MAX)
            .expect("in memory")
            .last()
            .map_or(0, |(index, _)| index + 1)
    }

    fn marked_end(folder: &SimulatedDisk, instance: [u8; 16]) -> u64 {
        EndMarkedDisk::open(Arc::new(MemoryDisk::default()), folder, instance)
            .expect("the power is on")
            .end()
    }

    #[test]
    fn no_power_cut_leaves_the_mark_ahead_of_the_log() {
        let uninterrupted = SimulatedDisk::default();
        run(&uninterrupted);
        for step in 0..uninterrupted.steps() {
            let folder = SimulatedDisk::cut_at(step);
            let end = run(&folder);
            for crash_mode in [CrashMode::Lost, CrashMode::Kept] {
                assert!(
                    marked_end(&folder.after_crash(crash_mode), [1; 16]) <= end,
                    "step {step}, {crash_mode:?}"
                );
            }
        }
    }

    #[test]
    fn the_mark_is_exact_after_a_stop_and_ignored_by_another_directory() {
        let folder = SimulatedDisk::default();
        assert_eq!(run(&folder), 7);
        assert_eq!(marked_end(&folder.after_crash(CrashMode::Lost), [1; 16]), 7);
        assert_eq!(marked_end(&folder.after_crash(CrashMode::Lost), [2; 16]), 0);
    }
}
