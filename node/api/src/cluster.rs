//! Cluster membership: initializes a site, adds and removes nodes, and transfers leadership.
//! Leader-only steps are forwarded to the leader.

use super::wire::{cluster_error, key_error};
use crate::auth::caller;
use crate::commit::authorize_via_log;
use crate::error::ApiError;
use crate::removal::{Removal, is_stopped};
use crate::services::Services;
use labkeeper_host::task::spawn;
use labkeeper_keys::{ConnectionInfo, Fingerprint, JoinCode};
use labkeeper_machine::FeatureLevel;
use labkeeper_machine::cluster::keys::JoinTicket;
use labkeeper_machine::log_command::NodeInfo;
use labkeeper_model::access::Permission;
use labkeeper_model::{CommandId, ErrorCode, Name, NodeId};
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use labkeeper_raft::{Cluster, ClusterError, JoinStage};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Response, Status};

/// The stages of a join, as they are reached.
pub type JoinStages = ReceiverStream<Result<v1::JoinClusterResponse, Status>>;
/// A client for the leader's peer service.
type LeaderClient = PeerServiceClient<Channel>;

/// How long to retry after the connection to the leader broke. If there is a quorum, a new leader
/// is elected within a second.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between retries. It allows several retries within the 300 ms of a fast election.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The capacity of the join's progress channel. It holds the three stages of a join and an error,
/// so that the join never waits for a slow client.
const JOIN_QUEUE_LEN: usize = 4;

pub async fn status(
    services: &Services,
    request: v1::GetClusterStatusRequest,
) -> Result<v1::GetClusterStatusResponse, ApiError> {
    Ok(services.status.cluster_status(request.why))
}

/// Initializes a site with this node as its first voter.
///
/// # Errors
/// Fails if the node already belongs to a site.
pub async fn init(
    services: &Services,
    _: v1::InitClusterRequest,
) -> Result<v1::InitClusterResponse, ApiError> {
    let identity = services
        .cluster
        .initialize(services.membership.me.clone())
        .await
        .map_err(cluster_error)?;
    Ok(v1::InitClusterResponse {
        node_id: identity.node_id.0,
        site_id: CommandId(identity.site_id).to_string(),
    })
}

pub async fn join(
    services: &Services,
    request: v1::JoinClusterRequest,
) -> Result<JoinStages, ApiError> {
    Ok(services.membership.join_or_replace(services, request, None))
}

pub async fn leave(
    services: &Services,
    request: v1::LeaveClusterRequest,
) -> Result<v1::LeaveClusterResponse, Status> {
    authorize_via_log(
        &services.cluster,
        Permission::Admin,
        "LeaveCluster",
        &request.node,
        "",
    )
    .await?;
    services
        .cluster
        .read(|machine| crate::voters::check_removal(machine, &request))?;

    // The `rejoin` of a released command line removes its stopped node without this field. That
    // loses nothing, because the node returns with its data. Version 0.4 sets `force` for it.
    // Earlier ones cannot, but they run only below level 4, where every node has all history.
    let level = services.cluster.read(|machine| machine.feature_level());
    let may_be_rejoin = request.force || level < FeatureLevel::Four;
    let accept_loss = request
        .accept_loss
        .unwrap_or_else(|| may_be_rejoin && is_stopped(services, &request.node));

    let actor = caller().name(&request.actor);
    let removal = Removal {
        name: &request.node,
        actor: &actor,
        replacement: None,
        accept_loss,
    };
    Box::pin(removal.run(services)).await?;

    Ok(v1::LeaveClusterResponse {})
}

pub async fn transfer_leader(
    services: &Services,
    request: v1::TransferLeaderRequest,
) -> Result<v1::TransferLeaderResponse, Status> {
    authorize_via_log(
        &services.cluster,
        Permission::Admin,
        "TransferLeader",
        &request.node,
        "",
    )
    .await?;
    Ok(services.membership.transfer(&request.node).await?)
}

pub async fn raise_level(
    services: &Services,
    request: v1::RaiseLevelRequest,
) -> Result<v1::RaiseLevelResponse, Status> {
    authorize_via_log(
        &services.cluster,
        Permission::Admin,
        "RaiseLevel",
        "site",
        "",
    )
    .await?;
    Ok(v1::RaiseLevelResponse {
        level: services
            .membership
            .raise_level(&caller().name(&request.actor))
            .await?,
    })
}

/// Changes the membership, for clients and for other nodes.
#[derive(Clone)]
pub struct Membership {
    pub cluster: Cluster,
    /// This node's own name and addresses, and the segments that it can reach.
    pub me: NodeInfo,
}

impl Membership {
    /// Joins the site of the node at `to` and streams each stage. The join continues if the client
    /// disconnects.
    pub fn join(&self, to: String, code: Option<JoinCode>) -> JoinStages {
        let (out, stages) = mpsc::channel(JOIN_QUEUE_LEN);
        let membership = self.clone();
        spawn(async move {
            membership
                .join_with_progress(&to, code.as_ref(), &out)
                .await
        });
        ReceiverStream::new(stages)
    }

