//! HTTP routes for alarms. Each one delegates to `labkeeper_api::alarms`.

use super::HttpState;
use super::read_only::ReadOnlyApi;
use super::route_table::Routes;
use super::routes::{Body, JsonResult, Parameters, parameters, parse};
use axum::Json;
use axum::extract::State;
use labkeeper_api::alarms::{self, SimpleAlarmOp};
use labkeeper_proto::{Call, v1};
use serde::Deserialize;

pub(super) fn router() -> Routes<HttpState> {
    Routes::new()
        .get("/alarms", Call::ListAlarms, list)
        .get("/alarms/journal", Call::ListAlarmJournal, journal)
        .post("/alarms/acknowledge", Call::AcknowledgeAlarm, acknowledge)
        .post("/alarms/shelve", Call::ShelveAlarm, shelve)
        .post("/alarms/unshelve", Call::UnshelveAlarm, async |state, body| simple_op(SimpleAlarmOp::Unshelve, state, body).await)
        .post("/alarms/out-of-service", Call::TakeAlarmOutOfService, async |state, body| {
            simple_op(SimpleAlarmOp::OutOfService, state, body).await
        })
        .post("/alarms/return-to-service", Call::ReturnAlarmToService, async |state, body| {
            simple_op(SimpleAlarmOp::ReturnToService, state, body).await
        })
        .post("/alarms/reset", Call::ResetAlarm, async |state, body| simple_op(SimpleAlarmOp::Reset, state, body).await)
        .post("/alarms/comment", Call::CommentAlarm, async |state, body| simple_op(SimpleAlarmOp::Comment, state, body).await)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ListQuery {
    #[serde(default)]
    all: bool,
}

pub(super) async fn list(State(api): State<ReadOnlyApi>, query: Parameters<ListQuery>) -> JsonResult<v1::ListAlarmsResponse> {
    let request = v1::ListAlarmsRequest { all: parameters(query)?.all, ..Default::default() };
    Ok(Json(api.alarms(&request)?))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JournalQuery {
    #[serde(default)]
    limit: u32,
    #[serde(default)]
    alarm: String,
    #[serde(default)]
    before: u64,
}

async fn journal(State(state): State<HttpState>, query: Parameters<JournalQuery>) -> JsonResult<v1::ListAlarmJournalResponse> {
    let JournalQuery { limit, alarm, before } = parameters(query)?;
    Ok(Json(alarms::journal(&state.services.cluster, &v1::ListAlarmJournalRequest { limit, alarm, before })))
}

async fn acknowledge(State(state): State<HttpState>, body: Body) -> JsonResult<v1::AlarmDeedResponse> {
    Ok(Json(alarms::acknowledge(&state.services.cluster, parse(body)?).await?))
}

async fn shelve(State(state): State<HttpState>, body: Body) -> JsonResult<v1::AlarmDeedResponse> {
    Ok(Json(alarms::shelve(&state.services.cluster, parse(body)?).await?))
}

async fn simple_op(op: SimpleAlarmOp, State(state): State<HttpState>, body: Body) -> JsonResult<v1::AlarmDeedResponse> {
    Ok(Json(alarms::run_simple_op(&state.services.cluster, op, parse(body)?).await?))
}
