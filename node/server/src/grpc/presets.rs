//! gRPC handlers of `PresetService`. Each one delegates to the service's module.

use crate::Handlers;
use labkeeper_api::presets;
use labkeeper_proto::v1;
use labkeeper_proto::v1::preset_service_server::PresetService;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl PresetService for Handlers {
    async fn list_presets(&self, _request: Request<v1::ListPresetsRequest>) -> Result<Response<v1::ListPresetsResponse>, Status> {
        Ok(Response::new(presets::list(&self.cluster).await))
    }

    async fn get_preset(&self, request: Request<v1::GetPresetRequest>) -> Result<Response<v1::GetPresetResponse>, Status> {
        Ok(Response::new(presets::get(&self.cluster, request.into_inner()).await?))
    }

    async fn capture_preset(&self, request: Request<v1::CapturePresetRequest>) -> Result<Response<v1::CapturePresetResponse>, Status> {
        Ok(Response::new(presets::capture::capture(self, request.into_inner()).await?))
    }

    async fn save_preset(&self, request: Request<v1::SavePresetRequest>) -> Result<Response<v1::SavePresetResponse>, Status> {
        Ok(Response::new(presets::save(&self.cluster, request.into_inner()).await?))
    }

    async fn compare_preset(&self, request: Request<v1::ComparePresetRequest>) -> Result<Response<v1::ComparePresetResponse>, Status> {
        Ok(Response::new(presets::compare::compare(self, request.into_inner()).await?))
    }

    async fn start_restore(&self, request: Request<v1::StartRestoreRequest>) -> Result<Response<v1::StartRestoreResponse>, Status> {
        Ok(Response::new(presets::restores::start(self, request.into_inner()).await?))
    }

    async fn list_restores(&self, request: Request<v1::ListRestoresRequest>) -> Result<Response<v1::ListRestoresResponse>, Status> {
        Ok(Response::new(presets::restores::list(&self.cluster, request.into_inner()).await?))
    }

    async fn cancel_restore(&self, request: Request<v1::CancelRestoreRequest>) -> Result<Response<v1::CancelRestoreResponse>, Status> {
        Ok(Response::new(presets::restores::cancel(self, request.into_inner()).await?))
    }
}
