//! The steps of starting and stopping a node, with the errors that users see if a step fails.

use crate::disk_probe;
use labkeeper_config::NodeConfig;
use labkeeper_host::{StartError, clock};
use labkeeper_keys::{ADMIN_SOCKET, AdminSocket, ExternalCertificate, KeyError};
use labkeeper_machine::log_command::NodeInfo;
use labkeeper_model::{CommandId, ErrorCode, NodeId};
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use labkeeper_raft::{Cluster, ClusterError, Identity, Options};
use labkeeper_supervision::GaveUp;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;
use tokio::net::TcpSocket;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::transport::Uri;

/// The time limit for a graceful shutdown: 5 s for the devices, 1 s to end the session and 2 s to
/// transfer leadership. Open client connections get the rest.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for one attempt to confirm membership with a quorum. It covers several elections.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The listen backlog. This is the default maximum on Linux.
const BACKLOG: u32 = 4_096;
/// How long to wait for a seed's response.
const SEED_TIMEOUT: Duration = Duration::from_secs(2);

/// Binds a port. An error names the key in `node.toml` that sets the address.
pub(crate) fn bind(key: &str, address: SocketAddr) -> Result<TcpListener, StartError> {
    let unavailable = |error: std::io::Error| {
        StartError::new(
            ErrorCode::PortUnavailable,
            format!("{key} = {address}: {error}"),
        )
    };

    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }
    .map_err(unavailable)?;

    // A restarted node must be able to bind at once, even if old connections are still in
    // `TIME_WAIT`.
    socket
        .set_reuseaddr(true)
        .and_then(|()| socket.bind(address))
        .map_err(unavailable)?;
    socket
        .listen(BACKLOG)
        .and_then(tokio::net::TcpListener::into_std)
        .map_err(unavailable)
}

/// Opens the store. Starts consensus if the node belongs to a site.
pub(crate) async fn open_cluster(config: &NodeConfig) -> Result<Cluster, StartError> {
    let timing = labkeeper_raft::Timing {
        heartbeat: config.timing.heartbeat,
        election_min: config.timing.election_min,
        election_max: config.timing.election_max,
    };
    let unusable = |error: KeyError| StartError::new(error.code, error.message);
    let external_certificate = config.http_cert.as_ref().zip(config.http_key.as_ref());
    let external_certificate = external_certificate
        .map(|(certificate, key)| ExternalCertificate::open(certificate, key))
        .transpose()
        .map_err(unusable)?;

    let options = Options {
        timing,
        names: names(config),
        clock: clock::entry_timestamp,
        ..Options::new(&config.data_dir, config.name.clone())
    };
    let options = Options {
        seeds: config.seeds.clone(),
        backup_dir: Some(config.backup.dir.clone()),
        ..options
    };

    let cluster = Cluster::open(options)
        .await
        .map_err(|error| StartError::new(error.code(), error.to_string()))?;
    cluster.check_has_own_keys().map_err(unusable)?;

    if cluster.is_rehearsal() {
        tracing::warn!(
            "this node is a rehearsal: it controls no device and contacts no other host"
        );
    }
    if cluster.was_auth_required() && !config.closed {
        tracing::warn!(
            "the site requires authentication: set `closed = true` under [node], so that a new disk does not disable it"
        );
    }

    if let Some(external_certificate) = external_certificate {
        cluster
            .keyring()
            .set_external_certificate(external_certificate);
    }
    if cluster.identity().is_none() || cluster.keyring().is_entering() {
        cluster
            .keyring()
            .begin_setup(
                config.closed || cluster.was_auth_required(),
                clock::host_time(),
            )
            .map_err(unusable)?;
    }

    clock::check_source();
    let site = cluster.site_clock();
    clock::set_correction(move |host_time| site.now(host_time));
    disk_probe::spawn(&config.data_dir, config.timing);
    Ok(cluster)
}

