//! Tracks the queries to which a working instrument does not respond, and decides when to send them
//! again. Does no I/O.
//!
//! | the instrument's error queue | quality of the query's tags | next attempt |
//! |---|---|---|
//! | is empty | `bad:timeout` | at the next poll, then after a delay |
//! | has a command error | `bad:device_error` | at the next poll |
//! | has a command error twice in a row | `bad:configuration` | never |
//! | has any other error | `bad:device_error` | at the next poll, then after a delay |
//!
//! Each attempt blocks the bus for one timeout. A write shortens the delay, because it may have
//! enabled the query.

use super::quoted;
use super::session::error_number;
use labkeeper_model::BadReason;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The SCPI command errors, which mean that the instrument cannot parse a line, regardless of its
/// state.
const COMMAND_ERRORS: std::ops::RangeInclusive<i16> = -199..=-100;
/// The SCPI query errors. A query without a response causes them when the next line arrives, so
/// they follow the actual cause in the queue.
const QUERY_ERRORS: std::ops::RangeInclusive<i16> = -499..=-400;
/// The delay between attempts, in timeouts. The query then takes about a tenth of the bus's time,
/// and recovers within 10 s by default.
const RETRY_AFTER_TIMEOUTS: u32 = 10;
/// The delay between attempts if the instrument was written to, in timeouts. With a ramp or a
/// heartbeat, the query then takes a quarter of the bus's time, like the retries of a dead device.
const RETRY_AFTER_WRITE_TIMEOUTS: u32 = 3;

/// Returns the entry of an error queue that best explains a missing response.
pub(super) fn cause(errors: &[String]) -> Option<&str> {
    let is_query_error =
        |error: &str| error_number(error).is_some_and(|number| QUERY_ERRORS.contains(&number));
    errors
        .iter()
        .rfind(|error| !is_query_error(error))
        .or(errors.last())
        .map(String::as_str)
}

/// The last failure of a query.
#[derive(Clone, Debug)]
pub(super) struct QueryFailure {
    pub(super) reason: BadReason,
    pub(super) message: String,
    is_command_error: bool,
    at: Instant,
    delay: Duration,
}

/// The failing queries of one instrument.
#[derive(Clone, Debug, Default)]
pub(super) struct FailedQueries(BTreeMap<String, QueryFailure>);

impl FailedQueries {
    /// Records that a query got no response. `error` is the [`cause`] from the instrument's error
    /// queue.
    pub(super) fn record(
        &mut self,
        query: &str,
        error: Option<&str>,
        now: Instant,
        timeout: Duration,
    ) -> QueryFailure {
        let previous = self.0.get(query);
        let is_command_error = error
            .and_then(error_number)
            .is_some_and(|number| COMMAND_ERRORS.contains(&number));

        // The first failure may be a short stall, and its error may be an old one.
        let retry_delay = if previous.is_some() {
            timeout * RETRY_AFTER_TIMEOUTS
        } else {
            Duration::ZERO
        };

        let (reason, message, delay) = match error.map(quoted) {
            None => (
                BadReason::Timeout,
                format!(
                    "the instrument responds, but not to {} within {timeout:?}; check `ask`, `pause` and `timeout`",
                    quoted(query)
                ),
                retry_delay,
            ),
            // A single command error may be line noise, or caused by another client.
            Some(error)
                if is_command_error
                    && previous.is_some_and(|previous| previous.is_command_error) =>
            {
                (
                    BadReason::Configuration,
                    format!(
                        "the instrument does not support `{query}` and reports {error}; correct `ask`"
                    ),
                    Duration::MAX,
                )
            }
            Some(error) => (
                BadReason::DeviceError,
                format!(
                    "the instrument does not respond to {} and reports {error}",
                    quoted(query)
                ),
                if is_command_error {
                    Duration::ZERO
                } else {
                    retry_delay
                },
            ),
        };

        let failure = QueryFailure {
            reason,
            message,
            is_command_error,
            at: now,
            delay,
        };
        self.0.insert(query.to_owned(), failure.clone());
        failure
    }

