//! Answers queries and exports at a node that does not keep all segments. Each segment is requested
//! from a node that keeps it.
//!
//! The segments are requested one after another. That keeps the result in order, and no other node
//! waits with an unread response.

use super::export::ExportStream;
use super::forward::{Responses, relay};
use super::series_filter::SeriesFilter;
use super::{History, QueryStream, ROWS_MAX, end_of_period, too_many_samples};
use crate::error::ApiError;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use labkeeper_history::import::base_segment;
use labkeeper_history::placement::{Segments, Source};
use labkeeper_history::series::Series;
use labkeeper_model::{ErrorCode, NodeId};
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

/// The time for a connection and its TLS handshake. A node that takes longer also misses its status
/// polls.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a waiting request checks that the other node still responds. It is a fifth of the
/// interval of the status polls.
const LIVENESS_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Messages are planned for 4 MB, but long texts and many gaps can exceed that.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The part of a query that concerns one segment.
struct Part {
    request: v1::QueryHistoryRequest,
    /// The nodes to try, in order.
    sources: Vec<Source>,
}

impl History {
    pub(super) fn keeps_all(&self) -> bool {
        self.recorder.placement().local.keeps_all()
    }

    pub(super) async fn route_query(
        &self,
        request: &v1::QueryHistoryRequest,
    ) -> Result<QueryStream, ApiError> {
        let mut parts = self.split(request)?;
        let permit = self.acquire_query_slot()?;

        let mut positions = vec![];
        for part in &mut parts {
            // Without a copy, the owner has its own recording. This node can at least report the
            // gap.
            let owner = self
                .tags
                .cluster
                .read(|machine| machine.ownership(&part.request.segment).owner);
            part.sources.extend(
                owner
                    .filter(|id| self.tags.peers.state(*id).is_some())
                    .map(Source::Peer),
            );
            part.sources.push(Source::Local);

            if request.positions {
                positions.extend(self.end_at_positions(part).await?);
            }
        }

        let header = request.positions.then(|| {
            Ok::<_, ApiError>(v1::QueryHistoryResponse {
                positions,
                ..Default::default()
            })
        });
        let responses = concatenate(self.query_parts(parts)).await?;

        let is_raw = request.points_max == 0;
        let mut rows = 0_usize;
        let limit = move |message: Result<v1::QueryHistoryResponse, ApiError>| {
            rows += message
                .iter()
                .flat_map(|message| &message.tags)
                .map(|tag| tag.quality.len())
                .sum::<usize>();
            if is_raw && rows > ROWS_MAX {
                Err(too_many_samples())
            } else {
                message
            }
        };

        Ok(relay(
            stream::iter(header).chain(responses.map(limit)).boxed(),
            permit,
        ))
    }

    fn query_parts(&self, parts: Vec<Part>) -> Responses<Responses<v1::QueryHistoryResponse>> {
        let history = self.clone();
        let open = move |part: Part| {
            let history = history.clone();
            async move {
                history
                    .query_any(&part.sources, &part.request)
                    .await
                    .map(|(_, responses)| responses)
            }
        };
        stream::iter(parts).then(open).boxed()
    }

    /// Splits a query by segment, in the order of the tags' names.
    fn split(&self, request: &v1::QueryHistoryRequest) -> Result<Vec<Part>, ApiError> {
        let to_unix_ms = end_of_period(request)?;
        let filter = SeriesFilter::parse(&request.selectors)?;
        let mut segments = self.segments_for(&filter);
        // A tag of an unknown segment gets the usual error from its part.
        segments.extend(
            request
                .selectors
                .iter()
                .filter_map(|text| Some(Series::parse(text).ok()?.tag.segment().to_owned())),
        );

        let placement = self.recorder.placement();
        let part = |segment: String| {
            let sources = placement.sources(&segment);
            let selectors = filter.texts_for(&request.selectors, &segment);
            Part {
                sources,
                request: v1::QueryHistoryRequest {
                    segment,
                    selectors,
                    to_unix_ms,
                    positions: false,
                    ..request.clone()
                },
            }
        };

        let mut parts: Vec<Part> = segments.into_iter().map(part).collect();
        parts.sort_by_cached_key(|part| format!("{}/", part.request.segment));
        Ok(parts)
    }

    pub(super) fn segments_for(&self, filter: &SeriesFilter) -> Segments {
        let mut segments: Segments = self.tags.cluster.read(|machine| {
            machine
                .site()
                .segments
                .keys()
                .map(ToString::to_string)
                .collect()
        });

        segments.extend(self.recorder.placement().segments.iter().cloned());
        segments.retain(|segment| filter.may_match_in(segment));
        segments
    }

    /// Returns a segment's positions, and ends its part there. The same node must then answer,
    /// because another may have fewer records.
    async fn end_at_positions(
        &self,
        part: &mut Part,
    ) -> Result<Vec<v1::HistoryPosition>, ApiError> {
        let request = &mut part.request;
        let probe = v1::QueryHistoryRequest {
            positions: true,
            passed_on: true,
            from_unix_ms: request.to_unix_ms - 1,
            ..request.clone()
        };

        let (source, mut responses) = self.query_any(&part.sources, &probe).await?;
        let mut positions = responses.try_next().await?.unwrap_or_default().positions;
        positions.retain(|position| base_segment(&position.segment) == request.segment);

        let recorded = positions
            .iter()
            .filter(|position| position.segment == request.segment);
        let until_ms = recorded
            .map(|position| position.until_unix_ms)
            .max()
            .unwrap_or(i64::MAX);
        request.to_unix_ms = request
            .to_unix_ms
            .min(until_ms.max(request.from_unix_ms).saturating_add(1));

        part.sources = vec![source];
        Ok(positions)
    }

