//! Lines as a bus sees them: questions for tags, and a connection that ends at whatever is not a proper answer.
//!
//! A SCPI instrument meets a question that it does not know with silence, and an error in its queue. That would be a time-out at every
//! poll, and no tag would ever be read; so a question that has ended like that twice in a row is given up, and only its own tags are bad.

use super::dialect::Dialect;
use super::query::only_reads;
use super::quoted;
use super::session::{ERRORS_MAX, Session, error_number, refusal};
use super::talk::Talk;
use crate::bus::BusSpec;
use crate::departure::Departure;
use crate::driver::{Delivery, Driver, DriverError, Obstacle, Order, Reading, Request, WriteError};
use crate::link::Link;
use labkeeper_model::site::DriverKind;
use labkeeper_model::{BadReason, Epoch, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// SCPI's errors for a line that it cannot make sense of, whatever state the instrument is in.
const COMMAND_ERRORS: std::ops::RangeInclusive<i16> = -199..=-100;
/// Once may be noise on the line, or somebody else's error.
const UNKNOWN_AFTER: u8 = 2;
/// Most time-outs that one write takes, and more than a greeting does: errors twice, falling into step thrice at three each, and four lines.
const WRITE_TIMEOUTS_MAX: u32 = 2 * ERRORS_MAX as u32 + 13;

/// The instruments at one address.
#[derive(Debug)]
pub struct LineDriver {
    link: Link,
    is_scpi: bool,
    dialects: Vec<Dialect>,
    learnt: Vec<Learnt>,
    session: Option<Session>,
    /// Whether a connection has ended with an answer missing, which on a serial line may still come.
    is_owed: bool,
}

/// What is known of one device beyond its declaration.
#[derive(Clone, Debug, Default)]
struct Learnt {
    /// Whether it has been set up on this connection.
    is_started: bool,
    /// The question at which the last connection ended.
    unanswered: Option<String>,
    /// How often in a row it has objected to a question, and in which words.
    unknown: BTreeMap<String, (u8, String)>,
    /// The tags whose last answer made no sense.
    unread: BTreeSet<usize>,
}

fn open(session: &mut Option<Session>) -> Result<&mut Session, DriverError> {
    session.as_mut().ok_or_else(|| DriverError::unreachable("not connected"))
}

impl LineDriver {
    /// A driver for the devices of a bus. It connects when it is told to.
    #[must_use]
    pub fn new(spec: &BusSpec, link: Link) -> Self {
        let (dialects, learnt) = spec.devices.iter().map(|(name, device)| (Dialect::of(name, device), Learnt::default())).unzip();
        Self { link, is_scpi: spec.driver == DriverKind::Scpi, dialects, learnt, session: None, is_owed: false }
    }

    fn failed(&mut self, error: &DriverError) {
        if !error.is_an_answer() {
            self.session = None;
            self.is_owed |= matches!(error.reason(), BadReason::Timeout | BadReason::Protocol);
        }
    }

    fn write_failed(&mut self, error: &WriteError) {
        if let WriteError::MayHaveReached(error) | WriteError::NotSent(Obstacle::Driver(error)) = error {
            self.failed(error);
        }
    }

    /// The device that a probe's question is for, if it may be asked.
    fn to_be_probed(&self, unit_id: u8, question: &str) -> Result<usize, DriverError> {
        let is_meant = |dialect: &Dialect| dialect.unit_id == unit_id && dialect.flaws.is_empty();
        if !self.dialects.iter().any(is_meant) {
            return Err(refusal(format!("no instrument is declared as unit {unit_id} at this address")));
        }
        let may_ask = |dialect: &Dialect| {
            let mut declared = dialect.tags.iter().flat_map(|tag| &tag.ask).chain(dialect.identify.as_ref().map(|test| &test.ask));
            is_meant(dialect) && (declared.any(|ask| ask == question) || self.is_scpi && only_reads(question))
        };
        let why = || format!("{} is not sent, as it may change an instrument that is in force; declare it as a tag", quoted(question));
        self.dialects.iter().position(may_ask).ok_or_else(|| refusal(why()))
    }

    /// The end of a greeting, for which the instrument must be this owner's.
    async fn start(&mut self, device: usize, departure: &Departure) -> Result<(), DriverError> {
        let (session, dialect, learnt) = (open(&mut self.session)?, &self.dialects[device], &mut self.learnt[device]);
        if learnt.is_started {
            return Ok(());
        }
        let mut errors = session.old_errors(dialect).await?.into_iter();
        let objection = errors.rfind(|error| error_number(error).is_some_and(|number| COMMAND_ERRORS.contains(&number)));
        if let Some((question, words)) = learnt.unanswered.take().zip(objection) {
            let times = learnt.unknown.get(&question).map_or(1, |(times, _)| times + 1);
            learnt.unknown.insert(question, (times, words));
        }
        session.start(dialect, departure).await?;
        learnt.is_started = true;
        Ok(())
    }

    async fn fetch(&mut self, device: usize, Request { question, tags }: &Request<String>) -> Result<Vec<Reading>, DriverError> {
        let (session, dialect, learnt) = (open(&mut self.session)?, &self.dialects[device], &mut self.learnt[device]);
        if let Some((UNKNOWN_AFTER.., words)) = learnt.unknown.get(question) {
            let why = format!("the instrument does not know `{question}`, and says {}; correct `ask`", quoted(words));
            return Ok(vec![Reading::Bad(BadReason::Configuration, why); tags.len()]);
        }
        let line = session.ask(dialect, question).await.inspect_err(|error| {
            learnt.unanswered = (error.reason() == BadReason::Timeout).then(|| question.clone());
        })?;
        learnt.unknown.remove(question);
        let readings: Vec<Reading> = tags.iter().map(|tag| dialect.tags[*tag].read(&line)).collect();
        for (tag, reading) in tags.iter().zip(&readings) {
            if !matches!(reading, Reading::Bad(BadReason::Protocol, _)) {
                learnt.unread.remove(tag);
            } else if learnt.unread.insert(*tag) || dialect.identify.is_some() {
                // It may have been a line too many. Silence is waited for only once: a pattern may never match.
                session.is_in_step = false;
            }
        }
        Ok(readings)
    }
}

impl Driver for LineDriver {
    type Question = String;

    fn plan(&self, device: usize, tags: &[usize]) -> Vec<Request<String>> {
        let mut by_question: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (tag, ask) in tags.iter().filter_map(|tag| Some((*tag, self.dialects[device].tags[*tag].ask.as_ref()?))) {
            by_question.entry(ask).or_default().push(tag);
        }
        by_question.into_iter().map(|(question, tags)| Request { question: question.to_owned(), tags }).collect()
    }

    /// A greeting, the lines of `start`, and one write.
    fn patience(&self) -> Duration {
        let writes = |device: &Dialect| u32::try_from(device.start.len() + 2).unwrap_or(u32::MAX);
        let longest = |device: &Dialect| (device.manner.timeout * WRITE_TIMEOUTS_MAX + device.settle).saturating_mul(writes(device));
        self.dialects.iter().map(longest).max().unwrap_or_default()
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        self.close();
        // An instrument that was switched off may come back with another firmware.
        let talk = Talk::open(&self.link).await.inspect_err(|_| self.learnt.fill(Learnt::default()))?;
        self.session = Some(Session::new(talk));
        for learnt in &mut self.learnt {
            learnt.is_started = false;
            learnt.unread.clear();
        }
        Ok(())
    }

    fn is_connected(&self) -> bool {
        self.session.is_some()
    }

    fn has_hung_up(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.talk.has_hung_up())
    }

    async fn greet(&mut self, device: usize, departure: &Arc<Departure>) -> Result<(), DriverError> {
        if let Some(flaw) = self.dialects[device].flaws.first() {
            return Err(DriverError::permanent(flaw.to_string()));
        }
        let mut greeted = open(&mut self.session)?.greet(&self.dialects[device], std::mem::take(&mut self.is_owed)).await;
        if greeted.is_ok() && !self.is_fenced(device) {
            greeted = self.start(device, departure).await;
        }
        greeted.inspect_err(|error| self.failed(error))
    }

    fn is_fenced(&self, device: usize) -> bool {
        self.dialects[device].lock.is_some()
    }

    async fn claim(&mut self, device: usize, _: Epoch, departure: &Arc<Departure>) -> Result<(), WriteError> {
        let session = open(&mut self.session).map_err(|error| WriteError::NotSent(error.into()))?;
        if let Some(lock) = &self.dialects[device].lock {
            session.lock(&self.dialects[device], lock, departure).await.inspect_err(|error| self.write_failed(error))?;
        }
        self.start(device, departure).await.inspect_err(|error| self.failed(error)).map_err(WriteError::MayHaveReached)
    }

    async fn read(&mut self, device: usize, request: &Request<String>) -> Result<Vec<Reading>, DriverError> {
        self.fetch(device, request).await.inspect_err(|error| self.failed(error))
    }

    async fn write(&mut self, order: &Order, departure: &Arc<Departure>) -> Result<Delivery, WriteError> {
        let unfit = |why: String| WriteError::NotSent(Obstacle::Unfit(why));
        let dialect = &self.dialects[order.device];
        let tag = &dialect.tags[order.tag];
        let template = tag.write.as_ref().ok_or_else(|| unfit("the tag declares no `write`".into()))?;
        if let Value::Text(text) = &order.value
            && let Some(end) = text.chars().find(|c| c.is_control() || *c == ';' || dialect.manner.send_end.contains(*c))
        {
            return Err(unfit(format!("{end:?} in a text would end the command and begin another; leave it out")));
        }
        if let Some(sent) = template.beyond_limits(&tag.spec, &order.value) {
            return Err(unfit(format!("its `write` would round it to {sent}, which is beyond the tag's limits; set another value")));
        }
        let line = template.fill(&tag.spec, &order.value, dialect.unit_id, &order.id);
        let session = open(&mut self.session).map_err(|error| WriteError::NotSent(error.into()))?;
        session.write(dialect, &line, tag.reply.as_ref(), departure).await.inspect_err(|error| self.write_failed(error))
    }

    async fn probe(&mut self, unit_id: u8, question: &str) -> Result<String, DriverError> {
        let (dialect, session) = (&self.dialects[self.to_be_probed(unit_id, question)?], open(&mut self.session)?);
        let answer = session.ask(dialect, question).await;
        // Nobody has said that its answer is one line.
        session.is_in_step = false;
        answer.inspect_err(|error| self.failed(error))
    }

    fn close(&mut self) {
        self.session = None;
    }
}
