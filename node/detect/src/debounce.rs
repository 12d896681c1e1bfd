//! Delays a finding until it has lasted, so that a passing state neither raises nor clears a
//! default alarm.

use labkeeper_model::Moment;
use std::time::Duration;

/// How long a fault must be absent before it counts as ended. It spans several checks, so that a
/// value near its tolerance does not chatter.
const CLEAR_AFTER: Duration = Duration::from_secs(2);

/// The state of one finding.
#[derive(Clone, Copy, Debug, Default)]
pub struct Debounce {
    /// Whether the fault is present, and since when. An unknown finding clears this, which restarts
    /// the delay.
    latest: Option<(bool, Moment)>,
    /// The last finding that has lasted for its delay.
    settled: Option<bool>,
}

impl Debounce {
    /// Takes whether the fault is present, or `None` if that is unknown. Returns the last finding
    /// that has lasted, if any has.
    pub fn update(
        &mut self,
        is_present: Option<bool>,
        raise_after: Duration,
        now: Moment,
    ) -> Option<bool> {
        self.latest = is_present.map(|is_present| {
            self.latest
                .filter(|(before, _)| *before == is_present)
                .unwrap_or((is_present, now))
        });

        if let Some((is_present, since)) = self.latest {
            let delay = if is_present { raise_after } else { CLEAR_AFTER };
            if now.saturating_since(since) >= delay {
                self.settled = Some(is_present);
            }
        }

        self.settled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is one second: `x` is a fault, `.` is none, and `?` is unknown.
    fn debounced(findings: &str) -> String {
        let mut debounce = Debounce::default();
        let update = |(second, finding): (u64, char)| {
            let settled = debounce.update(
                (finding != '?').then_some(finding == 'x'),
                Duration::from_secs(3),
                Moment(second * 1_000_000_000),
            );
            settled.map_or('?', |is_present| if is_present { 'x' } else { '.' })
        };
        (0..).zip(findings.chars()).map(update).collect()
    }

    #[test]
    fn only_a_lasting_finding_counts() {
        assert_eq!(debounced("...xxx.xxxx..x..."), "??........xxxxxx.");
    }

    #[test]
    fn unknown_finding_keeps_the_result_and_restarts_the_delay() {
        assert_eq!(debounced("xxx?xxxx????"), "???????xxxxx");
    }
}
