//! One subscription of a live socket: a set of tags with its own update rate. The client gets a
//! snapshot first, and then the changes.

use super::socket::encode_response;
use crate::http::read_only::ReadOnlyApi;
use axum::body::Bytes;
use labkeeper_api::tags;
use labkeeper_api::watch::{SnapshotPosition, WatchUpdate, Watcher, parts};
use labkeeper_proto::v1;
use labkeeper_proto::v1::live_response::Kind;
use prost::Message as _;
use prost::bytes::BytesMut;
use prost::encoding::{WireType, encode_key, encode_varint};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// Minimum interval between snapshots. The configuration, owners and setpoints may change with
/// every log entry, and not every change needs its own snapshot.
const SNAPSHOT_INTERVAL_MIN: Duration = Duration::from_millis(500);
/// Field `frame` of `LiveResponse`.
const FRAME_FIELD: u32 = 3;

pub(super) struct TagFilter {
    request: v1::LiveChoice,
    generation: u32,
    feed: Option<Feed>,
    /// The interval between frames.
    pub(super) interval: Duration,
    /// Messages that wait to be sent: at most one snapshot, or one sample of each tag.
    pub(super) unsent: VecDeque<Bytes>,
}

/// The source of a filter's updates, and the client's position since its latest snapshot.
struct Feed {
    watcher: Watcher,
    position: SnapshotPosition,
    /// When the last snapshot or metadata change was sent.
    metadata_sent: Instant,
}

impl TagFilter {
    /// Returns `None` if the selectors or the rate are invalid.
    pub(super) fn new(request: v1::LiveChoice) -> Option<Self> {
        tags::selectors(&request.selectors).ok()?;
        let interval = tags::rate_interval(request.rate_hz_max).ok()?;
        Some(Self {
            request,
            generation: 0,
            feed: None,
            interval,
            unsent: VecDeque::new(),
        })
    }

    /// Checks whether this filter was created from an identical request.
    pub(super) fn has_request(&self, request: &v1::LiveChoice) -> bool {
        self.request == *request
    }

    /// Resets the filter, so that the client gets a new snapshot.
    pub(super) fn reset(&mut self) {
        self.feed = None;
        self.unsent.clear();
    }

    pub(super) fn watcher(&mut self) -> Option<&mut Watcher> {
        self.feed.as_mut().map(|feed| &mut feed.watcher)
    }

    /// Fetches new messages if the queue is empty. While messages are still queued, newer samples
    /// replace older ones that have not been fetched.
    pub(super) fn refill(
        &mut self,
        term: u64,
        generation: &mut u32,
        api: &ReadOnlyApi,
        in_parts: bool,
    ) {
        if self.unsent.is_empty() {
            let snapshot = self.snapshot(term, generation, api, in_parts);
            self.unsent = snapshot
                .into_iter()
                .map(|message| encode_response(api.redact_message(message)))
                .chain(self.frames(term))
                .collect();
        }
    }

    /// Returns a snapshot if none was sent yet or the set of tags has changed, and otherwise the
    /// metadata changes. `generation` counts the snapshots of all filters of the socket.
    fn snapshot(
        &mut self,
        term: u64,
        generation: &mut u32,
        api: &ReadOnlyApi,
        in_parts: bool,
    ) -> Vec<Kind> {
        if let Some(feed) = &self.feed
            && feed.watcher.is_closed()
        {
            self.feed = None;
        }

        if let Some(feed) = &mut self.feed {
            if feed.metadata_sent.elapsed() < SNAPSHOT_INTERVAL_MIN {
                return vec![];
            }
            match feed.watcher.metadata_changes(&mut feed.position) {
                Some(changed) if changed.is_empty() => return vec![],
                Some(changed) if in_parts => {
                    feed.metadata_sent = Instant::now();
                    return parts::changes(term, self.generation, &changed);
                }
                _ => {}
            }
        }

        let watcher = match self.feed.take() {
            Some(feed) => Ok(feed.watcher),
            None => api.watch_tags(&self.request),
        };
        // This cannot fail, because the filter was validated when it was created.
        let Ok(mut watcher) = watcher else {
            return vec![];
        };

        let (position, tags) = watcher.snapshot();
        *generation += 1;
        self.generation = *generation;
        self.feed = Some(Feed {
            watcher,
            position,
            metadata_sent: Instant::now(),
        });

        let header = v1::LiveSnapshot {
            term,
            generation: self.generation,
            name: self.request.name.clone(),
            ..Default::default()
        };
        parts::snapshot(&header, tags, in_parts)
    }

    /// Returns the new samples as encoded messages.
    fn frames(&mut self, term: u64) -> Vec<Bytes> {
        let Some(feed) = &mut self.feed else {
            return vec![];
        };
        let Some(WatchUpdate { messages, skipped }) = feed.watcher.columns(&feed.position) else {
            return vec![];
        };

        let per_client = v1::LiveFrame {
            term,
            generation: self.generation,
            skipped,
            ..Default::default()
        };
        messages
            .iter()
            .map(|columns| encode_frame(&per_client, columns))
            .collect()
    }
}

/// Builds a frame from the per-client fields and the columns that all clients share. Both are
/// encoded fields of the same protobuf message, so concatenating them merges them.
fn encode_frame(per_client: &v1::LiveFrame, columns: &Bytes) -> Bytes {
    let per_client = per_client.encode_to_vec();
    let length = per_client.len() + columns.len();

    // The key and the length take eleven bytes at most.
    let mut message = BytesMut::with_capacity(length + 11);
    encode_key(FRAME_FIELD, WireType::LengthDelimited, &mut message);
    encode_varint(length as u64, &mut message);
    message.extend_from_slice(&per_client);
    message.extend_from_slice(columns);
    message.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_merges_per_client_fields_with_shared_columns() {
        let per_client = v1::LiveFrame {
            term: 3,
            generation: 7,
            skipped: 300,
            ..Default::default()
        };
        let ids: Vec<u32> = (0..500).collect();
        let columns = v1::LiveFrame {
            base_unix_ms: 5,
            values: vec![1.5; ids.len()],
            ids,
            ..Default::default()
        };
        let merged = v1::LiveFrame {
            term: 3,
            generation: 7,
            skipped: 300,
            ..columns.clone()
        };
        let sent =
            v1::LiveResponse::decode(encode_frame(&per_client, &columns.encode_to_vec().into()))
                .expect("a message");
        assert_eq!(sent.kind, Some(Kind::Frame(merged)));
    }
}
