//! The parts that the drivers of servers with named variables share: conversion of values, and the
//! result of browsing. It does no I/O.
//!
//! A value that does not fit its tag's type gives a bad reading or an unsent write. It is never cut
//! or wrapped. The exception is a text that is too long for any tag, whose start is shown as
//! uncertain.

use crate::array::Array;
use crate::bus::{BusSpec, UnchangedDevices};
use crate::driver::{
    Change, DriverError, NOT_LIVE, NotSentReason, Pushed, ReadRequest, Reading, WriteError,
};
use crate::link::Link;
use crate::scale::Scale;
use labkeeper_host::task::spawn_blocking;
use labkeeper_model::site::{
    Ageing, DriverKind, ElementType, Labels, Limits, ServerOptions, TagSpec, ValueType,
    VariableSource,
};
use labkeeper_model::{BadReason, Timestamp, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The most tags of one request. A slow IOC or PLC answers that many within the default timeout,
/// and a write waits for only one request.
const BATCH_TAGS_MAX: usize = 1_000;
/// A limit of this size stands for none. It is just below the largest `f32`.
const UNBOUNDED: f64 = 1e38;
/// The longest label that a site accepts, in bytes, and the most labels of a tag.
const LABEL_BYTES_MAX: usize = 64;
const LABELS_MAX: usize = 256;

/// The variables of a server, for `device probe` and `site import`.
#[derive(Debug, Default)]
pub struct Catalog {
    /// Keys of the site file that describe the server, such as its fingerprint.
    pub keys: Vec<(&'static str, String)>,
    pub variables: Vec<Variable>,
    /// The name of each variable that cannot be a tag, with the reason.
    pub skipped: Vec<(String, String)>,
    /// The name of each variable whose tag may not keep its meaning, with the reason and the
    /// remedy.
    pub warnings: Vec<(String, String)>,
}

/// The variables that a user wants to see or import.
pub struct BrowseRequest {
    pub driver: DriverKind,
    pub link: Link,
    /// The names of PVs, the ids of OPC UA nodes, or the names of SECoP modules.
    pub names: Vec<String>,
    /// The timeout of each request.
    pub wait: Duration,
    pub login: Login,
    /// Called during a long browse, with the number of variables found so far.
    pub progress: Box<dyn Fn(usize) + Send + Sync>,
}

/// The options for connecting to a server, with the contents of the secrets that they name.
#[derive(Clone, Default)]
pub struct Login {
    pub options: ServerOptions,
    /// The client's certificate and its key, in PEM.
    pub certificate: Option<String>,
    pub password: String,
}

/// One variable of a server.
#[derive(Debug)]
pub struct Variable {
    /// The text from which a tag's name is made.
    pub name: String,
    /// The tag that matches the variable. It is writable if the server allows that.
    pub tag: TagSpec,
    /// `None` for a variable that cannot be read.
    pub reading: Option<Reading>,
}

/// The tags of all devices of a bus, in one list.
#[derive(Debug)]
pub(crate) struct BusTags {
    pub all: Vec<(TagSpec, VariableSource)>,
    /// The timeout of each device.
    pub timeouts: Vec<Duration>,
    /// The position of each device's first tag.
    starts: Vec<usize>,
}

impl BusTags {
    pub(crate) fn of(spec: &BusSpec) -> Self {
        let mut tags = Self {
            all: vec![],
            timeouts: spec.devices.values().map(|device| device.timeout).collect(),
            starts: vec![],
        };
        for device in spec.devices.values() {
            tags.starts.push(tags.all.len());
            tags.all.extend(device.tags.values().map(|tag| {
                (
                    tag.clone(),
                    tag.source.variable().cloned().unwrap_or_default(),
                )
            }));
        }
        tags
    }

    pub(crate) fn timeout_max(&self) -> Duration {
        self.timeouts.iter().copied().max().unwrap_or_default()
    }

    pub(crate) fn position(&self, device: usize, tag: usize) -> usize {
        self.starts[device] + tag
    }

    /// Returns the positions of a device's tags.
    pub(crate) fn positions(&self, device: usize) -> std::ops::Range<usize> {
        self.starts[device]
            ..self
                .starts
                .get(device + 1)
                .copied()
                .unwrap_or(self.all.len())
    }

    /// Maps the positions of the unchanged devices' tags on a replaced bus to their positions on
    /// this one.
    pub(crate) fn kept_positions(
        &self,
        old: &Self,
        unchanged: &UnchangedDevices,
    ) -> BTreeMap<usize, usize> {
        let keep = |position| {
            let (device, tag) = old.locate(position);
            Some((position, self.position(*unchanged.get(&device)?, tag)))
        };
        (0..old.all.len()).filter_map(keep).collect()
    }

    /// Plans a poll: the scalar tags in batches, and each array by itself.
    pub(crate) fn batches(&self, device: usize, tags: &[usize]) -> Vec<ReadRequest<()>> {
        let (arrays, scalars): (Vec<usize>, Vec<usize>) = tags
            .iter()
            .partition(|tag| self.all[self.position(device, **tag)].0.array.is_some());
        scalars
            .chunks(BATCH_TAGS_MAX)
            .chain(arrays.chunks(1))
            .map(|tags| ReadRequest {
                query: (),
                tags: tags.to_vec(),
            })
            .collect()
    }

    pub(crate) fn change(&self, position: usize, reading: Reading) -> Change {
        let (device, tag) = self.locate(position);
        Change {
            device,
            tag,
            reading,
        }
    }

    /// Returns the positions of the tags with a monitor.
    #[cfg(feature = "opcua")]
    pub(crate) fn monitored(&self) -> impl Iterator<Item = usize> {
        (0..self.all.len()).filter(|position| self.all[*position].1.monitor)
    }

    /// Reports lost updates. `counts` has the position of each tag, with their number or with 0 if
    /// that is unknown.
    pub(crate) fn dropped(&self, counts: impl IntoIterator<Item = (usize, u64)>) -> Vec<Pushed> {
        let report = |(position, count): (usize, u64)| {
            let (device, tag) = self.locate(position);
            Pushed::Dropped { device, tag, count }
        };
        counts.into_iter().map(report).collect()
    }

    /// Reports the state of each device's monitors. `failures` has the position of each failed
    /// monitor, with the cause.
    pub(crate) fn unmonitored(&self, failures: &BTreeMap<usize, String>) -> Vec<Pushed> {
        let report = |(device, start): (usize, &usize)| {
            let mut own =
                failures.range(*start..self.starts.get(device + 1).copied().unwrap_or(usize::MAX));
            let reason = own.next().map(|(position, cause)| {
                let others = if own.next().is_some() {
                    " and others"
                } else {
                    ""
                };
                format!(
                    "changes of {}{others} between two polls are missed: {cause}",
                    self.all[*position].0.source
                )
            });
            Pushed::Unmonitored { device, reason }
        };
        self.starts.iter().enumerate().map(report).collect()
    }

    /// Returns the device and the tag at a position.
    pub(crate) fn locate(&self, position: usize) -> (usize, usize) {
        let device = self.starts.partition_point(|start| *start <= position) - 1;
        (device, position - self.starts[device])
    }
}

/// Returns how a polled variable ages. A writable one is a setting, whose source is the server
/// itself.
pub(crate) fn ageing(tag: &TagSpec) -> Ageing {
    if tag.access.is_writable() {
        Ageing::Polled
    } else {
        Ageing::Cached
    }
}

/// Returns whether the server is asked to report a tag's changes between polls.
pub(crate) fn has_monitor(tag: &TagSpec) -> bool {
    tag.source.variable().is_some_and(|source| source.monitor)
}

pub(crate) fn no_response(wait: Duration) -> DriverError {
    DriverError::timeout(format!(
        "the server did not respond within {wait:?}; check the server, address and timeout"
    ))
}

/// Runs the conversion of a response. That of an array runs on a blocking thread, because it may
/// have millions of elements.
pub(crate) async fn convert(
    tag: &TagSpec,
    conversion: impl FnOnce(&TagSpec) -> Reading + Send + 'static,
) -> Reading {
    if tag.array.is_none() {
        return conversion(tag);
    }
    let array_tag = tag.clone();
    spawn_blocking(move || conversion(&array_tag))
        .await
        .unwrap_or_else(|error| misfit(tag, &error.to_string()))
}

/// Converts a value to a plain type, if the type holds it.
pub(crate) fn fit(value: &Value, value_type: ValueType) -> Option<Value> {
    match (value, value_type) {
        (Value::Bool(flag), _) if value_type.is_number() => {
            fit(&Value::I64((*flag).into()), value_type)
        }
        (Value::I64(_) | Value::U64(_) | Value::F64(_), ValueType::Bool) => value
            .as_f64()
            .filter(|number| [0.0, 1.0].contains(number))
            .map(|number| Value::Bool(number == 1.0)),
        // From 2^53 on, a float does not say which whole number it stands for.
        (Value::F64(number), _) if value_type.is_integer() && number.abs() >= 2_f64.powi(53) => {
            None
        }
        _ => TagSpec {
            value_type,
            ..TagSpec::default()
        }
        .coerce(value)
        .ok(),
    }
}

/// Converts a server's value to the reading of a tag. `time` is the server's own.
pub(crate) fn reading(tag: &TagSpec, raw: &Value, time: Option<Timestamp>) -> Reading {
    let len_max = usize::from(ValueType::TEXT_LEN_MAX);
    if let (Value::Text(text), ValueType::Text(ValueType::TEXT_LEN_MAX)) = (raw, tag.value_type)
        && text.len() > len_max
    {
        let end = (0..=len_max)
            .rfind(|end| text.is_char_boundary(*end))
            .unwrap_or(0);
        let message = format!(
            "{} has {} bytes, and a tag holds only the first {len_max}",
            tag.source,
            text.len()
        );
        return uncertain(Reading::Value(Value::Text(text[..end].to_owned())), message);
    }
    let no_value = || {
        Reading::Bad(
            BadReason::NoValue,
            format!(
                "{} is {raw}, which means no value; check the sensor",
                tag.source
            ),
        )
    };
    let timed = |value| match time {
        Some(time) => Reading::Timestamped(value, time),
        None => Reading::Value(value),
    };
    if let Some(number) = raw.as_f64()
        && let Some(side) = tag.side_of_code(tag.value_type, number)
    {
        return match tag.bound_value(side) {
            Some(value) => timed(value),
            None => Reading::Bad(
                side.reason(),
                format!("{} is {raw}, which means {side}", tag.source),
            ),
        };
    }
    if raw
        .as_f64()
        .is_some_and(|number| !number.is_finite() || tag.invalid.contains(tag.value_type, number))
    {
        return no_value();
    }
    let fitted = match tag.source.variable().and_then(|source| source.bit) {
        Some(bit) => bit_of(raw, bit),
        None => fit(raw, tag.value_type),
    };
    match fitted.map(|raw| Scale::of(tag).apply(raw)) {
        None => misfit(tag, &format!("{:.80}", raw.to_string())),
        Some(None) => no_value(),
        Some(Some(value)) => timed(value),
    }
}

/// Returns one bit of a whole number, in two's complement. Channel Access sends an unsigned 32-bit
/// word as a float.
fn bit_of(word: &Value, bit: u32) -> Option<Value> {
    let bits = match fit(word, ValueType::I64).as_ref().unwrap_or(word) {
        Value::I64(number) => number.cast_unsigned(),
        Value::U64(number) => *number,
        _ => return None,
    };
    Some(Value::Bool(bits.checked_shr(bit)? & 1 == 1))
}

/// Returns the reading for a value that does not fit its tag. `found` describes the value.
pub(crate) fn misfit(tag: &TagSpec, found: &str) -> Reading {
    let wanted = tag
        .array
        .as_ref()
        .map_or_else(|| tag.value_type.to_string(), |array| array.type_name());
    Reading::Bad(
        BadReason::Protocol,
        format!(
            "{} is {found}, which does not fit the type {wanted}; check the tag's type",
            tag.source
        ),
    )
}

/// Converts a server's array to the reading of a tag: all of it for an array tag, and otherwise the
/// element at the tag's `index`.
pub(crate) fn array_reading(
    tag: &TagSpec,
    mut values: impl Iterator<Item = Value>,
    shape: Vec<u32>,
    time: Option<Timestamp>,
) -> Reading {
    let Some(element) = tag.array.as_ref().and_then(|array| array.element) else {
        let Some(index) = tag.source.variable().and_then(|source| source.index) else {
            return misfit(tag, "an array");
        };
        let missing = || {
            Reading::Bad(
                BadReason::NoValue,
                format!("{} has no element {index}; check index", tag.source),
            )
        };
        return values
            .nth(index as usize)
            .map_or_else(missing, |value| reading(tag, &value, time));
    };
    let mut data = vec![];
    for value in values {
        if put_element(element, &value, &mut data).is_none() {
            return misfit(tag, &format!("an array with {:.80}", value.to_string()));
        }
    }
    Array::new(element, shape, data).map_or_else(
        |reason| Reading::Bad(BadReason::Protocol, reason),
        |array| Reading::Array(Arc::new(array)),
    )
}

/// Appends one element, unless its type cannot hold the value.
fn put_element(element: ElementType, value: &Value, data: &mut Vec<u8>) -> Option<()> {
    let whole = || match *value {
        Value::Bool(flag) => Some(i128::from(flag)),
        Value::I64(number) => Some(number.into()),
        Value::U64(number) => Some(number.into()),
        Value::F64(number) if number.fract() == 0.0 && number.abs() < 2_f64.powi(53) => {
            Some(number as i128)
        }
        _ => None,
    };
    let bits = 8 * element.size();
    let range = match element {
        ElementType::F64 => {
            return value
                .as_f64()
                .map(|number| data.extend_from_slice(&number.to_le_bytes()));
        }
        ElementType::F32 => {
            let number = value
                .as_f64()
                .filter(|number| (*number as f32).is_finite() == number.is_finite());
            return number.map(|number| data.extend_from_slice(&(number as f32).to_le_bytes()));
        }
        ElementType::U8 | ElementType::U16 | ElementType::U32 | ElementType::U64 => 0..1 << bits,
        _ => -(1 << (bits - 1))..1 << (bits - 1),
    };
    whole()
        .filter(|number| range.contains(number))
        .map(|number| data.extend_from_slice(&number.to_le_bytes()[..element.size()]))
}

/// Marks a reading whose server reports it as uncertain. An array has no such state, and is
/// withheld.
pub(crate) fn uncertain(reading: Reading, message: String) -> Reading {
    let value = match reading {
        Reading::Value(value) | Reading::Timestamped(value, _) => Some(value),
        Reading::Array(_) => return Reading::Bad(BadReason::DeviceError, message),
        other => return other,
    };
    Reading::Degraded {
        value,
        quality: NOT_LIVE,
        message,
        keeps_last_good: false,
    }
}

/// Converts a setpoint to the raw value for a variable of the server's type.
pub(crate) fn raw_value(
    tag: &TagSpec,
    value: &Value,
    server_type: ValueType,
) -> Result<Value, WriteError> {
    let raw = match value
        .as_f64()
        .filter(|_| !tag.is_unscaled())
        .map(|number| Scale::of(tag).raw(number))
    {
        Some(number) => Value::F64(if tag.value_type.is_integer() {
            number.round()
        } else {
            number
        }),
        None => value.clone(),
    };
    let is_rounded = !server_type.is_integer()
        && matches!(raw, Value::I64(_) | Value::U64(_))
        && raw
            .as_f64()
            .is_some_and(|number| number.abs() >= 2_f64.powi(53));
    fit(&raw, server_type)
        .filter(|_| !is_rounded)
        .ok_or_else(|| unencodable(tag, &format!("its type {server_type} cannot hold {raw}")))
}

pub(crate) fn unencodable(tag: &TagSpec, reason: &str) -> WriteError {
    WriteError::NotSent(NotSentReason::Unencodable(format!(
        "{} cannot be written: {reason}",
        tag.source
    )))
}

/// Gives a numeric tag the range that its server states: as its display range, and as its limits if
/// it is writable. Servers state the largest number of a type to mean that there is no limit, and
/// such a range is ignored.
pub(crate) fn set_range(tag: &mut TagSpec, range: Option<Limits>) {
    let Some((lowest, highest)) = tag
        .value_type
        .raw_range()
        .filter(|_| tag.value_type.is_number())
    else {
        return;
    };
    let range = range.filter(|range| range.min.abs().max(range.max.abs()) < UNBOUNDED);
    let range = range
        .map(|range| Limits {
            min: range.min.max(lowest),
            max: range.max.min(highest),
        })
        .filter(|range| range.min < range.max);
    tag.limits = range.filter(|_| tag.access.is_writable());
    (tag.display.min, tag.display.max) = range.map(|range| (range.min, range.max)).unzip();
}

/// Converts a server's names of states to labels. A name such as "5" gets brackets, because it
/// would be taken for a code. Labels ignore case, so each of "mOhm" and "MOhm" gets its code
/// appended. Names that a site would still refuse are left out, such as empty or long ones.
pub(crate) fn labels(states: impl IntoIterator<Item = (i64, String)>) -> Labels {
    let mut seen = BTreeSet::new();
    let is_value = |label: &str| label.parse::<f64>().is_ok() || label.parse::<bool>().is_ok();
    let distinct = |label: &str| {
        if is_value(label) {
            format!("[{label}]")
        } else {
            label.to_owned()
        }
    };
    let states: Vec<_> = states
        .into_iter()
        .map(|(code, label)| (code, distinct(label.trim())))
        .collect();
    let mut uses = BTreeMap::<String, usize>::new();
    for (_, label) in &states {
        *uses.entry(label.to_ascii_lowercase()).or_default() += 1;
    }
    let is_ambiguous = |label: &str| !label.is_empty() && uses[&label.to_ascii_lowercase()] > 1;
    let states = states.into_iter().map(|(code, label)| {
        (
            code,
            if is_ambiguous(&label) {
                format!("{label} [{code}]")
            } else {
                label
            },
        )
    });
    let is_word = |label: &str| {
        (1..=LABEL_BYTES_MAX).contains(&label.len()) && !label.contains(char::is_control)
    };
    Labels(
        states
            .filter(|(_, label)| is_word(label) && seen.insert(label.to_ascii_lowercase()))
            .take(LABELS_MAX)
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::ArraySpec;

    fn tag(value_type: ValueType) -> TagSpec {
        TagSpec {
            value_type,
            ..TagSpec::default()
        }
    }

    #[test]
    fn value_that_does_not_fit_is_bad_and_never_cut() {
        let misfits = [
            (Value::F64(1.5), ValueType::I32),
            (Value::I64(-1), ValueType::U16),
            (Value::I64(2), ValueType::Bool),
            (Value::F64(1e17), ValueType::I64),
            (Value::F64(2_f64.powi(53)), ValueType::I64),
            (Value::F64(1e39), ValueType::F32),
            (Value::Text("abc".into()), ValueType::Text(2)),
        ];
        for (value, value_type) in misfits {
            assert!(
                matches!(
                    reading(&tag(value_type), &value, None),
                    Reading::Bad(BadReason::Protocol, _)
                ),
                "{value} as {value_type}"
            );
            assert!(
                raw_value(&tag(ValueType::F64), &value, value_type).is_err(),
                "{value} to {value_type}"
            );
        }
        assert_eq!(
            reading(&tag(ValueType::Bool), &Value::F64(1.0), None),
            Reading::Value(Value::Bool(true))
        );
        assert!(
            raw_value(
                &tag(ValueType::U64),
                &Value::U64((1 << 53) + 1),
                ValueType::F64
            )
            .is_err()
        );
    }

    #[test]
    fn bit_is_read_only_from_an_exact_whole_number() {
        let read = |word: Value, bit: u32| {
            let source = VariableSource {
                bit: Some(bit),
                ..VariableSource::default()
            };
            reading(
                &TagSpec {
                    source: source.into(),
                    ..tag(ValueType::Bool)
                },
                &word,
                None,
            )
        };
        for (word, bit) in [
            (Value::I64(4), 2),
            (Value::I64(-32_768), 15),
            (Value::F64(2_147_483_648.0), 31),
            (Value::U64(1 << 63), 63),
        ] {
            assert_eq!(
                read(word.clone(), bit),
                Reading::Value(Value::Bool(true)),
                "{word}"
            );
            assert_eq!(read(word, bit - 1), Reading::Value(Value::Bool(false)));
        }
        for word in [Value::F64(1.5), Value::F64(1e17), Value::Text("1".into())] {
            assert!(matches!(
                read(word, 0),
                Reading::Bad(BadReason::Protocol, _)
            ));
        }
    }

    #[test]
    fn states_that_differ_only_in_case_stay_distinct() {
        let labels = labels((0..).zip(["mOhm", "Ohm", "MOhm", "", ""].map(str::to_owned)));
        assert_eq!(
            labels.0.values().collect::<Vec<_>>(),
            ["mOhm [0]", "Ohm", "MOhm [2]"]
        );
        assert_eq!(
            (labels.code("MOhm"), labels.code("MOhm [2]")),
            (None, Some(2))
        );
    }

    #[test]
    fn scale_applies_in_both_directions() {
        let tenths = TagSpec {
            scale: 0.1,
            ..tag(ValueType::I16)
        };
        assert_eq!(
            reading(&tenths, &Value::I64(3), None),
            Reading::Value(Value::F64(0.3))
        );
        assert_eq!(
            raw_value(&tenths, &Value::F64(0.26), ValueType::I32),
            Ok(Value::I64(3))
        );
    }

    #[test]
    fn array_is_refused_if_one_element_does_not_fit() {
        let bytes = TagSpec {
            array: Some(ArraySpec {
                element: Some(ElementType::I8),
                ..ArraySpec::default()
            }),
            ..TagSpec::default()
        };
        let read = |last| {
            array_reading(
                &bytes,
                [Value::F64(-128.0), Value::I64(last)].into_iter(),
                vec![2],
                None,
            )
        };
        assert!(matches!(read(127), Reading::Array(array) if array.data() == [0x80, 0x7F]));
        assert!(matches!(read(128), Reading::Bad(BadReason::Protocol, _)));
    }

    #[test]
    fn text_that_no_tag_can_hold_shows_its_start_as_uncertain() {
        let long = reading(
            &tag(ValueType::Text(ValueType::TEXT_LEN_MAX)),
            &Value::Text("€".repeat(85)),
            None,
        );
        assert!(
            matches!(long, Reading::Degraded { value: Some(Value::Text(text)), quality: NOT_LIVE, .. } if text == "€".repeat(83))
        );
    }
}