/// Returns the addresses and host names under which users may reach this node.
fn names(config: &NodeConfig) -> Vec<String> {
    let host = |url: &String| {
        Some(
            url.parse::<Uri>()
                .ok()?
                .host()?
                .trim_matches(['[', ']'])
                .to_owned(),
        )
    };

    let advertised = [&config.advertise_grpc, &config.advertise_http]
        .into_iter()
        .filter_map(host);
    let bound = [config.listen_grpc, config.listen_http]
        .into_iter()
        .chain(config.listen_view)
        .map(|address| address.ip());
    let hostname = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();

    advertised
        .chain(
            bound
                .filter(|ip| !ip.is_unspecified())
                .map(|ip| ip.to_string()),
        )
        .chain([hostname])
        .chain(config.names.clone())
        .collect()
}

/// Binds `admin.sock`. The node runs without it if the file system does not support sockets or is
/// full.
pub(crate) fn admin_socket(config: &NodeConfig) -> Option<AdminSocket> {
    let bound = AdminSocket::bind(&config.data_dir, config.name.as_str());
    bound.inspect_err(|error| tracing::warn!(%error, dir = %config.data_dir.display(), "cannot create {ADMIN_SOCKET}")).ok()
}

/// Builds the description of this node that it announces to the site.
pub(crate) fn node_info(config: &NodeConfig, instance: [u8; 16]) -> NodeInfo {
    NodeInfo {
        name: config.name.clone(),
        instance,
        grpc: config.advertise_grpc.clone(),
        http: config.advertise_http.clone(),
        reach: config.reach.clone(),
        driver_digests: [].into(),
    }
}

/// Waits until the node belongs to a site. Logs once which command to run for that. Returns `None`
/// if it is cancelled first.
pub(crate) async fn wait_for_membership(
    cluster: &Cluster,
    config: &NodeConfig,
    stop: &CancellationToken,
) -> Option<Identity> {
    if cluster.identity().is_none() {
        log_setup_hint(config, config.closed || cluster.was_auth_required()).await;
    }

    let mut changes = cluster.status_changes();
    loop {
        if let Some(identity) = cluster.identity() {
            return Some(identity);
        }
        tokio::select! {
            () = stop.cancelled() => return None,
            changed = changes.changed() => changed.ok()?,
        }
    }
}

/// Waits until the node belongs to a site, and returns its id. Returns `None` if consensus has
/// stopped.
pub(crate) async fn wait_for_node_id(cluster: &Cluster) -> Option<NodeId> {
    let mut changes = cluster.status_changes();
    loop {
        if let Some(identity) = cluster.identity() {
            return Some(identity.node_id);
        }
        changes.changed().await.ok()?;
    }
}

/// Waits for the replicated state, and returns the id that the site was initialized with. A restore
/// preserves this id, so the history continues.
pub(crate) async fn first_site_id(cluster: &Cluster) -> Option<[u8; 16]> {
    let mut applied = cluster.applied();
    loop {
        if let Some(site) = cluster.read(labkeeper_machine::Machine::first_site_id) {
            return Some(site);
        }
        applied.changed().await.ok()?;
    }
}

/// Queries the seeds to find out whether a site exists, and logs the command that joins or
/// initializes it.
async fn log_setup_hint(config: &NodeConfig, is_closed: bool) {
    let me = &config.advertise_grpc;
    let socket = config.data_dir.join(ADMIN_SOCKET).display().to_string();
    let (endpoint, closed_flag) = if is_closed {
        (&socket, " --closed")
    } else {
        (me, "")
    };

    let mut unreachable_seeds = vec![];
    for seed in config.seeds.iter().filter(|seed| *seed != me) {
        match query_seed(seed).await {
            // A seed whose site has keys withholds its state from unauthenticated clients.
            Some(state) if state.name.is_empty() => {
                tracing::warn!(
                    "this node belongs to no site yet; run `labkeeper cluster invite` at {seed} to get the join command"
                );
                return;
            }
            Some(state) if !state.site_id.is_empty() => {
                tracing::warn!(
                    "this node belongs to no site yet; to join, run: labkeeper cluster join --endpoint {endpoint} --to {seed}"
                );
                return;
            }
            Some(_) => {}
            None => unreachable_seeds.push(seed.as_str()),
        }
    }

    if !unreachable_seeds.is_empty() {
        let code = ErrorCode::SeedUnreachable;
        tracing::warn!(%code, seeds = unreachable_seeds.join(", "), "seeds are unreachable; {}", code.remedy());
    }
    tracing::warn!(
        "this node belongs to no site yet; to initialize one, run once: labkeeper cluster init{closed_flag} --endpoint {endpoint}"
    );
}

