//! Streams the samples that the other nodes measure, so that every node can show all tags at any time.
//!
//! Each node pulls from every other node. Seven nodes therefore have 42 streams, and each stream is flushed at most once per
//! [`FLUSH_INTERVAL`]. A stream starts with a full snapshot of its source, so a reconnect needs no state from the previous stream.

use super::latest::{LatestSamples, MeasuredSample};
use crate::peers::Peers;
use labkeeper_expression::Expression;
use labkeeper_model::site::{InterlockSpec, SiteSpec};
use labkeeper_model::{NodeId, Sample, TagPath};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

/// How long samples are batched into one message. Users do not notice this delay, and 40 messages per second are cheap.
pub const FLUSH_INTERVAL: Duration = Duration::from_millis(25);
/// The interval of keepalives while there are no samples. It is a quarter of [`IDLE_TIMEOUT`].
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(500);
/// A stream without a message for this long is considered dead and is reopened.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay before a lost stream is reopened.
const RECONNECT_AFTER: Duration = Duration::from_millis(200);
/// The maximum number of samples in one message. A sample usually takes 60 bytes. With the longest name, text value and quality message it
/// takes 900 bytes, which gives 3.6 MB of gRPC's 4 MB limit.
const MESSAGE_SAMPLES_MAX: usize = 4_000;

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
                let task = tokio::spawn(follow(id, grpc.clone(), me, cluster.clone(), latest.clone(), peers.clone()));
                (grpc, AbortOnDropHandle::new(task))
            });
        }
        if applied.changed().await.is_err() {
            return;
        }
        sleep(FLUSH_INTERVAL).await;
    }
}

/// Returns the tags that are read by an interlock or a computed tag of another segment.
fn remote_inputs(site: &SiteSpec) -> BTreeSet<TagPath> {
    let interlock_remote_inputs = |interlock: &InterlockSpec| {
        let mut inputs = Expression::condition(&interlock.require, site).map(|requirement| requirement.tags()).unwrap_or_default();
        inputs.retain(|input| interlock.tags.iter().all(|guarded| guarded.segment() != input.segment()));
        inputs
    };
    let computed_remote_inputs = site.computed_tags().flat_map(|(path, ..)| {
        let mut inputs = crate::computed::inputs_of(site, &path);
        inputs.retain(|input| input.segment() != path.segment());
        inputs
    });
    site.interlocks.values().flat_map(interlock_remote_inputs).chain(computed_remote_inputs).collect()
}

async fn follow(id: NodeId, grpc: String, me: NodeId, cluster: Cluster, latest: Arc<LatestSamples>, peers: Arc<Peers>) {
    loop {
        let my_name = cluster.read(|machine| machine.node_name(me));
        match follow_once(id, &grpc, my_name, &cluster, &latest, &peers).await {
            Ok(()) => tracing::debug!(node = id.0, grpc, "a node's sample stream ended"),
            Err(status) => tracing::debug!(node = id.0, grpc, %status, "a node's sample stream failed"),
        }
        sleep(RECONNECT_AFTER).await;
    }
}

async fn follow_once(
    id: NodeId,
    grpc: &str,
    my_name: String,
    cluster: &Cluster,
    latest: &LatestSamples,
    peers: &Peers,
) -> Result<(), tonic::Status> {
    let mut client = cluster.peer(grpc).map_err(|error| tonic::Status::invalid_argument(error.to_string()))?;
    let timed_out = |_| tonic::Status::deadline_exceeded("no message received in time");
    let request = v1::WatchOwnedRequest { node: my_name };
    let mut stream = timeout(IDLE_TIMEOUT, client.watch_owned(request)).await.map_err(timed_out)??.into_inner();
    let mut tags: Vec<Option<(u32, TagPath)>> = vec![];
    while let Some(message) = timeout(IDLE_TIMEOUT, stream.message()).await.map_err(timed_out)?? {
        peers.record_relay_message(id);
        let current = cluster.read(|machine| current_segments(&message.segments, |segment| machine.ownership(segment).epoch.0));
        tags.extend(message.names.iter().map(|name| TagPath::parse(name).ok().map(|path| (latest.id(&path), path))));
        for owned in message.samples {
            let Some(Some((tag, path))) = tags.get(owned.id as usize) else { continue };
            if let Some(sample) = owned.sample.and_then(|sample| Sample::try_from(sample).ok())
                && current.contains(path.segment())
            {
                latest.publish(*tag, id, sample, (!owned.why.is_empty()).then(|| owned.why.into()));
            }
        }
    }
    Ok(())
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
    me: NodeId,
    cluster: Cluster,
    out: mpsc::Sender<Result<v1::WatchOwnedResponse, tonic::Status>>,
) {
    let subscription = latest.subscribe_relay(me);
    // Maps the table's tag ids to the ids used on this stream.
    let mut ids: HashMap<u32, u32> = HashMap::new();
    loop {
        let pending =
            timeout(KEEPALIVE_INTERVAL, subscription.changed()).await.map(|()| latest.take_for_relay(&subscription)).unwrap_or_default();
        for samples in split(&pending) {
            let message = message(&latest, &cluster, me, samples, &mut ids);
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
        response.samples.push(v1::OwnedSample { id, sample: Some((&measured.sample).into()), why });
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
