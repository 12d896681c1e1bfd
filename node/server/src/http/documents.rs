//! HTTP routes for screens, presets and images. Each one delegates to its service.

use super::HttpState;
use super::read_only::ReadOnlyApi;
use super::route_table::Routes;
use super::routes::{Body, JsonResult, Parameters, parameters, parse};
use axum::Json;
use axum::extract::State;
use labkeeper_api::documents::{self, REQUEST_BYTES_MAX, screens};
use labkeeper_api::error::ApiError;
use labkeeper_model::ErrorCode;
use labkeeper_proto::{Call, v1};
use labkeeper_raft::run_blocking;
use serde::Deserialize;
use serde::de::DeserializeOwned;

pub(super) fn router() -> Routes<HttpState> {
    Routes::new()
        .get("/screens", Call::ListScreens, list_screens)
        .get("/screens/get", Call::GetScreen, get_screen)
        .post("/screens/save", Call::SaveScreen, save_screen)
        .get("/images", Call::GetImage, get_image)
        .get("/documents", Call::ListDocuments, list)
        .get("/documents/get", Call::GetDocument, get)
        .post("/documents/save", Call::SaveDocument, save)
        .post("/documents/delete", Call::DeleteDocument, delete)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ScreensQuery {
    #[serde(default)]
    min_version: u64,
    unless_version: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ScreenQuery {
    name: String,
    #[serde(default)]
    revision: u64,
    #[serde(default)]
    min_version: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ImageQuery {
    hash: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DocumentsQuery {
    kind: String,
    #[serde(default)]
    linearizable: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DocumentQuery {
    kind: String,
    name: String,
    #[serde(default)]
    revision: u64,
    #[serde(default)]
    linearizable: bool,
}

/// Parses a request that may contain a whole document. Parsing takes many times the memory of the body.
pub(super) fn parse_large<T: DeserializeOwned>(body: Body) -> Result<T, ApiError> {
    if body.as_ref().is_ok_and(|bytes| bytes.len() > REQUEST_BYTES_MAX) {
        return Err(ApiError::new(ErrorCode::TooLarge, format!("body: larger than the limit of {REQUEST_BYTES_MAX} bytes")));
    }
    run_blocking(|| parse(body))
}

pub(super) async fn list_screens(State(api): State<ReadOnlyApi>, query: Parameters<ScreensQuery>) -> JsonResult<v1::ListScreensResponse> {
    let ScreensQuery { min_version, unless_version } = parameters(query)?;
    Ok(Json(api.screens(min_version, unless_version).await?))
}

pub(super) async fn get_screen(State(api): State<ReadOnlyApi>, query: Parameters<ScreenQuery>) -> JsonResult<v1::GetScreenResponse> {
    let ScreenQuery { name, revision, min_version } = parameters(query)?;
    Ok(Json(api.screen(&name, revision, min_version).await?))
}

pub(super) async fn get_image(State(api): State<ReadOnlyApi>, query: Parameters<ImageQuery>) -> JsonResult<v1::GetImageResponse> {
    let ImageQuery { hash } = parameters(query)?;
    Ok(Json(api.image(&hash).await?))
}

async fn save_screen(State(state): State<HttpState>, body: Body) -> JsonResult<v1::SaveScreenResponse> {
    Ok(Json(screens::save(&state.services.cluster, parse_large(body)?).await?))
}

async fn list(State(state): State<HttpState>, query: Parameters<DocumentsQuery>) -> JsonResult<v1::ListDocumentsResponse> {
    let DocumentsQuery { kind, linearizable } = parameters(query)?;
    Ok(Json(documents::list(&state.services.cluster, v1::ListDocumentsRequest { kind, linearizable }).await?))
}

async fn get(State(state): State<HttpState>, query: Parameters<DocumentQuery>) -> JsonResult<v1::GetDocumentResponse> {
    let DocumentQuery { kind, name, revision, linearizable } = parameters(query)?;
    Ok(Json(documents::get(&state.services.cluster, v1::GetDocumentRequest { kind, name, revision, linearizable }).await?))
}

async fn save(State(state): State<HttpState>, body: Body) -> JsonResult<v1::SaveDocumentResponse> {
    Ok(Json(documents::save(&state.services.cluster, parse_large(body)?).await?))
}

async fn delete(State(state): State<HttpState>, body: Body) -> JsonResult<v1::DeleteDocumentResponse> {
    Ok(Json(documents::delete(&state.services.cluster, parse(body)?).await?))
}
