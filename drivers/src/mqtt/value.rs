//! Decodes a tag's reading from an MQTT message. Does no I/O.
//!
//! Devices are inconsistent about types: a number may be quoted, a switch may be `ON`, and a state
//! may be sent as its label. Anything that is not clearly a value of the tag's type gives a bad
//! reading, whose error text quotes the message.

use crate::driver::Reading;
use crate::scale::Scale;
use labkeeper_model::site::{MqttField, MqttSource, RangeSide, TagSpec, ValueType};
use labkeeper_model::{BadReason, Timestamp, Value};
use regex::{Captures, Regex};
use serde_json::Value as Json;
use std::borrow::Cow;
use std::cell::OnceCell;
use std::sync::LazyLock;
use std::time::Duration;

/// The maximum number of quoted characters of a message. It leaves room for the remedy within two
/// lines.
const QUOTED_CHARS_MAX: usize = 80;
/// How far a device's clock may be ahead before its timestamps are ignored. A quartz clock drifts
/// this much in a month.
const CLOCK_AHEAD_MAX: Duration = Duration::from_secs(60);

/// An incoming message. Its JSON is parsed only once, however many tags it contains.
pub(super) struct Message<'m> {
    pub(super) topic: &'m str,
    /// Whether the broker had stored the message, so that its age is unknown.
    pub(super) is_retained: bool,
    text: Cow<'m, str>,
    json: OnceCell<Option<Json>>,
}

impl<'m> Message<'m> {
    pub(super) fn new(topic: &'m str, payload: &'m [u8], is_retained: bool) -> Self {
        Self {
            topic,
            is_retained,
            text: String::from_utf8_lossy(payload),
            json: OnceCell::new(),
        }
    }

    /// Returns the payload without the padding that firmware often leaves: line endings, a NUL
    /// terminator or a byte order mark.
    pub(super) fn text(&self) -> &str {
        self.text
            .trim_matches(|c: char| c.is_whitespace() || c == '\0' || c == '\u{feff}')
    }

    fn json(&self) -> Option<&Json> {
        self.json.get_or_init(|| parse_json(self.text())).as_ref()
    }

    /// Returns whether the payload is valid JSON that has nothing at `pointer`.
    pub(super) fn lacks(&self, pointer: &str) -> bool {
        self.json()
            .is_some_and(|json| json.pointer(pointer).is_none())
    }

    /// Returns whether the payload has `null` in place of an object or array that `pointer` leads
    /// through.
    pub(super) fn has_null_parent(&self, pointer: &str) -> bool {
        self.json().is_some_and(|json| {
            pointer
                .match_indices('/')
                .any(|(end, _)| json.pointer(&pointer[..end]).is_some_and(Json::is_null))
        })
    }

    /// Returns the value at a JSON pointer, or the whole payload if there is no pointer. JSON
    /// strings are returned without their quotes.
    pub(super) fn extract(&self, pointer: Option<&str>) -> Result<Cow<'_, str>, Reading> {
        let Some(pointer) = pointer else {
            return Ok(self
                .json()
                .and_then(Json::as_str)
                .unwrap_or(self.text())
                .into());
        };