    async fn join_with_progress(
        &self,
        to: &str,
        code: Option<&JoinCode>,
        out: &mpsc::Sender<Result<v1::JoinClusterResponse, tonic::Status>>,
    ) {
        let progress = |stage: JoinStage| {
            let (node_id, message) = match stage {
                JoinStage::Admitted { node_id } => (node_id, format!("admitted as node {node_id}")),
                JoinStage::Learner => (NodeId(0), "joined as a learner; catching up".to_owned()),
                JoinStage::Standby => {
                    (NodeId(0), "caught up and can own segments; has no vote at present (see `labkeeper cluster voters`)".to_owned())
                }
                JoinStage::Voter => (NodeId(0), "joined as a voter".to_owned()),
            };
            // All three stages fit into the channel, so this fails only if the client has
            // disconnected.
            let _ = out.try_send(Ok(v1::JoinClusterResponse {
                stage: stage.as_str().to_owned(),
                node_id: node_id.0,
                message,
            }));
        };

        if let Err(error) = self
            .cluster
            .join_with(to, code, self.me.clone(), progress)
            .await
        {
            let _ = out.send(Err(cluster_error(error).into())).await;
        }
    }

    /// Removes a node by name.
    ///
    /// # Errors
    /// Fails if the node does not exist or is the only voter, or if no quorum commits the change.
    pub async fn leave(&self, name: &str, actor: &str) -> Result<(), ApiError> {
        let node_id = self.id_of(name)?;
        let request = v1::RemoveRequest {
            node_id: node_id.0,
            actor: actor.to_owned(),
        };
        let local = || async {
            self.cluster
                .remove(node_id, actor)
                .await
                .map(|()| v1::RemoveResponse {})
        };

        let removed = self
            .run_on_leader(request, local, |mut leader, request| async move {
                leader.remove(request).await
            })
            .await;

        match removed {
            // The id was valid a moment ago. Either another client or the first attempt of this
            // call has removed the node.
            Err(error) if error.code == ErrorCode::UnknownNode => Ok(()),
            removed => removed.map(drop),
        }
    }

    /// Transfers leadership to the named node. Returns the new term.
    ///
    /// # Errors
    /// Fails if the node does not exist or does not become leader in time.
    pub async fn transfer(&self, name: &str) -> Result<v1::TransferLeaderResponse, ApiError> {
        let node_id = self.id_of(name)?;
        let request = v1::TransferToRequest { node_id: node_id.0 };
        let local = || async {
            self.cluster
                .transfer(node_id)
                .await
                .map(|term| v1::TransferToResponse { term })
        };

        let transferred = self
            .run_on_leader(request, local, |mut leader, request| async move {
                leader.transfer_to(request).await
            })
            .await?;

        Ok(v1::TransferLeaderResponse {
            leader: name.to_owned(),
            term: transferred.term,
        })
    }

    /// Asks the leader to raise the site's feature level. Returns the new level.
    ///
    /// # Errors
    /// Fails if any node, including the leader, is unreachable or does not support the level.
    pub async fn raise_level(&self, actor: &str) -> Result<u32, ApiError> {
        let request = v1::RaiseLevelToRequest {
            actor: actor.to_owned(),
        };
        let local = || async {
            self.cluster
                .raise_level(actor)
                .await
                .map(|level| v1::RaiseLevelToResponse {
                    level: level.number(),
                })
        };

        let raised = self
            .run_on_leader(request, local, |mut leader, request| async move {
                leader.raise_level_to(request).await
            })
            .await?;

        // A leader of an older version reports success at the newest level that it supports.
        if raised.level < FeatureLevel::NEWEST.number() {
            let level = raised.level;
            let newest = FeatureLevel::NEWEST;
            let message = format!(
                "the site has feature level {level}, not {newest}: the leader runs an older version, so upgrade it first"
            );
            return Err(ApiError::new(ErrorCode::NodeTooOld, message));
        }

        Ok(raised.level)
    }

