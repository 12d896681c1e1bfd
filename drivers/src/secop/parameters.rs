//! Converts a node's updates to the readings of tags, and setpoints to requests. Does no I/O.
//!
//! | code of a module's `status` | effect |
//! |---|---|
//! | 300 to 389 (busy) | a write is not verified by the module's `target` or `value` |
//! | 400 and above (error) | the same, and its `value` is bad |

use super::datainfo::DataInfo;
use super::message::{Message, ascii_json};
use crate::driver::{Reading, WriteError};
use crate::mqtt::parse_json;
use crate::variable;
use labkeeper_model::site::{TagSpec, ValueType};
use labkeeper_model::{BadReason, Timestamp, Value};
use serde_json::Value as Json;
use std::collections::HashMap;

const BUSY: std::ops::RangeInclusive<u64> = 300..=389;
const ERROR_MIN: u64 = 400;

/// A node's description, and the last report of each of its parameters.
#[derive(Debug, Default)]
pub(super) struct Parameters {
    pub description: Json,
    /// By `module:parameter`: the value with its time, or the node's error. Only described parameters are kept.
    reports: HashMap<String, Result<(Json, Option<Timestamp>), String>>,
}

/// Returns the class and the text of an error report.
pub(super) fn error_report(data: &str) -> (String, String) {
    let report = parse_json(data).unwrap_or_default();
    [0, 1].map(|index| format!("{:.300}", report[index].as_str().unwrap_or_default())).into()
}

impl Parameters {
    pub(super) fn new(description: Json) -> Self {
        Self { description, reports: HashMap::new() }
    }

    /// Returns the description of `module:accessible`.
    pub(super) fn accessible(&self, specifier: &str) -> Option<&Json> {
        let (module, name) = specifier.split_once(':')?;
        self.description["modules"][module]["accessibles"].get(name)
    }

    /// Stores the value or the error in a message. Returns whether it was the report of a parameter.
    pub(super) fn store(&mut self, message: &Message) -> bool {
        let report = match message.action.as_str() {
            _ if self.accessible(&message.specifier).is_none() => return false,
            "update" | "changed" => match parse_json(&message.data) {
                Some(Json::Array(mut parts)) if !parts.is_empty() => {
                    let time =
                        parts.get(1).and_then(|qualifiers| qualifiers["t"].as_f64()).map(|seconds| Timestamp((seconds * 1e9) as i64));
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
        let (status, _) = self.reports.get(&format!("{module}:status"))?.as_ref().ok()?;
        Some((status[0].as_u64()?, status[1].as_str().unwrap_or_default()))
    }

    /// Returns whether a parameter cannot verify a write yet, because its module is still moving or has failed.
    pub(super) fn is_settling(&self, specifier: &str) -> bool {
        let Some((module, "target" | "value")) = specifier.split_once(':') else { return false };
        self.status(module).is_some_and(|(code, _)| BUSY.contains(&code) || code >= ERROR_MIN)
    }

    /// Returns the current reading of a tag, or `None` if the node has not reported its parameter.
    pub(super) fn reading(&self, tag: &TagSpec) -> Option<Reading> {
        let source = tag.source.variable()?;
        let (specifier, pointer) = (source.name(), source.json.as_deref().unwrap_or_default());
        let mismatch = |problem: String| Some(Reading::Bad(BadReason::Configuration, problem));
        let Some(accessible) = self.accessible(specifier) else {
            return mismatch(format!("the node has no parameter {specifier}; check parameter"));
        };
        let Some(info) = DataInfo(&accessible["datainfo"]).at(pointer) else {
            return mismatch(format!("{specifier} has no part {pointer}; check json"));
        };
        let element = if tag.array.is_some() { info.member("0").filter(|_| info.kind() == "array") } else { Some(info) };
        let is_text = |value_type| matches!(value_type, ValueType::Text(_));
        let wants_text = tag.array.is_none() && is_text(tag.value_type);
        let Some(element) = element.filter(|element| element.value_type().is_some_and(|found| is_text(found) == wants_text)) else {
            return mismatch(format!(
                "{specifier}{pointer} has the type {:.40}, which does not match the tag; check type and json",
                info.kind()
            ));
        };
        if let Some((module, "value")) = specifier.split_once(':')
            && let Some((code @ ERROR_MIN.., text)) = self.status(module)
        {
            return Some(Reading::Bad(BadReason::DeviceError, format!("{module} has the status {code}: {text:.300}")));
        }
        let (value, time) = match (self.reports.get(specifier), accessible.get("constant").filter(|constant| !constant.is_null())) {
            (Some(Ok((value, time))), _) => (value, *time),
            (Some(Err(error)), _) => return Some(Reading::Bad(BadReason::DeviceError, format!("{specifier} reports {error}"))),
            (None, constant) => (constant?, None),
        };
        Some(match value.pointer(pointer).unwrap_or(&Json::Null) {
            Json::Array(values) => {
                variable::array_reading(tag, values.iter().map_while(|json| element.decode(json)), vec![values.len() as u32], time)
            }
            json => element
                .decode(json)
                .filter(|_| tag.array.is_none())
                .map_or_else(|| variable::misfit(tag, "not as described"), |value| variable::reading(tag, &value, time)),
        })
    }

    /// Returns the action and the line of the request that writes a tag.
    pub(super) fn request(&self, tag: &TagSpec, value: &Value) -> Result<(&'static str, String), WriteError> {
        let specifier = tag.source.to_string();
        let accessible = self.accessible(&specifier).ok_or_else(|| variable::unencodable(tag, "the node does not have it"))?;
        let info = DataInfo(&accessible["datainfo"]);
        let is_command = tag.source.variable().is_some_and(|source| source.command.is_some());
        if is_command != (info.kind() == "command") {
            return Err(variable::unencodable(tag, "check whether it is a parameter or a command"));
        }
        let (action, info) = if is_command { ("do", DataInfo(&info.0["argument"])) } else { ("change", info) };
        if is_command && info.0.is_null() {
            return Ok((action, format!("{action} {specifier}\n")));
        }
        let value_type = info.value_type().ok_or_else(|| variable::unencodable(tag, &format!("it takes a {:.40}", info.kind())))?;
        Ok((action, format!("{action} {specifier} {}\n", ascii_json(&info.encode(variable::raw_value(tag, value, value_type)?)))))
    }
}
