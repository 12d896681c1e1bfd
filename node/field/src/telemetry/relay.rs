//! Streams the samples that the other nodes measure, so that every node can show all tags at any
//! time.
//!
//! Each node pulls from every other node. Seven nodes therefore have 42 streams, and each stream is
//! flushed at most once per [`FLUSH_INTERVAL`], unless an urgent input changes. A stream starts
//! with the changes of inputs since the previous stream ended, and a full snapshot of its source.
//!
//! While a direct stream cannot be opened, a third node forwards it. A failed link between two
//! nodes therefore stops no evaluation.

use super::latest::{LatestSamples, MeasuredSample};
use super::readers::{remote_inputs, urgent_inputs};
use super::relay_encoding::{StreamWriter, read_names, take_samples};
use super::relay_rounds::{Position, RelayRounds};
use crate::peers::{Forwarding, Peers};
use labkeeper_host::task::spawn;
use labkeeper_model::{NodeId, Sample, TagPath};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, Streaming};

/// How long samples are batched into one message. Users do not notice this delay, and 40 messages
/// per second are cheap.
pub const FLUSH_INTERVAL: Duration = Duration::from_millis(25);
/// How long an urgent change waits for the other readings of its response, which computed tags at
/// the receiver must see together. They follow within microseconds, and no timer is shorter.
const REST_OF_RESPONSE: Duration = Duration::from_millis(1);
/// The interval of keepalives while there are no samples. It is a quarter of [`IDLE_TIMEOUT`].
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(500);
/// A stream without a message for this long is considered dead and is reopened.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay before a lost stream is reopened.
const RECONNECT_AFTER: Duration = Duration::from_millis(200);
/// How long a direct stream may take to open before a third node is asked. With [`IDLE_TIMEOUT`],
/// it is half of an interlock's default `max_age`.
const FORWARD_AFTER: Duration = Duration::from_millis(500);

/// Maintains one stream from every other node. Dropping the future ends the streams.
pub async fn run(cluster: Cluster, me: NodeId, latest: Arc<LatestSamples>, peers: Arc<Peers>) {
    let mut streams: BTreeMap<NodeId, (String, AbortOnDropHandle<()>)> = BTreeMap::new();
    let mut applied = cluster.applied();
    let mut known_site = Arc::default();

    loop {
        let site = cluster.read(|machine| Arc::clone(machine.site()));
        if !Arc::ptr_eq(&site, &known_site) {
            latest.set_remote_inputs(&remote_inputs(&site));
            latest.set_urgent_inputs(&urgent_inputs(&site));
            known_site = site;
        }

        let nodes: BTreeMap<NodeId, String> = cluster.read(|machine| {
            machine
                .nodes()
                .iter()
                .filter(|(id, _)| **id != me)
                .map(|(id, node)| (*id, node.grpc.clone()))
                .collect()
        });
        // Dropping an entry ends its task. A node with a new address gets a new task below.
        streams.retain(|id, (grpc, _)| nodes.get(id) == Some(grpc));
        for (id, grpc) in nodes {
            streams.entry(id).or_insert_with(|| {
                let receiver = Receiver {
                    origin: id,
                    me,
                    cluster: cluster.clone(),
                    latest: latest.clone(),
                    peers: peers.clone(),
                    next_change: Mutex::default(),
                };
                let task = spawn(receiver.run(grpc.clone()));
                (grpc, AbortOnDropHandle::new(task))
            });
        }

        if applied.changed().await.is_err() {
            return;
        }
        sleep(FLUSH_INTERVAL).await;
    }
}

/// A stream that has delivered its first message.
struct OpenStream {
    first: Option<v1::WatchOwnedResponse>,
    rest: Streaming<v1::WatchOwnedResponse>,
}

impl OpenStream {
    /// Requests the samples of the node at `grpc`, or asks that node to forward those of `origin`.
    async fn open(
        cluster: &Cluster,
        me: NodeId,
        grpc: &str,
        origin: Option<NodeId>,
        next_change: Option<u64>,
    ) -> Result<Self, Status> {
        let mut client = cluster
            .peer(grpc)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;

        let origin = origin.map(|id| id.0);
        let request = v1::WatchOwnedRequest {
            node: cluster.read(|machine| machine.node_name(me)),
            origin,
            next_change,
            accepts_encoded: true,
        };
        let rest = timeout(IDLE_TIMEOUT, client.watch_owned(request))
            .await
            .map_err(|_| timed_out())??
            .into_inner();

        let mut stream = Self { first: None, rest };
        let first = stream.next().await?;
        if first.origin != origin {
            return Err(Status::unimplemented(
                "the node's version cannot forward samples",
            ));
        }

        stream.first = Some(first);
        Ok(stream)
    }

