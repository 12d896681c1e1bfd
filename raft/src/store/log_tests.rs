use super::*;
use crate::store::entry_cache::CACHE_BYTES_MAX;
use crate::store::memory_disk::MemoryDisk;
use crate::store::writer::WriterThread;
use crate::types::{EncodedBatch, LeaderId, Payload};
use futures::TryStreamExt as _;
use labkeeper_model::NodeId;
use openraft::storage::RaftLogStorageExt as _;
use openraft_rt_tokio::TokioRuntime;

type Log = LogStore<TokioRuntime>;

fn open(disk: &Arc<MemoryDisk>) -> Log {
    let writer = WriterThread::start(disk.clone(), |e| panic!("{e}")).expect("a thread");
    Log::open(disk.clone(), Arc::new(writer))
        .expect("an intact log")
        .0
}

fn id(term: u64, index: u64) -> LogId {
    LogId {
        leader_id: LeaderId {
            term,
            node_id: NodeId(1),
        },
        index,
    }
}

fn entry(term: u64, index: u64, bytes: usize) -> Entry {
    Entry {
        log_id: id(term, index),
        payload: Payload::Normal(EncodedBatch(
            vec![u8::try_from(term).unwrap_or(0); bytes].into(),
        )),
    }
}

async fn ids(log: &mut Log) -> Vec<(u64, u64)> {
    let entries = log.try_get_log_entries(..).await.expect("readable");
    entries
        .iter()
        .map(|e| (e.log_id.leader_id.term, e.log_id.index))
        .collect()
}

/// Closes the log and opens it again, as a new process would.
fn reopen(disk: &Arc<MemoryDisk>, log: Log) -> Log {
    drop(log);
    open(disk)
}

#[tokio::test]
async fn truncation_survives_reopening() {
    let disk = Arc::new(MemoryDisk::default());
    let mut log = open(&disk);
    log.blocking_append((0..6).map(|i| entry(1, i, 10)))
        .await
        .expect("the write succeeds");
    log.truncate_after(Some(id(1, 2)))
        .await
        .expect("the write succeeds");
    assert_eq!(
        log.get_log_state().await.expect("a state").last_log_id,
        Some(id(1, 2))
    );
    let mut log = reopen(&disk, log);
    assert_eq!(ids(&mut log).await, [(1, 0), (1, 1), (1, 2)]);
    log.blocking_append([entry(2, 3, 10)])
        .await
        .expect("the write succeeds");
    let mut log = reopen(&disk, log);
    assert_eq!(ids(&mut log).await, [(1, 0), (1, 1), (1, 2), (2, 3)]);
    log.truncate_after(None).await.expect("the write succeeds");
    let mut log = reopen(&disk, log);
    assert_eq!(ids(&mut log).await, []);
    assert_eq!(
        log.get_log_state().await.expect("a state").last_log_id,
        None
    );
}

#[tokio::test]
async fn purge_and_last_purged_id_survive_reopening() {
    let disk = Arc::new(MemoryDisk::default());
    let mut log = open(&disk);
    log.blocking_append((0..2_000).map(|i| entry(1, i, 10)))
        .await
        .expect("the write succeeds");
    log.purge(id(1, 1_499)).await.expect("the write succeeds");
    let mut log = reopen(&disk, log);
    let state = log.get_log_state().await.expect("a state");
    assert_eq!(
        (state.last_purged_log_id, state.last_log_id),
        (Some(id(1, 1_499)), Some(id(1, 1_999)))
    );
    assert_eq!(ids(&mut log).await.len(), 500);
    // Purge beyond the end, as after a snapshot from a leader that is ahead.
    log.purge(id(3, 5_000)).await.expect("the write succeeds");
    let mut log = reopen(&disk, log);
    let state = log.get_log_state().await.expect("a state");
    assert_eq!(
        (state.last_purged_log_id, state.last_log_id),
        (Some(id(3, 5_000)), Some(id(3, 5_000)))
    );
    log.blocking_append([entry(3, 5_001, 10)])
        .await
        .expect("the write succeeds");
    let mut log = reopen(&disk, log);
    assert_eq!(ids(&mut log).await, [(3, 5_001)]);
}

