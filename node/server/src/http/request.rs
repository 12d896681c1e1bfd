//! The ways in which a route reads its request message. The table of calls names one of them for
//! each route.

use super::route::BODY_BYTES_MAX;
use axum::body::Bytes;
use axum::extract::rejection::{BytesRejection, QueryRejection};
use axum::extract::{Query, RawQuery};
use axum::http::{HeaderMap, StatusCode};
use labkeeper_api::documents::REQUEST_BYTES_MAX;
use labkeeper_api::error::ApiError;
use labkeeper_api::site_request::SiteRequest;
use labkeeper_model::ErrorCode;
use labkeeper_raft::run_blocking;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tonic::metadata::MetadataMap;

pub(crate) type Body = Result<Bytes, BytesRejection>;
pub(crate) type Parameters<T> = Result<Query<T>, QueryRejection>;

/// Reads the fields from the query. A message with a list or a nested message needs a function in
/// `queries.rs`.
pub(crate) fn query<T>(parsed: Parameters<T>) -> Result<T, ApiError> {
    parsed.map(|Query(parameters)| parameters).map_err(|error| {
        ApiError::new(
            ErrorCode::BadRequest,
            format!("query: {}", error.body_text()),
        )
    })
}

/// Returns the default message, and ignores the query.
pub(crate) fn no_query<T: Default>((): ()) -> Result<T, ApiError> {
    Ok(T::default())
}

/// Parses a body as the canonical JSON of a protobuf message. Errors include the line and column.
pub(crate) fn body<T: DeserializeOwned>(received: Body) -> Result<T, ApiError> {
    let body = body_bytes(received)?;
    // The generated code accepts null only for optional fields, so retry without nulls. Errors of
    // that second attempt have no line and column.
    let parsed = serde_json::from_slice(&body)
        .or_else(|error| without_nulls(&body).map_or(Err(error), serde_json::from_value));
    parsed.map_err(|error| ApiError::new(ErrorCode::BadRequest, format!("body: {error}")))
}

/// Like [`body`], but refuses a query. A destructive call must not ignore `?dry_run=true`.
pub(crate) fn body_alone<T: DeserializeOwned>(
    (RawQuery(query), received): (RawQuery, Body),
) -> Result<T, ApiError> {
    if query.is_some_and(|query| !query.is_empty()) {
        let message = "query: this route takes all of its fields in the body";
        return Err(ApiError::new(ErrorCode::BadRequest, message));
    }
    body(received)
}

/// Like [`body`], but an empty body is the default message.
pub(crate) fn optional_body<T: DeserializeOwned + Default>(received: Body) -> Result<T, ApiError> {
    if received.as_ref().is_ok_and(Bytes::is_empty) {
        Ok(T::default())
    } else {
        body(received)
    }
}

/// Like [`optional_body`], for a handler that also reads the headers.
pub(crate) fn with_headers<T: DeserializeOwned + Default>(
    (headers, received): (HeaderMap, Body),
) -> Result<tonic::Request<T>, ApiError> {
    Ok(tonic::Request::from_parts(
        MetadataMap::from_headers(headers),
        tonic::Extensions::new(),
        optional_body(received)?,
    ))
}

/// Like [`body`], for a request that may contain a whole document. Parsing takes many times the
/// memory of the body.
pub(crate) fn large_body<T: DeserializeOwned>(received: Body) -> Result<T, ApiError> {
    if received
        .as_ref()
        .is_ok_and(|bytes| bytes.len() > REQUEST_BYTES_MAX)
    {
        return Err(ApiError::new(
            ErrorCode::TooLarge,
            format!("body: larger than the limit of {REQUEST_BYTES_MAX} bytes"),
        ));
    }

    run_blocking(|| body(received))
}

/// Like [`body`], for a request with a site configuration.
pub(crate) fn site_body<T: DeserializeOwned>(received: Body) -> Result<SiteRequest<T>, ApiError> {
    body(received).map(SiteRequest::decoded)
}

/// Returns the raw body, or converts its rejection to an `ApiError`.
pub(super) fn body_bytes(body: Body) -> Result<Bytes, ApiError> {
    body.map_err(|error| {
        if error.status() != StatusCode::PAYLOAD_TOO_LARGE {
            return ApiError::new(
                ErrorCode::BadRequest,
                format!("body: {}", error.body_text()),
            );
        }

        let reason = BODY_BYTES_MAX
            .try_with(|bytes_max| format!("larger than the limit of {bytes_max} bytes"));
        ApiError::new(
            ErrorCode::TooLarge,
            format!("body: {}", reason.unwrap_or_else(|_| error.body_text())),
        )
    })
}

/// Parses a body and removes its null fields, because null means "absent" in protobuf JSON. Returns
/// `None` if the body has no nulls or is not JSON.
fn without_nulls(body: &[u8]) -> Option<Value> {
    fn remove_nulls(value: &mut Value) -> bool {
        match value {
            Value::Object(fields) => {
                let count = fields.len();
                fields.retain(|_, value| !value.is_null());
                let found = fields.len() < count;
                // Unlike `any`, this visits the remaining values after it has found a null.
                fields
                    .values_mut()
                    .fold(found, |found, value| remove_nulls(value) | found)
            }
            Value::Array(items) => items
                .iter_mut()
                .fold(false, |found, value| remove_nulls(value) | found),
            _ => false,
        }
    }

    let mut value = serde_json::from_slice(body).ok()?;
    remove_nulls(&mut value).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_proto::v1;

    fn set(json: &'static str) -> Result<v1::SetSetpointRequest, ApiError> {
        body(Ok(Bytes::from_static(json.as_bytes())))
    }

    #[test]
    fn null_fields_are_treated_as_absent() {
        let without_null_fields =
            set(r#"{"tag":"a/b/c","value":{"number":1.5}}"#).expect("a request");
        let with_null_fields = concat!(
            r#"{"id":null,"tag":"a/b/c","value":{"number":1.5,"text":null},"#,
            r#""expectedRevision":null,"wait":null,"actor":null,"rampPerS":null}"#
        );
        assert_eq!(
            set(with_null_fields).expect("a request"),
            without_null_fields
        );
    }

    #[test]
    fn other_json_errors_are_still_reported() {
        let error = set(r#"{"id":null,"tag":7}"#)
            .expect_err("a refusal")
            .message;
        assert!(error.contains("invalid type: integer `7`"), "{error}");
        let error = set("{\"tag\":\n7}").expect_err("a refusal").message;
        assert!(error.contains("line 2"), "{error}");
        assert!(set("null").is_err() && set("{").is_err());
    }
}
