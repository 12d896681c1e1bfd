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
//! | `/api/v1/access`, `people`, `tokens`, `secrets`; `GET /ca.crt` | who it is, and what he may; `proto/rights.json` has what each route needs |
//! | `GET /api/v1/live` | the live socket |
//! | `GET /lite?selector=GLOB` | the lab on one page without JavaScript |
//! | `GET /healthz`, `GET /readyz`, `GET /metrics`, `GET /metrics/tags` | for machines, as text, JSON or OpenMetrics |
//! | everything else | the web UI |

mod accept;
mod access;
mod alarms;
mod assets;
mod cluster;
mod control;
pub(crate) mod cors;
mod exposition;
mod front;
mod health;
mod history;
mod listener;
mod lite;
mod live;
pub mod metrics;
pub(crate) mod names;
mod notices;
mod operate;
mod routes;
mod sight;
mod table;
mod tag_metrics;
mod view;

use crate::door::Visit;
use crate::grpc::Services;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::from_fn_with_state;
use axum::routing::get;
use futures::future::BoxFuture;
use labkeeper_keys::Port;
use labkeeper_proto::Call;
use listener::Visits;
use metrics::Metrics;
use sight::Sight;
use std::sync::Arc;
use table::Routes;
use tokio_util::sync::CancellationToken;
use tower_http::compression::CompressionLayer;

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

/// Which of a node's HTTP ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// `listen.http`: everything.
    All,
    /// `listen.view`: the remote view.
    View {
        /// Whether it asks for no token.
        anyone: bool,
    },
    /// `listen.metrics`: metrics alone, without a token.
    Metrics,
}

/// Serves until `stop`.
///
/// # Errors
/// The listener failed.
///
/// Boxed for the same reason as [`crate::grpc::serve`].
pub fn serve(state: HttpState, side: Side, port: Port, stop: CancellationToken) -> BoxFuture<'static, Result<(), String>> {
    let visits = Visits { port, door: state.services.cluster.door().clone(), side };
    let serving = axum::serve(visits, router(state, side).into_make_service_with_connect_info::<Visit>());
    Box::pin(async { serving.with_graceful_shutdown(stop.cancelled_owned()).await.map_err(|error| error.to_string()) })
}

fn router(state: HttpState, side: Side) -> Router {
    let door = state.services.cluster.door().clone();
    let own_pages = from_fn_with_state(door.clone(), cors::guard);
    let router = match side {
        Side::All => beside_api()
            .router
            .nest("/api/v1", api().router.fallback(routes::unknown).layer(DefaultBodyLimit::max(REQUEST_BYTES_MAX)).layer(own_pages))
            // These need no proof.
            .route("/healthz", get(health::healthz))
            .route("/readyz", get(health::readyz))
            .route("/ca.crt", get(access::certificate))
            .route("/lite.css", get(lite::style))
            .fallback(assets::serve)
            .with_state(state),
        Side::View { .. } => view::router().layer(own_pages).with_state(Sight::for_guests(state.services)),
        Side::Metrics => figures().router.with_state(state),
    };
    // The page is a third as large then, and what is declared of 10,000 tags a tenth: seconds on a slow line.
    router.layer(CompressionLayer::new()).layer(from_fn_with_state((door, side), front::meet))
}

fn api() -> Routes<HttpState> {
    Routes::new()
        .get("/tags", Call::GetTags, routes::tags)
        .post("/commands", Call::SetSetpoint, routes::set)
        .get("/commands", Call::ListCommands, routes::commands)
        .get("/commands/{id}", Call::GetCommand, routes::command)
        .get("/audit", Call::ListAudit, routes::audit)
        .get("/cluster", Call::GetClusterStatus, routes::cluster)
        .get("/site", Call::GetSite, routes::site)
        .post("/site/plan", Call::PlanSite, routes::plan)
        .post("/site/apply", Call::ApplySite, routes::apply)
        .merge(access::router())
        .merge(alarms::router())
        .merge(cluster::router())
        .merge(control::router())
        .merge(notices::router())
        .merge(operate::router())
        .get("/history", Call::QueryHistory, history::query)
        .post("/history", Call::IngestHistory, history::ingest)
        .socket("/live", live::CALL, live::upgrade)
}

fn beside_api() -> Routes<HttpState> {
    Routes::new().get("/lite", Call::GetTags, lite::show).merge(figures())
}

fn figures() -> Routes<HttpState> {
    Routes::new().get("/metrics", Call::GetClusterStatus, health::metrics).get("/metrics/tags", Call::GetTags, health::tags)
}

/// Every route behind the door, as `proto/rights.json` writes it.
#[cfg(test)]
pub(crate) fn listed() -> Vec<(Call, String)> {
    let under = |prefix: &'static str, routes: Routes<HttpState>| {
        routes.listed.into_iter().map(move |(call, method, path)| (call, format!("{method} {prefix}{path}")))
    };
    under("/api/v1", api()).chain(under("", beside_api())).collect()
}
