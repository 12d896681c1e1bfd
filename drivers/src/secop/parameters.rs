//! Converts a node's updates to the readings of tags, and setpoints to requests. Does no I/O.
//!
//! | code of a module's `status` | effect |
//! |---|---|
//! | below 100 (disabled) | a move fails, and the module's `value` is uncertain |
//! | 100 to 299, and 390 to 399 (at rest) | the `target` of a drivable module verifies a write if its `value` is near it |
//! | 300 to 389 (busy) | a write is not verified by the module's `target` or `value` |
//! | 400 and above (error) | a move fails, and the `value` is bad |
//! | unknown | a write is not verified, and the `value` is uncertain |

use super::datainfo::DataInfo;
use super::message::{Message, ascii_json};
use crate::driver::{Reading, Shortfall, WriteError, WriteRequest};
use crate::mqtt::parse_json;
use crate::variable;
use labkeeper_model::site::{TagSpec, ValueType};
use labkeeper_model::{BadReason, Timestamp, Value};
use serde_json::Value as Json;
use std::collections::HashMap;
use std::time::Duration;

/// The standard's default for the time within which a node replies.
const REPLY_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
/// The longest such time that a node may state. No ping is sent meanwhile, so a longer one needs
/// the device's `timeout`.
pub(super) const REPLY_TIMEOUT_MAX: Duration = Duration::from_secs(30);
const IDLE_MIN: u64 = 100;
const BUSY: std::ops::RangeInclusive<u64> = 300..=389;
const ERROR_MIN: u64 = 400;
/// How far a module's `value` may be from its `target`, as a fraction of the target. SECoP defines
/// no such window. This one admits the noise of a regulated temperature, and still notices a move
/// that has ended early.
const NEAR_FRACTION: f64 = 0.01;
/// The same for a target of 0, as a fraction of the larger limit, or of 1 without limits. It is the
/// accuracy of a typical power supply.
const NEAR_ZERO_FRACTION: f64 = 0.001;

/// Returns whether a status code means that the module works, and has ended its move.
pub(super) fn is_at_rest(code: u64) -> bool {
    (IDLE_MIN..ERROR_MIN).contains(&code) && !BUSY.contains(&code)
}

/// A node's description, and the last report of each of its parameters.
#[derive(Debug, Default)]
pub(super) struct Parameters {
    pub description: Json,
    /// By `module:parameter`: the value with its time, or the node's error. Only described
    /// parameters are kept.
    reports: HashMap<String, Result<(Json, Option<Timestamp>), String>>,
    /// The node's own time during the handshake.
    clock: Option<Timestamp>,
}

/// Returns the time in the qualifiers of a report.
fn time_of(qualifiers: &Json) -> Option<Timestamp> {
    qualifiers["t"]
        .as_f64()
        .map(|seconds| Timestamp((seconds * 1e9) as i64))
}

/// Returns the class and the text of an error report.
pub(super) fn error_report(data: &str) -> (String, String) {
    let report = parse_json(data).unwrap_or_default();
    [0, 1]
        .map(|index| format!("{:.300}", report[index].as_str().unwrap_or_default()))
        .into()
}

impl Parameters {
    pub(super) fn new(description: Json) -> Self {
        Self {
            description,
            ..Self::default()
        }
    }

    /// Stores the time in the answer to the handshake's ping.
    pub(super) fn store_clock(&mut self, data: &str) {
        self.clock = parse_json(data).and_then(|report| time_of(&report[1]));
    }

    /// Returns how old the first report of a parameter is. Both times are the node's, so its clock
    /// may be wrong.
    pub(super) fn first_age(&self, module: &str, name: &str) -> Option<Duration> {
        let (_, time) = self
            .reports
            .get(&format!("{module}:{name}"))?
            .as_ref()
            .ok()?;
        Some(self.clock?.saturating_since((*time)?))
    }

    /// Returns whether the last report of a parameter was a value, and not an error.
    pub(super) fn has_reported(&self, module: &str, name: &str) -> bool {
        self.reports
            .get(&format!("{module}:{name}"))
            .is_some_and(Result::is_ok)
    }

