use super::*;
use crate::codec::log::{encode_entry, encode_log_id, encode_vote};
use crate::store::disk::DiskOp;
use crate::store::memory_disk::MemoryDisk;
use crate::types::{EncodedBatch, LeaderId, Payload};
use labkeeper_model::NodeId;

fn id(index: u64) -> LogId {
    LogId {
        leader_id: LeaderId {
            term: 2,
            node_id: NodeId(1),
        },
        index,
    }
}

fn append(index: u64) -> DiskOp {
    let payload = Payload::Normal(EncodedBatch(vec![7; 10].into()));
    DiskOp::Append(
        index,
        encode_entry(&Entry {
            log_id: id(index),
            payload,
        })
        .into(),
    )
}

/// Returns a log of entries 0 to 9 that is purged up to entry 2. Entry 2 has not been removed yet.
fn example_disk() -> MemoryDisk {
    let disk = MemoryDisk::default();
    let mut ops: Vec<DiskOp> = (2..10).map(append).collect();
    ops.push(DiskOp::Mark(VOTE, encode_vote(&Vote::new(2, NodeId(1)))));
    ops.push(DiskOp::Mark(PURGED, encode_log_id(&id(2))));
    ops.push(DiskOp::Mark(COMMITTED, encode_log_id(&id(7))));
    ops.push(DiskOp::Mark(SNAPSHOT, b"x.snap".to_vec()));
    disk.commit(ops).expect("an in-memory commit succeeds");
    disk
}

fn recovery_error(disk: &MemoryDisk) -> Corruption {
    let error = recover(disk).err().expect("recovery fails");
    error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<Corruption>())
        .cloned()
        .expect("a corruption error")
}

#[test]
fn marks_and_bounds_are_recovered() {
    let recovered = recover(&example_disk()).expect("intact");
    assert_eq!(
        (recovered.vote, recovered.purged, recovered.committed),
        (Some(Vote::new(2, NodeId(1))), Some(id(2)), Some(id(7)))
    );
    assert_eq!(
        (
            recovered.first,
            recovered.last,
            recovered.snapshot.as_deref()
        ),
        (3, Some(id(9)), Some("x.snap"))
    );
    let empty = recover(&MemoryDisk::default()).expect("an empty log");
    assert_eq!((empty.first, empty.last, empty.vote), (0, None, None));
}

#[test]
fn log_longer_than_one_read_batch_is_recovered() {
    let disk = MemoryDisk::default();
    disk.commit((0..READ_BATCH_ENTRIES * 2 + 1).map(append).collect())
        .expect("an in-memory commit succeeds");
    assert_eq!(
        recover(&disk).expect("intact").last,
        Some(id(READ_BATCH_ENTRIES * 2))
    );
}

#[test]
fn missing_entry_is_detected_at_any_position() {
    for index in [3, 6, 8] {
        let disk = example_disk();
        disk.lose_entry(index);
        assert_eq!(recovery_error(&disk), Corruption::MissingEntry(index));
    }
}

#[test]
fn entry_with_wrong_index_or_unknown_encoding_is_detected() {
    let disk = example_disk();
    let wrong = Entry {
        log_id: id(8),
        payload: Payload::Blank,
    };
    for (bytes, is_newer) in [(encode_entry(&wrong), false), (b"\xff\xff".to_vec(), true)] {
        disk.commit(vec![DiskOp::Append(9, bytes.into())])
            .expect("an in-memory commit succeeds");
        assert_eq!(
            matches!(recovery_error(&disk), Corruption::Newer(_)),
            is_newer
        );
    }
}