async fn query_seed(seed: &str) -> Option<v1::GetNodeStateResponse> {
    let query = async {
        let mut client = PeerServiceClient::connect(format!("http://{seed}"))
            .await
            .ok()?;
        client
            .get_node_state(v1::GetNodeStateRequest {})
            .await
            .ok()
            .map(tonic::Response::into_inner)
    };

    timeout(SEED_TIMEOUT, query).await.ok().flatten()
}

/// Announces this node's addresses if they have changed, and confirms with a quorum that its state
/// is current. Retries until it succeeds. Returns `None` if it is cancelled first.
pub(crate) async fn confirm(
    cluster: &Cluster,
    me: &NodeInfo,
    stop: &CancellationToken,
) -> Option<()> {
    let confirm = async {
        while let Err(error) = try_confirm(cluster, me).await {
            tracing::debug!(error, "a quorum has not confirmed this node yet");
            sleep(RETRY_DELAY).await;
        }
    };

    // Allow cancellation in the middle of an attempt, because an attempt may take seconds, and a
    // rejected node gets no response at all.
    stop.run_until_cancelled(confirm).await
}

async fn try_confirm(cluster: &Cluster, me: &NodeInfo) -> Result<(), String> {
    match cluster.announce(me.clone()).await {
        Ok(()) => {}
        // `NotInitialised` is retried, because a site that is being initialized will know its first
        // node in a moment.
        Err(ClusterError::Rejected(rejection)) if rejection.code != ErrorCode::NotInitialised => {
            tracing::warn!(%rejection, instance = %CommandId(me.instance), "the site rejected this node's updated description");
        }
        Err(error) => return Err(error.to_string()),
    }

    cluster
        .read_barrier(Instant::now() + CONFIRM_TIMEOUT)
        .await
        .map_err(|error| error.to_string())?;

    // The quorum may consist of nodes of a previous cluster that a recovery has replaced.
    if cluster.compare_sites(&me.grpc).await {
        Ok(())
    } else {
        Err("the node is shutting down".to_owned())
    }
}

/// Builds the error for a supervision tree that has exited, typically because a worker exceeded its
/// restart limit.
pub(crate) fn tree_exit_error(result: Result<Result<(), GaveUp>, JoinError>) -> StartError {
    let message = match result {
        Ok(Ok(())) => "the supervision tree exited unexpectedly".to_owned(),
        Ok(Err(gave_up)) => gave_up.to_string(),
        Err(error) => error.to_string(),
    };
    StartError::internal(message)
}

/// Waits for the supervision tree to stop, for at most [`SHUTDOWN_TIMEOUT`].
pub(crate) async fn wait_for_shutdown(tree: JoinHandle<Result<(), GaveUp>>) {
    match timeout(SHUTDOWN_TIMEOUT, tree).await {
        Ok(Ok(Ok(()))) => {}
        Ok(Ok(Err(gave_up))) => tracing::warn!(%gave_up, "error during shutdown"),
        Ok(Err(error)) => tracing::warn!(%error, "error during shutdown"),
        Err(_) => tracing::warn!("some connections did not close in time; exiting anyway"),
    }
}
