//! `GET /api/v1/array?tag=TAG`. The body is one line with the first `GetArrayResponse` as JSON,
//! followed by the array's raw bytes.

use super::HttpState;
use super::error::HttpError;
use super::request::{Parameters, query};
use axum::body::Body;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use futures::StreamExt as _;
use labkeeper_api::arrays;
use labkeeper_api::error::ApiError;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ArrayQuery {
    tag: String,
}

pub(crate) async fn get(
    State(state): State<HttpState>,
    parameters: Parameters<ArrayQuery>,
) -> Result<Response, HttpError> {
    let request = v1::GetArrayRequest {
        tag: query(parameters)?.tag,
        forwarded: false,
    };
    let messages = arrays::get(&state.services, request).await?;
    let body = Body::from_stream(messages.map(|message| message.and_then(encode)));
    Ok(([(CONTENT_TYPE, "application/octet-stream")], body).into_response())
}

fn encode(message: v1::GetArrayResponse) -> Result<Vec<u8>, ApiError> {
    if message.reading.is_none() {
        return Ok(message.data);
    }
    let mut line = serde_json::to_vec(&message)
        .map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))?;
    line.push(b'\n');
    Ok(line)
}
