//! The handle through which the rest of the node uses consensus. It is cheap to clone and works
//! from any runtime, both before and after the node joins a site.
//!
//! Consensus runs on two dedicated threads, so that neither devices nor the user interface can
//! starve heartbeats.

use crate::compare::StateAgreement;
use crate::error::{ClusterError, OpenError, ProposeError};
use crate::fault::{Fault, Faults};
use crate::forward::batched::Batchers;
use crate::keys::peer_auth::PeerAuth;
use crate::leader_monitor::LeaderMonitor;
use crate::membership::site_conflict::SiteConflictState;
use crate::network::pool::{self, Lane, Pool};
use crate::network::rpc_metadata::AddressBook;
use crate::network::server::{RaftRpc, RaftSlot};
use crate::network::{MESSAGE_BYTES_MAX, errors};
use crate::options::{Options, config};
use crate::propose::Proposer;
use crate::replica::Replica;
use crate::site_clock::SiteClock;
use crate::start::{self, StoreWriters};
use crate::state_watch::StateWatch;
use crate::status::{RaftStatus, Role};
use crate::store::data_dir::{DataDir, Identity};
use crate::store::snapshots::Snapshots;
use crate::types::Raft;
use futures::future::BoxFuture;
use labkeeper_keys::{Keyring, Route};
use labkeeper_machine::{Effect, Machine};
use labkeeper_model::{CommandId, ErrorCode, LogIndex, NodeId};
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use labkeeper_proto::v1::raft_service_server::RaftServiceServer;
use openraft_rt::WatchReceiver as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{Mutex, broadcast, watch};
use tonic::Status;
use tonic::transport::Channel;

/// Threads of the consensus runtime: one for the Raft core, and one for its network and disk
/// callbacks.
const THREADS: usize = 2;
/// How long a graceful shutdown waits for the leadership transfer. A transfer takes about 20 ms.
const SHUTDOWN_TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// The time after the start of a graceful shutdown at which the check and repair of the snapshot
/// are abandoned. The supervisor allows 4 s.
const SHUTDOWN_REPAIR_TIMEOUT: Duration = Duration::from_millis(3_500);

/// A handle to consensus on this node.
#[derive(Clone)]
pub struct Cluster {
    pub(crate) shared: Arc<Shared>,
}

pub(crate) struct Shared {
    pub(crate) options: Options,
    pub(crate) dir: DataDir,
    /// A random number that distinguishes this process from one with a copy of its data directory.
    pub(crate) process_id: u64,
    pub(crate) replica: Replica,
    pub(crate) faults: Faults,
    pub(crate) metrics: crate::ConsensusMetrics,
    pub(crate) clock: SiteClock,
    pub(crate) agreement: parking_lot::Mutex<StateAgreement>,
    pub(crate) findings: parking_lot::Mutex<crate::HealthFindings>,
    pub(crate) unreported_outage: parking_lot::Mutex<Option<std::time::Duration>>,
    pub(crate) leader_absence: parking_lot::Mutex<Option<crate::health::LeaderAbsence>>,
    pub(crate) keyring: Keyring,
    pub(crate) peer_auth: PeerAuth,
    pub(crate) batchers: Batchers,
    pub(crate) site_conflict: SiteConflictState,
    pub(crate) pool: Pool,
    pub(crate) addresses: AddressBook,
    pub(crate) core: RaftSlot,
    pub(crate) leader_monitor: Arc<LeaderMonitor>,
    pub(crate) member: OnceLock<RunningMember>,
    pub(crate) status: watch::Sender<RaftStatus>,
    pub(crate) recovered: watch::Sender<bool>,
    /// Serializes attempts to initialize or join a site, or to raise its feature level.
    pub(crate) setup_lock: Mutex<()>,
    /// Serializes membership changes.
    pub(crate) membership_lock: Arc<Mutex<()>>,
    /// Set when another node reports that this node was removed.
    pub(crate) removed: AtomicBool,
    /// Set while this node sends a snapshot to the cluster's only voter because that voter has lost
    /// log entries.
    pub(crate) is_restoring_lone_voter: AtomicBool,
    /// Set while this node is a learner that has no contact with a leader. A learner cannot detect
    /// this through an election.
    pub(crate) is_leaderless: AtomicBool,
    handle: Handle,
    runtime: parking_lot::Mutex<Option<Runtime>>,
}

