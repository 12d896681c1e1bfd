//! gRPC handlers of `NoticeService`, for notifications. Each one delegates to the service's module.

use crate::Handlers;
use labkeeper_api::notifications;
use labkeeper_proto::v1;
use labkeeper_proto::v1::notice_service_server::NoticeService;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl NoticeService for Handlers {
    async fn list_notices(&self, _: Request<v1::ListNoticesRequest>) -> Result<Response<v1::ListNoticesResponse>, Status> {
        Ok(Response::new(notifications::list(&self.cluster)))
    }

    async fn test_notice_route(
        &self,
        request: Request<v1::TestNoticeRouteRequest>,
    ) -> Result<Response<v1::TestNoticeRouteResponse>, Status> {
        Ok(Response::new(notifications::send_test(&self.cluster, request.into_inner()).await?))
    }
}
