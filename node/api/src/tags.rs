//! Reads tags: the latest values by glob, and streams of changes.

use crate::arrays::ArrayTransfers;
use crate::error::ApiError;
use crate::watch::{WatchGroups, Watcher};
use labkeeper_field::peers::Peers;
use labkeeper_field::segment::bus_registry::BusRegistry;
use labkeeper_field::segment::interlock_evaluator::EvaluatorRegistry;
use labkeeper_field::telemetry::latest::LatestSamples;
use labkeeper_field::telemetry::readings::Readings;
use labkeeper_host::clock;
use labkeeper_machine::Machine;
use labkeeper_model::{ErrorCode, NodeId, Selector, TagPath};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

use super::{pagination, wire};

/// Maximum globs per request. No screen shows that many groups of tags.
const SELECTORS_MAX: usize = 64;
/// The default update rate of a watcher.
const RATE_HZ_DEFAULT: u32 = 10;
/// The maximum update rate of a watcher.
const RATE_HZ_MAX: u32 = 50;
/// Timeout for confirming leadership for a linearizable read. It allows for several elections.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);

/// The tag service behind the gRPC and HTTP handlers.
#[derive(Clone)]
pub struct Tags {
    pub cluster: Cluster,
    /// The latest sample of each tag.
    pub latest: Arc<LatestSamples>,
    /// Tracks which other nodes are reachable.
    pub peers: Arc<Peers>,
    /// This node's running buses.
    pub buses: Arc<BusRegistry>,
    /// The evaluators of the interlocks that this node enforces.
    pub evaluators: Arc<EvaluatorRegistry>,
    /// The active watch groups.
    pub watch_groups: Arc<WatchGroups>,
    /// The arrays that are being sent to clients.
    pub array_transfers: Arc<ArrayTransfers>,
}

/// Parses the globs of a request. An empty list selects all tags.
///
/// # Errors
/// Fails if there are too many, or if one is not a valid glob over `segment/device/tag`.
pub fn selectors(texts: &[String]) -> Result<Vec<Selector>, ApiError> {
    if texts.len() > SELECTORS_MAX {
        return Err(ApiError::new(
            ErrorCode::BadSelector,
            format!(
                "too many selectors: {} (limit {SELECTORS_MAX})",
                texts.len()
            ),
        ));
    }

    let parse = |text: &String| {
        Selector::parse(text)
            .map_err(|error| ApiError::new(ErrorCode::BadSelector, format!("{text:?}: {error}")))
    };
    texts.iter().map(parse).collect()
}

/// Checks that the first `count` globs without wildcards name tags among `tags`, which are sorted
/// by name.
pub(crate) fn check_named_tags_exist(
    texts: &[String],
    count: usize,
    tags: &[v1::TagReading],
) -> Result<(), ApiError> {
    for text in texts
        .iter()
        .filter(|text| !text.contains(['*', '?']) && TagPath::parse(text).is_ok())
        .take(count)
    {
        if tags
            .binary_search_by(|reading| reading.tag.cmp(text))
            .is_err()
        {
            return Err(ApiError::unknown_tag(
                text,
                format!("{text} is not a tag of this site"),
            ));
        }
    }

    Ok(())
}

/// Converts a requested update rate to an interval. A rate of 0 selects the default.
///
/// # Errors
/// Fails if the rate is above 50 Hz.
pub fn rate_interval(rate_hz_max: u32) -> Result<Duration, ApiError> {
    match rate_hz_max {
        0 => Ok(Duration::from_secs(1) / RATE_HZ_DEFAULT),
        hz if hz <= RATE_HZ_MAX => Ok(Duration::from_secs(1) / hz),
        hz => Err(ApiError::new(
            ErrorCode::BadRequest,
            format!("rate_hz_max: {hz} is more than {RATE_HZ_MAX}"),
        )),
    }
}

impl Tags {
    /// Returns the latest values of the selected tags, sorted by name. No good value is older than
    /// a verified setpoint; see `measure.rs`.
    ///
    /// # Errors
    /// Fails if a glob is malformed, a glob without wildcards names no tag, or a linearizable read
    /// finds no leader.
    pub async fn get(&self, request: v1::GetTagsRequest) -> Result<v1::GetTagsResponse, ApiError> {
        let mut response = self.get_local(&request).await?;
        self.refresh_from_owners(&mut response.tags).await;
        Ok(response)
    }

    /// Like [`Self::get`], but returns this node's own samples. It calls no owner and causes no
    /// device read.
    pub async fn get_local(
        &self,
        request: &v1::GetTagsRequest,
    ) -> Result<v1::GetTagsResponse, ApiError> {
        let globs = selectors(&request.selectors)?;
        if request.linearizable {
            self.cluster
                .read_barrier(Instant::now() + BARRIER_TIMEOUT)
                .await
                .map_err(wire::propose_error)?;
        }

        let tags = self.readings(&globs);
        check_named_tags_exist(&request.selectors, 1, &tags)?;
        let (tags, next_page_token) = pagination::paginate(
            tags,
            |reading| &reading.tag,
            request.page_size,
            &request.page_token,
        );
        Ok(v1::GetTagsResponse {
            tags,
            next_page_token,
        })
    }

    /// Returns the selected tags with their samples and metadata, sorted by name.
    pub fn readings(&self, globs: &[Selector]) -> Vec<v1::TagReading> {
        self.with_readings(|machine, readings| {
            machine
                .site()
                .select(globs)
                .into_iter()
                .map(|(path, (device, tag))| wire::reading(readings, &path, device, tag))
                .collect()
        })
    }

    /// Runs `body` with the replicated state and a view of the latest samples that derives their
    /// quality from that state.
    pub fn with_readings<T>(&self, body: impl FnOnce(&Machine, &Readings<'_>) -> T) -> T {
        let own_id = self.cluster.identity().map(|identity| identity.node_id);
        let is_reachable = |id: NodeId| self.peers.is_reachable(id, own_id);
        self.cluster.read(|machine| {
            body(
                machine,
                &Readings {
                    machine,
                    latest: &self.latest,
                    is_reachable: &is_reachable,
                    now: clock::now(),
                },
            )
        })
    }

    /// Starts watching the selected tags. The watcher first gets all of them, and then the changes.
    ///
    /// # Errors
    /// Fails if a glob is malformed, there are too many globs, or the rate is too high.
    pub fn watch(&self, texts: Vec<String>, rate_hz_max: u32) -> Result<Watcher, ApiError> {
        let globs = selectors(&texts)?;
        let update_interval = rate_interval(rate_hz_max)?;
        Ok(self.watch_groups.watch(self, globs, texts, update_interval))
    }
}
