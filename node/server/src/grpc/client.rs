//! gRPC handlers of the tag, command, site and cluster services. Each one delegates to the service's module.

use super::pre_encoded::PreEncodedStream;
use crate::Handlers;
use futures::stream::Empty;
use labkeeper_api::auth::caller;
use labkeeper_api::commands::list_limit;
use labkeeper_api::commit::authorize_via_log;
use labkeeper_api::drain::{self, Drain};
use labkeeper_api::site_request::SiteRequest;
use labkeeper_api::{operate, set_and_measure, site};
use labkeeper_model::access::Permission;
use labkeeper_proto::v1;
use labkeeper_proto::v1::cluster_service_server::ClusterService;
use labkeeper_proto::v1::command_service_server::CommandService;
use labkeeper_proto::v1::site_service_server::SiteService;
use labkeeper_proto::v1::tag_service_server::TagService;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// Messages queued between a drain's task and its connection. Each message has the complete progress, so skipping one loses nothing.
const DRAIN_QUEUE: usize = 1;

#[tonic::async_trait]
impl TagService for Handlers {
    /// A placeholder. The response body is replaced with pre-encoded messages.
    type WatchTagsStream = Empty<Result<v1::WatchTagsResponse, Status>>;

    async fn get_tags(&self, request: Request<v1::GetTagsRequest>) -> Result<Response<v1::GetTagsResponse>, Status> {
        Ok(Response::new(self.tags.get(request.get_ref()).await?))
    }

    async fn measure_tags(&self, request: Request<v1::MeasureTagsRequest>) -> Result<Response<v1::MeasureTagsResponse>, Status> {
        Ok(Response::new(self.tags.measure_for_caller(&self.cluster, request.get_ref()).await?))
    }

    async fn set_and_measure(&self, request: Request<v1::SetAndMeasureRequest>) -> Result<Response<v1::SetAndMeasureResponse>, Status> {
        Ok(Response::new(set_and_measure::serve(self, request.into_inner()).await?))
    }

    async fn watch_tags(&self, request: Request<v1::WatchTagsRequest>) -> Result<Response<Self::WatchTagsStream>, Status> {
        let v1::WatchTagsRequest { selectors, rate_hz_max, page_size, columns } = request.into_inner();
        let watcher = self.tags.watch(selectors, rate_hz_max)?;
        let mut response = Response::new(futures::stream::empty());
        response.extensions_mut().insert(PreEncodedStream { watcher, page_size, columns, stop: self.stop.clone() });
        Ok(response)
    }
}

#[tonic::async_trait]
impl CommandService for Handlers {
    async fn set_setpoint(&self, request: Request<v1::SetSetpointRequest>) -> Result<Response<v1::SetSetpointResponse>, Status> {
        let command = self.commands.set(request.into_inner()).await?;
        Ok(Response::new(v1::SetSetpointResponse { command: Some(command) }))
    }

    async fn run_action(&self, request: Request<v1::RunActionRequest>) -> Result<Response<v1::RunActionResponse>, Status> {
        let command = self.commands.run(request.into_inner()).await?;
        Ok(Response::new(v1::RunActionResponse { command: Some(command) }))
    }

    async fn cancel_command(&self, request: Request<v1::CancelCommandRequest>) -> Result<Response<v1::CancelCommandResponse>, Status> {
        let command = self.commands.cancel(request.into_inner()).await?;
        Ok(Response::new(v1::CancelCommandResponse { command: Some(command) }))
    }

    async fn steer_ramp(&self, request: Request<v1::SteerRampRequest>) -> Result<Response<v1::SteerRampResponse>, Status> {
        Ok(Response::new(operate::steer(self, request.into_inner()).await?))
    }

    async fn select_tag(&self, request: Request<v1::SelectTagRequest>) -> Result<Response<v1::SelectTagResponse>, Status> {
        Ok(Response::new(operate::select(&self.cluster, request.into_inner()).await?))
    }

    async fn countersign_selection(
        &self,
        request: Request<v1::CountersignSelectionRequest>,
    ) -> Result<Response<v1::CountersignSelectionResponse>, Status> {
        Ok(Response::new(operate::countersign(&self.cluster, request.into_inner()).await?))
    }

    async fn deselect_tag(&self, request: Request<v1::DeselectTagRequest>) -> Result<Response<v1::DeselectTagResponse>, Status> {
        Ok(Response::new(operate::deselect(&self.cluster, request.into_inner()).await?))
    }

    async fn get_command(&self, request: Request<v1::GetCommandRequest>) -> Result<Response<v1::GetCommandResponse>, Status> {
        let command = self.commands.get(request.into_inner()).await?;
        Ok(Response::new(v1::GetCommandResponse { command: Some(command) }))
    }

    async fn list_commands(&self, request: Request<v1::ListCommandsRequest>) -> Result<Response<v1::ListCommandsResponse>, Status> {
        Ok(Response::new(v1::ListCommandsResponse { commands: self.commands.list(list_limit(request.get_ref().limit)) }))
    }
}

