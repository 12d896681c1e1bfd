//! Encodes and decodes the Raft RPC messages. The functions are generic over the runtime, so that
//! the simulation sends the same bytes.

use super::log::{
    entry_from_wire, entry_to_wire, id_from_wire, id_to_wire, meta_from_wire, meta_to_wire,
    vote_from_wire, vote_to_wire,
};
use crate::types::{SnapshotMeta, Types, Vote};
use labkeeper_model::NodeId;
use labkeeper_proto::convert::{ConvertError, required};
use labkeeper_proto::v1;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft_rt::AsyncRuntime;
use v1::append_response::Kind;

pub fn append_to_wire<Rt: AsyncRuntime>(
    request: &AppendEntriesRequest<Types<Rt>>,
) -> v1::AppendRequest {
    v1::AppendRequest {
        vote: Some(vote_to_wire(&request.vote)),
        previous: request.prev_log_id.map(id_to_wire),
        entries: request.entries.iter().map(entry_to_wire).collect(),
        committed: request.leader_commit.map(id_to_wire),
        part: None,
    }
}

/// Decodes an append request.
///
/// # Errors
/// Returns [`ConvertError`] if a field is missing or the entries are not contiguous.
pub fn append_from_wire<Rt: AsyncRuntime>(
    request: v1::AppendRequest,
) -> Result<AppendEntriesRequest<Types<Rt>>, ConvertError> {
    let entries = request
        .entries
        .into_iter()
        .map(entry_from_wire)
        .collect::<Result<Vec<_>, _>>()?;
    let previous = request.previous.map(id_from_wire);
    // The Raft core assumes that entries are contiguous. A gap would become a hole in the log.
    let mut next = previous.map_or(0, |id| id.index.saturating_add(1));
    for entry in &entries {
        if entry.log_id.index != next {
            return Err(ConvertError::new(
                "entries",
                format!("got index {}, expected {next}", entry.log_id.index),
            ));
        }
        next = next.saturating_add(1);
    }
    Ok(AppendEntriesRequest {
        vote: vote_from_wire(required("vote", request.vote)?),
        prev_log_id: previous,
        entries,
        leader_commit: request.committed.map(id_from_wire),
    })
}

pub fn append_response_to_wire<Rt: AsyncRuntime>(
    result: &AppendResult<Types<Rt>>,
) -> v1::AppendResponse {
    let kind = match result {
        Ok(last) => Kind::Stored(v1::AppendStored {
            last: last.map(id_to_wire),
        }),
        // The hint only shortens the search for the last common entry, and is not sent.
        Err(AppendError::Conflict { log_id, hint: _ }) => Kind::Conflict(id_to_wire(*log_id)),
        Err(AppendError::HigherVote(vote)) => Kind::HigherVote(vote_to_wire(vote)),
    };
    v1::AppendResponse { kind: Some(kind) }
}

/// Encodes the append response of a follower whose Raft core has stopped.
pub fn fatal_to_wire(message: String) -> v1::AppendResponse {
    v1::AppendResponse {
        kind: Some(Kind::Fatal(message)),
    }
}

/// Decodes an append response.
///
/// # Errors
/// Returns [`ConvertError`] if a field is missing, or with the follower's error message if its Raft
/// core has stopped.
pub fn append_response_from_wire<Rt: AsyncRuntime>(
    response: v1::AppendResponse,
) -> Result<AppendResult<Types<Rt>>, ConvertError> {
    Ok(match required("kind", response.kind)? {
        Kind::Stored(stored) => Ok(stored.last.map(id_from_wire)),
        Kind::Conflict(id) => Err(AppendError::Conflict {
            log_id: id_from_wire(id),
            hint: None,
        }),
        Kind::HigherVote(vote) => Err(AppendError::HigherVote(vote_from_wire(vote))),
        Kind::Fatal(message) => return Err(ConvertError::new("fatal", message)),
        Kind::Arrived(_) => {
            return Err(ConvertError::new(
                "arrived",
                "is not an append result".to_owned(),
            ));
        }
    })
}

pub fn vote_request_to_wire<Rt: AsyncRuntime>(request: &VoteRequest<Types<Rt>>) -> v1::VoteRequest {
    v1::VoteRequest {
        vote: Some(vote_to_wire(&request.vote)),
        last_log_id: request.last_log_id.map(id_to_wire),
        leadership_transfer: request.leadership_transfer_from.is_some(),
    }
}

/// Decodes a vote request. The message does not name the leader of a transfer, so the candidate's
/// vote is a placeholder for it. [`crate::leader_monitor::handle_vote`] replaces the placeholder.
pub fn vote_request_from_wire<Rt: AsyncRuntime>(
    request: v1::VoteRequest,
) -> Result<VoteRequest<Types<Rt>>, ConvertError> {
    let vote = vote_from_wire(required("vote", request.vote)?);
    Ok(VoteRequest {
        vote,
        last_log_id: request.last_log_id.map(id_from_wire),
        leadership_transfer_from: request.leadership_transfer.then_some(vote),
    })
}