    async fn query_any(
        &self,
        sources: &[Source],
        request: &v1::QueryHistoryRequest,
    ) -> Result<(Source, Responses<v1::QueryHistoryResponse>), ApiError> {
        for source in sources {
            let Source::Peer(id) = *source else {
                return Ok((
                    *source,
                    ReceiverStream::new(self.query_here(request).await?).boxed(),
                ));
            };
            let Some(mut peer) = self.connect(id).await else {
                continue;
            };

            if let Some(responses) = self
                .unless_unreachable(id, peer.query_history(request.clone()).boxed())
                .await?
            {
                return Ok((*source, responses));
            }
        }

        Err(no_copy(&request.segment))
    }

    pub(super) async fn route_export(
        &self,
        request: v1::ExportHistoryRequest,
    ) -> Result<ExportStream, ApiError> {
        let v1::ExportHistoryRequest {
            selectors,
            from_unix_ms,
            to_unix_ms,
            ..
        } = request;
        let query = v1::QueryHistoryRequest {
            selectors,
            from_unix_ms,
            to_unix_ms,
            points_max: 1,
            ..Default::default()
        };

        let parts = self.split(&query)?;
        for text in &query.selectors {
            // Only the nodes that keep a segment know its removed tags.
            let probe = v1::QueryHistoryRequest {
                selectors: vec![text.clone()],
                ..query.clone()
            };
            let is_configured = self.first_unmatched_glob(&probe.selectors, &[]).is_none();
            if !is_configured
                && self
                    .route_query(&probe)
                    .await?
                    .recv()
                    .await
                    .transpose()?
                    .is_none()
            {
                return Err(ApiError::unknown_tag(
                    text,
                    format!("no tag matches {text}"),
                ));
            }
        }

        let permit = self.acquire_query_slot()?;
        let history = self.clone();
        let opened = stream::iter(parts)
            .then(move |part: Part| history.clone().export_any(part))
            .boxed();
        Ok(relay(concatenate(opened).await?, permit))
    }

    async fn export_any(
        self,
        part: Part,
    ) -> Result<Responses<v1::ExportHistoryResponse>, ApiError> {
        let v1::QueryHistoryRequest {
            selectors,
            from_unix_ms,
            to_unix_ms,
            segment,
            ..
        } = part.request;
        let request = v1::ExportHistoryRequest {
            selectors,
            from_unix_ms,
            to_unix_ms,
            segment,
            passed_on: false,
        };

        for source in part.sources {
            let Source::Peer(id) = source else {
                return Ok(ReceiverStream::new(self.export_here(request).await?).boxed());
            };
            let Some(mut peer) = self.connect(id).await else {
                continue;
            };

            if let Some(responses) = self
                .unless_unreachable(id, peer.export_history(request.clone()).boxed())
                .await?
            {
                return Ok(responses);
            }
        }

        Err(no_copy(&request.segment))
    }

    /// Opens a separate connection, so that a client that reads slowly delays no other call.
    pub(super) async fn connect(&self, id: NodeId) -> Option<HistoryServiceClient<Channel>> {
        let address = self
            .tags
            .cluster
            .read(|machine| machine.nodes().get(&id).map(|node| node.grpc.clone()))?;

        let channel = timeout(CONNECT_TIMEOUT, self.tags.cluster.channel(&address))
            .await
            .ok()?
            .ok()?;
        Some(HistoryServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX))
    }

    /// Returns another node's responses, or `None` if it does not respond. A frozen node still
    /// accepts connections.
    pub(super) async fn unless_unreachable<M: Send + 'static>(
        &self,
        id: NodeId,
        call: BoxFuture<'_, Result<tonic::Response<tonic::Streaming<M>>, tonic::Status>>,
    ) -> Result<Option<Responses<M>>, ApiError> {
        let result = tokio::select! {
            result = call => result.map_err(ApiError::from),
            () = self.wait_for_silence(id) => return Ok(None),
        };

        match result {
            Ok(response) => Ok(Some(response.into_inner().map_err(ApiError::from).boxed())),
            Err(error) if error.code == ErrorCode::NodeUnreachable => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn wait_for_silence(&self, id: NodeId) {
        while self.tags.peers.state(id).is_some() {
            sleep(LIVENESS_CHECK_INTERVAL).await;
        }
    }

    /// Checks that this node has the measurements that an import could replace, because their
    /// replacement must be audited.
    pub(super) fn check_import_target(&self, segment: &str) -> Result<(), ApiError> {
        if self.keeps_all() {
            return Ok(());
        }

        let best = self
            .recorder
            .placement()
            .sources(segment)
            .first()
            .copied()
            .ok_or_else(|| no_copy(segment))?;
        let Source::Peer(id) = best else {
            return Ok(());
        };

        let name = self.tags.cluster.read(|machine| machine.node_name(id));
        Err(ApiError::new(
            ErrorCode::BadRequest,
            format!("this node lacks the history of {segment}; send the import to {name}"),
        ))
    }
}

/// Joins the responses of all parts. The first part starts at once, so that its error is the error
/// of the call.
async fn concatenate<M: Send + 'static>(
    mut parts: Responses<Responses<M>>,
) -> Result<Responses<M>, ApiError> {
    let Some(first) = parts.try_next().await? else {
        return Ok(stream::empty().boxed());
    };
    Ok(first.chain(parts.try_flatten()).boxed())
}

pub(super) fn no_copy(segment: &str) -> ApiError {
    ApiError::new(
        ErrorCode::NodeUnreachable,
        format!("cannot reach a node that keeps the history of {segment}"),
    )
}
