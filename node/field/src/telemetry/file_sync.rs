//! Fetches the history files that this node lacks. A node that is new or was offline for long gets
//! the data that the other nodes have already moved from their history journals to files.
//!
//! ```text
//!   this node                          another node
//!     a checksum for each day ────►      the files of the days that differ
//!     does a file have new data? ◄──
//!     one piece at a time     ────►      ...
//! ```

use super::history_sync::PEER_READS;
use super::piece_size::PieceSize;
use labkeeper_history::exchange::{DayDigest, StoredFile, day_digests, differing_files};
use labkeeper_history::files::{FileName, Tier, day_of};
use labkeeper_history::import::base_segment;
use labkeeper_history::placement::KeptHistory;
use labkeeper_host::clock;
use labkeeper_host::task::spawn_blocking;
use labkeeper_model::backoff::Backoff;
use labkeeper_model::{Epoch, NodeId};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use labkeeper_recorder::Recorder;
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

/// How often nodes compare their files. Data that is recorded in between is replicated by
/// `history_sync`.
pub(super) const COMPARE_INTERVAL: Duration = Duration::from_secs(600);
/// The first retry delay after a failure. It doubles with each further failure, because an
/// unreachable node may be offline for days, and a damaged file stays damaged.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(5);
/// The number of days compared per request. 100 segments with 144 chunks per day give a response of
/// 3 MB, below gRPC's limit of 4 MB.
pub const DAYS_PER_REQUEST: i64 = 31;
/// The timeout of one request. It allows for one piece over the slowest link, or for reading the
/// file footers of a month.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a comparison waits for a starting node's history. Its callers wait for 5 s or longer.
const OPEN_TIMEOUT: Duration = Duration::from_secs(4);
/// The pause between two pieces, which leaves the link free for heartbeats and samples.
pub(super) const PIECE_PAUSE: Duration = Duration::from_millis(50);

/// Fetches missing files from all other nodes, forever.
pub async fn run(cluster: Cluster, me: NodeId, recorder: Arc<Recorder>) {
    // A removed node is never listed, so the wait is bounded.
    let _ = timeout(RETRY_DELAY_MIN, wait_until_listed(&cluster, me)).await;
    let _ = timeout(RETRY_DELAY_MIN, wait_until_open(&recorder)).await;

    let mut backoff = Backoff::new(RETRY_DELAY_MIN, COMPARE_INTERVAL);
    loop {
        let mut is_complete = is_listed(&cluster, me);
        let others: Vec<(NodeId, String)> = cluster.read(|machine| {
            machine
                .nodes()
                .iter()
                .filter(|(id, _)| **id != me)
                .map(|(id, node)| (*id, node.grpc.clone()))
                .collect()
        });
        let placement = recorder.placement();
        let kept = &placement.local;

        // A node that does not keep a segment may still have files of it, so all nodes are asked.
        for (id, grpc) in others {
            let mut has_all = true;
            for tier in [Tier::Samples, Tier::Hours] {
                if let Err(why) = catch_up(&cluster, &grpc, &recorder, tier, kept).await {
                    tracing::debug!(
                        node = grpc,
                        why,
                        "failed to synchronize history files with a node"
                    );
                    has_all = false;
                }
            }
            if has_all && let Some(peer) = placement.peers.get(&id) {
                recorder.mark_fetched(kept.segments.intersection(&peer.complete).cloned());
            }
            is_complete &= has_all;
        }

        if is_complete {
            recorder.mark_fetched(kept.segments.iter().cloned());
        }

        // This waits while the history journal is replayed from the disk.
        let target = recorder.clone();
        let _ = spawn_blocking(move || target.set_complete(is_complete)).await;

        // Compare again when the recorder detects missing data or the timeout expires.
        let wait = if is_complete {
            COMPARE_INTERVAL
        } else {
            backoff.delay()
        };
        let _ = timeout(wait, recorder.wait_for_missing_data()).await;
        if is_complete {
            backoff.reset();
        } else {
            backoff.double();
        }
    }
}

/// A new node gets its id before it has the list of members. Until it is in that list, having no
/// node to ask does not mean that its copy is complete.
fn is_listed(cluster: &Cluster, me: NodeId) -> bool {
    cluster.read(|machine| machine.nodes().contains_key(&me))
}

async fn wait_until_listed(cluster: &Cluster, me: NodeId) {
    let mut applied = cluster.applied();
    while !is_listed(cluster, me) && applied.changed().await.is_ok() {}
}

