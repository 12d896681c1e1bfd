//! The sequences of lines that are exchanged on one connection.
//!
//! ```text
//!   handshake: select ─► identify ─► silence? ─► lock ─► old errors ─► start
//!   query:     select ─► in sync? ─► query ─► silence?
//!                                      └─ timeout ─► identify ─► errors
//!   confirm:   identify, whose response must be the next line; without `identify`, a short silence
//!   tag write: `require`? ─► write ─► write of `then`?
//!   write:     select ─► in sync? ─► old errors ─► guard and line ─► reply ─► settle ─► errors
//! ```
//!
//! To resynchronize, the session sends `identify` and discards everything before its response. If
//! no `identify` is configured, it waits for silence.
//!
//! Neither is enough after a timeout. A stalled instrument is silent too, and it may later respond
//! to every query that it has received, including several `identify` queries. The first response
//! then counts only if one timeout of silence follows it.
//!
//! This module does not depend on tags or values.

use super::command_set::{CheckQuery, CommandSet};
use super::connection::LineConnection;
use super::quoted;
use crate::driver::{Delivery, DriverError, NotSentReason, WriteError, surplus_wait};
use crate::send_permit::SendPermit;
use regex::Regex;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The maximum number of errors that are read in a row. One command line causes two or three
/// errors. Without a limit, a `none` pattern that never matches would cause an endless loop.
pub(super) const ERRORS_MAX: usize = 10;
/// The maximum number of lines in a response to `identify`. A version banner has two or three, and
/// a help screen about twenty.
const IDENTITY_LINES_MAX: usize = 32;

/// The protocol state of one connection.
#[derive(Debug)]
pub(super) struct LineSession {
    pub(super) connection: LineConnection,
    /// The `select` line that was sent last.
    selected: Option<String>,
    /// Whether the next received line will be the response to the next query.
    pub(super) is_in_sync: bool,
    /// Whether the instrument may still respond to queries that have timed out.
    pub(super) may_respond_late: bool,
    /// Whether the instrument has sent the right identity, but one response late.
    pub(super) is_one_behind: bool,
    /// Whether a query was sent a second time, and silence followed its response.
    has_repeated: bool,
    /// The longest time that the query of a tag has taken since the last repetition.
    response_time: Duration,
    /// The last response to `identify`, until the response to another query has arrived.
    identity: Option<String>,
    /// Whether the echo of `identify` arrived before its response.
    has_echo: bool,
    /// The lines that came before the matching line when `identify` was last used to resynchronize.
    /// They may be part of its response.
    identity_preamble: Vec<String>,
}

/// Creates the error for a working instrument that rejects a request.
pub(super) const fn refusal(message: String) -> DriverError {
    DriverError::Refused {
        narrower_may_work: false,
        message,
    }
}

/// Parses the number of a SCPI error such as `-113,"Undefined header"`.
pub(super) fn error_number(error: &str) -> Option<i16> {
    error.split_once(',')?.0.trim().parse().ok()
}

fn ambiguous_response_error(request: &str) -> DriverError {
    let problem = format!(
        "the instrument sent more than one line after {}, so its response cannot be identified",
        quoted(request)
    );
    DriverError::protocol(format!("{problem}; check `ends` and `timeout`"))
}

fn not_sent(error: DriverError) -> WriteError {
    WriteError::NotSent(error.into())
}

impl LineSession {
    /// Starts out of sync, because the connection may lead to a serial line that still carries a
    /// response to the previous owner.
    pub(super) const fn new(connection: LineConnection, may_respond_late: bool) -> Self {
        Self {
            connection,
            selected: None,
            is_in_sync: false,
            may_respond_late,
            is_one_behind: false,
            has_repeated: false,
            response_time: Duration::ZERO,
            identity: None,
            has_echo: false,
            identity_preamble: Vec::new(),
        }
    }

    /// Verifies that the device is the configured one.
    pub(super) async fn handshake(&mut self, device: &CommandSet) -> Result<(), DriverError> {
        self.is_in_sync &= device.identify.is_none();
        self.select_and_sync(device).await
    }

