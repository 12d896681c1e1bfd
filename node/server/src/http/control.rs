//! HTTP routes for control locks and interlocks. Each one delegates to its service.

use super::HttpState;
use super::route_table::Routes;
use super::routes::{Body, JsonResult, Parameters, parameters, parse};
use axum::Json;
use axum::extract::State;
use labkeeper_api::control::{self, SimpleControlOp};
use labkeeper_api::interlocks;
use labkeeper_proto::{Call, v1};
use serde::Deserialize;

pub(super) fn router() -> Routes<HttpState> {
    Routes::new()
        .get("/control", Call::ListControl, list_control)
        .post("/control/take", Call::TakeControl, take)
        .post("/control/renew", Call::RenewControl, renew)
        .post("/control/give", Call::GiveControl, async |state, body| simple_op(SimpleControlOp::Release, state, body).await)
        .post("/control/ask", Call::AskForControl, async |state, body| simple_op(SimpleControlOp::Request, state, body).await)
        .post("/control/break", Call::BreakControl, async |state, body| simple_op(SimpleControlOp::Break, state, body).await)
        .get("/interlocks", Call::ListInterlocks, list_interlocks)
        .post("/interlocks/reset", Call::ResetInterlock, reset)
        .post("/interlocks/defeat", Call::DefeatInterlock, defeat)
        .post("/interlocks/restore", Call::RestoreInterlock, restore)
        .get("/explain", Call::ExplainTag, explain)
}

async fn list_control(State(state): State<HttpState>) -> Json<v1::ListControlResponse> {
    Json(control::list(&state.services.cluster))
}

async fn take(State(state): State<HttpState>, body: Body) -> JsonResult<v1::ControlResponse> {
    Ok(Json(control::take(&state.services.cluster, parse(body)?).await?))
}

async fn renew(State(state): State<HttpState>, body: Body) -> JsonResult<v1::ControlResponse> {
    Ok(Json(control::renew(&state.services.cluster, parse(body)?).await?))
}

async fn simple_op(op: SimpleControlOp, State(state): State<HttpState>, body: Body) -> JsonResult<v1::ControlResponse> {
    Ok(Json(control::run_simple_op(&state.services.cluster, op, parse(body)?).await?))
}

async fn list_interlocks(State(state): State<HttpState>) -> Json<v1::ListInterlocksResponse> {
    Json(interlocks::list(&state.services.cluster))
}

async fn reset(State(state): State<HttpState>, body: Body) -> JsonResult<v1::InterlockResponse> {
    Ok(Json(interlocks::reset(&state.services.cluster, parse(body)?).await?))
}

async fn defeat(State(state): State<HttpState>, body: Body) -> JsonResult<v1::InterlockResponse> {
    Ok(Json(interlocks::defeat(&state.services.cluster, parse(body)?).await?))
}

async fn restore(State(state): State<HttpState>, body: Body) -> JsonResult<v1::InterlockResponse> {
    Ok(Json(interlocks::restore(&state.services.cluster, parse(body)?).await?))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExplainQuery {
    tag: String,
    #[serde(default)]
    actor: String,
}

async fn explain(State(state): State<HttpState>, query: Parameters<ExplainQuery>) -> JsonResult<v1::ExplainTagResponse> {
    let ExplainQuery { tag, actor } = parameters(query)?;
    Ok(Json(interlocks::explain(&state.services.tags, &v1::ExplainTagRequest { tag, actor })?))
}
