//! `PeerService`: the calls that nodes make to each other. Leader-only calls are served or rejected
//! here, and never forwarded again.

use labkeeper_api::error::ApiError;
use labkeeper_api::keys::arrival;
use labkeeper_api::services::Services;
use labkeeper_field::telemetry::{file_sync, history_sync, relay, run_files};
use labkeeper_host::task::spawn;
use labkeeper_model::{ErrorCode, NodeId};
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_server::PeerService;
use labkeeper_raft::{Cluster, ClusterError};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// Messages queued between a relay's task and its connection. Later samples are conflated.
const RELAY_QUEUE: usize = 1;

pub(super) struct Peer(pub(super) Services);

impl std::ops::Deref for Peer {
    type Target = Services;
    fn deref(&self) -> &Services {
        &self.0
    }
}

#[tonic::async_trait]
impl PeerService for Peer {
    type WatchOwnedStream = ReceiverStream<Result<v1::WatchOwnedResponse, Status>>;

    async fn propose(
        &self,
        request: Request<v1::ProposeRequest>,
    ) -> Result<Response<v1::ProposeResponse>, Status> {
        Ok(Response::new(
            self.cluster.serve_propose(request.into_inner()).await,
        ))
    }

    async fn read_index(
        &self,
        _request: Request<v1::ReadIndexRequest>,
    ) -> Result<Response<v1::ReadIndexResponse>, Status> {
        // The request's `lease` is accepted and ignored. A quorum confirms every read (ADR 0048).
        let index = self
            .cluster
            .read_index_local()
            .await
            .map_err(|error| Cluster::to_status(&error.into()))?;
        Ok(Response::new(v1::ReadIndexResponse { index }))
    }

    async fn admit(
        &self,
        request: Request<v1::AdmitRequest>,
    ) -> Result<Response<v1::AdmitResponse>, Status> {
        Ok(Response::new(
            self.membership
                .admit(request.get_ref().clone(), arrival(&request)?)
                .await
                .map_err(peer_status)?,
        ))
    }

    async fn fetch_keys(
        &self,
        request: Request<v1::FetchKeysRequest>,
    ) -> Result<Response<v1::SiteKeys>, Status> {
        self.cluster
            .keys_for(arrival(&request)?)
            .map(Response::new)
            .map_err(|error| Cluster::to_status(&error))
    }

    async fn promote(
        &self,
        request: Request<v1::PromoteRequest>,
    ) -> Result<Response<v1::PromoteResponse>, Status> {
        Ok(Response::new(
            self.membership
                .promote(request.into_inner())
                .await
                .map_err(peer_status)?,
        ))
    }

    async fn remove(
        &self,
        request: Request<v1::RemoveRequest>,
    ) -> Result<Response<v1::RemoveResponse>, Status> {
        self.cluster
            .remove(NodeId(request.get_ref().node_id), &request.get_ref().actor)
            .await
            .map_err(|error| Cluster::to_status(&error))?;
        Ok(Response::new(v1::RemoveResponse {}))
    }

    async fn transfer_to(
        &self,
        request: Request<v1::TransferToRequest>,
    ) -> Result<Response<v1::TransferToResponse>, Status> {
        let term = self
            .cluster
            .transfer(NodeId(request.get_ref().node_id))
            .await
            .map_err(|error| Cluster::to_status(&error))?;
        Ok(Response::new(v1::TransferToResponse { term }))
    }

    async fn prepare_level(
        &self,
        request: Request<v1::PrepareLevelRequest>,
    ) -> Result<Response<v1::PrepareLevelResponse>, Status> {
        let v1::PrepareLevelRequest { level, write } = request.into_inner();
        self.cluster
            .prepare_level(level, write)
            .map_err(|error| Cluster::to_status(&error))?;
        Ok(Response::new(v1::PrepareLevelResponse {}))
    }

    async fn raise_level_to(
        &self,
        request: Request<v1::RaiseLevelToRequest>,
    ) -> Result<Response<v1::RaiseLevelToResponse>, Status> {
        let level = self
            .cluster
            .raise_level(&request.get_ref().actor)
            .await
            .map_err(|error| Cluster::to_status(&error))?;
        Ok(Response::new(v1::RaiseLevelToResponse {
            level: level.number(),
        }))
    }

    async fn compare_sites(
        &self,
        request: Request<v1::CompareSitesRequest>,
    ) -> Result<Response<v1::CompareSitesResponse>, Status> {
        let arrival = arrival(&request)?.clone();
        let is_trusted = self.cluster.trusts_caller(&arrival);
        let mut request = request.into_inner();
        if !is_trusted {
            // The address goes into an alarm, whose text an unauthenticated caller must not choose.
            request.grpc = arrival
                .address
                .map(|address| address.ip().to_string())
                .unwrap_or_default();
        }

        Ok(Response::new(
            self.cluster.serve_compare_sites(&request, is_trusted),
        ))
    }