    /// Selects the device and resynchronizes if necessary, so that no response is outstanding.
    pub(super) async fn select_and_sync(&mut self, device: &CommandSet) -> Result<(), DriverError> {
        if let Some(select) = device
            .select
            .as_ref()
            .filter(|_| self.selected != device.select)
        {
            self.connection.send_line(&device.framing, select).await?;
            self.selected = Some(select.clone());
        }

        match &device.identify {
            _ if self.is_in_sync => {}
            Some(identify) => {
                self.identify(device, identify).await?;
                // The response may belong to an earlier `identify`.
                if self.may_respond_late {
                    self.connection.await_silence(&device.framing).await?;
                    self.may_respond_late = false;
                }
            }
            None => {
                self.connection.await_silence(&device.framing).await?;
            }
        }

        self.is_in_sync = true;
        Ok(())
    }

    async fn identify(
        &mut self,
        device: &CommandSet,
        CheckQuery { ask, expect }: &CheckQuery,
    ) -> Result<(), DriverError> {
        let deadline = self.connection.send_query(&device.framing, ask).await?;
        let mut response = self
            .connection
            .read_line(&device.framing, ask, deadline)
            .await?;

        self.identity_preamble.clear();
        while !expect.is_match(&response) {
            if self.identity_preamble.len() < IDENTITY_LINES_MAX {
                self.identity_preamble.push(response.clone());
            }
            self.has_echo |= response == ask.trim();
            match self
                .connection
                .read_line(&device.framing, ask, deadline)
                .await
            {
                Ok(next) if Instant::now() < deadline || expect.is_match(&next) => response = next,
                _ => return Err(self.diagnose_mismatch(device, ask, expect, &response).await),
            }
        }

        self.identity = Some(response);
        Ok(())
    }

    /// Returns the error for a wrong response to `identify`. Repeats the query, because an
    /// instrument that is one response behind then sends its identity.
    async fn diagnose_mismatch(
        &mut self,
        device: &CommandSet,
        ask: &str,
        expect: &Regex,
        response: &str,
    ) -> DriverError {
        let problem = format!("the response to `{ask}` is {}", quoted(response));
        if self
            .connection
            .query(&device.framing, ask)
            .await
            .is_ok_and(|second| expect.is_match(&second))
        {
            self.is_one_behind = true;
            let remedy = "clear or restart the instrument and its adapter";
            return DriverError::protocol(format!(
                "the instrument answers each query with the previous query's response: {problem}; {remedy}"
            ));
        }

        let remedy = "it is not used until `address` or `identify` is corrected";
        DriverError::permanent(format!(
            "wrong instrument: {problem}, which does not match `{expect}`; {remedy}"
        ))
    }

    /// Verifies that the responses so far belonged to their queries. That is the case if the next
    /// line is the response to `identify`. Without `identify`, no further line may arrive.
    pub(super) async fn confirm_order(&mut self, device: &CommandSet) -> Result<(), DriverError> {
        let Some(CheckQuery { ask, expect }) = &device.identify else {
            sleep(surplus_wait(self.response_time, device.framing.timeout)).await;
            return self.connection.check_no_pending_input();
        };

        let mut response = self.connection.query(&device.framing, ask).await?;
        for line in &self.identity_preamble {
            if response == *line {
                response = self
                    .connection
                    .read_line(
                        &device.framing,
                        ask,
                        Instant::now() + device.framing.timeout,
                    )
                    .await?;
            }
        }

        self.is_in_sync = expect.is_match(&response);
        if self.is_in_sync {
            return Ok(());
        }

        let problem = format!(
            "the responses are out of step with the queries: the response to `{ask}` is {}",
            quoted(&response)
        );
        Err(DriverError::protocol(format!(
            "{problem}, so the readings were discarded; if this persists, restart the instrument and its adapter"
        )))
    }

    /// Waits for one timeout of silence after a response. Returns `false` if more data came, so
    /// that the response was a late one.
    async fn confirm_response(&mut self, device: &CommandSet) -> Result<bool, DriverError> {
        let was_silent = self.connection.await_silence(&device.framing).await?;
        self.may_respond_late = !was_silent;
        Ok(was_silent)
    }

