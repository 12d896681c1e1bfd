//! The gRPC handler of the array service.

use crate::Handlers;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use labkeeper_api::arrays;
use labkeeper_proto::v1;
use labkeeper_proto::v1::array_service_server::ArrayService;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl ArrayService for Handlers {
    type GetArrayStream = BoxStream<'static, Result<v1::GetArrayResponse, Status>>;

    async fn get_array(&self, request: Request<v1::GetArrayRequest>) -> Result<Response<Self::GetArrayStream>, Status> {
        let messages = arrays::get(self, request.into_inner()).await?;
        Ok(Response::new(messages.map_err(Status::from).boxed()))
    }
}