/// The components that run once the node belongs to a site.
pub(crate) struct RunningMember {
    pub(crate) identity: Identity,
    pub(crate) raft: Raft,
    pub(crate) proposer: Proposer,
    pub(crate) snapshots: Snapshots,
    pub(crate) writers: StoreWriters,
}

impl Drop for Shared {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.lock().take() {
            // The last handle may be dropped inside a runtime, where blocking on the shutdown of
            // another runtime is not allowed.
            runtime.shutdown_background();
        }
    }
}

impl Shared {
    /// Returns how long a stream may make no progress while a response is outstanding. See
    /// [`crate::network::client::Dialer`].
    pub(crate) fn stall_timeout(&self) -> Duration {
        (self.options.timing.election_max * 2).max(Duration::from_secs(1))
    }

    /// Publishes the current status. It is read under the channel's lock, so that a slow task
    /// cannot overwrite a newer status. A stale status would stay until the next election or
    /// membership change.
    pub(crate) fn publish_status(&self) {
        if let Some(member) = self.member.get() {
            self.status
                .send_if_modified(|status| status.update(self.status_of(&member.raft)));
        }
    }

    pub(crate) fn status_of(&self, raft: &Raft) -> RaftStatus {
        // Each borrow ends with its statement, because a held borrow blocks the Raft core.
        let server = raft.server_metrics().borrow_watched().clone();
        let status = RaftStatus::from_metrics(&server, &raft.metrics().borrow_watched());

        // Another node may have reported a leader of a later term than the Raft core knows.
        let reported_leader = self.findings.lock().leader;
        if let Some((term, leader)) = reported_leader
            && term > status.term
        {
            let role = if status.role == Role::Learner {
                Role::Learner
            } else {
                Role::Follower
            };
            return RaftStatus {
                role,
                term,
                leader: Some(leader),
                ..status
            };
        }

        if status.role == Role::Learner && self.is_leaderless.load(Ordering::Relaxed) {
            return RaftStatus {
                leader: None,
                ..status
            };
        }
        status
    }
}

impl Cluster {
    /// Opens the data directory, and starts consensus if the node belongs to a site. Otherwise the
    /// node waits for a request to initialize or join a site.
    ///
    /// # Errors
    /// Returns [`OpenError`]. Nothing is left running.
    pub async fn open(options: Options) -> Result<Self, OpenError> {
        // Reject invalid options before the data directory is created or locked.
        config(
            options.timing,
            options.snapshot_every,
            options.snapshot_keep,
        )?;

        let path = options.data_dir.clone();
        let name = options.name.clone();
        let dir = tokio::task::spawn_blocking(move || DataDir::open(&path, &name)).await;
        let dir = dir.map_err(|e| OpenError::NotStarted(e.to_string()))??;
        let keyring = Keyring::open(dir.path(), options.names.clone())?;
        if dir.identity().is_none() {
            keyring.forget_site()?;
        }

        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(THREADS)
            .thread_name("raft")
            .enable_all()
            .build();
        let runtime = runtime.map_err(|e| OpenError::NotStarted(e.to_string()))?;

        let replica = Replica::default();
        replica.audit_archive().enable(dir.path().to_owned());
        let shared = Arc::new(Shared {
            options,
            site_conflict: SiteConflictState::open(dir.path()),
            dir,
            process_id: uuid::Uuid::new_v4().as_u64_pair().0,
            faults: replica.faults(),
            metrics: crate::ConsensusMetrics::default(),
            clock: replica.clock(),
            agreement: parking_lot::Mutex::new(StateAgreement::Same),
            findings: parking_lot::Mutex::default(),
            unreported_outage: parking_lot::Mutex::default(),
            leader_absence: parking_lot::Mutex::default(),
            replica,
            pool: Pool::new(keyring.clone()),
            keyring,
            peer_auth: PeerAuth::default(),
            batchers: Batchers::default(),
            addresses: AddressBook::default(),
            core: RaftSlot::default(),
            leader_monitor: Arc::default(),
            member: OnceLock::new(),
            status: watch::channel(RaftStatus::default()).0,
            recovered: watch::channel(false).0,
            setup_lock: Mutex::default(),
            membership_lock: Arc::default(),
            removed: AtomicBool::default(),
            is_restoring_lone_voter: AtomicBool::default(),
            is_leaderless: AtomicBool::default(),
            handle: runtime.handle().clone(),
            runtime: parking_lot::Mutex::new(Some(runtime)),
        });

        let cluster = Self { shared };
        if let Some(identity) = cluster.identity() {
            start::start(&cluster.shared, identity).await?;
        }
        Ok(cluster)
    }

