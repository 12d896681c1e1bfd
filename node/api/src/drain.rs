//! Planned maintenance of ownership: draining and undraining a node, and confirming write holds on
//! tags.
//!
//! ```text
//!   requested --another node can take each segment--> committed to the log --segments move--> controlled, undone, or timed out
//!     \__ unknown node, or no other owner for a segment: rejected, and nothing changes
//! ```
//!
//! The state machine picks the new owners, and each owner releases its segments itself. This module
//! only requests the drain and reports its progress.

use super::commit::{Proposals, commit_and_wait, with_request_id};
use super::request::tag;
use super::status::takeovers;
use super::tags::Tags;
use crate::error::ApiError;
use crate::services::Services;
use crate::timeouts::COMMIT_TIMEOUT;
use labkeeper_machine::{Machine, Operation, PlacementReason, RequestOrigin, TakeoverRecord};
use labkeeper_model::{ErrorCode, LogIndex, NodeId, TagPath, Value};
use labkeeper_proto::convert::value_opt;
use labkeeper_proto::v1;
use labkeeper_proto::v1::cluster_service_client::ClusterServiceClient;
use labkeeper_raft::Cluster;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;

/// How long to wait if the client sets no timeout.
const WAIT_DEFAULT: Duration = Duration::from_secs(30);
/// The longest wait that a client may request.
const WAIT_MAX: Duration = Duration::from_secs(600);
/// How often a node that has not applied the drain checks whether it has stopped following the log.
const BLOCKED_CHECK_EVERY: Duration = Duration::from_millis(250);

/// A committed drain whose progress can be followed.
pub struct Drain {
    cluster: Cluster,
    node: NodeId,
    /// The log index of the drain. Only handovers from this index on belong to it.
    since: LogIndex,
    until: Instant,
}

impl Drain {
    /// Starts a drain, or attaches to a committed one if the request sets `follow_entry`.
    ///
    /// # Errors
    /// Fails if the node does not exist, one of its segments has no other possible owner, the wait
    /// is too long, or no quorum commits the drain in time.
    pub async fn start(
        cluster: &Proposals,
        request: v1::DrainNodeRequest,
    ) -> Result<Self, ApiError> {
        let wait = Duration::from_millis(request.wait_ms_max.into());
        if wait > WAIT_MAX {
            let message = format!(
                "wait_ms_max is {}, more than {}",
                request.wait_ms_max,
                WAIT_MAX.as_millis()
            );
            return Err(ApiError::new(ErrorCode::BadRequest, message));
        }

        let until = Instant::now() + if wait.is_zero() { WAIT_DEFAULT } else { wait };
        if request.follow_entry > 0 {
            let node = cluster.read(|machine| id_of(machine, &request.node))?;
            return Ok(Self {
                cluster: Cluster::clone(cluster),
                node,
                since: request.follow_entry,
                until,
            });
        }

        // Skip the check on a node that cannot catch up, because its state is out of date. The
        // drain's progress then reports the segments that cannot move.
        let skips_check = request.partly
            || cluster.blocked().is_some()
            || match cluster.read_barrier(Instant::now() + COMMIT_TIMEOUT).await {
                Err(error) if cluster.blocked().is_none() => {
                    return Err(super::wire::propose_error(error));
                }
                caught_up => caught_up.is_err(),
            };

        let node = cluster.read(|machine| {
            let node = id_of(machine, &request.node)?;
            if skips_check {
                Ok(node)
            } else {
                check_replaceable(machine, node, &request.node).map(|()| node)
            }
        })?;

        let command = Operation::SetDraining {
            node,
            draining: true,
        }
        .into_command(RequestOrigin::new(request.actor, request.reason));
        let (_, since) = cluster
            .admit_even_if_blocked()?
            .commit(with_request_id(&request.id, command)?)
            .await?;

        Ok(Self {
            cluster: Cluster::clone(cluster),
            node,
            since,
            until,
        })
    }

