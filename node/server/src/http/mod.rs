//! The HTTP server: the web UI's files, the API in canonical protobuf JSON, the live socket, health
//! checks and metrics. `table.rs` lists the routes that are authorized, and `router` below adds the
//! others.

mod accept;
pub(crate) mod arrays;
mod assets;
pub(crate) mod cluster;
mod cors;
mod error;
mod exposition;
pub(crate) mod health;
pub(crate) mod history;
mod listener;
pub(crate) mod lite;
pub(crate) mod live;
mod middleware;
pub(crate) mod queries;
mod read_only;
pub(crate) mod request;
pub(crate) mod route;
pub(crate) mod route_handler;
pub(crate) mod run_data;
pub(crate) mod site;
mod tag_metrics;
pub(crate) mod view;

pub use assets::{FindUiFile, UiFile};

use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use axum::routing::get;
use axum::{Extension, Router};
use error::HttpError;
use futures::future::BoxFuture;
use labkeeper_api::error::ApiError;
use labkeeper_api::metrics::Metrics;
use labkeeper_api::services::Services;
use labkeeper_keys::Port;
use labkeeper_model::ErrorCode;
use listener::{HttpConnection, HttpListener};
use read_only::ReadOnlyApi;
use route::table_router;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use tower_http::compression::CompressionLayer;
use tower_http::compression::predicate::{DefaultPredicate, NotForContentType, Predicate as _};

const API_PREFIX: &str = "/api/v1";
/// Maximum request size, the same as for gRPC.
const REQUEST_BYTES_MAX: usize = 32 << 20;

/// The state shared by all routes.
#[derive(Clone)]
pub struct HttpState {
    /// The same services that gRPC uses.
    pub services: Arc<Services>,
    /// The source of `/metrics`.
    pub metrics: Arc<Metrics>,
    /// The source of the web UI.
    pub find_ui_file: FindUiFile,
}

/// The role of one of a node's HTTP ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpPortKind {
    /// `listen.http`: the full API and the web UI.
    Full,
    /// `listen.view`: the read-only view.
    ReadOnly {
        /// Whether viewers are accepted without a token.
        allow_anonymous: bool,
    },
    /// `listen.metrics`: only metrics, without authentication.
    Metrics,
}

/// Serves until `stop`. The future is boxed for the same reason as in [`crate::grpc::serve`].
pub fn serve(
    state: HttpState,
    kind: HttpPortKind,
    port: Port,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), String>> {
    let listener = HttpListener {
        port,
        auth: state.services.cluster.auth().clone(),
        kind,
    };
    let serving = axum::serve(
        listener,
        router(state, kind).into_make_service_with_connect_info::<HttpConnection>(),
    );

    Box::pin(async {
        serving
            .with_graceful_shutdown(stop.cancelled_owned())
            .await
            .map_err(|error| error.to_string())
    })
}

fn router(state: HttpState, kind: HttpPortKind) -> Router {
    let auth = state.services.cluster.auth().clone();
    let origin_check = from_fn_with_state(auth.clone(), cors::check_cors);
    let ui_files = Extension(state.find_ui_file);

    let router = match kind {
        HttpPortKind::Full => table_router(|path| (!path.starts_with(API_PREFIX)).then_some(path))
            .nest(
                API_PREFIX,
                table_router(|path| path.strip_prefix(API_PREFIX))
                    .fallback(unknown_path)
                    .layer(origin_check),
            )
            // These routes need no authentication.
            .route("/healthz", get(health::healthz))
            .route("/readyz", get(health::readyz))
            .route("/ca.crt", get(view::certificate))
            .route("/lite.css", get(lite::style))
            .fallback(assets::serve)
            .with_state(state),
        HttpPortKind::ReadOnly { .. } => view::router()
            .layer(origin_check)
            .with_state(ReadOnlyApi::for_viewers(state.services)),
        HttpPortKind::Metrics => {
            table_router(|path| path.starts_with("/metrics").then_some(path)).with_state(state)
        }
    };

    // Compression shrinks the web UI to a third, and the metadata of 10,000 tags to a tenth. That
    // saves seconds on a slow link. The fonts are already compressed.
    let compression = CompressionLayer::new()
        .compress_when(DefaultPredicate::new().and(NotForContentType::const_new("font/")));
    router
        .layer(ui_files)
        .layer(compression)
        .layer(from_fn_with_state((auth, kind), middleware::check_request))
}

async fn unknown_path() -> (StatusCode, HttpError) {
    (
        StatusCode::NOT_FOUND,
        HttpError(ApiError::new(
            ErrorCode::BadRequest,
            "there is no such path under /api/v1",
        )),
    )
}