#[tonic::async_trait]
impl SiteService for Handlers {
    async fn get_site(&self, request: Request<v1::GetSiteRequest>) -> Result<Response<v1::GetSiteResponse>, Status> {
        Ok(Response::new(site::get(&self.cluster, request.get_ref())?))
    }

    async fn plan_site(&self, request: Request<v1::PlanSiteRequest>) -> Result<Response<v1::PlanSiteResponse>, Status> {
        Ok(Response::new(site::plan(&self.cluster, &self.tags, SiteRequest::decoded(request.into_inner())).await?))
    }

    async fn apply_site(&self, request: Request<v1::ApplySiteRequest>) -> Result<Response<v1::ApplySiteResponse>, Status> {
        Ok(Response::new(site::apply(&self.cluster, SiteRequest::decoded(request.into_inner())).await?))
    }
}

#[tonic::async_trait]
impl ClusterService for Handlers {
    type JoinClusterStream = ReceiverStream<Result<v1::JoinClusterResponse, Status>>;

    async fn init_cluster(&self, _: Request<v1::InitClusterRequest>) -> Result<Response<v1::InitClusterResponse>, Status> {
        Ok(Response::new(self.membership.init().await?))
    }

    async fn join_cluster(&self, request: Request<v1::JoinClusterRequest>) -> Result<Response<Self::JoinClusterStream>, Status> {
        Ok(Response::new(self.membership.join_or_replace(request.into_inner(), None)))
    }

    async fn leave_cluster(&self, request: Request<v1::LeaveClusterRequest>) -> Result<Response<v1::LeaveClusterResponse>, Status> {
        authorize_via_log(&self.cluster, Permission::Admin, "LeaveCluster", &request.get_ref().node, "").await?;
        self.cluster.read(|machine| labkeeper_api::voters::check_removal(machine, request.get_ref()))?;
        self.membership.leave(&request.get_ref().node, &caller().name(&request.get_ref().actor)).await?;
        Ok(Response::new(v1::LeaveClusterResponse {}))
    }

    async fn transfer_leader(&self, request: Request<v1::TransferLeaderRequest>) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        authorize_via_log(&self.cluster, Permission::Admin, "TransferLeader", &request.get_ref().node, "").await?;
        Ok(Response::new(self.membership.transfer(&request.get_ref().node).await?))
    }

    async fn set_allowed_voters(
        &self,
        request: Request<v1::SetAllowedVotersRequest>,
    ) -> Result<Response<v1::SetAllowedVotersResponse>, Status> {
        labkeeper_api::voters::set_allowed(&self.cluster, request.into_inner()).await?;
        Ok(Response::new(v1::SetAllowedVotersResponse {}))
    }

    async fn raise_level(&self, request: Request<v1::RaiseLevelRequest>) -> Result<Response<v1::RaiseLevelResponse>, Status> {
        authorize_via_log(&self.cluster, Permission::Admin, "RaiseLevel", "site", "").await?;
        let level = self.membership.raise_level(&caller().name(&request.get_ref().actor)).await?;
        Ok(Response::new(v1::RaiseLevelResponse { level }))
    }

    async fn correct_site_time(
        &self,
        request: Request<v1::CorrectSiteTimeRequest>,
    ) -> Result<Response<v1::CorrectSiteTimeResponse>, Status> {
        Ok(Response::new(labkeeper_api::site_time::correct(&self.cluster, request.into_inner()).await?))
    }

    async fn get_cluster_status(
        &self,
        request: Request<v1::GetClusterStatusRequest>,
    ) -> Result<Response<v1::GetClusterStatusResponse>, Status> {
        Ok(Response::new(self.status.cluster_status(request.get_ref().why)))
    }

    type DrainNodeStream = ReceiverStream<Result<v1::DrainNodeResponse, Status>>;

    async fn drain_node(&self, request: Request<v1::DrainNodeRequest>) -> Result<Response<Self::DrainNodeStream>, Status> {
        let drain = Drain::start(&self.cluster, request.into_inner()).await?;
        let (out, stream) = mpsc::channel(DRAIN_QUEUE);
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(drain.follow(out)));
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn undrain_node(&self, request: Request<v1::UndrainNodeRequest>) -> Result<Response<v1::UndrainNodeResponse>, Status> {
        drain::undrain(&self.cluster, request.into_inner()).await?;
        Ok(Response::new(v1::UndrainNodeResponse {}))
    }

    async fn confirm_hold(&self, request: Request<v1::ConfirmHoldRequest>) -> Result<Response<v1::ConfirmHoldResponse>, Status> {
        drain::confirm_hold(&self.cluster, &self.tags, request.into_inner()).await?;
        Ok(Response::new(v1::ConfirmHoldResponse {}))
    }
}
