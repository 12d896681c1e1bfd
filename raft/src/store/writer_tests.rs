use super::*;
use bytes::Bytes;
use std::sync::mpsc::{Sender, channel};

/// A disk that reports each commit to the test, and blocks until the test supplies the result.
struct BlockingDisk {
    commits: Sender<Vec<DiskOp>>,
    results: Mutex<Receiver<io::Result<()>>>,
}

impl Disk for BlockingDisk {
    fn commit(&self, ops: Vec<DiskOp>) -> io::Result<()> {
        self.commits.send(ops).expect("the test is receiving");
        self.results.lock().recv().expect("the test sends a result")
    }

    fn entries(&self, _: u64, _: u64) -> io::Result<Vec<(u64, Bytes)>> {
        Ok(vec![])
    }

    fn mark(&self, _: &str) -> io::Result<Option<Bytes>> {
        Ok(None)
    }
}

struct Fixture {
    writer: WriterThread,
    commits: Receiver<Vec<DiskOp>>,
    results: Sender<io::Result<()>>,
    failures: Receiver<io::ErrorKind>,
}

fn setup() -> Fixture {
    let (commit, commits) = channel();
    let (results, wait) = channel();
    let (fail, failures) = channel();
    let disk = Arc::new(BlockingDisk {
        commits: commit,
        results: Mutex::new(wait),
    });
    let writer = WriterThread::start(disk, move |e| {
        fail.send(e.kind()).expect("the test is receiving")
    })
    .expect("a thread");
    Fixture {
        writer,
        commits,
        results,
        failures,
    }
}

fn append_op(index: u64) -> DiskOp {
    DiskOp::Append(index, Bytes::from_static(b"entry"))
}

impl Fixture {
    fn submit(&self, index: u64) -> Receiver<Result<(), io::ErrorKind>> {
        let (sender, receiver) = channel();
        let done = Box::new(move |result: io::Result<()>| {
            sender
                .send(result.map_err(|e| e.kind()))
                .expect("the test is receiving")
        });
        self.writer.submit(Submission {
            ops: vec![append_op(index)],
            done,
        });
        receiver
    }
}

#[test]
fn submissions_queued_during_a_commit_form_one_ordered_round() {
    let fixture = setup();
    let first = fixture.submit(1);
    assert_eq!(fixture.commits.recv(), Ok(vec![append_op(1)]));
    let third = fixture.submit(3);
    let fourth = fixture.submit(4);
    assert!(
        first.try_recv().is_err(),
        "the callback must not run before the write is durable"
    );
    fixture.results.send(Ok(())).expect("the disk is receiving");
    assert_eq!(first.recv(), Ok(Ok(())));
    assert_eq!(fixture.commits.recv(), Ok(vec![append_op(3), append_op(4)]));
    assert!(third.try_recv().is_err() && fourth.try_recv().is_err());
    fixture.results.send(Ok(())).expect("the disk is receiving");
    assert_eq!((third.recv(), fourth.recv()), (Ok(Ok(())), Ok(Ok(()))));
}

#[test]
fn nothing_is_written_after_the_first_error() {
    let fixture = setup();
    let first = fixture.submit(1);
    fixture.commits.recv().expect("a commit");
    let second = fixture.submit(2);
    fixture
        .results
        .send(Err(io::ErrorKind::StorageFull.into()))
        .expect("the disk is receiving");
    assert_eq!(first.recv(), Ok(Err(io::ErrorKind::StorageFull)));
    assert_eq!(
        second.recv(),
        Ok(Err(io::ErrorKind::StorageFull)),
        "fails without another write attempt"
    );
    assert_eq!(
        fixture.submit(3).recv(),
        Ok(Err(io::ErrorKind::StorageFull))
    );
    assert!(fixture.commits.try_recv().is_err());
    assert_eq!(fixture.failures.recv(), Ok(io::ErrorKind::StorageFull));
    assert!(fixture.failures.try_recv().is_err(), "reported once");
}

#[test]
fn round_is_limited_in_size() {
    let large = |index| Submission {
        ops: vec![DiskOp::Append(
            index,
            vec![0; ROUND_BYTES_MAX / 2 + 1].into(),
        )],
        done: Box::new(drop),
    };
    let mut waiting = vec![large(3), large(2), large(1)];
    assert_eq!(build_round(|| waiting.pop()).callbacks.len(), 2);
    assert_eq!(waiting.len(), 1);
}

#[test]
fn stopped_writer_has_drained_its_queue_and_rejects_submissions() {
    let fixture = setup();
    let first = fixture.submit(1);
    let second = fixture.submit(2);
    fixture.results.send(Ok(())).expect("the disk is receiving");
    fixture.results.send(Ok(())).expect("the disk is receiving");
    fixture.writer.stop();
    assert_eq!((first.recv(), second.recv()), (Ok(Ok(())), Ok(Ok(()))));
    assert_eq!(fixture.submit(3).recv(), Ok(Err(io::ErrorKind::Other)));
}