    pub(super) fn modules(&self) -> impl Iterator<Item = &str> {
        self.description["modules"]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(module, _)| module.as_str())
    }

    /// Returns the names of a module's parameters and commands.
    pub(super) fn names(&self, module: &str) -> impl Iterator<Item = &str> {
        self.description["modules"][module]["accessibles"]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, _)| name.as_str())
    }

    /// Returns the time within which the node promises to reply.
    pub(super) fn reply_timeout(&self) -> Duration {
        let stated = self.description["timeout"]
            .as_f64()
            .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        stated
            .unwrap_or(REPLY_TIMEOUT_DEFAULT)
            .min(REPLY_TIMEOUT_MAX)
    }

    /// Returns the interval at which the node polls a module, which is a parameter or a property.
    pub(super) fn poll_interval(&self, module: &str) -> Option<Duration> {
        let parameter = self
            .scalar(module, "pollinterval")
            .and_then(|value| value.as_f64());
        let seconds =
            parameter.or_else(|| self.description["modules"][module]["pollinterval"].as_f64())?;
        // The limit keeps multiples of the interval from overflowing.
        Duration::try_from_secs_f64(seconds.min(f64::from(u32::MAX))).ok()
    }

    /// Returns whether only the node changes a parameter.
    pub(super) fn is_measured(&self, specifier: &str) -> bool {
        self.accessible(specifier).is_some_and(|accessible| {
            accessible["readonly"] != false && accessible["constant"].is_null()
        })
    }

    /// Returns the description of `module:accessible`.
    pub(super) fn accessible(&self, specifier: &str) -> Option<&Json> {
        let (module, name) = specifier.split_once(':')?;
        self.description["modules"][module]["accessibles"].get(name)
    }

    /// Stores the value or the error in a message. Returns whether it was the report of a
    /// parameter.
    pub(super) fn store(&mut self, message: &Message) -> bool {
        let report = match message.action.as_str() {
            _ if self.accessible(&message.specifier).is_none() => return false,
            "update" | "changed" => match parse_json(&message.data) {
                Some(Json::Array(mut parts)) if !parts.is_empty() => {
                    let time = parts.get(1).and_then(time_of);
                    Ok((parts.swap_remove(0), time))
                }
                _ => Err("a malformed update".to_owned()),
            },
            "error_update" => {
                let (class, text) = error_report(&message.data);
                Err(format!("{class}: {text}"))
            }
            _ => return false,
        };

        self.reports.insert(message.specifier.clone(), report);
        true
    }

    /// Returns the code and the text of a module's status.
    fn status(&self, module: &str) -> Option<(u64, &str)> {
        let specifier = format!("{module}:status");
        let status = match self.reports.get(&specifier) {
            Some(report) => &report.as_ref().ok()?.0,
            None => &self.accessible(&specifier)?["constant"],
        };
        Some((status[0].as_u64()?, status[1].as_str().unwrap_or_default()))
    }

    /// Returns whether a parameter cannot verify a write yet, because its module is still moving or
    /// has failed.
    pub(super) fn is_settling(&self, specifier: &str) -> bool {
        let Some((module, "target" | "value")) = specifier.split_once(':') else {
            return false;
        };
        self.has(module, "status")
            && !self
                .status(module)
                .is_some_and(|(code, _)| is_at_rest(code))
    }

    pub(super) fn has(&self, module: &str, name: &str) -> bool {
        self.description["modules"][module]["accessibles"]
            .get(name)
            .is_some()
    }

    /// Returns the command that must follow a change. A module with the command `go` does not move
    /// before it gets that command.
    pub(super) fn go_command(&self, specifier: &str) -> Option<String> {
        specifier
            .strip_suffix(":target")
            .filter(|module| self.has(module, "go"))
            .map(|module| format!("{module}:go"))
    }

    pub(super) fn is_drivable(&self, module: &str) -> bool {
        self.description["modules"][module]["interface_classes"]
            .as_array()
            .is_some_and(|classes| classes.contains(&"Drivable".into()))
    }

    /// Returns why the module of a `target` or a `value` has not arrived, although it is not busy.
    pub(super) fn shortfall(&self, specifier: &str) -> Option<Shortfall> {
        let Some((module, name @ ("target" | "value"))) = specifier.split_once(':') else {
            return None;
        };

        let (code, text) = self
            .status(module)
            .filter(|(code, _)| !BUSY.contains(code))?;
        if !is_at_rest(code) {
            return Some(Shortfall::Fault(format!(
                "{module} has the status {code}: {text:.300}"
            )));
        }

        let target = self
            .scalar(module, "target")
            .filter(|_| name == "target" && self.is_drivable(module))?;
        // A `value` that is not a scalar cannot be compared.
        self.info(module, "value").value_type()?;

        match self.scalar(module, "value") {
            Some(value)
                if value.within(
                    &target,
                    self.window(module, target.as_f64().unwrap_or_default()),
                ) =>
            {
                None
            }
            Some(value) => Some(Shortfall::Distance(format!(
                "{module} is at rest with the value {value}"
            ))),
            None => Some(Shortfall::Distance(format!(
                "the value of {module} is unknown"
            ))),
        }
    }

    /// Returns the largest distance between a module's `value` and its `target` that counts as
    /// arrived.
    fn window(&self, module: &str, target: f64) -> f64 {
        let info = self.info(module, "value");
        let limit = self
            .info(module, "target")
            .range()
            .map(|range| range.min.abs().max(range.max.abs()));
        let default = match info.value_type() {
            Some(ValueType::F64) if target == 0.0 => {
                NEAR_ZERO_FRACTION
                    * limit
                        .filter(|limit| *limit < f64::from(f32::MAX))
                        .unwrap_or(1.0)
            }
            Some(ValueType::F64) => NEAR_FRACTION * target.abs(),
            _ => 0.0,
        };

        let own = ["tolerance", "_tolerance"]
            .into_iter()
            .find_map(|name| self.scalar(module, name)?.as_f64());
        own.filter(|own| *own > 0.0)
            .unwrap_or(default)
            .max(info.absolute_resolution())
    }

    fn info(&self, module: &str, name: &str) -> DataInfo<'_> {
        DataInfo(&self.description["modules"][module]["accessibles"][name]["datainfo"])
    }

    pub(super) fn scalar(&self, module: &str, name: &str) -> Option<Value> {
        self.info(module, name).decode(
            &self
                .reports
                .get(&format!("{module}:{name}"))?
                .as_ref()
                .ok()?
                .0,
        )
    }

    /// Returns why a module's `value` may not be a live measurement.
    fn doubt(&self, specifier: &str) -> Option<String> {
        let module = specifier
            .strip_suffix(":value")
            .filter(|module| self.has(module, "status"))?;
        match (
            self.status(module),
            self.reports.get(&format!("{module}:status")),
        ) {
            (Some((code, text)), _) => {
                (code < IDLE_MIN).then(|| format!("{module} is disabled: {text:.300}"))
            }
            (None, Some(Err(error))) => Some(format!("{module}:status reports {error}")),
            (None, _) => Some(format!("the status of {module} is unknown")),
        }
    }

    /// Returns the current reading of a tag, or `None` if the node has not reported its parameter.
    pub(super) fn reading(&self, tag: &TagSpec) -> Option<Reading> {
        let source = tag.source.variable()?;
        let specifier = source.name();
        let pointer = source.json.as_deref().unwrap_or_default();
        let mismatch = |problem: String| Some(Reading::Bad(BadReason::Configuration, problem));

        let Some(accessible) = self.accessible(specifier) else {
            return mismatch(format!(
                "the node has no parameter {specifier}; check parameter"
            ));
        };
        let Some(info) = DataInfo(&accessible["datainfo"]).at(pointer) else {
            return mismatch(format!("{specifier} has no part {pointer}; check json"));
        };

        let element = if tag.array.is_some() {
            info.member("0").filter(|_| info.kind() == "array")
        } else {
            Some(info)
        };
        let is_text = |value_type| matches!(value_type, ValueType::Text(_));
        let wants_text = tag.array.is_none() && is_text(tag.value_type);
        let Some(element) = element.filter(|element| {
            element
                .value_type()
                .is_some_and(|found| is_text(found) == wants_text)
        }) else {
            return mismatch(format!(
                "{specifier}{pointer} has the type {:.40}, which does not match the tag; check type and json",
                info.kind()
            ));
        };

        if let Some((module, "value")) = specifier.split_once(':')
            && let Some((code @ ERROR_MIN.., text)) = self.status(module)
        {
            return Some(Reading::Bad(
                BadReason::DeviceError,
                format!("{module} has the status {code}: {text:.300}"),
            ));
        }

        let (value, time) = match (
            self.reports.get(specifier),
            accessible
                .get("constant")
                .filter(|constant| !constant.is_null()),
        ) {
            (Some(Ok((value, time))), _) => (value, *time),
            (Some(Err(error)), _) => {
                return Some(Reading::Bad(
                    BadReason::DeviceError,
                    format!("{specifier} reports {error}"),
                ));
            }
            (None, constant) => (constant?, None),
        };

        let reading = match value.pointer(pointer).unwrap_or(&Json::Null) {
            Json::Array(values) => variable::array_reading(
                tag,
                values.iter().map_while(|json| element.decode(json)),
                vec![values.len() as u32],
                time,
            ),
            json => element
                .decode(json)
                .filter(|_| tag.array.is_none())
                .map_or_else(
                    || variable::misfit(tag, "not as described"),
                    |value| variable::reading(tag, &value, time),
                ),
        };

        Some(match self.doubt(specifier) {
            Some(doubt) => variable::uncertain(reading, doubt),
            None => reading,
        })
    }

    /// Returns the action and the line of the request that writes a tag.
    pub(super) fn request(
        &self,
        tag: &TagSpec,
        write: &WriteRequest,
    ) -> Result<(&'static str, String), WriteError> {
        let specifier = tag.source.to_string();
        let accessible = self
            .accessible(&specifier)
            .ok_or_else(|| variable::unencodable(tag, "the node does not have it"))?;
        let info = DataInfo(&accessible["datainfo"]);

        let is_command = tag
            .source
            .variable()
            .is_some_and(|source| source.command.is_some());
        if is_command != (info.kind() == "command") {
            return Err(variable::unencodable(
                tag,
                "check whether it is a parameter or a command",
            ));
        }

        let (action, info) = if is_command {
            ("do", DataInfo(&info.0["argument"]))
        } else {
            ("change", info)
        };
        if is_command && info.0.is_null() {
            return Ok((action, format!("{action} {specifier}\n")));
        }

        let value_type = info.value_type().ok_or_else(|| {
            variable::unencodable(tag, &format!("it takes a {:.40}", info.kind()))
        })?;
        let encoded = info.encode(variable::raw_value(tag, &write.value, value_type)?);
        // Only the node may refuse a safe value, or a step towards it.
        if let Some(reason) = info
            .violation(&encoded)
            .filter(|_| !tag.is_safe(write.target()))
        {
            return Err(variable::unencodable(tag, &reason));
        }

        Ok((
            action,
            format!("{action} {specifier} {}\n", ascii_json(&encoded)),
        ))
    }
}