pub fn vote_response_to_wire<Rt: AsyncRuntime>(
    response: &VoteResponse<Types<Rt>>,
) -> v1::VoteResponse {
    v1::VoteResponse {
        vote: Some(vote_to_wire(&response.vote)),
        granted: response.vote_granted,
        last_log_id: response.last_log_id.map(id_to_wire),
    }
}

/// Decodes a vote response.
pub fn vote_response_from_wire<Rt: AsyncRuntime>(
    response: v1::VoteResponse,
) -> Result<VoteResponse<Types<Rt>>, ConvertError> {
    Ok(VoteResponse {
        vote: vote_from_wire(required("vote", response.vote)?),
        vote_granted: response.granted,
        last_log_id: response.last_log_id.map(id_from_wire),
    })
}

/// Encodes a leadership transfer request.
pub fn transfer_to_wire<Rt: AsyncRuntime>(
    request: &TransferLeaderRequest<Types<Rt>>,
) -> v1::TransferRequest {
    v1::TransferRequest {
        from: Some(vote_to_wire(request.from_leader())),
        to: request.to_node_id().0,
        last_log_id: request.last_log_id().copied().map(id_to_wire),
    }
}

/// Decodes a leadership transfer request.
pub fn transfer_from_wire<Rt: AsyncRuntime>(
    request: v1::TransferRequest,
) -> Result<TransferLeaderRequest<Types<Rt>>, ConvertError> {
    let from = vote_from_wire(required("from", request.from)?);
    Ok(TransferLeaderRequest::new(
        from,
        NodeId(request.to),
        request.last_log_id.map(id_from_wire),
    ))
}

/// Encodes a leadership transfer response.
pub fn transfer_response_to_wire<Rt: AsyncRuntime>(
    response: &TransferLeaderResponse<Types<Rt>>,
) -> v1::TransferResponse {
    let (accepted, vote, last_log_id) = match response {
        Ok(()) => (true, None, None),
        Err(TransferLeaderError::VoteChanged { actual, .. }) => {
            (false, Some(vote_to_wire(actual)), None)
        }
        Err(TransferLeaderError::LogNotFlushed { actual, .. }) => {
            (false, None, actual.map(id_to_wire))
        }
    };
    v1::TransferResponse {
        accepted,
        vote,
        last_log_id,
    }
}

/// Decodes a leadership transfer response. The expected values in an error are not on the wire, and
/// are taken from `request`.
pub fn transfer_response_from_wire<Rt: AsyncRuntime>(
    request: &TransferLeaderRequest<Types<Rt>>,
    response: v1::TransferResponse,
) -> TransferLeaderResponse<Types<Rt>> {
    match (response.accepted, response.vote) {
        (true, _) => Ok(()),
        (false, Some(vote)) => Err(TransferLeaderError::VoteChanged {
            expected: *request.from_leader(),
            actual: vote_from_wire(vote),
        }),
        (false, None) => Err(TransferLeaderError::LogNotFlushed {
            expected: request.last_log_id().copied(),
            actual: response.last_log_id.map(id_from_wire),
        }),
    }
}

/// Encodes the header that precedes a snapshot's data.
pub fn header_to_wire(vote: &Vote, meta: &SnapshotMeta, bytes: u64) -> v1::SnapshotHeader {
    v1::SnapshotHeader {
        vote: Some(vote_to_wire(vote)),
        meta: Some(meta_to_wire(meta)),
        bytes,
    }
}

/// Decodes a snapshot header into the sender's vote, the snapshot's metadata and its size in bytes.
pub fn header_from_wire(
    header: v1::SnapshotHeader,
) -> Result<(Vote, SnapshotMeta, u64), ConvertError> {
    let vote = vote_from_wire(required("vote", header.vote)?);
    Ok((
        vote,
        meta_from_wire(required("meta", header.meta)?)?,
        header.bytes,
    ))
}

pub fn snapshot_response_to_wire<Rt: AsyncRuntime>(
    response: &SnapshotResponse<Types<Rt>>,
) -> v1::SnapshotResponse {
    v1::SnapshotResponse {
        vote: Some(vote_to_wire(&response.vote)),
    }
}

/// Decodes a snapshot response.
pub fn snapshot_response_from_wire<Rt: AsyncRuntime>(
    response: v1::SnapshotResponse,
) -> Result<SnapshotResponse<Types<Rt>>, ConvertError> {
    Ok(SnapshotResponse::new(vote_from_wire(required(
        "vote",
        response.vote,
    )?)))
}
