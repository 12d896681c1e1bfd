//! HTTP routes for joins and drains. Their calls stream their progress, and each route responds
//! with one of those messages.

use super::HttpState;
use super::error::JsonResult;
use super::request::{Body, body};
use axum::Json;
use axum::extract::State;
use futures::TryStreamExt as _;
use labkeeper_api::cluster;
use labkeeper_api::drain::Drain;
use labkeeper_api::error::ApiError;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use tokio::sync::mpsc;

/// Responds with the last stage of the join. The join continues if the client disconnects.
pub(crate) async fn join(
    State(state): State<HttpState>,
    received: Body,
) -> JsonResult<v1::JoinClusterResponse> {
    let mut stages: Vec<_> = cluster::join(&state.services, body(received)?)
        .await?
        .try_collect()
        .await?;
    Ok(Json(stages.pop().unwrap_or_default()))
}

/// Responds as soon as the drain is committed. Further progress is shown in the cluster status.
pub(crate) async fn drain(
    State(state): State<HttpState>,
    received: Body,
) -> JsonResult<v1::DrainNodeResponse> {
    let drain = Drain::start(&state.services.cluster, body(received)?).await?;
    let (out, mut progress) = mpsc::channel(1);
    let first = tokio::select! {
        first = progress.recv() => first,
        () = drain.follow(out) => progress.recv().await,
    };

    let unknown = || {
        ApiError::new(
            ErrorCode::WaitTimedOut,
            "the drain has started, but this node has not seen its progress yet",
        )
    };
    Ok(Json(first.ok_or_else(unknown)??))
}
