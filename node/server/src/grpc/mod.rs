//! The gRPC server. It serves the client services and the node-to-node services on one port. Reflection and the standard health service are
//! included, so that grpcurl and grpc-health-probe work without configuration.

mod alarms;
mod arrays;
mod audit;
mod auth_layer;
mod client;
mod control;
mod device;
mod documents;
mod fair_write;
mod history;
mod logbook;
mod notifications;
mod offload;
mod outage;
mod peer;
mod pre_encoded;
mod presets;
mod recovery;
mod runs;
mod site_server;
mod tree;
mod web;

use crate::Handlers;
use auth_layer::AuthService;
use fair_write::YieldingStream;
use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use labkeeper_api::services::Services;
use labkeeper_api::status::StatusSource;
use labkeeper_keys::Port;
use labkeeper_proto::DESCRIPTORS;
use labkeeper_proto::v1::access_service_server::AccessServiceServer;
use labkeeper_proto::v1::alarm_service_server::AlarmServiceServer;
use labkeeper_proto::v1::array_service_server::ArrayServiceServer;
use labkeeper_proto::v1::audit_service_server::AuditServiceServer;
use labkeeper_proto::v1::cluster_service_server::ClusterServiceServer;
use labkeeper_proto::v1::command_service_server::CommandServiceServer;
use labkeeper_proto::v1::control_service_server::ControlServiceServer;
use labkeeper_proto::v1::device_service_server::DeviceServiceServer;
use labkeeper_proto::v1::document_service_server::DocumentServiceServer;
use labkeeper_proto::v1::history_service_server::HistoryServiceServer;
use labkeeper_proto::v1::interlock_service_server::InterlockServiceServer;
use labkeeper_proto::v1::key_service_server::KeyServiceServer;
use labkeeper_proto::v1::logbook_service_server::LogbookServiceServer;
use labkeeper_proto::v1::notice_service_server::NoticeServiceServer;
use labkeeper_proto::v1::outage_service_server::OutageServiceServer;
use labkeeper_proto::v1::peer_service_server::PeerServiceServer;
use labkeeper_proto::v1::preset_service_server::PresetServiceServer;
use labkeeper_proto::v1::recovery_service_server::RecoveryServiceServer;
use labkeeper_proto::v1::run_service_server::RunServiceServer;
use labkeeper_proto::v1::screen_service_server::ScreenServiceServer;
use labkeeper_proto::v1::tag_service_server::TagServiceServer;
use labkeeper_proto::v1::tree_service_server::TreeServiceServer;
use labkeeper_raft::network::MESSAGE_BYTES_MAX;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::service::LayerExt as _;
use tonic::transport::Server;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tower::util::MapResponseLayer;

/// Maximum size of a client's message. A site configuration with 100,000 tags has about 20 MB.
const REQUEST_BYTES_MAX: usize = 32 << 20;
/// Maximum concurrent requests per connection. A script has one or two, and a gateway for a whole lab a few hundred.
const REQUESTS_PER_CONNECTION_MAX: usize = 1_024;
/// A dead connection is detected within two of these intervals.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// How often readiness is checked if neither the leader nor the role changes.
const HEALTH_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The names that the health service reports on: the node as a whole, and the command service.
const HEALTH_SERVICES: [&str; 2] = ["", "labkeeper.v1.CommandService"];

/// Serves until `stop`. Connections and other nodes' calls are served on the current runtime, and clients' calls on `clients`.
///
/// The future is boxed so that it is compiled only once. The body of a public `async fn` is compiled again for its crate's tests and for
/// each crate that awaits it.
///
/// # Errors
/// Fails if the listener fails.
pub fn serve(services: Services, port: Port, clients: Handle, stop: CancellationToken) -> BoxFuture<'static, Result<(), String>> {
    Box::pin(serve_all(services, port, clients, stop))
}

