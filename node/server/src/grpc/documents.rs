//! gRPC handlers of `DocumentService` and `ScreenService`. Each one delegates to the service's module.

use crate::Handlers;
use labkeeper_api::documents::{self, screens};
use labkeeper_proto::v1;
use labkeeper_proto::v1::document_service_server::DocumentService;
use labkeeper_proto::v1::screen_service_server::ScreenService;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl DocumentService for Handlers {
    async fn list_documents(&self, request: Request<v1::ListDocumentsRequest>) -> Result<Response<v1::ListDocumentsResponse>, Status> {
        Ok(Response::new(documents::list(&self.cluster, request.into_inner()).await?))
    }

    async fn get_document(&self, request: Request<v1::GetDocumentRequest>) -> Result<Response<v1::GetDocumentResponse>, Status> {
        Ok(Response::new(documents::get(&self.cluster, request.into_inner()).await?))
    }

    async fn save_document(&self, request: Request<v1::SaveDocumentRequest>) -> Result<Response<v1::SaveDocumentResponse>, Status> {
        Ok(Response::new(documents::save(&self.cluster, request.into_inner()).await?))
    }

    async fn delete_document(&self, request: Request<v1::DeleteDocumentRequest>) -> Result<Response<v1::DeleteDocumentResponse>, Status> {
        Ok(Response::new(documents::delete(&self.cluster, request.into_inner()).await?))
    }
}

#[tonic::async_trait]
impl ScreenService for Handlers {
    async fn list_screens(&self, request: Request<v1::ListScreensRequest>) -> Result<Response<v1::ListScreensResponse>, Status> {
        let request = request.into_inner();
        let store = screens::read_at_least(&self.cluster, request.min_version).await?;
        Ok(Response::new(screens::list(&store, request.unless_version)))
    }

    async fn get_screen(&self, request: Request<v1::GetScreenRequest>) -> Result<Response<v1::GetScreenResponse>, Status> {
        let request = request.into_inner();
        let store = screens::read_at_least(&self.cluster, request.min_version).await?;
        Ok(Response::new(screens::get(&self.cluster, &store, &request.name, request.revision)?))
    }

    async fn save_screen(&self, request: Request<v1::SaveScreenRequest>) -> Result<Response<v1::SaveScreenResponse>, Status> {
        Ok(Response::new(screens::save(&self.cluster, request.into_inner()).await?))
    }

    async fn get_image(&self, request: Request<v1::GetImageRequest>) -> Result<Response<v1::GetImageResponse>, Status> {
        let hash = request.into_inner().hash;
        let store = screens::read_with_image(&self.cluster, &hash).await?;
        Ok(Response::new(screens::image(&store, &hash)?))
    }
}
