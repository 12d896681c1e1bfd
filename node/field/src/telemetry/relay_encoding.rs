//! The messages of a relay stream. Samples are encoded with the tag ids of their origin, so all
//! streams can send the same bytes. Each stream adds the names that it has not sent before.

use super::latest::{LatestSamples, MeasuredSample, RelayBatch};
use labkeeper_proto::v1;
use prost::Message as _;
use prost::bytes::Bytes;
use std::collections::HashMap;

/// The maximum number of samples in one message. A sample usually takes 60 bytes. With the longest
/// name, text value and quality message it takes 900 bytes, which gives 3.6 MB of gRPC's 4 MB
/// limit.
const MESSAGE_SAMPLES_MAX: usize = 4_000;
/// The maximum number of tags with missed changes that a message names. With the longest names,
/// they fill the rest of that limit.
const MISSED_MAX: usize = 2_000;

/// A batch with one part per message. Without samples it has one empty part, which is sent as a
/// keepalive.
#[derive(Debug)]
pub(super) struct EncodedBatch {
    parts: Vec<Part>,
    missed: Vec<u32>,
    pub(super) next_change: u64,
}

#[derive(Debug, Default)]
struct Part {
    ids: Vec<u32>,
    samples: Bytes,
}

impl EncodedBatch {
    /// Encodes a batch without its first `skipped` samples.
    pub(super) fn new(batch: &RelayBatch, skipped: usize) -> Self {
        let samples = batch.samples.get(skipped..).unwrap_or_default();
        let parts = if samples.is_empty() {
            vec![Part::default()]
        } else {
            samples.chunks(MESSAGE_SAMPLES_MAX).map(Part::new).collect()
        };

        Self {
            parts,
            missed: batch.missed.clone(),
            next_change: batch.next_change,
        }
    }
}

impl Part {
    fn new(samples: &[(u32, MeasuredSample)]) -> Self {
        let convert = |(id, measured): &(u32, MeasuredSample)| {
            let why = measured
                .quality_message
                .as_deref()
                .unwrap_or_default()
                .to_owned();
            v1::OwnedSample {
                id: *id,
                sample: Some((&measured.sample).into()),
                why,
                unreliable: measured.is_unreliable,
            }
        };

        let encoded = v1::OwnedSamples {
            samples: samples.iter().map(convert).collect(),
        }
        .encode_to_vec();
        Self {
            ids: samples.iter().map(|(id, _)| *id).collect(),
            samples: encoded.into(),
        }
    }
}

/// Builds the messages of one stream.
pub(super) struct StreamWriter {
    /// Whether each tag's name has been sent, indexed by tag id.
    is_named: Vec<bool>,
    /// Maps tag ids to consecutive ids, if the receiver runs a version before 0.4.
    consecutive_ids: Option<HashMap<u32, u32>>,
}

impl StreamWriter {
    pub(super) fn new(accepts_encoded: bool) -> Self {
        Self {
            is_named: vec![],
            consecutive_ids: (!accepts_encoded).then(HashMap::new),
        }
    }

    /// Returns the message for one part of a batch, without its segments. Returns `None` after the
    /// last part.
    pub(super) fn message(
        &mut self,
        latest: &LatestSamples,
        batch: &EncodedBatch,
        index: usize,
    ) -> Option<v1::WatchOwnedResponse> {
        let part = batch.parts.get(index)?;

        let name = |id: &u32| {
            latest
                .path(*id)
                .map(|path| path.to_string())
                .unwrap_or_default()
        };
        let mut name_ids = vec![];
        for &id in &part.ids {
            let is_first_use = self.mark_named(id as usize);
            if is_first_use {
                name_ids.push(id);
            }
        }

        let mut message = v1::WatchOwnedResponse {
            names: name_ids.iter().map(name).collect(),
            name_ids,
            encoded: part.samples.clone(),
            missed: if index == 0 {
                batch.missed.iter().take(MISSED_MAX).map(name).collect()
            } else {
                vec![]
            },
            next_change: (index + 1 == batch.parts.len()).then_some(batch.next_change),
            ..Default::default()
        };

        if let Some(ids) = &mut self.consecutive_ids {
            message.name_ids.clear();
            message.samples =
                take_samples(&mut message).expect("this node has encoded the samples");
            for sample in &mut message.samples {
                let next_id = u32::try_from(ids.len()).unwrap_or(u32::MAX);
                sample.id = *ids.entry(sample.id).or_insert(next_id);
            }
        }
        Some(message)
    }

    /// Records that a tag's name is sent. Returns whether this is the first time.
    fn mark_named(&mut self, index: usize) -> bool {
        if self.is_named.len() <= index {
            self.is_named.resize(index + 1, false);
        }
        !std::mem::replace(&mut self.is_named[index], true)
    }
}

/// Adds the names in a message of any version to the tags of its stream.
pub(super) fn read_names<T>(
    message: &v1::WatchOwnedResponse,
    tags: &mut HashMap<u32, T>,
    resolve: impl Fn(&str) -> T,
) {
    for (index, name) in message.names.iter().enumerate() {
        let next_id = u32::try_from(tags.len()).unwrap_or(u32::MAX);
        tags.insert(
            message.name_ids.get(index).copied().unwrap_or(next_id),
            resolve(name),
        );
    }
}

/// Takes the samples out of a message of any version.
pub(super) fn take_samples(
    message: &mut v1::WatchOwnedResponse,
) -> Result<Vec<v1::OwnedSample>, prost::DecodeError> {
    if message.encoded.is_empty() {
        return Ok(std::mem::take(&mut message.samples));
    }
    Ok(v1::OwnedSamples::decode(std::mem::take(&mut message.encoded))?.samples)
}
