//! The gRPC server. It serves the client services and the node-to-node services on one port.
//! Reflection and the standard health service are included, so that grpcurl and grpc-health-probe
//! work without configuration.

mod auth_layer;
mod fair_write;
pub(crate) mod method;
mod offload;
mod peer;
pub(crate) mod pre_encoded;
mod reflection;
pub(crate) mod streams;
mod web;

use crate::rpc::{self, Rpc};
use auth_layer::AuthService;
use fair_write::YieldingStream;
use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use labkeeper_api::services::Services;
use labkeeper_api::status::StatusSource;
use labkeeper_host::task::spawn;
use labkeeper_keys::Port;
use labkeeper_proto::Call;
use labkeeper_proto::v1::peer_service_server::PeerServiceServer;
use labkeeper_raft::network::MESSAGE_BYTES_MAX;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tower::service_fn;

/// Maximum size of a client's message, except in the services of `message_bytes_max`. It is the
/// default of gRPC libraries.
const MESSAGE_BYTES_DEFAULT: usize = 4 << 20;
/// Maximum size of a message with a site configuration. One with 100,000 tags has about 20 MB.
const SITE_BYTES_MAX: usize = 32 << 20;
/// Maximum size of a message with rows of a run. One row has room for an array of 32 MiB, and for
/// its axis.
const ROWS_BYTES_MAX: usize = 40 << 20;
/// Maximum concurrent requests per connection. A script has one or two, and a gateway for a whole
/// lab a few hundred.
const REQUESTS_PER_CONNECTION_MAX: usize = 1_024;
/// A dead connection is detected within two of these intervals.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// How often readiness is checked if neither the leader nor the role changes.
const HEALTH_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The names that the health service reports on: the node as a whole, and the command service.
const HEALTH_SERVICES: [&str; 2] = ["", "labkeeper.v1.CommandService"];

/// Serves until `stop`. Connections and other nodes' calls are served on the current runtime, and
/// clients' calls on `clients`.
///
/// The future is boxed so that it is compiled only once. The body of a public `async fn` is
/// compiled again for its crate's tests and for each crate that awaits it.
pub fn serve(
    services: Services,
    port: Port,
    clients: Handle,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), String>> {
    Box::pin(serve_all(services, port, clients, stop))
}

async fn serve_all(
    services: Services,
    port: Port,
    clients: Handle,
    stop: CancellationToken,
) -> Result<(), String> {
    let (health, health_service) = tonic_health::server::health_reporter();
    let health_task = spawn(report_health(health, services.status.clone(), stop.clone()));

    let auth = services.cluster.auth().clone();
    let is_viewer_port = false;
    let incoming = port.try_filter_map(|connection| {
        let accepted = services
            .cluster
            .auth()
            .accept_connection(connection, is_viewer_port);
        std::future::ready(Ok(accepted.map(YieldingStream::new)))
    });
    let peer = PeerServiceServer::new(peer::Peer(services.clone()))
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .accept_compressed(Gzip);

    let served = Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .concurrency_limit_per_connection(REQUESTS_PER_CONNECTION_MAX)
        // A node that stalls reads the requests that have timed out together with their
        // cancellations. By default, h2 closes the connection after 20 of them, which also ends its
        // streams.
        .http2_max_pending_accept_reset_streams(Some(REQUESTS_PER_CONNECTION_MAX))
        .accept_http1(true)
        .layer(web::layer(&services.cluster))
        .layer(tower::layer::layer_fn(move |services| AuthService {
            auth: auth.clone(),
            clients: clients.clone(),
            services,
        }))
        .add_routes(client_routes(&Arc::new(services.clone())))
        .add_service(health_service.accept_compressed(Gzip))
        .add_service(services.cluster.service())
        .add_service(peer)
        .serve_with_incoming_shutdown(incoming, stop.cancelled_owned())
        .await;

    health_task.abort();
    served.map_err(|error| error.to_string())
}

/// Routes each call of the table to its method, and adds reflection.
fn client_routes(services: &Arc<Services>) -> Routes {
    let mut router = Routes::default().into_axum_router();
    for &call in Call::ALL {
        let Some(method) = &Rpc::of(call).method else {
            continue;
        };

        let services = services.clone();
        let bytes_max = message_bytes_max(call);
        let serve = move |request: axum::extract::Request| {
            (method.serve)(services.clone(), bytes_max, request.map(Body::new))
        };
        router = router.route_service(call.path(), service_fn(serve));
    }

    reflection::add_routes(router).into()
}

fn message_bytes_max(call: Call) -> usize {
    // A path has the form `/labkeeper.v1.Service/Method`.
    let service = call.path().split(['.', '/']).nth(3);
    match service {
        Some("DocumentService" | "ScreenService") => labkeeper_api::documents::REQUEST_BYTES_MAX,
        Some("HistoryService") => labkeeper_api::history::ingest::MESSAGE_BYTES_MAX,
        _ if call == Call::AppendRunRows => ROWS_BYTES_MAX,
        _ if rpc::policy(call).is_large => SITE_BYTES_MAX,
        _ => MESSAGE_BYTES_DEFAULT,
    }
}

/// Updates the standard health service. It reports "serving" while the node can accept commands,
/// and "not serving" during startup, during shutdown and without a leader.
async fn report_health(
    mut health: HealthReporter,
    status: Arc<StatusSource>,
    stop: CancellationToken,
) {
    let mut changes = status.cluster.status_changes();
    // Health watchers get every update, so set the status only when it changes.
    let mut reported = None;

    while !stop.is_cancelled() {
        let is_ready = status.readiness().is_ok();
        if reported != Some(is_ready) {
            reported = Some(is_ready);
            let serving = if is_ready {
                ServingStatus::Serving
            } else {
                ServingStatus::NotServing
            };
            set_health(&health, serving).await;
        }

        // Also poll, because the Raft status does not change when the log replay ends or another
        // node stops responding.
        let _ = stop
            .run_until_cancelled(timeout(HEALTH_POLL_INTERVAL, changes.changed()))
            .await;
    }

    if reported != Some(false) {
        set_health(&health, ServingStatus::NotServing).await;
    }

    // End the health watches. The server stops only after its last stream, and a client could keep
    // a watch open indefinitely.
    for service in HEALTH_SERVICES {
        health.clear_service_status(service).await;
    }
}

async fn set_health(health: &HealthReporter, status: ServingStatus) {
    for service in HEALTH_SERVICES {
        health.set_service_status(service, status).await;
    }
}
