//! The HTTP routes of the table of calls. Each route is authorized with the permission of its call.

use super::HttpState;
use super::error::HttpError;
use super::middleware::HttpAuthContext;
use super::route_handler::RouteHandler;
use crate::reauthorize::ReauthorizingBody;
use crate::rpc::Rpc;
use axum::body::{Body, HttpBody as _};
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::Method;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::{MethodRouter, get, post};
use axum::{Extension, Router};
use labkeeper_proto::Call;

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
    pub(crate) fn get(path: &'static str, handler: RouteHandler) -> Self {
        Self {
            method: Method::GET,
            path,
            handler: get(handler),
            authorizes_itself: false,
        }
    }

    pub(crate) fn post(path: &'static str, handler: RouteHandler) -> Self {
        Self {
            method: Method::POST,
            path,
            handler: post(handler),
            authorizes_itself: false,
        }
    }

    pub(crate) fn socket(path: &'static str, handler: RouteHandler) -> Self {
        Self {
            authorizes_itself: true,
            ..Self::get(path, handler)
        }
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
