//! Finds, fetches and copies the files of runs between nodes. A file is pulled in pieces that adapt
//! to the link, like a history file.
//!
//! ```text
//!   append   store the file ─► ask another node to copy it ─► that node pulls and stores it ─► acknowledge
//!   read     list the run's files on all nodes that respond ─► read each one here, or pull it
//! ```

use super::piece_size::PieceSize;
use crate::peers::Peers;
use labkeeper_history::placement::{HistoryScope, KeptHistory};
use labkeeper_history::runs::files::{RunFile, RunKey, covers};
use labkeeper_host::ThreadLimit;
use labkeeper_model::NodeId;
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use labkeeper_raft::Cluster;
use labkeeper_recorder::{Recorder, RunStore};
use prost::bytes::Bytes;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Response, Status};

/// The threads that read and write the files of runs. Each may hold a file of up to 40 MiB several
/// times over.
static THREADS: ThreadLimit = ThreadLimit::new(8);

/// The timeout of a list or a piece. It is the time after which a silent node counts as
/// unreachable.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// A copy gets one more second for each such number of bytes, which is 8 Mbit/s. On a slower link,
/// the background copy finishes first.
const COPY_BYTES_PER_S: u64 = 1 << 20;
/// The runs in one list of changes. An ended run has three files or a few more, so a list has about
/// 20 kB.
const RUNS_PER_LIST: usize = 100;
/// The largest piece that is served. A node asks for at most this much.
const PIECE_BYTES_MAX: u32 = 1 << 20;

/// The files of one run, on this node and on the others that respond.
#[derive(Default)]
pub struct RunView {
    pub files: Vec<RunFile>,
    holders: BTreeMap<RunFile, Vec<NodeId>>,
}

/// This node's access to the files of runs in the whole site. Cheap to clone.
#[derive(Clone)]
pub struct RunFiles {
    pub cluster: Cluster,
    pub recorder: Arc<Recorder>,
    pub peers: Arc<Peers>,
}

/// Returns whether a node keeps the runs of a segment. Every node with a history keeps the runs
/// that have no segment.
pub fn keeps(kept: &KeptHistory, segment: Option<&str>) -> bool {
    segment.map_or(kept.scope != HistoryScope::Nothing, |segment| {
        kept.keeps(segment)
    })
}

impl RunFiles {
    /// Returns this node's store.
    ///
    /// # Errors
    /// Fails while the history directory is not open.
    pub fn store(&self) -> io::Result<Arc<RunStore>> {
        self.recorder
            .runs()
            .ok_or_else(|| io::Error::other("the history directory of this node is not open"))
    }

