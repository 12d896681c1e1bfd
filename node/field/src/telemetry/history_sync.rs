//! Replicates the other nodes' records of the segments that this node keeps, so that the loss of a
//! node loses no data.
//!
//! ```text
//!   find the nodes with missing records ─► request a piece ─► queue it ─► request again from the new position
//! ```
//!
//! Only one piece per node is in flight, and its size adapts to the speed of the link. A node that
//! catches up on days of history therefore does not delay Raft heartbeats.

use super::piece_size::PieceSize;
use crate::peers::Peers;
use labkeeper_history::StreamId;
use labkeeper_history::sources::{Positions, PullOrder, choose_sources};
use labkeeper_host::ThreadLimit;
use labkeeper_host::task::spawn;
use labkeeper_model::{Epoch, NodeId};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use labkeeper_recorder::{PullWindow, Recorder};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

/// The threads that read the history for other nodes. Each of six nodes asks for records and for a
/// file at a time.
pub(super) static PEER_READS: ThreadLimit = ThreadLimit::new(12);

/// How often to check whether a node has records to fetch.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long the serving node waits for new records before it sends an empty response.
const LONG_POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of one request. It covers the long poll, plus four times the transfer time of a
/// piece over the slowest link.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);

/// The streams to fetch from one node.
type Streams = BTreeSet<StreamId>;

/// Fetches records from all other nodes, forever. The sources are chosen once per round, for all
/// nodes together.
pub async fn run(cluster: Cluster, me: NodeId, recorder: Arc<Recorder>, peers: Arc<Peers>) {
    let mut followed: BTreeMap<NodeId, (watch::Sender<Streams>, AbortOnDropHandle<()>)> =
        BTreeMap::new();
    loop {
        let nodes: BTreeSet<NodeId> = cluster.read(|machine| {
            machine
                .nodes()
                .keys()
                .copied()
                .filter(|id| *id != me)
                .collect()
        });
        let recording: BTreeMap<String, (Epoch, NodeId)> = cluster.read(|machine| {
            machine
                .ownerships()
                .filter_map(|(segment, owned)| {
                    Some((segment.to_owned(), (owned.epoch, owned.owner?)))
                })
                .collect()
        });
        let others: BTreeMap<NodeId, Positions> = nodes
            .iter()
            .filter_map(|id| Some((*id, positions_from_wire(&peers.state(*id)?.history))))
            .collect();

        let mut sources = choose_sources(&recorder.positions(), me, &others, &recording);
        let placement = recorder.placement();

        followed.retain(|id, _| nodes.contains(id));
        for id in nodes {
            let (wanted, _) = followed.entry(id).or_insert_with(|| {
                let (wanted, receiver) = watch::channel(Streams::new());
                (
                    wanted,
                    AbortOnDropHandle::new(spawn(follow(
                        id,
                        cluster.clone(),
                        recorder.clone(),
                        receiver,
                    ))),
                )
            });

            let mut streams = sources.remove(&id).unwrap_or_default();
            streams.retain(|stream| placement.local.keeps(&stream.segment));
            wanted.send_replace(streams);
        }

        sleep(CHECK_INTERVAL).await;
    }
}

