//! Streams the samples that the other nodes measure, so that every node can show all tags at any time.
//!
//! Each node pulls from every other node. Seven nodes therefore have 42 streams, and each stream is flushed at most once per
//! [`FLUSH_INTERVAL`]. A stream starts with the changes of inputs since the previous stream ended, and a full snapshot of its source.
//!
//! While a direct stream cannot be opened, a third node forwards it. A failed link between two nodes therefore stops no evaluation.

use super::latest::{LatestSamples, MeasuredSample};
use super::readers::remote_inputs;
use crate::peers::{Forwarding, Peers};
use labkeeper_model::{NodeId, Sample, TagPath};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, Streaming};

/// How long samples are batched into one message. Users do not notice this delay, and 40 messages per second are cheap.
pub const FLUSH_INTERVAL: Duration = Duration::from_millis(25);
/// The interval of keepalives while there are no samples. It is a quarter of [`IDLE_TIMEOUT`].
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(500);
/// A stream without a message for this long is considered dead and is reopened.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay before a lost stream is reopened.
const RECONNECT_AFTER: Duration = Duration::from_millis(200);
/// How long a direct stream may take to open before a third node is asked. With [`IDLE_TIMEOUT`], it is half of an interlock's default
/// `max_age`.
const FORWARD_AFTER: Duration = Duration::from_millis(500);
/// The maximum number of samples in one message. A sample usually takes 60 bytes. With the longest name, text value and quality message it
/// takes 900 bytes, which gives 3.6 MB of gRPC's 4 MB limit.
const MESSAGE_SAMPLES_MAX: usize = 4_000;
/// The maximum number of tags with missed changes that a message names. With the longest names, they fill the rest of that limit.
const MISSED_MAX: usize = 2_000;