    /// Acquires the instrument's lock.
    pub(super) async fn lock(
        &mut self,
        device: &CommandSet,
        CheckQuery { ask, expect }: &CheckQuery,
        permit: &SendPermit,
    ) -> Result<(), WriteError> {
        self.select_and_sync(device).await.map_err(not_sent)?;
        self.connection
            .send_command(&device.framing, ask, permit)
            .await?;

        let response = self.read_reply(device, ask, expect).await?;
        if expect.is_match(&response) {
            return Ok(());
        }

        let problem = format!(
            "another client holds the instrument's lock: the response to `{ask}` is {}",
            quoted(&response)
        );
        Err(WriteError::Refused(refusal(format!(
            "{problem}; stop that program, or the node that was the previous owner"
        ))))
    }

    /// Sends the `start` lines, which set up the instrument. A refused line is a configuration
    /// error, because readings could then have a different meaning.
    pub(super) async fn start(
        &mut self,
        device: &CommandSet,
        permit: &SendPermit,
    ) -> Result<(), DriverError> {
        for line in &device.start {
            self.write(device, line, device.reply.as_ref(), permit)
                .await
                .map_err(|error| match error {
                    WriteError::Refused(error) => {
                        DriverError::permanent(format!("{error}; correct `start`"))
                    }
                    WriteError::MayHaveReached(error)
                    | WriteError::NotSent(NotSentReason::Driver(error)) => error,
                    WriteError::NotSent(reason) => DriverError::unreachable(format!(
                        "cannot send the `start` line `{line}`: {reason}"
                    )),
                })?;
        }

        Ok(())
    }

    /// Sends one query and returns its response.
    pub(super) async fn query(
        &mut self,
        device: &CommandSet,
        query: &str,
    ) -> Result<String, DriverError> {
        self.select_and_sync(device).await?;
        self.query_selected(device, query).await
    }

    /// Sends one query after [`Self::select_and_sync`], and returns its response.
    async fn query_selected(
        &mut self,
        device: &CommandSet,
        query: &str,
    ) -> Result<String, DriverError> {
        let response = self.connection.query(&device.framing, query).await?;

        // A second response to `identify` means that the first one was late. It may have been meant
        // for the previous owner.
        self.may_respond_late |= !device.is_identify(query)
            && self
                .identity
                .take()
                .is_some_and(|identity| identity == response);

        // Without a terminator, a late response and the right one may have arrived as one line.
        if !self.may_respond_late
            || (self.confirm_response(device).await? && device.framing.silence.is_none())
        {
            return Ok(response);
        }

        let response = self.connection.query(&device.framing, query).await?;
        self.has_repeated = self.confirm_response(device).await?;
        if self.has_repeated {
            Ok(response)
        } else {
            Err(ambiguous_response_error(query))
        }
    }

    /// Sends the query of a tag after [`Self::select_and_sync`], and returns its response.
    pub(super) async fn query_tag(
        &mut self,
        device: &CommandSet,
        query: &str,
        is_binary: bool,
    ) -> Result<Vec<u8>, DriverError> {
        let started = Instant::now();
        let awaits_silence = self.may_respond_late;
        let response = if is_binary {
            self.query_array(device, query).await?
        } else {
            self.query_selected(device, query).await?.into_bytes()
        };

        if !awaits_silence {
            self.response_time = self.response_time.max(started.elapsed());
        }
        Ok(response)
    }

    /// Like [`Self::query_tag`], but discards the first response. Even if silence follows it, it
    /// may be a late one from an instrument that has missed this query.
    pub(super) async fn query_tag_twice(
        &mut self,
        device: &CommandSet,
        query: &str,
        is_binary: bool,
    ) -> Result<Vec<u8>, DriverError> {
        self.has_repeated = false;
        let mut response = self.query_tag(device, query, is_binary).await?;
        if !self.has_repeated {
            self.response_time = Duration::ZERO;
            response = self.query_tag(device, query, is_binary).await?;
            self.confirm_order(device).await?;
        }
        Ok(response)
    }

    /// Like [`Self::query_selected`], for a response whose bytes are not text.
    async fn query_array(
        &mut self,
        device: &CommandSet,
        query: &str,
    ) -> Result<Vec<u8>, DriverError> {
        let response = self.connection.query_array(&device.framing, query).await?;
        self.may_respond_late |= self
            .identity
            .take()
            .is_some_and(|identity| identity.as_bytes() == response.trim_ascii());
        if !self.may_respond_late || self.confirm_response(device).await? {
            Ok(response)
        } else {
            Err(ambiguous_response_error(query))
        }
    }

