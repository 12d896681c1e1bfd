//! The rule for every command that removes, replaces or restores: it lists what it would lose, and
//! then proceeds, waits or refuses (ADR 0091). A loss is not part of the replicated state.

use crate::{ErrorCode, Moment};
use std::time::Duration;

/// The pause before a waiting command looks again. Each look lists the files of at least two nodes.
pub const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How long a command waits without progress. Nodes compare their files every ten minutes.
const STALL_MAX: Duration = Duration::from_secs(900);
/// The most losses that one message names. An error travels in gRPC headers of at most 8 KiB.
const NAMED_MAX: usize = 8;

/// Something that a command would lose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// Completes "this would lose ...".
    pub what: String,
    /// The site is saving it, so the command only has to wait.
    pub is_being_saved: bool,
}

impl Loss {
    /// Creates a loss that only a person can prevent. `remedy` says how.
    pub fn new(what: &str, remedy: &str) -> Self {
        Self {
            what: format!("{what} ({remedy})"),
            is_being_saved: false,
        }
    }

    /// Creates a loss that ends by itself. `progress` says how much is left.
    pub fn being_saved(what: &str, progress: &str) -> Self {
        Self {
            is_being_saved: true,
            ..Self::new(what, progress)
        }
    }
}

/// Why a command must not proceed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// `StillSaving` if waiting is enough, and otherwise `WouldLose`.
    pub code: ErrorCode,
    pub message: String,
}

/// Decides whether a command may proceed. `accept_loss` is its flag `--accept-loss`. Returns the
/// accepted losses, which the command must show.
pub fn check(losses: &[Loss], accept_loss: bool) -> Result<Vec<String>, Refusal> {
    if losses.is_empty() || accept_loss {
        return Ok(losses.iter().map(|loss| loss.what.clone()).collect());
    }

    if losses.iter().all(|loss| loss.is_being_saved) {
        return Err(Refusal {
            code: ErrorCode::StillSaving,
            message: format!("still saving {}", describe(losses)),
        });
    }

    Err(Refusal {
        code: ErrorCode::WouldLose,
        message: format!("this would lose {}", describe(losses)),
    })
}

/// Follows the progress of a command that waits.
#[derive(Debug, Default)]
pub struct Waiting {
    report: String,
    since: Option<Moment>,
}

impl Waiting {
    /// Notes what is left to save. Returns whether that has changed, and so should be shown.
    pub fn update(&mut self, report: &str, now: Moment) -> bool {
        if self.report == report {
            return false;
        }

        report.clone_into(&mut self.report);
        self.since = Some(now);
        true
    }

    /// Returns whether the command should give up.
    pub fn has_stalled(&self, now: Moment) -> bool {
        self.since
            .is_some_and(|since| now.saturating_since(since) > STALL_MAX)
    }
}

/// Lists the losses, beginning with those that need a person.
fn describe(losses: &[Loss]) -> String {
    let mut sorted: Vec<&Loss> = losses.iter().collect();
    sorted.sort_by_key(|loss| loss.is_being_saved);

    let names: Vec<&str> = sorted.iter().map(|loss| loss.what.as_str()).collect();
    list(&names, "; ")
}

/// Joins the first few names, and counts the rest.
pub fn list(names: &[impl AsRef<str>], separator: &str) -> String {
    let named: Vec<&str> = names.iter().take(NAMED_MAX).map(AsRef::as_ref).collect();
    let text = named.join(separator);

    match names.len() - named.len() {
        0 => text,
        rest => format!("{text} and {rest} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_ends_only_without_progress() {
        let minute = |n: u64| Moment(n * 60_000_000_000);
        let mut waiting = Waiting::default();

        assert!(waiting.update("2 left", minute(0)));
        assert!(waiting.update("1 left", minute(10)));
        assert!(!waiting.update("1 left", minute(20)));
        assert!(!waiting.has_stalled(minute(20)));
        assert!(waiting.has_stalled(minute(26)));
    }

    #[test]
    fn command_waits_only_if_everything_is_being_saved() {
        let losses = [
            Loss::being_saved("the history", "2 files left"),
            Loss::new("the keys", "use --keys"),
        ];
        assert_eq!(check(&[], false), Ok(vec![]));

        let waiting = check(&losses[..1], false).unwrap_err();
        assert_eq!(waiting.code, ErrorCode::StillSaving);

        let refusal = check(&losses, false).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::WouldLose);
        assert_eq!(
            refusal.message,
            "this would lose the keys (use --keys); the history (2 files left)"
        );
    }

    #[test]
    fn refusal_is_bounded_but_every_accepted_loss_is_returned() {
        let losses = vec![Loss::new("a", "b"); 20];
        let refusal = check(&losses, false).unwrap_err();

        assert!(refusal.message.ends_with("and 12 more"));
        assert_eq!(check(&losses, true).unwrap().len(), 20);
    }
}