    /// Runs `work` on a thread that may block.
    pub async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&RunStore) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let store = self.store()?;
        THREADS.run(move || work(&store)).await
    }

    /// Lists the files of a run.
    ///
    /// # Errors
    /// Fails if the store is not open.
    pub async fn view(&self, run: RunKey) -> io::Result<RunView> {
        let request = v1::ListRunFilesRequest {
            run: run.id,
            nonce: run.nonce,
            since: 0,
        };
        let lists = futures::future::join_all(
            self.responding()
                .into_iter()
                .map(|id| async move { (id, self.list(id, request).await) }),
        )
        .await;

        let mut holders: BTreeMap<RunFile, Vec<NodeId>> = self
            .store()?
            .files(run)
            .into_iter()
            .map(|file| (file, vec![]))
            .collect();
        for (id, list) in lists {
            for file in list
                .iter()
                .flat_map(|list| &list.files)
                .filter_map(|name| RunFile::parse(name))
            {
                holders.entry(file).or_default().push(id);
            }
        }

        Ok(RunView {
            files: holders.keys().cloned().collect(),
            holders,
        })
    }

    /// Returns a verified file from this node or from another one.
    ///
    /// # Errors
    /// Fails if no node supplies it. It may have been merged since the view was made.
    pub async fn read(&self, view: &RunView, file: &RunFile) -> io::Result<Bytes> {
        let name = file.clone();
        let mut result = self.with_store(move |store| store.read(&name)).await;
        for id in view.holders.get(file).into_iter().flatten() {
            if result.is_err() {
                result = self.pull(*id, file, Duration::ZERO).await;
            }
        }
        result
    }

    /// Has another node copy a file of this node. Returns the number of nodes that have it. One is
    /// enough only for the sole voter of a site, while no other node responds.
    ///
    /// # Errors
    /// Fails if no other node has stored it. The error is that of the last node that was asked.
    pub async fn copy_to_another_node(
        &self,
        file: &RunFile,
        segment: Option<&str>,
    ) -> io::Result<u32> {
        let status = self.cluster.status();
        let me = status.node_id.unwrap_or_default();
        let mut others = self.responding();
        if others.is_empty() && status.voters == [me] {
            return Ok(1);
        }

        // If no other node keeps the segment, any node takes the second copy.
        let placement = self.recorder.placement();
        others.sort_by_key(|id| {
            let kept = placement.peers.get(id);
            (
                !kept.is_some_and(|kept| keeps(kept, segment)),
                kept.is_none_or(|kept| !keeps(kept, None)),
                self.peers.round_trip(*id),
            )
        });

        let mut error = io::Error::other("no other node responds");
        for id in others {
            let request = v1::CopyRunFileRequest {
                file: file.to_string(),
                from_node: me.0,
            };
            let time = REQUEST_TIMEOUT + Duration::from_secs(file.bytes / COPY_BYTES_PER_S);
            match call(time, self.client(id)?.copy_run_file(request)).await {
                Ok(_) => return Ok(2),
                Err(failure) => {
                    error = io::Error::new(
                        failure.kind(),
                        format!("no other node has stored a copy: {failure}"),
                    )
                }
            }
        }
        Err(error)
    }

    /// Serves `ListRunFiles`.
    ///
    /// # Errors
    /// Fails if the store is not open.
    pub fn serve_list(
        &self,
        request: v1::ListRunFilesRequest,
    ) -> io::Result<v1::ListRunFilesResponse> {
        let store = self.store()?;
        let runs = if request.run == 0 {
            store.changed(request.since, RUNS_PER_LIST)
        } else {
            vec![(
                0,
                RunKey {
                    id: request.run,
                    nonce: request.nonce,
                },
            )]
        };

        let files = runs
            .iter()
            .flat_map(|(_, run)| store.files(*run))
            .map(|file| file.to_string())
            .collect();
        Ok(v1::ListRunFilesResponse {
            files,
            last_change: runs.last().map_or(request.since, |(change, _)| *change),
        })
    }

    /// Serves `PullRunFile`.
    ///
    /// # Errors
    /// Fails if this node lacks the file.
    pub async fn serve_pull(
        &self,
        request: v1::PullRunFileRequest,
    ) -> io::Result<v1::PullRunFileResponse> {
        let file = parse(&request.file)?;
        let bytes_max = request.bytes_max.min(PIECE_BYTES_MAX);
        let (data, file_bytes) = self
            .with_store(move |store| store.read_part(&file, request.at, bytes_max))
            .await?;
        Ok(v1::PullRunFileResponse { data, file_bytes })
    }

    /// Serves `CopyRunFile`.
    pub async fn serve_copy(
        &self,
        request: v1::CopyRunFileRequest,
    ) -> io::Result<v1::CopyRunFileResponse> {
        self.fetch_if_missing(
            NodeId(request.from_node),
            parse(&request.file)?,
            Duration::ZERO,
        )
        .await?;
        Ok(v1::CopyRunFileResponse {})
    }

    pub(super) async fn fetch_if_missing(
        &self,
        from: NodeId,
        file: RunFile,
        pause: Duration,
    ) -> io::Result<()> {
        if covers(&self.store()?.files(file.run), &file) {
            return Ok(());
        }

        let bytes = self.pull(from, &file, pause).await?;
        self.with_store(move |store| store.put(&file, &bytes)).await
    }

    pub(super) async fn list(
        &self,
        id: NodeId,
        request: v1::ListRunFilesRequest,
    ) -> io::Result<v1::ListRunFilesResponse> {
        call(REQUEST_TIMEOUT, self.client(id)?.list_run_files(request)).await
    }

    /// Returns the other members, except those that are known not to respond.
    pub(super) fn responding(&self) -> Vec<NodeId> {
        let me = self.cluster.identity().map(|identity| identity.node_id);
        let mut members: Vec<NodeId> = self
            .cluster
            .read(|machine| machine.nodes().keys().copied().collect());
        members.retain(|id| Some(*id) != me && !self.peers.is_unreached(*id));
        members
    }

    /// Fetches and verifies a file, with `pause` between its pieces.
    async fn pull(&self, from: NodeId, file: &RunFile, pause: Duration) -> io::Result<Bytes> {
        let mut client = self.client(from)?;
        let mut bytes = Vec::new();
        let mut size = PieceSize::default();

        loop {
            size.measure_if_due(&mut client).await;
            let request = v1::PullRunFileRequest {
                file: file.to_string(),
                at: bytes.len() as u64,
                bytes_max: size.bytes,
            };
            let sent_at = Instant::now();
            let piece = call(REQUEST_TIMEOUT, client.pull_run_file(request)).await?;
            size.adapt(piece.data.len(), sent_at.elapsed());
            bytes.extend_from_slice(&piece.data);

            if piece.data.is_empty() || bytes.len() as u64 >= piece.file_bytes {
                break;
            }
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }

        let file = file.clone();
        let verify = move || {
            if file.matches(&bytes) {
                Ok(bytes.into())
            } else {
                Err(io::Error::other(format!("{file} arrived damaged")))
            }
        };
        THREADS.run(verify).await
    }

    fn client(&self, id: NodeId) -> io::Result<PeerServiceClient<Channel>> {
        let address = self
            .cluster
            .address_of(id)
            .ok_or_else(|| io::Error::other("the node is not a member"))?;
        self.cluster
            .peer_for_clients(&address)
            .map_err(|error| io::Error::other(error.to_string()))
    }
}

/// Converts an error for another node. A full disk keeps its kind.
pub fn to_status(error: &io::Error) -> Status {
    let is_full = error.kind() == io::ErrorKind::StorageFull;
    Status::new(
        if is_full {
            tonic::Code::ResourceExhausted
        } else {
            tonic::Code::Internal
        },
        error.to_string(),
    )
}

async fn call<T>(
    time: Duration,
    response: impl Future<Output = Result<Response<T>, Status>>,
) -> io::Result<T> {
    timeout(time, response)
        .await?
        .map(Response::into_inner)
        .map_err(|status| {
            let is_full = status.code() == tonic::Code::ResourceExhausted;
            io::Error::new(
                if is_full {
                    io::ErrorKind::StorageFull
                } else {
                    io::ErrorKind::Other
                },
                status.message().to_owned(),
            )
        })
}

fn parse(name: &str) -> io::Result<RunFile> {
    RunFile::parse(name).ok_or_else(|| io::Error::other("this is not the name of a run's file"))
}