/// A comparison fails while the history is not open, and its retry would be seconds later.
async fn wait_until_open(recorder: &Recorder) {
    while recorder.oldest_day(Tier::Hours).is_none() {
        sleep(PIECE_PAUSE).await;
    }
}

/// Fetches all files of the kept segments that one node has and this node lacks, newest days first.
async fn catch_up(
    cluster: &Cluster,
    grpc: &str,
    recorder: &Arc<Recorder>,
    tier: Tier,
    kept: &KeptHistory,
) -> Result<(), String> {
    if !kept.keeps_all() && kept.segments.is_empty() {
        return Ok(());
    }

    let segments: Vec<String> = if kept.keeps_all() {
        vec![]
    } else {
        kept.segments.iter().cloned().collect()
    };
    let oldest_day = recorder
        .oldest_day(tier)
        .ok_or("this node's own history is not open yet")?;
    let mut client = cluster.peer(grpc).map_err(error_message)?;
    let mut to_day = day_of(clock::now().as_millis()) + 2;
    let mut result = Ok(());

    loop {
        let from_day = (to_day - DAYS_PER_REQUEST).max(oldest_day);
        let source = recorder.clone();
        let local_files = spawn_blocking(move || source.stored_files(tier, from_day..to_day))
            .await
            .map_err(error_message)?
            .map_err(error_message)?;
        let days = day_digests(&local_files)
            .into_iter()
            .map(day_to_wire)
            .collect();

        let request = v1::CompareHistoryRequest {
            from_day,
            to_day,
            days,
            hours: tier == Tier::Hours,
            segments: segments.clone(),
        };
        let response = match timeout(REQUEST_TIMEOUT, client.compare_history(request))
            .await
            .map_err(error_message)?
        {
            Ok(response) => response.into_inner(),
            // The node runs an older version that has no history files.
            Err(status) if status.code() == Code::Unimplemented => return Ok(()),
            Err(status) => return Err(error_message(status)),
        };

        for file in response.files {
            if !recorder.placement().local.keeps(&file.segment) {
                return Err(format!("this node has stopped keeping {}", file.segment));
            }

            let source = recorder.clone();
            let stored = stored_from_wire(&file);
            let is_needed = spawn_blocking(move || source.needs_file(tier, &stored))
                .await
                .map_err(error_message)?
                .map_err(error_message)?;
            if !is_needed {
                continue;
            }

            match fetch(cluster, grpc, recorder, file).await {
                Ok(()) => {}
                // A damaged or deleted file must not prevent fetching the others.
                Err(FetchError::File(why)) => result = result.and(Err(why)),
                Err(FetchError::Transfer(why)) => return Err(why),
            }
        }

        match response.older_day.filter(|day| *day >= oldest_day) {
            Some(day) => to_day = day + 1,
            None => return result,
        }
    }
}

/// Why a file was not fetched.
enum FetchError {
    /// Only this file is affected, so the node's other files can still be fetched.
    File(String),
    /// A request to the node has failed, or the task that stores the file did not finish.
    Transfer(String),
}

impl FetchError {
    fn transfer(error: impl Display) -> Self {
        Self::Transfer(error.to_string())
    }
}

/// Fetches and stores one file.
async fn fetch(
    cluster: &Cluster,
    grpc: &str,
    recorder: &Arc<Recorder>,
    file: v1::HistoryFile,
) -> Result<(), FetchError> {
    let mut client = cluster.peer(grpc).map_err(FetchError::transfer)?;
    let tier = tier(file.hours);
    let segment = file.segment.clone();
    let day = file.day;
    let size = usize::try_from(file.bytes).unwrap_or(usize::MAX);
    let mut bytes = Vec::new();
    let mut piece_size = PieceSize::default();
    let name = v1::HistoryFile {
        epochs: vec![],
        firsts: vec![],
        nexts: vec![],
        ..file
    };

    while bytes.len() < size {
        let request = v1::PullHistoryFileRequest {
            file: Some(name.clone()),
            at: bytes.len() as u64,
            bytes_max: piece_size.bytes,
        };
        piece_size.measure_if_due(&mut client).await;
        let sent_at = Instant::now();
        let piece = timeout(REQUEST_TIMEOUT, client.pull_history_file(request))
            .await
            .map_err(FetchError::transfer)?
            .map_err(FetchError::transfer)?;

        // The file has been merged into another one, which the next comparison will list.
        let Some(piece) = piece.into_inner().data.filter(|piece| !piece.is_empty()) else {
            return Err(FetchError::File(
                "the file does not exist on that node any more".to_owned(),
            ));
        };
        piece_size.adapt(piece.len(), sent_at.elapsed());
        bytes.extend_from_slice(&piece);
        sleep(PIECE_PAUSE).await;
    }

    tracing::info!(
        node = grpc,
        segment,
        day,
        bytes = size,
        "fetched a history file"
    );

    let recorder = recorder.clone();
    let stored = spawn_blocking(move || recorder.store_file(tier, &segment, day, bytes))
        .await
        .map_err(FetchError::transfer)?;
    stored.map_err(|error| FetchError::File(error.to_string()))
}

