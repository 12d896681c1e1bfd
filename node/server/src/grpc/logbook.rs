//! gRPC handlers of `LogbookService`. Each one delegates to the service's module.

use crate::Handlers;
use labkeeper_api::logbook;
use labkeeper_proto::v1;
use labkeeper_proto::v1::logbook_service_server::LogbookService;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl LogbookService for Handlers {
    async fn list_logbook(&self, request: Request<v1::ListLogbookRequest>) -> Result<Response<v1::ListLogbookResponse>, Status> {
        Ok(Response::new(logbook::list(&self.cluster, request.into_inner()).await?))
    }

    async fn add_note(&self, request: Request<v1::AddNoteRequest>) -> Result<Response<v1::NoteResponse>, Status> {
        Ok(Response::new(logbook::add(&self.cluster, request.into_inner()).await?))
    }

    async fn edit_note(&self, request: Request<v1::EditNoteRequest>) -> Result<Response<v1::NoteResponse>, Status> {
        Ok(Response::new(logbook::edit(&self.cluster, request.into_inner()).await?))
    }

    async fn prune_logbook(&self, request: Request<v1::PruneLogbookRequest>) -> Result<Response<v1::PruneLogbookResponse>, Status> {
        Ok(Response::new(logbook::prune(&self.cluster, request.into_inner()).await?))
    }
}
