//! Compiles the patterns and templates in a device's configuration, and reports errors in them.
//! Does no I/O.

use super::array::parse_list;
use super::checksum::Checksum;
use super::framing::{ACK, LineFraming};
use super::response::{self, StatusField};
use super::template::Template;
use crate::driver::Reading;
use labkeeper_model::site::{
    DeviceSpec, DriverKind, LineExchange, Problem, Severity, SiteSpec, TagSpec,
};
use labkeeper_model::{BadReason, Name, Value};
use regex::{Regex, RegexBuilder};
use std::time::Duration;

/// The memory limit of one compiled pattern. A Unicode `\w` takes about 50 kB, so this allows forty
/// of them.
const PATTERN_BYTES_MAX: usize = 2 << 20;

/// Compiles the patterns and templates of a site's instruments, and tests them against the examples
/// of their tags.
pub fn check(site: &SiteSpec) -> Vec<Problem> {
    let instruments = site
        .devices
        .iter()
        .filter(|(_, device)| matches!(device.driver, DriverKind::Scpi | DriverKind::Line));
    instruments
        .flat_map(|(name, device)| CommandSet::compile(name, device).problems)
        .collect()
}

/// A query, and the pattern of the expected response.
#[derive(Debug)]
pub(crate) struct CheckQuery {
    pub(crate) ask: String,
    pub(crate) expect: Regex,
}

/// The query that replaces a tag's own while all conditions match.
#[derive(Debug)]
pub(crate) struct Alternative {
    pub(crate) ask: String,
    pub(crate) when: Vec<CheckQuery>,
}

/// The compiled query, write template and patterns of one tag.
#[derive(Debug)]
pub(crate) struct TagLines {
    pub(crate) spec: TagSpec,
    pub(crate) ask: Option<String>,
    pub(crate) instead: Option<Alternative>,
    pub(crate) parse: Option<Regex>,
    status: Option<StatusField>,
    matches: Option<Regex>,
    pub(crate) write: Option<Template>,
    /// The query whose response must match before a write.
    pub(crate) require: Option<CheckQuery>,
    /// The value with which this tag stops a move, if another tag names it in `stop`.
    pub(crate) stop_value: Option<Value>,
    /// The command that follows `write`.
    pub(crate) then: Option<String>,
    /// The pattern that confirms a write: the tag's own, or else the device's.
    pub(crate) reply: Option<Regex>,
}

/// The commands and queries of one device, with `{unit}` replaced. If `problems` is not empty, the
/// set is incomplete and nothing may be sent.
#[derive(Debug)]
pub(crate) struct CommandSet {
    pub(crate) unit_id: u8,
    pub(crate) framing: LineFraming,
    pub(crate) identify: Option<CheckQuery>,
    pub(crate) errors: Option<CheckQuery>,
    pub(crate) lock: Option<CheckQuery>,
    pub(crate) reply: Option<Regex>,
    pub(crate) settle: Duration,
    pub(crate) start: Vec<String>,
    pub(crate) select: Option<String>,
    /// Sorted by tag name.
    pub(crate) tags: Vec<TagLines>,
    pub(crate) problems: Vec<Problem>,
}

impl CommandSet {
    pub(crate) fn compile(name: &Name, device: &DeviceSpec) -> Self {
        let line = &device.line;
        let mut compiler = Compiler {
            device: name.clone(),
            unit: device.unit_id.to_string(),
            problems: vec![],
        };
        let reply = compiler.pattern(
            "line.reply",
            line.reply.as_deref().or(line.enquiry.then_some(ACK)),
        );

        let checksum = line.checksum.as_ref().map(Checksum::new);
        let checksum = checksum.and_then(|checksum| {
            checksum
                .map_err(|reason| compiler.report("line.checksum.algorithm", reason))
                .ok()
        });

        Self {
            unit_id: device.unit_id,
            framing: LineFraming {
                send_end: line.send_end.clone(),
                receive_end: line.receive_end.clone(),
                timeout: device.timeout,
                silence: line.silence,
                pause: line.pause,
                enquiry: line.enquiry,
                checksum,
            },
            identify: compiler.check_query("line.identify.expect", line.identify.as_ref()),
            errors: compiler.check_query("line.errors.none", line.errors.as_ref()),
            lock: compiler.check_query("line.lock.won", line.lock.as_ref()),
            settle: line.settle,
            start: line
                .start
                .iter()
                .map(|line| compiler.expand_unit(line))
                .collect(),
            select: line.select.as_ref().map(|line| compiler.expand_unit(line)),
            tags: device
                .tags
                .iter()
                .map(|(name, tag)| TagLines {
                    stop_value: tag.stop_value().filter(|_| device.is_named_as_stop(name)),
                    ..compiler.tag_lines(&format!("tags.{name}"), tag, reply.as_ref())
                })
                .collect(),
            reply,
            problems: compiler.problems,
        }
    }

    /// Returns whether `query` is the query of `identify`.
    pub(super) fn is_identify(&self, query: &str) -> bool {
        self.identify
            .as_ref()
            .is_some_and(|identify| identify.ask == query)
    }
}

