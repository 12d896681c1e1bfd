//! The faults that can be injected into a simulated device.
//!
//! | text and JSON | what a client sees | a write is |
//! |---|---|---|
//! | `no_answer`, `{"kind":"no_answer"}` | the connection stays open, but there is no response | not applied |
//! | `slow:250`, `{"kind":"slow","ms":250}` | every response is delayed by that many milliseconds | applied immediately |
//! | `exception:4`, `{"kind":"exception","code":4}` | every request is refused with that code | not applied |
//! | `garbage`, `{"kind":"garbage"}` | invalid bytes in place of every response | applied |
//! | `disconnect`, `{"kind":"disconnect"}` | the connection is closed at every request | not applied |
//! | `flood`, `{"kind":"flood"}` | unsolicited bytes between valid responses, as fast as the client accepts them | applied |
//! | `clamp:100`, `{"kind":"clamp","max":100}` | larger register values are clamped, and the response shows the result | applied, clamped |
//! | `hang_up:500`, `{"kind":"hang_up","ms":500}` | a connection that is idle for that many milliseconds is closed | applied |
//! | `stuck`, `{"kind":"stuck"}` | every reading stays as it was when the fault began | applied and confirmed |

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// A fault of one device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub enum Fault {
    /// The device never responds.
    NoAnswer,
    /// Responses are delayed.
    Slow {
        /// The delay in milliseconds.
        ms: u64,
    },
    /// Every request is refused.
    Exception {
        /// The Modbus exception code.
        code: u8,
    },
    /// Responses are invalid bytes.
    Garbage,
    /// The connection is closed at every request.
    Disconnect,
    /// The device sends unsolicited bytes.
    Flood,
    /// Written registers are clamped to a maximum.
    Clamp {
        /// The largest value that the device stores.
        max: u16,
    },
    /// Idle connections are closed.
    HangUp {
        /// The idle timeout in milliseconds. It applies from the next request on.
        ms: u64,
    },
    /// Readings do not change.
    Stuck,
}

/// The error for a string that is not a valid fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown fault {0:?}: use one of no_answer, slow:MS, exception:CODE, garbage, disconnect, flood, clamp:MAX, hang_up:MS, stuck"
)]
pub struct UnknownFault(String);

impl FromStr for Fault {
    type Err = UnknownFault;

    fn from_str(text: &str) -> Result<Self, UnknownFault> {
        let unknown = || UnknownFault(text.to_owned());
        Ok(match text.split_once(':') {
            None => match text {
                "no_answer" => Self::NoAnswer,
                "garbage" => Self::Garbage,
                "disconnect" => Self::Disconnect,
                "flood" => Self::Flood,
                "stuck" => Self::Stuck,
                _ => return Err(unknown()),
            },
            Some(("slow", ms)) => Self::Slow {
                ms: ms.parse().map_err(|_| unknown())?,
            },
            Some(("clamp", max)) => Self::Clamp {
                max: max.parse().map_err(|_| unknown())?,
            },
            Some(("hang_up", ms)) => Self::HangUp {
                ms: ms.parse().map_err(|_| unknown())?,
            },
            Some(("exception", code)) => Self::Exception {
                code: code.parse().map_err(|_| unknown())?,
            },
            Some(_) => return Err(unknown()),
        })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoAnswer => f.write_str("no_answer"),
            Self::Slow { ms } => write!(f, "slow:{ms}"),
            Self::Exception { code } => write!(f, "exception:{code}"),
            Self::Garbage => f.write_str("garbage"),
            Self::Disconnect => f.write_str("disconnect"),
            Self::Flood => f.write_str("flood"),
            Self::Clamp { max } => write!(f, "clamp:{max}"),
            Self::HangUp { ms } => write!(f, "hang_up:{ms}"),
            Self::Stuck => f.write_str("stuck"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_round_trip_through_text_and_json() {
        let all = [
            (Fault::NoAnswer, r#"{"kind":"no_answer"}"#),
            (Fault::Slow { ms: 250 }, r#"{"kind":"slow","ms":250}"#),
            (
                Fault::Exception { code: 4 },
                r#"{"kind":"exception","code":4}"#,
            ),
            (Fault::Garbage, r#"{"kind":"garbage"}"#),
            (Fault::Disconnect, r#"{"kind":"disconnect"}"#),
            (Fault::Flood, r#"{"kind":"flood"}"#),
            (Fault::Clamp { max: 100 }, r#"{"kind":"clamp","max":100}"#),
            (Fault::HangUp { ms: 500 }, r#"{"kind":"hang_up","ms":500}"#),
            (Fault::Stuck, r#"{"kind":"stuck"}"#),
        ];
        for (fault, json) in all {
            assert_eq!(fault.to_string().parse(), Ok(fault));
            assert_eq!(serde_json::to_string(&fault).unwrap(), json);
            assert_eq!(serde_json::from_str::<Fault>(json).unwrap(), fault);
        }
        for bad in [
            "",
            "slow",
            "slow:x",
            "exception:256",
            "clamp",
            "hang_up:-1",
            "stuck:1",
            "fire",
        ] {
            assert!(bad.parse::<Fault>().is_err(), "{bad}");
        }
    }
}
