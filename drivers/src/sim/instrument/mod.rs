//! A simulated line instrument. Its behaviour is derived from its configuration, and it has no
//! physical model.
//!
//! The response to a query is the `example` of one of its tags, or zeros. A written value replaces
//! the corresponding part of that response. Like a SCPI instrument, it does not respond to an
//! unknown line, and adds an error to its queue. The sockets are in `rack.rs`.

mod example_match;
mod rack;

pub(super) use rack::Rack;

use super::fault::Fault;
use super::write_log::WriteOutcome;
use crate::line::array::list_to_block;
use crate::line::command_set::{CheckQuery, CommandSet, TagLines};
use crate::line::fields;
use crate::line::template::{Template, TemplatePart};
use example_match::example_match;
use labkeeper_model::Name;
use labkeeper_model::site::{DeviceSpec, TagSpec};
use regex::Regex;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

/// The capacity of the error queue, as in common meters.
const ERRORS_MAX: usize = 20;

/// The state of a simulated line instrument.
pub(super) struct Instrument {
    name: Name,
    command_set: CommandSet,
    /// For each tag of the command set: its name, and a pattern that matches the lines that write
    /// it.
    tags: Vec<(Name, Option<Regex>)>,
    /// The written values, as they were received.
    values: BTreeMap<Name, String>,
    /// The values that queries return. They equal `values` unless the instrument is stuck.
    visible_values: BTreeMap<Name, String>,
    errors: VecDeque<String>,
    locked_by: Option<SocketAddr>,
    /// The `then` line of the last write, until the next command arrives.
    second_command: Option<String>,
    pub(super) fault: Option<Fault>,
}

/// The effect of one received line.
#[derive(Default)]
struct Reaction {
    response: Option<String>,
    /// The outcome, if the line is a write.
    write: Option<WriteOutcome>,
}

impl Instrument {
    /// Creates an instrument from its configuration, in its power-on state.
    pub(super) fn new(name: &Name, spec: &DeviceSpec) -> Self {
        let command_set = CommandSet::compile(name, spec);
        let patterns = command_set
            .tags
            .iter()
            .map(|tag| write_pattern(tag.write.as_ref()?, &tag.spec, spec.unit_id));
        let tags = spec.tags.keys().cloned().zip(patterns).collect();
        let (values, visible_values, errors) = Default::default();
        Self {
            name: name.clone(),
            command_set,
            tags,
            values,
            visible_values,
            errors,
            locked_by: None,
            second_command: None,
            fault: None,
        }
    }

    /// Handles a line. Returns `None` if the instrument does not know it.
    fn handle_line(&mut self, line: &str, peer: SocketAddr) -> Option<Reaction> {
        if self.fault != Some(Fault::Stuck) {
            self.visible_values.clone_from(&self.values);
        }
        let expected_response = |check: &Option<CheckQuery>| {
            check
                .as_ref()
                .filter(|check| check.ask == line)
                .map(|check| example_match(&check.expect, None))
        };
        let response = if let Some(no_error) = expected_response(&self.command_set.errors) {
            self.errors.pop_front().unwrap_or(no_error)
        } else if let Some(granted_response) = expected_response(&self.command_set.lock) {
            if *self.locked_by.get_or_insert(peer) == peer {
                granted_response
            } else {
                "0".into()
            }
        } else if let Some(response) =
            expected_response(&self.command_set.identify).or_else(|| self.handle_query(line))
        {
            response
        } else if let Some(response) = self
            .command_set
            .tags
            .iter()
            .find_map(|tag| expected_response(&tag.require))
        {
            response
        } else if self.is_mode_query(line) {
            // Patterns rarely match this, so the tag's own query is used.
            "0".into()
        } else if line == "*IDN?" {
            format!("Labkeeper,simulated,{},0", self.name)
        } else {
            return self.handle_write(line, peer);
        };
        Some(Reaction {
            response: Some(response),
            write: None,
        })
    }

    fn is_mode_query(&self, line: &str) -> bool {
        let alternatives = self.command_set.tags.iter().flat_map(|tag| &tag.instead);
        let mut conditions = alternatives.flat_map(|instead| &instead.when);
        conditions.any(|condition| condition.ask == line)
    }

    fn handle_query(&self, query: &str) -> Option<String> {
        let queried = || {
            self.tags
                .iter()
                .zip(&self.command_set.tags)
                .filter(|(_, tag)| tag.ask.as_deref() == Some(query))
        };
        queried().next()?;
        let example = queried().find_map(|(_, tag)| tag.spec.source.line()?.example.clone());
        let default_value = example.is_none().then_some("0");
        let values = queried().filter_map(|((name, _), tag)| {
            Some((
                tag,
                self.visible_values
                    .get(name)
                    .map(String::as_str)
                    .or(default_value)?,
            ))
        });
        Some(
            values.fold(example.unwrap_or_default(), |line, (tag, value)| {
                insert_value(&line, tag, value)
            }),
        )
    }

    /// Converts the response to a query, which is a list, to a binary block if a tag of the query
    /// has one.
    fn block_response(&self, query: &str, list: &str) -> Option<Vec<u8>> {
        let mut queried = self
            .command_set
            .tags
            .iter()
            .filter(|tag| tag.ask.as_deref() == Some(query));
        queried.find_map(|tag| list_to_block(tag.spec.array.as_ref()?, list))
    }