impl TagLines {
    /// Decodes the tag's reading from a response line.
    pub(super) fn decode(&self, line: &str) -> Reading {
        let parse = self.parse.as_ref();
        let status = self.status.as_ref();

        match &self.matches {
            Some(pattern) => response::decode_match(&self.spec, parse, status, pattern, line),
            None => response::decode(&self.spec, parse, status, line),
        }
    }

    /// Returns whether the first byte of the response is the tag's number.
    pub(crate) fn is_byte(&self) -> bool {
        self.spec.source.line().is_some_and(|source| source.is_byte)
    }
}

struct Compiler {
    device: Name,
    unit: String,
    problems: Vec<Problem>,
}

impl Compiler {
    /// Records an error at `key`. `message` consists of the problem, a semicolon, and the remedy.
    fn report(&mut self, key: impl AsRef<str>, message: impl AsRef<str>) {
        let path = ["devices", self.device.as_str()]
            .into_iter()
            .chain(key.as_ref().split('.'))
            .map(str::to_owned)
            .collect();
        let (problem, remedy) = message
            .as_ref()
            .rsplit_once("; ")
            .unwrap_or((message.as_ref(), "correct it"));

        self.problems.push(Problem {
            severity: Severity::Error,
            path,
            message: problem.into(),
            remedy: remedy.into(),
        });
    }

    fn expand_unit(&self, text: &str) -> String {
        text.replace("{unit}", &self.unit)
    }

    fn pattern(&mut self, key: &str, text: Option<&str>) -> Option<Regex> {
        let text = self.expand_unit(text?);
        let compiled = RegexBuilder::new(&text)
            .size_limit(PATTERN_BYTES_MAX)
            .build();

        if let Err(error) = &compiled {
            // Use only the last line of the error. The lines before it show the pattern.
            let error = error.to_string();
            let reason = error
                .lines()
                .last()
                .unwrap_or_default()
                .trim_start_matches("error: ");
            self.report(
                key,
                format!("`{text}` is not a valid regular expression ({reason}); escape literal special characters with a backslash"),
            );
        }

        compiled.ok()
    }

    fn check_query(&mut self, key: &str, exchange: Option<&LineExchange>) -> Option<CheckQuery> {
        let LineExchange { ask, expect } = exchange?;
        Some(CheckQuery {
            ask: self.expand_unit(ask),
            expect: self.pattern(key, Some(expect))?,
        })
    }

    fn tag_lines(&mut self, key: &str, tag: &TagSpec, reply: Option<&Regex>) -> TagLines {
        let query = tag.source.line().cloned().unwrap_or_default();
        let problems_before = self.problems.len();
        let lines = TagLines {
            spec: tag.clone(),
            ask: query.ask.map(|ask| self.expand_unit(&ask)),
            instead: query.instead.map(|instead| {
                let key = format!("{key}.instead.when");
                let conditions = instead.when.iter();
                Alternative {
                    when: conditions
                        .filter_map(|condition| self.check_query(&key, Some(condition)))
                        .collect(),
                    ask: self.expand_unit(&instead.ask),
                }
            }),
            parse: self.pattern(&format!("{key}.parse"), query.parse.as_deref()),
            matches: self.pattern(&format!("{key}.matches"), query.matches.as_deref()),
            status: query.status.and_then(|status| {
                let ok = self.pattern(
                    &format!("{key}.status.ok"),
                    Some(format!("^(?:{})$", status.ok).as_str()),
                )?;
                Some(StatusField {
                    field: status.field,
                    ok,
                })
            }),
            write: query.write.and_then(|line| {
                Template::parse(&line)
                    .and_then(|template| template.check_type(tag.value_type).map(|()| template))
                    .map_err(|reason| self.report(format!("{key}.write"), reason))
                    .ok()
            }),
            require: self.check_query(&format!("{key}.require.expect"), query.require.as_ref()),
            stop_value: None,
            then: query.then.map(|line| self.expand_unit(&line)),
            reply: self
                .pattern(&format!("{key}.reply"), query.reply.as_deref())
                .or_else(|| reply.cloned()),
        };

        if lines
            .parse
            .as_ref()
            .is_some_and(|pattern| pattern.captures_len() < 2)
        {
            self.report(
                format!("{key}.parse"),
                r"the pattern has no capture group; put the value in parentheses, as in 'A=(\S+)'",
            );
        }

        let example = query
            .example
            .filter(|_| self.problems.len() == problems_before && !lines.is_byte());
        if let Some(array) = &tag.array {
            // The example of a binary block is a list too.
            if let Some(Err(reason)) = array
                .element
                .zip(example)
                .map(|(element, list)| parse_list(element, list.as_bytes()))
            {
                self.report(format!("{key}.example"), reason);
            }
        } else if let Some(Reading::Bad(BadReason::Protocol, reason)) =
            example.map(|line| lines.decode(line.trim()))
        {
            self.report(format!("{key}.example"), reason);
        }

        lines
    }
}
