//! HTTP routes for actions, cancellation, ramps and selections. Each one delegates to its service.

use super::HttpState;
use super::route_table::Routes;
use super::routes::{Body, JsonResult, parse};
use axum::Json;
use axum::extract::State;
use labkeeper_api::operate;
use labkeeper_proto::{Call, v1};

pub(super) fn router() -> Routes<HttpState> {
    Routes::new()
        .post("/commands/run", Call::RunAction, run)
        .post("/commands/cancel", Call::CancelCommand, cancel)
        .post("/commands/steer", Call::SteerRamp, steer)
        .post("/commands/select", Call::SelectTag, select)
        .post("/commands/countersign", Call::CountersignSelection, countersign)
        .post("/commands/deselect", Call::DeselectTag, deselect)
}

async fn run(State(state): State<HttpState>, body: Body) -> JsonResult<v1::RunActionResponse> {
    Ok(Json(v1::RunActionResponse { command: Some(state.services.commands.run(parse(body)?).await?) }))
}

async fn cancel(State(state): State<HttpState>, body: Body) -> JsonResult<v1::CancelCommandResponse> {
    Ok(Json(v1::CancelCommandResponse { command: Some(state.services.commands.cancel(parse(body)?).await?) }))
}

async fn steer(State(state): State<HttpState>, body: Body) -> JsonResult<v1::SteerRampResponse> {
    Ok(Json(operate::steer(&state.services, parse(body)?).await?))
}

async fn select(State(state): State<HttpState>, body: Body) -> JsonResult<v1::SelectTagResponse> {
    Ok(Json(operate::select(&state.services.cluster, parse(body)?).await?))
}

async fn countersign(State(state): State<HttpState>, body: Body) -> JsonResult<v1::CountersignSelectionResponse> {
    Ok(Json(operate::countersign(&state.services.cluster, parse(body)?).await?))
}

async fn deselect(State(state): State<HttpState>, body: Body) -> JsonResult<v1::DeselectTagResponse> {
    Ok(Json(operate::deselect(&state.services.cluster, parse(body)?).await?))
}
