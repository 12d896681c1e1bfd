//! An in-memory [`Disk`] for testing the layers above it. Committed data is still there when the
//! log is reopened.

use crate::store::disk::{Disk, DiskOp};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;

#[derive(Default)]
pub(crate) struct MemoryDisk {
    entries: Mutex<BTreeMap<u64, Bytes>>,
    marks: Mutex<BTreeMap<&'static str, Bytes>>,
}

impl MemoryDisk {
    /// Removes an entry, to simulate data loss.
    pub(crate) fn lose_entry(&self, index: u64) {
        self.entries.lock().remove(&index);
    }
}

impl Disk for MemoryDisk {
    fn commit(&self, ops: Vec<DiskOp>) -> io::Result<()> {
        let mut entries = self.entries.lock();
        for op in ops {
            match op {
                DiskOp::Append(index, bytes) => drop(entries.insert(index, bytes)),
                DiskOp::Truncate(from) => entries.retain(|index, _| *index < from),
                DiskOp::Purge(below) => entries.retain(|index, _| *index >= below),
                DiskOp::Mark(name, bytes) => drop(self.marks.lock().insert(name, bytes.into())),
            }
        }
        Ok(())
    }

    fn entries(&self, from: u64, to: u64) -> io::Result<Vec<(u64, Bytes)>> {
        Ok(self
            .entries
            .lock()
            .range(from..to)
            .map(|(index, bytes)| (*index, bytes.clone()))
            .collect())
    }

    fn mark(&self, name: &str) -> io::Result<Option<Bytes>> {
        Ok(self.marks.lock().get(name).cloned())
    }
}
