//! Tracks the other nodes: their latest status, when they last responded, their round-trip times
//! and their clock offsets.

use labkeeper_detect::{ClockOffset, RoundTrips};
use labkeeper_host::clock;
use labkeeper_model::{ErrorCode, NodeId, Timestamp};
use labkeeper_ownership::health::{OwnLink, RESPONSE_DELAY_MAX};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, interval, timeout};
use tonic::Request;

/// How often each node's status is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of a status request. It is shorter than the interval, so that requests never pile
/// up.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(400);
/// How long a node counts as reachable after its last message. It equals four poll intervals.
pub const LIVENESS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the missed responses of a peer still count towards detecting that this node's link is
/// flapping. On such a link, TCP can stall for longer than [`LIVENESS_TIMEOUT`].
const SILENT_PEER_TIMEOUT: Duration = Duration::from_secs(10);
/// The header in which a node sends its id with a status request.
const CALLER_HEADER: &str = "labkeeper-caller";

/// The route of samples whose origin this node cannot reach directly.
#[derive(Clone, Copy, Debug)]
pub struct Forwarding {
    /// The node that forwards them.
    pub via: NodeId,
    pub since: Instant,
}

/// This node's view of the other nodes.
#[derive(Debug, Default)]
pub struct Peers {
    states: Mutex<BTreeMap<NodeId, (Instant, v1::GetNodeStateResponse)>>,
    last_relay_message: Mutex<BTreeMap<NodeId, (Instant, Option<Forwarding>)>>,
    round_trips: Mutex<BTreeMap<NodeId, RoundTrips>>,
    last_request: Mutex<BTreeMap<NodeId, Instant>>,
    /// The nodes that the last round has asked for their status.
    polled: Mutex<BTreeSet<NodeId>>,
    pub(crate) own_link: Mutex<OwnLink>,
}

impl Peers {
    /// Returns a node's latest status, if it has responded recently.
    pub fn state(&self, id: NodeId) -> Option<v1::GetNodeStateResponse> {
        let states = self.states.lock();
        let (at, state) = states.get(&id)?;
        (at.elapsed() < LIVENESS_TIMEOUT).then(|| state.clone())
    }

    /// Returns whether a node was asked for its status and has not responded recently. A new member
    /// is not unreached before it is asked.
    pub fn is_unreached(&self, id: NodeId) -> bool {
        self.state(id).is_none() && self.polled.lock().contains(&id)
    }

    /// Returns whether a node has recently reported that it listens for EPICS clients.
    pub fn serves_epics(&self, id: NodeId) -> bool {
        self.states
            .lock()
            .get(&id)
            .is_some_and(|(at, state)| state.serves_epics && at.elapsed() < LIVENESS_TIMEOUT)
    }

    /// Returns the latest status of every node that has responded recently.
    pub fn states(&self) -> Vec<v1::GetNodeStateResponse> {
        self.states
            .lock()
            .values()
            .filter(|(at, _)| at.elapsed() < LIVENESS_TIMEOUT)
            .map(|(_, state)| state.clone())
            .collect()
    }

    /// Records which member has sent a status request. A member that sends requests but cannot be
    /// reached is behind a firewall, not dead.
    pub fn note_caller(&self, cluster: &Cluster, request: &Request<v1::GetNodeStateRequest>) {
        let id = request
            .metadata()
            .get(CALLER_HEADER)
            .and_then(|id| id.to_str().ok()?.parse().ok());
        if let Some(id) = id.filter(|id| cluster.address_of(*id).is_some()) {
            self.last_request.lock().insert(id, Instant::now());
        }
    }

