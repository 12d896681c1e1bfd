//! The routes about notices, each a line to what is behind it.

use super::HttpState;
use super::routes::{Answer, Body, parse};
use super::table::Routes;
use crate::notices;
use axum::Json;
use axum::extract::State;
use labkeeper_proto::{Call, v1};

pub(super) fn router() -> Routes<HttpState> {
    Routes::new().get("/notices", Call::ListNotices, list).post("/notices/test", Call::TestNoticeRoute, test)
}

async fn list(State(state): State<HttpState>) -> Json<v1::ListNoticesResponse> {
    Json(notices::list(&state.services.cluster))
}

async fn test(State(state): State<HttpState>, body: Body) -> Answer<v1::TestNoticeRouteResponse> {
    Ok(Json(notices::test(&state.services.cluster, parse(body)?).await?))
}
