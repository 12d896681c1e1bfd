//! HTTP routes for the run journals of programs. Each one delegates to its service.

use super::HttpState;
use super::route_table::Routes;
use super::routes::{Body, JsonResult, Parameters, parameters, parse};
use axum::Json;
use axum::extract::State;
use labkeeper_api::runs;
use labkeeper_proto::{Call, v1};
use serde::Deserialize;

pub(super) fn router() -> Routes<HttpState> {
    Routes::new().get("/runs", Call::GetRun, get).post("/runs/append", Call::AppendRun, append)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RunQuery {
    device: String,
    from: Option<u32>,
    #[serde(default)]
    limit: u32,
    #[serde(default)]
    linearizable: bool,
}

async fn get(State(state): State<HttpState>, query: Parameters<RunQuery>) -> JsonResult<v1::GetRunResponse> {
    let RunQuery { device, from, limit, linearizable } = parameters(query)?;
    Ok(Json(runs::get(&state.services.cluster, v1::GetRunRequest { device, from, limit, linearizable }).await?))
}

async fn append(State(state): State<HttpState>, body: Body) -> JsonResult<v1::AppendRunResponse> {
    Ok(Json(runs::append(&state.services.cluster, parse(body)?).await?))
}
