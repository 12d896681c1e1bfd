//! Runs openraft's storage test suite on the log and the state machine, with both storage backends.

use labkeeper_raft::replica::{Replica, StateMachine};
use labkeeper_raft::store::disk::Disk;
use labkeeper_raft::store::journal::JournaledDisk;
use labkeeper_raft::store::log::LogStore;
use labkeeper_raft::store::sled::SledDisk;
use labkeeper_raft::store::snapshots::{SnapshotDir, Snapshots};
use labkeeper_raft::store::writer::{Writer, WriterThread};
use labkeeper_raft::types::Types;
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft_rt_tokio::TokioRuntime;
use std::sync::Arc;
use tempfile::TempDir;

type Config = Types<TokioRuntime>;
type Log = LogStore<TokioRuntime>;
type Machine = StateMachine<TokioRuntime>;

enum Backend {
    Sled,
    Journal,
}

impl StoreBuilder<Config, Log, Machine, TempDir> for Backend {
    async fn build(&self) -> Result<(TempDir, Log, Machine), StorageError<Config>> {
        let dir = tempfile::tempdir().expect("a directory");
        let sled = SledDisk::open(&dir.path().join("log")).expect("an empty database");
        let disk: Arc<dyn Disk> = match self {
            Self::Sled => Arc::new(sled),
            Self::Journal => Arc::new(
                JournaledDisk::open(sled, &dir.path().join("entries")).expect("a new journal"),
            ),
        };
        let writer: Arc<dyn Writer> = Arc::new(
            WriterThread::start(disk.clone(), |e| panic!("the disk failed: {e}"))
                .expect("a thread"),
        );
        let (log, name) = LogStore::open(disk, writer.clone()).expect("an empty log");
        let files = SnapshotDir::open(&dir.path().join("snapshot"), |e| {
            panic!("a snapshot failed: {e}")
        })
        .expect("a directory");
        let (snapshots, loaded) =
            Snapshots::open(Arc::new(files), writer, name).expect("no snapshot");
        let machine =
            StateMachine::new(Replica::default(), snapshots, loaded).expect("no snapshot");
        Ok((dir, log, machine))
    }
}

#[test]
fn openraft_suite_passes_on_sled() {
    run_suite(Backend::Sled);
}

#[test]
fn openraft_suite_passes_on_the_journal() {
    run_suite(Backend::Journal);
}

fn run_suite(backend: Backend) {
    tokio::runtime::Runtime::new()
        .expect("a runtime")
        .block_on(Suite::test_all(backend))
        .expect("the suite");
}