    async fn next(&mut self) -> Result<v1::WatchOwnedResponse, Status> {
        if let Some(first) = self.first.take() {
            return Ok(first);
        }
        timeout(IDLE_TIMEOUT, self.rest.message())
            .await
            .map_err(|_| timed_out())??
            .ok_or_else(|| Status::unavailable("the stream has ended"))
    }
}

fn timed_out() -> Status {
    Status::deadline_exceeded("no message received in time")
}

/// Receives the samples of one other node.
struct Receiver {
    origin: NodeId,
    me: NodeId,
    cluster: Cluster,
    latest: Arc<LatestSamples>,
    peers: Arc<Peers>,
    /// The number of the first change that has not been received. The next stream starts there.
    next_change: Mutex<Option<u64>>,
}

impl Receiver {
    fn next_change(&self) -> Option<u64> {
        *self.next_change.lock()
    }

    /// Receives the direct stream, and a forwarded one while the direct stream is not open.
    async fn run(self, grpc: String) {
        let mut delay = Duration::ZERO;
        loop {
            let (stream, start) = tokio::select! {
                opened = self.open_direct(&grpc, delay) => opened,
                () = self.receive_forwarded() => continue,
            };

            delay = Duration::ZERO;
            // If a third node has delivered changes meanwhile, this stream would repeat them, so it
            // is opened again.
            if start == self.next_change() {
                self.receive(stream, None).await;
                delay = RECONNECT_AFTER;
            }
        }
    }

    /// Waits for `delay`, and then tries until the direct stream is open. Also returns the change
    /// with which it starts.
    async fn open_direct(&self, grpc: &str, delay: Duration) -> (OpenStream, Option<u64>) {
        sleep(delay).await;
        loop {
            let start = self.next_change();
            match OpenStream::open(&self.cluster, self.me, grpc, None, start).await {
                Ok(stream) => return (stream, start),
                Err(status) => {
                    tracing::debug!(node = self.origin.0, grpc, %status, "a node's sample stream cannot be opened")
                }
            }
            sleep(RECONNECT_AFTER).await;
        }
    }

    /// Receives the samples through any node that reaches their origin. Never returns.
    async fn receive_forwarded(&self) {
        loop {
            sleep(FORWARD_AFTER).await;
            for via in self.peers.nodes_that_reach(self.origin) {
                let Some(grpc) = self.cluster.address_of(via) else {
                    continue;
                };

                let origin = Some(self.origin);
                let start = self.next_change();
                let opened = OpenStream::open(&self.cluster, self.me, &grpc, origin, start).await;
                if let Ok(stream) = opened {
                    self.receive(stream, Some(via)).await;
                }
            }
        }
    }

    /// Publishes the samples of a stream until it fails. `via` is the node that forwards it.
    async fn receive(&self, mut stream: OpenStream, via: Option<NodeId>) {
        let Self {
            origin,
            cluster,
            latest,
            peers,
            ..
        } = self;

        let forwarding = via.map(|via| Forwarding {
            via,
            since: Instant::now(),
        });
        let log_failure = |status: &Status| tracing::debug!(node = origin.0, %status, "a node's sample stream failed");

        // The stream's id of each tag, with this node's id and the path. A stream names a tag only
        // once.
        let mut tags: HashMap<u32, Option<(u32, TagPath)>> = HashMap::new();
        loop {
            let mut message = match stream.next().await {
                Ok(message) => message,
                Err(status) => {
                    log_failure(&status);
                    return;
                }
            };
            let samples = match take_samples(&mut message) {
                Ok(samples) => samples,
                Err(error) => {
                    log_failure(&Status::data_loss(error.to_string()));
                    return;
                }
            };
            peers.record_relay_message(*origin, forwarding);

            let accepted_segments = cluster.read(|machine| {
                current_segments(&message.segments, |segment| {
                    machine.ownership(segment).epoch.0
                })
            });
            read_names(&message, &mut tags, |name| {
                TagPath::parse(name)
                    .ok()
                    .map(|path| (latest.id(&path), path))
            });

            let accept = |owned: v1::OwnedSample| {
                let (tag, path) = tags.get(&owned.id)?.as_ref()?;
                if !accepted_segments.contains(path.segment()) {
                    return None;
                }

                let sample = Sample::try_from(owned.sample?).ok()?;
                let quality_message = (!owned.why.is_empty()).then(|| owned.why.into());
                Some((
                    *tag,
                    MeasuredSample {
                        origin: *origin,
                        sample,
                        quality_message,
                        is_unreliable: owned.unreliable,
                    },
                ))
            };
            latest.publish_relayed(samples.into_iter().filter_map(accept).collect());

            for name in &message.missed {
                if let Ok(tag) = TagPath::parse(name)
                    && accepted_segments.contains(tag.segment())
                {
                    latest.record_missed(tag);
                }
            }
            if message.next_change.is_some() {
                *self.next_change.lock() = message.next_change;
            }
        }
    }
}

