//! Formats samples as NATS messages, and tracks which samples a stream already has. Does no I/O.
//!
//! ```text
//!   cryo/chiller-1/outlet_temperature ─► history.cryo.chiller-1.outlet_temperature
//!                                        [{"time":"2026-12-17T09:00:00.250Z","value":4.21,"quality":"good"}, …]
//! ```
//!
//! Each message carries a marker with its history stream and the time of its last sample. A node
//! that resumes reads the last message of each subject, and so also finds the samples that were
//! sent after the last checkpoint.

use labkeeper_history::StreamId;
use labkeeper_recorder::TimedValue;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

/// The maximum payload size. It holds about 800 samples of one tag, and every consumer accepts it.
const PAYLOAD_BYTES_MAX: usize = 64 * 1024;

/// A message with samples of one tag.
#[derive(Debug, PartialEq)]
pub(super) struct Message {
    pub(super) subject: String,
    pub(super) payload: String,
    /// The segment, the epoch and the time of the last sample: `cryo/17/1797763977000`.
    pub(super) marker: String,
    /// The message's sequence number in the NATS stream.
    pub(super) sequence: u64,
}

/// Tracks what has been published to a NATS stream.
#[derive(Debug, Default)]
pub(super) struct PublishedMessages {
    /// The last message of each subject.
    last: BTreeMap<String, LastMessage>,
    /// The sequence number of the stream's last message.
    pub(super) sequence: u64,
}

#[derive(Debug)]
struct LastMessage {
    stream: StreamId,
    until_ms: i64,
    sequence: u64,
}

/// Describes the origin of a batch of samples.
#[derive(Debug)]
pub(super) struct BatchOrigin {
    /// The history stream that the samples belong to.
    pub(super) stream: StreamId,
    /// The NATS sequence number at this history stream's last checkpoint. Later messages contain
    /// samples of this batch.
    pub(super) checkpoint_sequence: u64,
    /// Whether the batch also has samples from before that checkpoint. A batch read from a file
    /// contains whole chunks.
    pub(super) overlaps_checkpoint: bool,
    /// Imported samples are not in time order, so all of them are sent.
    pub(super) is_imported: bool,
}

#[derive(Serialize)]
struct SampleJson<'s> {
    time: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'s str>,
    quality: &'s str,
}

/// Formats a sample's timestamp as RFC 3339.
fn format_time(time_ms: i64) -> humantime::Rfc3339Timestamp {
    // No sample is older than 1970.
    humantime::format_rfc3339_millis(
        UNIX_EPOCH + Duration::from_millis(u64::try_from(time_ms).unwrap_or(0)),
    )
}

/// Returns a tag's subject. Slashes become dots and dots become `//`, as NATS maps MQTT topics.
pub(super) fn subject(prefix: &str, tag: &str) -> String {
    let mut subject = format!("{prefix}.");
    for character in tag.chars() {
        match character {
            '/' => subject.push('.'),
            '.' => subject.push_str("//"),
            other => subject.push(other),
        }
    }
    subject
}

impl PublishedMessages {
    /// Records a message that is in the stream. `marker` is the value of its marker header.
    pub(super) fn record(&mut self, subject: &str, marker: &str, sequence: u64) {
        self.sequence = self.sequence.max(sequence);
        let mut fields = marker.rsplitn(3, '/');
        let until_ms = fields.next().and_then(|field| field.parse().ok());
        let epoch = fields.next().and_then(|field| field.parse().ok());

        if let (Some(until_ms), Some(epoch), Some(segment)) = (until_ms, epoch, fields.next()) {
            let stream = StreamId {
                segment: segment.to_owned(),
                epoch,
            };
            self.last.insert(
                subject.to_owned(),
                LastMessage {
                    stream,
                    until_ms,
                    sequence,
                },
            );
        }
    }

    /// Builds the messages for a tag's samples. `bytes_max` is the server's payload limit.
    ///
    /// # Errors
    /// Fails if a single sample exceeds `bytes_max`.
    pub(super) fn build_messages(
        &mut self,
        origin: &BatchOrigin,
        subject: &str,
        samples: &[TimedValue],
        bytes_max: usize,
    ) -> Result<Vec<Message>, String> {
        let mut messages = vec![];
        let mut payload = String::new();
        let mut until_ms = 0;

        for (time_ms, stored) in samples {
            let number = stored.as_number();
            // JSON has no number for infinity.
            let infinity = number.filter(|number| number.is_infinite()).map(|number| {
                if number > 0.0 {
                    "Infinity"
                } else {
                    "-Infinity"
                }
            });

            let sample = SampleJson {
                time: format_time(*time_ms).to_string(),
                value: number.filter(|number| number.is_finite()),
                text: stored.text.as_deref().or(infinity),
                quality: stored.quality_byte.quality().as_str(),
            };
            let sample = serde_json::to_string(&sample).map_err(|error| error.to_string())?;

            // Allow for the enclosing brackets.
            if sample.len() + 2 > bytes_max {
                let limits = "raise max_payload of the server, and max_msg_size of the stream";
                return Err(format!(
                    "a sample for {subject} takes {} bytes, but the message limit is {bytes_max}; {limits}",
                    sample.len()
                ));
            }

            if !payload.is_empty()
                && payload.len() + sample.len() + 2 > PAYLOAD_BYTES_MAX.min(bytes_max)
            {
                messages.push(self.message(
                    origin,
                    subject,
                    std::mem::take(&mut payload),
                    until_ms,
                ));
            }

            payload.push(if payload.is_empty() { '[' } else { ',' });
            payload.push_str(&sample);
            until_ms = *time_ms;
        }

        if !payload.is_empty() {
            messages.push(self.message(origin, subject, payload, until_ms));
        }
        Ok(messages)
    }

    fn message(
        &mut self,
        origin: &BatchOrigin,
        subject: &str,
        payload: String,
        until_ms: i64,
    ) -> Message {
        let StreamId { segment, epoch } = &origin.stream;
        let marker = format!("{segment}/{epoch}/{until_ms}");
        let sequence = self.sequence + 1;
        self.record(subject, &marker, sequence);

        Message {
            subject: subject.to_owned(),
            payload: payload + "]",
            marker,
            sequence,
        }
    }

    /// Returns how many leading samples the NATS stream already has. Returns `None` if the
    /// subject's last message does not show that.
    pub(super) fn count_sent(
        &self,
        origin: &BatchOrigin,
        subject: &str,
        samples: &[TimedValue],
    ) -> Option<usize> {
        if origin.is_imported {
            return Some(0);
        }

        let last = self
            .last
            .get(subject)
            .filter(|last| last.stream == origin.stream)?;
        let is_in_batch = last.sequence > origin.checkpoint_sequence || origin.overlaps_checkpoint;
        Some(
            samples
                .iter()
                .take_while(|(time_ms, _)| is_in_batch && *time_ms <= last.until_ms)
                .count(),
        )
    }
}

#[cfg(test)]
#[path = "messages_tests.rs"]
mod tests;
