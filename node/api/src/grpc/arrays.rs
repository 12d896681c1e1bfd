//! The gRPC handler of the array service.

use super::Services;
use crate::arrays;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use labkeeper_proto::v1;
use labkeeper_proto::v1::array_service_server::ArrayService;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl ArrayService for Services {
    type GetArrayStream = BoxStream<'static, Result<v1::GetArrayResponse, Status>>;

    async fn get_array(&self, request: Request<v1::GetArrayRequest>) -> Result<Response<Self::GetArrayStream>, Status> {
        let messages = arrays::get(self, request.into_inner()).await?;
        Ok(Response::new(messages.map_err(Status::from).boxed()))
    }
}
