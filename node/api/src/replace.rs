//! Replaces a node of the site, dead or alive, with a new host that takes over its name.
//!
//! ```text
//!   joins as NAME-new and copies the data ──► NAME is removed; one joint change moves its vote ──► NAME-new renames itself to NAME
//! ```
//!
//! The site therefore never has fewer voters than before. Each step is an ordinary membership
//! operation, and a repeated request resumes where the last one stopped.

use crate::cluster::Membership;
use crate::error::ApiError;
use crate::removal::Removal;
use crate::services::Services;
use crate::wire::cluster_error;
use labkeeper_host::clock;
use labkeeper_host::task::spawn;
use labkeeper_keys::JoinCode;
use labkeeper_machine::NodeInfo;
use labkeeper_machine::cluster::allowed_voters::temporary_name;
use labkeeper_model::loss::{RETRY_PAUSE, Waiting};
use labkeeper_model::{ErrorCode, Name, NodeId};
use labkeeper_proto::v1;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;

/// How long to wait for the new node's lease session, which it needs to take over the old node's
/// segments. The new node first probes dead members for a second, and then commits the session.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to repeat an announcement. It covers several elections.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(15);
/// The capacity of the progress channel. It holds the three stages of a join, plus the final
/// result.
const STAGE_QUEUE_LEN: usize = 4;

type Stage = Result<v1::JoinClusterResponse, tonic::Status>;

impl Membership {
    /// Joins a site, or replaces a node if the request names one. Streams each stage.
    pub(crate) fn join_or_replace(
        &self,
        services: &Services,
        request: v1::JoinClusterRequest,
        code: Option<JoinCode>,
    ) -> ReceiverStream<Stage> {
        if request.replaces.is_empty() {
            return self.join(request.to, code);
        }

        let (out, stages) = mpsc::channel(STAGE_QUEUE_LEN);
        let membership = self.clone();
        let services = services.clone();
        spawn(async move {
            let last = membership.replace(&services, request, code, &out).await;
            let _ = out.send(last).await;
        });

        ReceiverStream::new(stages)
    }

    async fn replace(
        &self,
        services: &Services,
        mut request: v1::JoinClusterRequest,
        code: Option<JoinCode>,
        out: &mpsc::Sender<Stage>,
    ) -> Stage {
        let name = self.me.name.as_str();
        let temporary = self.with_temporary_name(&request.replaces)?;

        if request.to.is_empty() {
            let no_seed = || {
                ApiError::new(
                    ErrorCode::SeedUnreachable,
                    "none of this node's seeds responds as a member of a site; specify one with --to",
                )
            };
            request.to = self.cluster.seed_with_a_site().await.ok_or_else(no_seed)?;
        }

        let mut joining = temporary.join(request.to, code).into_inner();
        while let Some(stage) = joining.recv().await {
            // Drop the join's message, because its text about voting does not apply to a
            // replacement. The client may have disconnected.
            let _ = out.try_send(Ok(v1::JoinClusterResponse {
                message: String::new(),
                ..stage?
            }));
        }

        let node_id = self
            .cluster
            .identity()
            .map_or(NodeId(0), |identity| identity.node_id);
        let _ = timeout(SESSION_TIMEOUT, self.wait_for_session(node_id)).await;

        let mut lost = vec![];
        if self
            .instance_with_own_name()
            .is_some_and(|instance| instance != self.me.instance)
        {
            // After a refusal, the node may have been restarted with another `reach`.
            temporary.announce_with_retry().await?;

            let actor = format!("the new {name}");
            let removal = Removal {
                name,
                actor: &actor,
                replacement: Some(node_id),
                accept_loss: request.accept_loss,
            };
            lost = remove_when_saved(services, &removal, out).await?;
        }

        self.announce_with_retry().await?;

        let mut message =
            format!("replaced {name}: the new node has id {node_id}, and the old node was removed");
        for what in lost {
            message.push_str("; this loses ");
            message.push_str(&what);
        }

        Ok(v1::JoinClusterResponse {
            stage: "replaced".to_owned(),
            node_id: node_id.0,
            message,
        })
    }

    /// Announces this node's name and reach. If the removed node was the leader, it steps down at
    /// about this moment, and can drop the request.
    async fn announce_with_retry(&self) -> Result<(), ApiError> {
        let deadline = Instant::now() + ANNOUNCE_TIMEOUT;

        loop {
            let Err(error) = self.cluster.announce(self.me.clone()).await else {
                return Ok(());
            };

            let is_transient = matches!(
                error.code(),
                ErrorCode::CommitTimedOut | ErrorCode::NoLeader
            );
            if !is_transient || Instant::now() >= deadline {
                return Err(cluster_error(error));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns a copy of this service that uses the node's temporary name.
    fn with_temporary_name(&self, replaced: &str) -> Result<Self, ApiError> {
        let name = self.me.name.as_str();
        if replaced != name {
            let message = format!(
                "this node is {name}; to replace {replaced}, its node.toml must give it that name"
            );
            return Err(ApiError::new(ErrorCode::BadRequest, message));
        }
        if self.instance_with_own_name() == Some(self.me.instance) {
            return Err(ApiError::new(
                ErrorCode::AlreadyInitialised,
                format!("this is the site's current {name}; --endpoint must name the new machine"),
            ));
        }

        let name = Name::new(&temporary_name(name))
            .map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))?;
        Ok(Self {
            me: NodeInfo {
                name,
                ..self.me.clone()
            },
            ..self.clone()
        })
    }

    /// Returns the instance id of the site member that currently has this node's name.
    fn instance_with_own_name(&self) -> Option<[u8; 16]> {
        self.cluster.read(|machine| {
            machine
                .node_by_name(self.me.name.as_str())
                .map(|(_, node)| node.instance)
        })
    }

    async fn wait_for_session(&self, node_id: NodeId) {
        let mut applied = self.cluster.applied();
        while self
            .cluster
            .read(|machine| machine.session(node_id).is_none())
            && applied.changed().await.is_ok()
        {}
    }
}

/// Removes the old node once its data is saved, and reports the progress. Returns the accepted losses.
async fn remove_when_saved(
    services: &Services,
    removal: &Removal<'_>,
    out: &mpsc::Sender<Stage>,
) -> Result<Vec<String>, ApiError> {
    let mut waiting = Waiting::default();

    loop {
        let refusal = match Box::pin(removal.run(services)).await {
            Ok(lost) => return Ok(lost),
            Err(refusal) => refusal,
        };
        if refusal.code != ErrorCode::StillSaving {
            return Err(refusal);
        }

        if waiting.update(&refusal.message, clock::boot()) {
            // A slow client misses a line of progress.
            let _ = out.try_send(Ok(v1::JoinClusterResponse {
                stage: "saving".to_owned(),
                node_id: removal.replacement.unwrap_or_default().0,
                message: refusal.message.clone(),
            }));
        }

        services.history.recorder.request_comparison();
        sleep(RETRY_PAUSE).await;

        // An interrupted command must not remove a node hours later.
        let is_abandoned = out.is_closed() || services.stop.is_cancelled();
        if is_abandoned || waiting.has_stalled(clock::boot()) {
            return Err(refusal);
        }
    }
}