    /// Returns the node's identity, or `None` if it does not belong to a site.
    pub fn identity(&self) -> Option<Identity> {
        self.shared.dir.identity()
    }

    /// Returns the random id that the data directory was given when it was created.
    pub fn instance(&self) -> [u8; 16] {
        self.shared.dir.instance()
    }

    /// Returns the Raft gRPC service for the node's tonic server, which should run on
    /// [`Cluster::runtime`]. The service responds with `NotInitialised` until the node belongs to a
    /// site.
    pub fn service(&self) -> RaftServiceServer<RaftRpc> {
        let Shared {
            core,
            replica,
            addresses,
            faults,
            leader_monitor,
            ..
        } = &*self.shared;
        RaftRpc::service(
            core.clone(),
            replica.clone(),
            addresses.clone(),
            faults.clone(),
            leader_monitor.clone(),
        )
    }

    /// Returns the runtime that consensus runs on.
    pub fn runtime(&self) -> Handle {
        self.shared.handle.clone()
    }

    /// Reads the state as this node has applied it. A slow reader keeps a consistent view, and
    /// forces the task that applies entries to copy the state once.
    pub fn read<T>(&self, reader: impl FnOnce(&Machine) -> T) -> T {
        self.shared.replica.read(reader)
    }

    /// Subscribes to the index of the last applied entry.
    pub fn applied(&self) -> watch::Receiver<LogIndex> {
        self.shared.replica.applied()
    }

    /// Checks the state at once and after each change of a tag command, until `is_done` returns
    /// true or `until` has passed.
    pub async fn wait_for_command(
        &self,
        id: CommandId,
        until: tokio::time::Instant,
        mut is_done: impl FnMut(&Machine) -> bool,
    ) {
        self.shared
            .replica
            .command_signals
            .wait(id, until, || self.read(&mut is_done))
            .await;
    }

    /// Returns a rate-limited change signal, for loops that read the whole state.
    pub fn state_watch(&self) -> StateWatch {
        StateWatch::new(self.applied())
    }

