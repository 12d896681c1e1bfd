//! The log of a killed version 0.1 node is migrated to the journal without loss.

use labkeeper_raft::store::disk::{COMMITTED, Disk, INSTANCE, PURGED, SNAPSHOT, VOTE};
use labkeeper_raft::store::journal::JournaledDisk;
use labkeeper_raft::store::log::LogStore;
use labkeeper_raft::store::sled::SledDisk;
use labkeeper_raft::store::writer::WriterThread;
use labkeeper_raft::types::Entry;
use openraft::storage::RaftLogReader as _;
use openraft_rt_tokio::TokioRuntime;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

const RELEASED: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../tests/released/0.1.0/demo.tar.xz"
);

#[tokio::test]
async fn version_0_1_log_is_migrated_to_the_journal() {
    if !crate::skip::has_program("xz") {
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let unpacked = Command::new("tar")
        .args(["-xJf", RELEASED, "-C"])
        .arg(dir.path())
        .status()
        .expect("tar");
    assert!(unpacked.success());
    for node in ["lab-a", "lab-b", "lab-c"] {
        let data = dir.path().join(node);
        let old = entries(Arc::new(sled(&data))).await;
        let marks = marks(&sled(&data));
        assert!(
            old.len() > 300 && marks[0].is_some(),
            "{} entries, {marks:?}",
            old.len()
        );
        for start in ["the first", "the next"] {
            let journaled =
                JournaledDisk::open(sled(&data), &data.join("entries")).expect("intact");
            assert_eq!(self::marks(&journaled), marks, "{node}, {start} start");
            assert_eq!(
                entries(Arc::new(journaled)).await,
                old,
                "{node}, {start} start"
            );
        }
        assert_eq!(
            sled(&data).entries(0, u64::MAX).expect("intact"),
            [],
            "the migrated entries must be removed from sled"
        );
    }
}

fn sled(data: &Path) -> SledDisk {
    SledDisk::open(&data.join("log")).expect("intact")
}

fn marks(disk: &dyn Disk) -> Vec<Option<bytes::Bytes>> {
    [VOTE, INSTANCE, COMMITTED, PURGED, SNAPSHOT]
        .into_iter()
        .map(|name| disk.mark(name).expect("intact"))
        .collect()
}

async fn entries(disk: Arc<dyn Disk>) -> Vec<Entry> {
    let writer = WriterThread::start(disk.clone(), |_| {}).expect("a thread");
    let (mut log, _) = LogStore::<TokioRuntime>::open(disk, Arc::new(writer)).expect("intact");
    log.try_get_log_entries(..).await.expect("readable")
}
