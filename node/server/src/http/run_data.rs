//! `GET /api/v1/runs/download?run=ID&format=parquet|csv`. The body is the file. A failure after its
//! start aborts the response.

use super::HttpState;
use super::error::HttpError;
use super::request::{Parameters, query};
use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use labkeeper_api::run_data::download;
use labkeeper_proto::v1;

pub(crate) async fn get(
    State(state): State<HttpState>,
    parameters: Parameters<v1::DownloadRunRequest>,
) -> Result<Response, HttpError> {
    let request = query(parameters)?;
    let (extension, content_type) = if request.format == "csv" {
        ("csv", "text/csv; charset=utf-8")
    } else {
        ("parquet", "application/vnd.apache.parquet")
    };
    let disposition = format!("attachment; filename=\"run-{}.{extension}\"", request.run);

    let mut parts = download::start(&state.services, request)
        .await?
        .map_ok(|message| message.data);
    // An error in the first page still gets its status and its message.
    let first = parts.try_next().await?;
    let body = Body::from_stream(stream::iter(first.map(Ok)).chain(parts));

    Ok((
        [
            (CONTENT_TYPE, content_type.to_owned()),
            (CONTENT_DISPOSITION, disposition),
        ],
        body,
    )
        .into_response())
}
