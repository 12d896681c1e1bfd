//! Both ends of the snapshot transfer to a node that is too far behind to catch up from the log.

use crate::codec::rpc;
use crate::network::append::{ACK_QUEUE_MAX, BUSY_KEEP_ALIVE_INTERVAL};
use crate::network::client::{Client, invalid_response, stalled_error, status_to_rpc_error};
use crate::network::errors::to_status;
use crate::network::flow_control::FlowControl;
use crate::network::parts::{Joiner, Splitter};
use crate::network::{CHUNK_BYTES_MAX, SNAPSHOT_BYTES_MAX};
use crate::types::{Raft, RpcError, Snapshot, TypeConfig, Vote};
use bytes::{Bytes, BytesMut};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use labkeeper_model::ErrorCode;
use labkeeper_model::time::max_transfer_time;
use labkeeper_proto::v1;
use labkeeper_proto::v1::send_snapshot_response::Kind as ResponseKind;
use labkeeper_proto::v1::snapshot_chunk::Kind;
use openraft::raft::SnapshotResponse;
use openraft_rt_tokio::TokioRuntime;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Code, Request, Status, Streaming};

/// Sends a snapshot, and waits for its installation for as long as the transfer makes progress. A
/// node of version 0.1 reports no progress. It gets the snapshot in plain chunks, with a deadline
/// of the transfer time plus `install_timeout`.
///
/// # Errors
/// Fails if the node is unreachable, the transfer stalls, or the node rejects the snapshot.
pub(crate) async fn send(
    mut client: Client,
    vote: Vote,
    snapshot: Snapshot,
    install_timeout: Duration,
    stall_timeout: Duration,
) -> Result<SnapshotResponse<TypeConfig>, RpcError> {
    // See `Snapshots::current`. The caller tries again.
    if snapshot.snapshot.is_empty() {
        return Err(status_to_rpc_error(&Status::unavailable(
            "this node is replacing its damaged snapshot",
        )));
    }

    let flow = FlowControl::default();
    let bytes = snapshot.snapshot.clone();
    let header = Kind::Header(rpc::header_to_wire(
        &vote,
        &snapshot.meta,
        bytes.len() as u64,
    ));
    let outgoing = Outgoing {
        header: Some(header),
        splitter: Some(Splitter::compress(bytes).await),
        flow: flow.clone(),
    };

    let call = client.send_snapshot(futures::stream::unfold(outgoing, next_chunk));
    let mut replies = match timeout(stall_timeout, call).await {
        Ok(Ok(response)) => response.into_inner(),
        Ok(Err(status)) if status.code() == Code::Unimplemented => {
            return send_legacy(client, vote, snapshot, install_timeout).await;
        }
        Ok(Err(status)) => return Err(status_to_rpc_error(&status)),
        Err(_) => return Err(stalled_error()),
    };

    loop {
        let reply = timeout(stall_timeout, replies.message())
            .await
            .map_err(|_| stalled_error())?
            .map_err(|status| status_to_rpc_error(&status))?;
        match reply.and_then(|reply| reply.kind) {
            Some(ResponseKind::Arrived(ack)) => flow.on_parts_acked(ack.parts),
            Some(ResponseKind::Installed(installed)) => {
                return rpc::snapshot_response_from_wire(installed)
                    .map_err(|e| invalid_response(&e));
            }
            None => {
                return Err(status_to_rpc_error(&Status::internal(
                    "the snapshot stream ended without a response",
                )));
            }
        }
    }
}

struct Outgoing {
    header: Option<Kind>,
    splitter: Option<Splitter>,
    flow: FlowControl,
}

async fn next_chunk(mut outgoing: Outgoing) -> Option<(v1::SnapshotChunk, Outgoing)> {
    if let Some(header) = outgoing.header.take() {
        return Some((v1::SnapshotChunk { kind: Some(header) }, outgoing));
    }

    let mut splitter = outgoing.splitter.take()?;
    let part = splitter.next_part(outgoing.flow.next_part_size().await);
    outgoing.flow.on_part_sent(part.data.len());
    outgoing.splitter = (part.left_bytes > 0).then_some(splitter);
    Some((
        v1::SnapshotChunk {
            kind: Some(Kind::Part(part)),
        },
        outgoing,
    ))
}

async fn send_legacy(
    mut client: Client,
    vote: Vote,
    snapshot: Snapshot,
    install_timeout: Duration,
) -> Result<SnapshotResponse<TypeConfig>, RpcError> {
    let call_timeout = install_timeout + max_transfer_time(snapshot.snapshot.len());
    let mut call = Request::new(futures::stream::iter(chunks(&vote, snapshot)));
    call.set_timeout(call_timeout);
    let response = client
        .install_snapshot(call)
        .await
        .map_err(|status| status_to_rpc_error(&status))?;
    rpc::snapshot_response_from_wire(response.into_inner()).map_err(|e| invalid_response(&e))
}

/// Splits a snapshot into messages. Its bytes are not copied until they are sent.
fn chunks(vote: &Vote, snapshot: Snapshot) -> impl Iterator<Item = v1::SnapshotChunk> + use<> {
    let bytes = snapshot.snapshot;
    let header = rpc::header_to_wire(vote, &snapshot.meta, bytes.len() as u64);
    let starts = (0..bytes.len()).step_by(CHUNK_BYTES_MAX);
    let data = starts.map(move |from| bytes.slice(from..bytes.len().min(from + CHUNK_BYTES_MAX)));
    std::iter::once(Kind::Header(header))
        .chain(data.map(Kind::Data))
        .map(|kind| v1::SnapshotChunk { kind: Some(kind) })
}

