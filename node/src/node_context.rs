//! The state that the workers of the supervision tree share, and each worker's entry point. The
//! state survives worker restarts.

use crate::address_record;
use crate::api_threads::ApiThreads;
use crate::observe::node_alarms::NodeAlarmsContext;
use crate::observe::{open_files, rate};
use crate::start;
use labkeeper_api::auth::Authenticator;
use labkeeper_api::cluster::Membership;
use labkeeper_api::commands::Commands;
use labkeeper_api::commit::Proposals;
use labkeeper_api::history::History;
use labkeeper_api::metrics::Metrics;
use labkeeper_api::services::Services;
use labkeeper_api::status::StatusSource;
use labkeeper_api::stillness::Stillness;
use labkeeper_api::tags::Tags;
use labkeeper_config::{HistoryConfig, NodeConfig};
use labkeeper_drivers::explore::DeviceAccess;
use labkeeper_drivers::mqtt;
use labkeeper_drivers::python::PythonAccess;
use labkeeper_field::execute::reporter::CommandReportQueue;
use labkeeper_field::history_copies;
use labkeeper_field::lease::handle::LeaseHandle;
use labkeeper_field::lease::session::SessionContext;
use labkeeper_field::peers::Peers;
use labkeeper_field::segment::context::OwnerContext;
use labkeeper_field::segment::probes::ProbeContext;
use labkeeper_field::telemetry::latest::LatestSamples;
use labkeeper_field::telemetry::{file_sync, history_sync, relay, run_upkeep};
use labkeeper_history::placement::{KeptHistory, Placement};
use labkeeper_host::StartError;
use labkeeper_keys::{ConnectionLimit, Port};
use labkeeper_machine::log_command::NodeInfo;
use labkeeper_model::{CommandId, NodeId};
use labkeeper_outputs::notify::NotifyContext;
use labkeeper_outputs::publish::{PublishErrorSender, PublishErrors};
use labkeeper_outputs::secret;
use labkeeper_raft::Cluster;
use labkeeper_recorder::{Recorder, RecorderConfig};
use labkeeper_server::grpc;
use labkeeper_server::http::{self, HttpPortKind, HttpState};
use labkeeper_supervision::{ChildError, ChildSpec, Context, System};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;

/// The workers that run in a rehearsal, which is a trial restore of a site. None of them contacts a
/// device or another host, and all other workers stay idle. Without `session`, the node owns no
/// segment. Without `backups`, it cannot displace the real site's backups in a shared directory.
const REHEARSAL_WORKERS: [&str; 13] = [
    "grpc",
    "http",
    "door",
    "keys",
    "consensus",
    "rate",
    "recorder",
    "reserve",
    "audit",
    "self-check",
    "watchdog",
    "membership",
    "leader",
];

/// The shared state of a node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct NodeContext {
    /// The handle to consensus and the replicated state.
    pub(crate) cluster: Cluster,
    /// The queue of owners' reports about commands, waiting to be proposed to the log.
    pub(crate) reports: CommandReportQueue,
    /// The current errors of the MQTT publishers.
    pub(crate) mqtt_errors: tokio::sync::watch::Sender<PublishErrors>,
    /// The reason why the tags that the site publishes over EPICS are not served, if any.
    epics_error: PublishErrorSender,
    backup_alarm: crate::backups::BackupAlarm,
    audit_findings: tokio::sync::watch::Sender<crate::audit::alarms::AuditFindings>,
    config: Arc<NodeConfig>,
    me: NodeInfo,
    listeners: Arc<Listeners>,
    connections: ConnectionLimit,
    api_threads: ApiThreads,
    latest: Arc<LatestSamples>,
    tags: Tags,
    history: History,
    peers: Arc<Peers>,
    proposals: Proposals,
    python: PythonAccess,
    status: Arc<StatusSource>,
    lease_handle: LeaseHandle,
}

