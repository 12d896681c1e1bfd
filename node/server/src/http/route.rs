//! The HTTP routes of the table of calls. Each route is authorized with the permission of its call.

use super::HttpState;
use super::error::{HttpError, JsonResult};
use super::middleware::HttpAuthContext;
use crate::handler::Handler;
use crate::reauthorize::ReauthorizingBody;
use crate::rpc::Rpc;
use axum::body::{Body, HttpBody as _};
use axum::extract::{DefaultBodyLimit, FromRequest, Request, State};
use axum::handler::Handler as HttpHandler;
use axum::http::Method;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::{MethodRouter, get, post};
use axum::{Extension, Json, Router};
use labkeeper_api::error::ApiError;
use labkeeper_proto::Call;
use serde::Serialize;

tokio::task_local! {
    /// The size limit for the body of the current request. axum's rejection does not contain it.
    pub(super) static BODY_BYTES_MAX: usize;
}

pub(crate) struct Route {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    handler: MethodRouter<HttpState>,
    authorizes_itself: bool,
}

impl Route {
    pub(crate) fn get<T: 'static>(
        path: &'static str,
        handler: impl HttpHandler<T, HttpState>,
    ) -> Self {
        Self {
            method: Method::GET,
            path,
            handler: get(handler),
            authorizes_itself: false,
        }
    }

    pub(crate) fn post<T: 'static>(
        path: &'static str,
        handler: impl HttpHandler<T, HttpState>,
    ) -> Self {
        Self {
            method: Method::POST,
            path,
            handler: post(handler),
            authorizes_itself: false,
        }
    }

    pub(crate) fn socket<T: 'static>(
        path: &'static str,
        handler: impl HttpHandler<T, HttpState>,
    ) -> Self {
        Self {
            authorizes_itself: true,
            ..Self::get(path, handler)
        }
    }
}

/// Returns an axum handler that builds a request with `read`, passes it to `handler`, and sends the
/// response as JSON.
pub(crate) fn json_handler<H, R, Types, X, Via>(
    handler: H,
    read: fn(X) -> Result<R, ApiError>,
) -> impl HttpHandler<(Via, State<HttpState>, X), HttpState>
where
    H: Handler<R, Types, Response: Serialize>,
    R: Send + 'static,
    Types: 'static,
    X: FromRequest<HttpState, Via> + Send + 'static,
{
    move |State(state): State<HttpState>, extracted: X| async move {
        let request = read(extracted)?;
        JsonResult::Ok(Json(handler.handle(state.services, request).await?))
    }
}

/// Returns a router with some routes of the table. `select` gives a route's path in this router, or
/// `None` to leave the route out.
pub(super) fn table_router(select: fn(&str) -> Option<&str>) -> Router<HttpState> {
    let mut router = Router::new();
    for &call in Call::ALL {
        for route in &Rpc::of(call).routes {
            let Some(path) = select(route.path) else {
                continue;
            };
            let handler = route.handler.clone();
            router = router.route(
                path,
                if route.authorizes_itself {
                    handler
                } else {
                    authorized(call, handler)
                },
            );
        }
    }
    router
}

/// Makes a route require the permission of `call`.
pub(super) fn authorized<S: Clone + Send + Sync + 'static>(
    call: Call,
    route: MethodRouter<S>,
) -> MethodRouter<S> {
    route.route_layer(from_fn_with_state(call, authorize_request))
}

async fn authorize_request(
    State(call): State<Call>,
    Extension(context): Extension<HttpAuthContext>,
    mut request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    // The web UI polls all day. Only user actions (POST) keep a login session from expiring.
    let authorized = context
        .authorize_call(call, request.method() == Method::POST)
        .await?;
    let bytes_max = authorized
        .request_bytes_max()
        .unwrap_or(super::REQUEST_BYTES_MAX);
    DefaultBodyLimit::max(bytes_max).apply(&mut request);
    let response = authorized
        .caller
        .scope(BODY_BYTES_MAX.scope(bytes_max, next.run(request)))
        .await;
    let is_buffered = response.body().size_hint().exact().is_some();
    Ok(if is_buffered {
        response
    } else {
        response.map(|body| {
            Body::new(ReauthorizingBody::new(body, authorized, |error| {
                Err(axum::Error::new(error))
            }))
        })
    })
}
