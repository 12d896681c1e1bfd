//! One choice of a page: some tags, at a rate of their own. They are told whole once, and then by what is new.

use super::line::encoded;
use crate::http::sight::Sight;
use crate::tags;
use crate::watch::{Follower, Places, Told, parts};
use axum::body::Bytes;
use labkeeper_proto::v1;
use labkeeper_proto::v1::live_response::Kind;
use prost::Message as _;
use prost::bytes::BytesMut;
use prost::encoding::{WireType, encode_key, encode_varint};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// Shortest time between two snapshots: declarations, owners and setpoints may change with every entry, a whole snapshot
/// need not follow each.
const SNAPSHOT_EVERY: Duration = Duration::from_millis(500);
/// Field `frame` of `LiveResponse`.
const FRAME: u32 = 3;

pub(super) struct Choice {
    chosen: v1::LiveChoice,
    generation: u32,
    feed: Option<Feed>,
    /// The time between two frames.
    pub(super) every: Duration,
    /// What waits for its turn: one snapshot, or one sample of each tag.
    pub(super) unsent: VecDeque<Bytes>,
}

/// What the page gets, and what it knows by the latest snapshot.
struct Feed {
    follower: Follower,
    places: Places,
    /// When it was last told of anything but samples.
    told: Instant,
}

impl Choice {
    /// `None` if its selectors or its rate are none.
    pub(super) fn new(chosen: v1::LiveChoice) -> Option<Self> {
        tags::selectors(&chosen.selectors).ok()?;
        let every = tags::rate_interval(chosen.rate_hz_max).ok()?;
        Some(Self { chosen, generation: 0, feed: None, every, unsent: VecDeque::new() })
    }

    /// Whether it is this one.
    pub(super) fn is(&self, chosen: &v1::LiveChoice) -> bool {
        self.chosen == *chosen
    }

    /// Whoever listens knows nothing yet.
    pub(super) fn begin(&mut self) {
        self.feed = None;
        self.unsent.clear();
    }

    pub(super) fn follower(&mut self) -> Option<&mut Follower> {
        self.feed.as_mut().map(|feed| &mut feed.follower)
    }

    /// Takes what is new, unless something still waits: meanwhile newer samples replace older ones.
    pub(super) fn refill(&mut self, term: u64, generation: &mut u32, sight: &Sight, in_parts: bool) {
        if self.unsent.is_empty() {
            let snapshot = self.snapshot(term, generation, sight, in_parts);
            self.unsent = snapshot.into_iter().map(|message| encoded(sight.told(message))).chain(self.frames(term)).collect();
        }
    }

    /// All tags, if they have not been told or others were added, or what changed of them beside their samples. `generation` counts the snapshots
    /// of all choices.
    fn snapshot(&mut self, term: u64, generation: &mut u32, sight: &Sight, in_parts: bool) -> Vec<Kind> {
        self.feed.take_if(|feed| feed.follower.is_over());
        if let Some(feed) = &mut self.feed {
            if feed.told.elapsed() < SNAPSHOT_EVERY {
                return vec![];
            }
            match feed.follower.changes(&mut feed.places) {
                Some(changed) if changed.is_empty() => return vec![],
                Some(changed) if in_parts => {
                    feed.told = Instant::now();
                    return parts::changes(term, self.generation, &changed);
                }
                _ => {}
            }
        }
        let follower = match self.feed.take() {
            Some(feed) => Ok(feed.follower),
            None => sight.follow(&self.chosen),
        };
        // The page's choice was looked at when it came.
        let Ok(mut follower) = follower else { return vec![] };
        let (places, tags) = follower.snapshot();
        *generation += 1;
        self.generation = *generation;
        self.feed = Some(Feed { follower, places, told: Instant::now() });
        let head = v1::LiveSnapshot { term, generation: self.generation, name: self.chosen.name.clone(), ..Default::default() };
        parts::snapshot(&head, tags, in_parts)
    }

    /// New samples, as encoded messages.
    fn frames(&mut self, term: u64) -> Vec<Bytes> {
        let Some(feed) = &mut self.feed else { return vec![] };
        let Some(Told { messages, skipped }) = feed.follower.columns(&feed.places) else { return vec![] };
        let own = v1::LiveFrame { term, generation: self.generation, skipped, ..Default::default() };
        messages.iter().map(|columns| frame(&own, columns)).collect()
    }
}

/// A frame of what is the page's own and of columns that other pages get, too: both are encoded fields of one message, so they are joined by
/// standing behind each other.
fn frame(own: &v1::LiveFrame, columns: &Bytes) -> Bytes {
    let own = own.encode_to_vec();
    let length = own.len() + columns.len();
    // The key and the length take eleven bytes at most.
    let mut message = BytesMut::with_capacity(length + 11);
    encode_key(FRAME, WireType::LengthDelimited, &mut message);
    encode_varint(length as u64, &mut message);
    message.extend_from_slice(&own);
    message.extend_from_slice(columns);
    message.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_joined_from_what_is_the_pages_own_and_what_all_get() {
        let own = v1::LiveFrame { term: 3, generation: 7, skipped: 300, ..Default::default() };
        let ids: Vec<u32> = (0..500).collect();
        let columns = v1::LiveFrame { base_unix_ms: 5, values: vec![1.5; ids.len()], ids, ..Default::default() };
        let whole = v1::LiveFrame { term: 3, generation: 7, skipped: 300, ..columns.clone() };
        let sent = v1::LiveResponse::decode(frame(&own, &columns.encode_to_vec().into())).expect("a message");
        assert_eq!(sent.kind, Some(Kind::Frame(whole)));
    }
}