async fn serve_all(services: Services, port: Port, clients: Handle, stop: CancellationToken) -> Result<(), String> {
    let (health, health_service) = tonic_health::server::health_reporter();
    let health_task = tokio::spawn(report_health(health, services.status.clone(), stop.clone()));
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let reflection_v1 = reflection().build_v1().map_err(|error| error.to_string())?;
    let reflection_v1alpha = reflection().build_v1alpha().map_err(|error| error.to_string())?;
    let auth = services.cluster.auth().clone();
    let incoming = port.try_filter_map(|connection| {
        std::future::ready(Ok(services.cluster.auth().accept_connection(connection, false).map(YieldingStream::new)))
    });
    // Every service for clients accepts gzip, because a client may enable it for its whole channel. It shrinks a site configuration to a
    // tenth. A service's size limit also applies to the decompressed message.
    let site = site_server::SiteServer(Arc::new(Handlers(services.clone())));
    let peer = PeerServiceServer::new(Handlers(services.clone())).max_decoding_message_size(MESSAGE_BYTES_MAX).accept_compressed(Gzip);
    let served = Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .concurrency_limit_per_connection(REQUESTS_PER_CONNECTION_MAX)
        .accept_http1(true)
        .layer(web::layer(&services.cluster))
        .layer(tower::layer::layer_fn(move |services| AuthService { auth: auth.clone(), clients: clients.clone(), services }))
        .add_service(health_service.accept_compressed(Gzip))
        .add_service(reflection_v1.accept_compressed(Gzip))
        .add_service(reflection_v1alpha.accept_compressed(Gzip))
        .add_service(
            MapResponseLayer::new(pre_encoded::replace_body)
                .named_layer(TagServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip)),
        )
        .add_service(CommandServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(site)
        .add_service(ClusterServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(ControlServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(InterlockServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(TreeServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(RecoveryServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(DeviceServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(
            DocumentServiceServer::new(Handlers(services.clone()))
                .accept_compressed(Gzip)
                .max_decoding_message_size(labkeeper_api::documents::REQUEST_BYTES_MAX),
        )
        .add_service(
            ScreenServiceServer::new(Handlers(services.clone()))
                .accept_compressed(Gzip)
                .max_decoding_message_size(labkeeper_api::documents::REQUEST_BYTES_MAX),
        )
        .add_service(ArrayServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(AlarmServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(AccessServiceServer::new(services.clone()).accept_compressed(Gzip))
        .add_service(KeyServiceServer::new(services.clone()).accept_compressed(Gzip))
        .add_service(PresetServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(AuditServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(LogbookServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(NoticeServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(OutageServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(RunServiceServer::new(Handlers(services.clone())).accept_compressed(Gzip))
        .add_service(
            HistoryServiceServer::new(Handlers(services.clone()))
                .accept_compressed(Gzip)
                .max_decoding_message_size(labkeeper_api::history::ingest::MESSAGE_BYTES_MAX),
        )
        .add_service(services.cluster.service())
        .add_service(peer)
        .serve_with_incoming_shutdown(incoming, stop.cancelled_owned())
        .await;
    health_task.abort();
    served.map_err(|error| error.to_string())
}

/// Updates the standard health service. It reports "serving" while the node can accept commands, and "not serving" during startup, during
/// shutdown and without a leader.
async fn report_health(mut health: HealthReporter, status: Arc<StatusSource>, stop: CancellationToken) {
    let mut changes = status.cluster.status_changes();
    // Health watchers get every update, so set the status only when it changes.
    let mut reported = None;
    while !stop.is_cancelled() {
        let is_ready = status.readiness().is_ok();
        if reported.replace(is_ready) != Some(is_ready) {
            set_health(&health, if is_ready { ServingStatus::Serving } else { ServingStatus::NotServing }).await;
        }
        // Also poll, because the Raft status does not change when the log replay ends or another node stops responding.
        let _ = stop.run_until_cancelled(timeout(HEALTH_POLL_INTERVAL, changes.changed())).await;
    }
    if reported != Some(false) {
        set_health(&health, ServingStatus::NotServing).await;
    }
    // End the health watches. The server stops only after its last stream, and a client could keep a watch open indefinitely.
    for service in HEALTH_SERVICES {
        health.clear_service_status(service).await;
    }
}

async fn set_health(health: &HealthReporter, status: ServingStatus) {
    for service in HEALTH_SERVICES {
        health.set_service_status(service, status).await;
    }
}