    /// Streams progress until the drain is done or undone, the wait times out, or the client
    /// disconnects.
    pub async fn follow(self, out: mpsc::Sender<Result<v1::DrainNodeResponse, Status>>) {
        let mut applied = self.cluster.applied();
        // This node may not have applied the drain yet. The older state would be mistaken for the
        // outcome.
        while !matches!(
            timeout(
                BLOCKED_CHECK_EVERY,
                applied.wait_for(|index| *index >= self.since)
            )
            .await,
            Ok(Ok(_))
        ) {
            if self.cluster.blocked().is_some() || Instant::now() >= self.until {
                if let Err(error) = self.follow_at_leader(&out).await {
                    // Sending fails only if the client has disconnected.
                    let _ = out.send(Err(error)).await;
                }
                return;
            }
        }

        let mut last_sent = None;
        loop {
            let (progress, is_draining) = self.cluster.read(|machine| {
                (
                    progress(machine, self.node, self.since),
                    machine.draining(self.node),
                )
            });
            // A drain that was undone ends once the node has a segment again, so that clients of
            // every version report a failure.
            let is_last = progress.done || !(is_draining || progress.left.is_empty());

            if last_sent.as_ref() != Some(&progress)
                && out.send(Ok(progress.clone())).await.is_err()
            {
                return;
            }
            last_sent = Some(progress);

            if is_last || Instant::now() >= self.until {
                return;
            }
            if matches!(timeout_at(self.until, applied.changed()).await, Ok(Err(_))) {
                return;
            }
        }
    }

    /// Relays the drain's progress from the leader. This is needed because operators often send the
    /// request to the node being drained, which may have stopped following the log.
    async fn follow_at_leader(
        &self,
        out: &mpsc::Sender<Result<v1::DrainNodeResponse, Status>>,
    ) -> Result<(), Status> {
        let no_progress_error = || {
            ApiError::new(
                ErrorCode::NoLeader,
                "the drain has started, but this node cannot see its progress; use another node",
            )
        };

        let status = self.cluster.status();
        let leader = status
            .leader
            .filter(|leader| Some(*leader) != status.node_id)
            .and_then(|leader| self.cluster.address_of(leader));
        let channel = self
            .cluster
            .channel(&leader.ok_or_else(no_progress_error)?)
            .await
            .map_err(|_| no_progress_error())?;

        let remaining_ms = self
            .until
            .saturating_duration_since(Instant::now())
            .as_millis()
            .max(1);
        let request = v1::DrainNodeRequest {
            node: self.cluster.read(|machine| machine.node_name(self.node)),
            wait_ms_max: u32::try_from(remaining_ms).unwrap_or(u32::MAX),
            follow_entry: self.since,
            ..Default::default()
        };

        let mut progress = ClusterServiceClient::new(channel)
            .drain_node(request)
            .await?
            .into_inner();
        while let Some(message) = progress.message().await?
            && out.send(Ok(message)).await.is_ok()
        {}
        Ok(())
    }
}

/// Allows a drained node to own segments again.
///
/// # Errors
/// Fails if the node does not exist or no quorum commits the change in time.
pub async fn undrain(
    cluster: &Proposals,
    request: v1::UndrainNodeRequest,
) -> Result<v1::UndrainNodeResponse, ApiError> {
    let node = cluster.read(|machine| id_of(machine, &request.node))?;
    let command = Operation::SetDraining {
        node,
        draining: false,
    }
    .into_command(RequestOrigin::new(request.actor, request.reason));
    commit_and_wait(cluster, with_request_id(&request.id, command)?).await?;
    Ok(v1::UndrainNodeResponse {})
}

/// Releases the write hold on a tag, so that it can be written again.
///
/// # Errors
/// Fails if the tag does not exist, there is no good reading to adopt, or no quorum commits the
/// change in time.
pub async fn confirm_hold(
    services: &Services,
    request: v1::ConfirmHoldRequest,
) -> Result<v1::ConfirmHoldResponse, ApiError> {
    let tag = tag(&request.tag)?;
    let adopt = request
        .adopt
        .then(|| good_reading(&services.tags, &tag))
        .transpose()?;

    let command = Operation::ReleaseHold { tag, adopt }
        .into_command(RequestOrigin::new(request.actor, request.reason));
    commit_and_wait(&services.cluster, with_request_id(&request.id, command)?).await?;
    Ok(v1::ConfirmHoldResponse {})
}

