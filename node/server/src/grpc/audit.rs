//! The gRPC handler of `AuditService`. It delegates to `labkeeper_api::audit`.

use crate::Handlers;
use labkeeper_api::audit;
use labkeeper_proto::v1;
use labkeeper_proto::v1::audit_service_server::AuditService;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl AuditService for Handlers {
    async fn list_audit(&self, request: Request<v1::ListAuditRequest>) -> Result<Response<v1::ListAuditResponse>, Status> {
        Ok(Response::new(audit::list(&self.cluster, request.into_inner()).await?))
    }
}