fn error_message(error: impl Display) -> String {
    error.to_string()
}

/// Serves a comparison request: lists the files of the days that differ.
pub async fn compare(
    recorder: Arc<Recorder>,
    request: v1::CompareHistoryRequest,
) -> io::Result<v1::CompareHistoryResponse> {
    // The listing below fails if the history has not opened by then.
    let _ = timeout(OPEN_TIMEOUT, recorder.wait_until_opened()).await;

    let v1::CompareHistoryRequest {
        from_day,
        to_day,
        days,
        hours,
        segments,
    } = request;
    let tier = tier(hours);
    let peer_digests: Vec<DayDigest> = days
        .into_iter()
        .map(
            |v1::HistoryDay {
                 segment,
                 day,
                 crc32,
             }| DayDigest {
                segment,
                day,
                crc32,
            },
        )
        .collect();

    let compare = move || {
        let mut files = recorder.stored_files(tier, from_day..to_day)?;
        files.retain(|file| {
            segments.is_empty()
                || segments
                    .iter()
                    .any(|segment| segment == base_segment(&file.name.segment))
        });

        let files = differing_files(files, &peer_digests);
        let files = files
            .into_iter()
            .map(|file| v1::HistoryFile {
                hours,
                ..stored_to_wire(file)
            })
            .collect();
        Ok(v1::CompareHistoryResponse {
            files,
            older_day: recorder.day_before(tier, from_day),
        })
    };
    PEER_READS.run(compare).await
}

/// Serves a request for one piece of a file.
pub async fn serve(
    recorder: Arc<Recorder>,
    request: v1::PullHistoryFileRequest,
) -> io::Result<v1::PullHistoryFileResponse> {
    let file = request.file.unwrap_or_default();
    let tier = tier(file.hours);
    let name = stored_from_wire(&file).name;

    let piece = PEER_READS
        .run(move || recorder.read_file_range(tier, &name, request.at, request.bytes_max as usize))
        .await?;
    Ok(v1::PullHistoryFileResponse {
        data: piece.map(Into::into),
    })
}

const fn tier(hours: bool) -> Tier {
    if hours { Tier::Hours } else { Tier::Samples }
}

fn day_to_wire(
    DayDigest {
        segment,
        day,
        crc32,
    }: DayDigest,
) -> v1::HistoryDay {
    v1::HistoryDay {
        segment,
        day,
        crc32,
    }
}

fn stored_to_wire(
    StoredFile {
        name: FileName {
            segment,
            day,
            number,
        },
        bytes,
        chunks,
    }: StoredFile,
) -> v1::HistoryFile {
    let column = |number: fn((&(Epoch, u64), &u64)) -> u64| chunks.iter().map(number).collect();
    let epochs = column(|(key, _)| key.0.0);
    let firsts = column(|(key, _)| key.1);
    let nexts = column(|(_, next)| *next);

    v1::HistoryFile {
        segment,
        day,
        number,
        bytes,
        epochs,
        firsts,
        nexts,
        hours: false,
    }
}

/// Converts the description of a file from its wire format.
pub fn stored_from_wire(file: &v1::HistoryFile) -> StoredFile {
    let name = FileName {
        segment: file.segment.clone(),
        day: file.day,
        number: file.number,
    };
    let chunks = file
        .epochs
        .iter()
        .zip(&file.firsts)
        .zip(&file.nexts)
        .map(|((epoch, first), next)| ((Epoch(*epoch), *first), *next));
    StoredFile {
        name,
        bytes: file.bytes,
        chunks: chunks.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn starting_node_does_not_report_that_it_has_no_files() {
        let request = v1::CompareHistoryRequest::default();
        let result = compare(Arc::new(Recorder::default()), request).await;

        let error = result.expect_err("the history is not open");
        assert_eq!(error.kind(), io::ErrorKind::NotConnected);
    }
}
