//! The lifecycle of a command. gRPC, Python, the web UI, the CLI and the audit log all use these
//! states.
//!
//! ```text
//! received -> validated -> committed -> dispatched -> written -> verified
//!      \                       |             |           |
//!       rejected       expired, superseded,  failed   verify_failed      (unknown: the outcome can't be known)
//!                          cancelled
//! ```

use std::fmt;

/// The log target of a command's spans and steps in every crate, so that one filter enables them.
/// The steps have debug level, because a line for each would slow commits.
pub const LOG_TARGET: &str = "labkeeper::command";

/// A command's id, chosen by the client (a UUID, preferably version 7). It makes the command
/// idempotent: a retry with the same id gets the same outcome and is not executed again, on any
/// node and after any failover.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommandId(pub [u8; 16]);

impl CommandId {
    /// Parses the usual form `xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx` (hyphens optional, any case).
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() > 36 {
            return None;
        }
        let mut digits = text.chars().filter(|character| *character != '-');
        let mut number = 0_u128;
        for _ in 0..32 {
            number = (number << 4) | u128::from(digits.next()?.to_digit(16)?);
        }
        digits
            .next()
            .is_none()
            .then_some(Self(number.to_be_bytes()))
    }
}

impl fmt::Display for CommandId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        // One write allocates a new string once. A write for each byte would enlarge it three
        // times.
        let mut text = *b"00000000-0000-0000-0000-000000000000";
        let nibbles = self.0.into_iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
        for (digit, nibble) in text.iter_mut().filter(|digit| **digit != b'-').zip(nibbles) {
            *digit = DIGITS[usize::from(nibble)];
        }
        f.write_str(std::str::from_utf8(&text).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for CommandId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// The state of a command in its lifecycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CommandState {
    /// A node has received the command and has not decided anything yet.
    Received,
    /// The command is well-formed but not yet replicated.
    Validated,
    /// The command is in the replicated log and will not be lost.
    Committed,
    /// The segment's owner has started to execute the command.
    Dispatched,
    /// The device acknowledged the write.
    Written,
    /// A reading within tolerance followed the write.
    Verified,
    /// The command was rejected. Nothing was or will be written to the device.
    Rejected,
    /// The deadline passed before the owner started.
    Expired,
    /// A newer setpoint for the same tag replaced this one.
    Superseded,
    /// A user cancelled the command before the owner started.
    Cancelled,
    /// The device rejected the write, or no attempt succeeded before the deadline.
    Failed,
    /// The device accepted the write, but the reading did not reach the value in time.
    VerifyFailed,
    /// The outcome cannot be determined.
    Unknown,
}

impl CommandState {
    /// All states, in lifecycle order.
    pub const ALL: [Self; 13] = [
        Self::Received,
        Self::Validated,
        Self::Committed,
        Self::Dispatched,
        Self::Written,
        Self::Verified,
        Self::Rejected,
        Self::Expired,
        Self::Superseded,
        Self::Cancelled,
        Self::Failed,
        Self::VerifyFailed,
        Self::Unknown,
    ];

    /// Returns the stable name that JSON and the CLI use.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Received => "received",
            Self::Validated => "validated",
            Self::Committed => "committed",
            Self::Dispatched => "dispatched",
            Self::Written => "written",
            Self::Verified => "verified",
            Self::Rejected => "rejected",
            Self::Expired => "expired",
            Self::Superseded => "superseded",
            Self::Cancelled => "cancelled",
            Self::Failed => "failed",
            Self::VerifyFailed => "verify_failed",
            Self::Unknown => "unknown",
        }
    }

    /// Returns whether the state is final.
    pub const fn is_terminal(self) -> bool {
        !matches!(
            self,
            Self::Received | Self::Validated | Self::Committed | Self::Dispatched | Self::Written
        )
    }
}

impl fmt::Display for CommandState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The state that a client waits for after it submits a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WaitLevel {
    /// Wait until the command is in the replicated log.
    #[default]
    Committed,
    /// Wait until the device has acknowledged the write.
    Written,
    /// Wait until a reading is within tolerance.
    Verified,
}

impl WaitLevel {
    /// Returns whether a command in `state` has reached this level or has ended.
    pub fn is_reached_by(self, state: CommandState) -> bool {
        let target = match self {
            Self::Committed => CommandState::Committed,
            Self::Written => CommandState::Written,
            Self::Verified => CommandState::Verified,
        };
        state.is_terminal() || state >= target
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_id_round_trips_through_text() {
        let id = CommandId::parse("018f3e1c-7a2b-7c3d-8e4f-0123456789ab").expect("a valid id");
        assert_eq!(id.to_string(), "018f3e1c-7a2b-7c3d-8e4f-0123456789ab");
        assert_eq!(CommandId::parse("018f3e1c"), None);
        assert_eq!(
            CommandId::parse("018f3e1c-7a2b-7c3d-8e4f-0123456789xy"),
            None
        );
    }

    #[test]
    fn waiting_ends_at_the_level_or_at_a_terminal_state() {
        assert!(!WaitLevel::Verified.is_reached_by(CommandState::Written));
        assert!(WaitLevel::Written.is_reached_by(CommandState::Verified));
        assert!(WaitLevel::Verified.is_reached_by(CommandState::Rejected));
        assert!(!WaitLevel::Committed.is_reached_by(CommandState::Validated));
    }
}