/// The listening sockets. They are bound once, so that a server keeps its port across restarts.
struct Listeners {
    grpc: TcpListener,
    http: Vec<(HttpPortKind, TcpListener)>,
}

impl NodeContext {
    /// Binds the ports and opens the store. Starts consensus if the node belongs to a site.
    pub(crate) async fn open(config: NodeConfig) -> Result<Self, StartError> {
        let connections = open_files::raise_limit();
        let api_threads = ApiThreads::start(config.listen_view.is_some())?;

        let grpc = start::bind("listen.grpc", config.listen_grpc)?;
        let mut http = vec![(
            HttpPortKind::Full,
            start::bind("listen.http", config.listen_http)?,
        )];
        if let Some(address) = config.listen_view {
            http.push((
                HttpPortKind::ReadOnly {
                    allow_anonymous: config.view_for_anyone,
                },
                start::bind("listen.view", address)?,
            ));
        }
        if let Some(address) = config.listen_metrics {
            http.push((
                HttpPortKind::Metrics,
                start::bind("listen.metrics", address)?,
            ));
        }

        crate::host_names::load(&config.data_dir);
        let cluster = start::open_cluster(&config).await?;
        let me = start::node_info(&config, cluster.instance());
        tracing::info!(node = %me.name, grpc = me.grpc, http = me.http, version = labkeeper_host::VERSION, "started");

        let peers = Arc::new(Peers::default());
        let lease_handle = LeaseHandle::default();
        let recorder = Arc::new(Recorder::default());
        // A rehearsal has no other nodes to ask.
        if !cluster.is_rehearsal() {
            let local = KeptHistory {
                scope: config.history.segments,
                copies: config.history.copies,
                ..KeptHistory::default()
            };
            recorder.set_placement(Placement {
                local,
                ..Placement::default()
            });
        }

        let status = Arc::new(StatusSource {
            cluster: cluster.clone(),
            me: me.clone(),
            peers: peers.clone(),
            health: Arc::default(),
            buses: Arc::default(),
            devices: DeviceAccess {
                source: config.field_source,
                logins: broker_access(&cluster, &config),
            },
            readings_taken: Arc::new(AtomicU64::new(0)),
            rate_milli: Arc::new(AtomicU64::new(0)),
            started: std::time::Instant::now(),
            recorder: recorder.clone(),
            lease_handle: lease_handle.clone(),
            tree: Arc::default(),
            disk: Arc::default(),
            last_backup: None.into(),
            elections: Arc::default(),
            serves_epics: false.into(),
            demo_address: std::env::var(labkeeper_host::DEMO_URL_ENV).unwrap_or_default(),
            drivers_dir: crate::python::drivers_dir(&config),
        });

        let retention = config.history.keep;
        let latest = Arc::<LatestSamples>::default();
        let tags = Tags {
            cluster: cluster.clone(),
            latest: latest.clone(),
            peers: peers.clone(),
            buses: status.buses.clone(),
            evaluators: Arc::default(),
            watch_groups: Arc::default(),
            array_transfers: Arc::default(),
        };

        Ok(Self {
            proposals: Proposals::new(Authenticator::new(cluster.clone(), (&config).into())),
            python: crate::python::access(&config, cluster.clone()),
            reports: CommandReportQueue::default(),
            mqtt_errors: tokio::sync::watch::Sender::default(),
            epics_error: PublishErrorSender::default(),
            backup_alarm: crate::backups::BackupAlarm::default(),
            audit_findings: tokio::sync::watch::Sender::default(),
            config: Arc::new(config),
            listeners: Arc::new(Listeners { grpc, http }),
            connections,
            api_threads,
            latest,
            history: History::new(tags.clone(), recorder, retention),
            tags,
            cluster,
            me,
            peers,
            status,
            lease_handle,
        })
    }

