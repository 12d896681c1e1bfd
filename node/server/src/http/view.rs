//! The router of the read-only port (`listen.view`), and the routes that it shares with the main
//! port. All of them are `GET`, and their state type cannot propose changes.

use super::error::{HttpError, JsonResult};
use super::middleware::HttpAuthContext;
use super::read_only::ReadOnlyApi;
use super::request::{Parameters, query};
use super::route::authorized;
use super::{assets, health, lite, live};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use labkeeper_api::error::ApiError;
use labkeeper_model::ErrorCode;
use labkeeper_proto::{Call, v1};
use serde::Deserialize;

pub(super) fn router() -> Router<ReadOnlyApi> {
    Router::new()
        .route("/api/v1/access/me", authorized(Call::WhoAmI, get(who_am_i)))
        .route("/api/v1/tags", authorized(Call::GetTags, get(tags)))
        .route("/api/v1/alarms", authorized(Call::ListAlarms, get(alarms)))
        .route(
            "/api/v1/screens",
            authorized(Call::ListScreens, get(screens)),
        )
        .route(
            "/api/v1/screens/get",
            authorized(Call::GetScreen, get(screen)),
        )
        .route("/api/v1/images", authorized(Call::GetImage, get(image)))
        .route(
            "/api/v1/cluster",
            authorized(Call::GetClusterStatus, get(cluster)),
        )
        .route("/lite", authorized(Call::GetTags, get(lite::show)))
        // The socket authorizes itself.
        .route("/api/v1/live", get(live::upgrade))
        // These routes need no authentication.
        .route("/lite.css", get(lite::style))
        .route("/ca.crt", get(certificate))
        .route("/healthz", get(health::healthz))
        .fallback(assets::serve_read_only)
}

async fn who_am_i(
    State(api): State<ReadOnlyApi>,
    Extension(context): Extension<HttpAuthContext>,
) -> JsonResult<v1::WhoAmIResponse> {
    Ok(Json(v1::WhoAmIResponse {
        remote_view: true,
        closed: context.requires_token(),
        exposed: false,
        ..api.who_am_i()?
    }))
}

async fn cluster(State(api): State<ReadOnlyApi>) -> Json<v1::GetClusterStatusResponse> {
    Json(api.cluster())
}

/// Serves the CA certificate that browsers need to trust the site.
pub(super) async fn certificate(State(api): State<ReadOnlyApi>) -> Response {
    let no_certificate = || {
        HttpError(ApiError::new(
            ErrorCode::NotSecured,
            "the site has no certificate",
        ))
    };

    match api.certificate() {
        Some(pem) => (
            [
                (header::CONTENT_TYPE, "application/x-x509-ca-cert"),
                (header::CACHE_CONTROL, "no-cache"),
            ],
            pem,
        )
            .into_response(),
        None => (StatusCode::NOT_FOUND, no_certificate()).into_response(),
    }
}

pub(crate) async fn tags(
    State(api): State<ReadOnlyApi>,
    parameters: Parameters<Vec<(String, String)>>,
) -> JsonResult<v1::GetTagsResponse> {
    let mut request = v1::GetTagsRequest::default();
    for (key, value) in query(parameters)? {
        match key.as_str() {
            "selector" => request.selectors.push(value),
            "linearizable" => request.linearizable = value == "true",
            other => {
                let message = format!(
                    "query: {other:?} is not known; the parameters are selector and linearizable"
                );
                return Err(ApiError::new(ErrorCode::BadRequest, message).into());
            }
        }
    }

    Ok(Json(api.tags(request).await?))
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct AlarmsQuery {
    all: bool,
}

pub(crate) async fn alarms(
    State(api): State<ReadOnlyApi>,
    parameters: Parameters<AlarmsQuery>,
) -> JsonResult<v1::ListAlarmsResponse> {
    Ok(Json(
        api.alarms(v1::ListAlarmsRequest {
            all: query(parameters)?.all,
            ..Default::default()
        })
        .await?,
    ))
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ScreensQuery {
    min_version: u64,
    unless_version: Option<u64>,
}

pub(crate) async fn screens(
    State(api): State<ReadOnlyApi>,
    parameters: Parameters<ScreensQuery>,
) -> JsonResult<v1::ListScreensResponse> {
    let ScreensQuery {
        min_version,
        unless_version,
    } = query(parameters)?;
    Ok(Json(api.screens(min_version, unless_version).await?))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ScreenQuery {
    name: String,
    #[serde(default)]
    revision: u64,
    #[serde(default)]
    min_version: u64,
}

pub(crate) async fn screen(
    State(api): State<ReadOnlyApi>,
    parameters: Parameters<ScreenQuery>,
) -> JsonResult<v1::GetScreenResponse> {
    let ScreenQuery {
        name,
        revision,
        min_version,
    } = query(parameters)?;
    Ok(Json(api.screen(&name, revision, min_version).await?))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ImageQuery {
    hash: String,
}

pub(crate) async fn image(
    State(api): State<ReadOnlyApi>,
    parameters: Parameters<ImageQuery>,
) -> JsonResult<v1::GetImageResponse> {
    Ok(Json(api.image(&query(parameters)?.hash).await?))
}