/// Passes the stream of the member `origin` on to `out`, until either side ends. A stream is
/// forwarded at most once.
pub async fn forward(
    origin: NodeId,
    next_change: Option<u64>,
    me: NodeId,
    cluster: Cluster,
    out: mpsc::Sender<Result<v1::WatchOwnedResponse, Status>>,
) {
    let Some(grpc) = cluster.address_of(origin) else {
        return;
    };
    let Ok(mut stream) = OpenStream::open(&cluster, me, &grpc, None, next_change).await else {
        return;
    };

    while let Ok(message) = stream.next().await {
        let forwarded = v1::WatchOwnedResponse {
            origin: Some(origin.0),
            ..message
        };
        if out.send(Ok(forwarded)).await.is_err() {
            return;
        }
    }
}

/// Returns the segments for which a node's samples are accepted: those that it claims under an
/// epoch at least as new as the one in this node's replica.
///
/// A node that was frozen or partitioned keeps claiming its old epoch for a while, and its last
/// samples must not replace its successor's. A claim that is ahead of this node's replica is
/// accepted.
fn current_segments(
    claimed: &[v1::OwnedSegment],
    known_epoch: impl Fn(&str) -> u64,
) -> BTreeSet<String> {
    let is_current = |claim: &&v1::OwnedSegment| claim.epoch >= known_epoch(&claim.segment);
    claimed
        .iter()
        .filter(is_current)
        .map(|claim| claim.segment.clone())
        .collect()
}

/// Serves a relay stream: sends this node's samples to `out` until the receiver is dropped.
pub async fn serve(
    latest: Arc<LatestSamples>,
    next_change: Option<u64>,
    accepts_encoded: bool,
    me: NodeId,
    cluster: Cluster,
    out: mpsc::Sender<Result<v1::WatchOwnedResponse, Status>>,
) {
    let rounds = latest
        .relay_rounds
        .get_or_init(|| tokio::sync::Mutex::new(RelayRounds::new(&latest, me, Instant::now())));
    let pending = Arc::clone(&rounds.lock().await.pending);

    let mut position = Position {
        round: 0,
        next_change,
    };
    let mut writer = StreamWriter::new(accepts_encoded);
    let mut urgent_end = latest.urgent_end.subscribe();

    loop {
        let mut locked = rounds.lock().await;
        let batch = locked.read(&latest, &mut position, Instant::now());
        let due = locked.due;
        let urgent_due = locked.urgent_due;
        let mut next_round = locked.signal.subscribe();
        drop(locked);

        // A batch may need several messages.
        for index in 0.. {
            let Some(mut message) = writer.message(&latest, &batch, index) else {
                break;
            };
            message.segments = owned_segments(&cluster, me);
            if out.send(Ok(message)).await.is_err() {
                return;
            }
        }

        let regular = async {
            sleep_until(due).await;
            let _ = timeout(KEEPALIVE_INTERVAL, pending.changed()).await;
        };
        let urgent = async {
            let _ = urgent_end.wait_for(|end| *end > batch.next_change).await;
            sleep_until(urgent_due.max(Instant::now() + REST_OF_RESPONSE)).await;
        };
        // A change wakes only one stream. That stream starts the round, which wakes the others.
        tokio::select! {
            () = regular => {}
            () = urgent => {}
            _ = next_round.changed() => {}
        }
    }
}

fn owned_segments(cluster: &Cluster, me: NodeId) -> Vec<v1::OwnedSegment> {
    cluster.read(|machine| {
        let owned = machine
            .ownerships()
            .filter(|(_, ownership)| ownership.owner == Some(me));
        owned
            .map(|(segment, ownership)| v1::OwnedSegment {
                segment: segment.to_owned(),
                epoch: ownership.epoch.0,
            })
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_from_a_previous_owner_are_ignored() {
        let claim = |segment: &str, epoch| v1::OwnedSegment {
            segment: segment.into(),
            epoch,
        };
        let claimed = [claim("cryo", 4), claim("furnace", 7), claim("vacuum", 9)];
        let known_epoch = |segment: &str| if segment == "cryo" { 5 } else { 7 };
        let expected = ["furnace".to_owned(), "vacuum".to_owned()];
        assert_eq!(current_segments(&claimed, known_epoch), expected.into());
    }
}
