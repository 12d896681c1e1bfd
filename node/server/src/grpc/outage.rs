//! gRPC handlers of `OutageService`. Each one delegates to the service's module.

use crate::Handlers;
use labkeeper_api::outage;
use labkeeper_proto::v1;
use labkeeper_proto::v1::outage_service_server::OutageService;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl OutageService for Handlers {
    async fn list_suspended_work(
        &self,
        _: Request<v1::ListSuspendedWorkRequest>,
    ) -> Result<Response<v1::ListSuspendedWorkResponse>, Status> {
        Ok(Response::new(outage::list(&self.tags).await?))
    }

    async fn resume_work(&self, request: Request<v1::ResolveWorkRequest>) -> Result<Response<v1::ResolveWorkResponse>, Status> {
        Ok(Response::new(outage::resolve(self, request.into_inner(), true).await?))
    }

    async fn end_work(&self, request: Request<v1::ResolveWorkRequest>) -> Result<Response<v1::ResolveWorkResponse>, Status> {
        Ok(Response::new(outage::resolve(self, request.into_inner(), false).await?))
    }
}
