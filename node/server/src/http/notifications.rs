//! HTTP routes for notifications. Each one delegates to its service.

use super::HttpState;
use super::route_table::Routes;
use super::routes::{Body, JsonResult, parse};
use axum::Json;
use axum::extract::State;
use labkeeper_api::notifications;
use labkeeper_proto::{Call, v1};

pub(super) fn router() -> Routes<HttpState> {
    Routes::new().get("/notices", Call::ListNotices, list).post("/notices/test", Call::TestNoticeRoute, test)
}

async fn list(State(state): State<HttpState>) -> Json<v1::ListNoticesResponse> {
    Json(notifications::list(&state.services.cluster))
}

async fn test(State(state): State<HttpState>, body: Body) -> JsonResult<v1::TestNoticeRouteResponse> {
    Ok(Json(notifications::send_test(&state.services.cluster, parse(body)?).await?))
}
