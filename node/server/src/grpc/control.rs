//! gRPC handlers of `ControlService` and `InterlockService`. Each one delegates to the service's module.

use crate::Handlers;
use labkeeper_api::control::{self, SimpleControlOp};
use labkeeper_api::interlocks;
use labkeeper_proto::v1;
use labkeeper_proto::v1::control_service_server::ControlService;
use labkeeper_proto::v1::interlock_service_server::InterlockService;
use tonic::{Request, Response, Status};

type ControlResult = Result<Response<v1::ControlResponse>, Status>;
type InterlockResult = Result<Response<v1::InterlockResponse>, Status>;

impl Handlers {
    async fn simple_control_op(&self, op: SimpleControlOp, request: Request<v1::ControlDeedRequest>) -> ControlResult {
        Ok(Response::new(control::run_simple_op(&self.cluster, op, request.into_inner()).await?))
    }
}

#[tonic::async_trait]
impl ControlService for Handlers {
    async fn list_control(&self, _: Request<v1::ListControlRequest>) -> Result<Response<v1::ListControlResponse>, Status> {
        Ok(Response::new(control::list(&self.cluster)))
    }

    async fn take_control(&self, request: Request<v1::TakeControlRequest>) -> ControlResult {
        Ok(Response::new(control::take(&self.cluster, request.into_inner()).await?))
    }

    async fn renew_control(&self, request: Request<v1::RenewControlRequest>) -> ControlResult {
        Ok(Response::new(control::renew(&self.cluster, request.into_inner()).await?))
    }

    async fn give_control(&self, request: Request<v1::ControlDeedRequest>) -> ControlResult {
        self.simple_control_op(SimpleControlOp::Release, request).await
    }

    async fn ask_for_control(&self, request: Request<v1::ControlDeedRequest>) -> ControlResult {
        self.simple_control_op(SimpleControlOp::Request, request).await
    }

    async fn break_control(&self, request: Request<v1::ControlDeedRequest>) -> ControlResult {
        self.simple_control_op(SimpleControlOp::Break, request).await
    }
}

#[tonic::async_trait]
impl InterlockService for Handlers {
    async fn list_interlocks(&self, _: Request<v1::ListInterlocksRequest>) -> Result<Response<v1::ListInterlocksResponse>, Status> {
        Ok(Response::new(interlocks::list(&self.cluster)))
    }

    async fn reset_interlock(&self, request: Request<v1::ResetInterlockRequest>) -> InterlockResult {
        Ok(Response::new(interlocks::reset(&self.cluster, request.into_inner()).await?))
    }

    async fn defeat_interlock(&self, request: Request<v1::DefeatInterlockRequest>) -> InterlockResult {
        Ok(Response::new(interlocks::defeat(&self.cluster, request.into_inner()).await?))
    }

    async fn restore_interlock(&self, request: Request<v1::RestoreInterlockRequest>) -> InterlockResult {
        Ok(Response::new(interlocks::restore(&self.cluster, request.into_inner()).await?))
    }

    async fn explain_tag(&self, request: Request<v1::ExplainTagRequest>) -> Result<Response<v1::ExplainTagResponse>, Status> {
        Ok(Response::new(interlocks::explain(&self.tags, request.get_ref())?))
    }
}