    /// Resynchronizes after `query` has timed out, and returns the instrument's error queue.
    /// Returns `None` if the instrument does not respond, or if the configuration has no query to
    /// find that out.
    pub(super) async fn errors_after_timeout(
        &mut self,
        device: &CommandSet,
        query: &str,
    ) -> Option<Vec<String>> {
        if device.identify.is_none() && device.errors.is_none() {
            return None;
        }

        // Only one response is outstanding. If it differs from the response to `identify`, there is
        // no need to wait for silence.
        self.is_in_sync = device.identify.is_none();
        self.may_respond_late |= device.identify.is_none() || device.is_identify(query);
        self.select_and_sync(device).await.ok()?;
        self.read_errors(device, false).await.ok()
    }

    /// Checks the query of a tag's `require`, before `line` is written.
    pub(super) async fn require(
        &mut self,
        device: &CommandSet,
        CheckQuery { ask, expect }: &CheckQuery,
        line: &str,
    ) -> Result<(), WriteError> {
        let response = self.query(device, ask).await.map_err(not_sent)?;

        // The response to another query must neither allow nor refuse the write.
        self.confirm_order(device).await.map_err(not_sent)?;
        if expect.is_match(&response) {
            return Ok(());
        }

        let problem = format!(
            "{} is not sent, because the response to `{ask}` is {}, which does not match `{expect}`",
            quoted(line),
            quoted(&response)
        );
        Err(WriteError::NotSent(NotSentReason::Unencodable(format!(
            "{problem}; change the instrument's mode, or correct `require`"
        ))))
    }

    /// Like [`Self::write`], for the line that follows the confirmed line `first`. No error says
    /// that nothing was sent.
    pub(super) async fn write_second(
        &mut self,
        device: &CommandSet,
        [first, second]: [&str; 2],
        reply: Option<&Regex>,
        permit: &SendPermit,
    ) -> Result<Delivery, WriteError> {
        let partial =
            |problem: String| refusal(format!("{} was sent, but {problem}", quoted(first)));

        match self.write(device, second, reply, permit).await {
            Err(WriteError::Refused(error)) => Err(WriteError::Refused(partial(error.to_string()))),
            Err(WriteError::NotSent(NotSentReason::Driver(error))) => {
                Err(WriteError::MayHaveReached(error))
            }
            Err(WriteError::NotSent(reason)) => {
                let problem = format!("{} was not: {reason}", quoted(second));
                Err(WriteError::MayHaveReached(partial(problem)))
            }
            other => other,
        }
    }

    /// Sends a line that changes the instrument, and checks its reply and its error queue.
    pub(super) async fn write(
        &mut self,
        device: &CommandSet,
        line: &str,
        reply: Option<&Regex>,
        permit: &SendPermit,
    ) -> Result<Delivery, WriteError> {
        if let Some(last) = self
            .drain_old_errors(device)
            .await
            .map_err(not_sent)?
            .get(ERRORS_MAX - 1)
        {
            let problem = format!(
                "the instrument still reports {} after {ERRORS_MAX} errors, so writes cannot be verified",
                quoted(last)
            );
            return Err(not_sent(refusal(format!(
                "{problem}; if that means no error, correct `errors.none`"
            ))));
        }

        self.select_and_sync(device).await.map_err(not_sent)?;
        self.connection
            .send_command(&device.framing, line, permit)
            .await?;

        let mut failures = vec![];
        if let Some(confirmation) = reply {
            failures.extend(
                Some(self.read_reply(device, line, confirmation).await?)
                    .filter(|response| !confirmation.is_match(response)),
            );
            self.is_in_sync = failures.is_empty();
        }

        if !device.settle.is_zero() {
            sleep(device.settle).await;
        }

        failures.extend(
            self.read_errors(device, reply.is_none())
                .await
                .map_err(WriteError::MayHaveReached)?,
        );

        if reply.is_some() && failures == [""] {
            let problem = format!(
                "the instrument answered {} with an empty line, which does not match `reply`",
                quoted(line)
            );
            return Err(WriteError::Refused(refusal(format!(
                "{problem}; if that line confirms a command, set `reply = \"^$\"`"
            ))));
        }
        if !failures.is_empty() {
            return Err(WriteError::Refused(refusal(format!(
                "the instrument rejected {} with {}",
                quoted(line),
                quoted(&failures.join("; "))
            ))));
        }

        match &device.identify {
            _ if reply.is_some() || device.errors.is_some() => {}
            // A response to the next line proves that the instrument has processed this one.
            Some(identify) => self
                .identify(device, identify)
                .await
                .map_err(WriteError::MayHaveReached)?,
            None => return Ok(Delivery::Forwarded),
        }

        Ok(Delivery::Confirmed)
    }