    fn handle_write(&mut self, line: &str, peer: SocketAddr) -> Option<Reaction> {
        // A simulated move ends at once, so the line that starts it changes no other tag.
        let is_second_command = self.second_command.take().as_deref() == Some(line);
        let written = self
            .tags
            .iter()
            .enumerate()
            .filter(|_| !is_second_command)
            .find_map(|(index, (_, pattern))| {
                Some((index, pattern.as_ref()?.captures(line)?.get(1)))
            });
        let reply = match written {
            Some((index, _)) => &self.command_set.tags[index].reply,
            None if self.command_set.start.iter().any(|start| start == line) => {
                &self.command_set.reply
            }
            None => {
                let has_second_command = |tag: &&TagLines| tag.then.as_deref() == Some(line);
                &self.command_set.tags.iter().find(has_second_command)?.reply
            }
        };
        let confirmation = reply.as_ref().map(|reply| example_match(reply, None));
        let error = match self.fault {
            Some(Fault::NoAnswer | Fault::Disconnect) => {
                return Some(Reaction {
                    response: None,
                    write: Some(WriteOutcome::Ignored),
                });
            }
            Some(Fault::Exception { code }) => format!("-{code},\"Simulated error\""),
            _ if self.locked_by.is_some_and(|holder| holder != peer) => {
                "-203,\"Command protected\"".to_owned()
            }
            _ => {
                if let Some((index, value)) = written {
                    // The command of a setpoint with only one value does not say what to store.
                    let is_action = self.command_set.tags[index].spec.action.is_some();
                    if value.is_some() || is_action {
                        self.store_value(index, value.map_or("1", |value| value.as_str()));
                    }
                    self.second_command
                        .clone_from(&self.command_set.tags[index].then);
                }
                return Some(Reaction {
                    response: confirmation,
                    write: Some(WriteOutcome::Applied),
                });
            }
        };
        self.push_error(&error);
        Some(Reaction {
            response: confirmation.and(Some(error)),
            write: Some(WriteOutcome::Refused),
        })
    }

    /// Stores a value in the tag and in its readback, and increments the counter of an action.
    fn store_value(&mut self, index: usize, value: &str) {
        let value = match (self.fault, value.parse::<f64>()) {
            (Some(Fault::Clamp { max }), Ok(number)) => number.min(max.into()).to_string(),
            _ => value.to_owned(),
        };
        let quote = self.command_set.tags[index]
            .write
            .as_ref()
            .and_then(Template::quote);
        let value = quote.map_or_else(
            || value.clone(),
            |quote| value.replace(&format!("{quote}{quote}"), &quote.to_string()),
        );
        let spec = &self.command_set.tags[index].spec;
        for name in spec
            .verify
            .iter()
            .map(|verify| &verify.readback)
            .chain(&spec.position)
            .chain([&self.tags[index].0])
        {
            self.values.insert(name.clone(), value.clone());
        }
        if let Some(counter) = spec.action.as_ref().and_then(|action| action.probe.clone()) {
            let count = self.values.entry(counter).or_default();
            *count = count.parse().unwrap_or(0_u32).wrapping_add(1).to_string();
        }
    }

    fn push_error(&mut self, error: &str) {
        self.errors.push_back(error.to_owned());
        self.errors.truncate(ERRORS_MAX);
    }
}

/// Builds a pattern that matches the lines of a template, with the value as its first group.
fn write_pattern(template: &Template, tag: &TagSpec, unit_id: u8) -> Option<Regex> {
    let part = |part: &TemplatePart| match part {
        TemplatePart::Text(text) => regex::escape(text),
        TemplatePart::Value { .. } if tag.value_type.is_number() => "([-+.0-9E]+)".into(),
        TemplatePart::Value { .. } | TemplatePart::Exponential { .. } | TemplatePart::Label => {
            "(.*)".into()
        }
        TemplatePart::Hex { .. } => "([0-9A-Fa-f]+)".into(),
        TemplatePart::Unit => unit_id.to_string(),
        TemplatePart::Id => "[-0-9]*".into(),
    };
    Regex::new(&format!(
        "^{}$",
        template.0.iter().map(part).collect::<String>()
    ))
    .ok()
}

/// Inserts a value into a response, at the position from which the tag parses it.
fn insert_value(line: &str, tag: &TagLines, value: &str) -> String {
    if tag.is_byte() {
        return insert_into_byte(line, tag, value);
    }

    if let Some(pattern) = &tag.parse {
        return match pattern.captures(line).and_then(|groups| groups.get(1)) {
            Some(old) => format!("{}{value}{}", &line[..old.start()], &line[old.end()..]),
            None => format!("{line} {}", example_match(pattern, Some(value)))
                .trim_start()
                .to_owned(),
        };
    }
    let Some(field @ 1..) = tag
        .spec
        .source
        .line()
        .and_then(|source| source.field)
        .map(usize::from)
    else {
        return value.to_owned();
    };
    let separator = tag
        .spec
        .source
        .line()
        .and_then(|source| source.separator.as_deref());
    let mut fields: Vec<&str> = if separator.is_some() && !line.is_empty() {
        fields::split(line, separator)
    } else {
        line.split_terminator(',').collect()
    };
    fields.resize(fields.len().max(field), "0");
    fields[field - 1] = value;
    fields.join(separator.unwrap_or(","))
}

/// Replaces the response of one byte, or the tag's bit in it. The simulated byte has seven bits.
fn insert_into_byte(line: &str, tag: &TagLines, value: &str) -> String {
    let old = line.bytes().next().unwrap_or(0);
    let number: u8 = value.parse().unwrap_or(0);
    let bit = tag.spec.source.line().and_then(|source| source.bit);

    let byte = match bit.map(|bit| 1_u8.checked_shl(bit).unwrap_or(0)) {
        Some(mask) if number == 0 => old & !mask,
        Some(mask) => old | mask,
        None => number,
    };
    char::from(byte & 0x7F).to_string()
}