    /// Assigns a node id to a joining node. If the node presents a join code, it also gets the
    /// site's keys.
    ///
    /// # Errors
    /// Fails if the request is malformed, the name is taken, or there is no leader.
    pub async fn admit(
        &self,
        request: v1::AdmitRequest,
        arrival: &ConnectionInfo,
    ) -> Result<v1::AdmitResponse, ApiError> {
        let bad_request = |message: String| ApiError::new(ErrorCode::BadRequest, message);
        let name =
            Name::new(&request.name).map_err(|error| bad_request(format!("name: {error}")))?;
        let instance = CommandId::parse(&request.instance)
            .ok_or_else(|| bad_request("instance: not a UUID".into()))?
            .0;
        let node = NodeInfo {
            name,
            instance,
            grpc: request.grpc,
            http: request.http,
            reach: request.reach,
            driver_digests: [].into(),
        };

        // Version 0.1 sends no feature level and supports level 1. A node with a newer level
        // supports all levels that this node does.
        let newest = if request.level == 0 {
            FeatureLevel::One
        } else {
            FeatureLevel::from_number(request.level).unwrap_or(FeatureLevel::NEWEST)
        };
        let ticket = arrival
            .key
            .filter(|_| !request.code.is_empty())
            .map(|key| JoinTicket {
                code: Fingerprint::of(&request.code).0,
                key: key.0,
            });

        let (identity, level) = self
            .cluster
            .admit(node, newest, ticket)
            .await
            .map_err(cluster_error)?;
        let keys = ticket
            .map(|_| self.cluster.keyring().export_site_keys())
            .transpose()
            .map_err(key_error)?;

        Ok(v1::AdmitResponse {
            node_id: identity.node_id.0,
            site_id: CommandId(identity.site_id).to_string(),
            level: level.number(),
            keys,
        })
    }

    /// Asks the leader to make an admitted node a member: a voter if the cluster size allows it,
    /// otherwise a learner.
    ///
    /// # Errors
    /// Fails if the node is unreachable or cannot catch up, or if another membership change is in
    /// progress.
    pub async fn promote(
        &self,
        request: v1::PromoteRequest,
    ) -> Result<v1::PromoteResponse, ApiError> {
        let node_id = request.node_id;
        let grpc = request.grpc.clone();
        let local = || async {
            self.cluster
                .promote(NodeId(node_id), &grpc)
                .await
                .map(|is_voter| v1::PromoteResponse { learner: !is_voter })
        };

        self.run_on_leader(request, local, |mut leader, request| async move {
            leader.promote(request).await
        })
        .await
    }

    /// Runs a leader-only operation: `local` if this node is the leader, otherwise `remote`.
    ///
    /// Retries if the connection breaks, because the first call after a partition is the one that
    /// finds the old connection dead. Retrying is safe: each operation either names a node by id or
    /// is idempotent.
    async fn run_on_leader<R: Clone, T, H, L>(
        &self,
        request: R,
        local: impl Fn() -> H,
        remote: impl Fn(LeaderClient, R) -> L,
    ) -> Result<T, ApiError>
    where
        H: Future<Output = Result<T, ClusterError>>,
        L: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        let mut connection_error = None;

        loop {
            let result = match self.remote_leader() {
                Ok(None) => local().await.map_err(cluster_error),
                Ok(Some((address, leader))) => match remote(leader, request.clone()).await {
                    Ok(result) => return Ok(result.into_inner()),
                    Err(status) if status.code() == tonic::Code::Unimplemented => {
                        Err(ApiError::new(
                            ErrorCode::NodeTooOld,
                            format!(
                                "the leader at {address} runs an older version that does not support this request"
                            ),
                        ))
                    }
                    Err(status) => match Cluster::from_status(&address, &status) {
                        error @ ClusterError::Unreachable { .. } => {
                            Err(connection_error.insert(cluster_error(error)).clone())
                        }
                        error => Err(cluster_error(error)),
                    },
                },
                Err(error) => Err(error),
            };

            match (result, &connection_error) {
                // The operation may have succeeded, or the next leader may not be known yet.
                (Err(error), Some(last_error))
                    if matches!(error.code, ErrorCode::NodeUnreachable | ErrorCode::NoLeader) =>
                {
                    if Instant::now() > deadline {
                        return Err(last_error.clone());
                    }
                    sleep(RETRY_DELAY).await;
                }
                (result, _) => return result,
            }
        }
    }

    /// Returns the leader's address and a client for it, or `None` if this node is the leader.
    fn remote_leader(&self) -> Result<Option<(String, LeaderClient)>, ApiError> {
        let status = self.cluster.status();
        if status.node_id.is_none() {
            return Err(ApiError::new(
                ErrorCode::NotInitialised,
                "this node belongs to no cluster",
            ));
        }

        let leader = status
            .leader
            .ok_or_else(|| ApiError::new(ErrorCode::NoLeader, "no leader is known to this node"))?;
        if status.node_id == Some(leader) {
            return Ok(None);
        }

        let address = self.cluster.address_of(leader);
        let address = address.ok_or_else(|| {
            ApiError::new(
                ErrorCode::NoLeader,
                "the leader's address is not known to this node",
            )
        })?;

        let client = self.cluster.peer(&address).map_err(cluster_error)?;
        Ok(Some((address, client)))
    }

    fn id_of(&self, name: &str) -> Result<NodeId, ApiError> {
        let id = self
            .cluster
            .read(|machine| machine.node_by_name(name).map(|(id, _)| id));
        id.ok_or_else(|| {
            ApiError::new(
                ErrorCode::UnknownNode,
                format!("the site has no node {name:?}"),
            )
        })
    }
}