fn good_reading(tags: &Tags, tag: &TagPath) -> Result<Value, ApiError> {
    let sample = tags.with_readings(|machine, readings| {
        let (device, spec) = machine.site().tag(tag)?;
        super::wire::reading(readings, tag, device, spec).sample
    });

    let value = sample
        .filter(|sample| sample.quality() == v1::Quality::Good)
        .and_then(|sample| value_opt(sample.value).ok()?);
    value.ok_or_else(|| {
        ApiError::new(
            ErrorCode::Held,
            format!("{tag} has no good reading to adopt"),
        )
    })
}

fn id_of(machine: &Machine, name: &str) -> Result<NodeId, ApiError> {
    let id = machine.node_by_name(name).map(|(id, _)| id);
    id.ok_or_else(|| {
        ApiError::new(
            ErrorCode::UnknownNode,
            format!("the site has no node {name:?}"),
        )
    })
}

/// Checks that another node can take each segment that the node owns. A node that is already
/// draining always passes, because the request is a repeat. Its progress shows any segments that
/// have become stuck since.
fn check_replaceable(machine: &Machine, node: NodeId, name: &str) -> Result<(), ApiError> {
    if machine.draining(node) {
        return Ok(());
    }

    let owned = machine
        .ownerships()
        .filter(|(_, ownership)| ownership.owner == Some(node));
    let stuck: Vec<String> = owned
        .filter_map(|(segment, _)| stuck_reason(machine, node, segment))
        .collect();
    if stuck.is_empty() {
        return Ok(());
    }

    Err(ApiError::new(
        ErrorCode::NoOtherOwner,
        format!("{name} is the only node that can own {}", stuck.join("; ")),
    ))
}

/// Describes why no other node can take a segment. Returns `None` if one can.
pub(crate) fn stuck_reason(machine: &Machine, node: NodeId, segment: &str) -> Option<String> {
    let others: Vec<_> = machine
        .placement(segment)?
        .candidates
        .into_iter()
        .filter(|candidate| candidate.node != node)
        .collect();
    let is_useless = |reason| {
        matches!(
            reason,
            PlacementReason::PoorReach { .. }
                | PlacementReason::CannotOpen {
                    is_essential: true,
                    ..
                }
        )
    };
    if others
        .iter()
        .any(|other| other.eligible && !is_useless(other.reason))
    {
        return None;
    }

    let reasons: Vec<String> = others
        .iter()
        .map(|other| format!("{} {}", machine.node_name(other.node), other.reason))
        .collect();
    Some(if reasons.is_empty() {
        format!("{segment} (there is no other node)")
    } else {
        format!("{segment} ({})", reasons.join(", "))
    })
}

/// Computes the progress of a drain.
fn progress(machine: &Machine, node: NodeId, since: LogIndex) -> v1::DrainNodeResponse {
    let owned = machine
        .ownerships()
        .filter(|(_, ownership)| ownership.owner == Some(node));
    let still_owned: Vec<String> = owned.map(|(segment, _)| segment.to_owned()).collect();
    let mut handed_over: Vec<&TakeoverRecord> = machine
        .takeovers()
        .map(|record| &**record)
        .filter(|record| record.from == Some(node) && record.log_index >= since)
        .collect();

    let mut done = still_owned.is_empty();
    for (segment, ownership) in machine.ownerships() {
        // This includes the handovers of an earlier request, so that repeating a failed drain does
        // not succeed.
        let unfinished = machine
            .takeovers_without_control(segment)
            .find(|record| record.from == Some(node));
        handed_over.extend(unfinished.filter(|record| record.log_index < since));

        let was_owned = ownership
            .vacancy
            .is_some_and(|vacancy| vacancy.from == node)
            || handed_over.iter().any(|record| record.segment == segment);
        done &= unfinished.is_none() && (ownership.owner.is_some() || !was_owned);
    }

    handed_over.sort_by_key(|record| record.log_index);
    let handed_over = handed_over
        .into_iter()
        .map(|record| takeovers::status(machine, record))
        .collect();

    v1::DrainNodeResponse {
        left: still_owned,
        handed_over,
        done,
    }
}

#[cfg(test)]
#[path = "drain_tests.rs"]
mod tests;
