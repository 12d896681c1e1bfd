//! A router in which each route names the gRPC call that it corresponds to. The route is authorized with that call's permission.

use super::middleware::HttpAuthContext;
use axum::body::{Body, HttpBody as _};
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::handler::Handler;
use axum::http::Method;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::{MethodRouter, get, post};
use axum::{Extension, Router};
use labkeeper_api::auth::ReauthorizingBody;
use labkeeper_api::error::ApiError;
use labkeeper_proto::Call;

tokio::task_local! {
    /// The size limit for the body of the current request. axum's rejection does not contain it.
    pub(super) static BODY_BYTES_MAX: usize;
}

pub(super) struct Routes<S> {
    pub(super) router: Router<S>,
    /// The call, method and path of each route.
    pub(super) listed: Vec<(Call, Method, &'static str)>,
}

impl<S: Clone + Send + Sync + 'static> Routes<S> {
    pub(super) fn new() -> Self {
        Self { router: Router::new(), listed: vec![] }
    }

    pub(super) fn get<T: 'static>(self, path: &'static str, call: Call, handler: impl Handler<T, S>) -> Self {
        self.add_authorized(call, Method::GET, path, get(handler))
    }

    pub(super) fn post<T: 'static>(self, path: &'static str, call: Call, handler: impl Handler<T, S>) -> Self {
        self.add_authorized(call, Method::POST, path, post(handler))
    }

    /// Adds a WebSocket route without the authorization layer. The socket authorizes itself, because its token arrives in its first
    /// message.
    pub(super) fn socket<T: 'static>(self, path: &'static str, call: Call, handler: impl Handler<T, S>) -> Self {
        self.add(call, Method::GET, path, get(handler))
    }

    pub(super) fn merge(mut self, other: Self) -> Self {
        self.listed.extend(other.listed);
        Self { router: self.router.merge(other.router), ..self }
    }

    fn add_authorized(self, call: Call, method: Method, path: &'static str, route: MethodRouter<S>) -> Self {
        self.add(call, method, path, route.route_layer(from_fn_with_state(call, authorize_request)))
    }

    fn add(mut self, call: Call, method: Method, path: &'static str, route: MethodRouter<S>) -> Self {
        self.listed.push((call, method, path));
        Self { router: self.router.route(path, route), ..self }
    }
}

async fn authorize_request(
    State(call): State<Call>,
    Extension(context): Extension<HttpAuthContext>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    // The web UI polls all day. Only user actions (POST) keep a login session from expiring.
    let authorized = context.authorize_call(call, request.method() == Method::POST).await?;
    let bytes_max = authorized.request_bytes_max().unwrap_or(super::REQUEST_BYTES_MAX);
    DefaultBodyLimit::max(bytes_max).apply(&mut request);
    let response = authorized.caller.scope(BODY_BYTES_MAX.scope(bytes_max, next.run(request))).await;
    let is_buffered = response.body().size_hint().exact().is_some();
    Ok(if is_buffered {
        response
    } else {
        response.map(|body| Body::new(ReauthorizingBody::new(body, authorized, |error| Err(axum::Error::new(error)))))
    })
}