        match self.json().map(|json| json.pointer(pointer)) {
            None if self.text().is_empty() => Err(self.bad_reading(
                BadReason::NoValue,
                "",
                "which is not a value; check the device",
            )),
            None => Err(self.bad_reading(
                BadReason::Protocol,
                self.text(),
                "which is not JSON; check the topic, or remove json",
            )),
            Some(None) => Err(self.bad_reading(
                BadReason::Protocol,
                self.text(),
                &format!("which has no {pointer}; check the pointer"),
            )),
            Some(Some(Json::Null)) => Err(Reading::Bad(
                BadReason::NoValue,
                format!(
                    "{} reports null, NaN or infinity at {pointer}; check the sensor",
                    self.topic
                ),
            )),
            Some(Some(Json::String(text))) => Ok(text.into()),
            Some(Some(other)) => Ok(other.to_string().into()),
        }
    }

    /// Returns whether the message is about another sensor, because a required field has another
    /// text.
    pub(super) fn contradicts(&self, source: &MqttSource) -> bool {
        source.require.iter().any(|field| {
            self.extract(Some(&field.json))
                .is_ok_and(|text| text != field.is)
        })
    }

    fn check_required(&self, MqttField { json, is }: &MqttField) -> Result<(), Reading> {
        let found = match self.extract(Some(json)) {
            Ok(text) if text == *is => return Ok(()),
            Ok(text) => quoted(&text),
            Err(not_json) if self.json().is_none() => return Err(not_json),
            Err(_) => "nothing".to_owned(),
        };

        let message = format!(
            "{} reports {found} at {json}, but the tag requires {}; check the sensor, or correct require",
            self.topic,
            quoted(is)
        );
        Err(Reading::Bad(BadReason::NoValue, message))
    }

    /// Decodes the reading of a tag.
    pub(super) fn reading(&self, tag: &TagSpec, source: &MqttSource, now: Timestamp) -> Reading {
        let read = || {
            for field in &source.require {
                self.check_required(field)?;
            }

            let value = self.value(tag, &self.extract(source.json.as_deref())?)?;
            let time = source
                .time
                .as_deref()
                .map(|pointer| self.time(pointer))
                .transpose()?;

            Ok(
                match time.filter(|time| time.saturating_since(now) <= CLOCK_AHEAD_MAX) {
                    Some(time) => Reading::Timestamped(value, time.min(now)),
                    None if self.is_retained => Reading::UnknownAge(value),
                    None => Reading::Value(value),
                },
            )
        };

        read().unwrap_or_else(|bad| bad)
    }

    fn value(&self, tag: &TagSpec, text: &str) -> Result<Value, Reading> {
        let wrong_type = || {
            self.bad_reading(
                BadReason::Protocol,
                text,
                &format!(
                    "which is not a valid {}; check the tag's type and json",
                    tag.value_type
                ),
            )
        };
        let no_value = || {
            self.bad_reading(
                BadReason::NoValue,
                text,
                "which means no value; check the sensor",
            )
        };
        let beyond_range = |side: RangeSide| {
            let bad = || self.bad_reading(side.reason(), text, &format!("which means {side}"));
            tag.bound_value(side).ok_or_else(bad)
        };

        if let Some(side) = tag.side_of_word(text.trim()) {
            return beyond_range(side);
        }
        if tag.is_invalid_word(text.trim()) {
            return Err(no_value());
        }

        if let ValueType::Text(bytes_max) = tag.value_type {
            return if text.len() <= usize::from(bytes_max) {
                Ok(Value::Text(text.to_owned()))
            } else {
                Err(wrong_type())
            };
        }

        let normalized = tag
            .labels
            .code(text.trim())
            .map_or_else(|| text.trim().to_ascii_lowercase(), |code| code.to_string());
        let raw = match (normalized.as_str(), tag.value_type) {
            ("" | "null" | "none" | "unknown" | "unavailable", _) => return Err(no_value()),
            (word, _) if is_non_finite(word) => return Err(no_value()),
            ("true" | "on" | "1", ValueType::Bool) => return Ok(Value::Bool(true)),
            ("false" | "off" | "0", ValueType::Bool) => return Ok(Value::Bool(false)),
            _ => normalized
                .parse()
                .map(Value::I64)
                .or_else(|_| normalized.parse().map(Value::U64))
                .or_else(|_| normalized.parse().map(Value::F64)),
        };

        let type_only = TagSpec {
            value_type: tag.value_type,
            ..TagSpec::default()
        };
        let raw = raw
            .ok()
            .and_then(|raw| type_only.coerce(&raw).ok())
            .ok_or_else(wrong_type)?;

        if let Some(number) = raw.as_f64()
            && let Some(side) = tag.side_of_code(tag.value_type, number)
        {
            return beyond_range(side);
        }
        if raw
            .as_f64()
            .is_some_and(|raw| tag.invalid.contains(tag.value_type, raw))
        {
            return Err(no_value());
        }

        Scale::of(tag).apply(raw).ok_or_else(no_value)
    }

    fn time(&self, pointer: &str) -> Result<Timestamp, Reading> {
        let text = self.extract(Some(pointer))?;
        let remedy = "which is neither a time with a zone nor a Unix timestamp; make the device send one, or remove time";
        parse_time(&text).ok_or_else(|| self.bad_reading(BadReason::Protocol, &text, remedy))
    }

    fn bad_reading(&self, reason: BadReason, text: &str, explanation: &str) -> Reading {
        Reading::Bad(
            reason,
            format!("{} reports {}, {explanation}", self.topic, quoted(text)),
        )
    }
}

/// Parses JSON. In an object or array, a non-finite number is read as `null`. JSON does not allow
/// such numbers, but firmware and Python's `json.dumps` write them for a broken sensor, and the
/// other values of the message are still valid.
pub(crate) fn parse_json(text: &str) -> Option<Json> {
    /// Matches a whole string, so that its content stays unchanged, or an unquoted word.
    static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#""(?:[^"\\]|\\.)*"|[^\s"{}\[\],:]+"#).expect("the pattern is valid")
    });

    match serde_json::from_str(text) {
        Ok(json) => Some(json),
        Err(_) if text.starts_with(['{', '[']) => {
            let replace = |token: &Captures<'_>| {
                if is_non_finite(&token[0]) {
                    "null".to_owned()
                } else {
                    token[0].to_owned()
                }
            };
            serde_json::from_str(&TOKEN.replace_all(text, replace)).ok()
        }
        Err(_) => None,
    }
}

/// Returns whether a word means NaN, infinity or an overflow. Some C libraries write `-nan(ind)`,
/// and Arduino writes `ovf`.
fn is_non_finite(word: &str) -> bool {
    word == "ovf"
        || word
            .strip_suffix("(ind)")
            .unwrap_or(word)
            .parse::<f64>()
            .is_ok_and(|number| !number.is_finite())
}

/// Quotes the beginning of a device's message.
pub(super) fn quoted(text: &str) -> String {
    text.char_indices().nth(QUOTED_CHARS_MAX).map_or_else(
        || format!("'{text}'"),
        |(end, _)| format!("'{}…'", &text[..end]),
    )
}

/// Parses RFC 3339, or a Unix timestamp in s, ms, us or ns. Only one of the four units gives a time
/// between 2001 and 2255.
fn parse_time(text: &str) -> Option<Timestamp> {
    match text.parse::<f64>() {
        Ok(count) => [1e9, 1e6, 1e3, 1.0]
            .into_iter()
            .map(|ns| count * ns)
            .find(|ns| (1e18..9e18).contains(ns))
            .map(|ns| Timestamp(ns as i64)),
        Err(_) => text
            .parse::<jiff::Timestamp>()
            .ok()?
            .as_nanosecond()
            .try_into()
            .ok()
            .map(Timestamp),
    }
}

#[cfg(test)]
#[path = "value_tests.rs"]
mod tests;
