//! Formats tags as MQTT messages, and tracks which messages a broker has retained. Does no I/O.
//!
//! ```text
//!   labkeeper/cryo/chiller-1/flow   {"value":4.2,"unit":"l/min","quality":"good","time":"2026-12-17T09:00:00.250Z"}
//! ```

use labkeeper_model::site::TagSpec;
use labkeeper_model::{Quality, Sample, TagPath, Timestamp, Value};
use serde::Serialize;
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// An unchanged tag is published again once its reading is this much newer than the published one.
/// For 10,000 tags, that is 170 messages per second.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// A tag's state and timestamp, as they are published.
pub(super) struct TagSnapshot {
    state: PublishedState,
    time: Timestamp,
}

/// The fields whose change triggers a message. The keys are a stable interface.
#[derive(PartialEq, Serialize)]
struct PublishedState {
    /// Null while the quality is bad, because most subscribers read only this field.
    value: Json,
    #[serde(skip_serializing_if = "Option::is_none")]
    label: Option<String>,
    unit: String,
    quality: &'static str,
    #[serde(skip_serializing_if = "String::is_empty")]
    why: String,
}

#[derive(Serialize)]
struct Payload<'s> {
    #[serde(flatten)]
    state: &'s PublishedState,
    time: String,
}

impl TagSnapshot {
    pub(super) fn new(tag: &TagSpec, reason: String, sample: Sample) -> Self {
        let value = sample
            .value
            .filter(|_| !matches!(sample.quality, Quality::Bad(_)));
        let label = value
            .as_ref()
            .and_then(|value| tag.labels.label(value))
            .map(str::to_owned);
        let value = value.map_or(Json::Null, |value| match value {
            Value::Bool(value) => value.into(),
            Value::I64(value) => value.into(),
            Value::U64(value) => value.into(),
            Value::F64(value) => value.into(),
            Value::Text(text) => text.into(),
        });

        Self {
            state: PublishedState {
                value,
                label,
                unit: tag.unit.clone(),
                quality: sample.quality.as_str(),
                why: reason,
            },
            time: sample.time,
        }
    }
}

/// Tracks the messages that a broker has retained.
pub(super) struct RetainedMessages {
    prefix: String,
    /// `None` means that the broker's message for that tag is unknown.
    tags: BTreeMap<TagPath, Option<TagSnapshot>>,
}

impl RetainedMessages {
    pub(super) const fn new(prefix: String) -> Self {
        Self {
            prefix,
            tags: BTreeMap::new(),
        }
    }

    /// Returns the topic and payload if the tag has changed or is due for a refresh.
    pub(super) fn update(
        &mut self,
        tag: &TagPath,
        snapshot: TagSnapshot,
    ) -> Option<(String, String)> {
        let last = self.tags.get(tag).and_then(Option::as_ref);
        if last.is_some_and(|last| {
            last.state == snapshot.state
                && snapshot.time.saturating_since(last.time) < REFRESH_INTERVAL
        }) {
            return None;
        }

        let time = format!(
            "{:.3}",
            jiff::Timestamp::from_millisecond(snapshot.time.as_millis()).unwrap_or_default()
        );
        let payload = serde_json::to_string(&Payload {
            state: &snapshot.state,
            time,
        })
        .ok()?;

        self.tags.insert(tag.clone(), Some(snapshot));
        Some((format!("{}/{tag}", self.prefix), payload))
    }

    /// Returns the empty messages that delete all tags outside `wanted` from the broker. Otherwise
    /// their last values would remain there with good quality forever.
    pub(super) fn keep_only(&mut self, wanted: &BTreeSet<TagPath>) -> Vec<(String, String)> {
        self.tags
            .extract_if(.., |tag, _| !wanted.contains(tag))
            .map(|(tag, _)| (format!("{}/{tag}", self.prefix), String::new()))
            .collect()
    }

    /// Forgets the broker's state after a disconnect, so that all tags are published again.
    pub(super) fn invalidate(&mut self) {
        self.tags.values_mut().for_each(|snapshot| *snapshot = None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::BadReason;
    use labkeeper_model::site::Labels;

    #[test]
    fn tag_is_published_on_change_refreshed_each_minute_and_deleted() {
        let spec = TagSpec {
            labels: Labels([(1, "auto".to_owned())].into()),
            ..TagSpec::default()
        };
        let tag = TagPath::parse("s/d/mode").unwrap();
        let mut retained = RetainedMessages::new("lab".into());
        let mut update = |ms, quality, reason: &str| {
            let sample = Sample {
                time: Timestamp::from_millis(ms),
                value: Some(Value::U64(1)),
                quality,
            };
            retained
                .update(&tag, TagSnapshot::new(&spec, reason.into(), sample))
                .map(|(_, payload)| payload)
        };
        let good = r#"{"value":1,"label":"auto","unit":"","quality":"good","time":"1970-01-01T00:00:00.000Z"}"#;
        assert_eq!(update(0, Quality::Good, "").unwrap(), good);
        assert_eq!(
            [59_999, 60_000].map(|ms| update(ms, Quality::Good, "").is_some()),
            [false, true]
        );
        let bad = r#"{"value":null,"unit":"","quality":"bad:timeout","why":"silent","time":"1970-01-01T00:01:00.001Z"}"#;
        assert_eq!(
            update(60_001, Quality::Bad(BadReason::Timeout), "silent").unwrap(),
            bad
        );
        retained.invalidate();
        assert_eq!(retained.keep_only(&[tag].into()), []);
        assert_eq!(
            retained.keep_only(&[].into()),
            [("lab/s/d/mode".to_owned(), String::new())]
        );
    }
}
