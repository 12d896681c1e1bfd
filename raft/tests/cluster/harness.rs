//! Runs the real nodes of a cluster in one process, with sled on a real disk, gRPC over loopback,
//! and ports that the operating system assigns.

use labkeeper_machine::{
    FeatureLevel, LogCommand, NodeInfo, Operation, Reply, RequestOrigin, SetpointRequest,
};
use labkeeper_model::site::{
    Access, DeviceSpec, Register, SegmentSpec, SiteSpec, TagSpec, Takeover, ValueType,
};
use labkeeper_model::{CommandId, ErrorCode, Name, NodeId, TagPath, Timestamp, Value};
use labkeeper_proto::convert::uuid_text;
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_server::{PeerService, PeerServiceServer};
use labkeeper_raft::{Cluster, ClusterError, Options, ProposalOutcome, ProposeError};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::time::Instant;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

/// The timeout of every wait in these tests. It is far longer than needed, because the host may be
/// busy.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn test_deadline() -> Instant {
    Instant::now() + TEST_TIMEOUT
}

/// A running node.
pub(crate) struct Node {
    pub(crate) cluster: Cluster,
    pub(crate) address: String,
    pub(crate) name: &'static str,
    pub(crate) dir: TempDir,
    /// Faults that a test can inject into the node's peer service.
    pub(crate) faults: Arc<PeerFaults>,
    snapshot_every: u64,
    server: tokio::task::JoinHandle<()>,
}

impl Node {
    pub(crate) async fn start(name: &'static str) -> Self {
        Self::start_with(
            name,
            tempfile::tempdir().expect("a directory"),
            None,
            |_| {},
        )
        .await
    }

    /// Starts a node on a data directory, at its previous address if it had one.
    pub(crate) async fn start_with(
        name: &'static str,
        dir: TempDir,
        address: Option<String>,
        configure: impl FnOnce(&mut Options),
    ) -> Self {
        let mut options = Options::new(dir.path(), Name::new(name).expect("a name"));
        configure(&mut options);
        let cluster = open(&options).await;
        let listener = bind(address.as_deref()).await;
        let has_new_address = address.is_some_and(|old| old != local_address(&listener));
        let address = local_address(&listener);
        let faults = Arc::new(PeerFaults::default());
        let peer = PeerServiceServer::new(TestPeerService(cluster.clone(), faults.clone()));
        let call_faults = faults.clone();
        let firewall = tonic::service::InterceptorLayer::new(move |request| {
            if call_faults.refuse_calls.load(Ordering::Relaxed) {
                Err(Status::unavailable("connection refused"))
            } else {
                Ok(request)
            }
        });
        let router = tonic::transport::Server::builder()
            .layer(firewall)
            .add_service(cluster.service())
            .add_service(peer);
        // Serve on the Raft runtime, so that killing the runtime also kills the server and its
        // connections.
        let listener = listener.into_std().expect("a listener");
        let server = cluster.runtime().spawn(async move {
            let listener = TcpListener::from_std(listener).expect("a listener");
            // tonic ignores its own `TCP_NODELAY` setting when it is given a listener. Without the
            // option, responses are delayed by 40 ms.
            let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
            drop(router.serve_with_incoming(incoming).await);
        });
        let node = Self {
            cluster,
            address,
            name,
            dir,
            faults,
            snapshot_every: options.snapshot_every,
            server,
        };
        if has_new_address && node.cluster.identity().is_some() {
            let cluster = node.cluster.clone();
            let info = node.info();
            tokio::spawn(async move { while cluster.announce(info.clone()).await.is_err() {} });
        }
        node
    }

    pub(crate) fn info(&self) -> NodeInfo {
        NodeInfo {
            name: Name::new(self.name).expect("a name"),
            instance: self.cluster.instance(),
            grpc: self.address.clone(),
            http: format!("http://{}", self.address),
            reach: vec!["*".into()],
            driver_digests: [].into(),
        }
    }

    pub(crate) async fn join(&self, to: &Self) {
        self.cluster
            .join(&to.address, self.info(), |_| {})
            .await
            .expect("a join");
    }

    /// Kills the node as `kill -9` would, and returns its data directory and address.
    pub(crate) fn kill(self) -> (TempDir, String) {
        self.server.abort();
        self.cluster.crash();
        (self.dir, self.address)
    }

    pub(crate) fn id(&self) -> NodeId {
        self.cluster.identity().expect("an identity").node_id
    }
}