    /// Returns the nodes that have sent a status request within the last two poll intervals. This
    /// is shorter than [`LIVENESS_TIMEOUT`], so a dead node stops counting as a caller before it
    /// stops counting as reachable.
    pub fn callers(&self) -> BTreeSet<NodeId> {
        self.last_request
            .lock()
            .iter()
            .filter(|(_, at)| at.elapsed() < POLL_INTERVAL * 2)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Returns the median round-trip time to a node, if it responds.
    pub fn round_trip(&self, id: NodeId) -> Option<Duration> {
        self.round_trips.lock().get(&id)?.median()
    }

    /// Returns the offset of a node's clock from this node's, if it responds and reports its time.
    pub fn clock_offset(&self, id: NodeId) -> Option<ClockOffset> {
        self.round_trips.lock().get(&id)?.offset()
    }

    /// Records that a message has arrived on a node's relay stream.
    pub fn record_relay_message(&self, id: NodeId, forwarding: Option<Forwarding>) {
        self.last_relay_message
            .lock()
            .insert(id, (Instant::now(), forwarding));
    }

    /// Returns the route of a node's samples, if they currently arrive through a third node.
    pub fn forwarding(&self, id: NodeId) -> Option<Forwarding> {
        self.last_relay_message
            .lock()
            .get(&id)
            .filter(|(at, _)| at.elapsed() < LIVENESS_TIMEOUT)?
            .1
    }

    /// Returns the other nodes that respond, and that report that `target` responds to them.
    pub fn nodes_that_reach(&self, target: NodeId) -> Vec<NodeId> {
        let states = self
            .states()
            .into_iter()
            .filter(|state| state.node_id != target.0 && !state.unreached.contains(&target.0));
        states.map(|state| NodeId(state.node_id)).collect()
    }

    /// Returns whether samples or keepalives have recently arrived from a node. This node,
    /// `own_id`, has no relay stream to itself and is always reachable.
    pub fn is_reachable(&self, id: NodeId, own_id: Option<NodeId>) -> bool {
        Some(id) == own_id
            || self
                .last_relay_message
                .lock()
                .get(&id)
                .is_some_and(|(at, _)| at.elapsed() < LIVENESS_TIMEOUT)
    }

    /// Polls the status of all other nodes forever. While no leader responds, it also queries the
    /// seeds to discover the other nodes.
    pub async fn run(&self, cluster: Cluster, seeds: &[String]) {
        let mut ticks = interval(POLL_INTERVAL);
        let mut was_removed = false;
        loop {
            ticks.tick().await;
            let me = cluster.identity().map(|identity| identity.node_id);

            // A node that has just started still assumes its last known leader, whose address may
            // have changed.
            let leader = cluster.status().leader;
            let lacks_leader =
                leader.is_none_or(|leader| Some(leader) != me && self.state(leader).is_none());
            if lacks_leader {
                cluster.discover_members(seeds).await;
            }

            if cluster.is_removed() && !was_removed {
                was_removed = true;
                let code = ErrorCode::NodeRemoved;
                tracing::error!(%code, "the site has removed this node; {}", code.remedy());
            }

            let others: Vec<(NodeId, String)> = cluster.read(|machine| {
                machine
                    .nodes()
                    .iter()
                    .filter(|(id, _)| Some(**id) != me)
                    .map(|(id, node)| (*id, node.grpc.clone()))
                    .collect()
            });
            let polled = others.iter().map(|(id, _)| *id).collect();

            let retransmitted_before = retransmitted_segments();
            let late = futures::future::join_all(
                others
                    .into_iter()
                    .map(|(id, grpc)| self.poll_status(&cluster, id, grpc)),
            )
            .await;
            *self.polled.lock() = polled;

            let lost_packets =
                retransmitted_before.is_none() || retransmitted_segments() != retransmitted_before;
            self.own_link.lock().record_round(
                &late.into_iter().flatten().collect::<Vec<_>>(),
                lost_packets,
            );
        }
    }

    /// Requests a peer's status. Returns whether the response was late or timed out, or `None` if
    /// the peer has not responded within [`SILENT_PEER_TIMEOUT`].
    async fn poll_status(&self, cluster: &Cluster, id: NodeId, grpc: String) -> Option<bool> {
        let mut client = cluster.peer(&grpc).ok()?;
        let mut request = Request::new(v1::GetNodeStateRequest {});
        request.metadata_mut().insert(
            CALLER_HEADER,
            cluster.status().node_id.unwrap_or_default().0.into(),
        );

        // Read the clocks in this order, so that a pause between the two reads counts as part of
        // the round trip.
        let started = Instant::now();
        let sent_at = clock::host_time();
        let response = timeout(REQUEST_TIMEOUT, client.get_node_state(request)).await;
        let took = started.elapsed();

        let was_reachable = self.state(id).is_some();
        let has_responded_recently = self
            .states
            .lock()
            .get(&id)
            .is_some_and(|(at, _)| at.elapsed() < SILENT_PEER_TIMEOUT);
        let is_late = took >= self.round_trip(id).unwrap_or_default() + RESPONSE_DELAY_MAX;

        match response {
            // Check the id, because another node may now have this address.
            Ok(Ok(response)) if response.get_ref().node_id == id.0 => {
                let state = response.into_inner();
                self.round_trips.lock().entry(id).or_default().record(
                    sent_at,
                    took,
                    state.clock_unix_ns.map(Timestamp),
                );
                cluster.check_for_removal(&state);
                if !was_reachable {
                    tracing::info!(node = state.name, grpc, "a node is reachable");
                }
                self.states.lock().insert(id, (Instant::now(), state));
            }
            _ if was_reachable => {}
            _ => {
                let had_round_trips = self.round_trips.lock().remove(&id).is_some();
                if had_round_trips {
                    tracing::warn!(node = id.0, grpc, "a node has stopped responding");
                }
            }
        }

        has_responded_recently.then_some(is_late)
    }
}

/// Returns how many TCP segments this host has retransmitted, if the kernel reports it. The file
/// has a line of names and a line of values for each protocol.
fn retransmitted_segments() -> Option<u64> {
    let counters = std::fs::read_to_string("/proc/self/net/snmp").ok()?;
    let mut lines = counters
        .lines()
        .filter(|line| line.starts_with("Tcp:"))
        .map(str::split_whitespace);
    let (_, count) = lines
        .next()?
        .zip(lines.next()?)
        .find(|(name, _)| *name == "RetransSegs")?;
    count.parse().ok()
}
