//! HTTP: the web UI's files, the API in the protobuf messages' canonical JSON, the live socket, health and metrics.
//!
//! | path | what |
//! |---|---|
//! | `GET /api/v1/tags?selector=GLOB` | latest values (repeat `selector` for more) |
//! | `POST /api/v1/commands` | set a setpoint; `GET` lists, `GET /api/v1/commands/{id}` waits if asked to |
//! | `POST /api/v1/commands/run`, `cancel`, `steer`, `select`, `deselect` | actions, ramps and selections |
//! | `GET /api/v1/cluster?why=true` | who is there, who leads, who owns what, and, if asked, why |
//! | `POST /api/v1/cluster/join`, `leave`, `raise-level`, `drain`, `undrain`, `transfer-leader` | as over gRPC |
//! | `GET /api/v1/tree?node=NAME`, `GET /api/v1/tree/task?node=NAME&path=PATH`, `POST /api/v1/tree/control` | what runs in a node |
//! | `GET /api/v1/site`, `POST /api/v1/site/plan`, `POST /api/v1/site/apply` | as over gRPC |
//! | `GET /api/v1/alarms?all=true`, `GET /api/v1/alarms/journal?alarm=..&limit=..&before=..` | what needs attention, and what happened |
//! | `POST /api/v1/alarms/acknowledge`, `shelve`, `unshelve`, `out-of-service`, `return-to-service`, `reset`, `comment` | as over gRPC |
//! | `GET /api/v1/control`, `POST /api/v1/control/take`, `renew`, `give`, `ask`, `break` | who may write to what |
//! | `GET /api/v1/interlocks`, `POST /api/v1/interlocks/reset`, `defeat`, `restore` | what must not be driven |
//! | `GET /api/v1/explain?tag=TAG&actor=NAME` | why somebody cannot set a tag |
//! | `GET /api/v1/notices`, `POST /api/v1/notices/test` | who is told about alarms, and trying it |
//! | `GET /api/v1/history?selector=GLOB&from=MS&to=MS&points=N&format=csv` | what was recorded |
//! | `POST /api/v1/history?zone=ZONE&undeclared=true&actor=NAME&source=TEXT` | samples that were measured elsewhere, as a sheet |
//! | `GET /api/v1/live` | the live socket |
//! | `GET /lite?selector=GLOB` | the lab on one page without JavaScript |
//! | `GET /healthz`, `GET /readyz`, `GET /metrics`, `GET /metrics/tags` | for machines, as text, JSON or OpenMetrics |
//! | everything else | the web UI |

mod accept;
mod alarms;
mod assets;
mod cluster;
mod control;
pub(crate) mod cors;
mod exposition;
mod health;
mod history;
mod lite;
mod live;
pub mod metrics;
mod notices;
mod operate;
mod routes;
mod tag_metrics;

use crate::grpc::Services;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::routing::{get, post};
use axum::serve::ListenerExt as _;
use futures::future::BoxFuture;
use metrics::Metrics;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tower_http::compression::CompressionLayer;

/// Most bytes that wait in the kernel for a reader, which doubles it: half a second of a 4 Mbit/s link. Left alone, it would take megabytes, and a
/// page on a thin link would see what was half a minute ago.
const UNSENT_BYTES_MAX: usize = 128 * 1024;
/// Largest request: as over gRPC.
const REQUEST_BYTES_MAX: usize = 32 << 20;

/// What the routes need.
#[derive(Clone)]
pub struct HttpState {
    /// The same services as gRPC's.
    pub services: Services,
    /// Figures for `/metrics`.
    pub metrics: Arc<Metrics>,
}

/// Serves until `stop`.
///
/// # Errors
/// The listener failed.
///
/// Boxed for the same reason as [`crate::grpc::serve`].
pub fn serve(state: HttpState, listener: TcpListener, stop: CancellationToken) -> BoxFuture<'static, Result<(), String>> {
    let listener = listener.tap_io(|connection| {
        // Both only make what is live later.
        let _ = connection.set_nodelay(true);
        let _ = rustix::net::sockopt::set_socket_send_buffer_size(&*connection, UNSENT_BYTES_MAX);
    });
    let serving = axum::serve(listener, router(state)).with_graceful_shutdown(stop.cancelled_owned());
    Box::pin(async { serving.await.map_err(|error| error.to_string()) })
}

fn router(state: HttpState) -> Router {
    let api = Router::new()
        .route("/tags", get(routes::tags))
        .route("/commands", post(routes::set).get(routes::commands))
        .route("/commands/{id}", get(routes::command))
        .route("/audit", get(routes::audit))
        .route("/cluster", get(routes::cluster))
        .route("/site", get(routes::site))
        .route("/site/plan", post(routes::plan))
        .route("/site/apply", post(routes::apply))
        .merge(alarms::router())
        .merge(cluster::router())
        .merge(control::router())
        .merge(notices::router())
        .merge(operate::router())
        .route("/history", get(history::query).post(history::ingest))
        .route("/live", get(live::upgrade))
        .fallback(routes::unknown)
        .layer(DefaultBodyLimit::max(REQUEST_BYTES_MAX))
        .layer(axum::middleware::from_fn_with_state(state.clone(), cors::guard));
    Router::new()
        .nest("/api/v1", api)
        .merge(lite::router())
        .route("/healthz", get(health::healthz))
        .route("/readyz", get(health::readyz))
        .route("/metrics", get(health::metrics))
        .route("/metrics/tags", get(health::tags))
        .fallback(assets::serve)
        // The page is a third as large then, and what is declared of 10,000 tags a tenth: seconds on a slow line.
        .layer(CompressionLayer::new())
        .with_state(state)
}
