//! Monitoring endpoints: liveness, readiness and metrics. Each responds in the format that the
//! `Accept` header requests, or in the simplest format by default.

use super::HttpState;
use super::accept::preferred;
use super::exposition::to_prometheus_text;
use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use labkeeper_model::ErrorCode;
use serde_json::json;

fn wants_json(headers: &HeaderMap) -> bool {
    preferred(headers, &["text/plain", "application/json"]) == 1
}

/// Liveness: succeeds while the process runs.
pub(super) async fn healthz(headers: HeaderMap) -> Response {
    if wants_json(&headers) {
        Json(json!({ "ok": true })).into_response()
    } else {
        "ok\n".into_response()
    }
}

/// Readiness: succeeds if the node can accept commands. It must belong to a site, have caught up,
/// and know a leader.
pub(super) async fn readyz(State(state): State<HttpState>, headers: HeaderMap) -> Response {
    let readiness = state.services.status.readiness();
    let code = if readiness.is_ok() {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };

    if wants_json(&headers) {
        let error = readiness
            .as_ref()
            .err()
            .map(labkeeper_api::error::ApiError::to_wire);
        return (
            code,
            Json(json!({ "ready": readiness.is_ok(), "error": error })),
        )
            .into_response();
    }

    let Err(error) = readiness else {
        return "ready\n".into_response();
    };
    let grpc_address = &state.services.membership.me.grpc;
    let remedy = if error.code == ErrorCode::NotInitialised {
        format!(
            "; initialize a site with `labkeeper cluster init --endpoint {grpc_address}`, \
             or join one with `labkeeper cluster join --endpoint {grpc_address} --to HOST:PORT`"
        )
    } else {
        String::new()
    };
    (code, format!("not ready: {}{remedy}\n", error.message)).into_response()
}

/// Serves the metrics as OpenMetrics if the client requests it, and otherwise in the Prometheus
/// text format.
pub(crate) async fn metrics(State(state): State<HttpState>, headers: HeaderMap) -> Response {
    metrics_response(&headers, state.metrics.encode(&state.services.status))
}

/// Serves the values of the tags that this node owns, in the same formats.
pub(crate) async fn tags(State(state): State<HttpState>, headers: HeaderMap) -> Response {
    metrics_response(
        &headers,
        super::tag_metrics::encode_owned_tags(&state.services.tags),
    )
}

fn metrics_response(headers: &HeaderMap, text: String) -> Response {
    let (content_type, text) =
        match preferred(headers, &["text/plain", "application/openmetrics-text"]) {
            0 => (
                "text/plain; version=0.0.4; charset=utf-8",
                to_prometheus_text(&text),
            ),
            _ => (
                "application/openmetrics-text; version=1.0.0; charset=utf-8",
                text,
            ),
        };
    ([(header::CONTENT_TYPE, content_type)], text).into_response()
}