    /// Subscribes to effects, which are hints that something changed. Hints may be lost or
    /// repeated; the state is authoritative.
    pub fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)> {
        self.shared.replica.effects()
    }

    /// Returns the current Raft status.
    pub fn status(&self) -> RaftStatus {
        match self.shared.member.get() {
            Some(member) => self.shared.status_of(&member.raft),
            None => RaftStatus::default(),
        }
    }

    /// Subscribes to the Raft status. It is updated when the role, term, leader or membership
    /// changes. Use [`Cluster::status`] for current indexes.
    pub fn status_changes(&self) -> watch::Receiver<RaftStatus> {
        self.shared.status.subscribe()
    }

    /// Returns whether the node has applied at least as much of the log as before its last
    /// shutdown. It should not serve clients until then.
    pub fn is_recovered(&self) -> bool {
        *self.shared.recovered.borrow()
    }

    /// Waits until [`Cluster::is_recovered`].
    pub async fn wait_until_recovered(&self) {
        let mut recovered = self.shared.recovered.subscribe();
        // The sender lives as long as this handle.
        let _ = recovered.wait_for(|recovered| *recovered).await;
    }

    /// Returns whether this node is the leader and a quorum has acknowledged it within the leader
    /// lease. Another node may have been elected since then, so no safety rule may depend on the
    /// result.
    pub fn is_leader(&self) -> bool {
        let status = self.status();
        let is_only_voter = status.node_id.is_some_and(|me| status.voters == [me]);
        let is_lease_valid = status
            .quorum_acked_ago
            .is_some_and(|ago| ago < self.shared.options.timing.election_max);
        status.role == Role::Leader && (is_only_voter || is_lease_valid)
    }

    /// Returns a node's gRPC address. In order of preference, this is the address in its last RPC,
    /// the address in the replicated state, or the address with which it joined.
    pub fn address_of(&self, id: NodeId) -> Option<String> {
        let replicated = || self.shared.replica.address_of(id);
        let joined = || {
            let raft = &self.shared.member.get()?.raft;
            let server = raft.server_metrics().borrow_watched().clone();
            server
                .membership_config
                .membership()
                .get_node(&id)
                .map(|member| member.grpc.to_string())
        };

        self.shared
            .addresses
            .get(id)
            .or_else(replicated)
            .or_else(joined)
    }

    /// Returns a client for another node's `PeerService`. The connection is shared, and is opened
    /// on first use.
    ///
    /// # Errors
    /// Returns [`ClusterError::Unreachable`] if the address is invalid.
    pub fn peer(&self, address: &str) -> Result<PeerServiceClient<Channel>, ClusterError> {
        self.peer_on(address, Lane::Peer)
    }

    /// Like [`Cluster::peer`], but over a separate connection for the reads of clients, so that
    /// they cannot delay lease renewals.
    ///
    /// # Errors
    /// Returns [`ClusterError::Unreachable`] if the address is invalid.
    pub fn peer_for_clients(
        &self,
        address: &str,
    ) -> Result<PeerServiceClient<Channel>, ClusterError> {
        self.peer_on(address, Lane::Clients)
    }

    pub(crate) fn peer_on(
        &self,
        address: &str,
        lane: Lane,
    ) -> Result<PeerServiceClient<Channel>, ClusterError> {
        let _runtime_guard = self.shared.handle.enter();
        client(address, self.shared.pool.channel(address, lane))
    }

    /// Like [`Cluster::peer`], but over a new connection. Use it to check whether a node is
    /// reachable now: a pooled connection may first return the error of an earlier attempt.
    pub(crate) fn peer_unpooled(
        &self,
        address: &str,
        route: &Route,
    ) -> Result<PeerServiceClient<Channel>, ClusterError> {
        let _runtime_guard = self.shared.handle.enter();
        client(
            address,
            pool::endpoint(address, Lane::Peer).map(|endpoint| route.connect_lazy(endpoint)),
        )
    }

    /// Opens a dedicated connection to another node, authenticated as a member. Used to forward a
    /// client's call.
    pub fn channel<'a>(
        &'a self,
        address: &'a str,
    ) -> BoxFuture<'a, Result<Channel, tonic::transport::Error>> {
        Box::pin(self.channel_unboxed(address))
    }

    async fn channel_unboxed(&self, address: &str) -> Result<Channel, tonic::transport::Error> {
        Route::Node(self.keyring().clone())
            .connect(pool::endpoint(address, Lane::Bulk)?)
            .await
    }

    /// Converts an error to a gRPC status. The calling node recovers the code and message with
    /// [`Cluster::from_status`].
    pub fn to_status(error: &ClusterError) -> Status {
        errors::to_status(error.code(), &error.to_string())
    }

    /// Converts a gRPC status from another node to an error.
    pub fn from_status(address: &str, status: &Status) -> ClusterError {
        match errors::from_status(status) {
            Some((ErrorCode::NoLeader, _)) => ClusterError::NotLeader { leader: None },
            Some((code, message)) => ClusterError::Remote { code, message },
            None => ClusterError::Unreachable {
                address: address.to_owned(),
                cause: status.message().to_owned(),
            },
        }
    }

    /// Shuts down gracefully: transfers leadership if another node can take it, repairs the
    /// snapshot, then closes the log.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.shutdown_unboxed())
    }

    async fn shutdown_unboxed(&self) {
        let Some(member) = self.shared.member.get() else {
            return;
        };

        let repair_deadline = tokio::time::Instant::now() + SHUTDOWN_REPAIR_TIMEOUT;
        let handed_over =
            tokio::time::timeout(SHUTDOWN_TRANSFER_TIMEOUT, Box::pin(self.hand_over())).await;
        if let Err(error) =
            handed_over.unwrap_or(Err(ClusterError::TimedOut("transferring leadership")))
        {
            tracing::warn!(%error, "no node has taken over leadership; the other voters, if there are any, hold an election");
        }

        let repair = async {
            member.snapshots.verify().await;
            crate::snapshot_repair::repair(&member.snapshots, &member.raft).await;
        };
        if self.fault().is_none() {
            let repaired = tokio::time::timeout_at(repair_deadline, repair).await;
            if repaired.is_err() {
                tracing::warn!("stopping before the snapshot file has been verified");
            }
        }

        if let Err(error) = member.raft.shutdown().await {
            tracing::warn!(%error, "consensus did not shut down cleanly");
        }
        let writers = member.writers.clone();
        let _ = tokio::task::spawn_blocking(move || writers.stop()).await;
    }

    /// Stops immediately, as if the process had been killed. Does not transfer leadership or notify
    /// other nodes. Used by tests that run several nodes in one process.
    #[doc(hidden)]
    pub fn crash(&self) {
        if let Some(runtime) = self.shared.runtime.lock().take() {
            runtime.shutdown_background();
        }
        if let Some(member) = self.shared.member.get() {
            member.writers.stop();
        }
        self.shared.dir.release();
    }

    /// Changes only this node's replica, to simulate memory corruption. Used to test divergence
    /// detection.
    #[doc(hidden)]
    pub fn corrupt(&self, change: impl FnOnce(&mut Machine)) {
        self.shared.replica.corrupt(change);
    }

    /// Yields, then drops this handle. A consensus task must call this before it awaits a timer,
    /// because the handle may be the last one.
    ///
    /// Dropping the last handle shuts the runtime down. The shutdown does not wait for a thread
    /// that has entered [`crate::run_blocking()`], and tokio panics if a task on that thread then
    /// uses a timer. After yielding, the task runs on a thread that the shutdown waits for.
    pub(crate) async fn yield_then_drop(self) {
        tokio::task::yield_now().await;
    }

    /// Returns the other voter with the most complete log, if this node is the leader.
    pub(crate) fn most_up_to_date_voter(&self) -> Option<NodeId> {
        let raft = &self.shared.member.get()?.raft;
        let metrics = raft.metrics().borrow_watched().clone();
        if !metrics.state.is_leader() {
            return None;
        }
        let replication = metrics.replication?;

        let voters = metrics
            .membership_config
            .membership()
            .voter_ids()
            .filter(|id| *id != metrics.id);
        voters.max_by_key(|id| replication.get(id).copied().flatten())
    }

    /// Waits for a fatal consensus fault on this node. The process must then report the fault and
    /// exit.
    pub async fn fatal(&self) -> Fault {
        self.shared.faults.first().await
    }

    /// Reports a fatal fault, which stops consensus on this node and makes the process exit.
    pub fn report_fatal(&self, code: ErrorCode, reason: &str) {
        self.shared.faults.report(code, reason);
    }

    /// Returns the index up to which this node has stored the log durably.
    pub fn durable_index(&self) -> LogIndex {
        let flushed = self
            .shared
            .member
            .get()
            .and_then(|member| member.raft.watch_log_progress().get());
        flushed
            .and_then(|point| point.last_log_id)
            .map_or(0, |last| last.index)
    }

    pub(crate) fn fault(&self) -> Option<Fault> {
        self.shared.faults.current()
    }

    pub(crate) fn stop_reason(&self) -> String {
        self.fault().map_or_else(
            || "the node is stopping".to_owned(),
            |fault| fault.to_string(),
        )
    }

    pub(crate) fn member(&self) -> Result<&RunningMember, ProposeError> {
        self.shared.member.get().ok_or(ProposeError::NotInitialised)
    }
}

fn client(
    address: &str,
    channel: Result<Channel, tonic::transport::Error>,
) -> Result<PeerServiceClient<Channel>, ClusterError> {
    let channel = channel.map_err(|e| ClusterError::Unreachable {
        address: address.to_owned(),
        cause: e.to_string(),
    })?;
    Ok(PeerServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX))
}
