//! Distinguishes a getter that gets no response from an instrument that does not respond. Does no
//! I/O.
//!
//! ```text
//!   working ── fails ──► failed ── the instrument answers another getter ──► suspected ── fails ──► suspended
//!                  all tags are bad                                                         only its tag is bad
//! ```

use crate::driver::{DriverError, Reading};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The delay between the attempts of a suspended getter, in device timeouts. It then takes about a
/// tenth of the bus's time.
const RETRY_AFTER_TIMEOUTS: u32 = 10;

struct Failure {
    at: Instant,
    is_suspected: bool,
    /// The reading of a suspended getter.
    reading: Option<Reading>,
}

/// The getters whose last call got no response, by the index of their tag.
#[derive(Default)]
pub(super) struct FailedGetters(BTreeMap<usize, Failure>);

impl FailedGetters {
    /// Records a failure. Returns the tag's reading if only this getter has failed, or `None` if
    /// the instrument may have.
    pub(super) fn record_failure(
        &mut self,
        tag: usize,
        error: &DriverError,
        now: Instant,
    ) -> Option<Reading> {
        let is_suspected = self.0.get(&tag).is_some_and(|failure| failure.is_suspected);
        let reading = is_suspected.then(|| {
            Reading::Bad(
                error.reason(),
                format!("the instrument responds, but not to this getter: {error}"),
            )
        });

        self.0
            .values_mut()
            .for_each(|failure| failure.is_suspected = false);
        self.0.insert(
            tag,
            Failure {
                at: now,
                is_suspected: false,
                reading: reading.clone(),
            },
        );
        reading
    }

    /// Records that a getter has returned. That alone says nothing about the instrument, because a
    /// getter may return a stored value.
    pub(super) fn record_return(&mut self, tag: usize) {
        self.0.remove(&tag);
    }

    /// Records that the instrument was seen to respond.
    pub(super) fn record_response(&mut self) {
        self.0
            .values_mut()
            .for_each(|failure| failure.is_suspected = true);
    }

    pub(super) fn failed_at(&self, tag: usize) -> Option<Instant> {
        self.0.get(&tag).map(|failure| failure.at)
    }

    /// Returns the reading to report if the getter is not to be called yet.
    pub(super) fn suspended(&self, tag: usize, timeout: Duration, now: Instant) -> Option<Reading> {
        self.0
            .get(&tag)
            .filter(|failure| {
                now.duration_since(failure.at) < timeout.saturating_mul(RETRY_AFTER_TIMEOUTS)
            })?
            .reading
            .clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn getter_is_suspended_only_if_the_instrument_responded_between_its_failures() {
        let mut getters = FailedGetters::default();
        let now = Instant::now();
        let second = Duration::from_secs(1);
        let error = DriverError::timeout("silence");
        for _ in 0..3 {
            assert_eq!(getters.record_failure(0, &error, now), None);
            getters.record_return(1);
        }
        getters.record_response();
        assert!(getters.record_failure(0, &error, now).is_some());
        assert_eq!(
            [9, 10].map(|seconds| getters
                .suspended(0, second, now + second * seconds)
                .is_some()),
            [true, false]
        );

        getters.record_response();
        assert_eq!(
            [1, 0].map(|tag| getters.record_failure(tag, &error, now)),
            [None, None],
            "the instrument has fallen silent"
        );
    }
}
