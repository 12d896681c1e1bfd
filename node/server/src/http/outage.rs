//! HTTP routes for the work that waits after an outage. Each one delegates to its service.

use super::HttpState;
use super::route_table::Routes;
use super::routes::{Body, JsonResult, parse};
use axum::Json;
use axum::extract::State;
use labkeeper_api::outage;
use labkeeper_proto::{Call, v1};

pub(super) fn router() -> Routes<HttpState> {
    Routes::new().get("/outage", Call::ListSuspendedWork, list).post("/outage/resume", Call::ResumeWork, resume).post(
        "/outage/end",
        Call::EndWork,
        end,
    )
}

async fn list(State(state): State<HttpState>) -> JsonResult<v1::ListSuspendedWorkResponse> {
    Ok(Json(outage::list(&state.services.tags).await?))
}

async fn resume(State(state): State<HttpState>, body: Body) -> JsonResult<v1::ResolveWorkResponse> {
    Ok(Json(outage::resolve(&state.services, parse(body)?, true).await?))
}

async fn end(State(state): State<HttpState>, body: Body) -> JsonResult<v1::ResolveWorkResponse> {
    Ok(Json(outage::resolve(&state.services, parse(body)?, false).await?))
}
