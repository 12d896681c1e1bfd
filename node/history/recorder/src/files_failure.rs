//! Tracks whether the compactor keeps failing. The journal and the memory then grow, and no file
//! expires.

use labkeeper_model::Moment;
use std::io;
use std::time::Duration;

/// A shorter failure is not reported. It spans three rounds, so a single failed access raises no
/// alarm.
const REPORT_DELAY: Duration = Duration::from_secs(10);

/// The compactor's current series of failed rounds, if there is one.
#[derive(Debug, Default)]
pub(crate) struct FilesFailure {
    /// The end of the first failed round.
    since: Option<Moment>,
    /// The latest error, once rounds have failed for [`REPORT_DELAY`].
    lasting_error: Option<String>,
}

impl FilesFailure {
    pub(crate) fn record_round(&mut self, result: &io::Result<()>, now: Moment) {
        let Err(error) = result else {
            *self = Self::default();
            return;
        };

        let since = *self.since.get_or_insert(now);
        if now.saturating_since(since) >= REPORT_DELAY {
            self.lasting_error = Some(error.to_string());
        }
    }

    pub(crate) fn has_last_round_failed(&self) -> bool {
        self.since.is_some()
    }

    pub(crate) fn lasting_error(&self) -> Option<&str> {
        self.lasting_error.as_deref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unbroken_series_of_failures_is_reported() {
        let mut failure = FilesFailure::default();
        let mut round = |second, is_ok: bool| {
            let result = is_ok.then_some(()).ok_or(io::Error::other("denied"));
            let now = Moment(0).saturating_add(Duration::from_secs(second));
            failure.record_round(&result, now);
            failure.lasting_error().map(str::to_owned)
        };

        assert_eq!(round(0, false), None);
        assert_eq!(round(5, true), None);
        assert_eq!(round(10, false), None);
        assert_eq!(round(15, false), None);
        assert_eq!(round(20, false).as_deref(), Some("denied"));
        assert_eq!(round(25, true), None);
    }
}
