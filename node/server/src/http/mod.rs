//! The HTTP server: the web UI's files, the API in canonical protobuf JSON, the live socket, health checks and metrics.
//!
//! | path | purpose |
//! |---|---|
//! | `GET /api/v1/tags?selector=GLOB` | latest values (repeat `selector` for more) |
//! | `POST /api/v1/commands` | sets a setpoint; `GET` lists commands, and `GET /api/v1/commands/{id}` can wait for one |
//! | `POST /api/v1/commands/run`, `cancel`, `steer`, `select`, `deselect` | actions, ramps and selections |
//! | `GET /api/v1/cluster?why=true` | members, leader and segment owners; `why` explains the placement |
//! | `POST /api/v1/cluster/join`, `leave`, `raise-level`, `drain`, `undrain`, `transfer-leader` | same as gRPC |
//! | `GET /api/v1/tree?node=NAME`, `GET /api/v1/tree/task?node=NAME&path=PATH`, `POST /api/v1/tree/control` | a node's supervision tree |
//! | `GET /api/v1/site`, `POST /api/v1/site/plan`, `POST /api/v1/site/apply` | same as gRPC |
//! | `GET /api/v1/alarms?all=true`, `GET /api/v1/alarms/journal?alarm=..&limit=..&before=..` | current alarms, and the alarm journal |
//! | `POST /api/v1/alarms/acknowledge`, `shelve`, `unshelve`, `out-of-service`, `return-to-service`, `reset`, `comment` | same as gRPC |
//! | `GET /api/v1/control`, `POST /api/v1/control/take`, `renew`, `give`, `ask`, `break` | control locks |
//! | `GET /api/v1/interlocks`, `POST /api/v1/interlocks/reset`, `defeat`, `restore` | interlocks |
//! | `GET /api/v1/explain?tag=TAG&actor=NAME` | why an actor cannot set a tag |
//! | `GET /api/v1/screens`, `screens/get`, `images`; `POST /api/v1/screens/save` | screens as typed messages |
//! | `GET /api/v1/documents`, `documents/get`; `POST /api/v1/documents/save`, `delete` | screens and presets as TOML |
//! | `GET /api/v1/logbook?search=WORDS&about=NAMES`, `POST /api/v1/logbook/add`, `edit`, `prune` | the logbook |
//! | `/api/v1/presets`, `restores` | presets and their restores; `proto/rights.json` lists the routes |
//! | `GET /api/v1/notices`, `POST /api/v1/notices/test` | alarm notifications, and sending a test |
//! | `GET /api/v1/runs?device=NAME&from=N&limit=N`, `POST /api/v1/runs/append` | a program's run journal |
//! | `GET /api/v1/outage`, `POST /api/v1/outage/resume`, `POST /api/v1/outage/end` | the work that waits after an outage |
//! | `GET /api/v1/array?tag=TAG` | the latest array of an array tag: a line of JSON, then the raw bytes |
//! | `GET /api/v1/history?selector=GLOB&from=MS&to=MS&points=N&format=csv` | history queries |
//! | `GET /api/v1/history?selector=GLOB&from=MS&to=MS&format=wide&every=MS` | CSV with one column per tag and one row per interval |
//! | `POST /api/v1/history?zone=ZONE&undeclared=true&actor=NAME&source=TEXT` | imports samples from a CSV file |
//! | `/api/v1/access`, `people`, `tokens`, `secrets`; `GET /ca.crt` | authentication and users; `proto/rights.json` has each route's permission |
//! | `GET /api/v1/live` | the live socket (WebSocket) |
//! | `GET /lite?selector=GLOB` | a status page without JavaScript |
//! | `GET /healthz`, `GET /readyz`, `GET /metrics`, `GET /metrics/tags` | monitoring, as text, JSON or OpenMetrics |
//! | everything else | the web UI |

mod accept;
mod access;
mod alarms;
mod arrays;
mod assets;
mod cluster;
mod control;
mod cors;
mod documents;
mod exposition;
mod health;
mod history;
mod listener;
mod lite;
mod live;
mod logbook;
mod middleware;
mod notifications;
mod operate;
mod outage;
mod presets;
mod read_only;
mod route_table;
mod routes;
mod runs;
mod site;
mod tag_metrics;
mod view;

pub use assets::{FindUiFile, UiFile};

use axum::middleware::from_fn_with_state;
use axum::routing::get;
use axum::{Extension, Router};
use futures::future::BoxFuture;
use labkeeper_api::metrics::Metrics;
use labkeeper_api::services::Services;
use labkeeper_keys::Port;
use labkeeper_proto::Call;
use listener::{HttpConnection, HttpListener};
use read_only::ReadOnlyApi;
use route_table::Routes;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use tower_http::compression::CompressionLayer;
use tower_http::compression::predicate::{DefaultPredicate, NotForContentType, Predicate as _};

