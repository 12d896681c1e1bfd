//! A device's declaration with its patterns and templates compiled, or what is wrong with them. Pure.

use super::answer;
use super::talk::Manner;
use super::template::Template;
use crate::driver::Reading;
use labkeeper_model::site::{DeviceSpec, DriverKind, Exchange, Problem, Severity, SiteSpec, TagSpec};
use labkeeper_model::{BadReason, Name};
use regex::{Regex, RegexBuilder};
use std::time::Duration;

/// Most memory of one compiled pattern: `\w` takes some 50 kB, as it knows all scripts, so there is room for forty.
const PATTERN_BYTES_MAX: usize = 2 << 20;

/// Compiles the patterns and templates of a site's instruments, and tries them on the examples of their tags.
#[must_use]
pub fn check(site: &SiteSpec) -> Vec<Problem> {
    let instruments = site.devices.iter().filter(|(_, device)| matches!(device.driver, DriverKind::Scpi | DriverKind::Line));
    instruments.flat_map(|(name, device)| Dialect::of(name, device).flaws).collect()
}

/// A question, and the answer that is hoped for.
#[derive(Debug)]
pub(crate) struct Test {
    pub(crate) ask: String,
    pub(crate) expect: Regex,
}

/// The lines of one tag.
#[derive(Debug)]
pub(crate) struct Phrases {
    pub(crate) spec: TagSpec,
    pub(crate) ask: Option<String>,
    pub(crate) parse: Option<Regex>,
    pub(crate) write: Option<Template>,
    /// Its own, or else its device's.
    pub(crate) reply: Option<Regex>,
}

/// All that is said to one device, with `{unit}` replaced. With a flaw it is incomplete, and nothing of it may be said.
#[derive(Debug)]
pub(crate) struct Dialect {
    pub(crate) unit_id: u8,
    pub(crate) manner: Manner,
    pub(crate) identify: Option<Test>,
    pub(crate) errors: Option<Test>,
    pub(crate) lock: Option<Test>,
    pub(crate) reply: Option<Regex>,
    pub(crate) settle: Duration,
    pub(crate) start: Vec<String>,
    pub(crate) select: Option<String>,
    /// In the order of their names.
    pub(crate) tags: Vec<Phrases>,
    pub(crate) flaws: Vec<Problem>,
}

impl Dialect {
    pub(crate) fn of(name: &Name, device: &DeviceSpec) -> Self {
        let (line, mut compiler) = (&device.line, Compiler { device: name.clone(), unit: device.unit_id.to_string(), flaws: vec![] });
        let reply = compiler.pattern("line.reply", line.reply.as_deref());
        Self {
            unit_id: device.unit_id,
            manner: Manner { send_end: line.send_end.clone(), receive_end: line.receive_end.clone(), timeout: device.timeout },
            identify: compiler.test("line.identify.expect", line.identify.as_ref()),
            errors: compiler.test("line.errors.none", line.errors.as_ref()),
            lock: compiler.test("line.lock.won", line.lock.as_ref()),
            settle: line.settle,
            start: line.start.iter().map(|line| compiler.line(line)).collect(),
            select: line.select.as_ref().map(|line| compiler.line(line)),
            tags: device.tags.iter().map(|(name, tag)| compiler.phrases(&format!("tags.{name}"), tag, reply.as_ref())).collect(),
            reply,
            flaws: compiler.flaws,
        }
    }
}

impl Phrases {
    /// What an answer says of the tag.
    pub(super) fn read(&self, line: &str) -> Reading {
        answer::read(&self.spec, self.parse.as_ref(), line)
    }
}

struct Compiler {
    device: Name,
    unit: String,
    flaws: Vec<Problem>,
}

impl Compiler {
    /// `words` are what is wrong, a semicolon, and the remedy.
    fn flaw(&mut self, key: impl AsRef<str>, words: impl AsRef<str>) {
        let path = ["devices", self.device.as_str()].into_iter().chain(key.as_ref().split('.')).map(str::to_owned).collect();
        let (what, remedy) = words.as_ref().rsplit_once("; ").unwrap_or((words.as_ref(), "correct it"));
        self.flaws.push(Problem { severity: Severity::Error, path, what: what.into(), remedy: remedy.into() });
    }

    fn line(&self, text: &str) -> String {
        text.replace("{unit}", &self.unit)
    }

    fn pattern(&mut self, key: &str, text: Option<&str>) -> Option<Regex> {
        let text = self.line(text?);
        let compiled = RegexBuilder::new(&text).size_limit(PATTERN_BYTES_MAX).build();
        if let Err(error) = &compiled {
            // The lines before the last one draw the pattern.
            let error = error.to_string();
            let why = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
            self.flaw(key, format!("`{text}` is no regular expression ({why}); put a backslash before a sign that stands for itself"));
        }
        compiled.ok()
    }

    fn test(&mut self, key: &str, exchange: Option<&Exchange>) -> Option<Test> {
        let Exchange { ask, expect } = exchange?;
        Some(Test { ask: self.line(ask), expect: self.pattern(key, Some(expect))? })
    }

    fn phrases(&mut self, key: &str, tag: &TagSpec, reply: Option<&Regex>) -> Phrases {
        let (question, flaws_before) = (tag.source.question().cloned().unwrap_or_default(), self.flaws.len());
        let phrases = Phrases {
            spec: tag.clone(),
            ask: question.ask.map(|ask| self.line(&ask)),
            parse: self.pattern(&format!("{key}.parse"), question.parse.as_deref()),
            write: question.write.and_then(|line| Template::parse(&line).map_err(|why| self.flaw(format!("{key}.write"), why)).ok()),
            reply: self.pattern(&format!("{key}.reply"), question.reply.as_deref()).or_else(|| reply.cloned()),
        };
        if phrases.parse.as_ref().is_some_and(|pattern| pattern.captures_len() < 2) {
            self.flaw(format!("{key}.parse"), r"the pattern has no group; put the value in parentheses, as in 'A=(\S+)'");
        }
        let example = question.example.filter(|_| self.flaws.len() == flaws_before);
        if let Some(Reading::Bad(BadReason::Protocol, why)) = example.map(|line| phrases.read(line.trim())) {
            self.flaw(format!("{key}.example"), why);
        }
        phrases
    }
}