    /// Makes the supervision tree visible through the API.
    pub(crate) fn expose_tree(&self, system: System) {
        // This is called only once, right after the tree is built, so `set` cannot fail.
        let _ = self.status.tree.set(system);
    }

    /// Creates the specification of a worker that receives this context. In a rehearsal, the worker
    /// may be replaced by an idle one.
    pub(crate) fn worker<F, W>(&self, id: &'static str, run: F) -> ChildSpec
    where
        F: Fn(Self, Context) -> W + Send + Sync + 'static,
        W: Future<Output = Result<(), ChildError>> + Send + 'static,
    {
        if self.cluster.is_rehearsal() && !REHEARSAL_WORKERS.contains(&id) {
            return ChildSpec::worker(id, |ctx: Context| async move {
                ctx.ready();
                ctx.cancelled().await;
                Ok(())
            });
        }

        let node = self.clone();
        ChildSpec::worker(id, move |ctx| run(node.clone(), ctx))
    }

    /// Like [`Self::worker`], for a worker that runs on the threads of the outputs.
    pub(crate) fn output_worker<F, W>(&self, id: &'static str, run: F) -> ChildSpec
    where
        F: Fn(Self, Context) -> W + Send + Sync + 'static,
        W: Future<Output = Result<(), ChildError>> + Send + 'static,
    {
        self.worker(id, move |node, ctx| {
            let runtime = node.api_threads.outputs.clone();
            let work = run(node, ctx);
            async move { AbortOnDropHandle::new(runtime.spawn(work.in_current_span())).await? }
        })
    }

    pub(crate) async fn grpc(self, ctx: Context) -> Result<(), ChildError> {
        let listener = self.listeners.grpc.try_clone()?;
        let services = self.services(ctx.token());
        let stop = ctx.token().clone();
        let keyring = self.cluster.keyring().clone();
        let config = self.config.clone();
        let connections = self.connections.clone();
        let clients = self.api_threads.clients.clone();

        // Raft heartbeats arrive on this port. Serve it on the consensus runtime, where neither
        // devices nor the web UI can starve it.
        let serving = self.cluster.runtime().spawn(async move {
            let listener =
                tokio::net::TcpListener::from_std(listener).map_err(|error| error.to_string())?;
            grpc::serve(
                services,
                Port::grpc(listener, keyring, start::admin_socket(&config), connections),
                clients,
                stop,
            )
            .await
        });

        ctx.ready();
        Ok(AbortOnDropHandle::new(serving).await??)
    }

    pub(crate) async fn http(self, ctx: Context) -> Result<(), ChildError> {
        let services = self.services(ctx.token());
        let state = HttpState {
            metrics: Arc::new(Metrics::new(&services)),
            services: Arc::new(services),
            find_ui_file,
        };

        let mut serving = vec![];
        for (port_kind, listener) in &self.listeners.http {
            let runtime = if matches!(port_kind, HttpPortKind::ReadOnly { .. }) {
                &self.api_threads.view
            } else {
                &self.api_threads.clients
            };

            // The listener and its tasks belong to the runtime in which they are created.
            let _runtime_guard = runtime.enter();
            let listener = tokio::net::TcpListener::from_std(listener.try_clone()?)?;
            let port = Port::http(
                listener,
                self.cluster.keyring().clone(),
                self.connections.clone(),
            );
            let task = AbortOnDropHandle::new(runtime.spawn(http::serve(
                state.clone(),
                *port_kind,
                port,
                ctx.token().clone(),
            )));
            serving.push(async { task.await.map_err(|error| error.to_string())? });
        }

        ctx.ready();
        futures::future::try_join_all(serving).await?;
        Ok(())
    }

    /// Serves the tags that the site publishes over EPICS, on the threads that serve other clients.
    pub(crate) async fn epics(self, ctx: Context) -> Result<(), ChildError> {
        let serving = labkeeper_outputs::epics::run(
            self.services(ctx.token()),
            self.config.listen_epics,
            self.epics_error,
        );
        let serving = AbortOnDropHandle::new(self.api_threads.clients.spawn(serving));

        ctx.ready();
        ctx.token()
            .run_until_cancelled(serving)
            .await
            .unwrap_or(Ok(Ok(())))?
    }

    /// Proposes access events, such as denied requests and token use, to the log.
    pub(crate) async fn access_events(self, ctx: Context) -> Result<(), ChildError> {
        ctx.ready();
        ctx.token()
            .run_until_cancelled(self.proposals.auth().flush_events_forever())
            .await;
        Ok(())
    }

    /// Waits for cancellation, then transfers leadership and closes the log.
    pub(crate) async fn consensus(self, ctx: Context) -> Result<(), ChildError> {
        ctx.ready();
        ctx.cancelled().await;
        self.cluster.shutdown().await;
        Ok(())
    }

    pub(crate) async fn keys(self, ctx: Context) -> Result<(), ChildError> {
        ctx.ready();
        ctx.token()
            .run_until_cancelled(self.cluster.maintain_keys())
            .await;
        Ok(())
    }

    pub(crate) async fn relay(self, ctx: Context) -> Result<(), ChildError> {
        ctx.ready();

        // There are no other nodes until this node belongs to a site.
        let follow = async {
            let Some(me) = start::wait_for_node_id(&self.cluster).await else {
                return;
            };
            relay::run(
                self.cluster.clone(),
                me,
                self.latest.clone(),
                self.peers.clone(),
            )
            .await;
        };

        ctx.token().run_until_cancelled(follow).await;
        Ok(())
    }

    /// Records the samples of this node and of the other nodes.
    pub(crate) async fn recorder(self, ctx: Context) -> Result<(), ChildError> {
        ctx.ready();

        // The node controls no devices until it belongs to a site.
        let Some(Some(site)) = ctx
            .token()
            .run_until_cancelled(start::first_site_id(&self.cluster))
            .await
        else {
            return Ok(());
        };

        let HistoryConfig {
            dir, keep, disk, ..
        } = self.config.history.clone();
        let config = RecorderConfig {
            path: dir,
            mount_record: Some(self.config.data_dir.join("history-mount")),
            site: CommandId(site).to_string(),
            retention: keep,
            bytes_max: disk,
        };
        Ok(labkeeper_recorder::run(self.history.recorder().clone(), config, ctx.token()).await?)
    }

    /// Fetches the history that the other nodes have recorded, and maintains the files of runs.
    pub(crate) async fn fetcher(self, ctx: Context) -> Result<(), ChildError> {
        ctx.ready();

        let fetch = async {
            let Some(me) = start::wait_for_node_id(&self.cluster).await else {
                return;
            };

            let cluster = self.cluster.clone();
            let recorder = self.history.recorder().clone();
            let records =
                history_sync::run(cluster.clone(), me, recorder.clone(), self.peers.clone());
            let HistoryConfig {
                segments, copies, ..
            } = self.config.history;
            let placement = history_copies::run(
                &self.cluster,
                me,
                self.history.recorder(),
                &self.peers,
                segments,
                copies,
            );
            let runs = run_upkeep::run(self.services(ctx.token()).run_files());

            tokio::join!(
                placement,
                records,
                runs,
                file_sync::run(cluster, me, recorder)
            );
        };

        ctx.token().run_until_cancelled(fetch).await;
        Ok(())
    }

    pub(crate) async fn peers(self, ctx: Context) -> Result<(), ChildError> {
        ctx.ready();
        let watch = async {
            tokio::join!(
                self.peers.run(self.cluster.clone(), &self.config.seeds),
                self.status.elections.watch(&self.cluster)
            )
        };
        ctx.token().run_until_cancelled(watch).await;
        Ok(())
    }

    pub(crate) async fn outage_checks(self, ctx: Context) -> Result<(), ChildError> {
        ctx.ready();
        ctx.token()
            .run_until_cancelled(labkeeper_api::outage::check_forever(&self.tags))
            .await;
        Ok(())
    }

    pub(crate) async fn self_check(self, ctx: Context) -> Result<(), ChildError> {
        let measurement = self.status.health.measure_lateness(self.cluster.runtime());
        let checks = labkeeper_field::health::check_node(
            self.cluster,
            &self.peers,
            &self.status.health,
            self.config.timing.lease,
            &self.lease_handle,
            ctx,
        );

        tokio::select! {
            // The first check after a pause should already know of it.
            biased;
            () = measurement => Ok(()),
            () = self.status.watch_leader() => Ok(()),
            result = checks => result,
        }
    }

    pub(crate) async fn watchdog(self, ctx: Context) -> Result<(), ChildError> {
        crate::observe::watchdog::run(
            self.cluster.runtime(),
            &self.status.health,
            self.config.timing.lease,
            ctx,
        )
        .await
    }

    pub(crate) async fn audit(self, ctx: Context) -> Result<(), ChildError> {
        crate::audit::run(self.cluster, self.config, self.audit_findings, ctx).await
    }

    pub(crate) async fn backups(self, ctx: Context) -> Result<(), ChildError> {
        crate::backups::run(self.config, self.status, self.backup_alarm, ctx).await
    }

    pub(crate) async fn host_names(self, ctx: Context) -> Result<(), ChildError> {
        crate::host_names::run(self.cluster, self.config.data_dir.clone(), ctx).await
    }

    pub(crate) async fn reserve(self, ctx: Context) -> Result<(), ChildError> {
        crate::reserve::run(self.config.data_dir.clone(), ctx).await
    }

    pub(crate) async fn predecessors(self, ctx: Context) -> Result<(), ChildError> {
        ctx.ready();
        ctx.token()
            .run_until_cancelled(self.cluster.keep_comparing_sites(&self.me.grpc))
            .await;
        Ok(())
    }

    pub(crate) async fn rate(self, ctx: Context) -> Result<(), ChildError> {
        ctx.ready();
        ctx.token()
            .run_until_cancelled(rate::run(
                &self.status.readings_taken,
                &self.status.rate_milli,
            ))
            .await;
        Ok(())
    }

    /// Reports ready once the node belongs to a site and a quorum has confirmed that its state is
    /// current. From then on, it keeps the site's record of this node's address correct.
    pub(crate) async fn membership(self, ctx: Context) -> Result<(), ChildError> {
        let stop = ctx.token();
        stop.run_until_cancelled(self.cluster.rejoin_if_pending(&self.me))
            .await;
        let Some(_) = start::wait_for_membership(&self.cluster, &self.config, stop).await else {
            return Ok(());
        };
        let Some(()) = start::confirm(&self.cluster, &self.me, stop).await else {
            return Ok(());
        };

        ctx.ready();
        let id = self.node_id();
        let checks = address_record::keep_correct(&self.cluster, id, &self.me, &self.lease_handle);
        stop.run_until_cancelled(checks).await;

        ctx.cancelled().await;
        Ok(())
    }

    pub(crate) fn session(&self) -> SessionContext {
        SessionContext {
            cluster: self.cluster.clone(),
            me: self.node_id(),
            address: self.me.grpc.clone(),
            terms: self.config.timing.terms(),
            write_timeout: self.config.timing.write_timeout,
            lease_handle: self.lease_handle.clone(),
        }
    }

    pub(crate) fn owner(&self) -> OwnerContext {
        OwnerContext {
            cluster: self.cluster.clone(),
            me: self.node_id(),
            name: self.me.name.clone(),
            lease_handle: self.lease_handle.clone(),
            terms: self.config.timing.terms(),
            source: self.config.field_source,
            write_timeout: self.config.timing.write_timeout,
            latest: self.latest.clone(),
            recorder: self.history.recorder().clone(),
            peers: self.peers.clone(),
            health: self.status.health.clone(),
            readings_taken: self.status.readings_taken.clone(),
            python: self.python.clone(),
            reports: self.reports.sender.clone(),
            bus_registry: self.status.buses.clone(),
            evaluators: self.tags.evaluators.clone(),
            mqtt: self.mqtt(),
        }
    }

    fn mqtt(&self) -> mqtt::BrokerAccess {
        broker_access(&self.cluster, &self.config)
    }

    pub(crate) fn probes(&self) -> ProbeContext {
        ProbeContext {
            cluster: self.cluster.clone(),
            me: self.node_id(),
            lease_handle: self.lease_handle.clone(),
            source: self.config.field_source,
            check_paths: self.config.check_paths,
            buses: self.status.buses.clone(),
            latest: self.latest.clone(),
        }
    }

    pub(crate) fn own_alarms(&self) -> NodeAlarmsContext {
        NodeAlarmsContext {
            status: self.status.clone(),
            cluster: self.cluster.clone(),
            me: self.node_id(),
            config: self.config.clone(),
            recorder: self.history.recorder().clone(),
            lease_handle: self.lease_handle.clone(),
            mqtt_errors: self.mqtt_errors.subscribe(),
            epics_error: self.epics_error.subscribe(),
            audit_findings: self.audit_findings.subscribe(),
            backup_alarm: self.backup_alarm.subscribe(),
            connections: self.connections.clone(),
        }
    }

    pub(crate) fn notify(&self) -> NotifyContext {
        NotifyContext {
            cluster: self.cluster.clone(),
            name: self.me.name.clone(),
            mail_password_file: self.config.mail_password_file.clone(),
        }
    }

    #[cfg(any(feature = "postgres", feature = "nats"))]
    pub(crate) fn sinks(&self) -> labkeeper_outputs::sinks::SinksContext {
        labkeeper_outputs::sinks::SinksContext {
            cluster: self.cluster.clone(),
            recorder: self.history.recorder().clone(),
            statuses: self.history.sinks().clone(),
            lease_handle: self.lease_handle.clone(),
            passwords: labkeeper_outputs::sinks::PasswordFiles {
                postgres: self.config.postgres_password_file.clone(),
                nats: self.config.nats_password_file.clone(),
            },
        }
    }

    /// Returns this node's id, or 0 if it belongs to no site yet. No node has the id 0.
    pub(crate) fn node_id(&self) -> NodeId {
        self.cluster
            .identity()
            .map_or(NodeId(0), |identity| identity.node_id)
    }

    fn services(&self, stop: &CancellationToken) -> Services {
        Services {
            tags: self.tags.clone(),
            history: self.history.clone(),
            commands: Commands::new(self.proposals.clone()),
            membership: Membership {
                cluster: self.cluster.clone(),
                me: self.me.clone(),
            },
            status: self.status.clone(),
            cluster: self.proposals.clone(),
            python: self.python.clone(),
            stillness: Stillness::default(),
            stop: stop.clone(),
        }
    }
}

fn find_ui_file(path: &str) -> Option<http::UiFile> {
    labkeeper_ui::asset(path).map(|asset| http::UiFile {
        bytes: asset.bytes,
        content_type: asset.content_type,
        is_immutable: asset.immutable,
    })
}

fn broker_access(cluster: &Cluster, config: &NodeConfig) -> mqtt::BrokerAccess {
    let [.., a, b, c, d] = cluster
        .identity()
        .map(|identity| identity.site_id)
        .unwrap_or_default();
    let password = Some(secret::mqtt_password(
        cluster.clone(),
        config.mqtt_password_file.clone(),
    ));

    mqtt::BrokerAccess {
        site: u32::from_be_bytes([a, b, c, d]),
        password,
        certificates: config.mqtt_ca_file.clone(),
    }
}
