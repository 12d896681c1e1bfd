//! HTTP handlers for tags, commands, the audit log, the cluster status and the site, and the request parsing that all routes share.

use super::HttpState;
use super::read_only::ReadOnlyApi;
use super::route_table::BODY_BYTES_MAX;
use axum::Json;
use axum::body::Bytes;
use axum::extract::rejection::{BytesRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use labkeeper_api::error::ApiError;
use labkeeper_api::site;
use labkeeper_api::site_request::SiteRequest;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub(super) type JsonResult<T> = Result<Json<T>, ApiError>;

pub(super) type Body = Result<Bytes, BytesRejection>;
pub(super) type Parameters<T> = Result<Query<T>, QueryRejection>;

/// Returns the raw body, or converts its rejection to an `ApiError`.
pub(super) fn body_bytes(body: Body) -> Result<Bytes, ApiError> {
    body.map_err(|error| {
        if error.status() != StatusCode::PAYLOAD_TOO_LARGE {
            return ApiError::new(ErrorCode::BadRequest, format!("body: {}", error.body_text()));
        }
        let reason = BODY_BYTES_MAX.try_with(|bytes_max| format!("larger than the limit of {bytes_max} bytes"));
        ApiError::new(ErrorCode::TooLarge, format!("body: {}", reason.unwrap_or_else(|_| error.body_text())))
    })
}

/// Parses a body as the canonical JSON of a protobuf message. Errors include the line and column.
pub(super) fn parse<T: DeserializeOwned>(body: Body) -> Result<T, ApiError> {
    let body = body_bytes(body)?;
    // The generated code accepts null only for optional fields, so retry without nulls. Errors of that second attempt have no line and
    // column.
    let parsed = serde_json::from_slice(&body).or_else(|error| without_nulls(&body).map_or(Err(error), serde_json::from_value));
    parsed.map_err(|error| ApiError::new(ErrorCode::BadRequest, format!("body: {error}")))
}

/// Parses a body and removes its null fields, because null means "absent" in protobuf JSON. Returns `None` if the body has no nulls or is
/// not JSON.
fn without_nulls(body: &[u8]) -> Option<Value> {
    fn remove_nulls(value: &mut Value) -> bool {
        match value {
            Value::Object(fields) => {
                let count = fields.len();
                fields.retain(|_, value| !value.is_null());
                let found = fields.len() < count;
                fields.values_mut().fold(found, |found, value| remove_nulls(value) | found)
            }
            Value::Array(items) => items.iter_mut().fold(false, |found, value| remove_nulls(value) | found),
            _ => false,
        }
    }
    let mut value = serde_json::from_slice(body).ok()?;
    remove_nulls(&mut value).then_some(value)
}

pub(super) fn parameters<T>(query: Parameters<T>) -> Result<T, ApiError> {
    query.map(|Query(parameters)| parameters).map_err(|error| ApiError::new(ErrorCode::BadRequest, format!("query: {}", error.body_text())))
}

pub(super) async fn tags(State(api): State<ReadOnlyApi>, query: Parameters<Vec<(String, String)>>) -> JsonResult<v1::GetTagsResponse> {
    let mut request = v1::GetTagsRequest::default();
    for (key, value) in parameters(query)? {
        match key.as_str() {
            "selector" => request.selectors.push(value),
            "linearizable" => request.linearizable = value == "true",
            other => {
                return Err(ApiError::new(
                    ErrorCode::BadRequest,
                    format!("query: {other:?} is not known; the parameters are selector and linearizable"),
                ));
            }
        }
    }
    Ok(Json(api.tags(&request).await?))
}

pub(super) async fn measure(State(state): State<HttpState>, body: Body) -> JsonResult<v1::MeasureTagsResponse> {
    let request: v1::MeasureTagsRequest = parse(body)?;
    Ok(Json(state.services.tags.measure_for_caller(&state.services.cluster, &request).await?))
}

pub(super) async fn set_and_measure(State(state): State<HttpState>, body: Body) -> JsonResult<v1::SetAndMeasureResponse> {
    Ok(Json(labkeeper_api::set_and_measure::serve(&state.services, parse(body)?).await?))
}

pub(super) async fn set(State(state): State<HttpState>, body: Body) -> JsonResult<v1::SetSetpointResponse> {
    let command = state.services.commands.set(parse(body)?).await?;
    Ok(Json(v1::SetSetpointResponse { command: Some(command) }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ListQuery {
    #[serde(default)]
    limit: u32,
}

pub(super) async fn commands(State(state): State<HttpState>, query: Parameters<ListQuery>) -> JsonResult<v1::ListCommandsResponse> {
    let limit = labkeeper_api::commands::list_limit(parameters(query)?.limit);
    Ok(Json(v1::ListCommandsResponse { commands: state.services.commands.list(limit) }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AuditQuery {
    #[serde(default)]
    from: u64,
    #[serde(default)]
    limit: u32,
    /// Comma-separated, like `targets`.
    #[serde(default)]
    actions: String,
    #[serde(default)]
    targets: String,
    since: Option<i64>,
    until: Option<i64>,
}

pub(super) async fn audit(State(state): State<HttpState>, query: Parameters<AuditQuery>) -> JsonResult<v1::ListAuditResponse> {
    let AuditQuery { from, limit, actions, targets, since: since_unix_ms, until: until_unix_ms } = parameters(query)?;
    let split_list = |list: &str| list.split_terminator(',').map(str::to_owned).collect();
    let request =
        v1::ListAuditRequest { from, limit, actions: split_list(&actions), targets: split_list(&targets), since_unix_ms, until_unix_ms };
    Ok(Json(labkeeper_api::audit::list(&state.services.cluster, request).await?))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WaitQuery {
    #[serde(default)]
    wait: String,
    #[serde(default)]
    wait_ms_max: u32,
}

pub(super) async fn command(
    State(state): State<HttpState>,
    Path(id): Path<String>,
    query: Parameters<WaitQuery>,
) -> JsonResult<v1::GetCommandResponse> {
    let query = parameters(query)?;
    let wait = match query.wait.as_str() {
        "" | "committed" => v1::WaitLevel::Committed,
        "written" => v1::WaitLevel::Written,
        "verified" => v1::WaitLevel::Verified,
        other => return Err(ApiError::new(ErrorCode::BadRequest, format!("wait: {other:?} is not committed, written or verified"))),
    };
    let request = v1::GetCommandRequest { id, wait: wait.into(), wait_ms_max: query.wait_ms_max };
    Ok(Json(v1::GetCommandResponse { command: Some(state.services.commands.get(request).await?) }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WhyQuery {
    #[serde(default)]
    why: bool,
}

pub(super) async fn cluster(State(state): State<HttpState>, query: Parameters<WhyQuery>) -> JsonResult<v1::GetClusterStatusResponse> {
    Ok(Json(state.services.status.cluster_status(parameters(query)?.why)))
}

pub(super) async fn plan(State(state): State<HttpState>, body: Body) -> JsonResult<v1::PlanSiteResponse> {
    Ok(Json(site::plan(&state.services.cluster, &state.services.tags, SiteRequest::decoded(parse(body)?)).await?))
}

pub(super) async fn apply(State(state): State<HttpState>, body: Body) -> JsonResult<v1::ApplySiteResponse> {
    Ok(Json(site::apply(&state.services.cluster, SiteRequest::decoded(parse(body)?)).await?))
}

pub(super) async fn unknown() -> Response {
    (StatusCode::NOT_FOUND, Json(ApiError::new(ErrorCode::BadRequest, "there is no such path under /api/v1").to_wire())).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(body: &'static str) -> Result<v1::SetSetpointRequest, ApiError> {
        parse(Ok(Bytes::from_static(body.as_bytes())))
    }

    #[test]
    fn null_fields_are_treated_as_absent() {
        let without_null_fields = set(r#"{"tag":"a/b/c","value":{"number":1.5}}"#).expect("a request");
        let with_null_fields = concat!(
            r#"{"id":null,"tag":"a/b/c","value":{"number":1.5,"text":null},"#,
            r#""expectedRevision":null,"wait":null,"actor":null,"rampPerS":null}"#
        );
        assert_eq!(set(with_null_fields).expect("a request"), without_null_fields);
    }

    #[test]
    fn other_json_errors_are_still_reported() {
        let error = set(r#"{"id":null,"tag":7}"#).expect_err("a refusal").message;
        assert!(error.contains("invalid type: integer `7`"), "{error}");
        let error = set("{\"tag\":\n7}").expect_err("a refusal").message;
        assert!(error.contains("line 2"), "{error}");
        assert!(set("null").is_err() && set("{").is_err());
    }
}