/// Maintains one stream from every other node. Dropping the future ends the streams.
pub async fn run(cluster: Cluster, me: NodeId, latest: Arc<LatestSamples>, peers: Arc<Peers>) {
    let mut streams: BTreeMap<NodeId, (String, AbortOnDropHandle<()>)> = BTreeMap::new();
    let mut applied = cluster.applied();
    let mut known_site = Arc::default();
    loop {
        let site = cluster.read(|machine| Arc::clone(machine.site()));
        if !Arc::ptr_eq(&site, &known_site) {
            latest.set_remote_inputs(&remote_inputs(&site));
            known_site = site;
        }
        let nodes: BTreeMap<NodeId, String> =
            cluster.read(|machine| machine.nodes().iter().filter(|(id, _)| **id != me).map(|(id, n)| (*id, n.grpc.clone())).collect());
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
                let task = tokio::spawn(receiver.run(grpc.clone()));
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
    async fn open(cluster: &Cluster, me: NodeId, grpc: &str, origin: Option<NodeId>, next_change: Option<u64>) -> Result<Self, Status> {
        let mut client = cluster.peer(grpc).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let origin = origin.map(|id| id.0);
        let request = v1::WatchOwnedRequest { node: cluster.read(|machine| machine.node_name(me)), origin, next_change };
        let rest = timeout(IDLE_TIMEOUT, client.watch_owned(request)).await.map_err(|_| timed_out())??.into_inner();
        let mut stream = Self { first: None, rest };
        let first = stream.next().await?;
        if first.origin != origin {
            return Err(Status::unimplemented("the node's version cannot forward samples"));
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
    /// Where the next stream continues.
    next_change: Mutex<Option<u64>>,
}

impl Receiver {
    fn next_change(&self) -> Option<u64> {
        *self.next_change.lock()
    }

    async fn run(self, grpc: String) {
        let mut delay = Duration::ZERO;
        loop {
            let (stream, start) = tokio::select! {
                opened = self.open_direct(&grpc, delay) => opened,
                () = self.receive_forwarded() => continue,
            };
            delay = Duration::ZERO;
            // If a third node has delivered changes meanwhile, this stream would repeat them, so it is opened again.
            if start == self.next_change() {
                self.receive(stream, None).await;
                delay = RECONNECT_AFTER;
            }
        }
    }

    /// Waits for `delay`, and then tries until the direct stream is open. Also returns the change with which it starts.
    async fn open_direct(&self, grpc: &str, delay: Duration) -> (OpenStream, Option<u64>) {
        sleep(delay).await;
        loop {
            let start = self.next_change();
            match OpenStream::open(&self.cluster, self.me, grpc, None, start).await {
                Ok(stream) => return (stream, start),
                Err(status) => tracing::debug!(node = self.origin.0, grpc, %status, "a node's sample stream cannot be opened"),
            }
            sleep(RECONNECT_AFTER).await;
        }
    }

    /// Receives the samples through any node that reaches their origin. Never returns.
    async fn receive_forwarded(&self) {
        loop {
            sleep(FORWARD_AFTER).await;
            for via in self.peers.nodes_that_reach(self.origin) {
                let Some(grpc) = self.cluster.address_of(via) else { continue };
                if let Ok(stream) = OpenStream::open(&self.cluster, self.me, &grpc, Some(self.origin), self.next_change()).await {
                    self.receive(stream, Some(via)).await;
                }
            }
        }
    }

    /// Publishes the samples of a stream until it fails. `via` is the node that forwards it.
    async fn receive(&self, mut stream: OpenStream, via: Option<NodeId>) {
        let Self { origin, cluster, latest, peers, .. } = self;
        let forwarding = via.map(|via| Forwarding { via, since: Instant::now() });
        let log_failure = |status: &Status| tracing::debug!(node = origin.0, %status, "a node's sample stream failed");
        let mut tags: Vec<Option<(u32, TagPath)>> = vec![];
        while let Ok(message) = stream.next().await.inspect_err(log_failure) {
            peers.record_relay_message(*origin, forwarding);
            let current = cluster.read(|machine| current_segments(&message.segments, |segment| machine.ownership(segment).epoch.0));
            tags.extend(message.names.iter().map(|name| TagPath::parse(name).ok().map(|path| (latest.id(&path), path))));
            let accept = |owned: v1::OwnedSample| {
                let (tag, _) = tags.get(owned.id as usize)?.as_ref().filter(|(_, path)| current.contains(path.segment()))?;
                let sample = Sample::try_from(owned.sample?).ok()?;
                let quality_message = (!owned.why.is_empty()).then(|| owned.why.into());
                Some((*tag, MeasuredSample { origin: *origin, sample, quality_message, is_unreliable: owned.unreliable }))
            };
            latest.publish_relayed(message.samples.into_iter().filter_map(accept).collect());
            let missed = message.missed.iter().filter_map(|name| TagPath::parse(name).ok());
            missed.filter(|tag| current.contains(tag.segment())).for_each(|tag| latest.record_missed(tag));
            if message.next_change.is_some() {
                *self.next_change.lock() = message.next_change;
            }
        }
    }
}

/// Passes the stream of the member `origin` on to `out`, until either side ends. A stream is forwarded at most once.
pub async fn forward(
    origin: NodeId,
    next_change: Option<u64>,
    me: NodeId,
    cluster: Cluster,
    out: mpsc::Sender<Result<v1::WatchOwnedResponse, Status>>,
) {
    let Some(grpc) = cluster.address_of(origin) else { return };
    let Ok(mut stream) = OpenStream::open(&cluster, me, &grpc, None, next_change).await else { return };
    while let Ok(message) = stream.next().await {
        if out.send(Ok(v1::WatchOwnedResponse { origin: Some(origin.0), ..message })).await.is_err() {
            return;
        }
    }
}

/// Returns the segments for which a node's samples are accepted: those that it claims under an epoch at least as new as the one in this
/// node's replica.
///
/// A node that was frozen or partitioned keeps claiming its old epoch for a while, and its last samples must not replace its successor's. A
/// claim that is ahead of this node's replica is accepted.
fn current_segments(claimed: &[v1::OwnedSegment], known_epoch: impl Fn(&str) -> u64) -> BTreeSet<String> {
    let is_current = |claim: &&v1::OwnedSegment| claim.epoch >= known_epoch(&claim.segment);
    claimed.iter().filter(is_current).map(|claim| claim.segment.clone()).collect()
}

/// Serves a relay stream: sends this node's samples to `out` until the receiver is dropped.
pub async fn serve(
    latest: Arc<LatestSamples>,
    next_change: Option<u64>,
    me: NodeId,
    cluster: Cluster,
    out: mpsc::Sender<Result<v1::WatchOwnedResponse, Status>>,
) {
    let mut subscription = latest.subscribe_relay(me, next_change);
    // Maps the table's tag ids to the ids used on this stream.
    let mut ids: HashMap<u32, u32> = HashMap::new();
    // A node without samples would otherwise look unreachable until its first keepalive.
    let mut wait = Duration::ZERO;
    loop {
        let _ = timeout(wait, subscription.changed()).await;
        wait = KEEPALIVE_INTERVAL;
        let pending = latest.take_for_relay(&mut subscription);
        let mut parts = split(&pending).into_iter().peekable();
        while let Some(samples) = parts.next() {
            let mut message = message(&latest, &cluster, me, samples, &mut ids);
            message.missed = subscription.missed.drain(..).filter_map(|id| Some(latest.path(id)?.to_string())).take(MISSED_MAX).collect();
            message.next_change = parts.peek().is_none().then_some(subscription.next_change);
            if out.send(Ok(message)).await.is_err() {
                return;
            }
        }
        sleep(FLUSH_INTERVAL).await;
    }
}

/// Splits the samples into one slice per message. Without samples, returns one empty slice, which is sent as a keepalive.
fn split<T>(pending: &[T]) -> Vec<&[T]> {
    if pending.is_empty() {
        return vec![pending];
    }
    pending.chunks(MESSAGE_SAMPLES_MAX).collect()
}

fn message(
    latest: &LatestSamples,
    cluster: &Cluster,
    me: NodeId,
    pending: &[(u32, MeasuredSample)],
    ids: &mut HashMap<u32, u32>,
) -> v1::WatchOwnedResponse {
    let segments = cluster.read(|machine| {
        let owned = machine.ownerships().filter(|(_, ownership)| ownership.owner == Some(me));
        owned.map(|(segment, ownership)| v1::OwnedSegment { segment: segment.to_owned(), epoch: ownership.epoch.0 }).collect()
    });
    let mut response = v1::WatchOwnedResponse { segments, ..Default::default() };
    for (table_id, measured) in pending {
        let next_id = u32::try_from(ids.len()).unwrap_or(u32::MAX);
        let id = *ids.entry(*table_id).or_insert_with(|| {
            response.names.push(latest.path(*table_id).map(|path| path.to_string()).unwrap_or_default());
            next_id
        });
        let why = measured.quality_message.as_deref().unwrap_or_default().to_owned();
        response.samples.push(v1::OwnedSample { id, sample: Some((&measured.sample).into()), why, unreliable: measured.is_unreliable });
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_from_a_previous_owner_are_ignored() {
        let claim = |segment: &str, epoch| v1::OwnedSegment { segment: segment.into(), epoch };
        let claimed = [claim("cryo", 4), claim("furnace", 7), claim("vacuum", 9)];
        let known_epoch = |segment: &str| if segment == "cryo" { 5 } else { 7 };
        let expected = ["furnace".to_owned(), "vacuum".to_owned()];
        assert_eq!(current_segments(&claimed, known_epoch), expected.into());
    }
}