    async fn compare(
        &self,
        request: Request<v1::CompareRequest>,
    ) -> Result<Response<v1::CompareResponse>, Status> {
        self.cluster
            .serve_compare(request.get_ref())
            .map(Response::new)
            .map_err(|error| Cluster::to_status(&error))
    }

    async fn get_node_state(
        &self,
        request: Request<v1::GetNodeStateRequest>,
    ) -> Result<Response<v1::GetNodeStateResponse>, Status> {
        if self.cluster.trusts_caller(arrival(&request)?) {
            self.status.peers.note_caller(&self.cluster, &request);
        }
        Ok(Response::new(self.cluster.filter_state_for(
            arrival(&request)?,
            self.status.node_state(),
        )))
    }

    async fn watch_owned(
        &self,
        request: Request<v1::WatchOwnedRequest>,
    ) -> Result<Response<Self::WatchOwnedStream>, Status> {
        let Some(identity) = self.cluster.identity() else {
            return Err(peer_status(ApiError::new(
                ErrorCode::NotInitialised,
                "this node belongs to no cluster",
            )));
        };

        tracing::debug!(
            node = request.get_ref().node,
            "a peer subscribed to this node's samples"
        );

        let (out, stream) = mpsc::channel(RELAY_QUEUE);
        let me = identity.node_id;
        let cluster = Cluster::clone(&self.cluster);
        let stop = self.stop.clone();
        let v1::WatchOwnedRequest {
            origin,
            next_change,
            accepts_encoded,
            ..
        } = request.into_inner();

        match origin {
            Some(origin) => spawn(stop.run_until_cancelled_owned(relay::forward(
                NodeId(origin),
                next_change,
                me,
                cluster,
                out,
            ))),
            None => {
                let serve = relay::serve(
                    self.tags.latest.clone(),
                    next_change,
                    accepts_encoded,
                    me,
                    cluster,
                    out,
                );
                spawn(stop.run_until_cancelled_owned(serve))
            }
        };

        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn read_owned(
        &self,
        request: Request<v1::ReadOwnedRequest>,
    ) -> Result<Response<v1::ReadOwnedResponse>, Status> {
        Ok(Response::new(
            self.tags.serve_read_owned(request.get_ref()).await?,
        ))
    }

    async fn pull_audit(
        &self,
        request: Request<v1::PullAuditRequest>,
    ) -> Result<Response<v1::PullAuditResponse>, Status> {
        self.cluster
            .serve_pull_audit(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_run_files(
        &self,
        request: Request<v1::ListRunFilesRequest>,
    ) -> Result<Response<v1::ListRunFilesResponse>, Status> {
        self.run_files()
            .serve_list(request.into_inner())
            .map(Response::new)
            .map_err(|error| run_files::to_status(&error))
    }

    async fn pull_run_file(
        &self,
        request: Request<v1::PullRunFileRequest>,
    ) -> Result<Response<v1::PullRunFileResponse>, Status> {
        self.run_files()
            .serve_pull(request.into_inner())
            .await
            .map(Response::new)
            .map_err(|error| run_files::to_status(&error))
    }

    async fn copy_run_file(
        &self,
        request: Request<v1::CopyRunFileRequest>,
    ) -> Result<Response<v1::CopyRunFileResponse>, Status> {
        self.run_files()
            .serve_copy(request.into_inner())
            .await
            .map(Response::new)
            .map_err(|error| run_files::to_status(&error))
    }

    async fn pull_history(
        &self,
        request: Request<v1::PullHistoryRequest>,
    ) -> Result<Response<v1::PullHistoryResponse>, Status> {
        let serving = history_sync::serve(self.history.recorder().clone(), request.into_inner());
        let stopped = || Status::unavailable("the node is shutting down");
        let served = self
            .stop
            .run_until_cancelled(serving)
            .await
            .ok_or_else(stopped)?;
        served
            .map(Response::new)
            .map_err(|error| Status::internal(error.to_string()))
    }

    async fn compare_history(
        &self,
        request: Request<v1::CompareHistoryRequest>,
    ) -> Result<Response<v1::CompareHistoryResponse>, Status> {
        let compared =
            file_sync::compare(self.history.recorder().clone(), request.into_inner()).await;
        compared
            .map(Response::new)
            .map_err(|error| Status::internal(error.to_string()))
    }

    async fn pull_history_file(
        &self,
        request: Request<v1::PullHistoryFileRequest>,
    ) -> Result<Response<v1::PullHistoryFileResponse>, Status> {
        let served = file_sync::serve(self.history.recorder().clone(), request.into_inner()).await;
        served
            .map(Response::new)
            .map_err(|error| Status::internal(error.to_string()))
    }
}

/// Converts an error to the status format that nodes use among themselves.
fn peer_status(error: ApiError) -> Status {
    Cluster::to_status(&ClusterError::Remote {
        code: error.code,
        message: error.message,
    })
}
