use super::*;
use crate::codec::rpc;
use labkeeper_proto::v1::AppendRequest;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
};
use openraft_rt_tokio::TokioRuntime;

type Types = crate::types::Types<TokioRuntime>;

fn id(term: u64, node_id: u64, index: u64) -> LogId {
    LogId {
        leader_id: LeaderId {
            term,
            node_id: NodeId(node_id),
        },
        index,
    }
}

fn membership() -> Membership {
    let configs = vec![
        BTreeSet::from([1, 2].map(NodeId)),
        BTreeSet::from([2, 3].map(NodeId)),
    ];
    Membership::new(
        configs,
        (1..=4)
            .map(|n| {
                (
                    NodeId(n),
                    Member {
                        grpc: format!("10.0.0.{n}:7400").into(),
                    },
                )
            })
            .collect::<BTreeMap<_, _>>(),
    )
    .expect("valid")
}

fn entries() -> Vec<Entry> {
    let payloads = [
        Payload::Blank,
        Payload::Normal(EncodedBatch(Bytes::from_static(b"anything"))),
        Payload::Membership(membership()),
    ];
    (8..)
        .zip(payloads)
        .map(|(index, payload)| Entry {
            log_id: id(3, 2, index),
            payload,
        })
        .collect()
}

#[test]
fn entries_votes_and_log_ids_round_trip() {
    for entry in entries() {
        assert_eq!(decode_entry(encode_entry(&entry).into()), Ok(entry));
    }
    for vote in [
        Vote::new(0, NodeId(0)),
        Vote::new(u64::MAX, NodeId(7)),
        Vote::new_committed(4, NodeId::MAX),
    ] {
        assert_eq!(decode_vote(&encode_vote(&vote)), Ok(vote));
    }
    for log_id in [id(0, 0, 0), id(1, 2, 3), id(u64::MAX, u64::MAX, u64::MAX)] {
        assert_eq!(decode_log_id(&encode_log_id(&log_id)), Ok(log_id));
    }
}

#[test]
fn snapshot_metadata_round_trips() {
    let meta = SnapshotMeta {
        last_log_id: Some(id(3, 2, 9)),
        last_membership: StoredMembership::new(Some(id(1, 1, 0)), membership()),
    };
    for meta in [meta, SnapshotMeta::default()] {
        assert_eq!(decode_meta(&encode_meta(&meta)), Ok(meta));
    }
}

#[test]
fn invalid_entries_and_metadata_are_rejected() {
    for bytes in [&[][..], &[0x12, 0x00], &[0xff; 9]] {
        assert!(
            decode_entry(Bytes::copy_from_slice(bytes)).is_err(),
            "{bytes:02x?}"
        );
    }
    assert!(decode_meta(&[]).is_err());
    let without_nodes = v1::Membership {
        configs: vec![v1::VoterSet { ids: vec![9] }],
        nodes: BTreeMap::new(),
    };
    assert!(
        membership_from_wire(without_nodes).is_err(),
        "a voter without an address"
    );
}

#[test]
fn append_requests_and_responses_round_trip() {
    let request = AppendEntriesRequest::<Types> {
        vote: Vote::new_committed(3, NodeId(2)),
        prev_log_id: Some(id(2, 1, 7)),
        entries: entries(),
        leader_commit: None,
    };
    let decoded = rpc::append_from_wire::<TokioRuntime>(rpc::append_to_wire(&request))
        .expect("the encoded message decodes");
    assert_eq!(
        (decoded.vote, decoded.prev_log_id, decoded.leader_commit),
        (request.vote, request.prev_log_id, request.leader_commit)
    );
    assert_eq!(decoded.entries, request.entries);
    let responses: [AppendResult<Types>; 4] = [
        Ok(None),
        Ok(Some(id(1, 2, 3))),
        Err(AppendError::Conflict {
            log_id: id(1, 1, 1),
            hint: None,
        }),
        Err(AppendError::HigherVote(Vote::new(9, NodeId(3)))),
    ];
    for response in responses {
        assert_eq!(
            rpc::append_response_from_wire::<TokioRuntime>(rpc::append_response_to_wire(&response)),
            Ok(response)
        );
    }
    assert!(
        rpc::append_response_from_wire::<TokioRuntime>(rpc::fatal_to_wire("stopped".into()))
            .is_err()
    );
}

#[test]
fn entries_with_an_index_gap_are_rejected() {
    let decode_after = |previous: Option<LogId>| {
        let entries = entries().iter().map(entry_to_wire).collect();
        let request = AppendRequest {
            vote: Some(v1::Vote::default()),
            previous: previous.map(id_to_wire),
            entries,
            committed: None,
            part: None,
        };
        rpc::append_from_wire::<TokioRuntime>(request)
            .map(drop)
            .map_err(|e| e.field)
    };
    assert_eq!(decode_after(Some(id(2, 1, 7))), Ok(()));
    assert_eq!(decode_after(Some(id(2, 1, 6))), Err("entries".into()));
    assert_eq!(decode_after(None), Err("entries".into()));
}

#[test]
fn leadership_transfers_round_trip_with_expected_values() {
    let request = TransferLeaderRequest::<Types>::new(
        Vote::new_committed(3, NodeId(2)),
        NodeId(7),
        Some(id(3, 2, 9)),
    );
    let decoded = rpc::transfer_from_wire::<TokioRuntime>(rpc::transfer_to_wire(&request))
        .expect("the encoded message decodes");
    assert_eq!(decoded, request);
    let changed = TransferLeaderError::VoteChanged {
        expected: Vote::new_committed(3, NodeId(2)),
        actual: Vote::new(4, NodeId(1)),
    };
    let behind = TransferLeaderError::LogNotFlushed {
        expected: Some(id(3, 2, 9)),
        actual: Some(id(3, 2, 8)),
    };
    for response in [Ok(()), Err(changed), Err(behind)] {
        assert_eq!(
            rpc::transfer_response_from_wire(&request, rpc::transfer_response_to_wire(&response)),
            response
        );
    }
}
