//! Defines the node's whole supervision tree, in start order. The definition must stay short enough
//! to fit on one screen.
//!
//! ```text
//!   node
//!   ├── api          grpc, http, door (access events), epics   responds from the moment that the node starts
//!   ├── keys         syncs keys with the site, renews the certificate, disconnects removed nodes
//!   ├── consensus    transfers leadership on a graceful shutdown, while gRPC is still served
//!   ├── telemetry    relay, peers, rate
//!   ├── history      recorder, fetcher, sinks          quarantined if it keeps failing; the rest keeps running
//!   ├── upkeep       backups, reserve, predecessors    guards against mistakes, full disks and a previous cluster's return
//!   ├── names        looks up the host names of nodes and devices, and saves their addresses
//!   ├── audit        writes, checks and repairs the audit archive
//!   ├── notify       sends alarm notifications, as the leader or after another node's failure
//!   ├── self-check   detects that this node is stalled, and then gives up leadership
//!   ├── watchdog     sends keep-alive messages to systemd
//!   └── ownership    each child depends on the earlier ones: a failure also restarts all later children
//!       ├── membership   ready once the node belongs to a site and a quorum has confirmed that its state is current
//!       ├── leader       runs the tasks that only the leader performs
//!       ├── reporter     proposes the owner's reports to the log
//!       ├── session      renews the lease that allows this node to control devices
//!       ├── segments     one subtree per owned segment: its buses, its control and its alarms
//!       ├── keeper       the segment manager: takes over and releases segments
//!       ├── probes       on request, tests whether this node can reach other nodes' devices
//!       ├── code         reports which Python drivers are installed on this host
//!       ├── own-alarms   reports this node's own problems, such as its clock or its disk
//!       ├── site-check   the leader reports stalled nodes and uncontrolled segments
//!       └── publish      publishes the tags of the owned segments to MQTT brokers
//! ```
//!
//! Children stop in reverse order: device connections close first, then the session ends, and then
//! leadership is transferred. A node controls no device until a quorum has confirmed which segments
//! it owns, because its local state may be stale.

use crate::node_context::NodeContext;
use crate::observe::node_alarms;
use crate::start;
use labkeeper_config::NodeConfig;
use labkeeper_field::execute::reporter;
use labkeeper_field::lease::{leader, session};
use labkeeper_field::segment::{manager, probes};
use labkeeper_host::task::spawn;
use labkeeper_host::{StartError, shutdown_signal};
use labkeeper_outputs::notify;
use labkeeper_supervision::{ChildSpec, OnGiveUp, Strategy, SupervisorSpec, System};
use std::pin::Pin;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The maximum number of restarts within [`RESTART_PERIOD`] at each level of the tree. A permanent
/// failure ends the process within seconds, and systemd restarts it. An occasional failure never
/// ends the process.
const RESTARTS_MAX: u32 = 5;
/// The window in which restarts are counted.
const RESTART_PERIOD: Duration = Duration::from_secs(30);
/// How long a shutdown waits for the last write of the history. The write then continues in the
/// background. After slow devices, a longer wait would leave no time to hand over the only vote.
const RECORDER_SHUTDOWN: Duration = Duration::from_secs(2);

/// The warning that a node and the demo show at startup if this binary was built without the web
/// UI.
pub const MISSING_UI_WARNING: Option<&str> = if labkeeper_ui::UI_PRESENT {
    None
} else {
    Some(
        "this binary was built without the web UI; install Node 26 or later with npm, run `make ui`, and build again",
    )
};

/// Runs a node until it receives SIGTERM or SIGINT, or hits a fatal error.
///
/// # Errors
/// Fails if the node cannot start, if its store fails, or if its supervision tree gives up.
///
/// The future is boxed for the same reason as that of [`labkeeper_server::grpc::serve`].
pub fn run(config: NodeConfig) -> Pin<Box<dyn Future<Output = Result<(), StartError>> + Send>> {
    Box::pin(run_tree(config))
}

async fn run_tree(config: NodeConfig) -> Result<(), StartError> {
    labkeeper_host::ignore_hangup();
    tokio::select! {
        biased;
        () = crate::reserve::wait_for_free_space(&config.data_dir) => {}
        () = shutdown_signal() => return Ok(()),
    }

    let node = NodeContext::open(config).await?;
    if let Some(warning) = MISSING_UI_WARNING {
        tracing::warn!("{warning}");
    }

    // The log and the tree show only a panic's message and location. The packaged program has no
    // symbols for a backtrace.
    labkeeper_supervision::set_capture_backtraces(false);
    let (system, root) = System::new("node", tree(&node))
        .map_err(|error| StartError::internal(error.to_string()))?;
    node.expose_tree(system);
    let stop = CancellationToken::new();
    let mut running = spawn(root.run(stop.clone()));
    let result = tokio::select! {
        () = shutdown_signal() => Ok(()),
        fault = node.cluster.fatal() => Err(StartError::new(fault.code, fault.message)),
        result = &mut running => return Err(start::tree_exit_error(result)),
    };

    tracing::info!("stopping");
    stop.cancel();
    start::wait_for_shutdown(running).await;
    result
}