/// Receives and installs a snapshot from a node of version 0.1, which sends plain chunks.
///
/// # Errors
/// Fails if the data does not match its header, or if consensus has stopped.
pub(crate) async fn receive_legacy(
    raft: Raft,
    mut chunks: Streaming<v1::SnapshotChunk>,
) -> Result<v1::SnapshotResponse, Status> {
    let header = read_header(&mut chunks).await?;
    let snapshot = read_data(&mut chunks, header.bytes).await?;
    install(&raft, header, snapshot).await
}

/// Receives and installs a snapshot that is sent in parts. Returns a stream of acknowledgements
/// that ends with the result.
pub(crate) fn receive(
    raft: Raft,
    chunks: Streaming<v1::SnapshotChunk>,
) -> BoxStream<'static, Result<v1::SendSnapshotResponse, Status>> {
    let (replies, receiver) = mpsc::channel(ACK_QUEUE_MAX);
    tokio::spawn(async move {
        let outcome = tokio::select! {
            // The leader has ended the call.
            () = replies.closed() => return,
            outcome = receive_parts(raft, chunks, replies.clone()) => outcome,
        };
        // Sending fails only if the leader has ended the call.
        let _ = replies.send(outcome.map(ResponseKind::Installed)).await;
    });

    let receiver = futures::stream::unfold(receiver, |mut receiver| async move {
        receiver.recv().await.map(|reply| (reply, receiver))
    });
    receiver
        .map(|reply| reply.map(|kind| v1::SendSnapshotResponse { kind: Some(kind) }))
        .boxed()
}

async fn receive_parts(
    raft: Raft,
    mut chunks: Streaming<v1::SnapshotChunk>,
    replies: mpsc::Sender<Result<ResponseKind, Status>>,
) -> Result<v1::SnapshotResponse, Status> {
    let header = read_header(&mut chunks).await?;

    let mut joiner = Joiner::new(SNAPSHOT_BYTES_MAX);
    let joined = loop {
        let Some(Kind::Part(part)) = chunks.message().await?.and_then(|chunk| chunk.kind) else {
            return Err(to_status(
                ErrorCode::BadRequest,
                "expected a snapshot part after the header",
            ));
        };
        let joined = joiner.add(part)?;
        // Sending fails only if the leader has ended the call, which also cancels this future.
        let _ = replies
            .send(Ok(ResponseKind::Arrived(v1::Arrived { parts: 1 })))
            .await;
        if let Some(joined) = joined {
            break joined;
        }
    };

    let installing = async {
        let snapshot = joined.decompress().await?;
        if snapshot.len() as u64 != header.bytes {
            return Err(to_status(
                ErrorCode::BadRequest,
                "the snapshot's length does not match its header",
            ));
        }
        install(&raft, header, snapshot).await
    };

    // The installation can take longer than the leader's stall timeout.
    let mut installing = std::pin::pin!(installing);
    loop {
        match timeout(BUSY_KEEP_ALIVE_INTERVAL, &mut installing).await {
            Ok(installed) => return installed,
            Err(_) => {
                let keep_alive = ResponseKind::Arrived(v1::Arrived { parts: 0 });
                // Sending fails only if the leader has ended the call.
                let _ = replies.send(Ok(keep_alive)).await;
            }
        }
    }
}

async fn read_header(
    chunks: &mut Streaming<v1::SnapshotChunk>,
) -> Result<v1::SnapshotHeader, Status> {
    match chunks.message().await?.and_then(|chunk| chunk.kind) {
        Some(Kind::Header(header)) => Ok(header),
        _ => Err(to_status(
            ErrorCode::BadRequest,
            "a snapshot must begin with its header",
        )),
    }
}

async fn install(
    raft: &Raft,
    header: v1::SnapshotHeader,
    snapshot: Bytes,
) -> Result<v1::SnapshotResponse, Status> {
    let (vote, meta, _) = rpc::header_from_wire(header)
        .map_err(|e| to_status(ErrorCode::BadRequest, &e.to_string()))?;

    let response = raft
        .install_full_snapshot(vote, Snapshot { meta, snapshot })
        .await;
    let response = response
        .map_err(|e| to_status(ErrorCode::Internal, &format!("consensus has stopped: {e}")))?;
    Ok(rpc::snapshot_response_to_wire::<TokioRuntime>(&response))
}

/// Reads a snapshot's data, which must have exactly the length that its header announced.
async fn read_data(chunks: &mut Streaming<v1::SnapshotChunk>, bytes: u64) -> Result<Bytes, Status> {
    if bytes > SNAPSHOT_BYTES_MAX {
        return Err(to_status(
            ErrorCode::TooLarge,
            &format!("a snapshot of {bytes} bytes is larger than {SNAPSHOT_BYTES_MAX}"),
        ));
    }

    // The buffer grows as chunks arrive, so a header alone allocates nothing.
    let mut snapshot = BytesMut::new();
    while let Some(chunk) = chunks.message().await? {
        let Some(Kind::Data(data)) = chunk.kind else {
            return Err(to_status(
                ErrorCode::BadRequest,
                "expected snapshot data after the header",
            ));
        };
        if (snapshot.len() + data.len()) as u64 > bytes {
            return Err(to_status(
                ErrorCode::BadRequest,
                "the snapshot is longer than its header announced",
            ));
        }
        snapshot.extend_from_slice(&data);
    }

    if snapshot.len() as u64 != bytes {
        return Err(to_status(
            ErrorCode::BadRequest,
            "the snapshot is shorter than its header announced",
        ));
    }
    Ok(snapshot.freeze())
}
