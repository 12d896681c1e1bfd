use super::*;
use crate::store::writer::Submission;
use crate::types::{LeaderId, LogId, StoredMembership};
use labkeeper_model::{ErrorCode, NodeId};
use tempfile::TempDir;

/// A writer that records which files exist at the time of each submission.
struct RecordingWriter {
    dir: PathBuf,
    listings: parking_lot::Mutex<Vec<Vec<String>>>,
}

impl Writer for RecordingWriter {
    fn submit(&self, submission: Submission) {
        self.listings.lock().push(names(&self.dir));
        (submission.done)(Ok(()));
    }
}

fn names(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).expect("a directory");
    let mut names: Vec<_> = entries
        .map(|e| {
            e.expect("an entry")
                .file_name()
                .into_string()
                .expect("a name")
        })
        .collect();
    names.sort();
    names
}

fn meta(index: u64) -> SnapshotMeta {
    let log_id = LogId {
        leader_id: LeaderId {
            term: 3,
            node_id: NodeId(2),
        },
        index,
    };
    SnapshotMeta {
        last_log_id: Some(log_id),
        last_membership: StoredMembership::default(),
    }
}

type OpenedSnapshots = (
    Snapshots,
    Arc<RecordingWriter>,
    Option<(SnapshotMeta, Bytes)>,
);

fn open(dir: &TempDir, name: Option<&str>) -> io::Result<OpenedSnapshots> {
    let files = SnapshotDir::open(dir.path(), |_| {}).expect("a directory");
    let writer = Arc::new(RecordingWriter {
        dir: dir.path().to_owned(),
        listings: parking_lot::Mutex::default(),
    });
    let (snapshots, loaded) =
        Snapshots::open(Arc::new(files), writer.clone(), name.map(str::to_owned))?;
    Ok((snapshots, writer, loaded))
}

const SNAPSHOT_5: &str = "00000000000000000005-3-2.snap";
const SNAPSHOT_9: &str = "00000000000000000009-3-2.snap";

#[tokio::test]
async fn snapshot_is_written_before_its_mark_and_older_files_are_removed() {
    let dir = tempfile::tempdir().expect("a directory");
    let (snapshots, writer, _) = open(&dir, None).expect("opens without a snapshot");
    snapshots
        .save(meta(5), || Bytes::from_static(b"five"))
        .await
        .expect("the write succeeds");
    snapshots
        .save(meta(9), || Bytes::from_static(b"nine"))
        .await
        .expect("the write succeeds");
    assert_eq!(
        *writer.listings.lock(),
        [
            vec![SNAPSHOT_5.to_owned()],
            vec![SNAPSHOT_5.to_owned(), SNAPSHOT_9.to_owned()]
        ]
    );
    assert_eq!(names(dir.path()), [SNAPSHOT_9]);
    assert_eq!(
        snapshots.current().await.expect("readable"),
        Some((meta(9), Bytes::from_static(b"nine")))
    );
    let (_, _, loaded) = open(&dir, Some(SNAPSHOT_9)).expect("intact");
    assert_eq!(loaded, Some((meta(9), Bytes::from_static(b"nine"))));
}

#[tokio::test]
async fn older_snapshot_never_replaces_a_newer_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let (snapshots, writer, _) = open(&dir, None).expect("opens without a snapshot");
    snapshots
        .save(meta(9), || Bytes::from_static(b"nine"))
        .await
        .expect("the write succeeds");
    let bytes = snapshots
        .save(meta(5), || Bytes::from_static(b"five"))
        .await
        .expect("the write succeeds");
    assert_eq!(bytes, "five", "the caller still gets the bytes");
    assert_eq!(writer.listings.lock().len(), 1);
    assert_eq!(names(dir.path()), [SNAPSHOT_9]);
}

#[tokio::test]
async fn files_left_by_a_crash_are_removed() {
    let dir = tempfile::tempdir().expect("a directory");
    let (snapshots, ..) = open(&dir, None).expect("opens without a snapshot");
    snapshots
        .save(meta(9), || Bytes::from_static(b"nine"))
        .await
        .expect("the write succeeds");
    std::fs::write(dir.path().join("00000000000000000012-3-2.tmp"), b"half")
        .expect("the write succeeds");
    std::fs::write(dir.path().join(SNAPSHOT_5), b"old").expect("the write succeeds");
    open(&dir, Some(SNAPSHOT_9)).expect("intact");
    assert_eq!(names(dir.path()), [SNAPSHOT_9]);
}