    /// Identifies an instrument that may be one response behind, sends it a line and the line
    /// `then`, and closes the connection.
    pub(super) async fn write_unconfirmed(
        mut self,
        device: &CommandSet,
        line: &str,
        then: Option<&str>,
        permit: &SendPermit,
    ) -> Result<Delivery, WriteError> {
        let error = match self.handshake(device).await {
            Err(error) if self.is_one_behind => error,
            Err(error) => return Err(not_sent(error)),
            Ok(()) => DriverError::protocol("the instrument was one response behind"),
        };

        self.connection
            .send_command(&device.framing, line, permit)
            .await?;
        if let Some(then) = then {
            // The effect is reported as unknown whether or not this line leaves.
            let _ = self
                .connection
                .send_command(&device.framing, then, permit)
                .await;
        }

        self.connection.shut_down().await;
        Err(WriteError::MayHaveReached(error))
    }

    /// Reads the reply to a command. Skips an echo, which `confirmation` might match.
    async fn read_reply(
        &mut self,
        device: &CommandSet,
        line: &str,
        confirmation: &Regex,
    ) -> Result<String, WriteError> {
        let deadline = Instant::now() + device.framing.timeout;
        let mut reply = self
            .connection
            .read_line(&device.framing, line, deadline)
            .await
            .map_err(WriteError::MayHaveReached)?;

        if self.has_echo && reply == line.trim() {
            reply = self
                .connection
                .read_line(&device.framing, line, deadline)
                .await
                .map_err(WriteError::MayHaveReached)?;
        }

        if self.may_respond_late
            && !self
                .confirm_response(device)
                .await
                .map_err(WriteError::MayHaveReached)?
        {
            return Err(WriteError::MayHaveReached(ambiguous_response_error(line)));
        }

        // If commands and responses have different terminators, the echo and the reply arrive as
        // one line.
        let after_echo = reply
            .strip_prefix(&format!("{line}{}", device.framing.send_end))
            .filter(|_| confirmation.is_match(line));
        Ok(after_echo.unwrap_or(&reply).trim().to_owned())
    }

    /// Reads and logs the errors that are already in the instrument's error queue, so that they are
    /// not attributed to the next command. They come from the front panel, a poll or a previous
    /// owner.
    pub(super) async fn drain_old_errors(
        &mut self,
        device: &CommandSet,
    ) -> Result<Vec<String>, DriverError> {
        let errors = self.read_errors(device, false).await?;
        for error in &errors {
            tracing::warn!(
                address = self.connection.peer,
                unit = device.unit_id,
                error = quoted(error),
                "an instrument's error queue contained an old error"
            );
        }
        Ok(errors)
    }

    /// Reads the error queue. `may_follow_empty_line` is set after a command without a `reply`,
    /// which some instruments answer with an empty line.
    async fn read_errors(
        &mut self,
        device: &CommandSet,
        may_follow_empty_line: bool,
    ) -> Result<Vec<String>, DriverError> {
        let mut errors = vec![];
        while let Some(CheckQuery { ask, expect }) =
            device.errors.as_ref().filter(|_| errors.len() < ERRORS_MAX)
        {
            let mut response = self.query(device, ask).await?;
            if may_follow_empty_line
                && errors.is_empty()
                && response.is_empty()
                && !expect.is_match(&response)
            {
                response = self
                    .connection
                    .read_line(
                        &device.framing,
                        ask,
                        Instant::now() + device.framing.timeout,
                    )
                    .await?;
            }

            if expect.is_match(&response) {
                break;
            }
            errors.push(response);
        }

        // A line that does not look like an error may be an extra line.
        self.is_in_sync &= errors.iter().all(|error| error_number(error).is_some());
        Ok(errors)
    }
}