async fn follow(
    id: NodeId,
    cluster: Cluster,
    recorder: Arc<Recorder>,
    mut wanted: watch::Receiver<Streams>,
) {
    let mut size = PieceSize::default();
    let mut part: Option<PartialRecord> = None;
    let mut window = PullWindow::default();
    let mut rotation = PullOrder::default();

    loop {
        let streams = wanted.borrow_and_update().clone();
        let next_positions =
            || positions_to_wire(rotation.order(window.advance(recorder.positions_in(streams))));
        let from = part
            .as_ref()
            .map_or_else(next_positions, |part| vec![part.position.clone()]);

        let grpc = cluster.read(|machine| machine.nodes().get(&id).map(|node| node.grpc.clone()));
        let client = match grpc {
            Some(grpc) if !from.is_empty() => cluster.peer(&grpc).ok(),
            _ => None,
        };
        let Some(mut client) = client else {
            if wanted.changed().await.is_err() {
                return;
            }
            continue;
        };

        size.measure_if_due(&mut client).await;
        let sent_at = Instant::now();
        let skip_bytes = part.as_ref().map_or(0, |part| {
            u32::try_from(part.bytes.len()).unwrap_or(u32::MAX)
        });
        let request = v1::PullHistoryRequest {
            from,
            bytes_max: size.bytes,
            skip_bytes,
        };
        let Ok(Ok(response)) = timeout(REQUEST_TIMEOUT, client.pull_history(request)).await else {
            size = PieceSize::default();
            part = None;
            sleep(CHECK_INTERVAL).await;
            continue;
        };

        let v1::PullHistoryResponse {
            records,
            waited_ms,
            part_of,
            left_bytes,
        } = response.into_inner();
        size.adapt(
            records.len(),
            sent_at
                .elapsed()
                .saturating_sub(Duration::from_millis(waited_ms.into())),
        );

        let records = match part_of {
            None => {
                part = None;
                records.into()
            }
            Some(position) => {
                let mut bytes = part.take().map_or_else(Vec::new, |part| part.bytes);
                bytes.extend_from_slice(&records);
                if left_bytes > 0 {
                    part = Some(PartialRecord { position, bytes });
                    continue;
                }
                bytes
            }
        };

        if !window.push(&recorder, records.into()).await {
            sleep(CHECK_INTERVAL).await;
        }
    }
}

/// The bytes received so far of a record that is larger than a piece.
struct PartialRecord {
    position: v1::HistoryPosition,
    bytes: Vec<u8>,
}

/// Converts stream positions to their wire format.
pub fn positions_to_wire(
    positions: impl IntoIterator<Item = (StreamId, u64)>,
) -> Vec<v1::HistoryPosition> {
    let position = |(StreamId { segment, epoch }, next)| v1::HistoryPosition {
        segment,
        epoch: epoch.0,
        next,
        until_unix_ms: 0,
    };
    positions.into_iter().map(position).collect()
}

/// Converts another node's stream positions from their wire format.
pub fn positions_from_wire(wire: &[v1::HistoryPosition]) -> Positions {
    wire.iter()
        .map(|position| {
            (
                StreamId {
                    segment: position.segment.clone(),
                    epoch: Epoch(position.epoch),
                },
                position.next,
            )
        })
        .collect()
}

/// Serves a pull request with one piece of the requested records. Waits up to `LONG_POLL_TIMEOUT`
/// if there are none yet.
pub async fn serve(
    recorder: Arc<Recorder>,
    request: v1::PullHistoryRequest,
) -> io::Result<v1::PullHistoryResponse> {
    let received_at = Instant::now();
    let mut growth = recorder.subscribe();
    loop {
        growth.mark_unchanged();
        let source = recorder.clone();
        let wanted = request.clone();
        let response = PEER_READS.run(move || read_piece(&source, &wanted)).await?;

        let remaining = LONG_POLL_TIMEOUT.saturating_sub(received_at.elapsed());
        if !response.records.is_empty() || remaining.is_zero() {
            let waited_ms = u32::try_from(received_at.elapsed().as_millis()).unwrap_or(u32::MAX);
            return Ok(v1::PullHistoryResponse {
                waited_ms,
                ..response
            });
        }
        // Check again when the history grows or the timeout expires.
        let _ = timeout(remaining, growth.changed()).await;
    }
}

/// Reads as many whole records as fit into the requested size. If not even the first one fits,
/// reads a part of it.
fn read_piece(
    recorder: &Recorder,
    request: &v1::PullHistoryRequest,
) -> io::Result<v1::PullHistoryResponse> {
    let mut piece = Vec::new();
    for position in &request.from {
        let stream = StreamId {
            segment: position.segment.clone(),
            epoch: Epoch(position.epoch),
        };
        let records = recorder.records(
            &stream,
            position.next,
            (request.bytes_max as usize).saturating_sub(piece.len()),
        )?;
        piece.extend_from_slice(&records);

        if piece.is_empty() {
            let (records, left_bytes) = recorder.record_fragment(
                &stream,
                position.next,
                request.skip_bytes,
                request.bytes_max,
            )?;
            if !records.is_empty() {
                return Ok(v1::PullHistoryResponse {
                    records,
                    part_of: Some(position.clone()),
                    left_bytes,
                    ..Default::default()
                });
            }
        }
    }

    Ok(v1::PullHistoryResponse {
        records: piece.into(),
        ..Default::default()
    })
}
