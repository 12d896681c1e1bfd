//! gRPC handlers of `HistoryService`.

use crate::Handlers;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use labkeeper_api::auth::caller;
use labkeeper_api::history::ingest::Import;
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_server::HistoryService;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

#[tonic::async_trait]
impl HistoryService for Handlers {
    type QueryHistoryStream = BoxStream<'static, Result<v1::QueryHistoryResponse, Status>>;
    type FollowHistoryStream = BoxStream<'static, Result<v1::FollowHistoryResponse, Status>>;
    type ExportHistoryStream = BoxStream<'static, Result<v1::ExportHistoryResponse, Status>>;

    type CheckHistoryStream = BoxStream<'static, Result<v1::CheckHistoryResponse, Status>>;
    type IngestHistoryStream = BoxStream<'static, Result<v1::IngestHistoryResponse, Status>>;

    async fn query_history(&self, request: Request<v1::QueryHistoryRequest>) -> Result<Response<Self::QueryHistoryStream>, Status> {
        let messages = self.history.query(request.get_ref()).await?;
        Ok(Response::new(ReceiverStream::new(messages).map_err(Status::from).boxed()))
    }

    async fn follow_history(&self, request: Request<v1::FollowHistoryRequest>) -> Result<Response<Self::FollowHistoryStream>, Status> {
        let receiver = self.history.follow(request.get_ref()).await?;
        Ok(Response::new(ReceiverStream::new(receiver).map_err(Status::from).boxed()))
    }

    async fn export_history(&self, request: Request<v1::ExportHistoryRequest>) -> Result<Response<Self::ExportHistoryStream>, Status> {
        let receiver = self.history.export(request.into_inner()).await?;
        Ok(Response::new(ReceiverStream::new(receiver).map_err(Status::from).boxed()))
    }

    async fn check_history(&self, request: Request<v1::CheckHistoryRequest>) -> Result<Response<Self::CheckHistoryStream>, Status> {
        let receiver = self.history.check(request.into_inner().read)?;
        Ok(Response::new(ReceiverStream::new(receiver).map(Ok).boxed()))
    }

    async fn ingest_history(
        &self,
        request: Request<Streaming<v1::IngestHistoryRequest>>,
    ) -> Result<Response<Self::IngestHistoryStream>, Status> {
        let caller = caller();
        let initial = (request.into_inner(), Import::new(self.history.clone(), self.cluster.clone()), self.history.acquire_query_slot()?);
        let responses = futures::stream::try_unfold(initial, move |(mut messages, mut import, permit)| {
            caller.scope(async move {
                let Some(message) = messages.message().await? else { return Ok(None) };
                Ok(Some((import.import_message(message).await?, (messages, import, permit))))
            })
        });
        Ok(Response::new(responses.boxed()))
    }
}
