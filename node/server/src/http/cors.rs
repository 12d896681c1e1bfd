//! CORS, and the origin check for HTTP: only web pages served by a node of this site may call the
//! API.
//!
//! The web UI keeps working when the node that served it dies, so it must be allowed to call the
//! other nodes. Foreign pages must be rejected, because a browser on the lab's network would give
//! them access to the lab. A request without an `Origin` comes from a program, not from a page.

use super::error::HttpError;
use super::middleware::HttpAuthContext;
use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use labkeeper_api::auth::host_names;
use labkeeper_api::auth::{Authenticator, Caller, check_origin};
use std::sync::Arc;

/// Middleware that rejects foreign origins, adds the CORS headers and answers preflight requests.
pub(super) async fn check_cors(
    State(auth): State<Arc<Authenticator>>,
    Extension(context): Extension<HttpAuthContext>,
    request: Request,
    next: Next,
) -> Response {
    let Some(origin) = request.headers().get(header::ORIGIN).cloned() else {
        return next.run(request).await;
    };

    let origin_text = origin.to_str().unwrap_or_default();
    let is_same_origin = origin_text
        .split_once("://")
        .is_some_and(|(_, host)| host_names::request_authority(&request) == Some(host));
    if !is_same_origin && let Err(mut error) = check_origin(auth.cluster(), origin_text) {
        let host = host_names::request_authority(&request).unwrap_or_default();
        error.message = format!(
            "{}, and differs from the Host header {host:?}; a reverse proxy must pass on the browser's Host, with its port",
            error.message
        );
        auth.record_denial(
            Caller::unauthenticated(&context.credentials).denial("HTTP", error.code),
        );
        return HttpError(error).into_response();
    }

    let mut response = if request.method() == Method::OPTIONS {
        StatusCode::NO_CONTENT.into_response()
    } else {
        next.run(request).await
    };

    let headers = response.headers_mut();
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(header::VARY, HeaderValue::from_static("origin"));
    headers.insert(
        header::ACCESS_CONTROL_ALLOW_METHODS,
        HeaderValue::from_static("GET, POST"),
    );
    headers.insert(
        header::ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static("authorization, content-type, idempotency-key, labkeeper-token"),
    );
    // With a token, every request needs a preflight unless the browser may cache the result.
    headers.insert(
        header::ACCESS_CONTROL_MAX_AGE,
        HeaderValue::from_static("600"),
    );

    response
}
