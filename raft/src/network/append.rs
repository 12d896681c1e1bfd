//! Both ends of the stream that replicates entries to another node. openraft pipelines requests,
//! and expects one response for each, in order. Large requests are split into parts
//! ([`super::parts`]).

use crate::codec::rpc;
use crate::leader_monitor::LeaderMonitor;
use crate::network::MESSAGE_BYTES_MAX;
use crate::network::client::{
    AppendResult, Client, invalid_response, stalled_error, status_to_rpc_error,
};
use crate::network::errors::to_status;
use crate::network::flow_control::FlowControl;
use crate::network::parts::{Joiner, Splitter};
use crate::network::rpc_metadata;
use crate::types::{AppendRequest, Raft, RpcError};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::append_response::Kind;
use openraft_rt_tokio::TokioRuntime;
use parking_lot::Mutex;
use prost::Message as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tonic::{Status, Streaming};

/// Requests up to this size are sent unsplit. This size holds 64 small commands, and takes 13 ms on
/// a 10 Mbit/s link.
const UNSPLIT_BYTES_MAX: usize = 16 * 1024;
/// Delay after a failure to open a stream. It limits how often a dead node is dialled where
/// openraft applies no backoff, as for heartbeats. It is half a heartbeat interval, so that a
/// returning node is detected promptly.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);
/// Interval between the keep-alives that a node sends while it processes a message. It is a quarter
/// of the shortest stall timeout.
pub(crate) const BUSY_KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum number of queued part acknowledgements. It exceeds the number of parts in a window
/// (`window::PARTS`).
pub(crate) const ACK_QUEUE_MAX: usize = 16;

/// Opens an append stream to another node. Returns the responses, and whether that node supports
/// split messages.
///
/// # Errors
/// Fails if the node is unreachable or rejects the stream.
pub(crate) async fn open<'s, S>(
    mut client: Client,
    input: S,
    stall_timeout: Duration,
) -> Result<(BoxStream<'s, AppendResult>, bool), RpcError>
where
    S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
{
    let flow = FlowControl::default();
    let outgoing = Outgoing {
        input,
        splitter: None,
        flow: flow.clone(),
    };

    let call = client.append(futures::stream::unfold(outgoing, next_message));
    match timeout(stall_timeout, call).await {
        Ok(Ok(response)) => {
            let supports_parts = rpc_metadata::supports_parts(response.metadata());
            flow.set_supports_parts(supports_parts);
            let state = Some(ResponseReader {
                responses: response.into_inner(),
                flow,
                stall_timeout,
            });
            Ok((
                futures::stream::unfold(state, read_response).boxed(),
                supports_parts,
            ))
        }
        Ok(Err(status)) => {
            sleep(RECONNECT_DELAY).await;
            Err(status_to_rpc_error(&status))
        }
        Err(_) => Err(stalled_error()),
    }
}

struct Outgoing<S> {
    input: S,
    /// The unsent remainder of a large request.
    splitter: Option<Splitter>,
    flow: FlowControl,
}

/// Waits until the link has capacity, and returns the next request or the next part of a large
/// request.
async fn next_message<S>(mut outgoing: Outgoing<S>) -> Option<(v1::AppendRequest, Outgoing<S>)>
where
    S: Stream<Item = AppendRequest> + Unpin,
{
    let flow = outgoing.flow.clone();
    let mut splitter = match outgoing.splitter.take() {
        Some(splitter) => splitter,
        None => {
            let request = rpc::append_to_wire(&outgoing.input.next().await?);
            let bytes = request.encoded_len();
            if bytes <= UNSPLIT_BYTES_MAX || !flow.supports_parts().await {
                flow.wait_for_capacity(bytes).await;
                flow.on_request_sent(bytes);
                return Some((request, outgoing));
            }

            let splitter = Splitter::compress(request.encode_to_vec().into()).await;
            flow.on_request_sent(0);
            splitter
        }
    };

    let part = splitter.next_part(flow.next_part_size().await);
    flow.on_part_sent(part.data.len());
    outgoing.splitter = (part.left_bytes > 0).then_some(splitter);
    Some((
        v1::AppendRequest {
            part: Some(part),
            ..Default::default()
        },
        outgoing,
    ))
}

struct ResponseReader {
    responses: Streaming<v1::AppendResponse>,
    flow: FlowControl,
    stall_timeout: Duration,
}

/// Returns the next response, or an error if a response is outstanding and the stream has stalled.
async fn read_response(
    state: Option<ResponseReader>,
) -> Option<(AppendResult, Option<ResponseReader>)> {
    let mut state = state?;
    loop {
        let Some(remaining) = state.flow.remaining_timeout(state.stall_timeout) else {
            return Some((Err(stalled_error()), None));
        };

        match timeout(remaining, state.responses.next()).await {
            // A request may have been sent during the wait, which restarts the stall timer. Compute
            // the remaining time again.
            Err(_) => {}
            Ok(None) => return None,
            Ok(Some(Err(status))) => return Some((Err(status_to_rpc_error(&status)), None)),
            Ok(Some(Ok(v1::AppendResponse {
                kind: Some(Kind::Arrived(ack)),
            }))) => state.flow.on_parts_acked(ack.parts),
            Ok(Some(Ok(response))) => {
                state.flow.on_response();
                let response =
                    rpc::append_response_from_wire(response).map_err(|e| invalid_response(&e));
                let is_ok = response.is_ok();
                return Some((response, is_ok.then_some(state)));
            }
        }
    }
}

/// Passes another node's append requests to this node's Raft core, and returns the stream of
/// responses. A broken stream is a hint that the leader has died.
pub(crate) fn serve(
    raft: &Raft,
    requests: Streaming<v1::AppendRequest>,
    sends_acks: bool,
    leader_monitor: Arc<LeaderMonitor>,
) -> BoxStream<'static, Result<v1::AppendResponse, Status>> {
    // The Raft core accepts only requests, not errors. The first error ends its input, and is sent
    // after the responses to all earlier requests.
    let first_error = Arc::new(Mutex::new(None));
    let (ack_sender, ack_receiver) = mpsc::channel(ACK_QUEUE_MAX);
    let in_progress = Arc::new(AtomicUsize::new(0));
    let incoming = Incoming {
        requests,
        joiner: Joiner::new(MESSAGE_BYTES_MAX as u64),
        ack_sender,
        in_progress: in_progress.clone(),
    };

    let error_slot = first_error.clone();
    let requests = futures::stream::unfold(incoming, move |mut incoming| {
        let error_slot = error_slot.clone();
        let leader_monitor = leader_monitor.clone();
        async move {
            let request = match incoming.read().await {
                Ok(request) => request,
                Err(status) => {
                    *error_slot.lock() = Some(status);
                    leader_monitor.hint();
                    None
                }
            };
            request.map(|request| (request, incoming))
        }
    });

    let responses = raft.stream_append(requests).boxed();
    let outgoing = futures::stream::unfold(
        ResponseWriter {
            responses,
            ack_receiver,
            in_progress,
            sends_acks,
        },
        next_response,
    );

    let final_error = futures::stream::once(async move { first_error.lock().take() })
        .filter_map(|status| async { status.map(Err) });
    outgoing.map(Ok).chain(final_error).boxed()
}

