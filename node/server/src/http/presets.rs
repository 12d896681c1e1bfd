//! HTTP routes for presets and their restores. Each one delegates to its service. A query has the fields of the request message.

use super::HttpState;
use super::documents::parse_large;
use super::route_table::Routes;
use super::routes::{Body, JsonResult, Parameters, parameters, parse};
use axum::Json;
use axum::extract::State;
use labkeeper_api::presets;
use labkeeper_proto::{Call, v1};

pub(super) fn router() -> Routes<HttpState> {
    Routes::new()
        .get("/presets", Call::ListPresets, list)
        .get("/presets/get", Call::GetPreset, get)
        .get("/presets/compare", Call::ComparePreset, compare)
        .post("/presets/capture", Call::CapturePreset, capture)
        .post("/presets/save", Call::SavePreset, save)
        .get("/restores", Call::ListRestores, list_restores)
        .post("/restores/start", Call::StartRestore, start)
        .post("/restores/cancel", Call::CancelRestore, cancel)
}

async fn list(State(state): State<HttpState>) -> JsonResult<v1::ListPresetsResponse> {
    Ok(Json(presets::list(&state.services.cluster).await))
}

async fn get(State(state): State<HttpState>, query: Parameters<v1::GetPresetRequest>) -> JsonResult<v1::GetPresetResponse> {
    Ok(Json(presets::get(&state.services.cluster, parameters(query)?).await?))
}

async fn compare(State(state): State<HttpState>, query: Parameters<v1::ComparePresetRequest>) -> JsonResult<v1::ComparePresetResponse> {
    Ok(Json(presets::compare::compare(&state.services, parameters(query)?).await?))
}

async fn capture(State(state): State<HttpState>, body: Body) -> JsonResult<v1::CapturePresetResponse> {
    Ok(Json(presets::capture::capture(&state.services, parse_large(body)?).await?))
}

async fn save(State(state): State<HttpState>, body: Body) -> JsonResult<v1::SavePresetResponse> {
    Ok(Json(presets::save(&state.services.cluster, parse_large(body)?).await?))
}

async fn list_restores(State(state): State<HttpState>, query: Parameters<v1::ListRestoresRequest>) -> JsonResult<v1::ListRestoresResponse> {
    Ok(Json(presets::restores::list(&state.services.cluster, parameters(query)?).await?))
}

async fn start(State(state): State<HttpState>, body: Body) -> JsonResult<v1::StartRestoreResponse> {
    Ok(Json(presets::restores::start(&state.services, parse_large(body)?).await?))
}

async fn cancel(State(state): State<HttpState>, body: Body) -> JsonResult<v1::CancelRestoreResponse> {
    Ok(Json(presets::restores::cancel(&state.services, parse(body)?).await?))
}