/// Builds the supervision tree.
fn tree(node: &NodeContext) -> SupervisorSpec {
    let api = vec![
        node.worker("grpc", NodeContext::grpc),
        node.worker("http", NodeContext::http),
        node.worker("door", NodeContext::access_events),
        node.worker("epics", NodeContext::epics),
    ];

    let telemetry = vec![
        node.worker("relay", NodeContext::relay),
        node.worker("peers", NodeContext::peers),
        node.worker("rate", NodeContext::rate),
    ];

    let history = vec![
        ChildSpec {
            shutdown: RECORDER_SHUTDOWN,
            ..node.worker("recorder", NodeContext::recorder)
        },
        node.worker("fetcher", NodeContext::fetcher),
        #[cfg(any(feature = "postgres", feature = "nats"))]
        node.output_worker("sinks", |node, ctx| {
            labkeeper_outputs::sinks::run(node.sinks(), ctx)
        }),
    ];

    let upkeep = vec![
        node.worker("backups", NodeContext::backups),
        node.worker("reserve", NodeContext::reserve),
        node.worker("predecessors", NodeContext::predecessors),
        node.worker("outage", NodeContext::outage_checks),
    ];

    let membership = ChildSpec {
        start_timeout: Duration::MAX,
        ..node.worker("membership", NodeContext::membership)
    };
    let ownership = vec![
        membership,
        node.worker("leader", |node, ctx| leader::run(node.cluster, ctx)),
        node.worker("reporter", |node, ctx| {
            reporter::run(node.cluster.clone(), node.node_id(), node.reports, ctx)
        }),
        node.worker("session", |node, ctx| session::run(node.session(), ctx)),
        ChildSpec::supervisor(manager::SEGMENTS, one_for_one(vec![])),
        ChildSpec {
            shutdown: manager::SHUTDOWN_TIMEOUT,
            ..node.worker("keeper", |node, ctx| manager::run(node.owner(), ctx))
        },
        node.worker("probes", |node, ctx| probes::run(node.probes(), ctx)),
        node.worker("code", |node, ctx| {
            crate::python::report_installed_code(node.owner(), ctx)
        }),
        node.worker("own-alarms", |node, ctx| {
            node_alarms::run(node.own_alarms(), ctx)
        }),
        node.worker("site-check", |node, ctx| {
            labkeeper_field::health::check_site(node.owner(), ctx)
        }),
        node.worker("publish", |node, ctx| {
            labkeeper_outputs::publish::run(node.owner(), node.mqtt_errors, ctx)
        }),
    ];
    let ownership = SupervisorSpec {
        strategy: Strategy::RestForOne,
        ..one_for_one(ownership)
    };

    // A graceful shutdown waits for another node to take over leadership. That takes tens of
    // milliseconds, and at most two seconds.
    let consensus = ChildSpec {
        shutdown: Duration::from_secs(4),
        ..node.worker("consensus", NodeContext::consensus)
    };

    one_for_one(vec![
        ChildSpec::supervisor("api", one_for_one(api)),
        node.worker("keys", NodeContext::keys),
        consensus,
        ChildSpec::supervisor("telemetry", one_for_one(telemetry)),
        ChildSpec {
            on_give_up: OnGiveUp::Quarantine,
            ..ChildSpec::supervisor("history", one_for_one(history))
        },
        ChildSpec::supervisor("upkeep", one_for_one(upkeep)),
        node.worker("names", NodeContext::host_names),
        node.worker("audit", NodeContext::audit),
        node.output_worker("notify", |node, ctx| notify::run(node.notify(), ctx)),
        node.worker("self-check", NodeContext::self_check),
        node.worker("watchdog", NodeContext::watchdog),
        ChildSpec::supervisor("ownership", ownership),
    ])
}

fn one_for_one(children: Vec<ChildSpec>) -> SupervisorSpec {
    SupervisorSpec {
        strategy: Strategy::OneForOne,
        intensity: RESTARTS_MAX,
        period: RESTART_PERIOD,
        children,
    }
}