#[tokio::test]
async fn purge_removes_entries_from_the_disk() {
    let disk = Arc::new(MemoryDisk::default());
    let mut log = open(&disk);
    log.blocking_append((0..3_000).map(|i| entry(1, i, 10)))
        .await
        .expect("the write succeeds");
    log.purge(id(1, 2_989)).await.expect("the write succeeds");
    assert_eq!(disk.entries(0, u64::MAX).expect("readable").len(), 10);
}

#[tokio::test]
async fn reads_span_the_cache_and_the_disk() {
    let disk = Arc::new(MemoryDisk::default());
    let mut log = open(&disk);
    let size = CACHE_BYTES_MAX / 40;
    for from in (0..100).step_by(10) {
        log.blocking_append((from..from + 10).map(|i| entry(1, i, size)))
            .await
            .expect("the write succeeds");
    }
    let first_in_memory = log
        .state
        .lock()
        .cache
        .first()
        .expect("the newest entries are cached");
    assert!((40..90).contains(&first_in_memory), "{first_in_memory}");
    assert_eq!(
        ids(&mut log).await,
        (0..100).map(|i| (1, i)).collect::<Vec<_>>()
    );
    let streamed: Vec<Entry> = log
        .entries_stream(30..95)
        .await
        .try_collect()
        .await
        .expect("readable");
    assert_eq!(
        streamed,
        log.try_get_log_entries(30..95).await.expect("readable")
    );
    let batch = log.limited_get_log_entries(30, 95).await.expect("readable");
    assert!(
        !batch.is_empty() && batch.len() * size <= READ_BYTES_MAX + size,
        "{} entries",
        batch.len()
    );
    assert_eq!(batch[0].log_id.index, 30);
    let one = log
        .limited_get_log_entries(99, 100)
        .await
        .expect("readable");
    assert_eq!(one.len(), 1);
    assert_eq!(
        log.limited_get_log_entries(100, 200)
            .await
            .expect("readable"),
        []
    );
}

#[tokio::test]
async fn entry_larger_than_the_read_limit_is_read_alone() {
    let disk = Arc::new(MemoryDisk::default());
    let mut log = open(&disk);
    log.blocking_append([
        entry(1, 0, 10),
        entry(1, 1, 3 * READ_BYTES_MAX),
        entry(1, 2, 10),
    ])
    .await
    .expect("the write succeeds");
    for mut log in [log.clone(), reopen(&disk, log)] {
        assert_eq!(
            log.limited_get_log_entries(0, 3)
                .await
                .expect("readable")
                .len(),
            1
        );
        assert_eq!(
            log.limited_get_log_entries(1, 3).await.expect("readable"),
            [entry(1, 1, 3 * READ_BYTES_MAX)]
        );
        assert_eq!(ids(&mut log).await.len(), 3);
    }
}

#[tokio::test]
async fn missing_entry_is_an_error() {
    let disk = Arc::new(MemoryDisk::default());
    let mut log = open(&disk);
    log.blocking_append((0..5).map(|i| entry(1, i, 10)))
        .await
        .expect("the write succeeds");
    let mut log = reopen(&disk, log);
    disk.lose_entry(2);
    let error = log
        .try_get_log_entries(..)
        .await
        .expect_err("an entry is missing");
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
}

#[tokio::test]
async fn vote_and_committed_id_survive_reopening() {
    let disk = Arc::new(MemoryDisk::default());
    let mut log = open(&disk);
    log.save_vote(&Vote::new_committed(7, NodeId(3)))
        .await
        .expect("the write succeeds");
    log.save_committed(Some(id(7, 1)))
        .await
        .expect("the write succeeds");
    log.blocking_append([entry(7, 0, 1), entry(7, 1, 1)])
        .await
        .expect("the write succeeds");
    let mut log = reopen(&disk, log);
    assert_eq!(
        log.read_vote().await.expect("readable"),
        Some(Vote::new_committed(7, NodeId(3)))
    );
    assert_eq!(
        log.read_committed().await.expect("readable"),
        Some(id(7, 1)),
        "the committed id was written with the next append"
    );
}
