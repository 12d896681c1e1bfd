//! A connection of the probe's own, opened when it is needed, with never more than ten requests in a second.

use super::{ProbeArgs, Question, Said, unanswered};
use crate::error::CliError;
use crate::output::note;
use labkeeper_drivers::DriverError;
use labkeeper_drivers::line::{Manner, Talk};
use labkeeper_drivers::modbus::{Cells, Client, Framing, Span, Target};
use labkeeper_model::BadReason;
use labkeeper_model::site::DriverKind;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// What a device of which nothing is known is trusted to bear.
const REQUESTS_PER_S_MAX: usize = 10;
/// So many, evenly spread.
pub(super) const PAUSE_USUAL: Duration = Duration::from_millis(100);
/// Three times the 350 ms that the slowest inverters want between two requests.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Some devices are deaf for a second or two after they have taken a connection.
pub(super) const AFTER_CONNECT_MAX: Duration = Duration::from_secs(3);

/// One device.
pub(super) struct Direct<'a> {
    args: &'a ProbeArgs,
    modbus: Option<Client>,
    talk: Option<Talk>,
    /// When the last requests ended.
    ended: VecDeque<Instant>,
    /// Silence before a request.
    pub(super) pause: Duration,
    /// Silence on a new connection.
    pub(super) after_connect: Duration,
}

impl<'a> Direct<'a> {
    pub(super) const fn new(args: &'a ProbeArgs) -> Self {
        Self { args, modbus: None, talk: None, ended: VecDeque::new(), pause: PAUSE_USUAL, after_connect: Duration::ZERO }
    }

    /// Whether the device has closed the connection.
    pub(super) fn has_hung_up(&self) -> bool {
        self.modbus.as_ref().is_some_and(Client::has_hung_up) || self.talk.as_ref().is_some_and(Talk::has_hung_up)
    }

    /// One request, and once more slowly if a Modbus device says nothing. A line is never repeated: nobody knows what it does.
    pub(super) async fn ask_patiently(&mut self, question: Question<'_>) -> Result<Said, CliError> {
        let mut said = self.ask(question).await;
        if let (Err(error), Question::Cells(_)) = (&said, question)
            && error.reason() == BadReason::Timeout
            && self.pause < PAUSE_MAX
        {
            note(format!("{error}; going on slowly, as some devices need pauses (--limits finds them)"));
            (self.pause, self.after_connect) = (PAUSE_MAX, AFTER_CONNECT_MAX);
            said = self.ask(question).await;
        }
        said.map_err(|error| unanswered(&error))
    }

    /// One request. An error ends the connection.
    pub(super) async fn ask(&mut self, question: Question<'_>) -> Result<Said, DriverError> {
        let oldest = if self.ended.len() < REQUESTS_PER_S_MAX { None } else { self.ended.pop_front() };
        let earliest = oldest.map(|at| at + Duration::from_secs(1)).max(self.ended.back().map(|at| *at + self.pause));
        if let Some(earliest) = earliest.filter(|at| *at > Instant::now()) {
            sleep_until(earliest).await;
        }
        let said = match question {
            Question::Cells(span) => self.read(span).await,
            Question::Line(line) => self.say(line).await.map(|answer| Ok(vec![answer])),
        };
        self.ended.push_back(Instant::now());
        said
    }

    async fn read(&mut self, span: Span) -> Result<Said, DriverError> {
        let mut client = match self.modbus.take() {
            Some(client) => client,
            None => {
                let framing = if self.args.address.driver == DriverKind::ModbusRtu { Framing::Rtu } else { Framing::Tcp };
                let mut client = Client::new(self.args.link(), framing);
                client.connect().await?;
                sleep(self.after_connect).await;
                client
            }
        };
        let said = match client.read(Target { unit_id: self.args.unit.unwrap_or(1), timeout: self.args.wait }, span).await {
            Ok(Cells::Bits(bits)) => Ok(bits.into_iter().map(|bit| u8::from(bit).to_string()).collect()),
            Ok(Cells::Words(words)) => Ok(words.iter().map(u16::to_string).collect()),
            Err(refusal) if refusal.is_an_answer() => Err(refusal.to_string()),
            Err(error) => return Err(error),
        };
        self.modbus = Some(client);
        Ok(said)
    }

    async fn say(&mut self, line: &str) -> Result<String, DriverError> {
        let (send_end, receive_end) = self.args.ends.clone();
        let manner = Manner { send_end, receive_end, timeout: self.args.wait };
        let mut talk = match self.talk.take() {
            Some(talk) => talk,
            None => {
                let mut talk = Talk::open(&self.args.link()).await?;
                // A greeting is no answer.
                talk.await_silence(&Manner { timeout: PAUSE_USUAL, ..manner.clone() }).await?;
                talk
            }
        };
        let answer = talk.ask(&manner, line).await?;
        self.talk = Some(talk);
        Ok(answer)
    }
}