#[tokio::test]
async fn corrupt_or_missing_snapshot_is_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    let (snapshots, ..) = open(&dir, None).expect("opens without a snapshot");
    snapshots
        .save(meta(9), || Bytes::from_static(b"nine"))
        .await
        .expect("the write succeeds");
    let file = dir.path().join(SNAPSHOT_9);
    let good = std::fs::read(&file).expect("a file");
    let kind = || open(&dir, Some(SNAPSHOT_9)).err().map(|e| e.kind());
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 0x40;
        std::fs::write(&file, &bad).expect("the write succeeds");
        assert_eq!(kind(), Some(io::ErrorKind::InvalidData), "byte {at}");
        std::fs::write(&file, &good[..at]).expect("the write succeeds");
        assert_eq!(kind(), Some(io::ErrorKind::InvalidData), "cut at {at}");
    }
    std::fs::remove_file(&file).expect("the file exists");
    assert_eq!(kind(), Some(io::ErrorKind::InvalidData));
}

#[tokio::test]
async fn snapshot_write_failure_is_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    let faults = crate::fault::Faults::default();
    let report = faults.clone();
    let snapshot_dir = dir.path().join("below");
    let files = SnapshotDir::open(&snapshot_dir, move |e| report.report_io("a snapshot", e))
        .expect("a directory");
    let writer = Arc::new(RecordingWriter {
        dir: dir.path().to_owned(),
        listings: parking_lot::Mutex::default(),
    });
    let (snapshots, _) =
        Snapshots::open(Arc::new(files), writer.clone(), None).expect("opens without a snapshot");
    std::fs::remove_dir(&snapshot_dir).expect("it is empty");
    assert!(
        snapshots
            .save(meta(5), || Bytes::from_static(b"five"))
            .await
            .is_err()
    );
    assert_eq!(faults.first().await.code, ErrorCode::DataDirUnusable);
    assert!(
        writer.listings.lock().is_empty(),
        "no mark is set for a file that was not written"
    );
}

#[tokio::test]
async fn snapshot_encoded_during_shutdown_is_not_written() {
    let dir = tempfile::tempdir().expect("a directory");
    let files = Arc::new(
        SnapshotDir::open(dir.path(), |error| {
            panic!("a shutdown must not be reported as a failure: {error}")
        })
        .expect("a directory"),
    );
    let writer = Arc::new(RecordingWriter {
        dir: dir.path().to_owned(),
        listings: parking_lot::Mutex::default(),
    });
    let (snapshots, _) =
        Snapshots::open(files.clone(), writer, None).expect("opens without a snapshot");
    snapshots
        .save(meta(5), || Bytes::from_static(b"five"))
        .await
        .expect("the write succeeds");
    let stopping = files.clone();
    let encode = move || {
        stopping.close();
        Bytes::from_static(b"nine")
    };
    assert_eq!(
        snapshots
            .save(meta(9), encode)
            .await
            .expect_err("it is closed")
            .to_string(),
        "the snapshot directory is closed"
    );
    assert!(files.keep_only(SNAPSHOT_9).is_err());
    assert_eq!(names(dir.path()), [SNAPSHOT_5]);
}

#[tokio::test]
async fn damaged_snapshot_is_withheld_until_it_is_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let (snapshots, ..) = open(&dir, None).expect("opens without a snapshot");
    snapshots
        .save(meta(9), || Bytes::from_static(b"nine"))
        .await
        .expect("the write succeeds");
    snapshots.verify().await;
    assert!(snapshots.damage().is_none());
    std::fs::remove_file(dir.path().join(SNAPSHOT_9)).expect("the file exists");
    snapshots.verify().await;
    snapshots
        .save(meta(5), || Bytes::from_static(b"five"))
        .await
        .expect("it is ignored");
    assert!(snapshots.needs_repair(), "an older snapshot is no repair");
    assert_eq!(
        snapshots.current().await.expect("no error"),
        Some((meta(9), Bytes::new()))
    );
    snapshots
        .save(meta(9), || Bytes::from_static(b"nine"))
        .await
        .expect("the write succeeds");
    assert_eq!(
        snapshots.current().await.expect("readable"),
        Some((meta(9), Bytes::from_static(b"nine")))
    );
    assert!(snapshots.damage().is_some(), "the damage is still reported");
}