struct Incoming {
    requests: Streaming<v1::AppendRequest>,
    joiner: Joiner,
    ack_sender: mpsc::Sender<()>,
    in_progress: Arc<AtomicUsize>,
}

impl Incoming {
    /// Returns the next complete request, or `None` at the end of the stream.
    async fn read(&mut self) -> Result<Option<AppendRequest>, Status> {
        while let Some(mut request) = self.requests.message().await? {
            if let Some(part) = request.part.take() {
                let joined = self.joiner.add(part)?;
                // Sending fails only if the response stream has already ended.
                let _ = self.ack_sender.send(()).await;
                let Some(joined) = joined else { continue };
                // Count the request before it is decompressed, so that keep-alives cover that time
                // too.
                self.in_progress.fetch_add(1, Ordering::Relaxed);
                let message = joined.decompress().await?;
                request = v1::AppendRequest::decode(message)
                    .map_err(|e| to_status(ErrorCode::BadRequest, &e.to_string()))?;
            } else if self.joiner.is_between_messages() {
                self.in_progress.fetch_add(1, Ordering::Relaxed);
            } else {
                return Err(to_status(
                    ErrorCode::BadRequest,
                    "received a request between the parts of another request",
                ));
            }

            let request = rpc::append_from_wire(request)
                .map_err(|e| to_status(ErrorCode::BadRequest, &e.to_string()))?;
            return Ok(Some(request));
        }
        Ok(None)
    }
}

type AppendOutcome = Result<
    openraft::raft::AppendResult<crate::types::TypeConfig>,
    openraft::errors::Fatal<crate::types::TypeConfig>,
>;

struct ResponseWriter {
    responses: BoxStream<'static, AppendOutcome>,
    ack_receiver: mpsc::Receiver<()>,
    /// The number of requests that have been received but have no response yet.
    in_progress: Arc<AtomicUsize>,
    sends_acks: bool,
}

/// Returns the next message for the sender: an append response, an acknowledgement of parts, or a
/// keep-alive.
async fn next_response(mut writer: ResponseWriter) -> Option<(v1::AppendResponse, ResponseWriter)> {
    loop {
        let parts = tokio::select! {
            biased;
            response = writer.responses.next() => {
                let response = response?;
                writer.in_progress.fetch_sub(1, Ordering::Relaxed);
                let response = match response {
                    Ok(result) => rpc::append_response_to_wire::<TokioRuntime>(&result),
                    Err(fatal) => rpc::fatal_to_wire(fatal.to_string()),
                };
                return Some((response, writer));
            }
            Some(()) = writer.ack_receiver.recv() => {
                // One message acknowledges all the parts that have arrived.
                1 + std::iter::from_fn(|| writer.ack_receiver.try_recv().ok()).count()
            }
            () = sleep(BUSY_KEEP_ALIVE_INTERVAL), if writer.sends_acks => 0,
        };

        // An acknowledgement of zero parts is a keep-alive. An idle stream needs none.
        if parts > 0 || writer.in_progress.load(Ordering::Relaxed) > 0 {
            let parts = u32::try_from(parts).unwrap_or(u32::MAX);
            return Some((
                v1::AppendResponse {
                    kind: Some(Kind::Arrived(v1::Arrived { parts })),
                },
                writer,
            ));
        }
    }
}
