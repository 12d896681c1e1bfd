//! HTTP routes for the logbook. Each one delegates to its service.

use super::HttpState;
use super::route_table::Routes;
use super::routes::{Body, JsonResult, Parameters, parameters, parse};
use axum::Json;
use axum::extract::State;
use labkeeper_api::logbook;
use labkeeper_proto::{Call, v1};
use serde::Deserialize;

pub(super) fn router() -> Routes<HttpState> {
    Routes::new()
        .get("/logbook", Call::ListLogbook, list)
        .post("/logbook/add", Call::AddNote, add)
        .post("/logbook/edit", Call::EditNote, edit)
        .post("/logbook/prune", Call::PruneLogbook, prune)
}

/// The fields of `ListLogbookRequest`. Lists are separated by commas.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct LogbookQuery {
    kinds: String,
    about: String,
    general: bool,
    search: String,
    from: Option<i64>,
    to: Option<i64>,
    written_after: Option<i64>,
    pinned: bool,
    number: u64,
    limit: u32,
    page_token: String,
}

async fn list(State(state): State<HttpState>, query: Parameters<LogbookQuery>) -> JsonResult<v1::ListLogbookResponse> {
    let query = parameters(query)?;
    let request = v1::ListLogbookRequest {
        kinds: query.kinds.split_terminator(',').map(str::to_owned).collect(),
        about: query.about.split_terminator(',').map(str::to_owned).collect(),
        general: query.general,
        search: query.search,
        from_unix_ms: query.from,
        to_unix_ms: query.to,
        written_after_unix_ms: query.written_after,
        pinned: query.pinned,
        number: query.number,
        limit: query.limit,
        page_token: query.page_token,
    };
    Ok(Json(logbook::list(&state.services.cluster, request).await?))
}

async fn add(State(state): State<HttpState>, body: Body) -> JsonResult<v1::NoteResponse> {
    Ok(Json(logbook::add(&state.services.cluster, parse(body)?).await?))
}

async fn edit(State(state): State<HttpState>, body: Body) -> JsonResult<v1::NoteResponse> {
    Ok(Json(logbook::edit(&state.services.cluster, parse(body)?).await?))
}

async fn prune(State(state): State<HttpState>, body: Body) -> JsonResult<v1::PruneLogbookResponse> {
    Ok(Json(logbook::prune(&state.services.cluster, parse(body)?).await?))
}
