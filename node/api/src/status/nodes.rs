//! Builds the status of each node from the replicated state and the node's own report.

use labkeeper_field::peers::Peers;
use labkeeper_machine::Machine;
use labkeeper_machine::state::Session;
use labkeeper_model::NodeId;
use labkeeper_proto::v1;
use labkeeper_raft::{RaftStatus, Role};
use std::collections::BTreeMap;
use std::time::Duration;

/// Returns the status of every node, sorted by name. `states` has the reports of the nodes that
/// respond. With `why`, each status lists the node's installed drivers.
pub(super) fn statuses(
    machine: &Machine,
    raft: &RaftStatus,
    states: &BTreeMap<NodeId, v1::GetNodeStateResponse>,
    peers: &Peers,
    why: bool,
) -> Vec<v1::NodeStatus> {
    let mut nodes: Vec<v1::NodeStatus> = machine
        .nodes()
        .keys()
        .filter_map(|id| status(machine, *id, raft, states.get(id), peers, why))
        .collect();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    centre_clocks(&mut nodes);
    nodes
}

/// Makes each clock offset relative to the median, so that a wrong clock stands out even if it
/// belongs to the measuring node.
fn centre_clocks(nodes: &mut [v1::NodeStatus]) {
    let mut clocks: Vec<f64> = nodes
        .iter()
        .filter_map(|node| node.clock_ahead_ms)
        .collect();
    clocks.sort_by(f64::total_cmp);
    // A single clock has nothing to be compared with.
    let median = (clocks.len() > 1).then(|| clocks[(clocks.len() - 1) / 2]);

    for node in nodes {
        node.clock_ahead_ms = node
            .clock_ahead_ms
            .zip(median)
            .map(|(ahead, median)| ahead - median);
    }
}

/// Returns the sorted names of the given nodes.
pub(super) fn names(machine: &Machine, ids: &[NodeId]) -> Vec<String> {
    let mut names: Vec<String> = ids.iter().map(|id| machine.node_name(*id)).collect();
    names.sort();
    names
}

fn status(
    machine: &Machine,
    id: NodeId,
    raft: &RaftStatus,
    state: Option<&v1::GetNodeStateResponse>,
    peers: &Peers,
    why: bool,
) -> Option<v1::NodeStatus> {
    let node = machine.nodes().get(&id)?;
    let state_or_default = state.cloned().unwrap_or_default();
    let health = state.and_then(|state| state.health.as_ref());
    let own_stall = health.filter(|health| !health.stall.is_empty());
    let stall = own_stall
        .map(|health| format!("{} {}", node.name, health.stall))
        .or_else(|| machine.stall_cause(id).map(str::to_owned));

    Some(v1::NodeStatus {
        stall: stall.unwrap_or_default(),
        starved: health.is_some_and(|health| health.starved),
        name: node.name.to_string(),
        id: id.0,
        role: role(id, raft, state).into(),
        grpc: node.grpc.clone(),
        http: node.http.clone(),
        reach: node.reach.clone(),
        applied_index: state_or_default.applied_index,
        version: state_or_default.version,
        samples_per_s: state_or_default.samples_per_s,
        uptime_ms: state_or_default.uptime_ms,
        session: machine.session(id).map(session),
        draining: machine.draining(id),
        // Version 0.1 reports no feature level and supports level 1.
        level: state.map_or(0, |state| state.level.max(1)),
        round_trip_ms: state
            .and(peers.round_trip(id))
            .map(|took| took.as_secs_f64() * 1e3),
        clock_ahead_ms: if raft.node_id == Some(id) {
            Some(0.0)
        } else {
            state
                .and(peers.clock_offset(id))
                .map(|clock| clock.ahead_ms)
        },
        unreached: names(
            machine,
            &state_or_default
                .unreached
                .into_iter()
                .map(NodeId)
                .collect::<Vec<_>>(),
        ),
        disk: state_or_default.disk,
        backup_unix_ms: state_or_default.backup_unix_ms,
        election: state_or_default.election,
        drivers: why.then(|| v1::DriverDigests {
            digests: node.driver_digests.iter().cloned().collect(),
            dir: state_or_default.drivers_dir,
        }),
    })
}

fn role(id: NodeId, raft: &RaftStatus, state: Option<&v1::GetNodeStateResponse>) -> v1::NodeRole {
    match state {
        None => v1::NodeRole::Unreachable,
        Some(_) if raft.leader == Some(id) => v1::NodeRole::Leader,
        Some(_) if raft.learners.contains(&id) => v1::NodeRole::Learner,
        Some(state) if state.role == Role::Candidate.as_str() => v1::NodeRole::Candidate,
        Some(_) => v1::NodeRole::Follower,
    }
}

fn session(session: &Session) -> v1::SessionStatus {
    let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
    let terms = session.terms;
    v1::SessionStatus {
        id: session.id.0,
        alive: session.alive,
        since_unix_ms: session.ended.unwrap_or(session.opened).as_millis(),
        renewed_unix_ms: session.renewed.as_millis(),
        renew_ms: millis(terms.renew),
        lease_ms: millis(terms.lease),
        guard_ms: millis(terms.guard),
        drift_ppm: terms.drift_ppm,
    }
}