/// Binds the node's previous address, or a new port if that address has been taken in the meantime.
async fn bind(address: Option<&str>) -> TcpListener {
    let deadline = Instant::now() + Duration::from_secs(2);
    while let Some(address) = address
        && Instant::now() < deadline
    {
        match TcpListener::bind(address).await {
            Ok(listener) => return listener,
            // The killed node releases the port shortly.
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
    TcpListener::bind("127.0.0.1:0").await.expect("a port")
}

fn local_address(listener: &TcpListener) -> String {
    listener.local_addr().expect("an address").to_string()
}

/// Opens a cluster. Retries while a killed node of this process still holds the files.
async fn open(options: &Options) -> Cluster {
    let deadline = test_deadline();
    loop {
        match Cluster::open(options.clone()).await {
            Ok(cluster) => return cluster,
            Err(error) if Instant::now() > deadline => panic!("cannot open the cluster: {error}"),
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

/// Starts a node and initializes a site on it.
pub(crate) async fn single_node_site(name: &'static str) -> Node {
    initialize_site(Node::start(name).await).await
}

async fn initialize_site(node: Node) -> Node {
    node.cluster.initialize(node.info()).await.expect("a site");
    node
}

/// Starts a site of three nodes with the configuration of [`site`].
pub(crate) async fn three_node_site() -> Vec<Node> {
    three_node_site_with(|_| {}).await
}

pub(crate) async fn three_node_site_with(configure: fn(&mut Options)) -> Vec<Node> {
    let start = async |name| {
        Node::start_with(
            name,
            tempfile::tempdir().expect("a directory"),
            None,
            configure,
        )
        .await
    };
    let mut nodes = vec![initialize_site(start("a").await).await];
    for name in ["b", "c"] {
        let node = start(name).await;
        node.join(&nodes[0]).await;
        nodes.push(node);
    }
    apply_site(&nodes[0].cluster).await;
    nodes
}

pub(crate) async fn apply_site(cluster: &Cluster) {
    let proposed = cluster
        .propose(apply_site_command(site()), test_deadline())
        .await
        .expect("an outcome");
    assert_eq!(proposed.reply, Ok(Reply::SiteVersion(1)));
}

pub(crate) fn apply_site_command(site: SiteSpec) -> LogCommand {
    Operation::ApplySite {
        site,
        expected_version: None,
    }
    .into_command(RequestOrigin::new("ann", "a test"))
}

/// Returns the configuration of [`site`] with 1,400 more devices. Each has a tag with a long
/// description.
pub(crate) fn large_site(mut description: impl FnMut() -> String) -> SiteSpec {
    let mut site = site();
    let (_, device) = site.devices.pop_first().expect("a device");
    let tag = device.tags.values().next().cloned().expect("a tag");
    for number in 0..1_400_u16 {
        let mut extra_device = DeviceSpec {
            address: format!("127.0.0.1:{}", 1_000 + number),
            ..device.clone()
        };
        let tag = TagSpec {
            description: description(),
            source: Register::parse("holding:4").expect("a register").into(),
            ..tag.clone()
        };
        extra_device
            .tags
            .insert(Name::new("described").expect("a name"), tag);
        site.devices.insert(
            Name::new(&format!("device-{number}")).expect("a name"),
            extra_device,
        );
    }
    site.devices
        .insert(Name::new("chiller").expect("a name"), device);
    site
}

/// Returns a site configuration with one segment, one device and one tag, `setpoint`.
pub(crate) fn site() -> SiteSpec {
    let name = |text: &str| Name::new(text).expect("a name");
    let tag = TagSpec {
        source: Register::parse("holding:0").expect("a register").into(),
        value_type: ValueType::F64,
        access: Access::ReadWrite,
        unit: "degC".into(),
        takeover: Takeover::Adopt,
        ..TagSpec::default()
    };
    let device = DeviceSpec {
        segment: name("cryo"),
        address: "127.0.0.1:502".into(),
        poll: Duration::from_millis(100),
        timeout: Duration::from_millis(100),
        tags: [(name("setpoint"), tag)].into(),
        ..DeviceSpec::default()
    };
    SiteSpec {
        name: "test".into(),
        failback: Some(SiteSpec::FAILBACK_DEFAULT),
        segments: BTreeMap::from([(name("cryo"), SegmentSpec::default())]),
        devices: BTreeMap::from([(name("chiller"), device)]),
        ..SiteSpec::default()
    }
}

pub(crate) fn tag() -> TagPath {
    TagPath::parse("cryo/chiller/setpoint").expect("a path")
}

pub(crate) fn unix_time() -> Duration {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("after 1970")
}

/// Returns a setpoint command whose id and value are both `number`, so that a value that is read
/// identifies its command.
pub(crate) fn setpoint_command(number: u64) -> LogCommand {
    let now = unix_time();
    let mut id = [0; 16];
    id[..8].copy_from_slice(&number.to_be_bytes());
    id[15] = 1;
    Operation::Setpoint(SetpointRequest {
        id: CommandId(id),
        tag: tag(),
        value: Value::F64(number as f64),
        expected_revision: None,
        deadline: Timestamp::from_millis(i64::try_from(now.as_millis()).expect("before 2262"))
            .saturating_add(Duration::from_secs(600)),
        ramp_per_s: None,
    })
    .into_command(RequestOrigin::new("ann", ""))
}

/// Sets the setpoint and waits for the outcome. If the outcome is in doubt, retries the same
/// command; its id makes that idempotent.
pub(crate) async fn propose(cluster: &Cluster, number: u64) -> ProposalOutcome {
    let command = setpoint_command(number);
    let proposed = loop {
        match cluster.propose(command.clone(), test_deadline()).await {
            Err(error) if error.in_doubt() => {}
            outcome => break outcome.expect("an outcome"),
        }
    };
    assert!(
        matches!(proposed.reply, Ok(Reply::Command(_))),
        "{:?}",
        proposed.reply
    );
    proposed
}

/// Returns the value of the setpoint in a node's replica.
pub(crate) fn setpoint_value(cluster: &Cluster) -> Option<Value> {
    cluster.read(|machine| {
        machine
            .setpoint(&tag())
            .map(|setpoint| setpoint.value.clone())
    })
}

/// Returns a node's state, encoded as a snapshot.
pub(crate) fn state_bytes(cluster: &Cluster) -> bytes::Bytes {
    labkeeper_raft::codec::snapshot::encode(&cluster.read(labkeeper_machine::Machine::dump))
}

/// Waits until all nodes have applied the entry at `index`.
pub(crate) async fn wait_until_applied(nodes: &[Node], index: u64) {
    for node in nodes {
        let mut applied = node.cluster.applied();
        let done =
            tokio::time::timeout(TEST_TIMEOUT, applied.wait_for(|applied| *applied >= index)).await;
        assert!(
            done.is_ok(),
            "{} never applied {index}; it is at {:?}",
            node.name,
            node.cluster.status()
        );
    }
}

/// Waits until no snapshot is due or in progress. Snapshots are built in the background, and can
/// lag far behind the log on a busy host.
pub(crate) async fn wait_for_snapshots(node: &Node) {
    let deadline = test_deadline();
    loop {
        let status = node.cluster.status();
        if status.snapshot > 0 && status.last_log < status.snapshot + node.snapshot_every {
            return;
        }
        assert!(
            Instant::now() < deadline,
            "a snapshot is still due: {status:?}"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until all nodes agree on a leader, and returns its position in `nodes`.
pub(crate) async fn wait_for_leader(nodes: &[Node]) -> usize {
    let deadline = test_deadline();
    loop {
        let leaders: Vec<_> = nodes
            .iter()
            .map(|node| node.cluster.status().leader)
            .collect();
        // openraft publishes the role before the replication state, which membership changes need.
        // The acknowledgement is part of the second message. `is_leader` does not wait for it on a
        // sole voter.
        let is_ready = |node: &Node| {
            node.cluster.is_leader() && node.cluster.status().quorum_acked_ago.is_some()
        };
        let position = nodes
            .iter()
            .position(|node| is_ready(node) && leaders.iter().all(|l| *l == Some(node.id())));
        match position {
            Some(position) => return position,
            None => assert!(
                Instant::now() < deadline,
                "the nodes do not agree on a leader: {leaders:?}"
            ),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Faults of a node's peer service. It can accept forwarded proposals without ever responding, and
/// counts those proposals.
#[derive(Default)]
pub(crate) struct PeerFaults {
    pub(crate) ignore_proposals: AtomicBool,
    pub(crate) ignored_proposals: AtomicUsize,
    /// The number of commands that arrived in the `batched` field of a proposal.
    pub(crate) batched_commands: AtomicUsize,
    /// Whether the node ignores that field, as version 0.2 does.
    pub(crate) ignore_batched: AtomicBool,
    /// Whether the node handles each proposal and then fails the call, as if the connection had
    /// broken.
    pub(crate) lose_responses: AtomicBool,
    /// Whether the node responds to `PrepareLevel` as version 0.1 does, which does not implement
    /// it.
    pub(crate) emulate_version_0_1: AtomicBool,
    /// Whether the node fails all new incoming calls, including Raft's. Its own calls still work.
    pub(crate) refuse_calls: AtomicBool,
}

/// A minimal implementation of the peer service.
struct TestPeerService(Cluster, Arc<PeerFaults>);

impl TestPeerService {
    fn leader_address(&self, error: &ClusterError) -> Option<String> {
        match error {
            ClusterError::NotLeader { leader: Some(id) } => self.0.address_of(*id),
            _ => None,
        }
    }
}

fn status(error: &ClusterError) -> Status {
    Cluster::to_status(error)
}

#[tonic::async_trait]
impl PeerService for TestPeerService {
    type WatchOwnedStream =
        Pin<Box<dyn futures::Stream<Item = Result<v1::WatchOwnedResponse, Status>> + Send>>;

    async fn propose(
        &self,
        request: Request<v1::ProposeRequest>,
    ) -> Result<Response<v1::ProposeResponse>, Status> {
        if self.1.ignore_proposals.load(Ordering::Relaxed) {
            self.1.ignored_proposals.fetch_add(1, Ordering::Relaxed);
            std::future::pending::<()>().await;
        }
        let mut request = request.into_inner();
        self.1
            .batched_commands
            .fetch_add(request.batched.len(), Ordering::Relaxed);
        if self.1.ignore_batched.load(Ordering::Relaxed) {
            request.batched.clear();
        }
        let response = self.0.serve_propose(request).await;
        if self.1.lose_responses.load(Ordering::Relaxed) {
            return Err(Status::unavailable("connection reset"));
        }
        Ok(Response::new(response))
    }

    async fn read_index(
        &self,
        _request: Request<v1::ReadIndexRequest>,
    ) -> Result<Response<v1::ReadIndexResponse>, Status> {
        let index = self
            .0
            .read_index_local()
            .await
            .map_err(|e: ProposeError| status(&e.into()))?;
        Ok(Response::new(v1::ReadIndexResponse { index }))
    }

    async fn prepare_level(
        &self,
        request: Request<v1::PrepareLevelRequest>,
    ) -> Result<Response<v1::PrepareLevelResponse>, Status> {
        let v1::PrepareLevelRequest { level, write } = request.into_inner();
        if self.1.emulate_version_0_1.load(Ordering::Relaxed) {
            return Err(Status::unimplemented("what?"));
        }
        self.0.prepare_level(level, write).map_err(|e| status(&e))?;
        Ok(Response::new(v1::PrepareLevelResponse {}))
    }

    async fn compare_sites(
        &self,
        request: Request<v1::CompareSitesRequest>,
    ) -> Result<Response<v1::CompareSitesResponse>, Status> {
        Ok(Response::new(
            self.0.serve_compare_sites(request.get_ref(), true),
        ))
    }

    async fn compare(
        &self,
        request: Request<v1::CompareRequest>,
    ) -> Result<Response<v1::CompareResponse>, Status> {
        self.0
            .serve_compare(request.get_ref())
            .map(Response::new)
            .map_err(|e| status(&e))
    }

    async fn raise_level_to(
        &self,
        _: Request<v1::RaiseLevelToRequest>,
    ) -> Result<Response<v1::RaiseLevelToResponse>, Status> {
        Err(Status::unimplemented("tests call the leader directly"))
    }

    async fn admit(
        &self,
        request: Request<v1::AdmitRequest>,
    ) -> Result<Response<v1::AdmitResponse>, Status> {
        let request = request.into_inner();
        let node = NodeInfo {
            name: Name::new(&request.name).map_err(|e| Status::invalid_argument(e.to_string()))?,
            instance: labkeeper_proto::convert::uuid_parse("instance", &request.instance)
                .map_err(|e| Status::invalid_argument(e.to_string()))?,
            grpc: request.grpc,
            http: request.http,
            reach: request.reach,
            driver_digests: [].into(),
        };
        let (identity, level) = self
            .0
            .admit(node, FeatureLevel::NEWEST, None)
            .await
            .map_err(|e| status(&e))?;
        let site_id = uuid_text(identity.site_id);
        Ok(Response::new(v1::AdmitResponse {
            node_id: identity.node_id.0,
            site_id,
            level: level.number(),
            keys: None,
        }))
    }

    async fn fetch_keys(
        &self,
        _: Request<v1::FetchKeysRequest>,
    ) -> Result<Response<v1::SiteKeys>, Status> {
        Err(Status::unimplemented("these nodes do not use TLS"))
    }

    async fn promote(
        &self,
        request: Request<v1::PromoteRequest>,
    ) -> Result<Response<v1::PromoteResponse>, Status> {
        let request = request.into_inner();
        match self.0.promote(NodeId(request.node_id), &request.grpc).await {
            Ok(is_voter) => Ok(Response::new(v1::PromoteResponse { learner: !is_voter })),
            Err(error) => match self.leader_address(&error) {
                Some(address) => {
                    self.0
                        .peer(&address)
                        .map_err(|e| status(&e))?
                        .promote(request)
                        .await
                }
                None => Err(status(&error)),
            },
        }
    }

    async fn remove(
        &self,
        request: Request<v1::RemoveRequest>,
    ) -> Result<Response<v1::RemoveResponse>, Status> {
        let request = request.into_inner();
        self.0
            .remove(NodeId(request.node_id), &request.actor)
            .await
            .map_err(|e| status(&e))?;
        Ok(Response::new(v1::RemoveResponse {}))
    }

    async fn transfer_to(
        &self,
        request: Request<v1::TransferToRequest>,
    ) -> Result<Response<v1::TransferToResponse>, Status> {
        let term = self
            .0
            .transfer(NodeId(request.into_inner().node_id))
            .await
            .map_err(|e| status(&e))?;
        Ok(Response::new(v1::TransferToResponse { term }))
    }

    async fn get_node_state(
        &self,
        _: Request<v1::GetNodeStateRequest>,
    ) -> Result<Response<v1::GetNodeStateResponse>, Status> {
        let site_id = self
            .0
            .read(|machine| machine.site_id())
            .map(uuid_text)
            .unwrap_or_default();
        let node_id = self.0.identity().map_or(NodeId(0), |me| me.node_id);
        let instance = uuid_text(self.0.instance());
        let (applied_index, members) = self.0.read(|machine| {
            (
                machine.applied(),
                machine.nodes().keys().copied().map(|id| id.0).collect(),
            )
        });
        Ok(Response::new(v1::GetNodeStateResponse {
            site_id,
            node_id: node_id.0,
            instance,
            applied_index,
            members,
            ..Default::default()
        }))
    }

    async fn watch_owned(
        &self,
        _: Request<v1::WatchOwnedRequest>,
    ) -> Result<Response<Self::WatchOwnedStream>, Status> {
        Err(status(&ClusterError::Remote {
            code: ErrorCode::BadRequest,
            message: "no devices here".into(),
        }))
    }

    async fn read_owned(
        &self,
        _: Request<v1::ReadOwnedRequest>,
    ) -> Result<Response<v1::ReadOwnedResponse>, Status> {
        Err(Status::unimplemented("no devices here"))
    }

    async fn pull_audit(
        &self,
        request: Request<v1::PullAuditRequest>,
    ) -> Result<Response<v1::PullAuditResponse>, Status> {
        self.0
            .serve_pull_audit(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_run_files(
        &self,
        _: Request<v1::ListRunFilesRequest>,
    ) -> Result<Response<v1::ListRunFilesResponse>, Status> {
        Err(Status::unimplemented("these nodes have no runs"))
    }

    async fn pull_run_file(
        &self,
        _: Request<v1::PullRunFileRequest>,
    ) -> Result<Response<v1::PullRunFileResponse>, Status> {
        Err(Status::unimplemented("these nodes have no runs"))
    }

    async fn copy_run_file(
        &self,
        _: Request<v1::CopyRunFileRequest>,
    ) -> Result<Response<v1::CopyRunFileResponse>, Status> {
        Err(Status::unimplemented("these nodes have no runs"))
    }

    async fn pull_history(
        &self,
        _: Request<v1::PullHistoryRequest>,
    ) -> Result<Response<v1::PullHistoryResponse>, Status> {
        Err(status(&ClusterError::Remote {
            code: ErrorCode::BadRequest,
            message: "no devices here".into(),
        }))
    }

    async fn compare_history(
        &self,
        _: Request<v1::CompareHistoryRequest>,
    ) -> Result<Response<v1::CompareHistoryResponse>, Status> {
        Err(Status::unimplemented("no devices here"))
    }

    async fn pull_history_file(
        &self,
        _: Request<v1::PullHistoryFileRequest>,
    ) -> Result<Response<v1::PullHistoryFileResponse>, Status> {
        Err(Status::unimplemented("no devices here"))
    }
}
