//! The routes of the read-only port (`listen.view`). All of them are `GET`, and their state type cannot propose changes.

use super::middleware::HttpAuthContext;
use super::read_only::ReadOnlyApi;
use super::route_table::Routes;
use super::routes::{self, JsonResult};
use super::{access, alarms, assets, health, lite, live};
use axum::extract::State;
use axum::routing::get;
use axum::{Extension, Json, Router};
use labkeeper_proto::{Call, v1};

pub(super) fn router() -> Router<ReadOnlyApi> {
    let api_routes = Routes::new()
        .get("/api/v1/access/me", Call::WhoAmI, who_am_i)
        .get("/api/v1/tags", Call::GetTags, routes::tags)
        .get("/api/v1/alarms", Call::ListAlarms, alarms::list)
        .get("/api/v1/screens", Call::ListScreens, super::documents::list_screens)
        .get("/api/v1/screens/get", Call::GetScreen, super::documents::get_screen)
        .get("/api/v1/images", Call::GetImage, super::documents::get_image)
        .get("/api/v1/cluster", Call::GetClusterStatus, async |State(api): State<ReadOnlyApi>| Json(api.cluster()))
        .socket("/api/v1/live", live::CALL, live::upgrade)
        .get("/lite", Call::GetTags, lite::show);
    let files = Router::new().route("/lite.css", get(lite::style)).route("/ca.crt", get(access::certificate));
    api_routes.router.merge(files).route("/healthz", get(health::healthz)).fallback(assets::serve_read_only)
}

async fn who_am_i(State(api): State<ReadOnlyApi>, Extension(context): Extension<HttpAuthContext>) -> JsonResult<v1::WhoAmIResponse> {
    Ok(Json(v1::WhoAmIResponse { remote_view: true, closed: context.requires_token(), exposed: false, ..api.who_am_i()? }))
}
