//! gRPC handlers of `RunService`, for the run journals of programs. Each one delegates to the service's module.

use crate::Handlers;
use labkeeper_api::runs;
use labkeeper_proto::v1;
use labkeeper_proto::v1::run_service_server::RunService;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl RunService for Handlers {
    async fn get_run(&self, request: Request<v1::GetRunRequest>) -> Result<Response<v1::GetRunResponse>, Status> {
        Ok(Response::new(runs::get(&self.cluster, request.into_inner()).await?))
    }

    async fn append_run(&self, request: Request<v1::AppendRunRequest>) -> Result<Response<v1::AppendRunResponse>, Status> {
        Ok(Response::new(runs::append(&self.cluster, request.into_inner()).await?))
    }
}