/// Maximum request size, the same as for gRPC.
const REQUEST_BYTES_MAX: usize = 32 << 20;

/// The state shared by all routes.
#[derive(Clone)]
pub struct HttpState {
    /// The same services that gRPC uses.
    pub services: Services,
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
///
/// # Errors
/// Fails if the listener fails.
pub fn serve(state: HttpState, kind: HttpPortKind, port: Port, stop: CancellationToken) -> BoxFuture<'static, Result<(), String>> {
    let listener = HttpListener { port, auth: state.services.cluster.auth().clone(), kind };
    let serving = axum::serve(listener, router(state, kind).into_make_service_with_connect_info::<HttpConnection>());
    Box::pin(async { serving.with_graceful_shutdown(stop.cancelled_owned()).await.map_err(|error| error.to_string()) })
}

fn router(state: HttpState, kind: HttpPortKind) -> Router {
    let auth = state.services.cluster.auth().clone();
    let origin_check = from_fn_with_state(auth.clone(), cors::check_cors);
    let ui_files = Extension(state.find_ui_file);
    let router = match kind {
        HttpPortKind::Full => top_level_routes()
            .router
            .nest("/api/v1", api_routes().router.fallback(routes::unknown).layer(origin_check))
            // These routes need no authentication.
            .route("/healthz", get(health::healthz))
            .route("/readyz", get(health::readyz))
            .route("/ca.crt", get(access::certificate))
            .route("/lite.css", get(lite::style))
            .fallback(assets::serve)
            .with_state(state),
        HttpPortKind::ReadOnly { .. } => view::router().layer(origin_check).with_state(ReadOnlyApi::for_viewers(state.services)),
        HttpPortKind::Metrics => metrics_routes().router.with_state(state),
    };
    // Compression shrinks the web UI to a third, and the metadata of 10,000 tags to a tenth. That saves seconds on a slow link.
    // The fonts are already compressed.
    let compression = CompressionLayer::new().compress_when(DefaultPredicate::new().and(NotForContentType::const_new("font/")));
    router.layer(ui_files).layer(compression).layer(from_fn_with_state((auth, kind), middleware::check_request))
}

fn api_routes() -> Routes<HttpState> {
    Routes::new()
        .get("/tags", Call::GetTags, routes::tags)
        .post("/tags/measure", Call::MeasureTags, routes::measure)
        .post("/tags/set-and-measure", Call::SetAndMeasure, routes::set_and_measure)
        .post("/commands", Call::SetSetpoint, routes::set)
        .get("/commands", Call::ListCommands, routes::commands)
        .get("/commands/{id}", Call::GetCommand, routes::command)
        .get("/audit", Call::ListAudit, routes::audit)
        .get("/cluster", Call::GetClusterStatus, routes::cluster)
        .get("/site", Call::GetSite, site::get)
        .post("/site/plan", Call::PlanSite, routes::plan)
        .post("/site/apply", Call::ApplySite, routes::apply)
        .merge(access::router())
        .merge(alarms::router())
        .merge(cluster::router())
        .merge(control::router())
        .merge(documents::router())
        .merge(logbook::router())
        .merge(notifications::router())
        .merge(presets::router())
        .merge(operate::router())
        .merge(outage::router())
        .merge(runs::router())
        .get("/array", Call::GetArray, arrays::get)
        .get("/history", Call::QueryHistory, history::query)
        .post("/history", Call::IngestHistory, history::ingest)
        .socket("/live", live::CALL, live::upgrade)
}

fn top_level_routes() -> Routes<HttpState> {
    Routes::new().get("/lite", Call::GetTags, lite::show).merge(metrics_routes())
}

fn metrics_routes() -> Routes<HttpState> {
    Routes::new().get("/metrics", Call::GetClusterStatus, health::metrics).get("/metrics/tags", Call::GetTags, health::tags)
}

/// Lists every route that is subject to authorization, in the format of `proto/rights.json`.
#[cfg(test)]
pub(crate) fn route_list() -> Vec<(Call, String)> {
    let with_prefix = |prefix: &'static str, routes: Routes<HttpState>| {
        routes.listed.into_iter().map(move |(call, method, path)| (call, format!("{method} {prefix}{path}")))
    };
    with_prefix("/api/v1", api_routes()).chain(with_prefix("", top_level_routes())).collect()
}
