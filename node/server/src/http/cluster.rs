//! HTTP routes for supervision trees, membership, drains and write holds. Each one delegates to its service.

use super::HttpState;
use super::route_table::Routes;
use super::routes::{Body, JsonResult, Parameters, parameters, parse};
use crate::Handlers;
use axum::Json;
use axum::extract::State;
use futures::TryStreamExt as _;
use labkeeper_api::drain::{self, Drain};
use labkeeper_api::error::ApiError;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1::cluster_service_server::ClusterService as _;
use labkeeper_proto::v1::tree_service_server::TreeService as _;
use labkeeper_proto::{Call, v1};
use serde::Deserialize;
use tokio::sync::mpsc;
use tonic::Request;

pub(super) fn router() -> Routes<HttpState> {
    Routes::new()
        .get("/tree", Call::GetTree, tree)
        .get("/tree/task", Call::GetTask, task)
        .post("/tree/control", Call::ControlChild, control_child)
        .post("/cluster/join", Call::JoinCluster, join)
        .post("/cluster/leave", Call::LeaveCluster, leave)
        .post("/cluster/raise-level", Call::RaiseLevel, raise_level)
        .post("/cluster/drain", Call::DrainNode, drain)
        .post("/cluster/undrain", Call::UndrainNode, undrain)
        .post("/cluster/transfer-leader", Call::TransferLeader, transfer)
        .post("/holds/confirm", Call::ConfirmHold, confirm)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TreeQuery {
    #[serde(default)]
    node: String,
}

async fn tree(State(state): State<HttpState>, query: Parameters<TreeQuery>) -> JsonResult<v1::GetTreeResponse> {
    let request = v1::GetTreeRequest { node: parameters(query)?.node, passed_on: false };
    Ok(Json(Handlers(state.services).get_tree(Request::new(request)).await?.into_inner()))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TaskQuery {
    #[serde(default)]
    node: String,
    path: String,
}

async fn task(State(state): State<HttpState>, query: Parameters<TaskQuery>) -> JsonResult<v1::GetTaskResponse> {
    let TaskQuery { node, path } = parameters(query)?;
    Ok(Json(Handlers(state.services).get_task(Request::new(v1::GetTaskRequest { node, path, passed_on: false })).await?.into_inner()))
}

async fn control_child(State(state): State<HttpState>, body: Body) -> JsonResult<v1::ControlChildResponse> {
    Ok(Json(Handlers(state.services).control_child(Request::new(parse(body)?)).await?.into_inner()))
}

/// Responds with the last stage of the join. The join continues if the client disconnects.
async fn join(State(state): State<HttpState>, body: Body) -> JsonResult<v1::JoinClusterResponse> {
    let mut stages: Vec<_> = Handlers(state.services).join_cluster(Request::new(parse(body)?)).await?.into_inner().try_collect().await?;
    Ok(Json(stages.pop().unwrap_or_default()))
}

async fn leave(State(state): State<HttpState>, body: Body) -> JsonResult<v1::LeaveClusterResponse> {
    Ok(Json(Handlers(state.services).leave_cluster(Request::new(parse(body)?)).await?.into_inner()))
}

async fn raise_level(State(state): State<HttpState>, body: Body) -> JsonResult<v1::RaiseLevelResponse> {
    Ok(Json(Handlers(state.services).raise_level(Request::new(parse(body)?)).await?.into_inner()))
}

/// Responds as soon as the drain is committed. Further progress is shown in the cluster status.
async fn drain(State(state): State<HttpState>, body: Body) -> JsonResult<v1::DrainNodeResponse> {
    let drain = Drain::start(&state.services.cluster, parse(body)?).await?;
    let (out, mut progress) = mpsc::channel(1);
    let first = tokio::select! {
        first = progress.recv() => first,
        () = drain.follow(out) => progress.recv().await,
    };
    let unknown = || ApiError::new(ErrorCode::WaitTimedOut, "the drain has started, but this node has not seen its progress yet");
    Ok(Json(first.ok_or_else(unknown)??))
}

async fn undrain(State(state): State<HttpState>, body: Body) -> JsonResult<v1::UndrainNodeResponse> {
    drain::undrain(&state.services.cluster, parse(body)?).await?;
    Ok(Json(v1::UndrainNodeResponse {}))
}

async fn transfer(State(state): State<HttpState>, body: Body) -> JsonResult<v1::TransferLeaderResponse> {
    Ok(Json(Handlers(state.services).transfer_leader(Request::new(parse(body)?)).await?.into_inner()))
}

async fn confirm(State(state): State<HttpState>, body: Body) -> JsonResult<v1::ConfirmHoldResponse> {
    drain::confirm_hold(&state.services.cluster, &state.services.tags, parse(body)?).await?;
    Ok(Json(v1::ConfirmHoldResponse {}))
}