    /// Records that a query got a response.
    pub(super) fn record_response(&mut self, query: &str) {
        self.0.remove(query);
    }

    /// Returns whether the instrument has reported that it cannot parse the query.
    pub(super) fn has_command_error(&self, query: &str) -> bool {
        self.0
            .get(query)
            .is_some_and(|failure| failure.is_command_error)
    }

    /// Records that the instrument was written to.
    pub(super) fn record_write(&mut self, timeout: Duration) {
        for failure in self
            .0
            .values_mut()
            .filter(|failure| failure.reason != BadReason::Configuration)
        {
            failure.delay = failure.delay.min(timeout * RETRY_AFTER_WRITE_TIMEOUTS);
        }
    }

    /// Returns the failure to report in place of a response, if the query is not to be sent yet.
    pub(super) fn suspended(&self, query: &str, now: Instant) -> Option<&QueryFailure> {
        self.0
            .get(query)
            .filter(|failure| now.saturating_duration_since(failure.at) < failure.delay)
    }

    /// Returns whether every one of the queries times out or is unsupported. A query that the
    /// instrument refuses in its current state counts only if the instrument is read-only, because
    /// a write may change that state.
    pub(super) fn are_all_unanswered<'a>(
        &self,
        mut queries: impl Iterator<Item = &'a String>,
        is_read_only: bool,
    ) -> bool {
        let counts = |failure: &QueryFailure| {
            failure.reason != BadReason::DeviceError || (is_read_only && !failure.is_command_error)
        };
        queries.all(|query| self.0.get(query).is_some_and(counts))
    }

    /// Forgets the queries that timed out without a command error, so that the next poll sends all
    /// of them.
    pub(super) fn forget_timeouts(&mut self) {
        self.0.retain(|_, failure| failure.is_command_error);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);

    /// Returns the number of whole seconds, up to 100, for which the query `A?` is suspended.
    fn suspended_s(failed: &FailedQueries, now: Instant) -> usize {
        (0..100)
            .take_while(|seconds| {
                failed
                    .suspended("A?", now + Duration::from_secs(*seconds))
                    .is_some()
            })
            .count()
    }

    #[test]
    fn query_error_is_the_cause_only_if_there_is_no_other_error() {
        let errors = [
            "-222,\"Old\"",
            "-113,\"Undefined header\"",
            "-420,\"Query UNTERMINATED\"",
        ]
        .map(String::from);
        assert_eq!(cause(&errors), Some(errors[1].as_str()));
        assert_eq!(cause(&errors[2..]), Some(errors[2].as_str()));
        assert_eq!(cause(&[]), None);
    }

    #[test]
    fn retry_delay_depends_on_the_error_and_is_shortened_by_a_write() {
        let now = Instant::now();
        for (error, first, second, after_write) in [
            (None, (BadReason::Timeout, 0), (BadReason::Timeout, 10), 3),
            (
                Some("+803,\"Output off\""),
                (BadReason::DeviceError, 0),
                (BadReason::DeviceError, 10),
                3,
            ),
            (
                Some("-221,\"Settings conflict\""),
                (BadReason::DeviceError, 0),
                (BadReason::DeviceError, 10),
                3,
            ),
            (
                Some("E7"),
                (BadReason::DeviceError, 0),
                (BadReason::DeviceError, 10),
                3,
            ),
            (
                Some("-113,\"Undefined header\""),
                (BadReason::DeviceError, 0),
                (BadReason::Configuration, 100),
                100,
            ),
        ] {
            let mut failed = FailedQueries::default();
            for expected in [first, second] {
                let reason = failed.record("A?", error, now, TIMEOUT).reason;
                assert_eq!((reason, suspended_s(&failed, now)), expected, "{error:?}");
            }
            failed.record_write(TIMEOUT);
            assert_eq!(suspended_s(&failed, now), after_write, "{error:?}");
            failed.record_response("A?");
            assert_eq!(suspended_s(&failed, now), 0);
        }
    }
}
